//! The stable order of normalized keys. Rows are sorted by a word of their keys, and each run of ties by the next word in which it differs.

use std::ops::Range;

use datafusion::common::Result;

use super::check_cancelled;
use super::keys::Keys;

/// A sort entry. From the high bits to the low: a word of the row's key, the number of the row's chunk, and the row's number in that chunk.
pub(super) type Entry = u128;

const WORD_BYTES: usize = 12;
const POSITION_BITS: u32 = 32;
/// The most rows in one chunk of sort keys. A batch of the usual size is one chunk.
pub(super) const PIECE_ROWS_MAX: usize = 8192;
/// The most chunks of keys that a sort entry can address.
pub(super) const PIECES_MAX: usize = (1 << POSITION_BITS) / PIECE_ROWS_MAX;
/// The most entries passed to the standard library's sort, which cannot be cancelled. They take some tens of milliseconds and 8 MiB of
/// scratch space.
pub(super) const SORTED_AT_ONCE_MAX: usize = 1 << 19;
/// The number of entries, a few milliseconds of work, after which the sorter checks for cancellation and yields if it is between two tasks.
const STEP_ENTRIES: usize = 1 << 18;
/// The shortest common key prefix that is worth the pass that finds it.
const SKIPPED_BYTES_MIN: usize = 4;
/// The number of entries sampled to choose a pivot near the median.
const SAMPLES: usize = 63;
/// The fewest entries that are sorted by counting. For fewer, a pass over 256 counters costs more than it saves.
const COUNTED_ENTRIES_MIN: usize = 1024;
/// The most bytes in which the words of entries may differ for them to be sorted by counting, which takes a pass for each such byte.
const COUNTED_BYTES_MAX: usize = 5;

/// Returns the chunk of a sort entry's row, and the row's number in that chunk.
#[inline]
pub(super) fn position(entry: Entry) -> (usize, usize) {
    let number = entry as u32 as usize;
    (number / PIECE_ROWS_MAX, number % PIECE_ROWS_MAX)
}

#[inline]
fn word(entry: Entry) -> u128 {
    entry >> POSITION_BITS
}

/// The next step for a range of sort entries.
enum Task {
    /// A sort step that loads the next bytes of the keys of entries that are in input order and agree in their first `depth` bytes, and
    /// sorts by them.
    Refine { depth: usize },
    /// A pending step that sorts a range of unordered entries by the key bytes that are loaded into them.
    Sort,
    /// A sort step that finds the runs of ties among entries sorted up to key byte `depth`. Each run must then be sorted by later bytes.
    FindTies { depth: usize },
}

pub(super) struct Sorter {
    pieces: Vec<Keys>,
    entries: Vec<Entry>,
    /// The stack of pending sort steps. The last runs next.
    tasks: Vec<(Task, Range<usize>)>,
    at_once_max: usize,
}

impl Sorter {
    /// Creates a sorter for the encoded keys. A range of more than `at_once_max` entries, which must be at least two, is partitioned before
    /// it is sorted.
    pub(super) fn new(pieces: Vec<Keys>, at_once_max: usize) -> Result<Sorter> {
        let mut entries = Vec::with_capacity(pieces.iter().map(Keys::rows).sum());
        for (piece, keys) in pieces.iter().enumerate() {
            check_cancelled()?;
            for row in 0..keys.rows() {
                entries.push((piece * PIECE_ROWS_MAX + row) as Entry);
            }
        }
        let tasks = if entries.len() > 1 { vec![(Task::Refine { depth: 0 }, 0..entries.len())] } else { vec![] };
        Ok(Sorter { pieces, entries, tasks, at_once_max })
    }

    /// Does a bounded amount of sorting, and returns whether the entries are sorted.
    pub(super) fn advance(&mut self) -> Result<bool> {
        check_cancelled()?;
        let mut passed = 0;
        while passed < STEP_ENTRIES
            && let Some((task, range)) = self.tasks.pop()
        {
            passed += if matches!(task, Task::FindTies { .. }) { 1 } else { range.len() };
            match task {
                Task::Refine { depth } => self.refine(range, depth)?,
                Task::Sort if range.len() > self.at_once_max => self.partition(range)?,
                Task::Sort => self.entries[range].sort_unstable(),
                Task::FindTies { depth } => self.find_ties(range, depth),
            }
        }
        Ok(self.tasks.is_empty())
    }

    pub(super) fn into_entries(self) -> Vec<Entry> {
        self.entries
    }

    #[inline]
    fn key(&self, entry: Entry) -> &[u8] {
        let (piece, row) = position(entry);
        self.pieces[piece].get(row)
    }

    fn refine(&mut self, range: Range<usize>, depth: usize) -> Result<()> {
        let Some(depth) = self.skip_common(&self.entries[range.clone()], depth)? else { return Ok(()) };
        let (mut previous, mut is_sorted) = (0, true);
        for (at, entry) in self.entries[range.clone()].iter_mut().enumerate() {
            check_at(at)?;
            let (piece, row) = position(*entry);
            *entry = self.pieces[piece].word(row, depth, WORD_BYTES) | Entry::from(*entry as u32);
            is_sorted &= previous <= *entry;
            previous = *entry;
        }
        self.tasks.push((Task::FindTies { depth: depth + WORD_BYTES }, range.clone()));
        if !is_sorted && range.len() > self.at_once_max {
            self.tasks.push((Task::Sort, range));
        } else if !is_sorted {
            sort_by_words(&mut self.entries[range]);
        }
        Ok(())
    }

    /// Skips the bytes from `depth` on that all the entries' keys share, and returns the new depth. Returns `None` if the keys end there:
    /// no key is a prefix of another, so they are equal.
    fn skip_common(&self, entries: &[Entry], depth: usize) -> Result<Option<usize>> {
        let first = self.key(entries[0]);
        if first.len() <= depth {
            return Ok(None);
        }
        let mut common = &first[depth..];
        for (at, entry) in entries[1..].iter().enumerate() {
            check_at(at)?;
            let other = &self.key(*entry)[depth..];
            if !other.starts_with(common) {
                let mut length = 0;
                while common[length] == other[length] {
                    length += 1;
                }
                common = &common[..length];
            }
            if common.len() < SKIPPED_BYTES_MIN {
                return Ok(Some(depth));
            }
        }
        Ok(Some(depth + common.len()).filter(|depth| *depth < first.len()))
    }

    /// Partitions a range around a sampled pivot, as in quicksort. No two entries are equal, so neither side is empty.
    fn partition(&mut self, range: Range<usize>) -> Result<()> {
        let entries = &mut self.entries[range.clone()];
        let mut samples: Vec<Entry> = entries.iter().step_by(entries.len().div_ceil(SAMPLES)).copied().collect();
        samples.sort_unstable();
        let (pivot, mut less) = (samples[samples.len() / 2], 0);
        for at in 0..entries.len() {
            check_at(at)?;
            let is_less = entries[at] < pivot;
            entries.swap(at, less);
            less += usize::from(is_less);
        }
        self.tasks.push((Task::Sort, range.start + less..range.end));
        self.tasks.push((Task::Sort, range.start..range.start + less));
        Ok(())
    }

    /// Schedules the first run of tied sort entries in a range to be sorted by later key bytes. Only one run is found at a time, so that
    /// few tasks are pending.
    fn find_ties(&mut self, range: Range<usize>, depth: usize) {
        let (entries, mut end) = (&self.entries[..range.end], range.start + 1);
        while end < entries.len() && word(entries[end - 1]) != word(entries[end]) {
            end += 1;
        }
        let start = end - 1;
        while end < entries.len() && word(entries[start]) == word(entries[end]) {
            end += 1;
        }
        if end - start > 1 {
            self.tasks.push((Task::FindTies { depth }, end..range.end));
            self.tasks.push((Task::Refine { depth }, start..end));
        }
    }
}

/// Sorts entries by their words, and keeps the order of ties. Words that differ in few bytes, as those of integers and dates do, are sorted
/// by one such byte after another, from the lowest (a radix sort).
fn sort_by_words(entries: &mut [Entry]) {
    let bytes = if entries.len() < COUNTED_ENTRIES_MIN { vec![] } else { differing_bytes(entries) };
    if bytes.is_empty() || bytes.len() > COUNTED_BYTES_MAX {
        // A stable sort by the words alone takes few passes where few words differ.
        entries.sort_by_key(|entry| word(*entry));
        return;
    }
    let mut scratch = entries.to_vec();
    // The passes alternate between the two copies, and the last one must write to `entries`.
    let (mut from, mut to) = (entries, scratch.as_mut_slice());
    if !bytes.len().is_multiple_of(2) {
        std::mem::swap(&mut from, &mut to);
    }
    for at in bytes {
        sort_by_byte(from, to, at);
        std::mem::swap(&mut from, &mut to);
    }
}

/// Returns the positions of the bytes in which the entries' words differ, from the least significant on.
fn differing_bytes(entries: &[Entry]) -> Vec<usize> {
    let first = entries[0];
    let differing = entries.iter().fold(0_u128, |bits, entry| bits | (*entry ^ first)).to_le_bytes();
    (size_of::<Entry>() - WORD_BYTES..size_of::<Entry>()).filter(|at| differing[*at] != 0).collect()
}

/// Copies entries in the order of one of their bytes, and keeps the order of ties.
fn sort_by_byte(from: &[Entry], to: &mut [Entry], at: usize) {
    let byte = |entry: Entry| usize::from((entry >> (8 * at)) as u8);
    let (mut next, mut start) = ([0_usize; 256], 0_usize);
    for entry in from {
        next[byte(*entry)] += 1;
    }
    for count in &mut next {
        (*count, start) = (start, start + *count);
    }
    for entry in from {
        let place = &mut next[byte(*entry)];
        to[*place] = *entry;
        *place += 1;
    }
}

#[inline]
fn check_at(at: usize) -> Result<()> {
    if (at + 1).is_multiple_of(STEP_ENTRIES) { check_cancelled() } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_sorted_by_any_number_of_bytes_with_ties_in_input_order() {
        for mask in [0xff_u128, 0x0300_0001, (0xff << 88) | 0x0101, 0x0101_0101_0100, 0x0101_0101_0101] {
            let entry = |row: u128| ((row.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835) & mask) << POSITION_BITS) | row;
            let mut entries: Vec<Entry> = (0..3000).map(entry).collect();
            let mut expected = entries.clone();
            expected.sort_unstable();
            sort_by_words(&mut entries);
            assert_eq!(entries, expected, "{mask:x}");
        }
    }
}
