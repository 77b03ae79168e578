//! Fetches all that a [`RowReader`] has missed, at once: searches at storage, blocks of runs, whole pages where they are worth their
//! memory, and otherwise single rows, which storage picks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::array::{ArrayRef, UInt8Array};
use arrow::buffer::Buffer;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use quire_cache::CacheError;
use quire_client::PICKED_ROWS_MAX;
use quire_error::SqlError;
use quire_kit::task;
use quire_operators::errors::scan_error;
use quire_operators::phases::{self, Phase};
use quire_scan::{ScanCounters, Tier};
use quire_segment::{Block, Leaf, WHOLE_BYTES_MAX};
use quire_types::{ColumnId, PageId, PageRead, SegmentId, SegmentMeta, SqlType, TableId, bytes_of};

use crate::indexes::batch_index::BatchIndex;
use crate::indexes::seeks;
use crate::indexes::spans::{Index, Span, SpanOrder, first_row};
use crate::page_reader::{PageColumns, decode_error, moved};
use crate::row_reader::{Place, RowReader, WantedOrder, WantedPage, Window, kept_bytes, run_error, windows};
use crate::strip_reader::RowGroup;

/// The most concurrent reads of one lookup.
const READS_MAX: usize = 256;
/// The most pages that a lookup reads concurrently for values that the storage node does not pick out for it. Such pages may have to be
/// read whole.
const PAGES_MAX: usize = 8;
/// The most segment parts whose index entries one fetch builds in memory. The lookup releases those without a match before it requests
/// more.
const RUNS_MAX: usize = 4;
/// A column counts as fitting in memory if it takes at most the page cache's size divided by this number.
pub(crate) const CACHE_PER_COLUMN: u64 = 4;
/// An index counts as fitting in memory if it takes at most the page cache's size divided by this number. A table has several indexes.
const CACHE_PER_INDEX: u64 = 16;
/// The most index leaves that are read ahead at a time: a few megabytes.
const LEAVES_AHEAD: usize = 256;
/// The most rows of a segment for which a lookup always reads whole pages instead of single values, however large the table is.
pub(crate) const SMALL_SEGMENT_ROWS_MAX: u64 = 32_768;
/// When a lookup needs this many values of a page at once, the page is read whole if its column fits in memory.
const MANY_VALUES: usize = 64;

enum FetchedData {
    Page(PageId, ArrayRef),
    Values(Vec<(Place, Window)>),
    BetweenMarks(Place, Window),
    Searches(seeks::Results),
    /// A fetch that returns no data because it has cached its result: sampled keys with their segment's index, or a batch's index in the
    /// batch.
    Kept,
}

type FetchFuture<'a> = BoxFuture<'a, Result<FetchedData, SqlError>>;

/// Estimates the size of a decoded page in memory.
fn decoded_bytes(segment: &SegmentMeta, read: PageRead) -> u64 {
    u64::from(read.length) + 8 * u64::from(segment.row_groups[read.page.row_group as usize].rows)
}

impl RowReader {
    /// Whether a page is read whole even for a single value, because that is no slower than reading a part and does not crowd the cache.
    pub(crate) fn is_small(&self, segment: &SegmentMeta, page: PageId) -> bool {
        let is_small =
            |read: PageRead| read.length <= WHOLE_BYTES_MAX && (segment.rows <= SMALL_SEGMENT_ROWS_MAX || self.fits(segment, read));
        segment.page_read(page.row_group as usize, page.column).is_none_or(is_small)
    }

    /// Whether a page's whole column fits in its share of the page cache, assuming that its other pages have as many bytes per row.
    pub(crate) fn fits(&self, segment: &SegmentMeta, read: PageRead) -> bool {
        let row_bytes = decoded_bytes(segment, read) / u64::from(segment.row_groups[read.page.row_group as usize].rows.max(1));
        row_bytes.saturating_mul(self.table_rows) <= self.source.cache().capacity_bytes() / CACHE_PER_COLUMN
    }

    /// Whether a lookup of single values should wait for their whole page to be read. If not, a frequently used page starts loading in the
    /// background.
    fn takes_whole(&self, page: PageId, wanted: &WantedPage) -> Result<bool, SqlError> {
        let segment = &wanted.segment;
        let Some(read) = segment.page_read(page.row_group as usize, page.column) else { return Ok(true) };
        if wanted.is_whole || self.is_small(segment, page) || self.fits(segment, read) && wanted.values.len() >= MANY_VALUES {
            return Ok(true);
        }
        self.note_look(segment, page, wanted.ty).map(|()| false)
    }

    /// Counts a lookup that has done without a page, and starts loading the page in the background if it is used often.
    pub(crate) fn note_look(&self, segment: &Arc<SegmentMeta>, page: PageId, ty: SqlType) -> Result<(), SqlError> {
        let (Some(read), source) = (segment.page_read(page.row_group as usize, page.column), &self.source) else { return Ok(()) };
        let room = (!self.fits(segment, read)).then(|| source.cache().capacity_bytes() / CACHE_PER_COLUMN);
        if source.looks.is_whole_due(page, decoded_bytes(segment, read), room) {
            // The cache reads a page in a task of its own, which the first poll starts.
            Box::pin(source.page(segment, page.row_group as usize, page.column, ty)).now_or_never().transpose().map_err(scan_error)?;
        }
        Ok(())
    }

    /// Whether an index fits in its share of the page cache, given the size of its leaves in one segment.
    pub(crate) fn index_fits(&self, leaf_bytes: u64, segment: &SegmentMeta) -> bool {
        leaf_bytes.div_ceil(segment.rows.max(1)).saturating_mul(self.table_rows) <= self.source.cache().capacity_bytes() / CACHE_PER_INDEX
    }

    /// Starts loading the other leaf blocks of a segment's frequently used index, if the index fits in memory. Otherwise each leaf would
    /// cost some lookup a request.
    fn read_leaves_ahead(&self, span: &Span) -> Result<(), SqlError> {
        let (SpanOrder::Stored(stored, _), cache) = (&span.order, self.source.cache()) else { return Ok(()) };
        let Some(root) = cache.decoded_if_resident(&stored.root().page) else { return Ok(()) };
        let run = stored.open(kept_bytes(&root)).map_err(run_error)?;
        if !self.index_fits(stored.leaf_bytes(), &span.segment) || !self.source.looks.is_whole_due(stored.root().page, 0, None) {
            return Ok(());
        }
        let mut started = 0;
        for number in 0..run.leaf_count() {
            if started < LEAVES_AHEAD
                && let Leaf::Stored(read) = run.leaf(number).map_err(run_error)?
            {
                // The first poll starts the read. A lookup that needs the leaf meets its error again.
                started += usize::from(cached_block(&self.source, &span.segment, read).now_or_never().is_none());
            }
        }
        Ok(())
    }

    /// Fetches all pages, values and index blocks that the reader needed and did not find in memory. `columns` are the table
    /// positions of the columns that will be read of the rows that searches find.
    pub(crate) async fn fetch(&mut self, index: &Arc<Index>, columns: &[usize], counters: &ScanCounters) -> Result<(), SqlError> {
        let mut misses = self.misses.take().expect("something was missed");
        let fetch = Fetch { source: &self.source, counters };
        let (mut searches, sent): (Vec<_>, Vec<_>);
        let (mut reads, mut picked, mut runs): (Vec<FetchFuture<'_>>, _, _) = (vec![], vec![], 0..RUNS_MAX);
        searches = vec![];
        for order in misses.wanted_orders.drain(..) {
            match order {
                WantedOrder::Search(search) => searches.push(search),
                WantedOrder::Block(span, read) => {
                    self.read_leaves_ahead(&span)?;
                    reads.push(fetch.block(index, span, read).boxed());
                }
                WantedOrder::Run(span) => reads.extend(runs.next().map(|_| fetch.run(index, span).boxed())),
                WantedOrder::Marks(span) => reads.push(fetch.marks(index, span).boxed()),
                WantedOrder::Batch(batch) => {
                    let index = index.clone();
                    reads.push(
                        async move { task::blocking(move || BatchIndex::make(&batch, &index)).await.map(|()| FetchedData::Kept) }.boxed(),
                    );
                }
            }
        }
        sent = self.columns_to_send(index, columns, &searches);
        if !searches.is_empty() {
            reads.push(
                seeks::ask(fetch.source, index, (&searches, &sent), counters).map(|results| Ok(FetchedData::Searches(results))).boxed(),
            );
        }
        for (page, mut wanted) in misses.wanted_pages.drain() {
            wanted.values.sort_unstable();
            wanted.values.dedup();
            if self.takes_whole(page, &wanted)? {
                reads.push(fetch.whole(page, wanted).boxed());
                continue;
            }
            wanted.between_marks.dedup();
            for rows in wanted.between_marks.drain(..) {
                reads.push(fetch.between_marks(wanted.segment.clone(), page, wanted.ty, rows).boxed());
            }
            if !wanted.values.is_empty() {
                picked.push((page, wanted));
            }
        }
        if !picked.is_empty() {
            reads.push(fetch.values(index.table.id, picked).boxed());
        }
        for fetched in all(reads, READS_MAX).await? {
            match fetched {
                FetchedData::Page(page, values) => drop(misses.pages.insert(page, values)),
                FetchedData::Values(values) => misses.values.extend(values),
                FetchedData::BetweenMarks(place, window) => drop(misses.between_marks.insert(place, window)),
                FetchedData::Searches(results) => {
                    self.note_results(index, &searches, &sent, &results)?;
                    misses.searches.extend(results.searches);
                    misses.values.extend(results.values);
                }
                FetchedData::Kept => {}
            }
        }
        self.misses = Some(misses);
        Ok(())
    }
}

pub(crate) async fn cached_block(
    source: &PageColumns,
    segment: &SegmentMeta,
    read: PageRead,
) -> Result<(ArrayRef, quire_cache::Tier), CacheError> {
    let rows = segment.rows;
    let checked = move |bytes: Bytes| {
        // A copy: the bytes may be a small part of a large reply.
        let block = Buffer::from(bytes.as_ref());
        Block::check(&block, rows).map_err(|error| error.to_string())?;
        Ok(Arc::new(UInt8Array::new(block.into(), None)) as ArrayRef)
    };
    source.decoded(read, checked).await
}

/// Returns the bytes of a block of a segment's run, and counts the read.
pub(crate) async fn counted_block(
    source: &PageColumns,
    segment: &SegmentMeta,
    read: PageRead,
    counters: &ScanCounters,
) -> Result<Buffer, SqlError> {
    let block = cached_block(source, segment, read).await;
    let (block, tier, bytes) = moved(block.map_err(|error| scan_error(decode_error(format!("page {}", read.page), error)))?, read);
    counters.page(tier, bytes, &block);
    Ok(kept_bytes(&block))
}

/// Runs reads concurrently, at most `at_once` at a time, and returns their results in any order.
fn all<'a, T: Send + 'a>(reads: Vec<BoxFuture<'a, Result<T, SqlError>>>, at_once: usize) -> BoxFuture<'a, Result<Vec<T>, SqlError>> {
    futures::TryStreamExt::try_collect(stream::iter(reads).buffer_unordered(at_once)).boxed()
}

#[derive(Clone, Copy)]
struct Fetch<'a> {
    source: &'a PageColumns,
    counters: &'a ScanCounters,
}

impl<'a> Fetch<'a> {
    fn row_group<'b>(self, segment: &'b Arc<SegmentMeta>, number: usize) -> RowGroup<'b>
    where
        'a: 'b,
    {
        RowGroup { source: self.source, segment, number, counters: self.counters }
    }

    async fn run(self, index: &Index, span: Arc<Span>) -> Result<FetchedData, SqlError> {
        index.build(self.source, &span, self.counters).await.map(|(page, run)| FetchedData::Page(page, run))
    }

    async fn marks(self, index: &Index, span: Arc<Span>) -> Result<FetchedData, SqlError> {
        let marks = self.row_group(&span.segment, span.row_groups.start).marks().map(|marks| marks.map(Some));
        let marks = self.source.strips.sooner(false, marks.boxed(), async { Ok(None) }.boxed()).await?;
        if let SpanOrder::Clustered(kept) = &span.order {
            kept.get_or_init(|| marks.filter(|columns| columns.len() >= index.parts().len()));
        }
        Ok(FetchedData::Kept)
    }

    /// Fetches a block of the index that a segment stores. If that fails or is late, builds the index entries from column pages, which
    /// caches may have while the object store is down.
    async fn block(self, index: &Index, span: Arc<Span>, read: PageRead) -> Result<FetchedData, SqlError> {
        let stored = async {
            let block =
                cached_block(self.source, &span.segment, read).await.map_err(|error| decode_error(format!("page {}", read.page), error))?;
            let (block, tier, bytes) = moved(block, read);
            self.counters.page(tier, bytes, &block);
            Ok(Some((read.page, block)))
        };
        let built = async {
            if let SpanOrder::Stored(_, has_failed) = &span.order {
                has_failed.store(true, Ordering::Relaxed);
            }
            index.build(self.source, &span, self.counters).await
        };
        self.source.strips.sooner(false, stored.boxed(), built.boxed()).await.map(|(page, block)| FetchedData::Page(page, block))
    }

    async fn whole(self, page: PageId, wanted: WantedPage) -> Result<FetchedData, SqlError> {
        Ok(FetchedData::Page(page, self.row_group(&wanted.segment, page.row_group as usize).whole(page.column, wanted.ty).await?))
    }

    async fn between_marks(self, segment: Arc<SegmentMeta>, page: PageId, ty: SqlType, rows: Range<u32>) -> Result<FetchedData, SqlError> {
        let start = (rows.start - first_row(&segment, page.row_group as usize)) as usize;
        let values = self.row_group(&segment, page.row_group as usize).range(page.column, ty, start..start + rows.len()).await?;
        Ok(FetchedData::BetweenMarks((page, rows.start), Window { segment: segment.id, rows, values, only: None }))
    }

    async fn values(self, table: TableId, wanted: Vec<(PageId, WantedPage)>) -> Result<FetchedData, SqlError> {
        let are_near = wanted.len() <= 4 * PAGES_MAX && wanted.iter().all(|(page, _)| self.source.cache().has(page));
        let picked = async { Ok(if are_near && self.source.strips.were_late() { None } else { self.picked(table, &wanted).await }) };
        let from_strips = async {
            let reads: Vec<_> = wanted.iter().map(|(page, wanted)| self.values_of_page(*page, wanted).boxed()).collect();
            Ok(all(reads, PAGES_MAX).await?.concat())
        };
        self.source.strips.sooner(are_near, picked.boxed(), from_strips.boxed()).await.map(FetchedData::Values)
    }

    /// Asks storage to pick the wanted values out of their pages. Returns `None` if storage declines.
    async fn picked(self, table: TableId, wanted: &[(PageId, WantedPage)]) -> Option<Vec<(Place, Window)>> {
        let pick = Pick::of(wanted);
        let count: usize = pick.rows.iter().map(|(_, positions)| positions.len()).sum();
        if count > PICKED_ROWS_MAX {
            return None;
        }
        let mut values = vec![];
        let _reading = phases::enter(Phase::PageReads);
        for (places, bytes) in self.source.client.pick(table, &pick.rows, &pick.columns).await? {
            let of_segment = |at: &usize| pick.rows[*at].1.iter().map(|position| (pick.rows[*at].0.id, *position)).collect::<Vec<_>>();
            let asked: Vec<(SegmentId, u32)> = places.iter().flat_map(of_segment).collect();
            let rows = self.source.picked_rows(&bytes, asked.len(), &pick.columns)?;
            self.counters.page(Tier::Remote, bytes.len() as u64, rows.column(0));
            let of_node = pick.values(wanted, &asked, &rows);
            self.source.single_values.keep(&of_node, bytes.len());
            values.extend(of_node);
        }
        Some(values)
    }

    async fn values_of_page(self, page: PageId, wanted: &WantedPage) -> Result<Vec<(Place, Window)>, SqlError> {
        let first = first_row(&wanted.segment, page.row_group as usize);
        let positions: Vec<usize> = wanted.values.iter().map(|position| (position - first) as usize).collect();
        let column = self.row_group(&wanted.segment, page.row_group as usize).values(page.column, wanted.ty, &positions).await?;
        let mut values = vec![];
        windows(page, &wanted.values, &column, |position| wanted.values.partition_point(|other| *other < position), &mut values);
        self.source.single_values.keep(&values, bytes_of(&column));
        Ok(values)
    }
}

/// A request for storage to pick values: each wanted column of each wanted row. Both lists are in ascending order.
struct Pick {
    rows: Vec<(Arc<SegmentMeta>, Vec<u32>)>,
    columns: Vec<(ColumnId, SqlType)>,
}

impl Pick {
    fn of(wanted: &[(PageId, WantedPage)]) -> Pick {
        let (mut rows, mut columns) = (BTreeMap::new(), BTreeMap::new());
        for (page, wanted) in wanted {
            rows.entry(page.segment).or_insert_with(|| (wanted.segment.clone(), vec![])).1.extend_from_slice(&wanted.values);
            columns.insert(page.column, wanted.ty);
        }
        for (_, positions) in rows.values_mut() {
            positions.sort_unstable();
            positions.dedup();
        }
        Pick { rows: rows.into_values().collect(), columns: columns.into_iter().collect() }
    }

    /// Extracts the wanted values from one node's answer, each with its page and position. `rows` are those of the answer, ascending.
    fn values(&self, wanted: &[(PageId, WantedPage)], rows: &[(SegmentId, u32)], answer: &RecordBatch) -> Vec<(Place, Window)> {
        let mut values = vec![];
        for (page, wanted) in wanted.iter().filter(|(page, _)| rows.binary_search_by_key(&page.segment, |row| row.0).is_ok()) {
            let column = answer.column(self.columns.partition_point(|(id, _)| *id < page.column));
            let row = |position: u32| rows.partition_point(|row| *row < (page.segment, position));
            windows(*page, &wanted.values, column, row, &mut values);
        }
        values
    }
}
