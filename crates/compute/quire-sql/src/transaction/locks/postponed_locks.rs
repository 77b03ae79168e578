//! Locks that statements of functions and triggers record instead of taking at once, which would cost a round trip each.
//!
//! The outermost statement [settles](super::settled_locks) them in one request, which never waits. If a lock is not free, or data that it
//! would have protected has changed, that statement runs again and takes each lock at once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use foldhash::HashSet;
use quire_client::{View, WantedLock};
use quire_error::sqlstate;
use quire_types::{LockMode, LockName, TableId};

use crate::SqlError;
use crate::transaction::own_sequences::{OwnSequences, SequencesState};
use crate::transaction::row_keys::{KeyValue, has_same_rows};

/// The most lock requests that a statement postpones and then sends together. A long statement takes its locks when it reaches this number,
/// and so detects contention early.
const UNASKED_MAX: usize = 4096;
/// The maximum number of sequence values saved for reuse when a statement runs again. Further values leave gaps.
const DRAWN_MAX: usize = 4096;
/// The minimum number of statements for which a session takes its locks at once, instead of postponing them, after contention. `PAUSE_MAX`
/// is the maximum.
const PAUSE_MIN: u32 = 16;
const PAUSE_MAX: u32 = 4096;

/// A lock that is recorded now and requested later: on a row, or on a key that is inserted, referenced or removed.
pub(crate) struct PostponedLock {
    pub(crate) lock: WantedLock,
    /// The number of the savepoint that was current when the statement needed the lock.
    pub(crate) mark: u64,
    /// The read view on which the row was found or the key was checked.
    pub(crate) view: Arc<View>,
    /// The key value that is inserted or referenced.
    pub(crate) value: Option<KeyValue>,
}

impl PostponedLock {
    /// Whether the lock only has to be free, and is not kept. ON CONFLICT DO NOTHING waits for a transaction that changes the conflicting
    /// row, but keeps no lock.
    fn is_probe(&self) -> bool {
        self.lock.mode == LockMode::Insert && self.value.is_none()
    }
}

/// The locks that statements have recorded instead of taking at once, to send to the storage leader in one request.
#[derive(Default)]
pub(crate) struct PostponedRequest {
    pub(crate) kept: Vec<WantedLock>,
    /// The locks that must only be checked not to be held by another transaction, and are not kept.
    pub(crate) probes: Vec<WantedLock>,
}

/// The locks that the current statement has recorded instead of taking at once, to save round trips, and what is needed to validate them or
/// to run the statement again.
#[derive(Default)]
pub(crate) struct PostponedLocks {
    /// The savepoint number among the transaction's locks at the start of the statement. Set only while the statement may defer its lock
    /// requests.
    pub(crate) allowed_at: Option<u64>,
    /// Whether a lock whose request the statement had deferred turned out to be contended, so that the statement must run again.
    pub(crate) has_failed: bool,
    /// The savepoint number that tags the locks which were taken while an earlier lock was only recorded for a later batched request, and
    /// thus out of order.
    pub(crate) first_mark: Option<u64>,
    locks: Vec<PostponedLock>,
    names: Option<HashSet<(LockName, LockMode)>>,
    /// The number of postponed locks (recorded by a statement, to be taken later) that have already been requested from the leader.
    asked: usize,
    /// The deferred lock requests that were rolled back before being sent. These locks must still be free, because their holder may change
    /// the data that made the PL/pgSQL exception block fail.
    undone: Vec<WantedLock>,
    /// The tables that the statement has read, with their read views, since it first postponed a lock request that is still unsent. An
    /// earlier holder of that lock may have written them meanwhile.
    reads: Vec<(TableId, Arc<View>)>,
    /// The sequence values that a statement generated before it first postponed taking a lock, saved for reuse if it runs again. Later
    /// values are not saved, because the lock may be what orders them.
    drawn: VecDeque<(TableId, i64)>,
    /// When a statement runs again: the sequence values of its first run that have not been reused yet.
    pub(crate) redrawn: VecDeque<(TableId, i64)>,
    /// The state of `currval` and `lastval` before the statement generated its first sequence value.
    pub(crate) sequences_before: Option<SequencesState>,
}

impl PostponedLocks {
    pub(crate) fn has_room(&self) -> bool {
        self.allowed_at.is_some() && self.unasked() < UNASKED_MAX
    }

    fn unasked(&self) -> usize {
        self.locks.len() - self.asked + self.undone.len()
    }

    pub(super) fn needs_settling(&self) -> bool {
        self.has_failed || !self.locks.is_empty() || !self.undone.is_empty()
    }

    pub(crate) fn add(&mut self, postponed: PostponedLock) {
        if self.names.get_or_insert_default().insert((postponed.lock.name, postponed.lock.mode)) {
            self.locks.push(postponed);
        }
    }

    pub(crate) fn note_read(&mut self, table: TableId, view: &Arc<View>) {
        if self.unasked() > 0 && !self.reads.iter().any(|(known, then)| *known == table && then.lsn <= view.lsn) {
            self.reads.push((table, view.clone()));
        }
    }

    pub(crate) fn note_drawn(&mut self, sequence: TableId, values: &[i64], before: &OwnSequences) {
        if self.allowed_at.is_some() {
            self.sequences_before.get_or_insert_with(|| before.state());
        }
        if self.allowed_at.is_some() && self.first_mark.is_none() {
            let room = DRAWN_MAX - self.drawn.len();
            self.drawn.extend(values.iter().take(room).map(|value| (sequence, *value)));
        }
    }

    /// Returns the sequence values that a repeated statement got at this point of its first execution, for reuse. Returns `None` once the
    /// two executions have diverged.
    pub(crate) fn draw_again(&mut self, sequence: TableId, count: usize) -> Option<Vec<i64>> {
        if self.redrawn.len() < count || self.redrawn.iter().take(count).any(|(of, _)| *of != sequence) {
            self.redrawn.clear();
            return None;
        }
        Some(self.redrawn.drain(..count).map(|(_, value)| value).collect())
    }

    /// Clears the locks that were postponed to the end of a statement's first execution. Returns the savepoint number under which locks
    /// were taken ahead of them, so that a rerun can release those.
    pub(super) fn end_run(&mut self, runs_again: bool) -> Option<u64> {
        let PostponedLocks { first_mark, drawn, .. } = std::mem::take(self);
        if runs_again {
            self.redrawn = drawn;
        }
        first_mark
    }

    /// Returns the deferred lock requests that have not been sent to the leader yet, and marks them as sent.
    pub(super) fn next_request(&mut self) -> PostponedRequest {
        let from = std::mem::replace(&mut self.asked, self.locks.len());
        let mut request = PostponedRequest { kept: vec![], probes: std::mem::take(&mut self.undone) };
        for postponed in &self.locks[from..] {
            match postponed.is_probe() {
                true => request.probes.push(postponed.lock),
                false => request.kept.push(postponed.lock),
            }
        }
        request
    }

    /// Returns the deferred lock requests from before a savepoint that are not yet sent, with their savepoint numbers. Locks that only have
    /// to be free, and need not be held, are left out.
    pub(super) fn unasked_before(&self, mark: u64) -> Vec<(u64, WantedLock)> {
        let earlier = self.locks[self.asked..].iter().filter(|postponed| postponed.mark < mark && !postponed.is_probe());
        earlier.map(|postponed| (postponed.mark, postponed.lock)).collect()
    }

    /// Records the leader's reply to a batched request for locks that statements had only recorded. Returns whether the statement may
    /// continue: the locks were free, and the tables read are unchanged in `newest`.
    pub(super) fn note_answer(&mut self, are_free: bool, newest: Option<&View>) -> bool {
        let are_current = self
            .reads
            .drain(..)
            .all(|(table, then)| !then.tables.contains_key(&table) || newest.is_some_and(|now| has_same_rows(&then, now, table)));
        self.has_failed |= !are_free || !are_current;
        !self.has_failed
    }

    /// Empties the list of locks that functions and triggers have recorded instead of taking at once, and builds the final request for
    /// them. The request repeats earlier locks, because the node forgets those taken within a PL/pgSQL exception block that has failed.
    pub(super) fn take_locks(&mut self) -> (PostponedRequest, Vec<PostponedLock>) {
        let (asked, mut request) = (self.asked, self.next_request());
        request.kept.extend(self.locks[..asked].iter().filter(|postponed| !postponed.is_probe()).map(|postponed| postponed.lock));
        (self.asked, self.names) = (0, None);
        (request, std::mem::take(&mut self.locks))
    }

    /// Discards the deferred lock requests recorded since a savepoint, which may be inside or before the current statement.
    pub(super) fn forget_since(&mut self, mark: u64) {
        if self.allowed_at.is_some_and(|began| mark <= began) {
            *self = self.after_end();
        }
        while let Some(PostponedLock { lock, view, .. }) = self.locks.pop_if(|postponed| postponed.mark >= mark) {
            self.names.get_or_insert_default().remove(&(lock.name, lock.mode));
            if self.locks.len() >= self.asked {
                self.undone.push(lock);
                self.note_read(lock.name.table().unwrap_or_default(), &view);
            }
        }
        self.asked = self.asked.min(self.locks.len());
    }

    /// Returns what is kept of a statement's deferred lock requests after its locks are released: whether it must run again, and the
    /// earlier state of its sequences.
    pub(super) fn after_end(&self) -> PostponedLocks {
        PostponedLocks { has_failed: self.has_failed, sequences_before: self.sequences_before.clone(), ..PostponedLocks::default() }
    }
}

/// Returns the internal error that aborts a statement which has to run again. `EXCEPTION WHEN OTHERS` does not catch its code, and no
/// client sees it.
pub(super) fn rerun_error() -> SqlError {
    SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement because another transaction has used its rows")
}

/// Suspends the postponing of locks for a session whose locks are contended, so that it does not keep running statements twice.
#[derive(Default)]
pub(crate) struct BackOff {
    /// The number of statements that last had to take their locks at once, as a back-off after deferring lock requests had failed. `left`
    /// counts how many of them remain.
    pause: AtomicU32,
    left: AtomicU32,
}

impl BackOff {
    /// Counts a statement against the back-off after lock contention, and returns whether the statement may postpone its lock requests to
    /// its end.
    pub(crate) fn allows(&self) -> bool {
        self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_err()
    }

    pub(crate) fn note(&self, has_succeeded: bool) {
        let last = self.pause.load(Ordering::Relaxed);
        let pause = if has_succeeded { last / 2 } else { (4 * last).clamp(PAUSE_MIN, PAUSE_MAX) };
        self.pause.store(pause, Ordering::Relaxed);
        self.left.store(if has_succeeded { 0 } else { pause }, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(key: u64, mark: u64) -> PostponedLock {
        PostponedLock { lock: WantedLock::new(LockName::Key(TableId(1), key), LockMode::Update), mark, view: Arc::default(), value: None }
    }

    #[test]
    fn each_lock_is_asked_for_once_unless_it_is_rolled_back() {
        let mut postponed = PostponedLocks { allowed_at: Some(1), ..PostponedLocks::default() };
        [lock(1, 2), lock(1, 3), lock(2, 3)].into_iter().for_each(|lock| postponed.add(lock));
        assert_eq!(postponed.next_request().kept.len(), 2);
        postponed.forget_since(3);
        [lock(1, 3), lock(2, 3)].into_iter().for_each(|lock| postponed.add(lock));
        assert_eq!(postponed.next_request().kept, [lock(2, 3).lock]);
        postponed.add(lock(3, 4));
        postponed.forget_since(3);
        assert_eq!(postponed.next_request().probes, [lock(3, 4).lock]);
        postponed.forget_since(1);
        assert!(!postponed.has_room() && !postponed.needs_settling());
    }

    #[test]
    fn pauses_grow_with_contention() {
        let back_off = BackOff::default();
        let pauses = [false, false, true, false].map(|has_succeeded| {
            back_off.note(has_succeeded);
            (0..PAUSE_MAX).take_while(|_| !back_off.allows()).count()
        });
        assert_eq!(pauses, [16, 64, 0, 128]);
    }
}
