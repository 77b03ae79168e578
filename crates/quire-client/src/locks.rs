//! A session's advisory locks. The leader holds them for as long as the session's stream to it is open.

use std::sync::Arc;
use std::time::Duration;

use quire_kit::clock;
use quire_proto::v1;
use quire_types::{DatabaseId, FIRST_DATABASE, LockMode, LockName};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::leader::FailedKind;
use crate::node::Node;

/// An advisory lock's key, mode and database, as PostgreSQL's functions identify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AdvisoryLock {
    /// The lock's key: a bigint, or two ints packed into its halves.
    pub key: i64,
    /// Whether the key consists of two ints. Such a key never equals a bigint key.
    pub is_pair: bool,
    /// Whether the lock is in shared rather than exclusive mode.
    pub is_shared: bool,
    /// The database that the advisory lock belongs to. Each database has its own locks.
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

/// The identity of a session as an owner of locks at the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockSession {
    /// A random session id, by which deadlock detection links a session's advisory locks with those of its transaction.
    pub id: u64,
    /// The session's backend pid, as its client sees it.
    pub pid: i32,
}

impl LockSession {
    /// Creates a lock session identity with a random id.
    pub fn new(pid: i32) -> LockSession {
        LockSession { id: quire_kit::random::u64().max(1), pid }
    }
}

/// A lock that a session on some compute node holds or waits for.
#[derive(Clone, Debug)]
pub struct ListedLock {
    /// The locked object.
    pub name: LockName,
    /// The mode in which the lock is held or requested.
    pub mode: LockMode,
    /// The backend pid of the session that holds or awaits the lock.
    pub pid: i32,
    /// A number that is the same for all locks of one transaction.
    pub transaction: u32,
    /// Whether the lock is held. False while the session waits for it.
    pub is_granted: bool,
    /// The pids of the sessions that block this waiting request. A leader of a version that has only advisory locks reports none.
    pub blockers: Vec<i32>,
    /// When the wait for the lock began, in microseconds since 1970.
    pub waits_since_us: Option<u64>,
}

impl ListedLock {
    pub(crate) fn from_wire(listed: &v1::ListedLock) -> Option<ListedLock> {
        let (name, mode) = match listed.lock.map(AdvisoryLock::from) {
            Some(AdvisoryLock { key, is_pair, is_shared, database }) => {
                (LockName::Advisory { database, key, is_pair }, if is_shared { LockMode::Share } else { LockMode::Exclusive })
            }
            None => listed.any.as_ref()?.try_into().ok()?,
        };
        let v1::ListedLock { pid, transaction, is_granted, waits_since_us, .. } = *listed;
        let waits_since_us = (waits_since_us > 0).then_some(waits_since_us);
        Some(ListedLock { name, mode, pid, transaction, is_granted, blockers: listed.blockers.clone(), waits_since_us })
    }

    /// Returns the listed lock as an advisory lock, if it is one.
    pub fn advisory(&self) -> Option<AdvisoryLock> {
        let LockName::Advisory { database, key, is_pair } = self.name else { return None };
        Some(AdvisoryLock { key, is_pair, is_shared: self.mode == LockMode::Share, database })
    }
}

/// Converts a timeout to milliseconds for a request. The result is at least 1, because 0 means no timeout.
pub(crate) fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1)
}

/// The outcome of a request for an advisory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockOutcome {
    /// The lock was granted.
    Taken,
    /// Another session holds the lock, and the request did not wait.
    Busy,
    /// Waiting for the lock would deadlock.
    Deadlock,
    /// The session has reached its limit on locks.
    Full,
}

/// The error that the leader no longer holds the session's advisory locks, or is unreachable. Other sessions may hold them by now.
#[derive(Clone, Debug, thiserror::Error)]
#[error("advisory locks were lost: {0}")]
pub struct LocksLost(String);

/// The advisory locks of one session. Dropping this releases them.
#[derive(Debug)]
pub struct SessionLocks {
    requests: mpsc::UnboundedSender<v1::LockRequest>,
    replies: Streaming<v1::LockReply>,
    session: LockSession,
    /// The id of the last advisory lock request sent to the leader.
    last: u64,
    last_reply: LastReply,
    /// The timeout for requests that do not wait for another session.
    deadline: Duration,
}

/// The state of the reply to the last request on an advisory lock stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastReply {
    Received,
    /// The reply to the last lock request will arrive, and no caller awaits it yet.
    Due,
    /// The reply to the last lock request may never arrive: the request was abandoned, unless its caller is still waiting.
    Uncertain,
}

/// A guard for an unanswered lock request. If dropped before the reply, it cancels the request and releases what that acquired.
struct LockRequestGuard {
    requests: mpsc::UnboundedSender<v1::LockRequest>,
    id: u64,
    session: LockSession,
    is_answered: bool,
}

impl Drop for LockRequestGuard {
    fn drop(&mut self) {
        if !self.is_answered {
            // If the stream has ended, there is nothing to cancel.
            let LockSession { id: session, pid } = self.session;
            let _gone = self.requests.send(v1::LockRequest {
                id: self.id,
                action: v1::LockAction::GiveUp.into(),
                pid,
                session,
                ..Default::default()
            });
        }
    }
}

impl StorageClient {
    /// Opens a stream to the leader for a session's advisory locks. No lock is held yet.
    pub async fn session_locks(&self, session: LockSession) -> Result<SessionLocks, ClientError> {
        let deadline = self.inner.deadlines.snapshot;
        match self.inner.leader.call(deadline, |node: Arc<Node>| async move { open(&node).await }).await {
            Ok((requests, replies)) => Ok(SessionLocks { requests, replies, session, last: 0, last_reply: LastReply::Received, deadline }),
            Err(failed) if failed.kind == FailedKind::Refused => Err(ClientError::Refused { reason: failed.reason }),
            Err(failed) => Err(ClientError::Unavailable { reason: failed.reason }),
        }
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
}

type Stream = (mpsc::UnboundedSender<v1::LockRequest>, Streaming<v1::LockReply>);

async fn open(node: &Node) -> Result<Stream, Status> {
    // Unbounded, but a session has one request at a time, which stays here only until the connection takes it.
    let (requests, outgoing) = mpsc::unbounded_channel();
    let replies = node.locks()?.hold(UnboundedReceiverStream::new(outgoing)).await?.into_inner();
    Ok((requests, replies))
}

async fn within(deadline: Duration, reply: impl Future<Output = Result<LockOutcome, LocksLost>>) -> Result<LockOutcome, LocksLost> {
    clock::timeout(deadline, reply).await.map_err(|_| LocksLost(format!("no answer within {} s", deadline.as_secs())))?
}

impl SessionLocks {
    /// Acquires an advisory lock, waiting while other sessions hold it. If the future is dropped early, nothing is acquired.
    pub async fn take(&mut self, lock: AdvisoryLock, deadlock_timeout: Duration) -> Result<LockOutcome, LocksLost> {
        self.ask(v1::LockAction::Take, vec![lock], milliseconds(deadlock_timeout)).await
    }

    /// Acquires an advisory lock if that is possible without waiting.
    pub async fn try_take(&mut self, lock: AdvisoryLock) -> Result<LockOutcome, LocksLost> {
        self.ask_soon(v1::LockAction::Try, vec![lock]).await
    }

    /// Releases advisory locks without waiting for the leader. A lock that was acquired twice must be released twice.
    pub fn give_back(&mut self, locks: Vec<AdvisoryLock>) {
        self.send(v1::LockAction::GiveBack, locks, 0);
        self.last_reply = LastReply::Due;
    }

    /// Waits until the leader has processed all lock requests so far, including cancellations.
    pub async fn flush(&mut self) -> Result<(), LocksLost> {
        match self.last_reply {
            LastReply::Received => Ok(()),
            LastReply::Due => within(self.deadline, self.reply()).await.map(|_| ()),
            LastReply::Uncertain => self.confirm().await,
        }
    }

    /// Checks with the leader that the session still holds its advisory locks.
    pub async fn confirm(&mut self) -> Result<(), LocksLost> {
        self.ask_soon(v1::LockAction::Confirm, vec![]).await.map(|_| ())
    }

    async fn ask_soon(&mut self, action: v1::LockAction, locks: Vec<AdvisoryLock>) -> Result<LockOutcome, LocksLost> {
        within(self.deadline, self.ask(action, locks, 0)).await
    }

    async fn ask(&mut self, action: v1::LockAction, locks: Vec<AdvisoryLock>, deadlock_timeout_ms: u32) -> Result<LockOutcome, LocksLost> {
        self.send(action, locks, deadlock_timeout_ms);
        self.last_reply = LastReply::Uncertain;
        let mut pending = LockRequestGuard { requests: self.requests.clone(), id: self.last, session: self.session, is_answered: false };
        let outcome = self.reply().await?;
        pending.is_answered = true;
        Ok(outcome)
    }

    fn send(&mut self, action: v1::LockAction, locks: Vec<AdvisoryLock>, deadlock_timeout_ms: u32) {
        self.last += 1;
        let (LockSession { id: session, pid }, locks) = (self.session, locks.into_iter().map(Into::into).collect());
        // The replies say why the stream has ended, if it has.
        let _gone = self.requests.send(v1::LockRequest { id: self.last, action: action.into(), locks, pid, session, deadlock_timeout_ms });
    }

    /// Waits for the reply to the last lock request.
    async fn reply(&mut self) -> Result<LockOutcome, LocksLost> {
        loop {
            match self.replies.message().await {
                Ok(Some(reply)) if reply.id == self.last => {
                    self.last_reply = LastReply::Received;
                    return Ok(match reply.outcome() {
                        v1::LockOutcome::Done => LockOutcome::Taken,
                        v1::LockOutcome::Busy => LockOutcome::Busy,
                        v1::LockOutcome::Deadlock => LockOutcome::Deadlock,
                        v1::LockOutcome::Full => LockOutcome::Full,
                    });
                }
                // A reply to a request that was cancelled or not awaited.
                Ok(Some(_)) => {}
                Ok(None) => return Err(LocksLost("the storage node has ended them".into())),
                Err(status) => return Err(LocksLost(status.message().to_string())),
            }
        }
    }
}
