//! Runs the statements of a client's DO or CALL like those of a function: they share snapshots and postpone their locks.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_kit::clock;

use crate::SqlError;
use crate::dml::prepared_change::{require_locks, settle_locks};
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::procedural::block::Work;
use crate::session::transactions::transaction_block::Block;

/// The snapshot age after which a statement in a DO or CALL at READ COMMITTED takes a new snapshot, so that a polling loop sees other
/// transactions. Taking a snapshot costs about a fiftieth of this time.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_millis(10);

impl Session {
    /// Runs the body of a DO or CALL with its lock requests deferred. If a deferred lock was contended, runs the body again, taking each
    /// lock at once.
    pub(super) async fn run_as_one_statement(&mut self, work: &Work<'_>) -> Result<Response, SqlError> {
        let Block::Open(transaction) = &self.block else { return work(self).await };
        let (before, locks, ended) = (transaction.clone(), transaction.locks().clone(), self.procedural.ended);
        let (notices, advisory) = (self.statement.notices.len(), self.advisory_locks.attempt());
        let settings = self.statement.settings.lock().clone();
        locks.begin_attempt(true);
        locks.allow_postponing();
        let mut done = work(self).await;
        self.end_shared_snapshots();
        if ended == self.procedural.ended && locks.end_postponing() && !Box::pin(settle_locks(&self.statement, &locks)).await? {
            metrics::counter!("quire_sql_statement_restarts_total").increment(1);
            self.block = Block::Open(before);
            self.statement.notices.truncate(notices);
            self.advisory_locks.undo(advisory);
            self.statement.settings.lock().restore(settings);
            done = work(self).await;
            self.end_shared_snapshots();
        }
        if let Block::Open(transaction) = &self.block {
            transaction.locks().end_statement();
        }
        done
    }

    /// Whether the next statement of a DO or CALL needs [`Session::share_snapshot`] first. A utility statement always gets a new snapshot,
    /// but takes the transaction's first snapshot itself, since SET TRANSACTION and LOCK take none.
    #[inline]
    pub(super) fn needs_snapshot(&self, is_of_rows: bool) -> bool {
        let is_old = || self.procedural.snapshot_at.is_none_or(|then| clock::now() - then > SNAPSHOT_AGE_MAX);
        match &self.block {
            Block::Open(transaction) if self.statement.depth == 0 => match transaction.is_within_statement {
                true => !transaction.is_repeatable() && (!is_of_rows || is_old()),
                false => is_of_rows,
            },
            _ => false,
        }
    }

    pub(super) fn share_snapshot(&mut self) -> BoxFuture<'_, Result<(), SqlError>> {
        async move {
            self.end_shared_snapshots();
            self.enter_scope().await?;
            if let Block::Open(transaction) = &mut self.block {
                (transaction.is_within_statement, transaction.queried) = (true, true);
            }
            self.procedural.snapshot_at = Some(clock::now());
            Ok(())
        }
        .boxed()
    }

    /// Ends the sharing of snapshots in a DO or CALL, so that the transaction's next statement takes its own.
    pub(super) fn end_shared_snapshots(&mut self) {
        if let (Block::Open(transaction), 0) = (&mut self.block, self.statement.depth) {
            transaction.is_within_statement = false;
        }
    }

    /// Takes the locks that the transaction has only recorded so far, to save round trips. Call this before a step that a restart of the
    /// statement could not undo.
    pub(super) async fn take_postponed_locks(&mut self) -> Result<(), SqlError> {
        match &self.block {
            Block::Open(transaction) if transaction.locks().end_postponing() => {
                Box::pin(require_locks(&self.statement, transaction.locks())).await
            }
            _ => Ok(()),
        }
    }
}
