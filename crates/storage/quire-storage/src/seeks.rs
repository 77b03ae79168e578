//! Searches the indexes of segments for a compute node, which then needs one round trip and none of the index's blocks.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::buffer::Buffer;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use quire_cache::MemoryCache;
use quire_segment::{Block, KeyHash, KeyOrder, Leaf, MARK_ROWS, Run, RunId, SegmentError, StoredRun, key_successor};
use quire_types::{ColumnId, PageId, PageRead, SegmentMeta, SqlType};

use crate::picks::{OpenSegment, PickError, Picker};

/// The capacity of the cache of root blocks: enough for one index of some 400 million rows with random keys.
const ROOTS_BYTES_MAX: usize = 128 << 20;
/// The number of one request's searches that run concurrently.
const SEARCHES_AT_ONCE: usize = 32;
/// The most entries of one search that are sent. The caller reads more from the leaves, as far as it needs them.
const ENTRIES_MAX: u32 = 256;
/// The most rows of one search whose values are sent.
const ROWS_MAX: u32 = 16;

/// The searches of one request, all in one index.
pub(crate) struct Seek {
    pub(crate) run: RunId,
    pub(crate) keys: Vec<(ColumnId, SqlType)>,
    pub(crate) searches: Vec<Search>,
    /// The columns to send of the rows that are found.
    pub(crate) columns: Vec<(ColumnId, SqlType)>,
}

/// A search for the index keys of one segment that begin with `prefix`.
pub(crate) struct Search {
    pub(crate) segment: Arc<SegmentMeta>,
    /// The row group to search, whose rows are sorted by the keys; `None` for the segment's run.
    pub(crate) row_group: Option<usize>,
    pub(crate) prefix: Bytes,
    /// The Bloom filter that the caller has not asked, and the hash to ask it for.
    pub(crate) filter: Option<(RunId, KeyHash)>,
    pub(crate) wants_values: bool,
}

/// The entries that one search has found.
#[derive(Default)]
pub(crate) struct Found {
    pub(crate) ranks: Range<u32>,
    /// The entries of a run as one leaf, if they are few.
    pub(crate) leaf: Vec<u8>,
    /// The ascending positions of the rows whose values are sent.
    pub(crate) positions: Vec<u32>,
}

pub(crate) struct Seeker {
    pub(crate) picker: Picker,
    roots: MemoryCache<PageId, (Run, usize)>,
}

impl Seeker {
    pub(crate) fn new(picker: Picker) -> Seeker {
        Seeker { picker, roots: MemoryCache::new(ROOTS_BYTES_MAX, |(_, bytes)| *bytes) }
    }

    /// Returns what each search finds, and the encoded values of the rows. Returns `None` if a search exceeds the work limits.
    pub(crate) async fn seek(&self, seek: Seek) -> Result<Option<(Vec<Found>, Bytes)>, PickError> {
        let searches: Vec<_> = seek.searches.iter().map(|search| self.search(&seek, search)).collect();
        let found: Vec<Option<Found>> = stream::iter(searches).buffered(SEARCHES_AT_ONCE).try_collect().await?;
        let Some(mut found) = found.into_iter().collect::<Option<Vec<_>>>() else { return Ok(None) };
        let with_rows = seek.searches.iter().zip(&found).filter(|(_, found)| !found.positions.is_empty());
        let rows: Vec<_> = with_rows.map(|(search, found)| (search.segment.clone(), found.positions.clone())).collect();
        let values = if rows.is_empty() { None } else { self.picker.pick(rows, seek.columns).await? };
        if values.is_none() {
            found.iter_mut().for_each(|found| found.positions.clear());
        }
        Ok(Some((found, values.unwrap_or_default())))
    }

    async fn search(&self, seek: &Seek, search: &Search) -> Result<Option<Found>, PickError> {
        let (segment, opened) = (&search.segment, self.picker.opened(&search.segment).await?);
        if let Some((id, hash)) = search.filter
            && opened.footer.filter(segment, id).is_some_and(|filter| !self.picker.store.may_have(filter.read, hash))
        {
            return Ok(Some(Found::default()));
        }
        let mut beyond = search.prefix.to_vec();
        key_successor(&mut beyond);
        let mut found = match search.row_group {
            Some(row_group) => Box::pin(self.in_sorted_rows(segment, &opened, (row_group, &seek.keys), [&search.prefix, &beyond])).await?,
            None => {
                let run = opened.footer.run(segment, seek.run).ok_or_else(|| inconsistent("the segment has no such run"))?;
                Some(self.in_run(segment, run, [&search.prefix, &beyond]).await?)
            }
        };
        if let Some(found) = found.as_mut().filter(|found| !search.wants_values || found.ranks.len() > ROWS_MAX as usize) {
            found.positions = vec![];
        }
        Ok(found)
    }

    async fn in_run(&self, segment: &SegmentMeta, stored: StoredRun, [low, high]: [&[u8]; 2]) -> Result<Found, PickError> {
        let root = match self.roots.get(&stored.root().page) {
            Some(root) => root,
            None => {
                let run = stored.open(self.block(segment, stored.root()).await?)?;
                self.roots.insert(stored.root().page, (run, stored.root().length as usize))
            }
        };
        let (run, leaves) = (&root.0, root.0.leaves(low, high));
        if leaves.is_empty() {
            return Ok(Found::default());
        }
        let first = self.leaf(segment, run, leaves.start).await?;
        let last = if leaves.len() == 1 { first.clone() } else { self.leaf(segment, run, leaves.end - 1).await? };
        let ranks = first.0 + first.1.first_from(0, low)..last.0 + last.1.first_from(0, high);
        let mut found = Found { ranks: ranks.start as u32..ranks.end.max(ranks.start) as u32, ..Found::default() };
        let has_all = |(before, leaf): &(usize, Block)| *before <= ranks.start && ranks.end <= before + leaf.len();
        if let Some((before, leaf)) = [first, last].into_iter().find(has_all).filter(|_| (1..=ENTRIES_MAX as usize).contains(&ranks.len()))
        {
            let entries = ranks.start - before..ranks.end - before;
            (found.leaf, found.positions) = (leaf.excerpt(entries.clone()), entries.map(|at| leaf.position(at)).collect());
            found.positions.sort_unstable();
        }
        Ok(found)
    }

    /// Reads a leaf of a run, and returns the leaf after the number of entries before it.
    async fn leaf(&self, segment: &SegmentMeta, run: &Run, number: usize) -> Result<(usize, Block), PickError> {
        let leaf = match run.leaf(number)? {
            Leaf::Stored(read) => Block::new(self.block(segment, read).await?)?,
            Leaf::InMemory(leaf) => leaf,
        };
        if leaf.is_leaf_of_keys() { Ok((run.entries(0..number), leaf)) } else { Err(inconsistent("the run has no keys")) }
    }

    async fn block(&self, segment: &SegmentMeta, read: PageRead) -> Result<Buffer, PickError> {
        let (bytes, _) = self.picker.store.read(read).await?;
        // A copy: the bytes may be a small part of a large read.
        let block = Buffer::from(bytes.as_ref());
        Block::check(&block, segment.rows)?;
        Ok(block)
    }

    /// Searches a row group that is sorted by the key columns: first its sampled keys, and then the rows between two of them.
    async fn in_sorted_rows(
        &self,
        segment: &Arc<SegmentMeta>,
        opened: &OpenSegment,
        (row_group, keys): (usize, &[(ColumnId, SqlType)]),
        bounds: [&[u8]; 2],
    ) -> Result<Option<Found>, PickError> {
        let is_sorted = opened.footer.sorted_by().iter().take(keys.len()).eq(keys.iter().map(|(id, _)| id));
        let group = segment.row_groups.get(row_group).filter(|_| is_sorted).ok_or_else(|| inconsistent("no row group has this order"))?;
        let before = &segment.row_groups[..row_group];
        let (first_row, mark_count) = (before.iter().map(|group| group.rows).sum::<u32>(), |rows: u32| (rows as usize).div_ceil(MARK_ROWS));
        let first_mark: usize = before.iter().map(|group| mark_count(group.rows)).sum();
        let own_marks = first_mark..first_mark + mark_count(group.rows);
        let marks = opened.marks()?.filter(|marks| marks.num_columns() >= keys.len() && marks.num_rows() >= own_marks.end);
        let Some(marks) = marks else { return Ok(None) };
        let (mut ranks, mut read): (_, Option<(usize, Vec<ArrayRef>)>) = ([0; 2], None);
        for (rank, bound) in ranks.iter_mut().zip(bounds) {
            let Some(mark) = rows_below(&marks.columns()[..keys.len()], own_marks.clone(), bound)?.checked_sub(1) else { continue };
            let rows = mark * MARK_ROWS..(group.rows as usize).min((mark + 1) * MARK_ROWS);
            let columns = match read.take().filter(|(known, _)| *known == mark) {
                Some((_, columns)) => Some(columns),
                None => self.picker.columns(segment, rows.clone().map(|row| first_row + row as u32).collect(), keys).await?,
            };
            let Some(columns) = columns else { return Ok(None) };
            *rank = (rows.start + rows_below(&columns, 0..rows.len(), bound)?) as u32;
            read = Some((mark, columns));
        }
        let ranks = ranks[0]..ranks[1].max(ranks[0]);
        Ok(Some(Found { positions: ranks.clone().take(ROWS_MAX as usize).map(|rank| first_row + rank).collect(), ranks, leaf: vec![] }))
    }
}

/// Counts the rows among `rows` of sorted key columns whose keys are below `bound`.
fn rows_below(columns: &[ArrayRef], rows: Range<usize>, bound: &[u8]) -> Result<usize, SegmentError> {
    let (mut open, mut key) = (rows.clone(), vec![]);
    while !open.is_empty() {
        let middle = open.start.midpoint(open.end);
        key.clear();
        columns.iter().try_for_each(|column| KeyOrder::default().value(column.as_ref(), middle, &mut key))?;
        if key.as_slice() < bound { open.start = middle + 1 } else { open.end = middle }
    }
    Ok(open.start - rows.start)
}

fn inconsistent(reason: &str) -> PickError {
    SegmentError::Inconsistent(reason.into()).into()
}
