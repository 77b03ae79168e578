//! Counts how often a session holds each advisory lock, and until when. This is pure bookkeeping: the storage leader has the locks.
//!
//! A restarted statement calls its functions again. So changes of session-level counts are journaled, and a restart undoes them without
//! releasing anything: the next attempt finds its locks still held, and those that it does not take again are released when the statement
//! ends.

use std::collections::BTreeMap;

use quire_client::AdvisoryLock;

/// How long an advisory lock is held: for the session or for the transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    /// The advisory lock is held until it has been unlocked as often as it was locked.
    Session,
    /// The advisory lock is held until the transaction ends, or rolls back to an earlier savepoint.
    Transaction,
}

/// Records when and where a transaction-level advisory lock was taken.
#[derive(Debug)]
struct Acquisition {
    /// The number of transaction-level advisory locks that the session had taken before this one.
    number: usize,
    /// The depth in function calls of the outermost statement that has taken the lock.
    depth: usize,
}

/// How often one session holds each advisory lock, at session level and at transaction level. The storage leader records one hold for each
/// entry of these two maps, whatever its count.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// The hold count of each session-level advisory lock. A count of 0 means that the lock was taken only before the statement restarted.
    session: BTreeMap<AdvisoryLock, u64>,
    transaction: BTreeMap<AdvisoryLock, Acquisition>,
    next_number: usize,
    /// Each change that the current statement made to a session-level advisory lock's count, with the previous count.
    journal: Vec<(AdvisoryLock, u64)>,
    /// For each advisory lock that is now released, how often the statement had unlocked it before being restarted. That many unlocks
    /// succeed when the statement runs again.
    unlocked: BTreeMap<AdvisoryLock, u64>,
    /// The advisory locks that the storage leader still holds for the session, although a statement's restart has reset their acquisition
    /// count to 0.
    spare: Vec<AdvisoryLock>,
    /// The advisory locks that the leader must still be told to release.
    pub(crate) unwanted: Vec<AdvisoryLock>,
}

impl Counts {
    pub(crate) fn is_empty(&self) -> bool {
        self.session.is_empty() && self.transaction.is_empty()
    }

    pub(super) fn has_session_locks(&self) -> bool {
        !self.session.is_empty()
    }

    /// Returns the session-level advisory locks, each with its count.
    pub(super) fn of_session(&self) -> Vec<(AdvisoryLock, u64)> {
        self.session.iter().map(|(lock, count)| (*lock, *count)).collect()
    }

    /// Records the session-level advisory locks that a session has brought from another node.
    pub(super) fn inherit(&mut self, locks: Vec<(AdvisoryLock, u64)>) {
        self.session.extend(locks);
    }

    /// Takes an advisory lock once more if the session already holds it for the same duration (`level`). Returns whether it did.
    pub(super) fn take_again(&mut self, lock: AdvisoryLock, level: Level, depth: usize) -> bool {
        let is_held = match level {
            Level::Session => self.session.contains_key(&lock),
            Level::Transaction => self.transaction.contains_key(&lock),
        };
        if is_held {
            self.add(lock, level, depth);
        }
        is_held
    }

    /// Records an advisory lock that the leader has granted.
    pub(crate) fn add(&mut self, lock: AdvisoryLock, level: Level, depth: usize) {
        match level {
            Level::Session => {
                let count = self.session.entry(lock).or_default();
                self.journal.push((lock, *count));
                *count += 1;
            }
            Level::Transaction => {
                let taken = self.transaction.entry(lock).or_insert(Acquisition { number: self.next_number, depth });
                taken.depth = taken.depth.min(depth);
                self.next_number += 1;
            }
        }
    }

    /// Decrements the count of a session-level advisory lock. Returns false if the session does not hold the lock.
    pub(super) fn unlock(&mut self, lock: AdvisoryLock) -> bool {
        let Some(count) = self.session.get_mut(&lock).filter(|count| **count > 0) else {
            let Some(left) = self.unlocked.get_mut(&lock).filter(|left| **left > 0) else { return false };
            self.journal.push((lock, *left));
            *left -= 1;
            return true;
        };
        self.journal.push((lock, *count));
        *count -= 1;
        if *count == 0 {
            self.session.remove(&lock);
            self.unwanted.push(lock);
        }
        true
    }

    pub(super) fn unlock_all(&mut self) {
        self.unwanted.extend(std::mem::take(&mut self.session).into_keys());
    }

    /// Returns the current position among the transaction-level advisory locks, for [`Counts::roll_back`].
    pub(super) fn savepoint(&self) -> usize {
        self.next_number
    }

    /// Releases the transaction-level locks that were taken since a savepoint. A function's rollback spares the locks of its callers,
    /// whose queries may run beside the function.
    pub(super) fn roll_back(&mut self, savepoint: usize, depth: usize) {
        let Counts { transaction, unwanted, .. } = self;
        transaction.retain(|lock, taken| {
            let stays = taken.number < savepoint || taken.depth < depth;
            unwanted.extend((!stays).then_some(*lock));
            stays
        });
    }

    /// Returns the current position in the journal of session-level advisory locks, for [`Counts::undo`].
    pub(crate) fn attempt(&self) -> usize {
        self.journal.len()
    }

    /// Restores the counts of session-level advisory locks to their values at the journal position `attempt`, because a statement restarts.
    pub(super) fn undo(&mut self, attempt: usize) {
        if attempt >= self.journal.len() {
            return;
        }
        let mut counts_before = BTreeMap::new();
        for (lock, count) in self.journal.drain(attempt..) {
            counts_before.entry(lock).or_insert(count);
        }
        for (lock, before) in counts_before {
            match self.session.get_mut(&lock) {
                Some(count) => {
                    *count = before;
                    self.spare.extend((before == 0).then_some(lock));
                }
                None => {
                    self.unlocked.insert(lock, before);
                }
            }
        }
    }

    /// Makes a statement's advisory locks and unlocks final: clears their journal, and queues the release of locks that were taken only
    /// before a restart.
    pub(super) fn end_attempts(&mut self) {
        self.journal = vec![];
        self.unlocked.clear();
        for lock in std::mem::take(&mut self.spare) {
            if self.session.get(&lock) == Some(&0) {
                self.session.remove(&lock);
                self.unwanted.push(lock);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(key: i64) -> AdvisoryLock {
        AdvisoryLock { key, is_pair: false, is_shared: false, database: quire_types::FIRST_DATABASE.0 }
    }

    #[test]
    fn a_session_level_lock_is_unlocked_as_often_as_it_was_locked() {
        let mut counts = Counts::default();
        assert!(!counts.take_again(lock(1), Level::Session, 0));
        counts.add(lock(1), Level::Session, 0);
        assert!(counts.take_again(lock(1), Level::Session, 0) && !counts.take_again(lock(1), Level::Transaction, 0));
        assert!(counts.unlock(lock(1)) && counts.unwanted.is_empty());
        assert!(counts.unlock(lock(1)) && counts.unwanted == [lock(1)]);
        assert!(!counts.unlock(lock(1)) && counts.is_empty());
    }

    #[test]
    fn a_rollback_spares_earlier_locks_and_those_of_callers() {
        let mut counts = Counts::default();
        counts.add(lock(1), Level::Transaction, 1);
        let savepoint = counts.savepoint();
        [1, 2, 3].into_iter().for_each(|key| counts.add(lock(key), Level::Transaction, 1));
        assert!(counts.take_again(lock(3), Level::Transaction, 0));
        counts.roll_back(savepoint, 1);
        assert_eq!(counts.unwanted, [lock(2)]);
        counts.roll_back(0, 0);
        assert!(counts.is_empty());
    }

    #[test]
    fn only_the_last_attempt_counts() {
        let mut counts = Counts::default();
        counts.add(lock(1), Level::Session, 0);
        let attempt = counts.attempt();
        assert!(counts.unlock(lock(1)));
        [2, 3].into_iter().for_each(|key| counts.add(lock(key), Level::Session, 0));
        for _ in 0..2 {
            counts.undo(attempt);
            assert!(counts.unlock(lock(1)) && !counts.unlock(lock(1)));
            assert!(counts.take_again(lock(2), Level::Session, 0));
        }
        counts.end_attempts();
        assert_eq!(counts.unwanted, [lock(1), lock(3)]);
        assert!(counts.unlock(lock(2)) && counts.is_empty());
    }
}
