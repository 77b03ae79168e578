//! Answers a search for equal keys without reading a segment's index: by the segment's Bloom filter, or by asking storage.
//!
//! An index that fits in memory is read as usual. In a larger one storage searches, and sends the entries with the values of their rows. The
//! parts of such an index that are searched often still come into memory.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::buffer::Buffer;
use bytes::Bytes;
use quire_client::{FoundKeys, KeySearch, PICKED_ROWS_MAX, Seek, SeekAnswer};
use quire_error::SqlError;
use quire_kit::task;
use quire_operators::phases::{self, Phase};
use quire_scan::ScanCounters;
use quire_segment::{Block, Leaf, StoredRun};
use quire_types::{ColumnId, PageId, ROW_ID_COLUMN, RowIds, SegmentId, SqlType};

use crate::indexes::key_range::Probe;
use crate::indexes::spans::{Index, Span, SpanOrder};
use crate::page_reader::PageColumns;
use crate::row_fetch::{CACHE_PER_COLUMN, SMALL_SEGMENT_ROWS_MAX, cached_block};
use crate::row_reader::{Place, RowReader, WantedOrder, Window, kept_bytes, page_at, run_error, windows};

/// The number of consecutive entries of a run whose searches are counted together, to find the leaves that are worth their memory. A leaf
/// has about as many.
const COUNTED_ENTRIES: u32 = 128;
const LEAF_BYTES: u64 = 8 << 10;
/// The estimated overhead of a search's result in the cache.
const RESULT_BYTES: usize = 192;

/// What is known of a search in a span, before its index is read.
pub(crate) enum Sought {
    /// The Bloom filter excludes the key.
    Absent,
    Found(Found),
    /// Storage will be asked in the next fetch.
    Wanted,
    /// This node has to search the index.
    Here,
}

/// The entries that storage has found.
#[derive(Clone)]
pub(crate) struct Found {
    pub(crate) ranks: Range<u32>,
    /// The entries of a run as one leaf, if they are few.
    pub(crate) leaf: Option<Block>,
}

/// A search for the keys with a prefix, in the run of an index or in one sorted row group.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct SearchKey {
    segment: SegmentId,
    index: u64,
    row_group: usize,
    prefix: Bytes,
}

/// A search for storage to make.
pub(crate) struct WantedSearch {
    pub(crate) span: Arc<Span>,
    pub(crate) prefix: Bytes,
    /// The Bloom filter that this node has not asked, and the hash to ask it for.
    pub(crate) filter: Option<(u64, u64)>,
}

impl WantedSearch {
    fn key(&self, index: &Index) -> SearchKey {
        SearchKey { segment: self.span.segment.id, index: index.id(), row_group: self.span.row_groups.start, prefix: self.prefix.clone() }
    }
}

/// Asks a span's Bloom filter, and then decides who searches the span.
#[inline]
pub(crate) fn sought(reader: &mut RowReader, index: &Index, span: &Arc<Span>, probe: &Probe) -> Result<Sought, SqlError> {
    let mut unasked = None;
    if let Some((filter, hash)) = span.filter.as_ref().and_then(|filter| Some((filter, filter.hash(probe)?))) {
        match reader.source.cache().may_have(&filter.slot, hash) {
            Some(false) => return Ok(Sought::Absent),
            Some(true) => {}
            None => unasked = Some((filter.id.0, hash.0)),
        }
    }
    let Some(prefix) = probe.prefix() else { return Ok(Sought::Here) };
    if !is_remote(reader, index, span, probe)? {
        return Ok(Sought::Here);
    }
    let search = WantedSearch { span: span.clone(), prefix: Bytes::copy_from_slice(prefix), filter: unasked };
    let key = search.key(index);
    let held = reader.misses.as_ref().and_then(|misses| misses.searches.get(&key).cloned());
    Ok(match held.or_else(|| reader.source.searches.get(&key).map(|found| Some(Found::clone(&found)))) {
        Some(Some(found)) => Sought::Found(found),
        Some(None) => Sought::Here,
        None => {
            reader.want(WantedOrder::Search(search));
            Sought::Wanted
        }
    })
}

/// Whether a search is better left to storage, because the index is too large for memory and this node lacks the part that is needed.
fn is_remote(reader: &mut RowReader, index: &Index, span: &Span, probe: &Probe) -> Result<bool, SqlError> {
    Ok(match &span.order {
        SpanOrder::Stored(stored, has_failed) => {
            let is_large = !reader.index_fits(stored.leaf_bytes(), &span.segment) && !has_failed.load(Ordering::Relaxed);
            is_large && !has_leaves(reader, stored, probe)?
        }
        // Without a filter the keys are dense, and their pages are small.
        SpanOrder::Clustered(_) if span.filter.is_some() => {
            let (cache, were_late) = (reader.source.cache(), || reader.source.strips.were_late());
            let is_near = |page: &PageId| cache.is_resident(page) || cache.has(page) && were_late();
            key_pages(index, span).any(|(page, _)| !is_near(&page) && !reader.is_small(&span.segment, page))
        }
        _ => false,
    })
}

fn has_leaves(reader: &mut RowReader, stored: &StoredRun, probe: &Probe) -> Result<bool, SqlError> {
    let Some(root) = reader.page(&stored.root().page) else { return Ok(false) };
    let run = stored.open(kept_bytes(&root)).map_err(run_error)?;
    let leaves = run.leaves(&probe.low, &probe.high);
    for number in leaves.clone().next().into_iter().chain(leaves.last()) {
        if matches!(run.leaf(number).map_err(run_error)?, Leaf::Stored(read) if !reader.source.cache().has(&read.page)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the pages of an index's key columns in a sorted row group.
pub(crate) fn key_pages<'a>(index: &'a Index, span: &'a Span) -> impl Iterator<Item = (PageId, SqlType)> + 'a {
    let page = |column: ColumnId| PageId { segment: span.segment.id, row_group: span.row_groups.start as u32, column };
    index.parts().iter().filter_map(move |part| Some((page(part.column?), part.ty)))
}

/// The results of some searches at storage.
#[derive(Default)]
pub(crate) struct Results {
    /// What each search has found; `None` if storage has declined it.
    pub(crate) searches: Vec<(SearchKey, Option<Found>)>,
    pub(crate) values: Vec<(Place, Window)>,
}

/// Has storage make some searches, and send these columns of the rows that it finds.
pub(crate) async fn ask(
    source: &PageColumns,
    index: &Index,
    (wanted, columns): (&[WantedSearch], &[(ColumnId, SqlType)]),
    counters: &ScanCounters,
) -> Results {
    let is_sorted = |span: &Span| matches!(span.order, SpanOrder::Clustered(_));
    let keys: Vec<_> =
        wanted.iter().find(|search| is_sorted(&search.span)).into_iter().flat_map(|search| key_pages(index, &search.span)).collect();
    let keys: Vec<_> = keys.into_iter().map(|(page, ty)| (page.column, ty)).collect();
    let search = |WantedSearch { span, prefix, filter }: &WantedSearch| KeySearch {
        segment: span.segment.clone(),
        row_group: is_sorted(span).then_some(span.row_groups.start as u32),
        prefix: prefix.clone(),
        filter: *filter,
        wants_values: !columns.is_empty() && span.segment.rows > SMALL_SEGMENT_ROWS_MAX,
    };
    let mut results = Results { searches: wanted.iter().map(|search| (search.key(index), None)).collect(), values: vec![] };
    for (wanted, found) in wanted.chunks(PICKED_ROWS_MAX).zip(results.searches.chunks_mut(PICKED_ROWS_MAX)) {
        let searches: Vec<_> = wanted.iter().map(search).collect();
        let seek = Seek { table: index.table.id, run: index.id(), keys: &keys, searches: &searches, columns };
        let _reading = phases::enter(Phase::PageReads);
        for answer in source.client.seek(&seek).await {
            counters.remote(answer.moved_bytes);
            match checked(source, &answer, wanted, columns) {
                Some((entries, values)) => {
                    answer.found.iter().zip(entries).for_each(|(keys, entries)| found[keys.search].1 = Some(entries));
                    source.single_values.keep(&values, answer.rows.len());
                    results.values.extend(values);
                }
                None => tracing::warn!(table = index.table.id.0, "storage has sent other index entries than it was asked for"),
            }
        }
    }
    results
}

type CheckedAnswer = (Vec<Found>, Vec<(Place, Window)>);

/// Validates one node's answer, and returns the entries of each of its searches and the values of their rows.
fn checked(source: &PageColumns, answer: &SeekAnswer, wanted: &[WantedSearch], columns: &[(ColumnId, SqlType)]) -> Option<CheckedAnswer> {
    let found: Vec<Found> = answer.found.iter().map(|keys| entries(keys, &wanted[keys.search].span)).collect::<Option<_>>()?;
    let with_values = || answer.found.iter().zip(&found).filter(|(keys, _)| keys.has_values);
    let count: usize = with_values().map(|(_, found)| found.ranks.len()).sum();
    let (mut values, mut row) = (vec![], 0);
    if count > 0 {
        let rows = source.picked_rows(&answer.rows, count, columns)?;
        for (keys, found) in with_values() {
            let span = &wanted[keys.search].span;
            for position in positions(span, found)? {
                for ((column, _), array) in columns.iter().zip(rows.columns()) {
                    windows(page_at(&span.segment, *column, position).0, &[position], array, |_| row, &mut values);
                }
                row += 1;
            }
        }
    }
    Some((found, values))
}

fn entries(keys: &FoundKeys, span: &Span) -> Option<Found> {
    let leaf = Some(&keys.leaf).filter(|leaf| !leaf.is_empty()).map(|leaf| {
        let leaf = Buffer::from(leaf.as_ref());
        Block::check(&leaf, span.segment.rows).and_then(|()| Block::new(leaf))
    });
    let leaf = leaf.transpose().ok()?;
    let is_sound = keys.ranks.end as usize <= span.rows.len()
        && leaf.as_ref().is_none_or(|leaf| leaf.is_leaf_of_keys() && leaf.len() == keys.ranks.len());
    is_sound.then(|| Found { ranks: keys.ranks.clone(), leaf })
}

/// Returns the ascending positions in the segment of the rows that a search has found; `None` if storage has not sent them.
fn positions(span: &Span, found: &Found) -> Option<Vec<u32>> {
    let mut positions: Vec<u32> = match span.order {
        SpanOrder::Clustered(_) => found.ranks.clone().map(|rank| span.rows.start + rank).collect(),
        _ => found.leaf.as_ref().map(|leaf| (0..leaf.len()).map(|at| leaf.position(at)).collect())?,
    };
    positions.sort_unstable();
    Some(positions)
}

impl Found {
    /// Estimates the size of a search's result in the cache.
    pub(crate) fn bytes(&self) -> usize {
        RESULT_BYTES + self.leaf.as_ref().map_or(0, |leaf| 4 * leaf.len())
    }
}

impl RowReader {
    /// Returns those of a cursor's `columns`, and the row ids, that should come with the searches because they do not fit in memory.
    pub(crate) fn columns_to_send(&self, index: &Index, columns: &[usize], wanted: &[WantedSearch]) -> Vec<(ColumnId, SqlType)> {
        let mut large = wanted.iter().map(|search| &search.span.segment).filter(|segment| segment.rows > SMALL_SEGMENT_ROWS_MAX);
        let ids = large.clone().any(|segment| segment.row_ids == RowIds::Column).then_some((ROW_ID_COLUMN, SqlType::Int8));
        let mut sent: Vec<_> = columns.iter().map(|at| &index.table.columns[*at]).map(|column| (column.id, column.ty)).chain(ids).collect();
        sent.sort_unstable_by_key(|(id, _)| *id);
        sent.dedup();
        let Some(first) = large.next() else { return vec![] };
        sent.retain(|(id, _)| {
            [first].into_iter().chain(large.clone()).any(|s| s.page_read(0, *id).is_some_and(|read| !self.fits(s, read)))
        });
        sent
    }

    /// Caches the results of searches, and starts to load the pages and leaves that searches need often.
    pub(crate) fn note_results(
        &self,
        index: &Index,
        wanted: &[WantedSearch],
        columns: &[(ColumnId, SqlType)],
        results: &Results,
    ) -> Result<(), SqlError> {
        for (WantedSearch { span, .. }, (key, found)) in wanted.iter().zip(&results.searches) {
            let Some(found) = found else { continue };
            self.source.searches.insert(key.clone(), found.clone());
            // A Bloom filter answers most searches that find nothing.
            if found.ranks.is_empty() && span.filter.is_some() {
                continue;
            }
            match &span.order {
                SpanOrder::Stored(stored, _) => self.note_leaf(span, *stored, found.ranks.start),
                _ => key_pages(index, span).try_for_each(|(page, ty)| self.note_look(&span.segment, page, ty))?,
            }
            let Some(position) = positions(span, found).and_then(|positions| positions.first().copied()) else { continue };
            columns.iter().try_for_each(|(id, ty)| self.note_look(&span.segment, page_at(&span.segment, *id, position).0, *ty))?;
        }
        Ok(())
    }

    /// Counts a search that has ended at an entry of a run, and loads the entry's leaf in the background if it is searched often.
    fn note_leaf(&self, span: &Span, stored: StoredRun, rank: u32) {
        let counted = PageId { row_group: PageId::FIRST_PART + rank / COUNTED_ENTRIES, ..stored.root().page };
        if !self.source.looks.is_whole_due(counted, LEAF_BYTES, Some(self.source.cache().capacity_bytes() / CACHE_PER_COLUMN)) {
            return;
        }
        let (source, segment) = (self.source.clone(), span.segment.clone());
        let load = async move {
            let (root, _) = cached_block(&source, &segment, stored.root()).await.map_err(|error| error.to_string())?;
            let run = stored.open(kept_bytes(&root)).map_err(|error| error.to_string())?;
            let number = Some(run.leaf_of(rank as usize)).filter(|number| *number < run.leaf_count());
            match number.map(|number| run.leaf(number)).transpose().map_err(|error| error.to_string())? {
                Some(Leaf::Stored(read)) => cached_block(&source, &segment, read).await.map(drop).map_err(|error| error.to_string()),
                _ => Ok(()),
            }
        };
        task::spawn("load a leaf", async move {
            if let Err(error) = load.await {
                tracing::debug!(error, "a leaf of an index is not loaded, and storage goes on searching it");
            }
        });
    }
}
