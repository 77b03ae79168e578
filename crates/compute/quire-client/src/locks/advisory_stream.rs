//! A session's advisory locks on a stream of their own, for logs below feature level 10. The locks end with the stream, and so with the
//! leader.

use std::sync::Arc;
use std::time::Duration;

use quire_kit::clock;
use quire_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::error::ClientError;
use crate::group::leader::{FailedKind, Leader};
use crate::group::node::Node;
use crate::lock_state::values::{AdvisoryLock, LockOutcome, LockSession, LocksLost, milliseconds};

/// The advisory locks of one session. Dropping this releases them.
#[derive(Debug)]
pub(crate) struct AdvisoryStream {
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

impl AdvisoryStream {
    /// Opens a stream to the leader for a session's advisory locks. No lock is held yet.
    pub(crate) async fn open(leader: &Leader, deadline: Duration, session: LockSession) -> Result<AdvisoryStream, ClientError> {
        match leader.call(deadline, |node: Arc<Node>| async move { open(&node).await }).await {
            Ok((requests, replies)) => {
                Ok(AdvisoryStream { requests, replies, session, last: 0, last_reply: LastReply::Received, deadline })
            }
            Err(failed) if failed.kind == FailedKind::Refused => Err(ClientError::Refused { reason: failed.reason }),
            Err(failed) => Err(ClientError::Unavailable { reason: failed.reason }),
        }
    }

    /// Acquires an advisory lock, waiting while other sessions hold it. If the future is dropped early, nothing is acquired.
    pub(crate) async fn take(&mut self, lock: AdvisoryLock, deadlock_timeout: Duration) -> Result<LockOutcome, LocksLost> {
        self.ask(v1::LockAction::Take, vec![lock], milliseconds(deadlock_timeout)).await
    }

    /// Acquires an advisory lock if that is possible without waiting.
    pub(crate) async fn try_take(&mut self, lock: AdvisoryLock) -> Result<LockOutcome, LocksLost> {
        self.ask_soon(v1::LockAction::Try, vec![lock]).await
    }

    /// Releases advisory locks without waiting for the leader. A lock that was acquired twice must be released twice.
    pub(crate) fn give_back(&mut self, locks: Vec<AdvisoryLock>) {
        self.send(v1::LockAction::GiveBack, locks, 0);
        self.last_reply = LastReply::Due;
    }

    /// Waits until the leader has processed all lock requests so far, including cancellations.
    pub(crate) async fn flush(&mut self) -> Result<(), LocksLost> {
        match self.last_reply {
            LastReply::Received => Ok(()),
            LastReply::Due => within(self.deadline, self.reply()).await.map(|_| ()),
            LastReply::Uncertain => self.confirm().await,
        }
    }

    /// Checks with the leader that the session still holds its advisory locks.
    pub(crate) async fn confirm(&mut self) -> Result<(), LocksLost> {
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
