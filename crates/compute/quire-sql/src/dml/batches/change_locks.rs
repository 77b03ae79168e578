//! Locks for a statement that deletes or updates rows: the rows themselves, and the unique key values that the rows lose.

use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use quire_client::{IfLocked, WantedLock};
use quire_scan::OWN_SEGMENT_ROWS;
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_types::LockMode;

use crate::SqlError;
use crate::dml::batches::changed_rows::ChangedRows;
use crate::dml::batches::table_writer::{WriteTarget, columns_equal};
use crate::dml::rules::unique_key::is_locked_with_row;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::key_locks::key_names;
use crate::transaction::locks::row_locks::{FoundKeys, FoundRows, row_key};
use crate::transaction::state::Transaction;

/// The most locks that a transaction may hold and still lock the key values that it removes. Beyond this limit, an insert of a removed key
/// waits only if the old row is locked in a bitmap.
pub(crate) const LEAVING_LOCKS_MAX: usize = 8192;

impl WriteTarget {
    pub(crate) fn row_key(&self) -> Option<&UniqueKey> {
        row_key(&self.table).and_then(|ordinal| self.keys.iter().find(|key| key.ordinal == ordinal))
    }

    /// Describes the given rows of the written table for a row lock request. Returns `None` if no other transaction can see the table.
    fn found_rows<'a>(&'a self, ids: &'a [u64], rows: &RecordBatch, transaction: &Transaction) -> Result<Option<FoundRows<'a>>, SqlError> {
        if !self.scope.is_shared(self.table.id) {
            return Ok(None);
        }
        transaction.check_visible(self.table.id, ids)?;
        let keys = FoundKeys::of(self.row_key(), rows)?;
        Ok(Some(FoundRows { table: &self.table, ids, keys }))
    }
}

/// Locks, in `mode`, rows that were found in the statement's snapshot. The rows are given by their ids and values.
pub(super) async fn lock_found_rows(
    cx: &StatementContext,
    target: &WriteTarget,
    (ids, rows): (&[u64], &RecordBatch),
    mode: LockMode,
    transaction: &Transaction,
) -> Result<(), SqlError> {
    let Some(found) = target.found_rows(ids, rows, transaction)? else { return Ok(()) };
    cx.cell.get().lock_rows(&found, mode, IfLocked::Wait, &cx.engine.source).await
}

/// Locks rows and returns the positions of the rows that another transaction has changed; see
/// [`Scope::lock_or_find_changed`](crate::transaction::scope::Scope::lock_or_find_changed).
pub(crate) async fn lock_or_find_changed(
    cx: &StatementContext,
    target: &WriteTarget,
    (ids, rows): (&[u64], &RecordBatch),
    mode: LockMode,
    transaction: &Transaction,
) -> Result<Vec<usize>, SqlError> {
    let Some(found) = target.found_rows(ids, rows, transaction)? else { return Ok(vec![]) };
    cx.cell.get().lock_or_find_changed(&found, mode, IfLocked::Wait, &cx.engine.source).await
}

/// Locks the unique key values that deleted or updated rows lose, so that a transaction that inserts or references such a value waits.
pub(super) async fn lock_removed_keys(cx: &StatementContext, target: &WriteTarget, rows: &ChangedRows) -> Result<(), SqlError> {
    let (table, mut wanted) = (&target.table, vec![]);
    let own_key = row_key(table);
    let has_own_rows = rows.ids.iter().any(|id| *id >= OWN_SEGMENT_ROWS);
    for key in target.keys.iter() {
        let is_locked_or_kept = match &rows.after {
            Some(after) => key.positions.iter().all(|position| columns_equal(rows.before.column(*position), after.column(*position))),
            None => is_locked_with_row(key, own_key, has_own_rows),
        };
        if is_locked_or_kept || !cx.cell.get().locks_keys(table.id, rows.ids.len(), LEAVING_LOCKS_MAX) {
            continue;
        }
        let before = key.project(&rows.before)?;
        let after = rows.after.as_ref().map(|after| key.hashes(&key.of_new(after)?)).transpose()?;
        let goes = |(row, hash): (usize, u64)| {
            let is_complete = before.columns().iter().all(|column| column.is_valid(row));
            Some(is_complete && after.as_ref().is_none_or(|after| after[row] != hash))
        };
        let goes: BooleanArray = key.hashes(&before)?.into_iter().enumerate().map(goes).collect();
        let names = key_names(table.id, key, &filter_record_batch(&before, &goes).map_err(arrow_error)?)?;
        wanted.extend(names.into_iter().map(|name| WantedLock::new(name, LockMode::Delete)));
    }
    target.scope.locks.confirm(&wanted);
    let needs_lock = |lock: &WantedLock| !target.scope.locks.holds(lock.name, lock.mode);
    if wanted.iter().any(needs_lock) {
        cx.cell.get().lock_keys(table.id, &wanted, LEAVING_LOCKS_MAX).await?;
        target.scope.locks.need_at_commit();
    }
    Ok(())
}
