//! Fails a SERIALIZABLE transaction at a statement once the log would reject its commit.
//!
//! The log rejects a transaction with changes if another transaction has written what it read. PostgreSQL reports such a write skew at the
//! first statement after the other commit, which saves the application further work. The leader examines only a sample of the reads here, so
//! it may miss a conflict. The log certifies all reads.

use std::sync::Arc;

use quire_client::StorageClient;
use quire_table::read_set::{Reads, TableReadSet};
use quire_types::Outcome;

use crate::SqlError;
use crate::base::errors::{client_error, outcome_error};
use crate::transaction::pending_write::PendingWrite;
use crate::transaction::state::Transaction;

impl Transaction {
    /// Returns the reads that the log will check for conflicts at commit. Returns `None` for a transaction that has only read and locked,
    /// which is serializable at its snapshot.
    pub(crate) fn reads_to_certify(&self) -> Option<Arc<Reads>> {
        self.certified_reads().filter(|_| self.has_effects())
    }

    /// Records as read the tables in which a rollback has dropped claims of keys since the last call. The statements that made those claims
    /// have shown which keys were free or present, and the commit no longer checks that.
    pub(crate) fn note_dropped_claims(&self) {
        let Some(reads) = self.certified_reads() else { return };
        let mut counts = self.claim_counts.lock();
        for (table, count) in counts.iter() {
            if self.writes.of(*table).map_or(0, PendingWrite::claim_count) < *count
                && let Some(def) = self.view().catalog.tables.get(table)
            {
                TableReadSet::new(reads.clone(), *table, def.version).note_everything();
            }
        }
        counts.clear();
        counts.extend(self.writes.iter().map(|(table, write)| (*table, write.claim_count())));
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
