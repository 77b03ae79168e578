//! COPY FROM STDIN within a session: its transaction is the session's, or one of its own.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::SqlError;

use crate::dml::copy_in::CopyIn;
use crate::session::connection::Session;
use crate::session::transaction_block::Block;

impl Session {
    /// Fails the transaction, and gives the error as the client may see it.
    fn failed_copy(&mut self, error: SqlError) -> SqlError {
        self.fail();
        self.statement.with_readable_values(error, &self.statement.cell.catalog())
    }
}

impl CopyIn {
    /// Takes a CopyData payload. Waits when encoding and uploading cannot keep up (back-pressure).
    /// After an error the rest of the client's data is to be discarded and the error sent.
    pub fn push<'a>(&'a mut self, session: &'a mut Session, data: Bytes) -> BoxFuture<'a, Result<(), SqlError>> {
        async move {
            let result = self.take(&session.statement, &data).await;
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

    async fn end(mut self, session: &mut Session) -> Result<String, SqlError> {
        self.write_rest(&session.statement).await?;
        let CopyIn { table, taken, own, progress: _shown, .. } = self;
        let rows = match own {
            Some(mut transaction) => {
                let rows = session.statement.end_copy(&table, taken, &mut transaction).await?;
                session.commit(transaction).await?;
                rows
            }
            None => match std::mem::replace(&mut session.block, Block::Failed) {
                Block::Open(mut transaction) => {
                    let rows = session.statement.end_copy(&table, taken, &mut transaction).await?;
                    session.block = Block::Open(transaction);
                    rows
                }
                Block::None | Block::Failed => return Err(SqlError::aborted_block()),
            },
        };
        Ok(format!("COPY {rows}"))
    }

    /// CopyFail or a lost client: 57014 'COPY from stdin failed: …'.
    pub fn abort(self, session: &mut Session, reason: &str) -> SqlError {
        session.fail();
        SqlError::new("57014", format!("COPY from stdin failed: {reason}"))
    }
}
