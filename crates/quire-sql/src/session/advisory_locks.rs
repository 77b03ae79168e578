//! The advisory locks that a session has. The storage leader has the locks (`quire_client::SessionLocks`); what is known here is how long each is
//! wanted.

use std::collections::BTreeMap;
use std::time::Duration;

use quire_client::{AdvisoryLock, ClientError, LockOutcome, LockSession, SessionLocks, StorageClient};
use quire_kit::clock;

use crate::SqlError;
use crate::base::errors::client_error;

/// For so long a statement that has ended waits to hear that its locks are given back. They are, also when that takes longer.
const GIVE_BACK_MAX: Duration = Duration::from_secs(1);

/// A session's advisory locks.
#[derive(Debug, Default)]
pub(crate) struct AdvisoryLocks {
    /// There for as long as there are locks.
    held: Option<SessionLocks>,
    /// Taken until they are given back, and how often.
    of_session: BTreeMap<AdvisoryLock, u64>,
    /// Taken until the end of the transaction, the oldest first.
    of_transaction: Vec<AdvisoryLock>,
    /// Not wanted any more, and to be given back.
    unwanted: Vec<AdvisoryLock>,
    /// Others may have what the session takes for its own.
    is_lost: bool,
}

/// How a lock is asked for.
pub(super) struct Wish {
    pub(super) lock: AdvisoryLock,
    pub(super) of_transaction: bool,
    pub(super) waits: bool,
    /// The session's `lock_timeout`.
    pub(super) limit: Option<Duration>,
    pub(super) deadlock_timeout: Duration,
}

impl AdvisoryLocks {
    /// Whether the session relies on any.
    pub(crate) fn are_held(&self) -> bool {
        !self.of_session.is_empty() || !self.of_transaction.is_empty() || self.is_lost
    }

    /// Locks of the transaction so far, for a savepoint to go back to.
    pub(crate) fn of_transaction(&self) -> usize {
        self.of_transaction.len()
    }

    /// The transaction does not want those any more that it took after its first few.
    pub(crate) fn keep(&mut self, first: usize) {
        if first < self.of_transaction.len() {
            self.unwanted.extend(self.of_transaction.drain(first..));
        }
    }

    /// The session does not want any more what it took for itself.
    pub(crate) fn discard(&mut self) {
        self.unwanted.extend(std::mem::take(&mut self.of_session).into_keys());
    }

    /// The client is told this when the session has lost its locks: it must not go on without them.
    pub(crate) fn lost(&self) -> Option<SqlError> {
        self.is_lost.then(|| SqlError::new("57P01", "terminating connection because its advisory locks were lost"))
    }

    /// Makes sure that the leader still has them.
    pub(super) async fn confirm(&mut self) -> Result<(), SqlError> {
        if let Some(held) = &mut self.held
            && !self.is_lost
            && let Err(error) = held.confirm().await
        {
            tracing::info!(%error, "a session ends with its locks");
            self.is_lost = true;
        }
        self.lost().map_or(Ok(()), Err)
    }

    /// Whether anything is to be given back, be it the place in a queue of a wait that was cancelled.
    pub(super) fn has_unwanted(&self) -> bool {
        !self.unwanted.is_empty() || self.held.is_some() && !self.are_held()
    }

    /// Gives back what is not wanted any more.
    pub(super) async fn give_back(&mut self) {
        let unwanted = std::mem::take(&mut self.unwanted);
        // With none left, the answer says that a wait which was cancelled is over there, too.
        let is_due = !unwanted.is_empty() || !self.are_held();
        if let Some(held) = &mut self.held
            && is_due
        {
            // Should they be lost, the next statement finds out, if it matters to it.
            let _late = clock::timeout(GIVE_BACK_MAX, held.give_back(unwanted)).await;
        }
        if !self.are_held() {
            self.held = None;
        }
    }

    /// Whether the session has the lock for as long already; then it has it once more.
    pub(super) fn again(&mut self, wish: &Wish) -> bool {
        if wish.of_transaction {
            return self.of_transaction.contains(&wish.lock);
        }
        let times = self.of_session.get_mut(&wish.lock);
        times.map(|times| *times += 1).is_some()
    }

    /// Takes a lock; false when somebody else has it and the session does not want to wait.
    pub(super) async fn take(&mut self, client: &StorageClient, session: LockSession, wish: Wish) -> Result<bool, SqlError> {
        if self.again(&wish) {
            return Ok(true);
        }
        // What was left of a wait that was cancelled may have ended long ago.
        let held = match self.held.take().filter(|_| self.are_held()) {
            Some(held) => held,
            None => client.session_locks(session).await.map_err(client_error)?,
        };
        let held = self.held.insert(held);
        let taken = match (wish.waits, wish.limit) {
            (false, _) => held.try_take(wish.lock).await,
            (true, None) => held.take(wish.lock, wish.deadlock_timeout).await,
            (true, Some(limit)) => {
                let late = |_| SqlError::new("55P03", "canceling statement due to lock timeout");
                clock::timeout(limit, held.take(wish.lock, wish.deadlock_timeout)).await.map_err(late)?
            }
        };
        match taken {
            Ok(LockOutcome::Taken) if wish.of_transaction => self.of_transaction.push(wish.lock),
            Ok(LockOutcome::Taken) => {
                self.of_session.insert(wish.lock, 1);
            }
            Ok(LockOutcome::Busy) => return Ok(false),
            Ok(LockOutcome::Deadlock) => return Err(crate::transaction::locks::deadlock(&[])),
            Ok(LockOutcome::Full) => {
                return Err(SqlError::new("53200", "out of shared memory").with_hint("A session has at most 10,000 advisory locks."));
            }
            Err(error) => {
                self.is_lost = self.are_held();
                let unavailable = || client_error(ClientError::Unavailable { reason: error.to_string() });
                return Err(self.lost().unwrap_or_else(unavailable));
            }
        }
        Ok(true)
    }

    /// The session wants a lock that it took for itself once less; false when it has not taken it.
    pub(super) fn leave(&mut self, lock: AdvisoryLock) -> bool {
        let Some(times) = self.of_session.get_mut(&lock) else { return false };
        *times -= 1;
        if *times == 0 {
            self.of_session.remove(&lock);
            self.unwanted.push(lock);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_wanted_for_as_long_as_it_was_taken_for() {
        let lock = |key| AdvisoryLock { key, is_pair: false, is_shared: false, database: quire_types::FIRST_DATABASE.0 };
        let mut locks = AdvisoryLocks { of_transaction: vec![lock(1), lock(2), lock(3)], ..AdvisoryLocks::default() };
        locks.of_session.insert(lock(1), 1);
        assert!(locks.again(&Wish { lock: lock(1), of_transaction: false, waits: true, limit: None, deadlock_timeout: Duration::ZERO }));
        locks.keep(5);
        locks.keep(1);
        assert_eq!((locks.of_transaction(), locks.unwanted.as_slice()), (1, [lock(2), lock(3)].as_slice()));
        assert!(locks.leave(lock(1)) && locks.unwanted.len() == 2);
        assert!(locks.leave(lock(1)) && locks.unwanted.len() == 3);
        assert!(!locks.leave(lock(1)) && locks.are_held());
        locks.keep(0);
        assert!(!locks.are_held());
    }
}
