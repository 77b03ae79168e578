//! The index from a join key to the build rows that have it.
//!
//! A key is reduced to one number, its code. Each code has a slot with its first row, and further rows are chained to that one.

use std::hash::BuildHasher;

use arrow::array::ArrayRef;
use datafusion::common::{NullEquality, Result, resources_err};
use datafusion::execution::memory_pool::MemoryReservation;
use foldhash::quality::RandomState;
use quire_simd::RankedSet;

use super::keys::Codes;
use crate::sort::check_cancelled;

/// The row number that stands for no row.
pub(super) const NONE: u32 = u32::MAX;

/// The widest range of codes that gets a slot for each number, however few rows there are: 128 KiB, which stay in the cache of a core.
const DIRECT_NUMBERS_FREE: usize = 1 << 15;
/// The most numbers per row in a range that gets a slot for each number. Such slots take no more memory than a hash table.
const DIRECT_NUMBERS_PER_ROW_MAX: usize = 8;
/// The most numbers per row in a range that gets a bit for each number. Beyond it, clearing and counting the bits costs more than hashing.
const RANKED_NUMBERS_PER_ROW_MAX: usize = 256;
/// The number of rows that are inserted between two checks for cancellation: a few milliseconds of work.
const CHECKED_ROWS: usize = 1 << 16;
/// The number of rows whose slots are located together, before they are inserted. These slots fit in a core's first cache.
const INSERTED_ROWS: usize = 128;
const _: () = assert!(CHECKED_ROWS.is_multiple_of(INSERTED_ROWS), "the checks for cancellation fall between blocks of rows");
/// The number of slots of a hash table that are brought into a core's first cache together, before they are searched.
const PRELOADED_SLOTS: usize = 64;

/// An index of a join's build rows by the code of their key. Rows that match nothing because of a NULL are left out. Different keys
/// may have the same code, so the caller must compare them.
pub(super) struct Table {
    slots: Slots,
    /// The first row of each slot, or `NONE`.
    firsts: Vec<u32>,
    /// The next row with the same code for each row, which is a later one, or `NONE`. It is empty if no code occurs twice.
    nexts: Vec<u32>,
    distinct: usize,
    equality: NullEquality,
}

/// The mapping from codes to the slots of a [`Table`].
enum Slots {
    /// The slot is the code's distance from `base`.
    Direct { base: i64 },
    /// The slot is the number of lower codes, counted in a bitmap. Probes in key order read it sequentially.
    Ranked(RankedSet),
    /// The slot is found by linear probing.
    Hashed(HashedSlots),
}

/// The slots of a hash table with linear probing. Their number is a power of two.
struct HashedSlots {
    hasher: RandomState,
    /// The code of each used slot.
    codes: Vec<i64>,
    /// A byte for each slot, in which every code whose search starts there sets one bit. The bytes are a twelfth of the table, so they
    /// reject most absent codes without a cache miss.
    marks: Vec<u8>,
}

impl Table {
    /// Indexes the rows that have these key columns, and adds the index's size to `memory`.
    pub(super) fn new(keys: &[ArrayRef], equality: NullEquality, memory: &MemoryReservation) -> Result<Table> {
        let codes = Codes::of(keys, equality)?;
        let rows = codes.values.len();
        if rows >= NONE as usize {
            return resources_err!("a hash join cannot hold {rows} rows");
        }
        memory.try_grow(rows * size_of::<u32>())?;
        let (mut slots, count) = Slots::new(&codes, memory)?;
        let (mut firsts, mut nexts, mut distinct) = (vec![NONE; count], vec![], 0);
        // Rows are inserted from the last to the first, so that each chain is in input order.
        for (index, block) in codes.values.chunks(INSERTED_ROWS).enumerate().rev() {
            let first = index * INSERTED_ROWS;
            if first.is_multiple_of(CHECKED_ROWS) {
                check_cancelled()?;
            }
            let starts = slots.starts(block, &firsts);
            for at in (0..block.len()).rev() {
                let row = first + at;
                if !codes.is_valid(row) {
                    continue;
                }
                let slot = match &mut slots {
                    Slots::Direct { .. } | Slots::Ranked(_) => starts[at],
                    Slots::Hashed(slots) => slots.insert(starts[at], block[at], &firsts),
                };
                let next = std::mem::replace(&mut firsts[slot], row as u32);
                if next == NONE {
                    distinct += 1;
                    continue;
                }
                if nexts.is_empty() {
                    nexts = vec![NONE; rows];
                }
                nexts[row] = next;
            }
        }
        memory.shrink((rows - nexts.len()) * size_of::<u32>());
        Ok(Table { slots, firsts, nexts, distinct, equality })
    }

    /// Returns the number of distinct codes.
    pub(super) fn distinct(&self) -> usize {
        self.distinct
    }

    /// Whether no two rows have the same code.
    pub(super) fn is_unique(&self) -> bool {
        self.nexts.is_empty()
    }

    /// Returns the first row of each code, ascending.
    pub(super) fn distinct_rows(&self) -> Vec<u32> {
        let mut rows: Vec<u32> = self.firsts.iter().copied().filter(|row| *row != NONE).collect();
        rows.sort_unstable();
        rows
    }

    /// Returns, for each row of the key columns, the first build row with the same code, or `NONE`.
    pub(super) fn look_up(&self, keys: &[ArrayRef]) -> Result<Vec<u32>> {
        let (sought, firsts) = (Codes::of(keys, self.equality)?, self.firsts.as_slice());
        let first = |slot: usize| firsts.get(slot).copied().unwrap_or(NONE);
        let mut found: Vec<u32> = match &self.slots {
            Slots::Direct { base } => sought.values.iter().map(|code| first(distance(*base, *code))).collect(),
            Slots::Ranked(set) => set.ranks(&sought.values).into_iter().map(|rank| first(rank as usize)).collect(),
            Slots::Hashed(slots) => slots.look_up(&sought.values, firsts),
        };
        if let Some(nulls) = &sought.nulls {
            (!nulls.inner()).set_indices().for_each(|row| found[row] = NONE);
        }
        Ok(found)
    }

    /// Returns the next build row with the same code as `row`, or `NONE`.
    pub(super) fn next(&self, row: u32) -> u32 {
        self.nexts.get(row as usize).copied().unwrap_or(NONE)
    }
}

impl Slots {
    /// Chooses the fastest mapping that suits the codes' range and is granted its memory. Also returns the number of slots.
    fn new(codes: &Codes<'_>, memory: &MemoryReservation) -> Result<(Slots, usize)> {
        let (rows, (base, max)) = (codes.values.len(), codes.bounds().unwrap_or_default());
        let numbers = distance(base, max).saturating_add(1);
        if numbers <= DIRECT_NUMBERS_FREE.max(rows * DIRECT_NUMBERS_PER_ROW_MAX) && memory.try_grow(numbers * size_of::<u32>()).is_ok() {
            return Ok((Slots::Direct { base }, numbers));
        }
        if numbers <= rows * RANKED_NUMBERS_PER_ROW_MAX && memory.try_grow(RankedSet::bytes(numbers) + rows * size_of::<u32>()).is_ok() {
            // The arbitrary code of a key with a NULL may get a slot too, which stays free.
            let set = RankedSet::new(base, numbers, &codes.values);
            let count = set.count();
            return Ok((Slots::Ranked(set), count));
        }
        // At least half of the slots stay free, so every search ends, and most end at once.
        let count = (2 * rows).next_power_of_two();
        memory.try_grow(count * (size_of::<i64>() + size_of::<u32>() + size_of::<u8>()))?;
        Ok((Slots::Hashed(HashedSlots { hasher: RandomState::default(), codes: vec![0; count], marks: vec![0; count] }), count))
    }

    /// Returns the slot of each build row's code, or in a hash table the slot at which its search starts. A hash table also marks the
    /// codes, and brings these slots into the cache. The result for a key with a NULL is arbitrary.
    fn starts(&mut self, codes: &[i64], firsts: &[u32]) -> Vec<usize> {
        match self {
            Slots::Direct { base } => {
                let base = *base;
                codes.iter().map(|code| distance(base, *code)).collect()
            }
            Slots::Ranked(set) => set.ranks(codes).into_iter().map(|rank| rank as usize).collect(),
            Slots::Hashed(slots) => {
                let starts: Vec<usize> = codes.iter().map(|code| slots.mark(*code)).collect();
                slots.preload(starts.iter().copied(), firsts);
                starts
            }
        }
    }
}

/// Returns how far a code is above `base`. A lower code wraps around to a distance beyond that of every build row.
#[inline]
fn distance(base: i64, code: i64) -> usize {
    code.wrapping_sub(base) as u64 as usize
}

impl HashedSlots {
    /// Returns the slot at which the search for a code starts, and the code's bit in that slot's mark.
    #[inline]
    fn start(&self, code: i64) -> (usize, u8) {
        let hash = self.hasher.hash_one(code);
        (hash as usize & (self.codes.len() - 1), 1 << (hash >> 61))
    }

    /// Sets a code's bit in its mark, and returns the slot at which its search starts. A needless bit only costs a search.
    #[inline]
    fn mark(&mut self, code: i64) -> usize {
        let (start, mark) = self.start(code);
        self.marks[start] |= mark;
        start
    }

    /// Brings slots into the cache. The cache misses of this loop overlap, whereas searches would wait for them one by one.
    #[inline]
    fn preload(&self, slots: impl Iterator<Item = usize>, firsts: &[u32]) {
        std::hint::black_box(slots.fold(0_i64, |bits, slot| bits | self.codes[slot] | i64::from(firsts[slot])));
    }

    /// Returns the slot of a marked code, searching from `start` on. The caller must then store a row in that slot of `firsts`.
    #[inline]
    fn insert(&mut self, start: usize, code: i64, firsts: &[u32]) -> usize {
        let slot = self.search(start, code, firsts);
        self.codes[slot] = code;
        slot
    }

    /// Returns the first slot from `slot` on that has the code or is free.
    #[inline]
    fn search(&self, mut slot: usize, code: i64, firsts: &[u32]) -> usize {
        while self.codes[slot] != code && firsts[slot] != NONE {
            slot = (slot + 1) & (self.codes.len() - 1);
        }
        slot
    }

    /// Returns the first build row of each sought code, or `NONE`.
    fn look_up(&self, sought: &[i64], firsts: &[u32]) -> Vec<u32> {
        let (mut marked, mut count) = (vec![(0_usize, 0_usize); sought.len()], 0);
        for (row, code) in sought.iter().enumerate() {
            let (start, mark) = self.start(*code);
            marked[count] = (row, start);
            count += usize::from(self.marks[start] & mark != 0);
        }
        let mut found = vec![NONE; sought.len()];
        for rows in marked[..count].chunks(PRELOADED_SLOTS) {
            self.preload(rows.iter().map(|(_, start)| *start), firsts);
            for &(row, start) in rows {
                found[row] = firsts[self.search(start, sought[row], firsts)];
            }
        }
        found
    }
}
