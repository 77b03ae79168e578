//! Runs of terms (GIN). The positions of a term's rows are written as the gaps between them, in seven bits to a byte.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use arrow::buffer::Buffer;
use foldhash::fast::RandomState;

use super::block::{Block, TERMS};
use super::key::{Keys, cut};
use super::reader::all_leaves;
use super::writer::{RunWriter, is_full_leaf};

/// The maximum number of row positions in one entry of a posting list. A term with more has several entries, so that leaves keep their
/// usual size.
const ENTRY_POSITIONS_MAX: usize = 256;
/// The maximum number of terms in an inverted index builder's hash table, at about 100 bytes each. A full table becomes a sorted run, and
/// all such runs are merged at the end.
const OPEN_TERMS_MAX: usize = 200_000;

/// Decodes the row positions of a delta-encoded posting list.
#[inline]
pub(super) fn read(list: &[u8]) -> impl Iterator<Item = u32> {
    let (mut bytes, mut position) = (list.iter(), 0_u32);
    std::iter::from_fn(move || {
        for shift in [0, 7, 14, 21, 28] {
            let byte = *bytes.next()?;
            position = position.wrapping_add(u32::from(byte & 0x7F) << shift);
            if byte < 0x80 {
                break;
            }
        }
        Some(position)
    })
}

#[derive(Default)]
struct List {
    bytes: Vec<u8>,
    last: u32,
}

impl List {
    fn of(positions: &[u32]) -> List {
        let mut list = List::default();
        positions.iter().for_each(|position| list.push(*position));
        list
    }

    /// Appends a row position to the posting list. A position below the previous one takes five bytes.
    #[inline]
    fn push(&mut self, position: u32) {
        let mut gap = position.wrapping_sub(std::mem::replace(&mut self.last, position));
        if gap == 0 && !self.bytes.is_empty() {
            return;
        }
        while gap >= 0x80 {
            self.bytes.push(gap as u8 | 0x80);
            gap >>= 7;
        }
        self.bytes.push(gap as u8);
    }
}

/// Accumulates the posting lists of terms for a segment's inverted index.
#[derive(Default)]
pub(super) struct Postings {
    open: HashMap<Box<[u8]>, List, RandomState>,
    runs: Vec<Buffer>,
}

impl Postings {
    pub(super) fn push(&mut self, term: &[u8], positions: &[u32]) {
        if let Some(list) = self.open.get_mut(cut(term)) {
            return positions.iter().for_each(|position| list.push(*position));
        }
        if self.open.len() == OPEN_TERMS_MAX {
            self.close();
        }
        self.open.insert(cut(term).into(), List::of(positions));
    }

    fn close(&mut self) {
        let mut terms: Vec<_> = self.open.drain().collect();
        terms.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        let (mut writer, mut positions) = (TermWriter::new(), vec![]);
        for (term, list) in terms {
            positions.extend(read(&list.bytes));
            writer.term(&term, &mut positions);
        }
        self.runs.push(writer.finish());
    }

    pub(super) fn finish(mut self) -> Buffer {
        self.close();
        if let [only] = self.runs.as_slice() { only.clone() } else { merged(&self.runs) }
    }
}

fn merged(runs: &[Buffer]) -> Buffer {
    let runs: Vec<Vec<Block>> = runs.iter().map(|run| all_leaves(run).expect("the run was written here")).collect();
    let head = |run: usize, leaf: usize, at: usize| {
        let (prefix, suffix) = runs[run].get(leaf)?.key(at);
        Some(Reverse(([prefix, suffix].concat(), run, leaf, at)))
    };
    let mut heads: BinaryHeap<_> = (0..runs.len()).filter_map(|run| head(run, 0, 0)).collect();
    let (mut writer, mut positions) = (TermWriter::new(), vec![]);
    while let Some(Reverse((term, run, leaf, at))) = heads.pop() {
        runs[run][leaf].write_positions(at, &mut positions);
        heads.extend(if at + 1 < runs[run][leaf].len() { head(run, leaf, at + 1) } else { head(run, leaf + 1, 0) });
        if heads.peek().is_none_or(|Reverse((next, ..))| *next != term) {
            writer.term(&term, &mut positions);
        }
    }
    writer.finish()
}

/// Writes terms in ascending order, with their posting lists, into a segment's inverted index.
struct TermWriter {
    run: RunWriter,
    leaf: OpenLeaf,
}

#[derive(Default)]
struct OpenLeaf {
    terms: Keys,
    lists: Vec<Vec<u8>>,
    bytes: usize,
    positions: usize,
}

impl TermWriter {
    fn new() -> TermWriter {
        TermWriter { run: RunWriter::new(TERMS, 0), leaf: OpenLeaf::default() }
    }

    /// Writes a term with all its row positions, which may be unsorted, and clears `positions`.
    fn term(&mut self, term: &[u8], positions: &mut Vec<u32>) {
        positions.sort_unstable();
        positions.dedup();
        for of_entry in positions.chunks(ENTRY_POSITIONS_MAX) {
            let list = List::of(of_entry).bytes;
            self.leaf.bytes += term.len() + list.len();
            self.leaf.positions += of_entry.len();
            self.leaf.terms.push(term, 0);
            self.leaf.lists.push(list);
            if is_full_leaf(self.leaf.lists.len(), self.leaf.bytes) {
                self.end_leaf();
            }
        }
        positions.clear();
    }

    fn end_leaf(&mut self) {
        let OpenLeaf { terms, lists, positions, .. } = std::mem::take(&mut self.leaf);
        self.run.leaf(&(0..terms.len()).map(|at| terms.key(at)).collect::<Vec<_>>(), &lists, positions);
    }

    fn finish(mut self) -> Buffer {
        self.end_leaf();
        self.run.finish()
    }
}
