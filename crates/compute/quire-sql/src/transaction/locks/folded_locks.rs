//! Bounds the locks by name of a transaction that locks very many rows, a few at a time.
//!
//! A lock by name comes with the statement's snapshot or is postponed, whereas a bitmap costs a round trip of its own. So such rows are
//! locked by name, and every few thousand names are *folded*: replaced with bitmaps of their row ids.

use std::sync::{Arc, Weak};

use quire_client::{FoldableLock, WantedLock};
use quire_table::page_reader::PageColumns;
use quire_types::LockMode;

use crate::SqlError;
use crate::base::errors::client_error;
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::scope::Scope;

/// The number of locks that are folded together. It is as many as a function postpones, and as one request to the leader takes.
const UNFOLDED_MAX: usize = 4096;

impl Scope {
    /// Folds the locks that were noted for it, if they are enough. Never waits for another transaction.
    pub(super) async fn fold_locks(&self, source: &PageColumns) -> Result<(), SqlError> {
        let due =
            self.locks.state().filter(|state| state.unfolded.len() >= UNFOLDED_MAX).map(|mut state| std::mem::take(&mut state.unfolded));
        let Some(due) = due else { return Ok(()) };
        let Some(owner) = self.locks.owner() else { return Ok(()) };
        if self.locks.has_postponed() {
            // Only a row that is locked and unchanged keeps its id. And the statement's end would request these names again.
            Box::pin(self.require_locks(source)).await?;
        }
        Box::pin(owner.fold(&due, &self.locks.open_marks())).await.map_err(client_error)
    }
}

impl Locks {
    /// Returns those of `wanted` that the transaction did not hold before the current statement.
    pub(super) fn new_among(&self, wanted: &[WantedLock]) -> Vec<WantedLock> {
        let is_ahead = |lock: &WantedLock| self.state().is_some_and(|state| state.taken_ahead.contains(&(lock.name, lock.mode)));
        wanted.iter().copied().filter(|lock| is_ahead(lock) || !self.holds(lock.name, lock.mode)).collect()
    }

    /// Notes locks on rows, which are held or postponed, for the next fold.
    pub(super) fn fold_later(&self, locks: &[WantedLock]) {
        for &WantedLock { name, mode, row } in locks {
            // Others may give a row that is locked FOR KEY SHARE a new id, which only the name follows.
            if let Some(row) = row
                && mode != LockMode::ForKeyShare
                && let Some(mut state) = self.state()
            {
                state.unfolded.push(FoldableLock { name, mode, row, mark: self.mark() });
            }
        }
    }

    /// Starts a savepoint among the transaction's locks, and returns its number. Until that is dropped, folds keep the locks from before
    /// and after the savepoint apart.
    pub(crate) fn open_savepoint(&self) -> Arc<u64> {
        let mark = Arc::new(self.new_mark());
        if let Some(mut state) = self.state() {
            while state.savepoints.pop_if(|last| last.strong_count() == 0).is_some() {}
            state.savepoints.push(Arc::downgrade(&mark));
        }
        mark
    }

    /// Returns, in ascending order, the savepoint numbers that [`Locks::release_since`] may still be called with.
    fn open_marks(&self) -> Vec<u64> {
        let Some(state) = self.state() else { return vec![] };
        let mut marks: Vec<u64> = state.savepoints.iter().filter_map(Weak::upgrade).map(|mark| *mark).collect();
        marks.extend(state.postponed.first_mark);
        marks.extend(state.large.map(|(mark, _)| mark));
        marks.sort_unstable();
        marks
    }
}
