//! Transactions that read the database as it was: `quire.as_of`.
//!
//! Rows and definitions are those of then, rights and policies those of now: who has lost a right does not get it back by looking back. Such a
//! transaction changes nothing, so none of what it has seen is ever certified.

use std::sync::Arc;

use quire_client::{PastPoint, View};
use quire_types::Isolation;

use crate::SqlError;
use crate::base::as_of::imported;
use crate::base::errors::client_error;
use crate::session::connection::Session;
use crate::session::transaction_block::Block;
use crate::transaction::state::Transaction;

/// The setting.
pub(crate) const AS_OF: &str = "quire.as_of";

impl Session {
    /// A snapshot for a transaction: of now, or of the point that it reads.
    pub(crate) async fn snapshot_at(&self, point: Option<PastPoint>) -> Result<Arc<View>, SqlError> {
        match point {
            None => self.snapshot().await,
            Some(point) => Box::pin(self.past_snapshot(point)).await,
        }
    }

    async fn past_snapshot(&self, point: PastPoint) -> Result<Arc<View>, SqlError> {
        let client = &self.statement.engine.client;
        let now = client.snapshot().await.map_err(client_error)?;
        let past = client.past(point).await.map_err(client_error)?;
        self.listed.reads_as_of(past.lsn);
        let catalog = Arc::new(past.catalog.with_rights_of(&now.catalog));
        self.statement.of_database(&View { lsn: past.lsn, catalog, tables: past.tables.clone() })
    }

    /// A block reads at one point: which, is said before it reads.
    pub(crate) fn check_point(&self) -> Result<(), SqlError> {
        match &self.block {
            Block::Open(transaction) if transaction.queried => Err(SqlError::new("25001", format!("{AS_OF} must be set before any query"))),
            Block::Open(_) | Block::None | Block::Failed => Ok(()),
        }
    }

    /// SET TRANSACTION SNAPSHOT: the block reads at the point that `pg_export_snapshot` has named.
    pub(crate) fn import_snapshot(&mut self, name: &str) -> Result<(), SqlError> {
        match &self.block {
            Block::Open(transaction) if transaction.queried => {
                Err(SqlError::new("25001", "SET TRANSACTION SNAPSHOT must be called before any query"))
            }
            Block::Open(transaction) if transaction.isolation != Isolation::ReadCommitted => {
                self.assign(AS_OF, Some(&imported(name)?), true)
            }
            _ => Err(SqlError::new("0A000", "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ")),
        }
    }

    /// The block under way reads at the point that the setting has now.
    pub(crate) fn take_point(&mut self) {
        let set = self.statement.in_force();
        if let Block::Open(transaction) = &mut self.block {
            transaction.read_as_of(set.as_of);
        }
    }
}

impl Transaction {
    /// It has one snapshot, and changes nothing; `None` is an ordinary one.
    pub(crate) fn read_as_of(&mut self, point: Option<PastPoint>) {
        self.as_of = point;
        if point.is_some() {
            self.read_only = true;
            if self.isolation == Isolation::ReadCommitted {
                self.isolation = Isolation::RepeatableRead;
            }
        }
    }
}
