//! A session's advisory locks: a stream to the leader, which has them for as long as the stream lives.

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

/// A session, as the leader knows the owners of locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockSession {
    /// Drawn at random. By this number the search for deadlocks joins a session's advisory locks with those of its transaction.
    pub id: u64,
    /// What the session's client knows it by.
    pub pid: i32,
}

impl LockSession {
    /// A new session.
    pub fn new(pid: i32) -> LockSession {
        LockSession { id: quire_kit::random::u64().max(1), pid }
    }
}

/// A lock that a session of some compute node has or waits for.
#[derive(Clone, Debug)]
pub struct ListedLock {
    /// What it is on.
    pub name: LockName,
    /// In which mode.
    pub mode: LockMode,
    /// What the session's client knows it by.
    pub pid: i32,
    /// The same number for all locks of one transaction.
    pub transaction: u32,
    /// False while it waits.
    pub is_granted: bool,
    /// While it waits: the pids of the sessions that it waits for. A leader of a version with advisory locks alone names none.
    pub blockers: Vec<i32>,
    /// While it waits: since when, in microseconds since 1970.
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

    /// The lock, if it is an advisory one.
    pub fn advisory(&self) -> Option<AdvisoryLock> {
        let LockName::Advisory { database, key, is_pair } = self.name else { return None };
        Some(AdvisoryLock { key, is_pair, is_shared: self.mode == LockMode::Share, database })
    }
}

/// A time as requests have it, where 0 says that there is none.
pub(crate) fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1)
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
    session: LockSession,
    /// The number of the last request.
    last: u64,
    last_reply: LastReply,
    /// For an answer that waits for no other session.
    deadline: Duration,
}

/// What has become of the reply to a stream's last request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastReply {
    Received,
    /// It will come, and nobody waits for it yet.
    Due,
    /// It may never come: the request is given up, unless its caller still waits.
    Uncertain,
}

/// A request without a reply. Dropped before there is one, it is given up: what it took is given back.
struct Pending {
    requests: mpsc::UnboundedSender<v1::LockRequest>,
    id: u64,
    session: LockSession,
    is_answered: bool,
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.is_answered {
            // without a stream there is nothing to give up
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
    /// Opens a session's locks; it has none yet.
    pub async fn session_locks(&self, session: LockSession) -> Result<SessionLocks, ClientError> {
        let deadline = self.inner.deadlines.snapshot;
        match self.inner.leader.call(deadline, |node: Arc<Node>| async move { open(&node).await }).await {
            Ok((requests, replies)) => Ok(SessionLocks { requests, replies, session, last: 0, last_reply: LastReply::Received, deadline }),
            Err(failed) if failed.kind == FailedKind::Refused => Err(ClientError::Refused { reason: failed.reason }),
            Err(failed) => Err(ClientError::Unavailable { reason: failed.reason }),
        }
    }

    /// The locks of all sessions: for each who has it, then who waits, in the order of their turns. Locks of rows and keys are listed only
    /// while somebody waits for them. The weak locks on tables are all there only `with_cached`, which makes every compute node report them.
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
    // A request waits here for no longer than the connection takes it: there is one at a time.
    let (requests, outgoing) = mpsc::unbounded_channel();
    let replies = node.locks()?.hold(UnboundedReceiverStream::new(outgoing)).await?.into_inner();
    Ok((requests, replies))
}

async fn within(deadline: Duration, reply: impl Future<Output = Result<LockOutcome, LocksLost>>) -> Result<LockOutcome, LocksLost> {
    clock::timeout(deadline, reply).await.map_err(|_| LocksLost(format!("no answer within {} s", deadline.as_secs())))?
}

impl SessionLocks {
    /// Takes a lock, and waits for as long as others have it. Dropped before it is done, it takes nothing.
    pub async fn take(&mut self, lock: AdvisoryLock, deadlock_timeout: Duration) -> Result<LockOutcome, LocksLost> {
        self.ask(v1::LockAction::Take, vec![lock], milliseconds(deadlock_timeout)).await
    }

    /// Takes a lock if nobody has it.
    pub async fn try_take(&mut self, lock: AdvisoryLock) -> Result<LockOutcome, LocksLost> {
        self.ask_soon(v1::LockAction::Try, vec![lock]).await
    }

    /// Gives locks back, and does not wait for the leader. One that was taken twice is given back twice.
    pub fn give_back(&mut self, locks: Vec<AdvisoryLock>) {
        self.send(v1::LockAction::GiveBack, locks, 0);
        self.last_reply = LastReply::Due;
    }

    /// Waits until the leader has done all requests so far, and has forgotten those that were given up.
    pub async fn flush(&mut self) -> Result<(), LocksLost> {
        match self.last_reply {
            LastReply::Received => Ok(()),
            LastReply::Due => within(self.deadline, self.reply()).await.map(|_| ()),
            LastReply::Uncertain => self.confirm().await,
        }
    }

    /// Makes sure that the session still has what it has taken.
    pub async fn confirm(&mut self) -> Result<(), LocksLost> {
        self.ask_soon(v1::LockAction::Confirm, vec![]).await.map(|_| ())
    }

    async fn ask_soon(&mut self, action: v1::LockAction, locks: Vec<AdvisoryLock>) -> Result<LockOutcome, LocksLost> {
        within(self.deadline, self.ask(action, locks, 0)).await
    }

    async fn ask(&mut self, action: v1::LockAction, locks: Vec<AdvisoryLock>, deadlock_timeout_ms: u32) -> Result<LockOutcome, LocksLost> {
        self.send(action, locks, deadlock_timeout_ms);
        self.last_reply = LastReply::Uncertain;
        let mut pending = Pending { requests: self.requests.clone(), id: self.last, session: self.session, is_answered: false };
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

    /// The reply to the last request.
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
                // To a request that was given up, or that nobody has waited for.
                Ok(Some(_)) => {}
                Ok(None) => return Err(LocksLost("the storage node has ended them".into())),
                Err(status) => return Err(LocksLost(status.message().to_string())),
            }
        }
    }
}
