//! The client's calls that commit a transaction, and that look up its outcome.

use std::sync::Arc;

use bytes::Bytes;
use quire_kit::AdmittedBytes;
use quire_proto::v1;
use quire_types::{CatalogChange, Commit, Outcome, TxnId};
use tonic::Status;

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::group::leader::FailedKind;
use crate::group::node::Node;
use crate::locks::transaction_locks::TransactionLocks;
use crate::snapshots::recent_rows::own_rows;

impl StorageClient {
    /// Commits a transaction and returns its outcome.
    ///
    /// The outcome is durable on a majority. After a timeout the error is [`ClientError::Unknown`], and a retry with the same `txn_id`
    /// returns the real outcome. Any other error means that nothing happened.
    pub async fn commit(&self, commit: Commit) -> Result<Outcome, ClientError> {
        self.commit_holding(commit, None).await
    }

    /// Waits for a large commit's turn, which lasts until the result is dropped. Small commits never wait. `on_wait` is called for a large
    /// commit, and its result is dropped when the wait ends.
    pub async fn admit<Shown>(&self, commit: &Commit, on_wait: impl FnOnce() -> Shown) -> Option<AdmittedBytes> {
        self.inner.commits.admit(commit, on_wait).await
    }

    /// Commits a transaction that may hold locks. If it commits, the locks are released by the time this returns.
    pub async fn commit_holding(&self, commit: Commit, locks: Option<&TransactionLocks>) -> Result<Outcome, ClientError> {
        let moves_only = |change: &CatalogChange| matches!(change, CatalogChange::MoveSequence { .. });
        let defines = !commit.catalog.iter().all(moves_only) || commit.writes.iter().any(|write| write.truncate);
        let held = locks.map(|locks| locks.for_commit(commit.txn_id)).unwrap_or_default();
        let rows = own_rows(&commit);
        let outcome = self.inner.commits.send(commit, held).await;
        if let Ok(Outcome::Committed(lsn)) = &outcome {
            self.inner.link.snapshots.recent_rows.keep_own(*lsn, rows);
        }
        if let (Ok(outcome), Some(locks)) = (&outcome, locks) {
            locks.decided(outcome.committed().is_some());
        }
        let is_known = matches!(outcome, Ok(Outcome::Committed(lsn)) if defines && lsn <= self.inner.link.snapshots.known_lsn());
        if defines && !is_known || matches!(outcome, Ok(Outcome::ReadOnly) | Err(ClientError::Refused { .. })) {
            self.inner.link.snapshots.outdate_view();
        }
        outcome
    }

    /// Looks up a transaction's outcome in the log. Returns `None` if the log has not seen the transaction or no longer remembers it.
    pub async fn transaction_outcome(&self, txn_id: TxnId) -> Result<Option<Outcome>, ClientError> {
        self.look_up(txn_id, false).await
    }

    /// Looks up a transaction's outcome, and has the log abandon a transaction that has none: after `None` it never commits. Below feature
    /// level 11 it still may.
    pub async fn final_outcome(&self, txn_id: TxnId) -> Result<Option<Outcome>, ClientError> {
        self.look_up(txn_id, true).await
    }

    async fn look_up(&self, txn_id: TxnId, abandons: bool) -> Result<Option<Outcome>, ClientError> {
        let txn_id = Bytes::copy_from_slice(&txn_id.0.to_be_bytes());
        let request = v1::TransactionOutcomeRequest { log_id: self.inner.link.known_log_id().await?, txn_id, abandons };
        let attempt = |node: Arc<Node>| {
            let request = request.clone();
            async move {
                let reply = node.storage()?.transaction_outcome(request).await?.into_inner();
                let outcome = reply.outcome.map(Outcome::try_from).transpose();
                outcome.map_err(|e| Status::data_loss(format!("malformed outcome: {e}")))
            }
        };
        let answer = self.inner.leader.call(self.inner.deadlines.snapshot, attempt).await;
        answer.map_err(|failed| match failed.kind {
            FailedKind::Refused => ClientError::Refused { reason: failed.reason },
            FailedKind::Deadline | FailedKind::Full => ClientError::Unavailable { reason: failed.reason },
        })
    }
}
