//! Computes the many rows of an `INSERT … VALUES` by columns and without a plan, which would cost many times as much.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::concat;
use arrow::record_batch::RecordBatch;
use quire_binder::Type;
use quire_binder::tree::{CastContext, Constant, Expr, ExprKind, Insert};
use quire_kit::cancel;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ColumnDef, TableDef};
use quire_values::{ColumnBuilder, TimeContext};

use crate::SqlError;
use crate::dml::own_queries::{batch_of, compile, evaluate, needs_plan};
use crate::planner::statement_context::StatementContext;

/// The number of VALUES rows in one batch, equal to the batch size of a query.
const BATCH_ROWS: usize = 8192;

/// Evaluates the VALUES of an INSERT into batches, or returns `None` if an expression needs a plan. Expressions other than constants are
/// evaluated row by row.
pub(super) fn constant_rows(cx: &StatementContext, insert: &Insert, table: &TableDef) -> Result<Option<Vec<RecordBatch>>, SqlError> {
    if insert.query.is_some() || insert.rows.iter().flatten().any(|value| value.as_constant().is_none() && needs_plan(value)) {
        return Ok(None);
    }
    let columns: Vec<&ColumnDef> = insert.columns.iter().map(|position| &table.columns[*position]).collect();
    let mut batches = vec![];
    for rows in insert.rows.chunks(BATCH_ROWS) {
        batches.push(values_batch(cx, rows, &columns)?);
    }
    Ok(Some(batches))
}

fn values_batch(cx: &StatementContext, rows: &[Vec<Expr>], columns: &[&ColumnDef]) -> Result<RecordBatch, SqlError> {
    let time_context = cx.statement_time_context();
    let constants = |place: usize| constant_column(&rows.iter().map(|row| &row[place]).collect::<Vec<_>>(), columns[place], &time_context);
    let mut pieces: Vec<Vec<ArrayRef>> = (0..columns.len()).map(|place| Vec::from_iter(constants(place))).collect();
    let computed: Vec<usize> = (0..columns.len()).filter(|place| pieces[*place].is_empty()).collect();
    let (mut compiled, no_columns) = (HashMap::new(), batch_of(vec![], 1)?);
    for row in rows {
        cancel::check()?;
        for &place in &computed {
            if let Some(constant) = constant_column(&[&row[place]], columns[place], &time_context) {
                pieces[place].push(constant);
                continue;
            }
            let expr = match compiled.entry(&row[place]) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(compile(cx, &row[place], &[])?),
            };
            pieces[place].push(evaluate(&**expr, &no_columns)?.1);
        }
    }
    let mut arrays = vec![];
    for (column, pieces) in columns.iter().zip(pieces) {
        let values = concat(&pieces.iter().map(AsRef::as_ref).collect::<Vec<_>>()).map_err(arrow_error)?;
        arrays.push((Arc::new(column.ty.field(&column.name, true)), values));
    }
    batch_of(arrays, rows.len())
}

/// Builds a column from constants with the column type's input function. Returns `None` if that could differ from the assignment cast, or
/// if a value does not fit, so that the cast reports the right error. The table's writer checks domains.
fn constant_column(values: &[&Expr], column: &ColumnDef, time_context: &TimeContext<'_>) -> Option<ArrayRef> {
    let (ty, mut builder) = (Type::of(column.ty).plain(), ColumnBuilder::for_rows(column.ty, values.len()));
    for &value in values {
        let value = match &value.kind {
            ExprKind::Cast(operand, CastContext::Implicit | CastContext::Assignment) => operand.as_ref(),
            _ => value,
        };
        let reads_alike = match value.ty.plain() {
            Type::INT2 | Type::INT4 | Type::INT8 => ty.is_number(),
            Type::NUMERIC => ty.is_number() && !ty.is_integer(),
            Type::TEXT | Type::VARCHAR => matches!(ty, Type::TEXT | Type::VARCHAR | Type::BPCHAR),
            other => other == ty,
        };
        match value.as_constant()? {
            Constant::Null => builder.append_null(),
            _ if !reads_alike => return None,
            Constant::Boolean(value) => builder.append_text(if *value { "t" } else { "f" }, time_context).ok()?,
            Constant::Integer(value) => builder.append_text(&value.to_string(), time_context).ok()?,
            Constant::Text(text) => builder.append_text(text, time_context).ok()?,
        }
    }
    Some(builder.finish())
}
