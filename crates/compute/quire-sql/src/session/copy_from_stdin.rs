//! Runs COPY FROM STDIN in the session's transaction block, or in a transaction of its own.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_kit::clock;

use crate::SqlError;

use crate::dml::constraints::error_values::with_readable_values;
use crate::dml::copy_in::CopyIn;
use crate::session::connection::Session;
use crate::session::transactions::transaction_block::Block;
use crate::transaction::state::Transaction;

impl Session {
    /// Fails the transaction after an error in COPY, and returns the error with only the values that the client may see.
    fn failed_copy(&mut self, error: SqlError) -> SqlError {
        self.fail();
        self.with_type_names(with_readable_values(&self.statement, error, &self.statement.cell.catalog()))
    }

    /// Returns what is left of the database's time limit for the COPY, if it has one. Fails with 57014 if nothing is left.
    fn time_left(&self) -> Result<Option<Duration>, SqlError> {
        match self.deadline.map(|deadline| deadline.saturating_duration_since(clock::now())) {
            Some(left) if left.is_zero() => Err(SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement due to statement timeout")),
            left => Ok(left),
        }
    }

    /// Consumes the payload of a CopyData message. Waits when encoding and uploading cannot keep up (back-pressure). After an error, the
    /// caller must discard the rest of the client's data and send the error.
    pub fn push_copy_data<'a>(&'a mut self, copy: &'a mut CopyIn, data: Bytes) -> BoxFuture<'a, Result<(), SqlError>> {
        async move {
            let result = match self.time_left() {
                Ok(None) => self.take_copy_data(copy, &data).await,
                Ok(left) => {
                    let lifetime = self.cancel.renew(left);
                    lifetime.run(Box::pin(self.take_copy_data(copy, &data))).await
                }
                Err(error) => Err(error),
            };
            result.map_err(|error| self.failed_copy(error))
        }
        .boxed()
    }

    /// Handles CopyDone: writes the remaining rows, commits unless a transaction block is open, and returns the tag `COPY n`.
    pub fn finish_copy(&mut self, copy: CopyIn) -> BoxFuture<'_, Result<String, SqlError>> {
        async move {
            let left = self.time_left().map_err(|error| self.failed_copy(error))?;
            // A cancel during the commit reports that the outcome is unknown.
            let lifetime = self.cancel.renew(left);
            let result = lifetime.run(Box::pin(self.write_and_commit_copy(copy))).await.map_err(|error| self.failed_copy(error));
            self.settle_advisory_locks().await;
            result
        }
        .boxed()
    }

    /// Takes the transaction of a COPY out of the COPY or the session's block, and returns whether the COPY owns it. The block counts as
    /// failed until the transaction is put back.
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
        let rows = copy.writer.finish(&mut self.statement, &mut transaction).await?;
        transaction.count_memory(&self.statement.engine.held_rows.tallies);
        match is_own {
            true => self.commit(*transaction).await.map(drop)?,
            false => self.block = Block::Open(transaction),
        }
        Ok(format!("COPY {rows}"))
    }

    /// Handles CopyFail or a lost client: fails the transaction and returns the error 57014, "COPY from stdin failed".
    pub fn abort_copy(&mut self, _abandoned: CopyIn, reason: &str) -> SqlError {
        self.fail();
        SqlError::new(sqlstate::QUERY_CANCELED, format!("COPY from stdin failed: {reason}"))
    }
}
