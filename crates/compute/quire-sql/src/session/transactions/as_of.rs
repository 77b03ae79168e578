//! Transactions that read the database at an earlier point: `quire.as_of` and SET TRANSACTION SNAPSHOT.
//!
//! Rows and definitions are those of that point, but privileges and policies are the current ones, so a role cannot regain a revoked
//! privilege by reading the past. See [`earlier_rights`](crate::transaction::access::earlier_rights) for which roles may read which points.
//!
//! A transaction that reads history takes no locks and writes nothing. One that imports another's snapshot locks, writes and is certified
//! like any transaction that began at that LSN. Its writes thus rest on no older state than the exporter's could.
//!
//! A transaction that exports its snapshot holds a shared lock on the LSN at the storage leader. By that lock any compute node can tell an
//! exported snapshot from an invented name.

use std::sync::Arc;

use parking_lot::Mutex;
use quire_client::{AdvisoryLock, ClientError, PastPoint, SessionLocks, View};
use quire_error::sqlstate;
use quire_settings::as_of::{SNAPSHOT_LOCKS, imported, invalid_snapshot, setting};
use quire_types::{Isolation, Lsn};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::session::connection::Session;
use crate::session::transactions::transaction_block::Block;
use crate::transaction::access::earlier_rights::reads_history;
use crate::transaction::state::Transaction;

/// The name of the setting that makes transactions read the database at an earlier point.
pub(crate) const AS_OF: &str = "quire.as_of";

impl Session {
    /// Returns a snapshot of the given point in the database's history, or a current snapshot for `None`.
    pub(crate) async fn snapshot_at(&self, point: Option<PastPoint>) -> Result<Arc<View>, SqlError> {
        match point {
            None => self.snapshot().await,
            Some(point) => Box::pin(self.past_snapshot(point)).await,
        }
    }

    async fn past_snapshot(&self, point: PastPoint) -> Result<Arc<View>, SqlError> {
        let client = &self.statement.engine.client;
        let now = client.snapshot().await.map_err(client_error)?;
        self.statement.cell.check_point(point, &now.catalog.access)?;
        let past = client.past(point).await.map_err(client_error)?;
        self.listed.reads_as_of(past.lsn);
        let database = self.statement.cell.database();
        if now.catalog.databases.contains_key(&database) && !past.catalog.databases.contains_key(&database) {
            return Err(SqlError::new(
                sqlstate::INVALID_CATALOG_NAME,
                format!("database \"{}\" did not exist at LSN {}", now.catalog.database_name(database), past.lsn),
            ));
        }
        let catalog = Arc::new(past.catalog.with_rights_of(&now.catalog));
        self.statement.of_database(&View { standby_at: now.standby_at, ..past.with_catalog(catalog) })
    }

    /// Checks that `quire.as_of` may still be set: a transaction block reads at one point, which must be chosen before its first query.
    pub(crate) fn check_point(&self) -> Result<(), SqlError> {
        match &self.block {
            Block::Open(transaction) if transaction.queried => {
                Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, format!("{AS_OF} must be set before any query")))
            }
            Block::Open(_) | Block::None | Block::Failed => Ok(()),
        }
    }

    /// Runs SET TRANSACTION SNAPSHOT. Fails with 22023 unless an open transaction has exported the snapshot, or the session may read any
    /// earlier point. A snapshot that stems from history can only be read, except by a superuser.
    pub(crate) async fn import_snapshot(&mut self, name: &str) -> Result<(), SqlError> {
        self.check_import()?;
        let lsn = imported(name)?;
        let roles = self.current_roles().await?;
        let role = self.statement.cell.session_role(&roles.access)?;
        if roles.access.is_superuser(role) {
            return self.adopt_snapshot(lsn).await;
        }
        let locks = self.statement.engine.client.listed_locks(false).await.map_err(client_error)?;
        let is_held = |lock: AdvisoryLock| locks.iter().any(|listed| listed.advisory() == Some(lock));
        let may_write = is_held(snapshot_lock(lsn));
        if may_write || is_held(history_lock(lsn)) {
            *self.statement.cell.imported.lock() = Some(PastPoint::Lsn(lsn));
        } else if !reads_history(&roles.access, role) {
            return Err(invalid_snapshot(name).with_detail("No open transaction has exported this snapshot."));
        }
        if may_write { self.adopt_snapshot(lsn).await } else { self.assign(AS_OF, Some(&setting(lsn)), true) }
    }

    fn check_import(&self) -> Result<(), SqlError> {
        match &self.block {
            Block::Open(transaction) if transaction.queried => {
                Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, "SET TRANSACTION SNAPSHOT must be called before any query"))
            }
            Block::Open(transaction) if transaction.isolation != Isolation::ReadCommitted => Ok(()),
            _ => Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ",
            )),
        }
    }

    /// Gives the open transaction block, which has run no query, the snapshot at `lsn`. Under `quire.as_of` the block stays read-only.
    pub(crate) async fn adopt_snapshot(&mut self, lsn: Lsn) -> Result<(), SqlError> {
        if self.statement.in_force().as_of.is_some() {
            return self.assign(AS_OF, Some(&setting(lsn)), true);
        }
        let view = self.snapshot_at(Some(PastPoint::Lsn(lsn))).await?;
        let Block::Open(transaction) = &mut self.block else { return Err(SqlError::aborted_block()) };
        transaction.import(view)
    }

    /// Lets other sessions import the statement's snapshot until the transaction ends.
    pub(crate) async fn export_snapshot(&self, transaction: &mut Transaction) -> Result<(), SqlError> {
        let lsn = transaction.view().lsn;
        let locks = self.hold_export_lock(if transaction.reads_history { history_lock(lsn) } else { snapshot_lock(lsn) }).await?;
        transaction.exported.push(Arc::new(Mutex::new(locks)));
        Ok(())
    }

    /// Lets other sessions import the snapshot at `lsn` until the returned lock is dropped.
    pub(crate) async fn lock_snapshot(&self, lsn: Lsn) -> Result<SessionLocks, SqlError> {
        self.hold_export_lock(snapshot_lock(lsn)).await
    }

    async fn hold_export_lock(&self, lock: AdvisoryLock) -> Result<SessionLocks, SqlError> {
        let mut locks = self.statement.engine.client.session_locks(self.locker.session).await.map_err(client_error)?;
        // The lock is only ever requested in shared mode, so it is granted at once.
        let taken = locks.take(lock, self.statement.in_force().deadlock_timeout).await;
        taken.map_err(|lost| client_error(ClientError::Unavailable { reason: lost.to_string() }))?;
        Ok(locks)
    }

    /// Makes the open transaction block read at the point that `quire.as_of` now names.
    pub(crate) fn apply_as_of(&mut self) {
        let set = self.statement.in_force();
        if let Block::Open(transaction) = &mut self.block {
            transaction.read_as_of(set.as_of);
        }
    }
}

fn snapshot_lock(lsn: Lsn) -> AdvisoryLock {
    AdvisoryLock { key: lsn.0 as i64, is_pair: false, is_shared: true, database: SNAPSHOT_LOCKS }
}

/// Returns the lock for a snapshot whose exporter reads history. Its key is negative, so it equals no [`snapshot_lock`].
fn history_lock(lsn: Lsn) -> AdvisoryLock {
    AdvisoryLock { key: !(lsn.0 as i64), ..snapshot_lock(lsn) }
}
