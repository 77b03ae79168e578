//! The locks that statements of functions and triggers have noted instead of taking them, which would cost each a round trip.
//!
//! The outermost statement [settles](super::settled_locks) them in one request, which never waits. If a lock is not free, or something
//! that it would have guarded has changed, that statement runs again and takes each lock at once.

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

/// So many locks fill one request. A long statement takes them then, and so learns early of contention.
const UNASKED_MAX: usize = 4096;
/// So many values of sequences are kept for a second run. Further ones leave gaps.
const DRAWN_MAX: usize = 4096;
/// The least and the greatest number of statements for which a session postpones nothing after contention.
const PAUSE_MIN: u32 = 16;
const PAUSE_MAX: u32 = 4096;

/// A lock on a row, on a key that is inserted or referenced, or on a key that goes.
pub(crate) struct PostponedLock {
    pub(crate) lock: WantedLock,
    /// The savepoint after which it was needed.
    pub(crate) mark: u64,
    /// The view on which the row was found or the key checked.
    pub(crate) view: Arc<View>,
    /// The key that is inserted or referenced.
    pub(crate) value: Option<KeyValue>,
}

impl PostponedLock {
    /// Whether the lock only has to be free: DO NOTHING waits for whoever changes the row that it meets, and keeps no lock.
    fn is_probe(&self) -> bool {
        self.lock.mode == LockMode::Insert && self.value.is_none()
    }
}

/// The postponed locks of one request.
#[derive(Default)]
pub(crate) struct PostponedRequest {
    pub(crate) kept: Vec<WantedLock>,
    /// Locks that only have to be free.
    pub(crate) probes: Vec<WantedLock>,
}

/// What the statement under way has postponed.
#[derive(Default)]
pub(crate) struct Postponed {
    /// While locks may be postponed: the savepoint that was the last when the statement began.
    pub(crate) allowed_at: Option<u64>,
    /// The statement has to run again.
    pub(crate) has_failed: bool,
    /// The mark of the locks that were taken after the first postponed one, and so out of order.
    pub(crate) first_mark: Option<u64>,
    locks: Vec<PostponedLock>,
    names: Option<HashSet<(LockName, LockMode)>>,
    /// The leader has been asked for so many of the locks.
    asked: usize,
    /// Locks that were rolled back before the leader was asked. They have to be free: their holder may change what made the block fail.
    undone: Vec<WantedLock>,
    /// The tables that were read after the first lock that has not been asked for. An earlier holder may have written them meanwhile.
    reads: Vec<(TableId, Arc<View>)>,
    /// The values that sequences gave before the first postponed lock. Later ones are not kept, because the lock may be what orders them.
    drawn: VecDeque<(TableId, i64)>,
    /// In a second run: those values of the first run that it has not got again yet.
    pub(crate) redrawn: VecDeque<(TableId, i64)>,
    /// What `currval` and `lastval` gave before the statement drew its first value.
    pub(crate) sequences_before: Option<SequencesState>,
}

impl Postponed {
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

    /// The values that the first run got at this point. Once the runs differ, there are none.
    pub(crate) fn draw_again(&mut self, sequence: TableId, count: usize) -> Option<Vec<i64>> {
        if self.redrawn.len() < count || self.redrawn.iter().take(count).any(|(of, _)| *of != sequence) {
            self.redrawn.clear();
            return None;
        }
        Some(self.redrawn.drain(..count).map(|(_, value)| value).collect())
    }

    /// Ends the first run, and gives its `first_mark`.
    pub(super) fn end_run(&mut self, runs_again: bool) -> Option<u64> {
        let Postponed { first_mark, drawn, .. } = std::mem::take(self);
        if runs_again {
            self.redrawn = drawn;
        }
        first_mark
    }

    /// The locks that the leader has not been asked for yet.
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

    /// Those locks that the next request keeps and that are from before a savepoint, with their marks.
    pub(super) fn unasked_before(&self, mark: u64) -> Vec<(u64, WantedLock)> {
        let earlier = self.locks[self.asked..].iter().filter(|postponed| postponed.mark < mark && !postponed.is_probe());
        earlier.map(|postponed| (postponed.mark, postponed.lock)).collect()
    }

    /// Whether the statement may go on after a request, which has brought this view.
    pub(super) fn note_answer(&mut self, are_free: bool, newest: Option<&View>) -> bool {
        let are_current = self
            .reads
            .drain(..)
            .all(|(table, then)| !then.tables.contains_key(&table) || newest.is_some_and(|now| has_same_rows(&then, now, table)));
        self.has_failed |= !are_free || !are_current;
        !self.has_failed
    }

    /// The last request, and all locks. It has the earlier ones again: the node forgets those that it took within a block that has failed.
    pub(super) fn take_locks(&mut self) -> (PostponedRequest, Vec<PostponedLock>) {
        let (asked, mut request) = (self.asked, self.next_request());
        request.kept.extend(self.locks[..asked].iter().filter(|postponed| !postponed.is_probe()).map(|postponed| postponed.lock));
        (self.asked, self.names) = (0, None);
        (request, std::mem::take(&mut self.locks))
    }

    /// The transaction rolls back to a savepoint: one within the statement, or one before it.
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

    /// What is left when the statement's locks are released.
    pub(super) fn after_end(&self) -> Postponed {
        Postponed { has_failed: self.has_failed, sequences_before: self.sequences_before.clone(), ..Postponed::default() }
    }
}

/// The error that ends a statement which has to run again. `EXCEPTION WHEN OTHERS` does not catch its code, and no client sees it.
pub(super) fn unwinding() -> SqlError {
    SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement because another transaction has used its rows")
}

/// Keeps a session whose locks are contended from running its statements twice.
#[derive(Default)]
pub(crate) struct BackOff {
    /// The length of the last pause, and what is left of it, in statements.
    pause: AtomicU32,
    left: AtomicU32,
}

impl BackOff {
    /// Counts a statement, and says whether it may postpone locks.
    pub(crate) fn allows(&self) -> bool {
        self.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_err()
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
        let mut postponed = Postponed { allowed_at: Some(1), ..Postponed::default() };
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
