//! The leader's lock table, with holders and waiters. Advisory, table and row locks share one wait-for graph.
//!
//! The table is pure: it collects [`Event`]s, and the service delivers them. It is not in the log, so a new leader starts with an empty
//! table, which compute nodes [fill again](reclaim). Locks only order transactions; the log certifies every commit as if there were none.
//!
//! A compute node may hold a table in the mode [`LockMode::Cached`], and then grants the weak modes locally. A request that this mode
//! blocks revokes it, and the node replies with the locks that it has granted. The locks on keys are [delegated](delegation) in the same way.
//!
//! Each hold and each wait is recorded twice, at its lock and at its owner, and assertions check that both records agree. They do not check
//! that holders are compatible: a compute node's report of its locks is taken as it comes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use quire_types::{LockMode, LockName, TableId};

mod deadlock;
mod delegation;
mod queue;
mod reclaim;
mod row_sets;
#[cfg(test)]
mod tests;

pub(crate) use delegation::ALL_KEYS;
use queue::{Hold, Lock, Wait};
pub(crate) use reclaim::Claim;
use row_sets::LockedSet;

/// The maximum number of advisory locks per session, which take some megabytes of the leader's memory. A request for more is refused.
const ADVISORY_LOCKS_MAX: usize = 10_000;
/// The maximum number of locks per transaction, which take about 150 MB. Compute nodes switch to bitmap row locks before that, except
/// with SKIP LOCKED.
const LOCKS_MAX: usize = 1 << 19;

/// The id of a lock client: a compute node's connection, or a session's stream for advisory locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientId(pub(crate) u64);

/// The id of a lock owner: a client and that client's number for a transaction. Number 0 is the client itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OwnerId {
    pub(crate) client: ClientId,
    pub(crate) number: u64,
}

impl ClientId {
    pub(crate) fn itself(self) -> OwnerId {
        OwnerId { client: self, number: 0 }
    }
}

/// The SQL session to which a lock owner belongs. A session waits for one lock at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) id: u64,
    /// The session's process id, as its SQL client knows it.
    pub(crate) pid: i32,
}

/// A lock request, identified by its owner and the number that the client gave it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestKey {
    pub(crate) owner: OwnerId,
    pub(crate) request: u64,
    /// The savepoint number of a lock request. The owner can release all locks from a given savepoint on.
    pub(crate) mark: u64,
}

/// The wait policy of a lock request that cannot be granted at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    Wait,
    /// The lock request does not wait for transactions, only for compute nodes to surrender their cached table locks.
    NoWait,
    /// The request only waits for the current holders to finish. It blocks no other request and takes no lock.
    Outwait,
}

/// The immediate result of a lock request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Granted,
    /// The lock request is queued. An event will end the wait unless the owner cancels it.
    Waits,
    Busy,
    /// The requesting transaction and an existing waiter each hold a lock mode that blocks the other's request.
    Deadlock,
    /// The requesting transaction or session has reached its limit on the number of locks.
    Full,
}

/// A notification from the lock table to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Granted(RequestKey),
    Busy(RequestKey),
    /// The request was chosen as a deadlock victim. Lists the waits of the cycle, starting with the victim's.
    Deadlock(RequestKey, Vec<ListedLock>),
    Revoke(ClientId, TableId),
}

/// A lock that an owner holds or waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedLock {
    pub(crate) name: LockName,
    pub(crate) mode: LockMode,
    pub(crate) owner: OwnerId,
    pub(crate) pid: i32,
    /// The pids of the sessions that block the request; `None` if the lock is granted.
    pub(crate) blockers: Option<Vec<i32>>,
}

/// All locks of all sessions.
#[derive(Debug, Default)]
pub(crate) struct LockTable {
    locks: BTreeMap<LockName, Lock>,
    owners: BTreeMap<OwnerId, Owner>,
    /// The lock owner through which each waiting session waits, by session id.
    waiting: BTreeMap<u64, OwnerId>,
    /// The rows of each [`LockName::RowSet`].
    sets: BTreeMap<(TableId, u64), LockedSet>,
    /// A counter that orders lock grants and waits, and gives ids to locks on bitmaps of rows.
    clock: u64,
    events: Vec<Event>,
}

#[derive(Debug, Default)]
struct Owner {
    session: Session,
    holds: BTreeSet<(u64, LockName, LockMode)>,
    waits_for: Option<LockName>,
    /// The number of the lock owner's commits in flight. Its locks stay until the log has decided them.
    commits: u32,
    /// Whether the lock owner is removed as soon as its last commit in flight is decided.
    has_ended: bool,
    /// Whether the lock table has dropped locks that the owner believes it holds.
    has_lost_locks: bool,
}

/// Whether this is a table lock in a weak mode: ACCESS SHARE, ROW SHARE or ROW EXCLUSIVE. Every statement takes one, and losing it is
/// harmless unless the table's definition changes.
pub(crate) fn is_weak_table_lock(name: LockName, mode: LockMode) -> bool {
    matches!(name, LockName::Table(_)) && mode.is_weak()
}

impl LockTable {
    /// Takes the lock table's notifications to clients that have accumulated since the last call.
    pub(crate) fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// Registers a lock owner or updates its session, unless the owner is waiting.
    pub(crate) fn register_owner(&mut self, owner: OwnerId, session: Session) {
        if !self.waits(owner) {
            self.owners.entry(owner).or_default().session = session;
        }
    }

    pub(crate) fn knows(&self, owner: OwnerId) -> bool {
        self.owners.contains_key(&owner)
    }

    /// Whether an owner is known, and holds all the locks that it has not released.
    pub(crate) fn has_its_locks(&self, owner: OwnerId) -> bool {
        self.owners.get(&owner).is_some_and(|owner| !owner.has_lost_locks)
    }

    /// Whether an owner has its locks, and has them for another reason than its commits in flight.
    pub(crate) fn keeps_its_locks(&self, owner: OwnerId) -> bool {
        self.owners.get(&owner).is_some_and(|owner| !owner.has_lost_locks && !owner.has_ended)
    }

    /// Whether an owner holds a lock, in whatever mode.
    pub(crate) fn holds(&self, owner: OwnerId, name: LockName) -> bool {
        self.locks.get(&name).is_some_and(|lock| lock.modes_of(owner).next().is_some())
    }

    pub(crate) fn waits(&self, owner: OwnerId) -> bool {
        self.owners.get(&owner).is_some_and(|owner| owner.waits_for.is_some())
    }

    /// Whether a transaction holds any lock other than ACCESS SHARE, ROW SHARE or ROW EXCLUSIVE on a table.
    pub(crate) fn is_writer(&self, id: OwnerId) -> bool {
        id.number != 0
            && self.owners.get(&id).is_some_and(|owner| owner.holds.iter().any(|(_, name, mode)| !is_weak_table_lock(*name, *mode)))
    }

    /// Whether a transaction of a client holds a lock other than the table locks that queries and DML take (up to ROW EXCLUSIVE).
    pub(crate) fn has_writers(&self, client: ClientId) -> bool {
        self.owners_of(client).any(|(owner, _)| self.is_writer(*owner))
    }

    /// Requests a lock, first cancelling any earlier wait of the owner.
    pub(crate) fn ask(&mut self, asked: RequestKey, name: LockName, mode: LockMode, policy: Policy) -> Answer {
        self.give_up(asked.owner);
        let is_advisory = matches!(name, LockName::Advisory { .. });
        let owner = self.owners.entry(asked.owner).or_default();
        assert!(owner.waits_for.is_none(), "an owner waits for one lock at a time");
        let lock = self.locks.get(&name);
        // An advisory lock that is taken twice must be released twice.
        if !is_advisory && policy != Policy::Outwait && lock.is_some_and(|lock| lock.modes_of(asked.owner).any(|held| held == mode)) {
            return Answer::Granted;
        }
        let is_new = lock.is_none_or(|lock| lock.modes_of(asked.owner).next().is_none());
        if is_new && owner.holds.len() >= if is_advisory { ADVISORY_LOCKS_MAX } else { LOCKS_MAX } {
            return Answer::Full;
        }
        self.clock += 1;
        let wait = Wait { asked, mode, policy, since: self.clock };
        let place = lock.map_or(0, |lock| lock.place_for(name, &wait));
        let Some(lock) = lock.filter(|lock| lock.blockers(name, &wait, place).next().is_some()) else {
            self.grant(name, &wait);
            return Answer::Granted;
        };
        if policy == Policy::NoWait && lock.blockers(name, &wait, place).any(|blocker| !blocker.is_cached) {
            return Answer::Busy;
        }
        if lock.is_mutual(&wait, place) {
            return Answer::Deadlock;
        }
        owner.waits_for = Some(name);
        self.waiting.insert(owner.session.id, asked.owner);
        self.locks.entry(name).or_default().waits.insert(place, wait);
        if mode.waits_for(LockMode::Cached) {
            self.revoke(name);
        }
        Answer::Waits
    }

    /// Grants an advisory lock that the session `from` holds, without waiting for that session or for the lock's waiters.
    pub(crate) fn inherit(&mut self, asked: RequestKey, name: LockName, mode: LockMode, from: u64) -> Answer {
        let lock = self.locks.get(&name).filter(|_| matches!(name, LockName::Advisory { .. }));
        if !lock.is_some_and(|lock| lock.holds.iter().any(|hold| hold.mode == mode && self.session(hold.owner).id == from)) {
            return Answer::Busy;
        }
        self.grant(name, &Wait { asked, mode, policy: Policy::NoWait, since: self.clock });
        Answer::Granted
    }

    fn grant(&mut self, name: LockName, wait: &Wait) {
        if wait.policy != Policy::Outwait {
            self.clock += 1;
            self.hold(name, Hold { owner: wait.asked.owner, mode: wait.mode, mark: wait.asked.mark, since: self.clock, is_revoked: false });
        }
    }

    fn hold(&mut self, name: LockName, hold: Hold) {
        if self.owners.entry(hold.owner).or_default().holds.insert((hold.mark, name, hold.mode)) {
            self.locks.entry(name).or_default().holds.push(hold);
        }
    }

    /// Cancels the owner's pending lock request, if any.
    pub(crate) fn give_up(&mut self, owner: OwnerId) {
        if let Some(name) = self.stop_waiting(owner) {
            self.settle(name);
        }
    }

    /// Removes an owner from its wait queue and returns the name of that lock.
    fn stop_waiting(&mut self, id: OwnerId) -> Option<LockName> {
        let owner = self.owners.get_mut(&id)?;
        let name = owner.waits_for.take()?;
        if self.waiting.get(&owner.session.id) == Some(&id) {
            self.waiting.remove(&owner.session.id);
        }
        let waits = &mut self.locks.get_mut(&name).expect("a lock stays while an owner waits for it").waits;
        let before = waits.len();
        waits.retain(|wait| wait.asked.owner != id);
        assert_eq!(waits.len() + 1, before, "a waiting owner is in the queue of {name:?} once");
        Some(name)
    }

    pub(crate) fn is_queued(&self, asked: RequestKey) -> bool {
        self.place(asked).is_some()
    }

    /// Handles the timeout of a queued lock request, which from now on behaves as with NOWAIT.
    pub(crate) fn time_out(&mut self, asked: RequestKey) {
        let Some((name, place)) = self.place(asked) else { return };
        let Some(lock) = self.locks.get_mut(&name) else { return };
        if lock.waits[place].policy == Policy::Outwait {
            self.give_up(asked.owner);
            self.events.push(Event::Busy(asked));
        } else {
            lock.waits[place].policy = Policy::NoWait;
            self.settle(name);
        }
    }

    /// The lock that a request waits for, and its place in the queue.
    fn place(&self, asked: RequestKey) -> Option<(LockName, usize)> {
        let name = self.owners.get(&asked.owner)?.waits_for?;
        Some((name, self.locks.get(&name)?.waits.iter().position(|wait| wait.asked == asked)?))
    }

    /// Releases a lock once. Nothing happens when the owner does not hold it.
    pub(crate) fn release(&mut self, owner: OwnerId, name: LockName, mode: LockMode) {
        let found = self.locks.get(&name).and_then(|lock| lock.holds.iter().rfind(|hold| hold.owner == owner && hold.mode == mode));
        if let (Some(hold), Some(known)) = (found, self.owners.get_mut(&owner)) {
            let held = (hold.mark, name, mode);
            known.holds.remove(&held);
            self.remove_hold(owner, held);
        }
    }

    /// Releases the locks that an owner has taken under the savepoint number `mark` or a later one.
    pub(crate) fn release_since(&mut self, owner: OwnerId, mark: u64) {
        self.give_up(owner);
        while let Some(known) = self.owners.get_mut(&owner)
            && let Some(held) = known.holds.last().copied().filter(|(taken_at, ..)| *taken_at >= mark)
        {
            known.holds.pop_last();
            self.remove_hold(owner, held);
        }
    }

    /// Drops an owner's locks without telling the owner, for tests. A wait of the owner goes on.
    pub(crate) fn forget(&mut self, owner: OwnerId) {
        let Some(known) = self.owners.get_mut(&owner).filter(|known| known.commits == 0) else { return };
        known.has_lost_locks |= !known.holds.is_empty();
        for held in known.holds.clone() {
            // One at a time, so that a grant to the waiting owner in between finds both records of each hold in step.
            self.owners.entry(owner).or_default().holds.remove(&held);
            self.remove_hold(owner, held);
        }
    }

    fn remove_hold(&mut self, owner: OwnerId, held: (u64, LockName, LockMode)) {
        if self.remove_hold_unsettled(owner, held) {
            self.settle(held.1);
        }
    }

    /// Removes a hold from its lock, and grants nothing to the lock's waiters yet. Returns whether the lock has waiters.
    fn remove_hold_unsettled(&mut self, owner: OwnerId, (mark, name, mode): (u64, LockName, LockMode)) -> bool {
        if let LockName::RowSet(table, number) = name {
            self.sets.remove(&(table, number));
        }
        let Entry::Occupied(mut entry) = self.locks.entry(name) else { panic!("{name:?} stays while an owner holds it") };
        let lock = entry.get_mut();
        let before = lock.holds.len();
        lock.holds.retain(|hold| (hold.owner, hold.mark, hold.mode) != (owner, mark, mode));
        assert_eq!(lock.holds.len() + 1, before, "{name:?} lists each hold of an owner once");
        let has_waiters = !lock.waits.is_empty();
        if !has_waiters && lock.holds.is_empty() {
            entry.remove();
        }
        has_waiters
    }

    /// Releases an owner's locks and removes the owner, as soon as it has no commit in flight.
    pub(crate) fn end(&mut self, owner: OwnerId) {
        match self.owners.get_mut(&owner) {
            Some(known) if known.commits > 0 => known.has_ended = true,
            Some(_) => {
                self.release_since(owner, 0);
                let ended = self.owners.remove(&owner);
                assert!(ended.is_some_and(|ended| ended.holds.is_empty() && ended.waits_for.is_none()), "an owner leaves no hold or wait");
            }
            None => {}
        }
    }

    /// Ends all lock owners of a client, and so releases their locks.
    pub(crate) fn close(&mut self, client: ClientId) {
        let owners: Vec<OwnerId> = self.owners_of(client).map(|(id, _)| *id).collect();
        owners.iter().for_each(|owner| self.give_up(*owner));
        owners.into_iter().for_each(|owner| self.end(owner));
    }

    fn owners_of(&self, client: ClientId) -> impl Iterator<Item = (&OwnerId, &Owner)> {
        self.owners.range(client.itself()..=OwnerId { client, number: u64::MAX })
    }

    /// Whether others may have to wait for a compute node: its transactions hold locks, or it has not yet surrendered a revoked cached
    /// lock.
    pub(crate) fn depends_on(&self, client: ClientId) -> bool {
        let is_revoked = |name: &LockName| {
            self.locks.get(name).is_some_and(|lock| lock.holds.iter().any(|hold| hold.owner == client.itself() && hold.is_revoked))
        };
        self.owners_of(client).any(|(id, owner)| id.number != 0 || owner.holds.iter().any(|(_, name, _)| is_revoked(name)))
    }

    /// Grants or fails the queued requests for a lock that no longer have to wait.
    fn settle(&mut self, name: LockName) {
        let mut place = 0;
        while let Some(lock) = self.locks.get(&name)
            && let Some(wait) = lock.waits.get(place).copied()
        {
            let blockers = || lock.blockers(name, &wait, place);
            if blockers().next().is_none() {
                self.stop_waiting(wait.asked.owner);
                self.grant(name, &wait);
                self.events.push(Event::Granted(wait.asked));
            } else if wait.policy == Policy::NoWait && blockers().any(|blocker| !blocker.is_cached) {
                self.stop_waiting(wait.asked.owner);
                self.events.push(Event::Busy(wait.asked));
            } else {
                place += 1;
            }
        }
        if let Some(free) = self.locks.get(&name).filter(|lock| lock.holds.is_empty()) {
            assert!(free.waits.is_empty(), "no request waits for {name:?} while it is free");
            self.locks.remove(&name);
        }
    }

    /// Lists each lock's holders and then its waiters. Row and key locks are listed only while they have waiters.
    pub(crate) fn list(&self) -> Vec<ListedLock> {
        let mut all = vec![];
        for (name, lock) in &self.locks {
            if *name == ALL_KEYS || lock.waits.is_empty() && !matches!(name, LockName::Table(_) | LockName::Advisory { .. }) {
                continue;
            }
            let held: BTreeSet<_> =
                lock.holds.iter().filter(|hold| hold.mode != LockMode::Cached).map(|hold| (hold.owner, hold.mode)).collect();
            all.extend(held.into_iter().map(|(owner, mode)| ListedLock {
                name: *name,
                mode,
                owner,
                pid: self.session(owner).pid,
                blockers: None,
            }));
            for (place, wait) in lock.waits.iter().enumerate() {
                let blockers = lock.blockers(*name, wait, place).filter(|blocker| !blocker.is_cached);
                let pids: BTreeSet<i32> = blockers.map(|blocker| self.session(blocker.owner).pid).collect();
                all.push(self.listed_wait(*name, wait, pids.into_iter().collect()));
            }
        }
        all
    }

    fn listed_wait(&self, name: LockName, wait: &Wait, blockers: Vec<i32>) -> ListedLock {
        let owner = wait.asked.owner;
        ListedLock { name, mode: wait.mode, owner, pid: self.session(owner).pid, blockers: Some(blockers) }
    }

    fn session(&self, owner: OwnerId) -> Session {
        self.owners.get(&owner).map(|owner| owner.session).unwrap_or_default()
    }
}

/// Cached table locks: a compute node that holds one grants ACCESS SHARE, ROW SHARE and ROW EXCLUSIVE on the table without asking the
/// leader.
impl LockTable {
    /// Grants a compute node the right to issue ACCESS SHARE, ROW SHARE and ROW EXCLUSIVE locks on a table by itself, unless a conflicting
    /// mode is held or requested. Returns whether it was granted.
    pub(crate) fn cache(&mut self, client: ClientId, table: TableId) -> bool {
        let name = LockName::Table(table);
        self.clock += 1;
        let asked = RequestKey { owner: client.itself(), request: 0, mark: 0 };
        let wait = Wait { asked, mode: LockMode::Cached, policy: Policy::NoWait, since: self.clock };
        let is_refused = self.locks.get(&name).is_some_and(|lock| {
            lock.blockers(name, &wait, lock.waits.len()).next().is_some()
                || lock.holds.iter().any(|hold| hold.owner == asked.owner && hold.is_revoked)
        });
        if !is_refused {
            self.grant(name, &wait);
        }
        !is_refused
    }

    /// Asks the compute nodes that cache a table lock to surrender it.
    pub(crate) fn revoke(&mut self, name: LockName) {
        let (LockName::Table(table), Some(lock)) = (name, self.locks.get_mut(&name)) else { return };
        for hold in lock.holds.iter_mut().filter(|hold| hold.mode == LockMode::Cached && !hold.is_revoked) {
            hold.is_revoked = true;
            self.events.push(Event::Revoke(hold.owner.client, table));
        }
    }

    /// Revokes every compute node's right to grant table locks locally, so that the leader's lock table learns of every holder.
    pub(crate) fn revoke_all(&mut self) {
        let tables: Vec<LockName> = self.table_locks().map(|(name, _)| *name).collect();
        tables.into_iter().for_each(|name| self.revoke(name));
    }

    /// Whether some compute node has not yet surrendered its revoked keys or, `with_tables`, a revoked table lock.
    pub(crate) fn is_revoking(&self, with_tables: bool) -> bool {
        self.table_locks().any(|(name, lock)| (with_tables || *name == ALL_KEYS) && lock.holds.iter().any(|hold| hold.is_revoked))
    }

    fn table_locks(&self) -> impl Iterator<Item = (&LockName, &Lock)> {
        self.locks.range(LockName::Table(TableId(0))..=LockName::Table(TableId(u32::MAX)))
    }

    /// Replaces a compute node's cached table lock by the locks that the node has granted under it, each as (owner, savepoint number,
    /// mode).
    pub(crate) fn surrender(&mut self, client: ClientId, table: TableId, granted: Vec<(OwnerId, u64, LockMode)>) {
        let name = LockName::Table(table);
        let Some(cached) = self.locks.get(&name).and_then(|lock| lock.holds.iter().find(|hold| hold.owner == client.itself())) else {
            return;
        };
        let since = cached.since;
        for (owner, mark, mode) in granted {
            self.hold(name, Hold { owner, mode, mark, since, is_revoked: false });
        }
        self.release(client.itself(), name, LockMode::Cached);
    }
}

/// Tracking of commits in flight.
impl LockTable {
    /// Whether a transaction other than `owner` holds the lock that blocks commits to a table.
    pub(crate) fn holds_up_commits(&self, table: TableId, owner: Option<OwnerId>) -> bool {
        self.locks.get(&LockName::Commits(table)).is_some_and(|lock| lock.holds.iter().any(|hold| Some(hold.owner) != owner))
    }

    /// Records that a commit of the owner is in flight.
    pub(crate) fn begin_commit(&mut self, owner: OwnerId) {
        self.owners.entry(owner).or_default().commits += 1;
    }

    /// Records that the owner's commit was decided and applied. A transaction that failed to commit keeps its locks, because it may retry.
    pub(crate) fn end_commit(&mut self, owner: OwnerId, is_committed: bool) {
        let Some(known) = self.owners.get_mut(&owner) else { return };
        known.commits = known.commits.saturating_sub(1);
        if is_committed || known.has_ended {
            self.end(owner);
        } else if known.commits == 0 {
            self.release(owner, ALL_KEYS, LockMode::RowExclusive);
        }
    }
}
