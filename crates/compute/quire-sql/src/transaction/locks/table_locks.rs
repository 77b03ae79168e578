//! Locks on tables and views, and access to the newest rows of a locked table.

use std::sync::Arc;

use quire_client::{IfLocked, View, WantedLock};
use quire_types::{Catalog, LockMode, LockName, Outcome, TableId};
use smallvec::SmallVec;

use crate::SqlError;
use crate::base::errors::outcome_error;
use crate::transaction::scope::Scope;

/// How far a statement has progressed when it locks a table, which decides when it is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The statement has done nothing yet, so it restarts whenever a lock brings a newer read view.
    Beginning,
    /// The statement is already running, so it restarts only if the table's definition has changed.
    UnderWay,
}

impl Scope {
    /// Whether a relation is visible to other transactions: it is neither temporary nor created by this transaction.
    pub(crate) fn is_shared(&self, relation: TableId) -> bool {
        let Catalog { tables, views, sequences, .. } = self.view.catalog.as_ref();
        !self.reads_history && (tables.contains_key(&relation) || views.contains_key(&relation) || sequences.contains_key(&relation))
    }

    /// Locks tables and views in the given order. Fails with 55P03 if a lock is unavailable, 40P01 on deadlock, or the error that restarts
    /// the statement.
    pub(crate) async fn lock_tables(&self, tables: &[(TableId, LockMode)], if_locked: IfLocked, stage: Stage) -> Result<(), SqlError> {
        // A transaction that reads on its snapshot need not wait for a new leader.
        let goes_without = |mode: LockMode| mode == LockMode::AccessShare && self.locks.owner().is_some_and(|owner| owner.has_lost_locks());
        let tables = tables.iter().filter(|(id, mode)| self.is_shared(*id) && (self.may_restart || !goes_without(*mode)));
        let wanted: SmallVec<WantedLock, 4> = tables.map(|(id, mode)| WantedLock::new(LockName::Table(*id), *mode)).collect();
        let taken = self.locks.take(&wanted, if_locked, self.view.lsn).await?;
        let Some(newest) = self.locks.newest(self.view.lsn).filter(|_| taken.since > self.view.lsn || taken.has_waited) else {
            return Ok(());
        };
        let is_strong = wanted.iter().any(|lock| !lock.mode.is_weak());
        for lock in &wanted {
            let id = lock.name.table().unwrap_or_default();
            let wants_newest = stage == Stage::Beginning && self.may_restart && (is_strong || !self.is_repeatable);
            let must_be_current = lock.mode != LockMode::AccessShare || !self.is_repeatable;
            if wants_newest || must_be_current && !self.is_current(id, lock.mode == LockMode::RowExclusive, &newest) {
                return Err(self.altered(id));
            }
        }
        Ok(())
    }

    /// Locks a table that the statement encounters while it runs.
    pub(crate) async fn lock_table(&self, table: TableId, mode: LockMode) -> Result<(), SqlError> {
        self.lock_tables(&[(table, mode)], IfLocked::Wait, Stage::UnderWay).await
    }

    /// Whether a newer read view still accepts writes, or reads, made under the statement's definition of a relation.
    fn is_current(&self, id: TableId, writes: bool, newer: &View) -> bool {
        match (self.view.catalog.tables.get(&id), newer.catalog.tables.get(&id)) {
            (Some(known), Some(now)) if writes => now.accepts_writes_of(known.version),
            (Some(known), Some(now)) => now.accepts_reads_of(known.version),
            (Some(_), None) => false,
            (None, _) => self.view.catalog.views.get(&id) == newer.catalog.views.get(&id),
        }
    }

    /// Returns the error that restarts a statement because another transaction has altered its table.
    pub(crate) fn altered(&self, table: TableId) -> SqlError {
        self.locks.restart(outcome_error(&Outcome::SchemaConflict { table }, |id| self.catalog.tables.get(&id).cloned()))
    }

    /// Returns the statement's read view, with these tables updated to the newest rows that came with the transaction's lock grants. Keys
    /// are checked on such a view at every isolation level.
    pub(crate) fn newest_view(&self, tables: impl IntoIterator<Item = TableId>) -> Result<Arc<View>, SqlError> {
        let Some(newest) = self.locks.newest(self.view.lsn).filter(|_| !self.reads_history) else { return Ok(self.view.clone()) };
        let mut view = View { lsn: newest.lsn, ..View::clone(&self.view) };
        for id in tables.into_iter().filter(|id| self.view.catalog.tables.contains_key(id)) {
            let rows = newest.tables.get(&id).filter(|_| self.is_current(id, false, &newest)).ok_or_else(|| self.altered(id))?;
            view.tables.insert(id, rows.clone());
        }
        Ok(Arc::new(view))
    }

    /// Returns the newest read view that has arrived with one of the transaction's lock grants. Unlike with [`Scope::newest_view`], the
    /// caller may use only the view's LSN and this table's rows.
    pub(crate) fn newest_rows(&self, table: TableId) -> Result<Arc<View>, SqlError> {
        match self.locks.newest(self.view.lsn).filter(|_| self.is_shared(table)) {
            Some(newest) if self.is_current(table, false, &newest) => Ok(newest),
            Some(_) => Err(self.altered(table)),
            None => Ok(self.view.clone()),
        }
    }

    /// Returns the data that the statement sees, with the given tables updated to the newest rows that came with the transaction's lock
    /// grants.
    pub(crate) fn at_newest(self, tables: impl IntoIterator<Item = TableId>) -> Result<Scope, SqlError> {
        Ok(Scope { view: self.newest_view(tables)?, ..self })
    }
}
