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

/// The Parquet metadata key that lists a segment's index runs (each index's sorted keys) and their locations.
pub(crate) const RUNS_KEY: &str = "quire.runs";
/// The size of the trailer after one index's data in a segment, which holds the length of the root block.
const TRAILER_BYTES: usize = 4;

/// A fingerprint of an index's key definition, which identifies its run (sorted keys) in each segment. An index whose meaning changes looks
/// for another run, so a stale one is never used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RunId(pub u64);

impl RunId {
    const COMPUTED: u64 = 1 << 63;

    pub(super) fn plain(meaning: &str) -> RunId {
        RunId(page_checksum(meaning.as_bytes()) & !RunId::COMPUTED)
    }

    /// Returns the id of index data whose keys need SQL evaluation, so that only a compute node can build them.
    pub fn computed(meaning: &str) -> RunId {
        RunId(page_checksum(meaning.as_bytes()) | RunId::COMPUTED)
    }

    /// Whether this id is of index data whose keys need SQL evaluation, so that only a compute node can build them.
    pub fn is_computed(self) -> bool {
        self.0 & RunId::COMPUTED != 0
    }
}

/// An encoded index run: one index's sorted keys for one segment, with the positions of their rows.
#[derive(Clone, Debug)]
pub struct EncodedRun {
    /// The fingerprint of the index's key definition.
    pub id: RunId,
    /// The leaf blocks of a segment's index, followed by the root block and the root's length.
    pub bytes: Buffer,
}

impl EncodedRun {
    /// Validates a segment's index data from an untrusted source: all blocks must be intact and fit a segment of `rows` rows.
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

    /// Returns the footer entry that locates this index data, given that it is written at offset `start` of the segment.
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

/// The footer entry that locates one index's data in a segment file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunPlace {
    id: RunId,
    start: u64,
    root: CheckedRange,
}

impl RunPlace {
    /// Parses the footer's list of the locations of a segment's index data.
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
    /// Returns the ids of the indexes whose sorted keys the segment stores.
    pub fn run_ids(&self) -> impl Iterator<Item = RunId> {
        self.runs.iter().map(|run| run.id)
    }

    /// Returns the id and size in bytes of each index's data in the segment.
    pub fn run_sizes(&self) -> impl Iterator<Item = (RunId, u64)> {
        let bytes = |run: &RunPlace| run.root.offset.saturating_sub(run.start) + u64::from(run.root.length) + TRAILER_BYTES as u64;
        self.runs.iter().map(move |run| (run.id, bytes(run)))
    }

    /// Looks up the location of one index's data in the segment, by the index's fingerprint.
    #[inline]
    pub fn run(&self, segment: &SegmentMeta, id: RunId) -> Option<StoredRun> {
        let (number, run) = (0..).zip(&self.runs).find(|(_, run)| run.id == id)?;
        Some(StoredRun { id, start: run.start, root: run.root.as_page(segment, ROOT, ColumnId(number)) })
    }
}

/// The location of one index's sorted keys in a segment's file.
#[derive(Clone, Copy, Debug)]
pub struct StoredRun {
    id: RunId,
    start: u64,
    root: PageRead,
}

impl StoredRun {
    /// Returns the read request for the root block of a segment's index.
    #[inline]
    pub fn root(&self) -> PageRead {
        self.root
    }

    /// Returns the size of the index's leaf blocks in the segment.
    #[inline]
    pub fn leaf_bytes(&self) -> u64 {
        self.root.offset.saturating_sub(self.start)
    }

    /// Opens a segment's index from the bytes of its root block, which must have passed [`Block::check`].
    #[inline]
    pub fn open(&self, root: Buffer) -> Result<Run, SegmentError> {
        Run::new(root, Leaves::Stored(*self))
    }

    /// Extracts and validates one index's data from the whole file of a segment with `rows` rows.
    pub fn cut_from(&self, file: &Bytes, rows: u64) -> Result<EncodedRun, SegmentError> {
        let end = (self.root.offset as usize).saturating_add(self.root.length as usize + TRAILER_BYTES);
        let bytes = file.get(self.start as usize..end).ok_or_else(|| malformed("place"))?;
        if page_checksum(&bytes[root_range(bytes)?]) != self.root.checksum {
            return Err(malformed("root"));
        }
        EncodedRun::checked(self.id, file.slice_ref(bytes), rows)
    }
}

/// One segment's index with its root block loaded. The root has the first key, and then the last key of each leaf.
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

/// A leaf block of a segment's index: either loaded, or a request to read it.
#[derive(Clone, Debug)]
pub enum Leaf {
    /// An index leaf in the segment's file, with the request to read it.
    Stored(PageRead),
    /// An index leaf that is already in memory.
    InMemory(Block),
}

impl Run {
    /// Opens a segment's index that is wholly in memory, from the bytes of an [`EncodedRun`].
    pub fn in_memory(bytes: Buffer) -> Result<Run, SegmentError> {
        Run::new(slice(&bytes, root_range(&bytes)?)?, Leaves::InMemory(bytes))
    }

    #[inline]
    fn new(root: Buffer, leaves: Leaves) -> Result<Run, SegmentError> {
        let root = Block::new(root)?;
        if root.flags & block::ROOT == 0 { Err(malformed("root")) } else { Ok(Run { root, leaves }) }
    }

    /// Whether this is an inverted index, in which a row may have any number of keys (terms).
    pub fn has_terms(&self) -> bool {
        self.root.has_terms()
    }

    /// Returns the number of leaf blocks in the segment's index.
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

    /// Returns the number of row positions stored in a range of the index's leaf blocks.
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

/// Parses all leaf blocks of a segment's index from the bytes of an [`EncodedRun`].
pub(crate) fn all_leaves(bytes: &Buffer) -> Result<Vec<Block>, SegmentError> {
    let run = Run::in_memory(bytes.clone())?;
    (0..run.leaf_count()).map(|number| Block::new(slice(bytes, run.leaf_range(number))?)).collect()
}
