//! A session's advisory locks. They belong to the node's connection for locks if the log lists it, and then survive the leader.

use std::sync::Arc;
use std::time::Duration;

use quire_types::{LockMode, LockName};

use crate::error::ClientError;
use crate::leader_link::snapshot_requests::LeaderLink;
use crate::lock_state::values::{AdvisoryLock, LockOutcome, LockSession, LocksLost};
use crate::locks::advisory_stream::AdvisoryStream;
use crate::locks::attachment;
use crate::locks::transaction_locks::{IfLocked, LockError, LockHolder, LockWaitOptions, TransactionLocks, WantedLock};

/// The advisory locks of one session, which holds each at most once. Dropping this value releases them.
#[derive(Debug)]
pub struct SessionLocks(Carrier);

#[derive(Debug)]
enum Carrier {
    Connection(ConnectionLocks),
    Stream(Box<AdvisoryStream>),
}

/// Advisory locks that belong to the node's connection.
#[derive(Debug)]
struct ConnectionLocks {
    locks: TransactionLocks,
    /// Whether a release or a cancelled request may not have reached the leader yet.
    has_unsent: bool,
}

/// A guard that releases a requested lock if the request is dropped, since the leader may have granted it meanwhile.
struct RequestGuard<'a>(&'a TransactionLocks, Option<(LockName, LockMode)>);

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        self.1.into_iter().for_each(|lock| self.0.abandon(lock));
    }
}

fn named(AdvisoryLock { key, is_pair, is_shared, database }: AdvisoryLock) -> (LockName, LockMode) {
    (LockName::Advisory { database, key, is_pair }, if is_shared { LockMode::Share } else { LockMode::Exclusive })
}

fn expelled() -> LocksLost {
    LocksLost("the node's connection for locks has ended".into())
}

impl ConnectionLocks {
    async fn take(&mut self, lock: AdvisoryLock, if_locked: IfLocked, deadlock_timeout: Duration) -> Result<LockOutcome, LocksLost> {
        let ((name, mode), had_unsent) = (named(lock), std::mem::replace(&mut self.has_unsent, true));
        let mut guard = RequestGuard(&self.locks, (!self.locks.holds(name, mode)).then_some((name, mode)));
        let options = LockWaitOptions { if_locked, timeout: None, deadlock_timeout, on_wait: &|_| Box::new(()) };
        let outcome = match self.locks.take(&[WantedLock::new(name, mode)], options).await {
            Ok(_) if self.locks.holds(name, mode) => LockOutcome::Taken,
            Ok(_) => return Err(expelled()),
            Err(LockError::Busy(_)) => LockOutcome::Busy,
            Err(LockError::Deadlock(_)) => LockOutcome::Deadlock,
            Err(LockError::Full) => LockOutcome::Full,
            Err(LockError::Client(error)) => return Err(LocksLost(error.to_string())),
        };
        if self.locks.has_lost_locks() {
            return Err(expelled());
        }
        (guard.1, self.has_unsent) = (None, had_unsent);
        Ok(outcome)
    }

    async fn confirm(&mut self) -> Result<(), LocksLost> {
        self.locks.confirm().await.map_err(|error| LocksLost(error.to_string()))?.then_some(()).ok_or_else(expelled)?;
        self.has_unsent = false;
        Ok(())
    }
}

impl SessionLocks {
    pub(crate) async fn open(link: &Arc<LeaderLink>, session: LockSession) -> Result<SessionLocks, ClientError> {
        Box::pin(attachment::connect(link)).await?;
        let is_listed = link.locks.current.lock().as_ref().is_some_and(|connection| connection.is_listed);
        Ok(SessionLocks(match is_listed {
            true => Carrier::Connection(ConnectionLocks { locks: TransactionLocks::new(link.clone(), session), has_unsent: false }),
            false => Carrier::Stream(Box::new(Box::pin(AdvisoryStream::open(&link.leader, link.deadline, session)).await?)),
        }))
    }

    /// Returns the name of these locks for commits; `None` below feature level 10, where a commit cannot name them.
    pub fn holder(&self) -> Option<LockHolder> {
        match &self.0 {
            Carrier::Connection(held) => Some(LockHolder(held.locks.holder())),
            Carrier::Stream(_) => None,
        }
    }

    /// Acquires an advisory lock, waiting while other sessions hold it. If the future is dropped early, nothing is acquired.
    pub async fn take(&mut self, lock: AdvisoryLock, deadlock_timeout: Duration) -> Result<LockOutcome, LocksLost> {
        match &mut self.0 {
            Carrier::Connection(locks) => locks.take(lock, IfLocked::Wait, deadlock_timeout).await,
            Carrier::Stream(stream) => stream.take(lock, deadlock_timeout).await,
        }
    }

    /// Acquires an advisory lock if that is possible without waiting.
    pub async fn try_take(&mut self, lock: AdvisoryLock) -> Result<LockOutcome, LocksLost> {
        match &mut self.0 {
            Carrier::Connection(locks) => locks.take(lock, IfLocked::Fail, Duration::ZERO).await,
            Carrier::Stream(stream) => stream.try_take(lock).await,
        }
    }

    /// Acquires the advisory locks that the session with the id `from` holds on another node. No other session gets one in between.
    pub async fn inherit(&mut self, locks: impl Iterator<Item = AdvisoryLock>, from: u64) -> Result<(), LocksLost> {
        let Carrier::Connection(held) = &self.0 else { return Err(LocksLost("locks move from level 10 of the log on".into())) };
        let wanted: Vec<_> = locks.map(named).map(|(name, mode)| WantedLock::new(name, mode)).collect();
        let if_locked = IfLocked::Inherit(from);
        let options = LockWaitOptions { if_locked, timeout: None, deadlock_timeout: Duration::ZERO, on_wait: &|_| Box::new(()) };
        held.locks.take(&wanted, options).await.map_err(|error| LocksLost(error.to_string()))?;
        let has_all = wanted.iter().all(|lock| held.locks.holds(lock.name, lock.mode));
        (has_all && !held.locks.has_lost_locks()).then_some(()).ok_or_else(expelled)
    }

    /// Releases advisory locks without waiting for the leader.
    pub fn give_back(&mut self, locks: Vec<AdvisoryLock>) {
        match &mut self.0 {
            Carrier::Connection(held) => {
                held.locks.release(locks.into_iter().map(named));
                held.has_unsent = true;
            }
            Carrier::Stream(stream) => stream.give_back(locks),
        }
    }

    /// Waits until the leader has processed all lock requests so far, including cancellations.
    pub async fn flush(&mut self) -> Result<(), LocksLost> {
        match &mut self.0 {
            Carrier::Connection(locks) if locks.has_unsent => locks.confirm().await,
            Carrier::Connection(_) => Ok(()),
            Carrier::Stream(stream) => stream.flush().await,
        }
    }

    /// Checks with the leader that the session still holds its advisory locks.
    pub async fn confirm(&mut self) -> Result<(), LocksLost> {
        match &mut self.0 {
            Carrier::Connection(locks) => locks.confirm().await,
            Carrier::Stream(stream) => stream.confirm().await,
        }
    }
}
