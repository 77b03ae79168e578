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
}

impl CopyIn {
    /// Takes a CopyData payload. Waits when encoding and uploading cannot keep up (back-pressure).
    /// After an error the rest of the client's data is to be discarded and the error sent.
    pub fn push<'a>(&'a mut self, session: &'a mut Session, data: Bytes) -> BoxFuture<'a, Result<(), SqlError>> {
        async move {
            let result = self.take_in_transaction(session, &data).await;
            result.map_err(|error| session.failed_copy(error))
        }
        .boxed()
    }

    /// CopyDone: writes the rows (and commits when not in a block); gives the tag `COPY n`.
    pub fn finish(self, session: &mut Session) -> BoxFuture<'_, Result<String, SqlError>> {
        async move {
            // Who stops it while it commits is told that the outcome is not known.
            let lifetime = session.cancel.renew(None);
            let result = lifetime.run(Box::pin(self.end(session))).await.map_err(|error| session.failed_copy(error));
            session.settle_advisory_locks().await;
            result
        }
        .boxed()
    }

    /// Takes the transaction out of its place, and tells whether it is the COPY's own. A block counts as failed until it has it back.
    fn transaction(&mut self, session: &mut Session) -> Result<(Box<Transaction>, bool), SqlError> {
        if let Some(own) = self.own.take() {
            return Ok((own, true));
        }
        match std::mem::replace(&mut session.block, Block::Failed) {
            Block::Open(transaction) => Ok((transaction, false)),
            Block::None | Block::Failed => Err(SqlError::aborted_block()),
        }
    }

    async fn take_in_transaction(&mut self, session: &mut Session, data: &[u8]) -> Result<(), SqlError> {
        let (mut transaction, is_own) = self.transaction(session)?;
        self.take(&mut session.statement, data, &mut transaction).await?;
        match is_own {
            true => self.own = Some(transaction),
            false => session.block = Block::Open(transaction),
        }
        Ok(())
    }

    async fn end(mut self, session: &mut Session) -> Result<String, SqlError> {
        let (mut transaction, is_own) = self.transaction(session)?;
        self.write_rest(&mut session.statement, &mut transaction).await?;
        let CopyIn { table, taken, progress: _shown, .. } = self;
        let rows = end_copy(&mut session.statement, &table, taken, &mut transaction).await?;
        match is_own {
            true => session.commit(*transaction).await.map(drop)?,
            false => session.block = Block::Open(transaction),
        }
        Ok(format!("COPY {rows}"))
    }

    /// CopyFail or a lost client: 57014 'COPY from stdin failed: …'.
    pub fn abort(self, session: &mut Session, reason: &str) -> SqlError {
        session.fail();
        SqlError::new(sqlstate::QUERY_CANCELED, format!("COPY from stdin failed: {reason}"))
    }
}
