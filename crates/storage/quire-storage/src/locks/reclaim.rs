//! Rebuilds a compute node's part of the lock table from the node's own list of its locks.

use std::collections::BTreeSet;

use quire_types::{LockMode, LockName, RowSet, TableId};

use super::queue::Hold;
use super::{ALL_KEYS, ClientId, LockTable, OwnerId, RequestKey, Session, is_weak_table_lock};

/// The locks that a compute node reports for one owner, each with its savepoint number.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) owner: OwnerId,
    pub(crate) session: Session,
    pub(crate) holds: Vec<(u64, LockName, LockMode)>,
    pub(crate) sets: Vec<(u64, TableId, LockMode, RowSet)>,
}

impl Claim {
    /// Drops all locks but those that a compute node can grant by itself: weak table locks, and keys if they are delegated to the node.
    pub(crate) fn keep_local_locks(&mut self, has_keys: bool) {
        self.holds.retain(|(_, name, mode)| is_weak_table_lock(*name, *mode) || has_keys && matches!(name, LockName::Key(..)));
        self.sets.clear();
    }
}

impl LockTable {
    /// Replaces all locks and waits of a client by `claims`, without a check for conflicts. No waiter gets a claimed lock in between. An
    /// owner whose commit is in flight keeps what it has, and gains only locks that its node had not reported.
    pub(crate) fn reclaim(&mut self, client: ClientId, claims: Vec<Claim>) {
        let claimed: BTreeSet<OwnerId> = claims.iter().map(|claim| claim.owner).collect();
        let known: Vec<OwnerId> = self.owners_of(client).map(|(id, _)| *id).collect();
        let mut freed = BTreeSet::new();
        for id in known {
            freed.extend(self.stop_waiting(id));
            if let Some(owner) = self.owners.get_mut(&id).filter(|owner| owner.commits > 0) {
                owner.has_ended |= !claimed.contains(&id);
                continue;
            }
            for held in self.owners.remove(&id).map(|owner| owner.holds).unwrap_or_default() {
                self.remove_hold_unsettled(id, held);
                freed.insert(held.1);
            }
        }
        for Claim { owner, session, holds, sets } in claims {
            if self.knows(owner) && !self.holds(owner, ALL_KEYS) {
                continue;
            }
            self.register_owner(owner, session);
            for (mark, name, mode) in holds {
                // A claimed lock is older than every wait.
                self.hold(name, Hold { owner, mode, mark, since: 0, is_revoked: false });
            }
            for (mark, table, mode, rows) in sets {
                self.add_set(RequestKey { owner, request: 0, mark }, table, mode, &rows);
            }
        }
        freed.into_iter().for_each(|name| self.settle(name));
    }
}
