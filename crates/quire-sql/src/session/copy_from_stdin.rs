//! COPY FROM STDIN within a session: its transaction is the session's, or one of its own.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::sqlstate;

use crate::SqlError;

use crate::dml::constraints::error_values::with_readable_values;
use crate::dml::copy_in::{CopyIn, end_copy};
use crate::session::connection::Session;
use crate::session::transactions::transaction_block::Block;
use crate::transaction::state::Transaction;

impl Session {
    /// Fails the transaction, and gives the error as the client may see it.
    fn failed_copy(&mut self, error: SqlError) -> SqlError {
        self.fail();
        with_readable_values(&self.statement, error, &self.statement.cell.catalog())
    }

    /// Takes a CopyData payload. Waits when encoding and uploading cannot keep up (back-pressure).
    /// After an error the rest of the client's data is to be discarded and the error sent.
    pub fn push_copy_data<'a>(&'a mut self, copy: &'a mut CopyIn, data: Bytes) -> BoxFuture<'a, Result<(), SqlError>> {
        async move {
            let result = self.take_copy_data(copy, &data).await;
            result.map_err(|error| self.failed_copy(error))
        }
        .boxed()
    }

    /// CopyDone: writes the rows (and commits when not in a block); gives the tag `COPY n`.
    pub fn finish_copy(&mut self, copy: CopyIn) -> BoxFuture<'_, Result<String, SqlError>> {
        async move {
            // Who stops it while it commits is told that the outcome is not known.
            let lifetime = self.cancel.renew(None);
            let result = lifetime.run(Box::pin(self.write_and_commit_copy(copy))).await.map_err(|error| self.failed_copy(error));
            self.settle_advisory_locks().await;
            result
        }
        .boxed()
    }

    /// Takes the transaction out of its place, and tells whether it is the COPY's own. A block counts as failed until it has it back.
    fn copy_transaction(&mut self, copy: &mut CopyIn) -> Result<(Box<Transaction>, bool), SqlError> {
        if let Some(own) = copy.own.take() {
            return Ok((own, true));
        }
        match std::mem::replace(&mut self.block, Block::Failed) {
            Block::Open(transaction) => Ok((transaction, false)),
            Block::None | Block::Failed => Err(SqlError::aborted_block()),
        }
    }

    async fn take_copy_data(&mut self, copy: &mut CopyIn, data: &[u8]) -> Result<(), SqlError> {
        let (mut transaction, is_own) = self.copy_transaction(copy)?;
        copy.take(&mut self.statement, data, &mut transaction).await?;
        match is_own {
            true => copy.own = Some(transaction),
            false => self.block = Block::Open(transaction),
        }
        Ok(())
    }

    async fn write_and_commit_copy(&mut self, mut copy: CopyIn) -> Result<String, SqlError> {
        let (mut transaction, is_own) = self.copy_transaction(&mut copy)?;
        copy.write_rest(&mut self.statement, &mut transaction).await?;
        let CopyIn { table, taken, progress: _shown, .. } = copy;
        let rows = end_copy(&mut self.statement, &table, taken, &mut transaction).await?;
        match is_own {
            true => self.commit(*transaction).await.map(drop)?,
            false => self.block = Block::Open(transaction),
        }
        Ok(format!("COPY {rows}"))
    }

    /// CopyFail or a lost client: 57014 'COPY from stdin failed: …'.
    pub fn abort_copy(&mut self, _abandoned: CopyIn, reason: &str) -> SqlError {
        self.fail();
        SqlError::new(sqlstate::QUERY_CANCELED, format!("COPY from stdin failed: {reason}"))
    }
}
