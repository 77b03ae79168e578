//! The table of advisory locks: which session has which, and who waits.
//!
//! Pure: it says whose turn has come, and somebody else tells them. Nothing of it is in the log; it is as old as the leader's lead.

use std::collections::{BTreeMap, BTreeSet};

/// Locks that one session may have or wait for: some megabytes of the leader's memory.
const LOCKS_MAX: usize = 10_000;

/// A stream's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionId(pub(crate) u64);

/// What a lock is called. A pair of ints is never equal to a bigint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) database: u32,
    pub(crate) key: i64,
    pub(crate) is_pair: bool,
}

/// Whether others may have the lock too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Shared,
    Exclusive,
}

/// A request, by the number that its session gave it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Asked {
    pub(crate) session: SessionId,
    pub(crate) request: u64,
}

/// What a request for a lock is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Granted,
    /// Its turn will come, unless it is given up.
    Waits,
    /// It would have to wait, and does not want to.
    Busy,
    /// The session has as many as it may have.
    Full,
}

/// All locks of all sessions.
#[derive(Debug, Default)]
pub(crate) struct LockTable {
    locks: BTreeMap<Key, Lock>,
    sessions: BTreeMap<SessionId, Session>,
    /// Counts those that had to wait.
    last_wait: u64,
}

/// A lock that somebody has.
#[derive(Debug, Default)]
struct Lock {
    holders: BTreeMap<SessionId, Times>,
    /// In the order in which they came.
    waits: Vec<Wait>,
}

/// How often a session has taken a lock and not given it back. It has it for as long as one of these is above 0.
#[derive(Clone, Copy, Debug, Default)]
struct Times {
    shared: u64,
    exclusive: u64,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    asked: Asked,
    mode: Mode,
    /// Later ones have higher numbers, whatever they wait for.
    number: u64,
}

#[derive(Debug, Default)]
struct Session {
    /// What it has or waits for.
    keys: BTreeSet<Key>,
    /// What it waits for.
    waits_for: Option<Key>,
    /// The last request that was granted. Its session may have given it up before it heard of it.
    granted: Option<(u64, Key, Mode)>,
}

impl Times {
    fn of(&mut self, mode: Mode) -> &mut u64 {
        match mode {
            Mode::Shared => &mut self.shared,
            Mode::Exclusive => &mut self.exclusive,
        }
    }

    fn mode(self) -> Mode {
        if self.exclusive > 0 { Mode::Exclusive } else { Mode::Shared }
    }
}

impl Lock {
    /// Whom a session would have to wait for, with those ahead of it. One that has the lock already waits for nobody but others that have it:
    /// those ahead wait for itself.
    fn in_the_way<'a>(&'a self, session: SessionId, mode: Mode, ahead: &'a [Wait]) -> impl Iterator<Item = SessionId> + 'a {
        let excludes = move |other: Mode| mode == Mode::Exclusive || other == Mode::Exclusive;
        let ahead: &[Wait] = if self.holders.contains_key(&session) { &[] } else { ahead };
        let holders = self.holders.iter().filter(move |(_, times)| excludes(times.mode())).map(|(holder, _)| *holder);
        let ahead = ahead.iter().filter(move |wait| excludes(wait.mode)).map(|wait| wait.asked.session);
        holders.chain(ahead).filter(move |other| *other != session)
    }

    fn is_free_for(&self, session: SessionId, mode: Mode, ahead: &[Wait]) -> bool {
        self.in_the_way(session, mode, ahead).next().is_none()
    }

    fn grant(&mut self, session: SessionId, mode: Mode) {
        *self.holders.entry(session).or_default().of(mode) += 1;
    }

    /// Grants the lock to those that wait and can have it now.
    fn grant_waiting(&mut self) -> Vec<Wait> {
        let mut granted = vec![];
        let mut at = 0;
        while let Some(wait) = self.waits.get(at).copied() {
            if self.is_free_for(wait.asked.session, wait.mode, &self.waits[..at]) {
                self.waits.remove(at);
                self.grant(wait.asked.session, wait.mode);
                granted.push(wait);
            } else {
                at += 1;
            }
        }
        granted
    }
}

impl LockTable {
    /// A session wants a lock. It asks for one after the other.
    pub(crate) fn ask(&mut self, asked: Asked, key: Key, mode: Mode, waits: bool) -> Answer {
        let session = self.sessions.entry(asked.session).or_default();
        assert!(session.waits_for.is_none(), "a session that waits asks for nothing");
        if session.keys.len() >= LOCKS_MAX && !session.keys.contains(&key) {
            return Answer::Full;
        }
        let lock = self.locks.entry(key).or_default();
        if lock.is_free_for(asked.session, mode, &lock.waits) {
            lock.grant(asked.session, mode);
            session.keys.insert(key);
            session.granted = Some((asked.request, key, mode));
            return Answer::Granted;
        }
        if !waits {
            return Answer::Busy;
        }
        self.last_wait += 1;
        lock.waits.push(Wait { asked, mode, number: self.last_wait });
        session.keys.insert(key);
        session.waits_for = Some(key);
        Answer::Waits
    }

    /// For each lock who has it, once for each mode, and then who waits for it: these with `false`.
    pub(crate) fn all(&self) -> impl Iterator<Item = (Key, Mode, SessionId, bool)> {
        self.locks.iter().flat_map(|(key, lock)| {
            let held = lock.holders.iter().flat_map(|(session, times)| {
                let modes = [(Mode::Shared, times.shared), (Mode::Exclusive, times.exclusive)];
                modes.into_iter().filter(|(_, times)| *times > 0).map(|(mode, _)| (*key, mode, *session, true))
            });
            held.chain(lock.waits.iter().map(|wait| (*key, wait.mode, wait.asked.session, false)))
        })
    }

    /// Whether a session waits.
    pub(crate) fn waits(&self, session: SessionId) -> bool {
        self.sessions.get(&session).is_some_and(|session| session.waits_for.is_some())
    }

    /// A session gives back what it has taken once. Nothing happens when it has not. Those whose turn has come.
    #[must_use]
    pub(crate) fn give_back(&mut self, session: SessionId, key: Key, mode: Mode) -> Vec<Asked> {
        let Some(lock) = self.locks.get_mut(&key) else { return vec![] };
        let Some(times) = lock.holders.get_mut(&session) else { return vec![] };
        let taken = times.of(mode);
        *taken = taken.saturating_sub(1);
        if times.shared == 0 && times.exclusive == 0 {
            lock.holders.remove(&session);
        }
        self.settle(key, session)
    }

    /// A session does not wait for the answer to a request any more: what it took is given back. Those whose turn has come.
    #[must_use]
    pub(crate) fn give_up(&mut self, asked: Asked) -> Vec<Asked> {
        let Some(session) = self.sessions.get_mut(&asked.session) else { return vec![] };
        if let Some((_, key, mode)) = session.granted.take_if(|(request, ..)| *request == asked.request) {
            return self.give_back(asked.session, key, mode);
        }
        let Some(key) = session.waits_for else { return vec![] };
        let Some(lock) = self.locks.get_mut(&key) else { return vec![] };
        let before = lock.waits.len();
        lock.waits.retain(|wait| wait.asked != asked);
        if lock.waits.len() == before {
            return vec![];
        }
        session.waits_for = None;
        self.settle(key, asked.session)
    }

    /// A session is over. Those whose turn has come.
    #[must_use]
    pub(crate) fn close(&mut self, session: SessionId) -> Vec<Asked> {
        let mut granted = vec![];
        for key in self.sessions.remove(&session).unwrap_or_default().keys {
            if let Some(lock) = self.locks.get_mut(&key) {
                lock.holders.remove(&session);
                lock.waits.retain(|wait| wait.asked.session != session);
            }
            granted.extend(self.settle(key, session));
        }
        granted
    }

    /// After `left` has let go of a lock, or of its place in the queue.
    fn settle(&mut self, key: Key, left: SessionId) -> Vec<Asked> {
        let Some(lock) = self.locks.get_mut(&key) else { return vec![] };
        let granted = lock.grant_waiting();
        for wait in &granted {
            if let Some(session) = self.sessions.get_mut(&wait.asked.session) {
                session.waits_for = None;
                session.granted = Some((wait.asked.request, key, wait.mode));
            }
        }
        let is_left = !lock.holders.contains_key(&left) && lock.waits.iter().all(|wait| wait.asked.session != left);
        if let Some(session) = self.sessions.get_mut(&left).filter(|_| is_left) {
            session.keys.remove(&key);
        }
        if lock.holders.is_empty() && lock.waits.is_empty() {
            self.locks.remove(&key);
        }
        granted.into_iter().map(|wait| wait.asked).collect()
    }

    /// Whether a request waits for its own session, by way of others that began to wait before it. So of those in a circle, one finds it: the
    /// one that closed it.
    pub(crate) fn closes_circle(&self, asked: Asked) -> bool {
        let Some((_, _, last)) = self.place(asked.session).filter(|(.., wait)| wait.asked == asked) else { return false };
        let mut seen = BTreeSet::new();
        let mut open = vec![asked.session];
        while let Some(session) = open.pop() {
            let Some((lock, at, wait)) = self.place(session).filter(|(.., wait)| wait.number <= last.number) else { continue };
            for other in lock.in_the_way(session, wait.mode, &lock.waits[..at]) {
                if other == asked.session {
                    return true;
                }
                if seen.insert(other) {
                    open.push(other);
                }
            }
        }
        false
    }

    /// Where a session waits, if it does.
    fn place(&self, session: SessionId) -> Option<(&Lock, usize, Wait)> {
        let lock = self.locks.get(&self.sessions.get(&session)?.waits_for?)?;
        let at = lock.waits.iter().position(|wait| wait.asked.session == session)?;
        Some((lock, at, lock.waits[at]))
    }
}

#[cfg(test)]
mod tests {
    use Answer::{Busy, Full, Granted, Waits};
    use Mode::{Exclusive, Shared};

    use super::*;

    fn key(key: i64) -> Key {
        Key { database: 0, key, is_pair: false }
    }

    /// A session's only request, or its latest: tests number them by lock.
    fn asked(session: u64, lock: i64) -> Asked {
        Asked { session: SessionId(session), request: lock as u64 }
    }

    fn take(table: &mut LockTable, session: u64, lock: i64, mode: Mode) -> Answer {
        table.ask(asked(session, lock), key(lock), mode, true)
    }

    fn attempt(table: &mut LockTable, session: u64, lock: i64, mode: Mode) -> Answer {
        table.ask(asked(session, lock), key(lock), mode, false)
    }

    fn is_empty(table: &LockTable) -> bool {
        table.locks.is_empty() && table.sessions.values().all(|session| session.keys.is_empty() && session.waits_for.is_none())
    }

    #[test]
    fn one_has_it_and_the_others_get_it_in_the_order_in_which_they_came() {
        let mut table = LockTable::default();
        assert_eq!(take(&mut table, 1, 7, Exclusive), Granted);
        assert_eq!(attempt(&mut table, 2, 7, Exclusive), Busy);
        assert_eq!(take(&mut table, 3, 7, Exclusive), Waits);
        assert_eq!(take(&mut table, 2, 7, Exclusive), Waits);
        assert_eq!(take(&mut table, 4, 8, Exclusive), Granted);
        assert_eq!(table.give_back(SessionId(1), key(7), Exclusive), [asked(3, 7)]);
        assert_eq!(table.close(SessionId(3)), [asked(2, 7)]);
        assert_eq!(table.close(SessionId(2)), []);
        assert_eq!(table.close(SessionId(4)), []);
        assert!(is_empty(&table));
    }

    #[test]
    fn what_was_taken_twice_is_given_back_twice() {
        let mut table = LockTable::default();
        assert_eq!(take(&mut table, 1, 7, Exclusive), Granted);
        assert_eq!(take(&mut table, 1, 7, Exclusive), Granted);
        assert_eq!(take(&mut table, 1, 7, Shared), Granted);
        assert_eq!(take(&mut table, 2, 7, Shared), Waits);
        assert_eq!(table.give_back(SessionId(1), key(7), Exclusive), []);
        // What it has shared now keeps nobody waiting that wants no more.
        assert_eq!(table.give_back(SessionId(1), key(7), Exclusive), [asked(2, 7)]);
        assert_eq!(table.give_back(SessionId(1), key(7), Exclusive), []);
        assert_eq!(attempt(&mut table, 3, 7, Exclusive), Busy);
    }

    #[test]
    fn who_shares_does_not_overtake_unless_it_has_the_lock() {
        let mut table = LockTable::default();
        assert_eq!(take(&mut table, 1, 7, Shared), Granted);
        assert_eq!(take(&mut table, 2, 7, Shared), Granted);
        assert_eq!(take(&mut table, 3, 7, Exclusive), Waits);
        assert_eq!(attempt(&mut table, 4, 7, Shared), Busy);
        assert_eq!(take(&mut table, 4, 7, Shared), Waits);
        assert_eq!(take(&mut table, 5, 7, Shared), Waits);
        assert_eq!(take(&mut table, 1, 7, Shared), Granted);
        assert_eq!(table.close(SessionId(1)), []);
        assert_eq!(table.close(SessionId(2)), [asked(3, 7)]);
        assert_eq!(table.close(SessionId(3)), [asked(4, 7), asked(5, 7)]);
    }

    #[test]
    fn a_pair_is_no_bigint() {
        let mut table = LockTable::default();
        assert_eq!(take(&mut table, 1, 7, Exclusive), Granted);
        assert_eq!(table.ask(asked(2, 7), Key { database: 0, key: 7, is_pair: true }, Exclusive, false), Granted);
    }

    #[test]
    fn what_is_given_up_leaves_nothing() {
        let mut table = LockTable::default();
        assert_eq!(take(&mut table, 1, 7, Shared), Granted);
        assert_eq!(take(&mut table, 2, 7, Exclusive), Waits);
        assert_eq!(take(&mut table, 3, 7, Shared), Waits);
        // Who waited behind it need not any more.
        assert_eq!(table.give_up(asked(2, 7)), [asked(3, 7)]);
        // Granted before its session heard of it.
        assert_eq!(table.give_up(asked(3, 7)), []);
        assert_eq!(table.give_up(asked(3, 7)), []);
        assert!(!table.waits(SessionId(2)) && !table.waits(SessionId(3)));
        assert_eq!(table.give_back(SessionId(1), key(7), Shared), []);
        assert!(is_empty(&table));
    }

    #[test]
    fn who_closes_a_circle_finds_it_and_nobody_else_does() {
        let mut table = LockTable::default();
        for session in 1..=3 {
            assert_eq!(take(&mut table, session, session as i64, Exclusive), Granted);
        }
        assert_eq!(take(&mut table, 1, 2, Exclusive), Waits);
        assert_eq!(take(&mut table, 2, 3, Exclusive), Waits);
        assert!(!table.closes_circle(asked(1, 2)) && !table.closes_circle(asked(2, 3)));
        assert_eq!(take(&mut table, 3, 1, Exclusive), Waits);
        assert!(!table.closes_circle(asked(1, 2)) && !table.closes_circle(asked(2, 3)));
        assert!(table.closes_circle(asked(3, 1)));
        assert_eq!(table.give_up(asked(3, 1)), []);
        assert!(!table.closes_circle(asked(3, 1)));
        assert_eq!(table.close(SessionId(3)), [asked(2, 3)]);
    }

    #[test]
    fn two_that_share_a_lock_cannot_both_have_it_alone() {
        let mut table = LockTable::default();
        assert_eq!(take(&mut table, 1, 7, Shared), Granted);
        assert_eq!(take(&mut table, 2, 7, Shared), Granted);
        assert_eq!(take(&mut table, 1, 7, Exclusive), Waits);
        assert_eq!(take(&mut table, 2, 7, Exclusive), Waits);
        assert!(!table.closes_circle(asked(1, 7)));
        assert!(table.closes_circle(asked(2, 7)));
        assert_eq!(table.close(SessionId(2)), [asked(1, 7)]);
    }

    #[test]
    fn a_session_has_no_more_than_it_may() {
        let mut table = LockTable::default();
        for lock in 0..LOCKS_MAX as i64 {
            assert_eq!(take(&mut table, 1, lock, Exclusive), Granted);
        }
        assert_eq!(take(&mut table, 1, -1, Exclusive), Full);
        assert_eq!(take(&mut table, 1, 0, Exclusive), Granted);
        assert_eq!(take(&mut table, 2, -1, Exclusive), Granted);
        assert_eq!(table.close(SessionId(1)), []);
    }
}
