//! Inserts complete rows into a table, into the partitions of a table, or through the INSTEAD OF triggers of a view.

use std::sync::Arc;

use arrow::array::UInt32Array;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use quire_binder::tree::{Change, CheckKind};
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::change_start::{StartedChange, WriteIntent, WriteMode, begin_change};
use crate::dml::batches::changed_views::insert_instead;
use crate::dml::batches::new_rows::NewRows;
use crate::dml::batches::partition_rows::{RoutedRows, as_rows_of, route_to_partitions};
use crate::dml::batches::table_change::{before_insert, end_change, table_change, write_new};
use crate::dml::batches::upserted_rows::sort_by_numbers;
use crate::dml::constraints::row_checks::enforce_checks;
use crate::dml::statement_end::{begin_parts, end_parts, end_triggers};
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::pending_write::slices;
use crate::transaction::state::Transaction;

/// Inserts rows into a table or view, and returns them as modified by triggers. If `checked` gives a statement, the modified rows must pass
/// its row-level security policies.
pub(crate) async fn insert_batches(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    new: NewRows,
    what: &'static str,
    checked: Option<&Change>,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    if transaction.catalog().views.contains_key(&table.id) {
        return Box::pin(insert_instead(cx, table, new, transaction)).await;
    }
    if table.is_partitioned() {
        return Box::pin(insert_partitioned(cx, table, new, what, checked, transaction)).await;
    }
    let intent = WriteIntent { is_staged: new.is_staged(), ..WriteIntent::to_insert(what, table) };
    let begun = begin_change(cx, &intent, None, transaction).await?;
    insert_rows(cx, &intent, begun, new, checked, transaction).await
}

/// Inserts rows into a table that stores them itself, and returns them as modified by triggers.
pub(crate) async fn insert_rows(
    cx: &mut WriteContext,
    intent: &WriteIntent<'_>,
    begun: StartedChange,
    mut new: NewRows,
    checked: Option<&Change>,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    let mut change = table_change(cx, intent, begun, transaction).await?;
    let mut written = vec![];
    let rows_at_once = change.rows_at_once();
    while let Some(batches) = new.next(cx, transaction).await? {
        for rows in batches.into_iter().flat_map(|batch| slices(batch, rows_at_once)) {
            let (rows, _) = before_insert(cx, &change, rows, transaction).await?;
            if let Some(statement) = checked {
                let of_target = as_rows_of(&rows, intent.table, &statement.table())?;
                enforce_checks(cx, statement, CheckKind::Inserted, &of_target).await?;
            }
            write_new(cx, &mut change, &rows, transaction).await?;
            written.push(rows);
        }
    }
    end_change(cx, change, intent.operations, transaction).await?;
    Ok(written)
}

/// Rows that were written to a partition, in the parent table's column order, with their positions in the statement's input.
type WrittenPart = (RecordBatch, UInt32Array);

/// Runs an INSERT or COPY into a partitioned table. Returns the written rows in input order.
pub(crate) async fn insert_partitioned(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    new: NewRows,
    what: &'static str,
    checked: Option<&Change>,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    let is_staged = new.is_staged();
    let (mut input, parts) = RoutedInput::of(cx, table, new, transaction)?;
    let intent = WriteIntent { parts: &parts, is_staged, ..WriteIntent::to_insert(what, table) };
    let StartedChange { triggers, mode } = begin_change(cx, &intent, None, transaction).await?;
    let statement = begin_parts(cx);
    let mut written = vec![];
    while let Some(spread) = input.next(cx, table, transaction).await? {
        written.extend(insert_routed(cx, table, spread, (what, &mode), checked, transaction).await?);
    }
    end_triggers(cx, triggers, intent.operations, transaction).await?;
    end_parts(cx, statement, transaction).await?;
    Ok(written)
}

/// Inserts rows into a partitioned table for a statement that has already begun: rows that a MERGE adds, or rows that change partition.
pub(crate) async fn insert_in_parts(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    batches: Vec<RecordBatch>,
    statement: (&'static str, &WriteMode),
    checked: Option<&Change>,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    let spread = route_batches(cx, table, batches, transaction)?;
    insert_routed(cx, table, spread, statement, checked, transaction).await
}

async fn insert_routed(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    spread: Vec<RoutedRows>,
    (what, mode): (&'static str, &WriteMode),
    checked: Option<&Change>,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    let mut written = vec![];
    for RoutedRows { table: part, rows, places } in in_write_order(spread, mode) {
        let intent = WriteIntent::to_insert(what, &part);
        let begun = begin_change(cx, &intent, Some(mode.clone()), transaction).await?;
        let rows = Box::pin(insert_rows(cx, &intent, begun, NewRows::Complete(vec![rows]), checked, transaction)).await?;
        written.push((as_parent_rows(&rows, &part, table)?, places));
    }
    in_input_order(table, written)
}

/// The new rows of a partitioned table, on their way to its partitions.
pub(super) struct RoutedInput {
    /// The rows that were at hand when the statement began, until they are taken.
    routed: Option<Vec<RoutedRows>>,
    rest: NewRows,
    /// The number of rows that have been taken from `rest`.
    taken: u32,
}

impl RoutedInput {
    /// Routes the rows that are at hand. Also returns the partitions that may get rows.
    pub(super) fn of(
        cx: &StatementContext,
        table: &Arc<TableDef>,
        new: NewRows,
        transaction: &Transaction,
    ) -> Result<(RoutedInput, Vec<Arc<TableDef>>), SqlError> {
        let NewRows::Complete(batches) = new else {
            return Ok((RoutedInput { routed: None, rest: new, taken: 0 }, transaction.catalog().with_rows(table)));
        };
        let spread = route_batches(cx, table, batches, transaction)?;
        let parts = spread.iter().map(|spread| spread.table.clone()).collect();
        Ok((RoutedInput { routed: Some(spread), rest: NewRows::Complete(vec![]), taken: 0 }, parts))
    }

    /// Takes the next rows that may be written together.
    pub(super) async fn next(
        &mut self,
        cx: &mut StatementContext,
        table: &Arc<TableDef>,
        transaction: &mut Transaction,
    ) -> Result<Option<Vec<RoutedRows>>, SqlError> {
        let Some(batches) = self.rest.next(cx, transaction).await? else { return Ok(self.routed.take()) };
        let first = self.taken;
        self.taken += batches.iter().map(|rows| rows.num_rows() as u32).sum::<u32>();
        let mut spread = route_batches(cx, table, batches, transaction)?;
        spread.iter_mut().for_each(|rows| rows.places = rows.places.unary(|place| first + place));
        Ok(Some(spread))
    }
}

fn route_batches(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    batches: Vec<RecordBatch>,
    transaction: &Transaction,
) -> Result<Vec<RoutedRows>, SqlError> {
    let rows = concat_batches(&table.arrow_schema_nullable(), &batches).map_err(internal)?;
    route_to_partitions(cx, table, &rows, transaction.catalog())
}

/// Orders the partitions' rows for writing. A statement that writes row by row keeps the input order, so each run of consecutive rows
/// becomes a separate part.
pub(super) fn in_write_order(spread: Vec<RoutedRows>, mode: &WriteMode) -> Vec<RoutedRows> {
    if !mode.is_row_by_row() {
        return spread;
    }
    let mut runs = vec![];
    for RoutedRows { table, rows, places } in spread {
        let mut first = 0;
        for run in places.values().chunk_by(|one, next| one + 1 == *next) {
            runs.push(RoutedRows { table: table.clone(), rows: rows.slice(first, run.len()), places: places.slice(first, run.len()) });
            first += run.len();
        }
    }
    runs.sort_by_key(|run| run.places.value(0));
    runs
}

pub(super) fn as_parent_rows(rows: &[RecordBatch], part: &TableDef, table: &TableDef) -> Result<RecordBatch, SqlError> {
    let schema = part.arrow_schema_nullable();
    as_rows_of(&concat_batches(&schema, rows).map_err(internal)?, part, table)
}

/// Combines the rows that were written to partitions. Restores the input order unless a trigger skipped a row.
fn in_input_order(table: &TableDef, parts: Vec<WrittenPart>) -> Result<Vec<RecordBatch>, SqlError> {
    let is_whole = parts.iter().all(|(rows, places)| rows.num_rows() == places.len());
    let rows: Vec<RecordBatch> = parts.iter().map(|(rows, _)| rows.clone()).collect();
    if !is_whole {
        return Ok(rows);
    }
    sort_by_numbers(table, rows, parts.iter().flat_map(|(_, places)| places.values().iter().copied().map(u64::from)))
}

fn internal(error: arrow::error::ArrowError) -> SqlError {
    SqlError::internal(error.to_string())
}
