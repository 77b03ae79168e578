//! The client's calls for locks: those of a transaction, those of a session, and the list of all.

use std::sync::Arc;

use quire_proto::v1;

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::group::node::Node;
use crate::lock_state::connection::LostLocks;
use crate::lock_state::values::{ListedLock, LockSession};
use crate::locks::attachment;
use crate::locks::session_locks::SessionLocks;
use crate::locks::transaction_locks::TransactionLocks;

impl StorageClient {
    /// Creates the empty lock set of a new transaction in `session`.
    pub fn transaction_locks(&self, session: LockSession) -> TransactionLocks {
        TransactionLocks::new(self.inner.link.clone(), session)
    }

    /// Whether storage is known to support transaction locks, that is, the log is at feature level 7 or above.
    pub fn has_locks(&self) -> bool {
        self.inner.link.locks.is_supported()
    }

    /// Prepares a session for advisory locks. No lock is held yet.
    pub async fn session_locks(&self, session: LockSession) -> Result<SessionLocks, ClientError> {
        SessionLocks::open(&self.inner.link, session).await
    }

    /// Lists the locks of all sessions: for each lock its holders, then its waiters in queue order. Row and key locks are listed only while
    /// they have waiters. Table locks up to ROW EXCLUSIVE, which compute nodes may grant themselves, are complete only `with_cached`, which
    /// makes every node report them.
    pub async fn listed_locks(&self, with_cached: bool) -> Result<Vec<ListedLock>, ClientError> {
        let attempt =
            |node: Arc<Node>| async move { Ok(node.locks()?.list(v1::ListLocksRequest { with_cached }).await?.into_inner().locks) };
        let locks = self.inner.leader.call(self.inner.deadlines.snapshot, attempt).await.map_err(|failed| match failed.not_yet {
            true => ClientError::NotYet { reason: failed.reason },
            false => ClientError::Unavailable { reason: failed.reason },
        })?;
        Ok(locks.iter().filter_map(ListedLock::from_wire).collect())
    }

    /// Sets the function that is called for each session that loses its locks. The call comes before the leader gives those locks to others,
    /// unless this process was stalled. Only the first function counts.
    pub fn on_lost_locks(&self, handler: impl Fn(LostLocks) + Send + Sync + 'static) {
        self.inner.link.locks.set_loss_handler(Box::new(handler));
    }

    /// Gives up the node's connection for locks because the node stops, so that the next leader does not wait for the node.
    pub async fn close_locks(&self) {
        attachment::close(&self.inner.link).await;
    }
}
