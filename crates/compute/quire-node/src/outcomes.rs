//! Gives final answers about transactions whose clients have lost their compute node.

use std::sync::Arc;

use bytes::Bytes;
use quire_client::{ClientError, Peer, StorageClient};
use quire_types::{Outcome, TxnId};

use crate::cluster::ClusterRequest;
use crate::open_sessions::OpenSessions;

/// A guard that makes a transaction's id known as open on this node.
pub struct OpenTransaction {
    node: Arc<OpenSessions>,
    id: TxnId,
}

impl Drop for OpenTransaction {
    fn drop(&mut self) {
        self.node.shown_transactions.lock().remove(&self.id);
    }
}

impl OpenSessions {
    /// Records that the client of an open transaction knows its id, until the guard is dropped.
    pub fn show_transaction(self: &Arc<Self>, id: TxnId) -> OpenTransaction {
        self.shown_transactions.lock().insert(id);
        OpenTransaction { node: self.clone(), id }
    }

    /// Returns the answer of `quire_txn_status`. Every answer but `in progress` is final.
    pub async fn transaction_status(&self, client: &StorageClient, id: TxnId) -> Result<&'static str, ClientError> {
        let mut outcome = client.transaction_outcome(id).await?;
        if outcome.is_none() {
            // A node that does not answer may have the transaction, which the log then abandons.
            let note_silence = |reason| tracing::debug!(reason, "a node has not said whether it has a transaction");
            if self.ask_all(&ClusterRequest::HasTransaction(id), note_silence).await.has_transaction {
                return Ok("in progress");
            }
            outcome = client.final_outcome(id).await?;
        }
        Ok(match outcome {
            Some(Outcome::Committed(_)) => "committed",
            Some(_) => "aborted",
            None => "unknown",
        })
    }

    /// Has the log expel a compute node on which this proxy has lost a session, so that the session can commit nothing more. Returns whether
    /// that has worked. A node that `is_listed` and still answers is spared, since its other sessions are well.
    pub async fn fence(&self, node: &Peer, is_listed: bool) -> bool {
        let (Some(peers), Some(incarnation)) = (&self.peers, node.incarnation) else { return false };
        let question = serde_json::to_vec(&ClusterRequest::Sessions(Some(0))).expect("a question is plain data");
        if is_listed && peers.ask(node, Bytes::from(question)).await.is_ok() {
            return false;
        }
        let expelled = peers.expel(incarnation).await;
        expelled.inspect_err(|error| tracing::info!(node = node.name, %error, "the log has not expelled a lost compute node")).is_ok()
    }
}
