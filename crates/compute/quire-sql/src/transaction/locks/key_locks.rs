//! Locks on the values of unique keys that a statement inserts, references or removes.
//!
//! Another transaction may have locked the row with such a value by a bitmap, which contains only row ids. So while the table has a bitmap
//! in a conflicting mode, the leader skips the value, and the statement asks again with the id of the row that has the value.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_client::{IfLocked, WantedLock};
use quire_operators::errors::scan_error;
use quire_table::indexes::unique_key::UniqueKey;
use quire_table::page_reader::PageColumns;
use quire_table::permits::Permit;
use quire_types::{KeyAssert, LockMode, LockName, RowId, TableDef, TableId};

use crate::SqlError;
use crate::transaction::scope::Scope;

/// The number of locks beyond which a transaction folds its further locks on rows into bitmaps, and locks no more keys. Unlocked keys are
/// rechecked if the commit conflicts.
pub(crate) const KEY_LOCKS_MAX: usize = 65_536;

/// Returns the lock name for each value of a unique key.
pub(crate) fn key_names(table: TableId, key: &UniqueKey, values: &RecordBatch) -> Result<Vec<LockName>, SqlError> {
    Ok(key.hashes(values)?.into_iter().map(|hash| LockName::of_key(table, KeyAssert { constraint: key.ordinal, hash })).collect())
}

/// The non-null values of one unique key, and the modes in which to lock each.
pub(crate) struct KeyValues<'a> {
    pub(crate) key: &'a UniqueKey,
    pub(crate) values: RecordBatch,
    pub(crate) modes: &'a [LockMode],
}

/// A lock on a unique key's value that the storage leader has skipped because of a conflicting lock on a bitmap of row ids, with its key
/// and value.
struct SkippedKeyLock<'a> {
    lock: WantedLock,
    key: &'a UniqueKey,
    value: RecordBatch,
}

impl Scope {
    /// Whether the transaction should lock `keys` more keys of a table: it takes key locks, other sessions can write the table, and its
    /// locks stay within `locks_max`.
    pub(crate) fn locks_keys(&self, table: TableId, keys: usize, locks_max: usize) -> bool {
        let takes_locks = self.locks.state().is_some_and(|state| !state.skips_key_locks);
        keys > 0 && takes_locks && self.shares_rows(table) && self.locks.count() + keys <= locks_max
    }

    /// Locks key values without checking whether another transaction has locked their rows in bulk, by row id. Used for keys of rows that
    /// the transaction has already locked, and for exclusion constraints.
    pub(crate) async fn lock_keys(&self, table: TableId, wanted: &[WantedLock], locks_max: usize) -> Result<(), SqlError> {
        if self.locks_keys(table, wanted.len(), locks_max) {
            self.locks.take(wanted, IfLocked::Wait, self.view.lsn).await?;
        }
        Ok(())
    }

    /// Locks values of a table's unique keys, waiting for transactions that have locked rows with those values. Returns the locks that are
    /// new to the transaction.
    pub(crate) async fn lock_values(
        &self,
        table: &Arc<TableDef>,
        keys: &[KeyValues<'_>],
        locks_max: usize,
        source: &PageColumns,
    ) -> Result<Vec<WantedLock>, SqlError> {
        if !self.locks_keys(table.id, keys.iter().map(|keys| keys.values.num_rows() * keys.modes.len()).sum(), locks_max) {
            return Ok(vec![]);
        }
        let (mut wanted, mut origins) = (vec![], vec![]);
        for keys in keys {
            for (row, name) in key_names(table.id, keys.key, &keys.values)?.into_iter().enumerate() {
                for mode in keys.modes.iter().filter(|mode| !self.locks.holds(name, **mode)) {
                    wanted.push(WantedLock::new(name, *mode));
                    origins.push((keys, row));
                }
            }
        }
        let skipped = self.locks.take(&wanted, IfLocked::WaitAhead, self.view.lsn).await?.skipped;
        if !skipped.is_empty() {
            let skipped = skipped.into_iter().map(|place| {
                let (keys, row) = origins[place];
                SkippedKeyLock { lock: wanted[place], key: keys.key, value: keys.values.slice(row, 1) }
            });
            Box::pin(self.lock_with_rows(table, skipped.collect(), source)).await?;
        }
        Ok(wanted)
    }

    /// Requests again, together with their row ids, the key locks that were skipped because of a lock on a bitmap of rows. Repeats if a row
    /// has got a new id meanwhile, because the next bitmap may contain that id.
    async fn lock_with_rows(&self, table: &Arc<TableDef>, mut left: Vec<SkippedKeyLock<'_>>, source: &PageColumns) -> Result<(), SqlError> {
        for (skipped, row) in self.rows_of(table, &left, source).await?.into_iter().enumerate() {
            left[skipped].lock.row = row;
        }
        while !left.is_empty() {
            self.locks.take(&left.iter().map(|skipped| skipped.lock).collect::<Vec<_>>(), IfLocked::Wait, self.view.lsn).await?;
            let mut rows = self.rows_of(table, &left, source).await?.into_iter();
            left.retain_mut(|skipped| rows.next().flatten().is_some_and(|row| skipped.lock.row.replace(row) != Some(row)));
            self.locks.release(left.iter().map(|skipped| (skipped.lock.name, skipped.lock.mode)).collect());
        }
        Ok(())
    }

    /// Returns, for each key value, the id of the newest committed row that has the value.
    async fn rows_of(
        &self,
        table: &Arc<TableDef>,
        values: &[SkippedKeyLock<'_>],
        source: &PageColumns,
    ) -> Result<Vec<Option<RowId>>, SqlError> {
        let view = self.newest_view([table.id])?;
        let committed = source.rows(&view, Permit::for_constraint(table)).await.map_err(scan_error)?;
        let mut rows = vec![];
        for SkippedKeyLock { key, value, .. } in values {
            rows.push(key.row_with(table, value, (&committed, view.lsn), source).await?);
        }
        Ok(rows)
    }
}
