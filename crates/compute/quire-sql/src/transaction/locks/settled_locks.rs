//! Decides when locks are [postponed](super::postponed_locks), and settles them: takes them, and checks that the data they protect has not
//! changed meanwhile.

use std::sync::Arc;

use quire_client::{View, WantedLock};
use quire_kit::task;
use quire_table::page_reader::PageColumns;
use quire_types::{LockMode, TableId};

use crate::SqlError;
use crate::transaction::locks::postponed_locks::{BackOff, PostponedLock, PostponedLocks, rerun_error};
use crate::transaction::locks::row_locks::{FoundKeys, FoundRows};
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::row_keys::{KeyValue, has_same_rows};
use crate::transaction::scope::{Scope, ScopeCell};

impl Locks {
    /// Lets an outermost statement that can be undone and run again record its locks and take them later, to save round trips. Has no
    /// effect while the session is backing off after contention.
    pub(crate) fn allow_postponing(&self) {
        let allowed_at = self.back_off().is_some_and(BackOff::allows).then(|| self.mark());
        if let Some(mut state) = self.state() {
            state.postponed = PostponedLocks::default();
            state.postponed.allowed_at = allowed_at;
        }
    }

    /// Makes the statement take each further lock at once. Returns whether it has postponed locks that must still be requested.
    pub(crate) fn end_postponing(&self) -> bool {
        self.state().is_some_and(|mut state| {
            state.postponed.allowed_at = None;
            state.postponed.needs_settling()
        })
    }

    pub(crate) fn has_postponed(&self) -> bool {
        self.state().is_some_and(|state| state.postponed.needs_settling())
    }

    /// Reserves the locks that were postponed before the current PL/pgSQL exception block, under their original savepoint numbers. Call
    /// this before a lock request in mid-statement: a lock has the number of its first grant, and the block's rollback must not release
    /// earlier locks.
    pub(super) fn keep_marks(&self) {
        self.reserve(&self.postponed_before_block());
    }

    /// Reserves, under their original savepoint numbers, the locks among `wanted` that were postponed before the current PL/pgSQL exception
    /// block. Used before a request that does not wait, and so leaves the other postponed locks for later.
    pub(super) fn keep_marks_of(&self, wanted: &[WantedLock]) {
        let mut earlier = self.postponed_before_block();
        earlier.retain(|(_, lock)| wanted.iter().any(|other| other.name == lock.name));
        self.reserve(&earlier);
    }

    fn postponed_before_block(&self) -> Vec<(u64, WantedLock)> {
        self.state().map(|state| state.postponed.unasked_before(self.mark())).unwrap_or_default()
    }

    /// Records a lock to take later, on a row that was found in `view` or a key that was checked there.
    pub(crate) fn postpone(&self, lock: WantedLock, view: &Arc<View>, value: Option<KeyValue>) {
        if let Some(mut state) = self.state() {
            state.postponed.first_mark.get_or_insert_with(|| self.new_mark());
            state.postponed.add(PostponedLock { lock, mark: self.mark(), view: view.clone(), value });
        }
    }
}

impl ScopeCell {
    /// Takes and validates the locks that the statement has recorded but not yet requested, and makes it take further locks at once. Call
    /// this before an action that a second execution of the statement could not undo.
    pub(crate) fn require_locks(&self) -> Result<(), SqlError> {
        let scope = self.get();
        if scope.locks.end_postponing() { task::wait(scope.require_locks(self.source())) } else { Ok(()) }
    }
}

impl Scope {
    #[inline]
    pub(crate) fn postpones_locks(&self) -> bool {
        self.is_within_statement && self.locks.owner().is_some() && self.locks.state().is_some_and(|state| state.postponed.has_room())
    }

    /// Records that a function's statement has read a table without locking its rows, so that postponed locks can be validated against that
    /// read.
    #[inline]
    pub(crate) fn note_read(&self, table: TableId) {
        if self.is_within_statement
            && let Some(mut state) = self.locks.state()
        {
            state.postponed.note_read(table, &self.view);
        }
    }

    /// Takes the locks that functions and triggers postponed to the end of the outermost statement, and checks for conflicts in the
    /// meantime. Returns false if the statement must run again.
    pub(crate) async fn settle_locks(&self, cell: &ScopeCell) -> Result<bool, SqlError> {
        let is_settled = self.take_and_check(cell.source()).await?;
        let sequences = self.locks.state().and_then(|mut state| state.postponed.sequences_before.take());
        if let Some(before) = sequences.filter(|_| !is_settled) {
            cell.own_sequences().lock().adopt(&before);
        }
        let first_mark = self.locks.state().and_then(|mut state| state.postponed.end_run(!is_settled));
        if let Some(mark) = first_mark.filter(|_| !is_settled) {
            self.locks.release_since(mark);
        }
        self.locks.back_off().into_iter().for_each(|back_off| back_off.note(is_settled));
        Ok(is_settled)
    }

    /// Takes and validates the postponed locks before a function does something that cannot be repeated. On contention, the error aborts
    /// the outermost statement, which runs again.
    pub(crate) async fn require_locks(&self, source: &PageColumns) -> Result<(), SqlError> {
        self.locks.keep_marks();
        if self.take_and_check(source).await? {
            return Ok(());
        }
        self.locks.state().into_iter().for_each(|mut state| state.postponed.has_failed = true);
        Err(rerun_error())
    }

    async fn take_and_check(&self, source: &PageColumns) -> Result<bool, SqlError> {
        let all = self.locks.state().filter(|state| !state.postponed.has_failed).map(|mut state| state.postponed.take_locks());
        let Some((request, all)) = all else { return Ok(false) };
        if !self.locks.try_postponed(request).await? {
            return Ok(false);
        }
        let mut scope = self.clone();
        for postponed in &all {
            scope.view.clone_from(&postponed.view);
            match scope.is_unchanged(postponed, source).await {
                Ok(true) => {}
                Err(error) if !self.locks.is_restart(&error) => return Err(error),
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Whether a row or key, whose lock the statement only recorded instead of taking it at once, is the same in the newest snapshot as in
    /// the statement's own.
    async fn is_unchanged(&self, PostponedLock { lock, mark, value, .. }: &PostponedLock, source: &PageColumns) -> Result<bool, SqlError> {
        let id = lock.name.table().unwrap_or_default();
        if let Some(value) = value {
            let newest = self.newest_rows(id)?;
            if has_same_rows(&self.view, &newest, id) {
                return Ok(true);
            }
            let (found, unseen_from) =
                (value.first_row(&newest, None).await?, self.view.tables.get(&id).map_or(0, |rows| rows.next_row_id.0));
            return Ok(if lock.mode == LockMode::Insert { found.is_none_or(|row| row < unseen_from) } else { found.is_some() });
        }
        let (Some(row), Some(table)) = (lock.row, self.view.catalog.tables.get(&id)) else {
            self.locks.need_at_commit();
            return Ok(true);
        };
        if lock.mode != LockMode::Insert {
            self.note_locked_at(id, &[row], lock.mode, false, *mark);
        }
        Ok(self.changed(&FoundRows { table, ids: &[row.0], keys: FoundKeys::None }, lock.mode, source).await?.is_empty())
    }
}
