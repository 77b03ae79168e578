//! Checks the unique and foreign keys of single rows that are already in the transaction. All their locks go to the leader in one request.
//!
//! This is the fast path for keys without a violation. Otherwise the batch checks take over, which wait for other transactions and build
//! the error.

use std::sync::Arc;

use quire_client::{IfLocked, View, WantedLock};
use quire_error::sqlstate;
use quire_scan::OWN_SEGMENT_ROWS;
use quire_table::cursor::Cursor;
use quire_types::{LockMode, LockName, RowId};

use crate::SqlError;
use crate::dml::batches::change_locks::LEAVING_LOCKS_MAX;
use crate::dml::constraints::unique_keys::check_distinct;
use crate::dml::rows::prepared_table::PreparedTable;
use crate::dml::rules::foreign_key::referenced_view;
use crate::dml::rules::unique_key::duplicate_after_read;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::key_locks::KEY_LOCKS_MAX;
use crate::transaction::row_keys::{KeyValue, has_same_rows};
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// The unique and foreign key values that a statement has not checked yet.
#[derive(Default)]
pub(crate) struct KeyChecks {
    /// New unique key values, each with whether it must be locked immediately. A value that a default has just generated need not be.
    pub(crate) added: Vec<(KeyValue, bool)>,
    /// The locks on the unique key values that rows have lost. A transaction that inserts or references such a value waits.
    pub(crate) leaving: Vec<LockName>,
    pub(crate) referenced: Vec<KeyValue>,
}

/// A referenced key value, the id of the row that has it, and the read view in which the row was found.
type Parent = (KeyValue, u64, Arc<View>);

/// A set of locks that are requested together, or postponed.
pub(crate) struct LockRequest<'a> {
    scope: &'a Scope,
    postpones: bool,
    pub(crate) wanted: Vec<WantedLock>,
}

impl<'a> LockRequest<'a> {
    pub(crate) fn new(scope: &'a Scope) -> LockRequest<'a> {
        LockRequest { scope, postpones: scope.postpones_locks(), wanted: vec![] }
    }

    /// Adds a lock to the request unless the transaction already holds it. `view` is the read view in which the key is checked.
    pub(crate) fn add(&mut self, lock: WantedLock, view: &Arc<View>, value: Option<&KeyValue>) {
        match self.scope.locks.holds(lock.name, lock.mode) {
            true => {}
            false if self.postpones => self.scope.locks.postpone(lock, view, value.cloned()),
            false => self.wanted.push(lock),
        }
    }

    pub(crate) async fn send(&self) -> Result<(), SqlError> {
        self.scope.locks.take(&self.wanted, IfLocked::Wait, self.scope.view.lsn).await.map(drop)
    }
}

/// The key values of one table whose locks are known and not yet taken.
pub(crate) struct PlannedKeyChecks<'a> {
    keys: KeyChecks,
    parents: Vec<Parent>,
    /// Whether a row was found for each referenced key.
    has_all: bool,
    pub(crate) request: LockRequest<'a>,
    /// Whether the transaction must still hold the requested locks in order to commit.
    are_needed: bool,
}

impl KeyChecks {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.added.is_empty() && self.leaving.is_empty() && self.referenced.is_empty()
    }

    /// Finds the referenced rows, and lists the locks that the key values need.
    pub(crate) async fn plan<'a>(
        mut self,
        table: &PreparedTable,
        scope: &'a Scope,
        transaction: &Transaction,
    ) -> Result<PlannedKeyChecks<'a>, SqlError> {
        let (mut parents, mut has_all) = (Vec::with_capacity(self.referenced.len()), true);
        for value in std::mem::take(&mut self.referenced) {
            let parent = value.key.table().id;
            scope.lock_table(parent, LockMode::RowShare).await?;
            let view = referenced_view(scope, || scope.newest_rows(parent))?;
            match value.first_row(&view, transaction.own().get(&parent)).await? {
                Some(row) => parents.push((value, row, view)),
                None => has_all = false,
            }
        }
        let (id, mut request) = (table.def.id, LockRequest::new(scope));
        let locks_leaving = scope.locks_keys(id, self.leaving.len(), LEAVING_LOCKS_MAX);
        if locks_leaving {
            self.leaving.iter().for_each(|name| request.add(WantedLock::new(*name, LockMode::Delete), &scope.view, None));
            scope.locks.confirm(&request.wanted);
        }
        let (are_needed, added) = (!request.wanted.is_empty(), self.added.iter().filter(|(_, needs_lock)| *needs_lock).count());
        let mut locks_all = scope.locks.owner().is_some();
        if scope.locks_keys(id, added, KEY_LOCKS_MAX) {
            let view = scope.newest_rows(id)?;
            for (value, _) in self.added.iter().filter(|(_, needs_lock)| *needs_lock) {
                request.add(WantedLock::new(value.lock_name(), LockMode::Insert), &view, Some(value));
            }
        } else {
            locks_all &= added == 0 || !scope.is_shared(id);
        }
        for (value, row, view) in parents.iter().filter(|(_, row, _)| *row < OWN_SEGMENT_ROWS) {
            match scope.locks_keys(value.key.table().id, parents.len(), KEY_LOCKS_MAX) {
                true => request.add(
                    WantedLock { name: value.lock_name(), mode: LockMode::ForKeyShare, row: Some(RowId(*row)) },
                    view,
                    Some(value),
                ),
                false => locks_all = false,
            }
        }
        if added < self.added.len() && scope.is_shared(id) && !scope.locks.skips_key_locks() {
            let drawn = self.added.iter().filter(|(_, needs_lock)| !*needs_lock);
            let drawn = drawn.map(|(value, _)| WantedLock::new(value.lock_name(), LockMode::Insert));
            if request.wanted.is_empty() {
                scope.locks.note_drawn_keys(drawn);
            } else if scope.locks_keys(id, self.added.len(), KEY_LOCKS_MAX) {
                request.wanted.extend(drawn);
            }
        }
        // Without a snapshot, the locks bring the rows that the keys are checked against.
        if !locks_all && transaction.is_at_hand() && !scope.locks.skips_key_locks() {
            Box::pin(scope.locks.note_snapshot()).await?;
        }
        Ok(PlannedKeyChecks { keys: self, parents, has_all, request, are_needed })
    }

    async fn check_added(
        &self,
        cx: &mut StatementContext,
        transaction: &mut Transaction,
        (table, what): (&PreparedTable, &str),
        scope: &Scope,
    ) -> Result<(), SqlError> {
        if self.added.is_empty() {
            return Ok(());
        }
        let (def, view) = (&table.def, scope.newest_rows(table.def.id)?);
        for key in &table.keys {
            let Some(first) = self.added.iter().position(|(value, _)| Arc::ptr_eq(&value.key, key)) else { continue };
            let mut cursor = key.cursor(&view, transaction.own().get(&def.id), None).await?;
            for (value, _) in &self.added[first..] {
                if Arc::ptr_eq(&value.key, key)
                    && let Some(other) = duplicate(value, &mut cursor).await?
                {
                    Box::pin(refuse_duplicate(cx, value, other, scope, transaction)).await?;
                }
            }
        }
        let write = transaction.write(what, def.id, def.version)?;
        self.added.iter().for_each(|(value, _)| write.keys.add_one(value.claim(), view.lsn));
        Ok(())
    }
}

impl PlannedKeyChecks<'_> {
    /// Locks and checks the unique and foreign key values that a statement has collected, and registers them for the commit's conflict
    /// check. Fails with 23505 for a duplicate, and returns false if a referenced key is missing.
    pub(crate) async fn run(
        self,
        cx: &mut StatementContext,
        transaction: &mut Transaction,
        (table, what): (&PreparedTable, &str),
    ) -> Result<bool, SqlError> {
        let (scope, mut has_all) = (self.request.scope, self.has_all);
        self.request.send().await?;
        if self.are_needed {
            scope.locks.need_at_commit();
        }
        // The lock response may bring privileges or definitions that a statement without a snapshot has not seen.
        if transaction.is_at_hand()
            && let Some(newest) = scope.locks.newest(scope.view.lsn)
            && !Arc::ptr_eq(&cx.of_database(&newest)?.catalog, &scope.view.catalog)
        {
            transaction.require_snapshot()?;
        }
        self.keys.check_added(cx, transaction, (table, what), scope).await?;
        for (value, _, seen) in &self.parents {
            let (parent, newest) = (value.key.table(), scope.newest_rows(value.key.table().id)?);
            if has_same_rows(seen, &newest, parent.id) || value.first_row(&newest, transaction.own().get(&parent.id)).await?.is_some() {
                transaction.write(what, parent.id, parent.version)?.key_reads.add_one(value.claim(), newest.lsn);
            } else {
                has_all = false;
            }
        }
        Ok(has_all)
    }
}

/// Returns the id of the older row if two rows have the key value.
async fn duplicate(value: &KeyValue, cursor: &mut Cursor) -> Result<Option<u64>, SqlError> {
    value.seek(cursor, 2)?;
    let Some(first) = cursor.next().await?.then(|| cursor.id()) else { return Ok(None) };
    Ok(cursor.next().await?.then(|| first.min(cursor.id())))
}

/// Fails with 23505 for a duplicate key, unless another transaction is about to delete the `other` row that has the key.
async fn refuse_duplicate(
    cx: &mut StatementContext,
    value: &KeyValue,
    other: u64,
    scope: &Scope,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let table = value.key.table();
    if other < OWN_SEGMENT_ROWS {
        // That row may be locked by a bitmap, for which a lock on the key alone has not waited.
        scope.locks.take_postponed().await?;
        scope.locks.release(vec![(value.lock_name(), LockMode::Insert)]);
    }
    let has_misread = scope.reads_of(table.id).is_some_and(|reads| reads.has_read())
        && duplicate(value, &mut value.key.cursor(&scope.view, transaction.own().get(&table.id), None).await?).await?.is_none();
    match Box::pin(check_distinct(cx, table, &value.key.key().name, &[value.to_batch()?], transaction)).await {
        Err(error) if has_misread && error.code == sqlstate::UNIQUE_VIOLATION => Err(duplicate_after_read(table)),
        checked => checked,
    }
}
