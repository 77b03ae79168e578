//! A session's advisory locks: a stream to the leader, which has them for as long as the stream lives.

use std::sync::Arc;
use std::time::Duration;

use quire_kit::clock;
use quire_proto::v1;
use quire_types::{DatabaseId, FIRST_DATABASE};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::leader::FailedKind;
use crate::node::Node;

/// A lock, as PostgreSQL's functions name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AdvisoryLock {
    /// The bigint, or two ints in its halves.
    pub key: i64,
    /// Whether it is named by two ints. None of those is equal to one that is named by a bigint.
    pub is_pair: bool,
    /// Whether others may have it too, shared.
    pub is_shared: bool,
    /// Each has locks of its own.
    pub database: DatabaseId,
}

impl From<AdvisoryLock> for v1::AdvisoryLock {
    fn from(AdvisoryLock { key, is_pair, is_shared, database }: AdvisoryLock) -> v1::AdvisoryLock {
        v1::AdvisoryLock { key, is_pair, is_shared, database: if database == FIRST_DATABASE.0 { 0 } else { database.0 } }
    }
}

impl From<v1::AdvisoryLock> for AdvisoryLock {
    fn from(v1::AdvisoryLock { key, is_pair, is_shared, database }: v1::AdvisoryLock) -> AdvisoryLock {
        AdvisoryLock { key, is_pair, is_shared, database: if database == 0 { FIRST_DATABASE.0 } else { DatabaseId(database) } }
    }
}

/// A lock that a session of some compute node has or waits for.
#[derive(Clone, Copy, Debug)]
pub struct ListedLock {
    /// Which.
    pub lock: AdvisoryLock,
    /// What the session's client knows it by.
    pub pid: i32,
    /// False while it waits.
    pub is_granted: bool,
}

/// What became of the wish for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockOutcome {
    /// The session has it.
    Taken,
    /// Somebody else has it, and the session did not want to wait.
    Busy,
    /// The session would have waited for itself, by way of others.
    Deadlock,
    /// The session has as many locks as it may have.
    Full,
}

/// The leader does not have the session's locks any more, or cannot be asked: others may have them.
#[derive(Clone, Debug, thiserror::Error)]
#[error("advisory locks were lost: {0}")]
pub struct LocksLost(String);

/// The locks of one session. They end when this is dropped.
#[derive(Debug)]
pub struct SessionLocks {
    requests: mpsc::UnboundedSender<v1::LockRequest>,
    replies: Streaming<v1::LockReply>,
    /// What the session's client knows it by.
    pid: i32,
    /// The number of the last request.
    last: u64,
    /// For an answer that waits for no other session.
    deadline: Duration,
}

/// A request without a reply. Dropped before there is one, it is given up: what it took is given back.
struct Pending {
    requests: mpsc::UnboundedSender<v1::LockRequest>,
    id: u64,
    pid: i32,
    is_answered: bool,
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.is_answered {
            // without a stream there is nothing to give up
            let _gone =
                self.requests.send(v1::LockRequest { id: self.id, action: v1::LockAction::GiveUp.into(), locks: vec![], pid: self.pid });
        }
    }
}

impl StorageClient {
    /// Opens a session's locks; it has none yet.
    pub async fn session_locks(&self, pid: i32) -> Result<SessionLocks, ClientError> {
        let deadline = self.inner.deadlines.snapshot;
        match self.inner.leader.call(deadline, |node: Arc<Node>| async move { open(&node).await }).await {
            Ok((requests, replies)) => Ok(SessionLocks { requests, replies, pid, last: 0, deadline }),
            Err(failed) if failed.kind == FailedKind::Refused => Err(ClientError::Refused { reason: failed.reason }),
            Err(failed) => Err(ClientError::Unavailable { reason: failed.reason }),
        }
    }

    /// The locks of all sessions: for each who has it, then who waits, in the order of their turns.
    pub async fn listed_locks(&self) -> Result<Vec<ListedLock>, ClientError> {
        let attempt = |node: Arc<Node>| async move { Ok(node.locks()?.list(v1::ListLocksRequest {}).await?.into_inner().locks) };
        let locks = self.inner.leader.call(self.inner.deadlines.snapshot, attempt).await.map_err(|failed| match failed.not_yet {
            true => ClientError::NotYet { reason: failed.reason },
            false => ClientError::Unavailable { reason: failed.reason },
        })?;
        let listed = |v1::ListedLock { lock, pid, is_granted }| Some(ListedLock { lock: lock?.into(), pid, is_granted });
        Ok(locks.into_iter().filter_map(listed).collect())
    }
}

type Stream = (mpsc::UnboundedSender<v1::LockRequest>, Streaming<v1::LockReply>);

async fn open(node: &Node) -> Result<Stream, Status> {
    // A request waits here for no longer than the connection takes it: there is one at a time.
    let (requests, outgoing) = mpsc::unbounded_channel();
    let replies = node.locks()?.hold(UnboundedReceiverStream::new(outgoing)).await?.into_inner();
    Ok((requests, replies))
}

impl SessionLocks {
    /// Takes a lock, and waits for as long as others have it. Dropped before it is done, it takes nothing.
    pub async fn take(&mut self, lock: AdvisoryLock) -> Result<LockOutcome, LocksLost> {
        self.ask(v1::LockAction::Take, vec![lock]).await
    }

    /// Takes a lock if nobody has it.
    pub async fn try_take(&mut self, lock: AdvisoryLock) -> Result<LockOutcome, LocksLost> {
        self.ask_soon(v1::LockAction::Try, vec![lock]).await
    }

    /// Gives locks back. One that was taken twice is given back twice.
    pub async fn give_back(&mut self, locks: Vec<AdvisoryLock>) -> Result<(), LocksLost> {
        self.ask_soon(v1::LockAction::GiveBack, locks).await.map(|_| ())
    }

    /// Makes sure that the session still has what it has taken.
    pub async fn confirm(&mut self) -> Result<(), LocksLost> {
        self.ask_soon(v1::LockAction::Confirm, vec![]).await.map(|_| ())
    }

    async fn ask_soon(&mut self, action: v1::LockAction, locks: Vec<AdvisoryLock>) -> Result<LockOutcome, LocksLost> {
        let deadline = self.deadline;
        let late = |_| LocksLost(format!("no answer within {} s", deadline.as_secs()));
        clock::timeout(deadline, self.ask(action, locks)).await.map_err(late)?
    }

    async fn ask(&mut self, action: v1::LockAction, locks: Vec<AdvisoryLock>) -> Result<LockOutcome, LocksLost> {
        self.last += 1;
        let id = self.last;
        let request = v1::LockRequest { id, action: action.into(), locks: locks.into_iter().map(Into::into).collect(), pid: self.pid };
        // The replies say why it has ended, if it has.
        let _gone = self.requests.send(request);
        let mut pending = Pending { requests: self.requests.clone(), id, pid: self.pid, is_answered: false };
        loop {
            match self.replies.message().await {
                Ok(Some(reply)) if reply.id == id => {
                    pending.is_answered = true;
                    return Ok(match reply.outcome() {
                        v1::LockOutcome::Done => LockOutcome::Taken,
                        v1::LockOutcome::Busy => LockOutcome::Busy,
                        v1::LockOutcome::Deadlock => LockOutcome::Deadlock,
                        v1::LockOutcome::Full => LockOutcome::Full,
                    });
                }
                // To one that was given up.
                Ok(Some(_)) => {}
                Ok(None) => return Err(LocksLost("the storage node has ended them".into())),
                Err(status) => return Err(LocksLost(status.message().to_string())),
            }
        }
    }
}
