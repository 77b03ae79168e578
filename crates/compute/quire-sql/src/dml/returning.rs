//! The result of a change: its command tag, or the values of its RETURNING.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column as BatchColumn;
use quire_binder::Type;
use quire_binder::tree::{Action, Change, Column, Expr, HiddenColumn, Id, Returning, SortKey};
use quire_table::row_places;
use quire_types::SqlType;

use crate::SqlError;
use crate::base::wire_values::as_stored;
use crate::dml::batches::change_queries::joined_columns;
use crate::dml::batches::partition_rows::route_to_partitions;
use crate::dml::new_ids::{returns_new_places, returns_old_places};
use crate::dml::own_queries::{
    batch_of, binary, case, columns_of, compile, compose_after, evaluate, hold_rows, needs_plan, new_columns, numbered, numbered_rows,
    select, stage, unnamed_column, whole_row_expansion, with_integers,
};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The result of an INSERT, UPDATE, DELETE or MERGE: its row count and the rows for RETURNING.
pub(crate) struct ChangeOutcome {
    /// The first word of the command tag.
    pub(crate) what: &'static str,
    pub(crate) count: u64,
    /// The input of RETURNING: the written or deleted rows, followed by their [`joined_columns`]. If an INSERT's RETURNING reads `old`,
    /// the columns of the replaced rows follow instead.
    pub(super) rows: Vec<RecordBatch>,
    /// Whether each row replaced an existing row through ON CONFLICT DO UPDATE.
    pub(super) replaced: Vec<bool>,
    /// How many rows were written before each row. Empty if the rows were written in their order, or RETURNING reads no `ctid`.
    pub(super) write_order: Vec<usize>,
    /// The ids of the rows that ON CONFLICT has replaced, in the order of writing, if RETURNING reads `old`.
    pub(super) old_ids: Vec<u64>,
    /// The ids of the written rows, in the order of writing, if RETURNING reads their `ctid`.
    pub(super) new_ids: Vec<u64>,
    /// RETURNING's result, once it is computed.
    pub(super) returned: Option<(Vec<Column>, Vec<RecordBatch>)>,
}

impl ChangeOutcome {
    /// Creates the result of a DML statement that has a row count and no rows for RETURNING.
    pub(crate) fn rows(what: &'static str, count: u64) -> ChangeOutcome {
        ChangeOutcome { what, count, rows: vec![], replaced: vec![], write_order: vec![], old_ids: vec![], new_ids: vec![], returned: None }
    }
}

/// Appends the last `joined` columns of the query's batch `found` to the target's rows.
pub(super) fn with_joined(rows: &RecordBatch, found: &RecordBatch, joined: usize) -> Result<RecordBatch, SqlError> {
    batch_of(columns_of(rows).chain(columns_of(found).skip(found.num_columns() - joined)).collect(), rows.num_rows())
}

/// Computes RETURNING's values, in the order of the written rows. Returns no batch if there is no row.
pub(super) async fn returned_rows(
    cx: &mut StatementContext,
    (change, returning): (&Change, &Returning),
    written: &mut ChangeOutcome,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    let mut substitutes = whole_row_expansion(&change.target);
    let (joined, next_id) = match change.action {
        Action::Insert(..) if !returning.found.is_empty() => replaced_columns(cx, change, &mut substitutes)?,
        _ => (joined_columns(change), change.next_id),
    };
    let mut values: Vec<Expr> = returning.values.iter().map(|value| value.with_columns(&substitutes)).collect();
    // Only a plan knows the storage types of the joined values, and the order in which to call volatile functions.
    let is_planned = |value: &Expr| value.as_column().is_none() && (!joined.is_empty() || needs_plan(value) || value.is_volatile());
    let is_planned = values.iter().any(is_planned);
    let mut columns = [change.target.columns.clone(), joined].concat();
    // The place of a replaced row is the last of its columns.
    if matches!(change.action, Action::Insert(..)) && returns_old_places(change) {
        append_places(&mut written.rows, &written.old_ids, &written.write_order)?;
    }
    if returns_new_places(change) {
        columns.push(unnamed_column(HiddenColumn::Ctid.id(change.target.id), Type::TID));
        append_places(&mut written.rows, &written.new_ids, &written.write_order)?;
    }
    let mut rows = with_system_columns(cx, change, &values, &mut columns, written)?;
    if rows.is_empty() {
        return Ok(rows);
    }
    if !is_planned {
        return computed_rows(cx, &values, &columns, rows);
    }
    use_common_types(cx, &columns, &mut rows)?;
    let staged = stage(cx, &numbered(&rows)?)?;
    let mut query = compose_after(cx, next_id, |binder| {
        let (rows, number) = numbered_rows(binder, &staged, columns);
        values.push(number);
        Ok(select(binder, values, vec![rows], None))
    })?;
    query.columns.pop();
    query.order.push(SortKey { key: query.columns.len(), descending: false, nulls_first: false });
    query.with.clone_from(&change.with);
    Box::pin(hold_rows(cx, query, transaction)).await
}

/// Creates the columns of the rows that ON CONFLICT has replaced, and adds the substitutes by which RETURNING reads `old` from them. Also
/// returns an id that is greater than all in use.
fn replaced_columns(cx: &StatementContext, change: &Change, substitutes: &mut HashMap<Id, Expr>) -> Result<(Vec<Column>, Id), SqlError> {
    compose_after(cx, change.next_id, |binder| {
        let mut columns = new_columns(binder, change.target.columns.iter().map(|column| column.ty));
        let mut as_replaced = change.target.replaced_by(columns.iter().map(Column::expr).collect());
        if returns_old_places(change) {
            let place = unnamed_column(binder.new_id(), Type::TID);
            as_replaced.insert(HiddenColumn::Ctid.id(change.target.id), place.expr());
            columns.push(place);
        }
        let has_conflicted = binary(binder, change.target.hidden(HiddenColumn::Xmax), "<>", Expr::integer(0, Type::INT8))?;
        for (id, value) in change.found_values() {
            substitutes.insert(*id, case(vec![[has_conflicted.clone(), value.with_columns(&as_replaced)]], value.ty));
        }
        Ok((columns, binder.new_id()))
    })
}

/// Appends a `ctid` column to the batches. `ids` and `write_order` are as in [`ChangeOutcome`].
fn append_places(batches: &mut [RecordBatch], ids: &[u64], write_order: &[usize]) -> Result<(), SqlError> {
    let mut ids = (0..ids.len()).map(|row| ids[write_order.get(row).copied().unwrap_or(row)]);
    for rows in batches {
        let places = row_places::places(&ids.by_ref().take(rows.num_rows()).collect::<Vec<_>>())?;
        let last = (Arc::new(SqlType::Tid.field("place", false)), places);
        *rows = batch_of(columns_of(rows).chain([last]).collect(), rows.num_rows())?;
    }
    Ok(())
}

/// Converts a column to its storage type if the batches disagree on its Arrow type. Each partition's rows come from a query of their own.
fn use_common_types(cx: &StatementContext, columns: &[Column], batches: &mut [RecordBatch]) -> Result<(), SqlError> {
    let (catalog, time_context) = (cx.cell.catalog(), cx.statement_time_context());
    for (at, column) in columns.iter().enumerate() {
        let differs = batches.windows(2).any(|pair| pair[0].column(at).data_type() != pair[1].column(at).data_type());
        let Some(ty) = column.ty.sql_type(&catalog).filter(|_| differs) else { continue };
        for rows in batches.iter_mut() {
            let mut all: Vec<_> = columns_of(rows).collect();
            all[at] = (Arc::new(ty.field("value", true)), as_stored(rows.column(at), ty, &time_context)?);
            *rows = batch_of(all, rows.num_rows())?;
        }
    }
    Ok(())
}

fn computed_rows(
    cx: &StatementContext,
    values: &[Expr],
    columns: &[Column],
    batches: Vec<RecordBatch>,
) -> Result<Vec<RecordBatch>, SqlError> {
    let mut exprs = vec![];
    for value in values {
        exprs.push(match columns.iter().position(|column| Some(column.id) == value.as_column()) {
            Some(place) => Arc::new(BatchColumn::new("", place)) as Arc<dyn PhysicalExpr>,
            None => compile(cx, value, columns)?,
        });
    }
    let mut computed = vec![];
    for rows in batches {
        quire_kit::cancel::check()?;
        let values = exprs.iter().map(|expr| evaluate(expr.as_ref(), &rows)).collect::<Result<_, _>>()?;
        cx.engine.held_rows.push(&mut computed, batch_of(values, rows.num_rows())?)?;
    }
    Ok(computed)
}

/// Takes the written rows for RETURNING, and adds `tableoid` and `xmax` if its expressions read them. `xmax` is 1 for a row that is
/// deleted, or that ON CONFLICT has updated.
fn with_system_columns(
    cx: &StatementContext,
    change: &Change,
    values: &[Expr],
    columns: &mut Vec<Column>,
    written: &mut ChangeOutcome,
) -> Result<Vec<RecordBatch>, SqlError> {
    let mut batches = std::mem::take(&mut written.rows);
    batches.retain(|rows| rows.num_rows() > 0);
    let mut replaced = written.replaced.iter().copied().chain(std::iter::repeat(change.action == Action::Delete)).map(i64::from);
    for hidden in [HiddenColumn::TableOid, HiddenColumn::Xmax] {
        let id = hidden.id(change.target.id);
        if !values.iter().any(|value| value.any(&mut |expr| expr.as_column() == Some(id))) {
            continue;
        }
        columns.push(unnamed_column(id, hidden.ty(change.target.row_type)));
        for rows in &mut batches {
            *rows = match hidden {
                HiddenColumn::TableOid => with_integers(rows, SqlType::Oid, table_oids(cx, change, rows)?)?,
                _ => with_integers(rows, SqlType::Int8, replaced.by_ref().take(rows.num_rows()).collect())?,
            };
        }
    }
    Ok(batches)
}

/// Returns the OID of the table or partition that stores each row.
fn table_oids(cx: &StatementContext, change: &Change, rows: &RecordBatch) -> Result<Vec<i64>, SqlError> {
    let table = change.table();
    let mut oids = vec![i64::from(table.id.0); rows.num_rows()];
    if table.is_partitioned() {
        for part in route_to_partitions(cx, &table, rows, &cx.cell.catalog())? {
            part.places.values().iter().for_each(|row| oids[*row as usize] = part.table.id.0.into());
        }
    }
    Ok(oids)
}
