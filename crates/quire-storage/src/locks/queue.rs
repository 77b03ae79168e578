//! One lock: its holders, its queue, and who is in whose way.

use quire_types::{LockMode, LockName};

use super::{Asked, OwnerId, Policy};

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
    /// By the table's clock.
    pub(super) since: u64,
    /// Of a cached lock: its node has been asked to surrender it.
    pub(super) is_revoked: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    pub(super) asked: Asked,
    pub(super) mode: LockMode,
    pub(super) policy: Policy,
    /// By the table's clock.
    pub(super) since: u64,
}

/// An owner that a request waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Blocker {
    pub(super) owner: OwnerId,
    /// The blocker is a node's cached lock, so it is not known yet whether a transaction is in the way.
    pub(super) is_cached: bool,
    /// The blocker holds nothing in the way, but waits at this earlier place of the queue.
    pub(super) ahead_at: Option<usize>,
}

/// Whether requests wait for earlier requests too. As in PostgreSQL those for rows do not: whoever can share a row with its holders gets it.
fn is_fair(name: LockName) -> bool {
    !matches!(name, LockName::Key(..))
}

impl Lock {
    pub(super) fn modes_of(&self, owner: OwnerId) -> impl Iterator<Item = LockMode> {
        self.holds.iter().filter(move |hold| hold.owner == owner).map(|hold| hold.mode)
    }

    /// A new request goes to the end of the queue, but before the first one that waits for its owner.
    pub(super) fn place_for(&self, name: LockName, wait: &Wait) -> usize {
        let waits_for_owner =
            |other: &Wait| other.policy != Policy::Outwait && self.modes_of(wait.asked.owner).any(|held| other.mode.waits_for(held));
        is_fair(name).then(|| self.waits.iter().position(waits_for_owner)).flatten().unwrap_or(self.waits.len())
    }

    /// Whether a new request would wait for the owner that it goes before, and which waits for the request's owner.
    pub(super) fn is_mutual(&self, wait: &Wait, place: usize) -> bool {
        self.waits.get(place).is_some_and(|other| self.modes_of(other.asked.owner).any(|held| wait.mode.waits_for(held)))
    }

    /// Who keeps a request at this place of the queue waiting.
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
