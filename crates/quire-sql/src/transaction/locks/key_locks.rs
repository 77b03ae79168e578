//! Locks on values of unique keys: those that a statement inserts, references or takes away.
//!
//! Another transaction may have locked the row with such a value by a bitmap, which has only the row's id. So while the table has a bitmap
//! in a conflicting mode, the leader skips the value, and the statement asks again with the id of the row that has the value.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_client::{IfLocked, WantedLock};
use quire_table::execution::errors::scan_error;
use quire_table::indexes::unique_key::UniqueKey;
use quire_table::page_reader::PageColumns;
use quire_table::permits::Permit;
use quire_types::{KeyAssert, LockMode, LockName, RowId, TableDef, TableId};

use crate::SqlError;
use crate::transaction::scope::Scope;

/// Beyond so many locks a transaction uses bitmaps for all rows, and locks no more keys: those are checked again if the commit meets a
/// conflict.
pub(crate) const KEY_LOCKS_MAX: usize = 65_536;

/// The names of the locks on values of a key.
pub(crate) fn key_names(table: TableId, key: &UniqueKey, values: &RecordBatch) -> Result<Vec<LockName>, SqlError> {
    Ok(key.hashes(values)?.into_iter().map(|hash| LockName::of_key(table, KeyAssert { constraint: key.ordinal, hash })).collect())
}

/// Values of one key, none of which has a NULL, and the modes in which each is to be locked.
pub(crate) struct KeyValues<'a> {
    pub(crate) key: &'a UniqueKey,
    pub(crate) values: RecordBatch,
    pub(crate) modes: &'a [LockMode],
}

/// A lock that the leader has skipped, with its key and its one value.
struct Skipped<'a> {
    lock: WantedLock,
    key: &'a UniqueKey,
    value: RecordBatch,
}

impl Scope {
    /// Whether the transaction locks so many more keys of a table, if it may hold `locks_max` locks then.
    pub(crate) fn locks_keys(&self, table: TableId, keys: usize, locks_max: usize) -> bool {
        let takes_locks = self.locks.state().is_some_and(|state| !state.leaves_keys);
        keys > 0 && takes_locks && self.shares_rows(table) && self.locks.count() + keys <= locks_max
    }

    /// Locks keys without regard to bitmaps: keys of rows that the transaction has locked, or of an exclusion constraint.
    pub(crate) async fn lock_keys(&self, table: TableId, wanted: &[WantedLock], locks_max: usize) -> Result<(), SqlError> {
        if self.locks_keys(table, wanted.len(), locks_max) {
            self.locks.take(wanted, IfLocked::Wait, self.view.lsn).await?;
        }
        Ok(())
    }

    /// Locks values of a table's unique keys, and waits for the holders of rows that have them. Gives the locks that the transaction did not
    /// hold before.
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
                Skipped { lock: wanted[place], key: keys.key, value: keys.values.slice(row, 1) }
            });
            Box::pin(self.lock_with_rows(table, skipped.collect(), source)).await?;
        }
        Ok(wanted)
    }

    /// Asks for locks with the ids of their rows, and again if a row has got another id meanwhile: the next bitmap may have that id.
    async fn lock_with_rows(&self, table: &Arc<TableDef>, mut left: Vec<Skipped<'_>>, source: &PageColumns) -> Result<(), SqlError> {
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

    /// For each value the newest committed row that has it.
    async fn rows_of(&self, table: &Arc<TableDef>, values: &[Skipped<'_>], source: &PageColumns) -> Result<Vec<Option<RowId>>, SqlError> {
        let view = self.newest_view([table.id])?;
        let committed = source.rows(&view, Permit::for_constraint(table)).await.map_err(scan_error)?;
        let mut rows = vec![];
        for Skipped { key, value, .. } in values {
            rows.push(key.row_with(table, value, (&committed, view.lsn), source).await?);
        }
        Ok(rows)
    }
}
