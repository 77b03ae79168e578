//! A bitmap of the keys on a join's build side, with which the probe side's scan drops rows.
//!
//! A join's runtime filter probes its hash table, which costs two hashes and a cache miss per row. If the keys are integers within bounds
//! that the manifest knows, one bit per value gives the same answer. In a join on several columns each has its own bitmap, which leaves few
//! rows for the hash table.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use arrow::array::{Array, ArrayRef};
use arrow::buffer::{BooleanBuffer, Buffer};
use parking_lot::Mutex;
use quire_simd::Integers;

use crate::morsel::Keys;

/// The widest key range for which a bitmap is built: 32 MiB of bits.
const NUMBERS_MAX: u64 = 256 << 20;
/// The number of a join's build keys up to which their bitmap is always kept. Beyond it, the bitmap is abandoned if there are more keys
/// than values in the key range.
const KEYS_FREE: usize = 1 << 20;
/// The number of a join's build keys up to which no bitmap is built, if their range is wider than `NUMBERS_FREE`. So few keys are listed in
/// the join's runtime filter instead, and scans look each one up.
const KEYS_FEW: usize = 128;
const NUMBERS_FREE: usize = 1 << 19;
/// The widest key range that also gets a table with a byte for each number: 256 KiB, which stay in the cache of a core.
const TABLE_NUMBERS_MAX: usize = 1 << 18;
/// The most numbers in the key range for each row of the column that causes the table to be built. A few rows do not repay building it.
const TABLE_NUMBERS_PER_ROW_MAX: usize = 16;

/// A bitmap of the integer keys on a join's build side, for the values from `base` on. It is filled while the build side is read, and used
/// only once that is complete.
pub struct BuildKeys {
    base: i64,
    numbers: usize,
    /// The words of the bitmap of a join's build-side keys. The bits beyond its key range, at least one whole word, are set and stand for
    /// all out-of-range values.
    words: OnceLock<Vec<AtomicU64>>,
    /// The keys of a join's build side, collected while they are too few for a bitmap.
    few: Mutex<Vec<i64>>,
    /// The number of build keys inserted so far, including duplicates.
    keys: AtomicUsize,
    /// The number of build-side partitions that have not been read to their end.
    open: AtomicUsize,
    given_up: AtomicBool,
    /// Whether some build key is below the bitmap's range, and whether one is above it.
    has_outside: [AtomicBool; 2],
    /// The minimum and maximum key, if every value between them is a key too, like the days of a month.
    gapless: OnceLock<Option<(i128, i128)>>,
    /// Whether each number of a narrow key range is a key, indexed by the number's lowest bits. It is quicker to test than the bitmap.
    table: OnceLock<Vec<bool>>,
}

impl BuildKeys {
    /// Creates an empty key bitmap for the range `min..=max`, to be filled from `parts` build partitions. Returns `None` if the range is
    /// too wide.
    pub fn between(min: i64, max: i64, parts: usize) -> Option<BuildKeys> {
        let numbers = max.checked_sub(min).and_then(|width| u64::try_from(width).ok())?.checked_add(1)?;
        let keys = BuildKeys {
            base: min,
            numbers: usize::try_from(numbers).ok()?,
            words: OnceLock::new(),
            few: Mutex::default(),
            keys: AtomicUsize::new(0),
            open: AtomicUsize::new(parts),
            given_up: AtomicBool::new(false),
            has_outside: Default::default(),
            gapless: OnceLock::new(),
            table: OnceLock::new(),
        };
        (numbers <= NUMBERS_MAX).then_some(keys)
    }

    /// Adds the keys in `column` to the bitmap. The bitmap is abandoned if there are more keys than values in its range, since it would
    /// drop few rows, or if `has_memory` denies its bytes.
    pub fn insert(&self, column: &ArrayRef, has_memory: impl FnOnce(usize) -> bool) {
        if self.is_given_up() {
            return;
        }
        let before = self.keys.fetch_add(column.len(), Ordering::Relaxed);
        let Some(keys) = Keys::of(column).filter(|_| before < self.numbers.max(KEYS_FREE)) else { return self.give_up() };
        let nulls = column.nulls();
        let is_there = |(row, _): &(usize, i64)| nulls.is_none_or(|nulls| nulls.is_valid(*row));
        self.put(keys.widened().iter().copied().enumerate().filter(is_there), has_memory);
    }

    fn put(&self, keys: impl Iterator<Item = (usize, i64)>, has_memory: impl FnOnce(usize) -> bool) {
        let keys = keys.map(|(_, key)| key);
        if let Some(words) = self.words.get() {
            return self.set(words, keys);
        }
        let mut few = self.few.lock();
        if let Some(words) = self.words.get() {
            drop(few);
            return self.set(words, keys);
        }
        few.extend(keys);
        if few.len() <= KEYS_FEW && self.numbers > NUMBERS_FREE || few.is_empty() {
            return;
        }
        if !has_memory(self.numbers.div_ceil(64) * size_of::<u64>() + self.table_bytes().unwrap_or(0)) {
            return self.give_up();
        }
        let within = std::iter::repeat_n(0, self.numbers / 64);
        let words = self.words.get_or_init(|| within.chain([u64::MAX << (self.numbers % 64), u64::MAX]).map(AtomicU64::new).collect());
        self.set(words, few.drain(..));
    }

    /// Sets the bits of `keys`. For an out-of-range key, only records on which side it lies.
    fn set(&self, words: &[AtomicU64], keys: impl Iterator<Item = i64>) {
        let add = |word: usize, bits: u64| {
            if words[word].load(Ordering::Relaxed) & bits != bits {
                words[word].fetch_or(bits, Ordering::Relaxed);
            }
        };
        // An atomic write is slow, so consecutive keys of one word share it.
        let (mut word, mut bits) = (0_usize, 0_u64);
        for key in keys {
            let place = place(key, self.base);
            if place >= self.numbers {
                self.has_outside[usize::from(key > self.base)].store(true, Ordering::Relaxed);
                continue;
            }
            if place / 64 != word {
                add(word, bits);
                (word, bits) = (place / 64, 0);
            }
            bits |= 1 << (place % 64);
        }
        add(word, bits);
    }

    /// Records that one partition of the build side has been read to its end.
    pub fn end_of_part(&self) {
        let few = self.few.lock();
        // Decide before the keys become visible as complete: so few keys are left to the join's filter.
        if self.open.load(Ordering::Relaxed) == 1 && !few.is_empty() {
            self.give_up();
        }
        self.open.fetch_sub(1, Ordering::AcqRel);
    }

    /// Abandons the key bitmap, so that scans never use it.
    pub fn give_up(&self) {
        self.given_up.store(true, Ordering::Relaxed);
    }

    /// Whether building the bitmap of a join's build-side keys was given up, so that scans cannot filter by it.
    pub fn is_given_up(&self) -> bool {
        self.given_up.load(Ordering::Relaxed)
    }

    /// Whether the whole build side has been read and the bitmap is usable.
    pub(crate) fn are_complete(&self) -> bool {
        self.open.load(Ordering::Acquire) == 0 && !self.is_given_up()
    }

    /// Returns the rows of `column` whose value is a build key. NULLs and out-of-range values may be included. Returns `None` if the bitmap
    /// is incomplete or the column is not an integer.
    pub(crate) fn rows(&self, column: &ArrayRef) -> Option<BooleanBuffer> {
        if !self.are_complete() {
            return None;
        }
        let values = Integers::of(column)?;
        let Some(words) = self.words.get() else { return Some(BooleanBuffer::new_unset(column.len())) };
        if let Some((min, max)) = self.gapless.get_or_init(|| self.gapless_range(words)) {
            return Some(values.between(*min, *max));
        }
        let table = if values.are_clustered() { None } else { self.table(words, column.len()) };
        let Some(table) = table else { return Some(values.among(self.base, words)) };
        let rows = values.among_low_bits(table);
        if !self.has_outside.iter().any(|has| has.load(Ordering::Relaxed)) {
            return Some(rows);
        }
        // The table takes an out-of-range value for one within the range, so it might drop a row that has an out-of-range key.
        let base = i128::from(self.base);
        Some(&rows | &!&values.between(base, base + self.numbers as i128 - 1))
    }

    /// Returns the size of the table with a byte for each number, or `None` if the key range is too wide for one.
    fn table_bytes(&self) -> Option<usize> {
        (self.numbers <= TABLE_NUMBERS_MAX).then(|| self.numbers.next_power_of_two())
    }

    /// Returns the table with a byte for each number, if it exists or is worth building from the bitmap to test so many `rows`.
    fn table(&self, words: &[AtomicU64], rows: usize) -> Option<&[bool]> {
        let bytes = self.table_bytes().filter(|_| self.table.get().is_some() || self.numbers <= rows * TABLE_NUMBERS_PER_ROW_MAX)?;
        let table = self.table.get_or_init(|| {
            let words: Vec<u64> = words.iter().map(|word| word.load(Ordering::Relaxed).to_le()).collect();
            let mut table = vec![false; bytes];
            for place in BooleanBuffer::new(Buffer::from_vec(words), 0, self.numbers).set_indices() {
                table[(self.base as usize).wrapping_add(place) & (bytes - 1)] = true;
            }
            table
        });
        Some(table.as_slice())
    }

    fn gapless_range(&self, words: &[AtomicU64]) -> Option<(i128, i128)> {
        // The first bit from `start` on that is set, or unset if `flip` has all bits.
        let next = |start: usize, flip: u64| {
            let mut words = words.iter().enumerate().skip(start / 64);
            let found = words.find_map(|(at, word)| {
                let word = (word.load(Ordering::Relaxed) ^ flip) & (u64::MAX << start.saturating_sub(at * 64));
                (word != 0).then(|| at * 64 + word.trailing_zeros() as usize)
            });
            found.unwrap_or(self.numbers)
        };
        let start = next(0, 0);
        let end = next(start, u64::MAX);
        let [below, above] = self.has_outside.each_ref().map(|has| has.load(Ordering::Relaxed));
        let min = if below { (start == 0).then_some(i128::MIN)? } else { i128::from(self.base) + start as i128 };
        let max = if above { (end == self.numbers).then_some(i128::MAX)? } else { i128::from(self.base) + end as i128 - 1 };
        (next(end, 0) == self.numbers).then_some((min, max))
    }
}

/// Returns the bit index of a key. A key below `base` wraps around to an index beyond the bitmap.
#[inline]
fn place(key: i64, base: i64) -> usize {
    key.wrapping_sub(base) as u64 as usize
}

impl fmt::Debug for BuildKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BuildKeys").field("base", &self.base).field("numbers", &self.numbers).finish_non_exhaustive()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Int32Array, Int64Array, StringArray};
    use arrow::datatypes::{DataType, Field, Schema};
    use proptest::prelude::*;

    use super::*;
    use crate::Predicate;

    fn ints(keys: &[Option<i32>]) -> ArrayRef {
        Arc::new(Int32Array::from(keys.to_vec()))
    }

    proptest! {
        #[test]
        fn rows_with_keys_are_found(
            parts in prop::collection::vec(prop::collection::vec(prop::option::of(-20..60i32), 0..30), 1..4),
            asked in prop::collection::vec(-30..300i32, 0..200),
            (min, width) in (-10..10i64, 0..70i64),
        ) {
            let keys = BuildKeys::between(min, min + width, parts.len()).unwrap();
            let column = ints(&asked.iter().copied().map(Some).collect::<Vec<_>>());
            for part in &parts {
                prop_assert!(keys.rows(&column).is_none());
                keys.insert(&ints(part), |_| true);
                keys.end_of_part();
            }
            let found: Vec<bool> = keys.rows(&column).unwrap().iter().collect();
            for (key, is_found) in asked.iter().zip(found) {
                let is_key = parts.iter().flatten().any(|other| *other == Some(*key));
                prop_assert!(is_found == is_key || is_found && !(min..=min + width).contains(&i64::from(*key)), "{key}");
            }
        }
    }

    #[test]
    fn the_table_and_the_bitmap_keep_every_key() {
        for (max, has_table) in [(999, true), (TABLE_NUMBERS_MAX as i64, false)] {
            let keys = BuildKeys::between(-10, max, 1).unwrap();
            keys.insert(&ints(&[Some(-10), Some(7), None, Some(999), Some(-2000)]), |_| true);
            keys.end_of_part();
            let mut values: Vec<Option<i32>> = (-10..1000).chain([-2000]).map(Some).collect();
            assert_eq!(keys.rows(&ints(&values)).unwrap().set_indices().collect::<Vec<_>>(), [0, 17, 1009, 1010]);
            assert!(keys.table.get().is_none(), "sorted values are looked up in the bitmap");
            values.reverse();
            assert_eq!(keys.rows(&ints(&values)).unwrap().set_indices().collect::<Vec<_>>(), [0, 1, 993, 1010]);
            assert_eq!(keys.table.get().is_some(), has_table);
        }
    }

    #[test]
    fn packed_pages_with_nulls_are_tested_by_the_keys() {
        let schema = Schema::new(vec![Field::new("k", DataType::Int64, true)]);
        for high in [100, 30_000, 2_000_000_000, 1_i64 << 40] {
            let keys = Arc::new(BuildKeys::between(-8, 7, 1).unwrap());
            keys.insert(&ints(&[Some(-7), Some(5)]), |_| true);
            keys.end_of_part();
            let page = quire_segment::pack(Arc::new(Int64Array::from(vec![Some(-7), Some(-6), None, Some(5), Some(high)])));
            let rows = Predicate::of_keys(0, keys, &schema).unwrap().rows_by_keys(&[page]).unwrap();
            assert_eq!(rows.iter().take(4).collect::<Vec<_>>(), [true, false, true, true]);
        }
    }

    #[test]
    fn nobody_is_told_what_is_not_known() {
        let keys = BuildKeys::between(1, 100, 1).unwrap();
        keys.end_of_part();
        assert!(keys.rows(&(Arc::new(StringArray::from(vec!["1"])) as ArrayRef)).is_none());
        assert_eq!(keys.rows(&ints(&[Some(1), Some(101)])).unwrap().iter().collect::<Vec<_>>(), [false, false]);
        keys.give_up();
        assert!(keys.rows(&ints(&[Some(1)])).is_none());
    }

    #[test]
    fn many_numbers_and_many_keys_are_given_up() {
        assert!(BuildKeys::between(i64::MIN, i64::MAX, 1).is_none());
        assert!(BuildKeys::between(0, NUMBERS_MAX as i64, 1).is_none());
        assert!(BuildKeys::between(1, 0, 1).is_none());
        let keys = BuildKeys::between(1, 10, 1).unwrap();
        let column: ArrayRef = Arc::new(Int64Array::from(vec![5; KEYS_FREE]));
        keys.insert(&column, |_| true);
        assert!(!keys.is_given_up());
        keys.insert(&column, |_| true);
        assert!(keys.is_given_up());
    }

    #[test]
    fn few_keys_among_many_numbers_are_left_to_the_filter() {
        let answers = |keys: usize, has_memory: bool| {
            let kept = BuildKeys::between(0, NUMBERS_FREE as i64, 2).unwrap();
            let insert = |keys: Vec<i64>| kept.insert(&(Arc::new(Int64Array::from(keys)) as ArrayRef), |_| has_memory);
            insert((0..keys as i64 / 2).collect());
            kept.end_of_part();
            insert((keys as i64 / 2..keys as i64).collect());
            kept.end_of_part();
            kept.rows(&ints(&[Some(keys as i32 - 1), Some(keys as i32)])).map(|rows| rows.iter().collect::<Vec<_>>())
        };
        assert_eq!(answers(KEYS_FEW, true), None);
        assert_eq!(answers(KEYS_FEW + 1, true), Some(vec![true, false]));
        assert_eq!(answers(KEYS_FEW + 1, false), None);
    }
}
