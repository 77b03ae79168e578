//! The defaults of the columns that a statement omits.

use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, Int64Array, new_null_array};
use arrow::compute::concat_batches;
use arrow::datatypes::Field;
use arrow::record_batch::RecordBatch;
use quire_kit::cancel;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::function_properties::{Property, listed_functions};
use quire_types::{ColumnDef, Generated, TableDef};

use crate::SqlError;
use crate::dml::generated_columns::stored_columns;
use crate::dml::own_queries::{batch_of, columns_of, compose, evaluate, hold_rows, numbered, numbered_rows, select, stage};
use crate::dml::query_rows::program_rows;
use crate::lower::definitions::{bind_default, compile_default};
use crate::names::sequence_defaults::default_sequence;
use crate::names::user_calls::PREFIX;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Evaluates a column's default for `rows` new rows.
pub(crate) async fn default_values(cx: &StatementContext, table: &TableDef, column: &ColumnDef, rows: usize) -> Result<ArrayRef, SqlError> {
    let sequence = match &column.generated {
        Some(Generated::Identity { sequence, .. }) => Some(*sequence),
        _ => column.default.as_deref().and_then(default_sequence),
    };
    if let Some(sequence) = sequence {
        let values: ArrayRef = Arc::new(Int64Array::from(cx.cell.next_values(sequence, rows).await?));
        let field = Field::new(&column.name, values.data_type().clone(), true);
        return Ok(quire_values::coerce(values, &field, column, &table.name, &cx.statement_time_context())?);
    }
    let default = match column.default {
        Some(_) => compile_default(&cx.context.state_ref().read(), &cx.cell, column)?,
        None => None,
    };
    let Some(default) = default else { return Ok(new_null_array(&column.ty.arrow(), rows)) };
    let (field, array) = evaluate(default.as_ref(), &batch_of(vec![], rows)?)?;
    Ok(quire_values::coerce(array, &field, column, &table.name, &cx.statement_time_context())?)
}

/// Converts a batch to table rows like [`complete_rows`], but runs the defaults' functions in the transaction, so they may write. Generated
/// columns stay NULL, because a BEFORE trigger may still change their inputs.
pub(super) async fn complete_rows_in_transaction(
    cx: &mut StatementContext,
    table: &TableDef,
    targets: &[usize],
    batch: &RecordBatch,
    transaction: &mut Transaction,
) -> Result<RecordBatch, SqlError> {
    let calling = volatile_user_defaults(cx, table, targets)?;
    if calling.is_empty() || batch.num_rows() == 0 {
        return with_omitted_columns(cx, table, targets, batch).await;
    }
    let staged = (batch.num_rows() > 1).then(|| stage(cx, &numbered(&[batch_of(vec![], batch.num_rows())?])?)).transpose()?;
    let query = compose(cx, |binder| {
        let defaults = calling.iter().map(|position| binder.default_or_null(&table.columns[*position])).collect::<Result<_, _>>()?;
        let from = staged.iter().map(|staged| numbered_rows(binder, staged, vec![]).0).collect();
        Ok(select(binder, defaults, from, None))
    })?;
    let of_one_row = if staged.is_none() { Box::pin(program_rows(cx, query.clone(), transaction)).await? } else { None };
    let values = match of_one_row {
        Some(values) => values,
        None => {
            let values = Box::pin(hold_rows(cx, query, transaction)).await?;
            concat_batches(values[0].schema_ref(), &values).map_err(arrow_error)?
        }
    };
    let all = batch_of(columns_of(batch).chain(columns_of(&values)).collect(), batch.num_rows())?;
    with_omitted_columns(cx, table, &[targets, &calling].concat(), &all).await
}

/// Returns the positions of the omitted columns whose defaults call a volatile user-defined function.
pub(super) fn volatile_user_defaults(cx: &StatementContext, table: &TableDef, given: &[usize]) -> Result<Vec<usize>, SqlError> {
    let mut calling = vec![];
    for (position, column) in table.columns.iter().enumerate() {
        if column.default.as_ref().is_some_and(|sql| sql.contains(PREFIX) && !given.contains(&position))
            && bind_default(&cx.cell, column)?.is_some_and(|default| default.is_volatile())
        {
            calling.push(position);
        }
    }
    Ok(calling)
}

/// Whether the default of an omitted column may read a sequence value that another column's default generates. Defaults are then evaluated
/// row by row.
pub(super) fn defaults_read_sequences(table: &TableDef, given: &[usize]) -> bool {
    static READERS: LazyLock<Vec<&str>> = LazyLock::new(|| {
        listed_functions().filter(|(_, properties)| properties.has(Property::ReadsSequence)).map(|(name, _)| name).collect()
    });
    let may_read = |sql: &String| READERS.iter().any(|name| sql.to_ascii_lowercase().contains(name));
    table.columns.iter().enumerate().any(|(at, column)| column.default.as_ref().is_some_and(may_read) && !given.contains(&at))
}

/// Converts a query's batch to table rows: coerces the values, fills omitted columns with defaults, and computes generated columns.
pub(crate) async fn complete_rows(
    cx: &StatementContext,
    table: &TableDef,
    targets: &[usize],
    batch: &RecordBatch,
) -> Result<RecordBatch, SqlError> {
    let rows = with_omitted_columns(cx, table, targets, batch).await?;
    stored_columns(cx, table)?.fill(rows)
}

async fn with_omitted_columns(
    cx: &StatementContext,
    table: &TableDef,
    targets: &[usize],
    batch: &RecordBatch,
) -> Result<RecordBatch, SqlError> {
    if batch.num_rows() < 2 || !defaults_read_sequences(table, targets) {
        return complete_by_columns(cx, table, targets, batch).await;
    }
    let mut rows = vec![];
    for row in 0..batch.num_rows() {
        cancel::check()?;
        rows.push(complete_by_columns(cx, table, targets, &batch.slice(row, 1)).await?);
    }
    concat_batches(rows[0].schema_ref(), &rows).map_err(arrow_error)
}

async fn complete_by_columns(
    cx: &StatementContext,
    table: &TableDef,
    targets: &[usize],
    batch: &RecordBatch,
) -> Result<RecordBatch, SqlError> {
    let rows = batch.num_rows();
    let time_context = cx.statement_time_context();
    let mut columns: Vec<ArrayRef> = Vec::with_capacity(table.columns.len());
    for (position, column) in table.columns.iter().enumerate() {
        columns.push(match targets.iter().position(|t| *t == position) {
            Some(source) => {
                let schema = batch.schema();
                quire_values::coerce(batch.column(source).clone(), schema.field(source), column, &table.name, &time_context)?
            }
            None => default_values(cx, table, column, rows).await?,
        });
    }
    RecordBatch::try_new(table.arrow_schema_nullable(), columns).map_err(|e| SqlError::internal(e.to_string()))
}
