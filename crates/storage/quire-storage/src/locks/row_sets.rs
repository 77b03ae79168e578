//! Row locks that cover many rows at once, given as bitmaps of row ids.
//!
//! A transaction may add its rows one at a time, each under a savepoint of its own. So no request does work for each lock that its owner
//! holds, and an owner has a bounded number of sets.

use std::collections::BTreeSet;

use quire_types::{LockMode, LockName, RowSet, TableId};

use super::queue::Wait;
use super::{LockTable, Owner, OwnerId, Policy, RequestKey};

/// The most sets of one owner, table and mode. Every request for a row of the table looks at each of them.
pub(super) const SETS_MAX: usize = 32;

/// The rows that an owner has locked in one mode under one savepoint number.
#[derive(Debug)]
pub(super) struct LockedSet {
    owner: OwnerId,
    mark: u64,
    mode: LockMode,
    rows: RowSet,
}

impl LockTable {
    /// Finds another owner's lock on a set of rows that conflicts with the mode and whose rows satisfy `has`. Such a lock does not block a
    /// key that `owner` already holds, because the set's owner was told of that key and waits for it.
    pub(crate) fn conflicting_set(
        &self,
        owner: OwnerId,
        (name, mode): (LockName, LockMode),
        has: impl Fn(&RowSet) -> bool,
    ) -> Option<LockName> {
        let table = name.table()?;
        let is_told = |set: LockMode| self.locks.get(&name).is_some_and(|key| key.modes_of(owner).any(|held| set.waits_for(held)));
        let mut sets = self.sets_of(table);
        let (number, _) = sets.find(|(_, set)| set.owner != owner && mode.waits_for(set.mode) && has(&set.rows) && !is_told(set.mode))?;
        Some(LockName::RowSet(table, number))
    }

    fn sets_of(&self, table: TableId) -> impl Iterator<Item = (u64, &LockedSet)> {
        self.sets.range((table, 0)..=(table, u64::MAX)).map(|((_, number), set)| (*number, set))
    }

    /// Locks a set of rows that no other owner's set contains. Others may hold some of them by key: see [`LockTable::contended_keys`].
    pub(crate) fn add_set(&mut self, asked: RequestKey, table: TableId, mode: LockMode, rows: &RowSet) {
        let RequestKey { owner, mark, .. } = asked;
        let own = self.sets_of(table).filter(|(_, set)| set.owner == owner && set.mode == mode);
        let mut own: Vec<(u64, u64)> = own.map(|(number, set)| (set.mark, number)).collect();
        if let Some((_, number)) = own.iter().find(|(taken_at, _)| *taken_at == mark) {
            return self.add_rows(table, *number, rows);
        }
        let number = self.clock + 1;
        let earlier = self.sets.insert((table, number), LockedSet { owner, mark, mode, rows: rows.clone() });
        assert!(earlier.is_none(), "a new set of rows has a number of its own");
        self.grant(LockName::RowSet(table, number), &Wait { asked, mode: LockMode::Exclusive, policy: Policy::Wait, since: self.clock });
        if own.len() >= SETS_MAX {
            // A rollback mostly goes to one of the first savepoints or one of the last, so two sets in the middle become one. It has the
            // earlier savepoint, and thus frees no row too soon. Those who wait for the later set ask again.
            own.sort_unstable();
            let (_, kept) = own[SETS_MAX / 2 - 1];
            let (_, merged) = own[SETS_MAX / 2];
            let rows = self.sets[&(table, merged)].rows.clone();
            self.add_rows(table, kept, &rows);
            self.release(owner, LockName::RowSet(table, merged), LockMode::Exclusive);
        }
    }

    fn add_rows(&mut self, table: TableId, number: u64, rows: &RowSet) {
        self.sets.get_mut(&(table, number)).expect("the caller has just found the set").rows.add(rows);
    }

    /// Returns the hashes of a table's keys that others than `owner` hold or await in a mode that `mode` waits for, or await in a mode that
    /// waits for `mode`, as an inserter does. Only `among` are examined, unless that is empty.
    pub(crate) fn contended_keys(&self, owner: OwnerId, table: TableId, mode: LockMode, among: &[u64]) -> Vec<u64> {
        let is_contended = |hash: &u64| {
            let Some(lock) = self.locks.get(&LockName::Key(table, *hash)) else { return false };
            lock.holds.iter().any(|hold| hold.owner != owner && mode.waits_for(hold.mode))
                || lock.waits.iter().any(|wait| wait.asked.owner != owner && (mode.waits_for(wait.mode) || wait.mode.waits_for(mode)))
        };
        self.examined_keys(owner, table, among).into_iter().filter(is_contended).collect()
    }

    /// Returns the keys whose locks [`LockTable::contended_keys`] must look up.
    pub(super) fn examined_keys(&self, owner: OwnerId, table: TableId, among: &[u64]) -> BTreeSet<u64> {
        if !among.is_empty() {
            return among.iter().copied().collect();
        }
        self.owners.iter().filter(|(id, _)| **id != owner).flat_map(|(_, other)| other.keys_of(table)).collect()
    }
}

impl Owner {
    /// Returns the hashes of the keys of a table that the owner holds or awaits. Its locks on other tables are skipped, not visited.
    fn keys_of(&self, table: TableId) -> impl Iterator<Item = u64> {
        let first_key = move |mark: u64| (mark, LockName::Key(table, 0), LockMode::AccessShare);
        let last_key = move |mark: u64| (mark, LockName::Key(table, u64::MAX), LockMode::Cached);
        let next_mark = move |mark: &u64| {
            let last_lock = (*mark, LockName::Commits(TableId(u32::MAX)), LockMode::Cached);
            self.holds.range(last_lock..).map(|held| held.0).find(|next| next > mark)
        };
        let marks = std::iter::successors(self.holds.first().map(|held| held.0), next_mark);
        let held = marks.flat_map(move |mark| self.holds.range(first_key(mark)..=last_key(mark))).map(|held| held.1);
        held.chain(self.waits_for).filter_map(move |name| match name {
            LockName::Key(of, hash) if of == table => Some(hash),
            _ => None,
        })
    }
}
