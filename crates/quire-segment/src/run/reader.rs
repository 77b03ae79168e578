//! Finds a run in a segment, and the leaves of a run that have a range of keys.

use std::fmt;
use std::ops::Range;

use arrow::buffer::Buffer;
use bytes::Bytes;
use quire_types::{ColumnId, PageId, PageRead, SegmentMeta, page_checksum};

use super::block::{self, Block};
use super::malformed;
use crate::place::{CheckedRange, FIRST_LEAF, ROOT};
use crate::{Footer, SegmentError};

/// The Parquet metadata key that lists a segment's index runs and their locations.
pub(crate) const RUNS_KEY: &str = "quire.runs";
/// The size of an index run's trailer, which holds the length of its root.
const TRAILER_BYTES: usize = 4;

/// A fingerprint of what a run's keys mean. An index whose meaning changes looks for another run, so a stale one is never used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RunId(pub u64);

impl RunId {
    const COMPUTED: u64 = 1 << 63;

    pub(super) fn plain(meaning: &str) -> RunId {
        RunId(page_checksum(meaning.as_bytes()) & !RunId::COMPUTED)
    }

    /// Returns the id of a computed run, which only a compute node can build.
    pub fn computed(meaning: &str) -> RunId {
        RunId(page_checksum(meaning.as_bytes()) | RunId::COMPUTED)
    }

    /// Whether this is the id of a computed run, which only a compute node can build.
    pub fn is_computed(self) -> bool {
        self.0 & RunId::COMPUTED != 0
    }
}

/// An index run with all of its bytes.
#[derive(Clone, Debug)]
pub struct EncodedRun {
    /// The fingerprint of the run's key definition.
    pub id: RunId,
    /// The run's leaves, followed by its root and the root's length.
    pub bytes: Buffer,
}

impl EncodedRun {
    /// Validates an index run from an untrusted source: all blocks must be intact and fit a segment of `rows` rows.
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

    /// Returns the run's footer entry, given that the run is written at offset `start`.
    pub(crate) fn place(&self, start: u64) -> Result<RunPlace, SegmentError> {
        let root = root_range(&self.bytes)?;
        Ok(RunPlace { id: self.id, start, root: CheckedRange::of(start + root.start as u64, &self.bytes[root]) })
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

/// The footer entry that locates an index run in a segment file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunPlace {
    id: RunId,
    start: u64,
    root: CheckedRange,
}

impl RunPlace {
    /// Parses the footer's list of index runs.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<RunPlace>, SegmentError> {
        let parse = |run: &str| {
            let (id, rest) = run.split_once(' ')?;
            let (start, root) = rest.split_once(' ')?;
            Some(RunPlace { id: RunId(id.parse().ok()?), start: start.parse().ok()?, root: CheckedRange::parse(root)? })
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
    /// Returns the ids of the segment's index runs.
    pub fn run_ids(&self) -> impl Iterator<Item = RunId> {
        self.runs.iter().map(|run| run.id)
    }

    /// Returns the id and size in bytes of each of the segment's index runs.
    pub fn run_sizes(&self) -> impl Iterator<Item = (RunId, u64)> {
        self.runs.iter().map(|run| (run.id, run.root.offset.saturating_sub(run.start) + u64::from(run.root.length) + TRAILER_BYTES as u64))
    }

    /// Looks up one of the segment's index runs by id.
    #[inline]
    pub fn run(&self, segment: &SegmentMeta, id: RunId) -> Option<StoredRun> {
        let (number, run) = (0..).zip(&self.runs).find(|(_, run)| run.id == id)?;
        Some(StoredRun { id, start: run.start, root: run.root.as_page(segment, ROOT, ColumnId(number)) })
    }
}

/// The location of an index run in a segment's file.
#[derive(Clone, Copy, Debug)]
pub struct StoredRun {
    id: RunId,
    start: u64,
    root: PageRead,
}

impl StoredRun {
    /// Returns the read request for the run's root block.
    #[inline]
    pub fn root(&self) -> PageRead {
        self.root
    }

    /// Opens the run from the bytes of its root, which must have passed [`Block::check`].
    #[inline]
    pub fn open(&self, root: Buffer) -> Result<Run, SegmentError> {
        Run::new(root, Leaves::Stored(*self))
    }

    /// Extracts and validates the run from the whole file of a segment with `rows` rows.
    pub fn cut_from(&self, file: &Bytes, rows: u64) -> Result<EncodedRun, SegmentError> {
        let end = (self.root.offset as usize).saturating_add(self.root.length as usize + TRAILER_BYTES);
        let bytes = file.get(self.start as usize..end).ok_or_else(|| malformed("place"))?;
        if page_checksum(&bytes[root_range(bytes)?]) != self.root.checksum {
            return Err(malformed("root"));
        }
        EncodedRun::checked(self.id, file.slice_ref(bytes), rows)
    }
}

/// An index run whose root block is loaded. The root has the run's first key, and then the last key of each leaf.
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

/// A leaf of an index run: either loaded, or a request to read it.
#[derive(Clone, Debug)]
pub enum Leaf {
    /// A leaf in the segment's file, with the request to read it.
    Stored(PageRead),
    /// A leaf that is already in memory.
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

    /// Whether the run's keys are terms, of which a row may have any number.
    pub fn has_terms(&self) -> bool {
        self.root.flags & block::TERMS != 0
    }

    /// Returns the number of leaves in the run.
    #[inline]
    pub fn leaf_count(&self) -> usize {
        self.root.len().saturating_sub(1)
    }

    /// Returns the leaves that may have keys from `low` inclusive to `high` exclusive.
    #[inline]
    pub fn leaves(&self, low: &[u8], high: &[u8]) -> Range<usize> {
        let boundaries = self.root.range(low, high);
        boundaries.start.saturating_sub(1)..boundaries.end.min(self.leaf_count())
    }

    /// Returns the number of row positions in a range of leaves.
    #[inline]
    pub fn entries(&self, leaves: Range<usize>) -> usize {
        if leaves.is_empty() { 0 } else { (self.root.boundary(leaves.end).positions - self.root.boundary(leaves.start).positions) as usize }
    }

    /// Returns the leaf that holds the entry with this 0-based rank; [`Run::leaf_count`] if there is none.
    pub fn leaf_of(&self, rank: usize) -> usize {
        let (mut start, mut end) = (0, self.leaf_count());
        while start < end {
            let middle = usize::midpoint(start, end);
            if self.root.boundary(middle + 1).positions as usize <= rank { start = middle + 1 } else { end = middle }
        }
        start
    }

    /// Returns a leaf by number if it is in memory, or else the request to read it.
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
