//! Finds a run in a segment, and the leaves of a run that have a range of keys.

use std::fmt;
use std::ops::Range;

use arrow::buffer::Buffer;
use bytes::Bytes;
use quire_types::{ColumnId, PageId, PageRead, SegmentMeta, page_checksum};

use super::block::{self, Block};
use super::malformed;
use crate::place::{FIRST_LEAF, Place, ROOT};
use crate::{Footer, SegmentError};

/// Says in the footer which runs there are, and where.
pub(crate) const RUNS_KEY: &str = "quire.runs";
/// A run ends in the length of its root.
const TRAILER_BYTES: usize = 4;

/// A fingerprint of what a run's keys mean. An index whose meaning changes looks for another run, so a stale one is never used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RunId(pub u64);

impl RunId {
    const COMPUTED: u64 = 1 << 63;

    pub(super) fn plain(meaning: &str) -> RunId {
        RunId(page_checksum(meaning.as_bytes()) & !RunId::COMPUTED)
    }

    /// The id of a run that only a compute node can make.
    pub fn computed(meaning: &str) -> RunId {
        RunId(page_checksum(meaning.as_bytes()) | RunId::COMPUTED)
    }

    /// Whether it is such a run's.
    pub fn is_computed(self) -> bool {
        self.0 & RunId::COMPUTED != 0
    }
}

/// All bytes of a run.
#[derive(Clone, Debug)]
pub struct EncodedRun {
    /// What its keys mean.
    pub id: RunId,
    /// Its leaves, its root, and the length of that.
    pub bytes: Buffer,
}

impl EncodedRun {
    /// Takes bytes from elsewhere, if all their blocks are intact and fit a segment of so many rows.
    pub fn checked(id: RunId, bytes: Bytes, rows: u64) -> Result<EncodedRun, SegmentError> {
        let bytes = Buffer::from(bytes);
        Block::check(&slice(&bytes, root_range(&bytes)?)?, rows)?;
        let run = Run::in_memory(bytes.clone())?;
        let mut entries = 0;
        for number in 0..run.leaf_count() {
            let leaf = slice(&bytes, run.leaf_range(number))?;
            Block::check(&leaf, rows)?;
            let is_intact = page_checksum(&leaf) == run.root.boundary(number + 1).checksum;
            let leaf = Block::new(leaf)?;
            entries += leaf.len() as u64;
            if !is_intact || leaf.flags != run.root.flags & block::TERMS || !run.has_terms() && entries > rows {
                return Err(malformed("leaf"));
            }
        }
        Ok(EncodedRun { id, bytes })
    }

    /// What the footer says of it if it is written at `start`.
    pub(crate) fn place(&self, start: u64) -> Result<RunPlace, SegmentError> {
        let root = root_range(&self.bytes)?;
        Ok(RunPlace { id: self.id, start, root: Place::of(start + root.start as u64, &self.bytes[root]) })
    }
}

impl AsRef<[u8]> for EncodedRun {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn root_range(run: &[u8]) -> Result<Range<usize>, SegmentError> {
    let (blocks, length) = run.split_last_chunk::<TRAILER_BYTES>().ok_or_else(|| malformed("end"))?;
    Ok(blocks.len().checked_sub(u32::from_le_bytes(*length) as usize).ok_or_else(|| malformed("end"))?..blocks.len())
}

fn slice(run: &Buffer, range: Range<usize>) -> Result<Buffer, SegmentError> {
    let length = run.get(range.clone()).ok_or_else(|| malformed("root"))?.len();
    Ok(run.slice_with_length(range.start, length))
}

/// A run in the footer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunPlace {
    id: RunId,
    start: u64,
    root: Place,
}

impl RunPlace {
    /// From what the footer says.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<RunPlace>, SegmentError> {
        let parse = |run: &str| {
            let (id, rest) = run.split_once(' ')?;
            let (start, root) = rest.split_once(' ')?;
            Some(RunPlace { id: RunId(id.parse().ok()?), start: start.parse().ok()?, root: Place::parse(root)? })
        };
        text.split(';').map(parse).collect::<Option<_>>().ok_or_else(|| SegmentError::Inconsistent(format!("{RUNS_KEY} is {text:?}")))
    }
}

impl fmt::Display for RunPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.id.0, self.start, self.root)
    }
}

impl Footer {
    /// The runs that the segment has.
    pub fn run_ids(&self) -> impl Iterator<Item = RunId> {
        self.runs.iter().map(|run| run.id)
    }

    /// The same, with their bytes.
    pub fn run_sizes(&self) -> impl Iterator<Item = (RunId, u64)> {
        self.runs.iter().map(|run| (run.id, run.root.offset.saturating_sub(run.start) + u64::from(run.root.length) + TRAILER_BYTES as u64))
    }

    /// One of them.
    #[inline]
    pub fn run(&self, segment: &SegmentMeta, id: RunId) -> Option<StoredRun> {
        let (number, run) = (0..).zip(&self.runs).find(|(_, run)| run.id == id)?;
        Some(StoredRun { id, start: run.start, root: run.root.as_page(segment, ROOT, ColumnId(number)) })
    }
}

/// A run in a segment's file.
#[derive(Clone, Copy, Debug)]
pub struct StoredRun {
    id: RunId,
    start: u64,
    root: PageRead,
}

impl StoredRun {
    /// How to ask for its root.
    #[inline]
    pub fn root(&self) -> PageRead {
        self.root
    }

    /// Opens it by the bytes of its root, which have passed [`Block::check`].
    #[inline]
    pub fn open(&self, root: Buffer) -> Result<Run, SegmentError> {
        Run::new(root, Leaves::Stored(*self))
    }

    /// Cuts it out of the whole file of a segment with so many rows, and checks it.
    pub fn cut_from(&self, file: &Bytes, rows: u64) -> Result<EncodedRun, SegmentError> {
        let end = (self.root.offset as usize).saturating_add(self.root.length as usize + TRAILER_BYTES);
        let bytes = file.get(self.start as usize..end).ok_or_else(|| malformed("place"))?;
        if page_checksum(&bytes[root_range(bytes)?]) != self.root.checksum {
            return Err(malformed("root"));
        }
        EncodedRun::checked(self.id, file.slice_ref(bytes), rows)
    }
}

/// A run whose root is at hand. The root has the run's first key, and then the last key of each leaf.
#[derive(Clone, Debug)]
pub struct Run {
    root: Block,
    leaves: Leaves,
}

#[derive(Clone, Debug)]
enum Leaves {
    Stored(StoredRun),
    InMemory(Buffer),
}

/// Where a leaf is.
#[derive(Clone, Debug)]
pub enum Leaf {
    /// In the segment's file.
    Stored(PageRead),
    /// Here.
    InMemory(Block),
}

impl Run {
    /// Opens the bytes of an [`EncodedRun`].
    pub fn in_memory(bytes: Buffer) -> Result<Run, SegmentError> {
        Run::new(slice(&bytes, root_range(&bytes)?)?, Leaves::InMemory(bytes))
    }

    #[inline]
    fn new(root: Buffer, leaves: Leaves) -> Result<Run, SegmentError> {
        let root = Block::new(root)?;
        if root.flags & block::ROOT == 0 { Err(malformed("root")) } else { Ok(Run { root, leaves }) }
    }

    /// Whether its keys are terms, of which a row has any number.
    pub fn has_terms(&self) -> bool {
        self.root.flags & block::TERMS != 0
    }

    /// How many leaves it has.
    #[inline]
    pub fn leaf_count(&self) -> usize {
        self.root.len().saturating_sub(1)
    }

    /// The leaves that may have keys from `low` up to `high`, without that.
    #[inline]
    pub fn leaves(&self, low: &[u8], high: &[u8]) -> Range<usize> {
        let boundaries = self.root.range(low, high);
        boundaries.start.saturating_sub(1)..boundaries.end.min(self.leaf_count())
    }

    /// How many positions these leaves have.
    #[inline]
    pub fn entries(&self, leaves: Range<usize>) -> usize {
        if leaves.is_empty() { 0 } else { (self.root.boundary(leaves.end).positions - self.root.boundary(leaves.start).positions) as usize }
    }

    /// The leaf with the entry that so many entries come before; [`Run::leaf_count`] if there is none.
    pub fn leaf_of(&self, rank: usize) -> usize {
        let (mut start, mut end) = (0, self.leaf_count());
        while start < end {
            let middle = usize::midpoint(start, end);
            if self.root.boundary(middle + 1).positions as usize <= rank { start = middle + 1 } else { end = middle }
        }
        start
    }

    /// A leaf, or how to ask for it.
    #[inline]
    pub fn leaf(&self, number: usize) -> Result<Leaf, SegmentError> {
        let range = self.leaf_range(number);
        Ok(match &self.leaves {
            Leaves::InMemory(run) => Leaf::InMemory(Block::new(slice(run, range)?)?),
            Leaves::Stored(StoredRun { start, root, .. }) => Leaf::Stored(PageRead {
                page: PageId { row_group: FIRST_LEAF | number as u32, ..root.page },
                offset: start.saturating_add(range.start as u64),
                length: range.len() as u32,
                checksum: self.root.boundary(number + 1).checksum,
                ..*root
            }),
        })
    }

    #[inline]
    fn leaf_range(&self, number: usize) -> Range<usize> {
        self.root.boundary(number).offset as usize..self.root.boundary(number + 1).offset as usize
    }
}

/// All leaves of the bytes of an [`EncodedRun`].
pub(super) fn all_leaves(bytes: &Buffer) -> Result<Vec<Block>, SegmentError> {
    let run = Run::in_memory(bytes.clone())?;
    (0..run.leaf_count()).map(|number| Block::new(slice(bytes, run.leaf_range(number))?)).collect()
}
