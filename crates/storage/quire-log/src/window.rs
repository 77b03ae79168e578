//! The window of unique keys that recent commits claimed and rows that they locked.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

use quire_types::{KeyAssert, Lsn, RowId, TableId};

/// A unique key that a commit wrote or referenced, as (table, constraint ordinal, key hash).
pub(crate) type Key = (TableId, u32, u64);
/// A row lock, as (table, row, whether the lock is only FOR SHARE).
pub(crate) type Lock = (TableId, RowId, bool);

/// The flag in a tracked key's constraint ordinal that marks a reference by a foreign key. Such references leave the key unchanged, so they
/// do not conflict with each other.
const READ: u32 = 1 << 31;

/// Returns the conflict detection entry for a transaction that inserts or deletes a unique key.
pub(crate) fn claim(table: TableId, key: &KeyAssert) -> Key {
    (table, key.constraint & !READ, key.hash)
}

/// Returns the conflict detection entry for a transaction whose foreign key references a unique key.
pub(crate) fn read_claim(table: TableId, key: &KeyAssert) -> Key {
    (table, key.constraint | READ, key.hash)
}

/// The number of written keys or locked rows that are retained for conflict detection. An older snapshot fails with 40001; at ten thousand
/// inserts a second that is after 100 s.
pub(crate) const CLAIMS_MAX: usize = 1_000_000;

/// The LSN at which a commit last wrote, referenced or locked each key, for the latest `MAX` such uses. Conflict detection looks keys up
/// here.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Window<K: Eq + Hash, const MAX: usize = CLAIMS_MAX> {
    claimed: HashMap<K, Lsn>,
    /// The keys that each recent commit wrote, referenced or locked, in log order, for eviction.
    order: VecDeque<(Lsn, Vec<K>)>,
    count: usize,
    floor: Lsn,
}

impl<K: Eq + Hash, const MAX: usize> Default for Window<K, MAX> {
    fn default() -> Self {
        Window::with_floor(Lsn(0))
    }
}

impl<K: Eq + Hash, const MAX: usize> Window<K, MAX> {
    pub(crate) fn with_floor(floor: Lsn) -> Self {
        Window { claimed: HashMap::new(), order: VecDeque::new(), count: 0, floor }
    }

    /// Returns the LSN up to which the keys of commits have been evicted from conflict detection.
    pub(crate) fn floor(&self) -> Lsn {
        self.floor
    }
}

impl<K: Copy + Eq + Hash, const MAX: usize> Window<K, MAX> {
    /// Returns the LSN at which a commit last wrote, referenced or locked a key, if that is still retained.
    pub(crate) fn claimed_at(&self, claim: &K) -> Option<Lsn> {
        self.claimed.get(claim).copied()
    }

    /// Iterates over the keys that each recent commit wrote, referenced or locked, in log order.
    pub(crate) fn claims(&self) -> impl DoubleEndedIterator<Item = (Lsn, &[K])> {
        self.order.iter().map(|(lsn, claims)| (*lsn, claims.as_slice()))
    }

    /// Records the keys that a commit wrote, referenced or locked. Returns the LSN up to which older keys were evicted, if any were.
    pub(crate) fn claim(&mut self, lsn: Lsn, claims: Vec<K>) -> Option<Lsn> {
        assert!(self.order.back().is_none_or(|(last, _)| *last < lsn), "claims come in log order");
        self.make_room(claims.len());
        self.count += claims.len();
        for claim in &claims {
            self.claimed.insert(*claim, lsn);
        }
        self.order.push_back((lsn, claims));
        let before = self.floor;
        while self.count > MAX && self.order.len() > 1 {
            let Some((forgotten, claims)) = self.order.pop_front() else { break };
            self.count -= claims.len();
            for claim in claims {
                if self.claimed.get(&claim) == Some(&forgotten) {
                    self.claimed.remove(&claim);
                }
            }
            self.floor = forgotten;
        }
        (self.floor != before).then_some(self.floor)
    }

    /// Refills a large map in place when it has no room for `more` keys. Removed keys leave tombstones, and a `HashMap` that is over half
    /// full gets rid of them by doubling its memory, long after the window has stopped growing.
    fn make_room(&mut self, more: usize) {
        let keys = self.claimed.len();
        if keys <= MAX / 2 || keys + more <= self.claimed.capacity() {
            return;
        }
        self.claimed.clear();
        // The spare quarter keeps refills rare.
        self.claimed.reserve(keys + keys / 4 + more);
        for (lsn, claims) in &self.order {
            self.claimed.extend(claims.iter().map(|claim| (*claim, *lsn)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_window_keeps_its_size_and_its_keys() {
        let mut window = Window::<u64, 1000>::default();
        let room = HashMap::<u64, Lsn>::with_capacity(1300).capacity();
        for lsn in 1..=5000 {
            // Each commit claims the key 0 again, beside 19 new keys.
            window.claim(Lsn(lsn), (1..20).map(|n| 20 * lsn + n).chain([0]).collect());
            assert!(window.claimed.capacity() <= room, "the map has grown at commit {lsn}");
            assert_eq!(window.claimed.len() as u64, 19 * lsn.min(50) + 1);
            assert_eq!(window.claimed_at(&0), Some(Lsn(lsn)));
            let oldest = window.floor().0 + 1;
            assert_eq!(window.claimed_at(&(20 * oldest + 1)), Some(Lsn(oldest)));
        }
    }
}
