//! Where computed keys are in a row group, by their hashes, in memory. Segments never change, so each row group is read once for an index.
//! This is for computed keys what a page's order is for columns.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quire_types::SegmentId;

/// Rows whose keys are remembered: 8 bytes each, which is 256 MiB in all.
const ROWS_MAX: usize = 32 << 20;
/// So many row groups are gone through without them when no more are kept.
const REFUSED_MAX: usize = 10_000;

/// The keys of a row group's rows, ascending: the upper half of a hash, and the row's position.
pub(crate) struct HashedKeys(Vec<u64>);

impl HashedKeys {
    /// Of the hashes of rows' keys, in the order of the rows; `None` for a row without.
    pub(crate) fn new(hashes: impl Iterator<Item = Option<u64>>) -> HashedKeys {
        let mut keys: Vec<u64> = hashes.zip(0u64..).filter_map(|(hash, position)| Some(upper(hash?) | position)).collect();
        keys.sort_unstable();
        keys.shrink_to_fit();
        HashedKeys(keys)
    }

    /// The positions of rows that may have the key with this hash, ascending.
    pub(crate) fn find(&self, hash: u64) -> impl Iterator<Item = usize> {
        let from = self.0.partition_point(|key| *key < upper(hash));
        self.0[from..].iter().take_while(move |key| upper(**key) == upper(hash)).map(|key| (key & u64::from(u32::MAX)) as usize)
    }
}

fn upper(hash: u64) -> u64 {
    hash & !u64::from(u32::MAX)
}

/// Those that were made, by row group and by the id of the form that gave the keys.
#[derive(Default)]
pub(crate) struct KnownKeys(Mutex<Known>);

#[derive(Default)]
struct Known {
    row_groups: HashMap<(SegmentId, usize, u64), Arc<HashedKeys>>,
    rows: usize,
    refused: usize,
}

impl KnownKeys {
    pub(crate) fn get(&self, segment: SegmentId, row_group: usize, form: u64) -> Option<Arc<HashedKeys>> {
        self.0.lock().row_groups.get(&(segment, row_group, form)).cloned()
    }

    /// Forgets the keys of all other segments than these.
    pub(crate) fn retain_segments(&self, segments: &HashSet<SegmentId>) {
        let mut known = self.0.lock();
        known.row_groups.retain(|(segment, ..), _| segments.contains(segment));
        known.rows = known.row_groups.values().map(|keys| keys.0.len()).sum();
    }

    /// Whether those of a row group are here, or are worth to be made: when all room is taken, others go only after that was asked often.
    pub(crate) fn has_room_for(&self, segment: SegmentId, row_group: usize, form: u64, rows: usize) -> bool {
        let mut known = self.0.lock();
        if known.rows + rows <= ROWS_MAX || known.row_groups.contains_key(&(segment, row_group, form)) {
            return true;
        }
        known.refused += 1;
        known.refused > REFUSED_MAX
    }

    /// Keeps them, if there is room. What is here stays for long: who goes through all row groups time and again finds at least these.
    pub(crate) fn insert(&self, segment: SegmentId, row_group: usize, form: u64, keys: Arc<HashedKeys>) {
        let mut known = self.0.lock();
        if known.rows + keys.0.len() > ROWS_MAX {
            known.refused += 1;
            if known.refused <= REFUSED_MAX {
                return;
            }
            *known = Known::default();
        }
        known.rows += keys.0.len();
        // Somebody else may have made them at the same time.
        if let Some(same) = known.row_groups.insert((segment, row_group, form), keys) {
            known.rows -= same.0.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::HashedKeys;

    #[test]
    fn positions_are_found_by_hashes() {
        let (one, other) = (7 << 32, 8 << 32);
        let keys = HashedKeys::new([Some(other), None, Some(one), Some(one + 5), Some(u64::MAX)].into_iter());
        let found = |hash| keys.find(hash).collect::<Vec<_>>();
        assert_eq!([found(one), found(other), found(u64::MAX), found(9 << 32)], [vec![2, 3], vec![0], vec![4], vec![]]);
    }
}
