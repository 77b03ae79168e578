//! Fails a SERIALIZABLE transaction at a statement once it is certain that the log will reject the commit.
//!
//! The log rejects a transaction with changes if another transaction has written what it read. PostgreSQL reports such a write skew at the
//! first statement after the other commit, which saves the application further work. This check examines only a sample of the reads, so it
//! may miss a conflict. The log certifies all reads.

use std::sync::Arc;

use quire_client::{StorageClient, View};
use quire_scan::OwnRows;
use quire_table::execution::errors::scan_error;
use quire_table::indexes::stored_keys::KeyRows;
use quire_table::indexes::unique_key::UniqueKey;
use quire_table::page_reader::PageColumns;
use quire_table::permits::Permit;
use quire_table::read_set::{ReadSample, Reads};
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
    pub(crate) async fn check_reads(&self, client: &StorageClient, source: &PageColumns) -> Result<(), SqlError> {
        let samples = self.reads_to_certify().map(|reads| reads.samples()).unwrap_or_default();
        if samples.is_empty() {
            return Ok(());
        }
        let newest = client.snapshot().await.map_err(client_error)?;
        for sample in &samples {
            if self.is_outdated(sample, &newest, source).await? {
                return Err(outcome_error(&Outcome::ReadConflict { table: sample.table }, |id| self.catalog().tables.get(&id).cloned()));
            }
        }
        Ok(())
    }

    async fn is_outdated(&self, sample: &ReadSample, newest: &View, source: &PageColumns) -> Result<bool, SqlError> {
        let id = sample.table;
        let (Some(then), Some(now)) = (self.view().tables.get(&id), newest.tables.get(&id)) else { return Ok(false) };
        let has_new_rows = now.next_row_id > then.next_row_id;
        if sample.whole {
            return Ok(has_new_rows || now.deleted.len() > then.deleted.len());
        }
        if now.deleted.first_among(&sample.rows).is_some() {
            return Ok(true);
        }
        let (Some(absent), Some(table)) = (&sample.absent, self.view().catalog.tables.get(&id)) else { return Ok(false) };
        // Another definition may have another key.
        if !has_new_rows || newest.catalog.tables.get(&id).is_none_or(|current| current.version != table.version) {
            return Ok(false);
        }
        let Some(key) = UniqueKey::of(table)?.into_iter().find(|key| key.ordinal == absent.ordinal) else { return Ok(false) };
        let committed = source.rows(newest, Permit::for_constraint(table)).await.map_err(scan_error)?;
        let rows = KeyRows { table: table.clone(), committed, own: OwnRows::default(), lsn: newest.lsn };
        Ok(key.present(&absent.values, &rows, source).await?.contains(&true))
    }
}
