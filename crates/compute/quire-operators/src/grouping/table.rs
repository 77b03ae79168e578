//! A hash table that numbers groups, a batch at a time.
//!
//! One loop finds a candidate for each row by some bits of its hash, whatever the keys' types. Then a loop for each key compares the rows with
//! their candidates. The few rows that differ are looked for again, one by one. Once new groups are rare, most rows get their
//! candidate from a loop that only reads the table.

use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::DataType;
use datafusion::common::hash_utils::create_hashes;
use datafusion::common::{Result, resources_err};
use datafusion::physical_plan::repartition::REPARTITION_RANDOM_STATE;

use super::key_columns::{self, KeyColumn, converted, stored_type};

/// The most slots in a group hash table. A slot has 32 bits, for its group number and at least two bits of the hash.
const SLOTS_MAX: usize = 1 << 30;
/// The most groups whose slots stay in a core's cache from one batch to the next.
const CACHED_GROUPS_MAX: usize = 1 << 13;
/// The number of rows whose slots are preloaded together. Their cache lines take half of a core's first cache.
const PRELOADED_ROWS: usize = 256;
/// The number of rows per new group above which a batch's keys count as mostly known. With more new groups, too many rows would be looked
/// up twice.
const ROWS_PER_NEW_GROUP_MIN: usize = 4;

/// Hashes group keys as DataFusion's exchange does, so that the output has the partitioning that the operators above rely on.
pub(super) fn hashes(keys: &[ArrayRef], rows: usize) -> Result<Vec<u64>> {
    let mut hashes = vec![0; rows];
    create_hashes(keys, REPARTITION_RANDOM_STATE.random_state(), &mut hashes)?;
    Ok(hashes)
}

pub(super) struct Table {
    /// The hash table's slots: a power of two, at most half full, with linear probing. The index bits of a slot hold its group number plus
    /// one, and the others part of the hash. 0 marks a free slot.
    slots: Vec<u32>,
    /// The hash of each group.
    hashes: Vec<u64>,
    /// Whether the keys of the latest batch were mostly known.
    is_settled: bool,
    columns: Vec<Box<dyn KeyColumn>>,
    types: Vec<DataType>,
    stored_types: Vec<DataType>,
}

/// The groups that the hashes of a batch suggest.
struct Candidates {
    /// The group of each row.
    groups: Vec<usize>,
    /// The rows that got a new group.
    new: Vec<u32>,
    /// The rows whose keys are yet to be compared with their group's.
    compared: Vec<u32>,
}

/// Returns a hash's first slot and the tag bits stored in a slot. The hashes of a bucket share their highest and lowest bits, so they are
/// mixed again.
#[inline]
fn slot_and_tag(hash: u64, mask: usize) -> (usize, u32) {
    ((hash.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 34) as usize & mask, (hash >> 16) as u32 & !(mask as u32))
}

/// Brings the first slots of hashes into the cache. This loop has no unpredictable branch, so its cache misses overlap, whereas a lookup
/// would wait for them one by one.
#[inline(never)]
fn preload(slots: &[u32], hashes: &[u64]) {
    std::hint::black_box(hashes.iter().fold(0, |bits, hash| bits | slots[slot_and_tag(*hash, slots.len() - 1).0]));
}

/// Returns for each hash a group with the same tag bits from its first two slots, where nine in ten groups are. Without one, the number is
/// `slots.len() - 1` or more. This loop has no unpredictable branch and does not change the table, so its cache misses overlap.
#[inline(never)]
fn nearby_groups(slots: &[u32], hashes: &[u64]) -> Vec<usize> {
    let mask = slots.len() - 1;
    let group_of = |hash: &u64| {
        let (at, tag) = slot_and_tag(*hash, mask);
        let group_at = |at: usize| (slots[at & mask] ^ tag).wrapping_sub(1);
        group_at(at).min(group_at(at + 1)) as usize
    };
    hashes.iter().map(group_of).collect()
}

impl Table {
    pub(super) fn new(types: Vec<DataType>) -> Table {
        let stored_types: Vec<DataType> = types.iter().map(|key| stored_type(key).expect("other keys stay with DataFusion")).collect();
        let columns = stored_types.iter().map(key_columns::of_type).collect();
        Table { slots: vec![], hashes: vec![], is_settled: false, columns, types, stored_types }
    }

    pub(super) fn len(&self) -> usize {
        self.hashes.len()
    }

    pub(super) fn types(&self) -> &[DataType] {
        &self.types
    }

    pub(super) fn bytes(&self) -> usize {
        4 * self.slots.len() + 8 * self.hashes.capacity() + self.columns.iter().map(|column| column.bytes()).sum::<usize>()
    }

    /// Lets the table keep its input's buffers alive instead of copying long keys, until its groups are taken.
    pub(super) fn share_buffers(&mut self) {
        self.columns.iter_mut().for_each(|column| column.share_buffers());
    }

    fn stored(&self, keys: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
        keys.iter().zip(&self.stored_types).map(|(key, data_type)| converted(key, data_type)).collect()
    }

    /// Returns the group number of each row, adding a group for each new key.
    pub(super) fn find_or_insert(&mut self, keys: &[ArrayRef], hashes: &[u64]) -> Result<Vec<usize>> {
        self.reserve(hashes.len())?;
        let keys = self.stored(keys)?;
        let Candidates { mut groups, new, compared } =
            if self.is_settled { self.nearby_candidates(hashes) } else { self.candidates(hashes) };
        self.is_settled = ROWS_PER_NEW_GROUP_MIN * new.len() < hashes.len();
        let mut unequal = vec![];
        for (column, key) in self.columns.iter_mut().zip(&keys) {
            if !new.is_empty() {
                column.append(key, &new);
            }
            column.compare(key, &compared, &groups, &mut unequal);
        }
        unequal.sort_unstable();
        unequal.dedup();
        for row in unequal {
            self.find_exactly(&keys, row, hashes[row as usize], &mut groups);
        }
        Ok(groups)
    }

    /// Assigns each row one of the [`nearby_groups`]. Only the rows without one are probed for.
    fn nearby_candidates(&mut self, hashes: &[u64]) -> Candidates {
        let mut groups = nearby_groups(&self.slots, hashes);
        let mask = self.slots.len() - 1;
        let missed = quire_simd::positions(&BooleanBuffer::collect_bool(groups.len(), |row| groups[row] >= mask));
        let missed: &[u32] = missed.values();
        let missed_hashes: Vec<u64> = missed.iter().map(|row| hashes[*row as usize]).collect();
        let probed = self.candidates(&missed_hashes);
        for (row, group) in missed.iter().zip(probed.groups) {
            groups[*row as usize] = group;
        }
        let new = probed.new.iter().map(|at| missed[*at as usize]).collect();
        // Comparing the few new rows with themselves costs less than leaving them out.
        Candidates { groups, new, compared: (0..hashes.len() as u32).collect() }
    }

    /// Assigns each row the first group whose slot has the same hash bits, or a new group.
    fn candidates(&mut self, hashes: &[u64]) -> Candidates {
        let mut groups = vec![0; hashes.len()];
        let (slots, first) = (self.slots.as_mut_slice(), self.hashes.len());
        let mask = slots.len() - 1;
        let (mut new, mut known, mut added) = (vec![0; hashes.len()], vec![0; hashes.len()], 0);
        for (chunk, (hashes, groups)) in hashes.chunks(PRELOADED_ROWS).zip(groups.chunks_mut(PRELOADED_ROWS)).enumerate() {
            if first > CACHED_GROUPS_MAX {
                preload(slots, hashes);
            }
            for (row, (hash, group)) in (chunk * PRELOADED_ROWS..).zip(hashes.iter().zip(groups)) {
                let (mut at, tag) = slot_and_tag(*hash, mask);
                // Whether a row is new cannot be predicted, so only a slot of another group is a branch.
                while slots[at].min((slots[at] ^ tag) & !(mask as u32)) != 0 {
                    at = (at + 1) & mask;
                }
                let is_new = slots[at] == 0;
                let slot = std::hint::select_unpredictable(is_new, tag | (first + added + 1) as u32, slots[at]);
                (slots[at], *group) = (slot, (slot as usize & mask) - 1);
                (new[added], known[row - added]) = (row as u32, row as u32);
                added += usize::from(is_new);
            }
        }
        new.truncate(added);
        known.truncate(hashes.len() - added);
        self.hashes.extend(new.iter().map(|row| hashes[*row as usize]));
        Candidates { groups, new, compared: known }
    }

    fn find_exactly(&mut self, keys: &[ArrayRef], row: u32, hash: u64, groups: &mut [usize]) {
        let mask = self.slots.len() - 1;
        let (mut at, tag) = slot_and_tag(hash, mask);
        while let Some(group) = (self.slots[at] as usize & mask).checked_sub(1) {
            groups[row as usize] = group;
            let mut unequal = vec![];
            let mut columns = self.columns.iter_mut().zip(keys);
            let is_equal = self.hashes[group] == hash
                && columns.all(|(column, key)| {
                    column.compare(key, &[row], groups, &mut unequal);
                    unequal.is_empty()
                });
            if is_equal {
                return;
            }
            at = (at + 1) & mask;
        }
        groups[row as usize] = self.len();
        self.hashes.push(hash);
        self.slots[at] = tag | self.len() as u32;
        self.columns.iter_mut().zip(keys).for_each(|(column, key)| column.append(key, &[row]));
    }

    /// Adds each row as a new group without a lookup. No lookup is allowed until the groups are taken.
    pub(super) fn append(&mut self, keys: &[ArrayRef], hashes: &[u64]) -> Result<Vec<usize>> {
        let (keys, rows, first) = (self.stored(keys)?, Vec::from_iter(0..hashes.len() as u32), self.len());
        self.columns.iter_mut().zip(&keys).for_each(|(column, key)| column.append(key, &rows));
        self.hashes.extend_from_slice(hashes);
        Ok((first..self.len()).collect())
    }

    fn reserve(&mut self, more: usize) -> Result<()> {
        let wanted = (2 * (self.len() + more)).next_power_of_two();
        if wanted > SLOTS_MAX {
            return resources_err!("an aggregation has more than {} groups in one bucket", SLOTS_MAX / 2);
        }
        if wanted > self.slots.len() {
            self.slots = vec![0; wanted];
            for (hash, number) in self.hashes.iter().zip(1..) {
                let (mut at, tag) = slot_and_tag(*hash, wanted - 1);
                while self.slots[at] != 0 {
                    at = (at + 1) & (wanted - 1);
                }
                self.slots[at] = tag | number;
            }
        }
        Ok(())
    }

    /// Removes and returns the keys and hashes of all groups. The emptied hash table keeps its capacity.
    pub(super) fn take(&mut self) -> Result<(Vec<ArrayRef>, Vec<u64>)> {
        self.slots.fill(0);
        self.is_settled = false;
        let keys = self.columns.iter_mut().zip(&self.types).map(|(column, data_type)| converted(&column.take()?, data_type));
        Ok((keys.collect::<Result<_>>()?, std::mem::take(&mut self.hashes)))
    }
}
