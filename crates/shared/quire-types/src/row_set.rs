//! A set of row ids that is cheap to clone.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use arrow::buffer::{BooleanBuffer, Buffer};
use imbl::OrdMap;
use roaring::RoaringBitmap;

use crate::RowId;
use crate::row_bitmaps::{CHUNK_BITS, by_chunks, put};

const CHUNK_MASK: u64 = (1 << CHUNK_BITS) - 1;
/// The number of row ids above which a chunk of a row id set caches a plain bit array for bulk lookups.
const DENSE_ABOVE: u64 = 256;
/// The number of single-row lookups in a chunk of a row id set before its cached bit array is built. A commit looks up one or two rows and
/// then changes the chunk.
const LOOKS_MAX: u32 = 64;
/// The maximum number of row ids that are inserted into a chunk of a row id set one by one. For more ids a merge is faster.
const INSERTED_MAX: u64 = 16;
/// The most row ids that a chunk of a row id set notes beside an outdated bit array. Each commit that changes the chunk copies them.
const ADDED_MAX: usize = 64;
/// The number of chunks whose bit arrays a bulk lookup keeps at hand. They cover 16 million consecutive row ids.
const CHUNKS_AT_HAND: usize = 256;

/// The bit array of a chunk without row ids.
static NO_WORDS: [u64; (1 << CHUNK_BITS) / 64] = [0; (1 << CHUNK_BITS) / 64];

/// A set of row ids. A clone shares everything; a change afterwards copies one chunk (8 KiB at most) and a path of a shallow tree.
///
/// Every commit that deletes a row makes a new version of its table's delete set while readers hold older ones, so the cost of
/// a version must not grow with the set. It is a roaring bitmap whose containers hang in a persistent map.
#[derive(Clone, Default)]
pub struct RowSet {
    /// The id of a set that has only ever had one. Most commits delete one row of a table, and such a set rarely needs its chunk.
    only: Option<RowId>,
    /// The set's chunks. They are built from `only` when they are first needed.
    chunks: OnceLock<Chunks>,
    len: u64,
}

/// The non-empty chunks of a set, keyed by the high bits of their ids.
type Chunks = OrdMap<u64, Arc<Chunk>>;

/// The low bits of the row ids that share the same high bits.
#[derive(Default)]
struct Chunk {
    ids: RoaringBitmap,
    /// A lazily built bit array over all possible ids of the chunk, cached for repeated scans.
    words: OnceLock<Arc<[u64]>>,
    /// The bit array from before the last few insertions, from which the next one is built much faster than from `ids`.
    outdated: Option<OutdatedWords>,
    /// The number of lookups in this chunk of row ids that were made before it had a cached bit array.
    looks: AtomicU32,
}

/// An earlier bit array of a chunk, with the ids that were inserted since.
#[derive(Clone)]
struct OutdatedWords {
    words: Arc<[u64]>,
    added: Vec<u32>,
}

impl From<Arc<[u64]>> for OutdatedWords {
    fn from(words: Arc<[u64]>) -> OutdatedWords {
        OutdatedWords { words, added: vec![] }
    }
}

impl From<RoaringBitmap> for Chunk {
    fn from(ids: RoaringBitmap) -> Chunk {
        Chunk { ids, words: OnceLock::new(), outdated: None, looks: AtomicU32::new(0) }
    }
}

/// A chunk is cloned in order to be changed, so the clone has the cached bit array only as an outdated one.
impl Clone for Chunk {
    fn clone(&self) -> Chunk {
        let outdated = self.words.get().cloned().map(OutdatedWords::from).or_else(|| self.outdated.clone());
        Chunk { outdated, ..Chunk::from(self.ids.clone()) }
    }
}

impl PartialEq for Chunk {
    fn eq(&self, other: &Chunk) -> bool {
        self.ids == other.ids
    }
}

impl Chunk {
    fn forget_words(&mut self) {
        (self.words, self.outdated, self.looks) = Default::default();
    }

    fn insert(&mut self, low: u32) -> bool {
        let outdated = self.words.take().map(OutdatedWords::from).or_else(|| self.outdated.take());
        self.forget_words();
        self.outdated = outdated.filter(|outdated| outdated.added.len() < ADDED_MAX);
        if let Some(outdated) = &mut self.outdated {
            outdated.added.push(low);
        }
        self.ids.insert(low)
    }

    fn contains(&self, low: u32) -> bool {
        let is_worth_words = || self.ids.len() > DENSE_ABOVE && self.looks.fetch_add(1, Ordering::Relaxed) >= LOOKS_MAX;
        match self.words.get().is_some() || is_worth_words() {
            true => self.words()[low as usize / 64] >> (low % 64) & 1 == 1,
            false => self.ids.contains(low),
        }
    }

    fn words(&self) -> &[u64] {
        self.words.get_or_init(|| {
            let mut words: Vec<u64> = self.outdated.as_ref().map_or_else(|| NO_WORDS.to_vec(), |outdated| outdated.words.to_vec());
            let set = |low: u32| words[low as usize / 64] |= 1 << (low % 64);
            match &self.outdated {
                Some(outdated) => outdated.added.iter().copied().for_each(set),
                None => self.ids.iter().for_each(set),
            }
            Arc::from(words)
        })
    }

    /// Sets the bit in `words` of each id of the chunk in `from..to`, and perhaps of later ids in the last word. The id `from`, a multiple
    /// of 64, corresponds to the first bit.
    fn mark(&self, from: usize, to: usize, words: &mut [u64]) {
        if self.ids.len() <= DENSE_ABOVE {
            for low in self.ids.range(from as u32..to as u32) {
                words[(low as usize - from) / 64] |= 1 << (low % 64);
            }
            return;
        }
        let own = &self.words()[from / 64..to.div_ceil(64)];
        words[..own.len()].copy_from_slice(own);
    }
}

#[inline]
fn split(row: u64) -> (u64, u32) {
    (row >> CHUNK_BITS, (row & CHUNK_MASK) as u32)
}

/// Splits row ids into runs that share their high bits, and so lie in the same chunk of the set. Yields each run with the chunk's number.
fn together(rows: &[RowId]) -> impl Iterator<Item = (u64, &[RowId])> {
    rows.chunk_by(|a, b| split(a.0).0 == split(b.0).0).map(|rows| (split(rows[0].0).0, rows))
}

impl RowSet {
    #[inline]
    fn map(&self) -> &Chunks {
        self.chunks.get_or_init(|| match self.only.map(|row| split(row.0)) {
            Some((number, low)) => OrdMap::unit(number, Arc::new(RoaringBitmap::from([low]).into())),
            None => OrdMap::new(),
        })
    }

    /// Returns the chunks and the length, which the caller changes together.
    fn parts_mut(&mut self) -> (&mut Chunks, &mut u64) {
        self.map();
        self.only = None;
        (self.chunks.get_mut().expect("the chunks were just built"), &mut self.len)
    }

    /// Returns the number of row ids in the set.
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the only row id, if the set has exactly one.
    pub fn single(&self) -> Option<RowId> {
        self.only.or_else(|| if self.len == 1 { self.iter().next() } else { None })
    }

    /// True when the id is in the set.
    pub fn contains(&self, row: RowId) -> bool {
        if let Some(only) = self.only {
            return only == row;
        }
        let (chunk, low) = split(row.0);
        self.map().get(&chunk).is_some_and(|chunk| chunk.ids.contains(low))
    }

    /// The first of these ids that is in the set.
    pub fn first_among(&self, rows: &[RowId]) -> Option<RowId> {
        together(rows).find_map(|(number, rows)| {
            let chunk = self.map().get(&number)?;
            rows.iter().copied().find(|row| chunk.contains(split(row.0).1))
        })
    }

    /// The smallest id that is in both sets.
    pub fn first_common(&self, other: &RowSet) -> Option<RowId> {
        let (few, many) = if self.map().len() <= other.map().len() { (self, other) } else { (other, self) };
        few.map().iter().find_map(|(number, chunk)| {
            let low = (&chunk.ids & &many.map().get(number)?.ids).min()?;
            Some(RowId((*number << CHUNK_BITS) | u64::from(low)))
        })
    }

    /// Returns an upper bound of the set's memory in 8-byte words: one word per id, or one bit per possible id in a dense chunk.
    pub fn words(&self) -> u64 {
        if self.len <= 1 {
            return self.len;
        }
        self.map().values().map(|chunk| chunk.ids.len().min((1 << CHUNK_BITS) / 64)).sum()
    }

    /// Inserts a row id. Returns false if the id was already in the set.
    pub fn insert(&mut self, row: RowId) -> bool {
        if self.is_empty() {
            *self = RowSet { only: Some(row), chunks: OnceLock::new(), len: 1 };
            return true;
        }
        let ((chunks, len), (chunk, low)) = (self.parts_mut(), split(row.0));
        let new = Arc::make_mut(chunks.entry(chunk).or_default()).insert(low);
        *len += u64::from(new);
        new
    }

    /// True when every id of `other` is in this set too.
    pub fn is_superset(&self, other: &RowSet) -> bool {
        other.map().iter().all(|(number, chunk)| self.map().get(number).is_some_and(|own| own.ids.is_superset(&chunk.ids)))
    }

    /// Inserts every id of `other`.
    pub fn add(&mut self, other: &RowSet) {
        if let Some(row) = other.only {
            self.insert(row);
            return;
        }
        for (number, chunk) in other.map() {
            let (chunks, len) = self.parts_mut();
            match chunks.get_mut(number) {
                None => {
                    chunks.insert(*number, chunk.clone());
                    *len += chunk.ids.len();
                }
                // Commits that are applied together copy a chunk only once.
                Some(own) if chunk.ids.len() <= INSERTED_MAX => {
                    let own = Arc::make_mut(own);
                    *len += chunk.ids.iter().filter(|low| own.insert(*low)).count() as u64;
                }
                Some(own) => {
                    let both = &own.ids | &chunk.ids;
                    *len += both.len() - own.ids.len();
                    *own = Arc::new(both.into());
                }
            }
        }
    }

    /// Removes every id of `other` that is in the set.
    pub fn remove(&mut self, other: &RowSet) {
        for (number, chunk) in other.map() {
            let (chunks, len) = self.parts_mut();
            let Some(own) = chunks.get(number) else { continue };
            let left = &own.ids - &chunk.ids;
            *len -= own.ids.len() - left.len();
            if left.is_empty() {
                chunks.remove(number);
            } else {
                chunks.insert(*number, Arc::new(left.into()));
            }
        }
    }

    /// How many ids are within the range.
    pub fn count_in(&self, rows: RangeInclusive<RowId>) -> u64 {
        let (first, last) = (split(rows.start().0), split(rows.end().0));
        if first.0 > last.0 {
            return 0;
        }
        let within = |chunk: u64, bits: &RoaringBitmap| {
            let from = if chunk == first.0 { first.1 } else { 0 };
            let to = if chunk == last.0 { last.1 } else { CHUNK_MASK as u32 };
            if from == 0 && u64::from(to) == CHUNK_MASK { bits.len() } else { bits.range_cardinality(from..=to) }
        };
        self.map().range(first.0..=last.0).map(|(number, chunk)| within(*number, &chunk.ids)).sum()
    }

    /// True when any id is within the range.
    pub fn any_in(&self, rows: RangeInclusive<RowId>) -> bool {
        self.iter_from(*rows.start()).next().is_some_and(|first| first <= *rows.end())
    }

    /// The ids, ascending.
    pub fn iter(&self) -> impl Iterator<Item = RowId> + '_ {
        self.iter_from(RowId(0))
    }

    /// Iterates over the ids from `row` on, ascending.
    pub fn iter_from(&self, row: RowId) -> impl Iterator<Item = RowId> + '_ {
        let (first, low) = split(row.0);
        let chunks = self.chunks.get().filter(|_| self.only.is_none()).map(|chunks| chunks.range(first..));
        let of_chunks = chunks.into_iter().flatten().flat_map(move |(number, chunk)| {
            let from = if *number == first { low } else { 0 };
            chunk.ids.range(from..).map(move |low| RowId((*number << CHUNK_BITS) | u64::from(low)))
        });
        self.only.filter(|only| *only >= row).into_iter().chain(of_chunks)
    }

    /// Returns a mask over `rows` consecutive ids from `first`, true for the ids not in the set. `None` if no chunk of the set overlaps the
    /// range.
    pub fn absent(&self, first: RowId, rows: usize) -> Option<BooleanBuffer> {
        let end = first.0.saturating_add(rows as u64);
        let (from, to) = (split(first.0).0, split(end.saturating_sub(1)).0);
        let mut chunks = self.map().range(from..=to).filter(|_| rows > 0).peekable();
        chunks.peek()?;
        // Whole words are copied from the chunks, and then shifted in one pass.
        let shift = first.0 % 64;
        let (start, mut present) = (first.0 - shift, vec![0_u64; rows.div_ceil(64) + 1]);
        for (number, chunk) in chunks {
            let base = *number << CHUNK_BITS;
            let (from, to) = (base.max(start), end.min(base.saturating_add(1 << CHUNK_BITS)));
            chunk.mark((from - base) as usize, (to - base) as usize, &mut present[(from - start) as usize / 64..]);
        }
        let pairs = present.iter().zip(&present[1..]);
        let absent: Vec<u64> = pairs.map(|(low, high)| !((*low >> shift) | ((*high << 1) << (63 - shift)))).collect();
        Some(BooleanBuffer::new(Buffer::from_vec(absent), 0, rows))
    }

    /// Returns a mask that is true for those of `ids` that are not in the set. It builds the bit array of each chunk that it meets, so
    /// [`RowSet::absent_of`] is faster for a few ids.
    pub fn absent_among(&self, ids: &[i64]) -> BooleanBuffer {
        let mut at_hand = [(u64::MAX, NO_WORDS.as_slice()); CHUNKS_AT_HAND];
        let mut absent: Vec<u64> = Vec::with_capacity(ids.len().div_ceil(64));
        for part in ids.chunks(64) {
            let mut present = 0_u64;
            for id in part.iter().rev() {
                let (number, low) = split(*id as u64);
                let (known, words) = &mut at_hand[number as usize % CHUNKS_AT_HAND];
                if *known != number {
                    (*known, *words) = (number, self.map().get(&number).map_or(NO_WORDS.as_slice(), |chunk| chunk.words()));
                }
                present = (present << 1) | ((words[low as usize / 64] >> (low % 64)) & 1);
            }
            absent.push(!present);
        }
        BooleanBuffer::new(Buffer::from_vec(absent), 0, ids.len())
    }

    /// Returns for each of `ids` whether it is absent from the set.
    pub fn absent_of<'a>(&'a self, ids: &'a [i64]) -> impl Iterator<Item = bool> + 'a {
        // Ids that were assigned together are adjacent, so cache the last chunk.
        let mut last: (u64, Option<&Arc<Chunk>>) = (u64::MAX, None);
        ids.iter().map(move |id| {
            let (number, low) = split(*id as u64);
            if number != last.0 {
                last = (number, self.map().get(&number));
            }
            last.1.is_none_or(|chunk| !chunk.contains(low))
        })
    }

    /// Returns the numbers of the set's non-empty chunks, each a range of 65,536 row ids. A delete set is persisted chunk by chunk.
    pub fn chunks(&self) -> impl Iterator<Item = u64> + '_ {
        let numbers = self.only.is_none().then(|| self.map().keys().copied());
        self.only.map(|row| split(row.0).0).into_iter().chain(numbers.into_iter().flatten())
    }

    /// Returns the ids in one chunk (a range of 65,536 row ids) as a separate set, which may be empty.
    pub fn chunk(&self, chunk: u64) -> RowSet {
        match self.map().get(&chunk) {
            Some(found) => RowSet { only: None, chunks: OnceLock::from(OrdMap::unit(chunk, found.clone())), len: found.ids.len() },
            None => RowSet::default(),
        }
    }
}

impl PartialEq for RowSet {
    fn eq(&self, other: &RowSet) -> bool {
        self.map() == other.map()
    }
}

impl Extend<RowId> for RowSet {
    fn extend<I: IntoIterator<Item = RowId>>(&mut self, rows: I) {
        let mut rows = rows.into_iter();
        let Some(first) = rows.next() else { return };
        self.insert(first);
        by_chunks(rows, |number, lows| {
            let (chunks, len) = self.parts_mut();
            let chunk = Arc::make_mut(chunks.entry(number).or_default());
            let before = chunk.ids.len();
            chunk.forget_words();
            put(&mut chunk.ids, 0, lows);
            *len += chunk.ids.len() - before;
        });
    }
}

impl FromIterator<RowId> for RowSet {
    fn from_iter<I: IntoIterator<Item = RowId>>(rows: I) -> Self {
        let mut set = RowSet::default();
        set.extend(rows);
        set
    }
}

impl fmt::Debug for RowSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 16;
        let mut set = f.debug_set();
        set.entries(self.iter().take(SHOWN).map(|row| row.0));
        if self.len > SHOWN as u64 { set.finish_non_exhaustive() } else { set.finish() }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Generates sets of row ids near the borders of the bitmap's 65,536-id chunks, and near 2^32. Many have a single id.
    fn any_rows() -> impl Strategy<Value = BTreeSet<u64>> {
        let row = || prop_oneof![0..8u64, 65_530..65_546u64, 131_070..131_074u64, (1 << 32) - 3..(1 << 32) + 3u64];
        prop_oneof![prop::collection::btree_set(row(), 0..3), prop::collection::btree_set(row(), 0..24)]
    }

    fn set(rows: &BTreeSet<u64>) -> RowSet {
        rows.iter().map(|row| RowId(*row)).collect()
    }

    proptest! {
        /// The bit arrays are right after any number of insertions between two scans, whether or not a reader holds the earlier version.
        #[test]
        fn bit_arrays_follow_insertions(steps in prop::collection::vec((prop::collection::vec(0..2_000u64, 0..100), any::<bool>()), 1..8)) {
            let ids: Vec<i64> = (0..2_000).collect();
            let (mut set, mut versions) = (RowSet::default(), Vec::<RowSet>::new());
            for (rows, is_held) in steps {
                for row in rows {
                    set.insert(RowId(row));
                    versions.extend(is_held.then(|| set.clone()));
                }
                for version in versions.iter().take(3).chain([&set]) {
                    prop_assert!(version.absent_among(&ids).iter().eq((0..2_000).map(|id| !version.contains(RowId(id)))));
                }
            }
        }

        #[test]
        fn absent_are_the_others(
            // Few in a chunk and many.
            (start, step, count) in (0..200_000u64, 1..2_000u64, 0..2_000usize),
            first in prop_oneof![0..300_000u64, Just(u64::MAX - 10)],
            rows in 0..140_000usize,
        ) {
            let set: RowSet = (start..).step_by(step as usize).take(count).map(RowId).collect();
            let ids: Vec<u64> = (first..first.saturating_add(rows as u64)).collect();
            let expected: Vec<bool> = ids.iter().map(|id| !set.contains(RowId(*id))).collect();
            let absent = set.absent(RowId(first), ids.len());
            prop_assert!(absent.is_some() || !expected.contains(&false));
            prop_assert!(absent.is_none_or(|absent| absent == BooleanBuffer::from(expected)));
            // A change is seen by those who ask after it, and by no others.
            let (mut changed, id) = (set.clone(), RowId(start + 1));
            changed.insert(id);
            prop_assert_eq!(changed.absent(id, 1), Some(BooleanBuffer::new_unset(1)));
            prop_assert_eq!(set.absent_of(&[id.0 as i64]).collect::<Vec<_>>(), [!set.contains(id)]);
        }

        #[test]
        fn it_is_a_set(a in any_rows(), b in any_rows(), from in 0..140_000u64, to in 0..140_000u64) {
            let (one, two) = (set(&a), set(&b));
            prop_assert_eq!(one.iter().map(|r| r.0).collect::<BTreeSet<_>>(), a.clone());
            prop_assert_eq!(one.len(), a.len() as u64);
            prop_assert_eq!(one.single().map(|r| r.0), a.first().copied().filter(|_| a.len() == 1));
            prop_assert!(b.iter().all(|row| one.contains(RowId(*row)) == a.contains(row)));
            let mut both = one.clone();
            both.add(&two);
            prop_assert_eq!(&both, &set(&a.union(&b).copied().collect()));
            let mut left = one.clone();
            left.remove(&two);
            prop_assert_eq!(&left, &set(&a.difference(&b).copied().collect()));
            prop_assert_eq!(one.is_superset(&two), b.is_subset(&a));
            prop_assert!(both.is_superset(&one) && both.is_superset(&two));
            let within = a.iter().filter(|r| (from..=to).contains(*r)).count() as u64;
            prop_assert_eq!(one.count_in(RowId(from)..=RowId(to)), within);
            prop_assert_eq!(one.any_in(RowId(from)..=RowId(to)), within > 0);
            let rest: Vec<u64> = one.iter_from(RowId(from)).map(|r| r.0).collect();
            prop_assert_eq!(rest, a.iter().copied().filter(|r| *r >= from).collect::<Vec<_>>());
            let mut parts = RowSet::default();
            one.chunks().for_each(|chunk| parts.add(&one.chunk(chunk)));
            prop_assert_eq!(&parts, &one);
            let asked: Vec<i64> = (from..to).chain(b.iter().copied()).map(|row| row as i64).collect();
            prop_assert!(one.absent_of(&asked).zip(&asked).all(|(absent, id)| absent != a.contains(&(*id as u64))));
            prop_assert!(one.absent_among(&asked).iter().eq(one.absent_of(&asked)));
            let of_b: Vec<RowId> = b.iter().map(|row| RowId(*row)).collect();
            prop_assert_eq!(one.first_among(&of_b).map(|row| row.0), a.intersection(&b).next().copied());
            prop_assert_eq!(one.iter().map(|r| r.0).collect::<BTreeSet<_>>(), a, "the original stayed as it was");
        }
    }
}
