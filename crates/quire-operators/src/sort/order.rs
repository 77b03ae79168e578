//! The stable order of normalized keys. Rows are sorted by a word of their keys, and each run of ties by the next word in which it differs.

use std::ops::Range;

use datafusion::common::Result;

use super::check_cancelled;
use super::keys::Keys;

/// From the high bits to the low ones: a word of a row's key, the number of the row's piece, and the row's number in that piece.
pub(super) type Entry = u128;

const WORD_BYTES: usize = 12;
const POSITION_BITS: u32 = 32;
/// A batch of the usual size is one piece.
pub(super) const PIECE_ROWS_MAX: usize = 8192;
/// An entry can number so many pieces.
pub(super) const PIECES_MAX: usize = (1 << POSITION_BITS) / PIECE_ROWS_MAX;
/// The standard library's sort cannot be cancelled. For so many entries it takes some tens of milliseconds, and 8 MiB of scratch space.
pub(super) const SORTED_AT_ONCE_MAX: usize = 1 << 19;
/// A pass over so many entries takes some milliseconds. The sorter then checks for cancellation, and pauses if it is between two tasks.
const STEP_ENTRIES: usize = 1 << 18;
/// A shorter common prefix is not worth the pass that finds it.
const SKIPPED_BYTES_MIN: usize = 4;
/// The median of so many entries is near the median of all.
const SAMPLES: usize = 63;

/// The piece of an entry's row, and the row's number in it.
#[inline]
pub(super) fn position(entry: Entry) -> (usize, usize) {
    let number = entry as u32 as usize;
    (number / PIECE_ROWS_MAX, number % PIECE_ROWS_MAX)
}

#[inline]
fn word(entry: Entry) -> u128 {
    entry >> POSITION_BITS
}

/// What remains to be done with a range of entries.
enum Task {
    /// The entries are in input order and their keys agree in `depth` bytes. They need their next words, and a sort by these.
    Refine { depth: usize },
    /// The entries have their words and are in any order.
    Sort,
    /// The entries are sorted by words that end at `depth`. Each run of equal words needs refining.
    FindTies { depth: usize },
}

pub(super) struct Sorter {
    pieces: Vec<Keys>,
    entries: Vec<Entry>,
    /// The last task is the next.
    tasks: Vec<(Task, Range<usize>)>,
    at_once_max: usize,
}

impl Sorter {
    /// A range of more than `at_once_max` entries, which is at least two, is partitioned before it is sorted.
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

    /// Does some of the work, and tells whether the entries are sorted.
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
            // A stable sort by the words alone takes few passes where few words differ.
            self.entries[range].sort_by_key(|entry| word(*entry));
        }
        Ok(())
    }

    /// A depth, `depth` or more, up to which all keys agree. `None` if that is their end: no key continues another, so they are equal.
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

    /// A step of quicksort. No two entries are equal, so neither side is empty.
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

    /// Finds the first run only, so that few tasks wait.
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

#[inline]
fn check_at(at: usize) -> Result<()> {
    if (at + 1).is_multiple_of(STEP_ENTRIES) { check_cancelled() } else { Ok(()) }
}
