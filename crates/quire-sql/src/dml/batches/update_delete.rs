//! UPDATE and DELETE: a query finds the rows and computes the new ones, the transaction takes note of both.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::{Int64Type, SchemaRef};
use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::tree::{Action, Assignments, Change, CheckKind, Source};
use quire_table::execution::errors::datafusion_error;
use quire_types::{LockMode, TableDef};
use quire_values::TimeContext;

use crate::SqlError;
use crate::dml::batches::change_queries::joined_columns;
use crate::dml::batches::change_start::{Intent, WriteMode, begin_change};
use crate::dml::batches::changed_views::change_instead;
use crate::dml::batches::found_rows::{Batches, Found, find_rows};
use crate::dml::batches::newer_versions::{NewerVersions, find_newer_versions, lock_batch};
use crate::dml::batches::table_change::{ChangedRows, TableChange, before_change, end_change, table_change, write_changed};
use crate::dml::batches::table_writer::same;
use crate::dml::constraints::row_checks::enforce_checks;
use crate::dml::generated_columns::{StoredColumns, stored_columns};
use crate::dml::returning::{Written, with_joined};
use crate::dml::triggers::firing::chosen;
use crate::planner::statement_context::StatementContext;
use crate::transaction::pending_write::slices;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// Runs an UPDATE or a DELETE of one table's own rows. `whole` is the statement's mode if the table is a part of the one that it names.
pub(crate) async fn change_rows(
    cx: &mut StatementContext,
    change: Arc<Change>,
    found: Found,
    whole: Option<WriteMode>,
    transaction: &mut Transaction,
) -> Result<Written, SqlError> {
    let found = Box::pin(find_rows(cx, &change, found, transaction)).await?;
    let set = assignments(&change).map(|set| set.columns.as_slice());
    if let Source::View(..) = change.target.source {
        return Box::pin(change_instead(cx, &change, set, found, transaction)).await;
    }
    change_found(cx, &change, set, found, whole, transaction).await
}

/// Deletes the rows that were found (row ids, the table's columns, values), or sets these columns of them to the values.
async fn change_found(
    cx: &mut StatementContext,
    statement: &Arc<Change>,
    set: Option<&[usize]>,
    mut found: Batches,
    whole: Option<WriteMode>,
    transaction: &mut Transaction,
) -> Result<Written, SqlError> {
    let (table, follows_rows) = (&statement.table(), statement.views.is_empty() && !transaction.is_repeatable());
    let mut newer = follows_rows.then(|| NewerVersions::new(statement.clone(), cx.cell.get()));
    let (what, operation) = if set.is_some() { ("UPDATE", Operation::Update) } else { ("DELETE", Operation::Delete) };
    let (parts, operations) = (std::slice::from_ref(table), [operation]);
    let intent = Intent { what, table, parts, operations: &operations, set: set.unwrap_or_default(), finds_rows: true };
    let begun = begin_change(cx, &intent, whole, transaction).await?;
    let mut change = table_change(cx, &intent, begun, transaction).await?;
    let changed = set.map(|set| changed_columns(cx, table, set)).transpose()?;
    let schema = table.arrow_schema_nullable();
    let (mut count, mut shown) = (0, vec![]);
    let joined = joined_columns(statement).len();
    change.locks_as_found = true;
    loop {
        let Some(batch) = found.next().await else {
            let Some(newer) = &mut newer else { break };
            let Some(again) = Box::pin(find_newer_versions(cx, change.target(), newer, transaction)).await? else { break };
            found = again;
            continue;
        };
        let batch = batch.map_err(datafusion_error)?;
        let keeps_keys = changed.as_ref().map_or(Ok(false), |changed| changed.keeps_keys(&batch))?;
        let mode = if keeps_keys { LockMode::Update } else { LockMode::Delete };
        let batch = lock_batch(cx, change.target(), (batch, mode), newer.as_mut(), transaction).await?;
        for batch in slices(batch, change.rows_at_once()) {
            let mut batch = taken(&batch, operation, &mut change, transaction)?;
            if batch.num_rows() == 0 {
                continue;
            }
            let before = table_rows(&schema, batch.columns()[1..=table.columns.len()].to_vec())?;
            let after = changed.as_ref().map(|changed| changed.replaced(&batch)).transpose()?;
            let (rows, stays) = before_change(cx, &mut change, ChangedRows { ids: row_ids(&batch, 0), before, after }, transaction).await?;
            if let Some(stays) = stays {
                batch = chosen(&batch, &stays)?;
            }
            if let Some(after) = &rows.after {
                enforce_checks(cx, statement, CheckKind::Updated, after).await?;
            }
            let rows = write_changed(cx, &mut change, rows, transaction).await?;
            if rows.num_rows() == 0 {
                continue;
            }
            count += rows.num_rows() as u64;

            enforce_checks(cx, statement, CheckKind::View, &rows).await?;
            if statement.returning.is_some() {
                cx.engine.held_rows.push(&mut shown, with_joined(&rows, &batch, joined)?)?;
            }
        }
    }
    end_change(cx, change, &operations, transaction).await?;
    Ok(Written { rows: shown, ..Written::rows(what, count) })
}

/// How an UPDATE that sets these columns makes a row's new version.
pub(crate) fn changed_columns(cx: &StatementContext, table: &Arc<TableDef>, set: &[usize]) -> Result<ChangedColumns, SqlError> {
    let schema = table.arrow_schema_nullable();
    Ok(ChangedColumns { table: table.clone(), schema, set: set.to_vec(), stored: stored_columns(cx, table)?, home: cx.statement_home() })
}

/// The SET of an UPDATE or of ON CONFLICT.
pub(super) fn assignments(change: &Change) -> Option<&Assignments> {
    match &change.action {
        Action::Update(set) => Some(set),
        Action::Insert(_, Some(conflict)) => conflict.update.as_ref().map(|update| &update.set),
        _ => None,
    }
}

/// The found rows that the statement has not changed yet. A join may find a row several times: as in Postgres, one of the matches counts.
fn taken(found: &RecordBatch, operation: Operation, change: &mut TableChange, transaction: &Transaction) -> Result<RecordBatch, SqlError> {
    let first = row_ids(found, 0).into_iter().map(|id| change.take(id, operation, transaction).map(Some));
    chosen(found, &first.collect::<Result<BooleanArray, _>>()?)
}

/// A column of row ids, or of other numbers that are not negative.
pub(crate) fn row_ids(found: &RecordBatch, column: usize) -> Vec<u64> {
    found.column(column).as_primitive::<Int64Type>().values().iter().map(|id| *id as u64).collect()
}

/// New versions of rows.
pub(crate) struct ChangedColumns {
    table: Arc<TableDef>,
    schema: SchemaRef,
    /// Positions of the columns that are set.
    set: Vec<usize>,
    /// Columns that are computed from the others.
    stored: StoredColumns,
    home: TimeContext<'static>,
}

impl ChangedColumns {
    /// Positions of the columns that are set.
    pub(crate) fn set(&self) -> &[usize] {
        &self.set
    }

    /// Whether the new values leave every unique key of the found rows as it is.
    fn keeps_keys(&self, found: &RecordBatch) -> Result<bool, SqlError> {
        let table = &self.table;
        let is_unique = |position: usize| table.unique_keys().any(|(.., columns)| columns.contains(&table.columns[position].id));
        for (i, position) in self.set.iter().enumerate().filter(|(_, position)| is_unique(**position)) {
            let (old, new) = (found.column(1 + position), found.column(1 + table.columns.len() + i));
            // A value that does not cast is told so when it is assigned.
            if !arrow::compute::cast(new, old.data_type()).is_ok_and(|new| same(old, &new)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The table's rows with new values in the columns that are set. `found` is what [`crate::dml::batches::change_queries::change_query`] gave.
    pub(crate) fn replaced(&self, found: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let table = &self.table;
        let mut columns: Vec<ArrayRef> = found.columns()[1..=table.columns.len()].to_vec();
        let schema = found.schema();
        for (i, &position) in self.set.iter().enumerate() {
            let at = 1 + table.columns.len() + i;
            let (value, column) = (found.column(at).clone(), &table.columns[position]);
            columns[position] = quire_values::coerce(value, schema.field(at), column, &table.name, &self.home)?;
        }
        self.stored.fill(table_rows(&self.schema, columns)?)
    }
}

/// Rows of a table, under its nullable schema.
pub(crate) fn table_rows(schema: &SchemaRef, columns: Vec<ArrayRef>) -> Result<RecordBatch, SqlError> {
    RecordBatch::try_new(schema.clone(), columns).map_err(|e| SqlError::internal(e.to_string()))
}
