//! Delegates the locks on all keys to a compute node while no other node locks rows.
//!
//! The delegation is a cached lock on a table that does not exist, and is revoked like any other. Another node's request for a row first
//! outwaits that lock.

use quire_types::{LockMode, LockName};

use super::queue::Hold;
use super::{ClientId, LockTable, OwnerId};

/// The lock that stands for all keys of all tables.
pub(crate) const ALL_KEYS: LockName = LockName::Table(LockName::ALL_KEYS);

impl LockTable {
    /// Lets a compute node grant the locks on keys by itself, unless another client holds rows, waits or commits, or the node has
    /// forgotten an owner whose commit is in flight. Returns whether the node may.
    pub(crate) fn delegate_keys(&mut self, client: ClientId) -> bool {
        let is_of_rows = |name: &LockName| *name == ALL_KEYS || matches!(name, LockName::Key(..) | LockName::RowSet(..));
        let mut others = self.owners.iter().filter(|(id, _)| id.client != client).map(|(_, owner)| owner);
        let is_delegated = !others
            .any(|other| other.commits > 0 || other.waits_for.is_some() || other.holds.iter().any(|(_, name, _)| is_of_rows(name)))
            && !self.owners_of(client).any(|(_, owner)| owner.has_ended)
            && self.cache(client, LockName::ALL_KEYS);
        assert!(!is_delegated || !self.hides_keys_from(client), "only one compute node grants keys by itself");
        is_delegated
    }

    pub(crate) fn has_delegated_keys_to(&self, client: ClientId) -> bool {
        self.holds(client.itself(), ALL_KEYS)
    }

    /// Whether another client than this one may hold locks on keys that the table does not know.
    pub(crate) fn hides_keys_from(&self, client: ClientId) -> bool {
        self.locks.get(&ALL_KEYS).is_some_and(|lock| lock.holds.iter().any(|hold| hold.owner.client != client))
    }

    /// Keeps other clients from all keys until an owner's commit is decided. Its unreported locks must outlast its node.
    pub(crate) fn pin_unreported_keys(&mut self, owner: OwnerId) {
        self.hold(ALL_KEYS, Hold { owner, mode: LockMode::RowExclusive, mark: 0, since: 0, is_revoked: false });
    }
}
