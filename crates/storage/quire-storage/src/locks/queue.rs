//! The holders, wait queue and blockers of a single lock.

use quire_types::{LockMode, LockName};

use super::{OwnerId, Policy, RequestKey};

#[derive(Debug, Default)]
pub(super) struct Lock {
    pub(super) holds: Vec<Hold>,
    pub(super) waits: Vec<Wait>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    pub(super) owner: OwnerId,
    pub(super) mode: LockMode,
    pub(super) mark: u64,
    /// When the lock was granted, by the lock table's logical clock.
    pub(super) since: u64,
    /// Whether the compute node has been asked to surrender this cached lock.
    pub(super) is_revoked: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    pub(super) asked: RequestKey,
    pub(super) mode: LockMode,
    pub(super) policy: Policy,
    /// When the wait began, by the lock table's logical clock.
    pub(super) since: u64,
}

/// A lock owner that a lock request waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Blocker {
    pub(super) owner: OwnerId,
    /// Whether the blocker is a node's cached lock, so that it is not yet known whether a transaction conflicts.
    pub(super) is_cached: bool,
    /// The blocker's position in the wait queue, if it blocks only by being ahead and holds no conflicting mode.
    pub(super) ahead_at: Option<usize>,
}

/// Whether requests for this lock also wait for earlier requests. As in PostgreSQL, row lock requests do not: a request compatible with the
/// holders is granted.
fn is_fair(name: LockName) -> bool {
    !matches!(name, LockName::Key(..))
}

impl Lock {
    pub(super) fn modes_of(&self, owner: OwnerId) -> impl Iterator<Item = LockMode> {
        self.holds.iter().filter(move |hold| hold.owner == owner).map(|hold| hold.mode)
    }

    /// Returns the queue position for a new lock request: the end, or before the first waiter that the request's owner blocks.
    pub(super) fn place_for(&self, name: LockName, wait: &Wait) -> usize {
        let waits_for_owner =
            |other: &Wait| other.policy != Policy::Outwait && self.modes_of(wait.asked.owner).any(|held| other.mode.waits_for(held));
        is_fair(name).then(|| self.waits.iter().position(waits_for_owner)).flatten().unwrap_or(self.waits.len())
    }

    /// Whether a new request inserted at `place` is blocked by the waiter that it overtakes, which is an immediate deadlock.
    pub(super) fn is_mutual(&self, wait: &Wait, place: usize) -> bool {
        self.waits.get(place).is_some_and(|other| self.modes_of(other.asked.owner).any(|held| wait.mode.waits_for(held)))
    }

    /// Returns the holders and earlier waiters that block a request at this queue position.
    pub(super) fn blockers(&self, name: LockName, wait: &Wait, place: usize) -> impl Iterator<Item = Blocker> {
        let Wait { asked, mode, policy, since } = *wait;
        let outwaits = policy == Policy::Outwait;
        let holds = self.holds.iter().filter(move |hold| mode.waits_for(hold.mode) && (!outwaits || hold.since < since));
        let holds = holds.map(|hold| Blocker { owner: hold.owner, is_cached: hold.mode == LockMode::Cached, ahead_at: None });
        let ahead = if is_fair(name) && !outwaits { &self.waits[..place] } else { &[] };
        let ahead = ahead.iter().enumerate().filter(move |(_, other)| other.policy != Policy::Outwait && mode.waits_for(other.mode));
        let ahead = ahead.map(|(at, other)| Blocker { owner: other.asked.owner, is_cached: false, ahead_at: Some(at) });
        holds.chain(ahead).filter(move |blocker| blocker.owner != asked.owner)
    }
}
