//! The smallest sort keys of each group so far, which tell whether a row can still be among its group's top rows.
//!
//! A group is one record of words: its whole key, then a heap of sort keys with the greatest first. So most rows are judged by one slot of
//! a hash table and one cache line of a record. All sort keys in the heaps are cut or padded to one width. Cutting can make keys tie but
//! never reverses their order, so it only keeps more rows.

use std::cmp::Ordering;
use std::hint::black_box;

use arrow::array::{BooleanArray, BooleanBufferBuilder};
use datafusion::execution::memory_pool::MemoryReservation;

use super::rankings::Ranking;
use crate::sort::keys::Keys;

/// The most words of a sort key that a heap holds. Keys seldom agree in their first 128 bytes and differ later.
const KEY_WORDS_MAX: usize = 16;
/// The most memory of all groups, so that a slot's 32 bits can address the records.
const BYTES_MAX: usize = u32::MAX as usize;
/// The most places in all heaps for each row so far. Clearing long heaps for groups of few rows would cost more than sorting these rows.
const PLACES_PER_ROW_MAX: usize = 4;
/// The number of rows whose slots and records are preloaded together. Their cache lines fit a core's first cache.
const PRELOADED_ROWS: usize = 128;
/// The word that fills the free places of a heap. No key is greater.
const FREE: u64 = u64::MAX;

pub(super) struct BestKeys {
    ranking: Ranking,
    /// The number of places in a heap.
    count: usize,
    /// The words of each place in a heap: those of the longest key in the first batch, and 0 before it.
    width: usize,
    /// A hash table with linear probing: a power of two, at most half full. A slot has a group's hash in its high half and the start of its
    /// record in the low half. 0 marks a free slot.
    slots: Vec<u64>,
    /// The records of all groups, after an unused word, so that none starts at 0.
    records: Vec<u64>,
    groups: usize,
    rows: usize,
    bytes_max: usize,
    reserved: MemoryReservation,
}

/// What became of a batch's rows.
pub(super) struct Verdict {
    /// A mask of the rows that may be among the top rows of their groups.
    pub(super) kept: BooleanArray,
    /// The number of rows whose group had no record yet.
    pub(super) strangers: usize,
}

impl BestKeys {
    pub(super) fn new(ranking: Ranking, count: usize, bytes_max: usize, reserved: MemoryReservation) -> BestKeys {
        let bytes_max = bytes_max.min(BYTES_MAX);
        BestKeys { ranking, count, width: 0, slots: vec![0; 2], records: vec![0], groups: 0, rows: 0, bytes_max, reserved }
    }

    /// Returns the number of rows that have been offered.
    pub(super) fn row_count(&self) -> usize {
        self.rows
    }

    /// Returns the number of places in all heaps.
    pub(super) fn place_count(&self) -> usize {
        self.groups * self.count
    }

    /// Offers the sort keys of a batch to the heaps of their groups. The rows of a group for which there is no room are all kept.
    pub(super) fn offer_batch(&mut self, group_keys: &Keys, sort_keys: &Keys) -> Verdict {
        let rows = sort_keys.rows();
        if self.rows == 0 {
            self.width = (0..rows).map(|row| sort_keys.word_count(row)).max().unwrap_or(0).clamp(1, KEY_WORDS_MAX);
        }
        self.rows += rows;
        let mut kept = BooleanBufferBuilder::new(rows);
        kept.append_n(rows, false);
        let mut candidates = vec![];
        let mut strangers = 0;
        let hashes: Vec<u32> = (0..rows).map(|row| hash_of(group_keys, row)).collect();
        for (chunk, hashes) in hashes.chunks(PRELOADED_ROWS).enumerate() {
            let guesses = self.guess_records(hashes);
            for (row, (hash, guess)) in (chunk * PRELOADED_ROWS..).zip(hashes.iter().zip(&guesses)) {
                let mut record = Some(*guess as usize);
                if *guess == 0 || !self.has_key(*guess as usize, group_keys, row) {
                    record = self.find_record(*hash, group_keys, row);
                    strangers += usize::from(record.is_none());
                    record = record.or_else(|| self.add_record(*hash, group_keys, row));
                }
                let Some(record) = record else {
                    kept.set_bit(row, true);
                    continue;
                };
                let heap = record + group_keys.word_count(row);
                if self.offer_row(heap, sort_keys, row) {
                    candidates.push((row, heap));
                }
            }
        }
        // Later rows of the batch may have beaten a candidate.
        for (row, heap) in candidates {
            kept.set_bit(row, compare(sort_keys, row, &self.records[heap..heap + self.width]).is_le());
        }
        Verdict { kept: BooleanArray::new(kept.finish(), None), strangers }
    }

    /// Returns for each hash the first record that has it, or 0, and brings these records into the cache. The cache misses of a loop
    /// without unpredictable branches overlap, whereas lookups would wait for them one by one.
    fn guess_records(&self, hashes: &[u32]) -> [u32; PRELOADED_ROWS] {
        let mask = self.slots.len() - 1;
        black_box(hashes.iter().fold(0_u64, |bits, hash| bits | self.slots[*hash as usize & mask]));
        let mut guesses = [0_u32; PRELOADED_ROWS];
        for (guess, hash) in guesses.iter_mut().zip(hashes) {
            let mut at = *hash as usize & mask;
            while self.slots[at] != 0 && (self.slots[at] >> 32) as u32 != *hash {
                at = (at + 1) & mask;
            }
            *guess = self.slots[at] as u32;
        }
        // The first words of a record may lie in two cache lines.
        let last = self.records.len() - 1;
        let first_words = |record: usize| self.records[record] | self.records[last.min(record + 4)];
        black_box(guesses.iter().fold(0_u64, |bits, guess| bits | first_words(*guess as usize)));
        guesses
    }

    /// Whether a record is that of a row's group. No key is a prefix of another, so another key differs before the record's heap begins.
    #[inline]
    fn has_key(&self, record: usize, group_keys: &Keys, row: usize) -> bool {
        compare(group_keys, row, &self.records[record..]).is_eq()
    }

    fn find_record(&self, hash: u32, group_keys: &Keys, row: usize) -> Option<usize> {
        let mask = self.slots.len() - 1;
        let mut at = hash as usize & mask;
        while self.slots[at] != 0 {
            let record = self.slots[at] as u32 as usize;
            if (self.slots[at] >> 32) as u32 == hash && self.has_key(record, group_keys, row) {
                return Some(record);
            }
            at = (at + 1) & mask;
        }
        None
    }

    /// Adds a record with an empty heap for a row's group, if there is room for it.
    fn add_record(&mut self, hash: u32, group_keys: &Keys, row: usize) -> Option<usize> {
        let record = self.records.len();
        let end = record + group_keys.word_count(row) + self.count * self.width;
        if self.place_count() > PLACES_PER_ROW_MAX * self.rows || !self.make_room(end) {
            return None;
        }
        self.records.extend(group_keys.words(row));
        self.records.resize(end, FREE);
        put_slot(&mut self.slots, (u64::from(hash) << 32) | record as u64);
        self.groups += 1;
        Some(record)
    }

    /// Grows the hash table for one more group and the records to `words`. Returns `false` if that takes too much memory.
    fn make_room(&mut self, words: usize) -> bool {
        let slot_count = (2 * (self.groups + 1)).next_power_of_two();
        let held = self.records.capacity();
        if slot_count == self.slots.len() && words <= held {
            return true;
        }
        let capacity = if words <= held { held } else { words.max(held + held / 2) };
        let bytes = (slot_count + capacity) * size_of::<u64>();
        if bytes > self.bytes_max || self.reserved.try_resize(bytes).is_err() {
            // A denial is too slow to be repeated for each row.
            self.bytes_max = 0;
            return false;
        }
        self.records.reserve_exact(capacity - self.records.len());
        if slot_count > self.slots.len() {
            for slot in std::mem::replace(&mut self.slots, vec![0; slot_count]) {
                if slot != 0 {
                    put_slot(&mut self.slots, slot);
                }
            }
        }
        true
    }

    /// Offers a row's sort key to the heap that starts at a word of the records. Returns whether the row may be among the top rows.
    #[inline]
    fn offer_row(&mut self, heap: usize, sort_keys: &Keys, row: usize) -> bool {
        match compare(sort_keys, row, &self.records[heap..heap + self.width]) {
            Ordering::Greater => false,
            // `row_number` puts a row after the earlier rows with the same key. A cut key or a free place may only look the same.
            Ordering::Equal => {
                !matches!(self.ranking, Ranking::RowNumber) || sort_keys.word_count(row) > self.width || self.records[heap] == FREE
            }
            Ordering::Less => {
                self.replace_greatest(heap, sort_keys, row);
                true
            }
        }
    }

    fn replace_greatest(&mut self, heap: usize, sort_keys: &Keys, row: usize) {
        let width = self.width;
        let heap = &mut self.records[heap..heap + self.count * width];
        if matches!(self.ranking, Ranking::DenseRank) && heap.chunks_exact(width).any(|key| compare(sort_keys, row, key).is_eq()) {
            return;
        }
        let mut words = sort_keys.words(row);
        heap[..width].fill_with(|| words.next().unwrap_or(0));
        sift_down(heap, width);
    }
}

#[inline]
fn hash_of(keys: &Keys, row: usize) -> u32 {
    const FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;
    let mix = |hash: u64, word: u64| {
        let product = u128::from(hash ^ word) * u128::from(FACTOR);
        (product >> 64) as u64 ^ product as u64
    };
    (keys.words(row).fold(0, mix).wrapping_mul(FACTOR) >> 32) as u32
}

/// Compares a row's key with stored words, as far as both reach.
#[inline]
fn compare(keys: &Keys, row: usize, stored: &[u64]) -> Ordering {
    for (word, other) in keys.words(row).zip(stored) {
        if word != *other {
            return word.cmp(other);
        }
    }
    Ordering::Equal
}

fn put_slot(slots: &mut [u64], slot: u64) {
    let mask = slots.len() - 1;
    let mut at = (slot >> 32) as usize & mask;
    while slots[at] != 0 {
        at = (at + 1) & mask;
    }
    slots[at] = slot;
}

/// Moves the first key of a heap, whose keys have `width` words each, down until no key below it is greater.
fn sift_down(heap: &mut [u64], width: usize) {
    let mut parent = 0;
    while 2 * parent + width < heap.len() {
        let left = 2 * parent + width;
        let right = left + width;
        let child = if right < heap.len() && heap[left..right] < heap[right..right + width] { right } else { left };
        if heap[child..child + width] <= heap[parent..parent + width] {
            return;
        }
        for at in 0..width {
            heap.swap(parent + at, child + at);
        }
        parent = child;
    }
}
