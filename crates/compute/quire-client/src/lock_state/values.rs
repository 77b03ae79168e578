//! Locks as values: advisory locks, the sessions that own locks, and the entries of the list of all locks.

use std::time::Duration;

use quire_proto::v1;
use quire_types::{DatabaseId, FIRST_DATABASE, LockMode, LockName};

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
pub struct LocksLost(pub(crate) String);
