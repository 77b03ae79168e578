//! Fails a SERIALIZABLE transaction at a statement once the log would reject its commit.
//!
//! The log rejects a transaction with changes if another transaction has written what it read. PostgreSQL reports such a write skew at the
//! first statement after the other commit, which saves the application further work. The leader examines only a sample of the reads here, so
//! it may miss a conflict. The log certifies all reads.

use std::sync::Arc;

use quire_client::StorageClient;
use quire_table::read_set::Reads;
use quire_types::Outcome;

use crate::SqlError;
use crate::base::errors::{client_error, outcome_error};
use crate::transaction::state::Transaction;

impl Transaction {
    /// Returns the reads that the log will check for conflicts at commit. Returns `None` for a transaction that has only read and locked,
    /// which is serializable at its snapshot.
    pub(crate) fn reads_to_certify(&self) -> Option<Arc<Reads>> {
        self.certified_reads().filter(|_| self.has_effects())
    }

    /// Fails with 40001 if a commit since the transaction's snapshot has written data that the transaction read.
    pub(crate) async fn check_reads(&self, client: &StorageClient) -> Result<(), SqlError> {
        let samples = self.reads_to_certify().map(|reads| reads.samples()).unwrap_or_default();
        match client.first_outdated(self.view().lsn, &samples).await.map_err(client_error)? {
            Some(table) => Err(outcome_error(&Outcome::ReadConflict { table }, |id| self.catalog().tables.get(&id).cloned())),
            None => Ok(()),
        }
    }
}
