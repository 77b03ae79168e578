//! Reads single values and blocks of index runs from memory. Misses are recorded, and [fetched](super::row_fetch) together.
//!
//! So a lookup is synchronous code that never waits: it returns `None`, and is repeated after the fetch.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::array::{ArrayRef, AsArray};
use arrow::buffer::Buffer;
use arrow::datatypes::{Int64Type, UInt8Type};
use foldhash::HashMap;
use parking_lot::Mutex;
use quire_error::SqlError;
use quire_operators::errors::scan_error;
use quire_scan::MemoryRows;
use quire_segment::{Block, Leaf, MARK_ROWS, Run, SegmentError};
use quire_types::{ColumnDef, ColumnId, PageId, PageRead, ROW_ID_COLUMN, RowIds, SegmentId, SegmentMeta, SqlType};

use crate::indexes::seeks::{Found, SearchKey, WantedSearch};
use crate::indexes::spans::{Index, Span, SpanOrder};
use crate::page_reader::{PageColumns, decode_error, missing};
use crate::usage::CursorCounts;

/// The size at which the [`SingleValues`] cache of column values starts a new generation and evicts the older of its two: some ten thousand
/// rows.
const GENERATION_BYTES: usize = 4 << 20;

/// This many consecutive values of a column, starting at a multiple of this number, share one cache entry under the first one's position.
const STRETCH_ROWS: u32 = 8;

/// Consecutive rows of one column of a segment.
#[derive(Clone)]
pub(crate) struct Window {
    pub(crate) segment: SegmentId,
    /// The positions in the segment of the consecutive rows whose values are held.
    pub(crate) rows: Range<u32>,
    /// The column's values, possibly in a narrower integer type or dictionary-encoded.
    pub(crate) values: ArrayRef,
    /// The index in `values` of the single value that all the rows share, or `None` if each row has its own.
    pub(crate) only: Option<u32>,
}

impl Window {
    #[inline]
    pub(crate) fn has(&self, segment: SegmentId, position: u32) -> bool {
        self.segment == segment && self.rows.contains(&position)
    }

    #[inline]
    pub(crate) fn cell(&self, position: u32) -> (&ArrayRef, usize) {
        (&self.values, self.only.unwrap_or(position - self.rows.start) as usize)
    }
}

/// A page, and a position in its segment.
pub(crate) type Place = (PageId, u32);

/// Appends to `out` the cache entries for values of a page at distinct ascending positions. `row_of` maps a position to its index in
/// `values`.
pub(crate) fn windows(
    page: PageId,
    mut positions: &[u32],
    values: &ArrayRef,
    row_of: impl Fn(u32) -> usize,
    out: &mut Vec<(Place, Window)>,
) {
    while let Some(&first) = positions.first() {
        let (segment, row) = (page.segment, row_of(first));
        let window = if first.is_multiple_of(STRETCH_ROWS) && positions.get(STRETCH_ROWS as usize - 1) == Some(&(first + STRETCH_ROWS - 1))
        {
            Window { segment, rows: first..first + STRETCH_ROWS, values: values.slice(row, STRETCH_ROWS as usize), only: None }
        } else {
            Window { segment, rows: first..first + 1, values: values.clone(), only: Some(row as u32) }
        };
        positions = &positions[window.rows.len()..];
        out.push(((page, first), window));
    }
}

fn window_at(windows: &HashMap<Place, Window>, (page, position): Place) -> Option<&Window> {
    let stretch = || windows.get(&(page, position - position % STRETCH_ROWS)).filter(|window| window.rows.contains(&position));
    windows.get(&(page, position)).or_else(stretch)
}

/// A node's cache of the column values that lookups have recently fetched without reading their whole pages. It has two generations: when
/// the new one is full, it replaces the old one.
#[derive(Default)]
pub(crate) struct SingleValues(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    new: HashMap<Place, Window>,
    old: HashMap<Place, Window>,
    new_bytes: usize,
}

impl SingleValues {
    fn get(&self, place: Place) -> Option<Window> {
        let kept = self.0.lock();
        window_at(&kept.new, place).or_else(|| window_at(&kept.old, place)).cloned()
    }

    pub(crate) fn keep(&self, values: &[(Place, Window)], bytes: usize) {
        let bytes = bytes + size_of_val(values);
        if bytes > GENERATION_BYTES {
            return;
        }
        let mut kept = self.0.lock();
        if kept.new_bytes + bytes > GENERATION_BYTES {
            let Generations { new, old, new_bytes } = &mut *kept;
            std::mem::swap(new, old);
            new.clear();
            *new_bytes = 0;
        }
        kept.new_bytes += bytes;
        kept.new.extend(values.iter().cloned());
    }
}

/// The parts of one page that a lookup needs fetched.
pub(crate) struct WantedPage {
    pub(crate) segment: Arc<SegmentMeta>,
    pub(crate) ty: SqlType,
    /// The positions in the segment of the single values that a lookup needs from a page.
    pub(crate) values: Vec<u32>,
    /// The ranges of a page's rows, each between two sampled keys, that a lookup needs fetched.
    pub(crate) between_marks: Vec<Range<u32>>,
    pub(crate) is_whole: bool,
}

/// A part of an index that a lookup needs fetched or built.
pub(crate) enum WantedOrder {
    Block(Arc<Span>, PageRead),
    Search(WantedSearch),
    Run(Arc<Span>),
    Marks(Arc<Span>),
    Batch(Arc<MemoryRows>),
}

/// The data that a lookup lacks, and the data that was fetched for it. The lookup holds the latter itself, since the caches may have no
/// room.
#[derive(Default)]
pub(crate) struct Misses {
    pub(crate) wanted_pages: HashMap<PageId, WantedPage>,
    pub(crate) wanted_orders: Vec<WantedOrder>,
    pub(crate) pages: HashMap<PageId, ArrayRef>,
    pub(crate) values: HashMap<Place, Window>,
    pub(crate) between_marks: HashMap<Place, Window>,
    /// The results of searches at storage; `None` for one that storage has declined.
    pub(crate) searches: HashMap<SearchKey, Option<Found>>,
}

pub(crate) struct RowReader {
    pub(crate) source: Arc<PageColumns>,
    /// The number of rows in all the table's segments.
    pub(crate) table_rows: u64,
    pub(crate) misses: Option<Box<Misses>>,
    pub(crate) counts: CursorCounts,
}

impl RowReader {
    #[inline]
    pub(crate) fn new(source: Arc<PageColumns>, table_rows: u64) -> RowReader {
        RowReader { source, table_rows, misses: None, counts: CursorCounts::default() }
    }

    /// Loads into `window` a range of a segment's column values that includes the row at `position`, unless it has that row already.
    /// Returns false if the value must be fetched first.
    #[inline]
    pub(crate) fn reach(
        &mut self,
        window: &mut Option<Window>,
        segment: &Arc<SegmentMeta>,
        column: &ColumnDef,
        position: u32,
    ) -> Result<bool, SqlError> {
        if window.as_ref().is_some_and(|window| window.has(segment.id, position)) {
            return Ok(true);
        }
        *window = match segment.column_ordinal(column.id) {
            Some(_) => self.value(segment, (column.id, column.ty), position),
            None => Some(Window { segment: segment.id, rows: 0..u32::MAX, values: missing(column, 1).map_err(scan_error)?, only: Some(0) }),
        };
        Ok(window.is_some())
    }

    #[inline]
    pub(crate) fn row_id(&mut self, window: &mut Option<Window>, segment: &Arc<SegmentMeta>, position: u32) -> Option<u64> {
        if let RowIds::Base(base) = segment.row_ids {
            return Some(base.0 + u64::from(position));
        }
        if !window.as_ref().is_some_and(|window| window.has(segment.id, position)) {
            *window = self.value(segment, (ROW_ID_COLUMN, SqlType::Int8), position);
        }
        let (ids, row) = window.as_ref()?.cell(position);
        Some(ids.as_primitive::<Int64Type>().value(row) as u64)
    }

    fn value(&mut self, segment: &Arc<SegmentMeta>, (column, ty): (ColumnId, SqlType), position: u32) -> Option<Window> {
        let (page, rows) = page_at(segment, column, position);
        if let Some(misses) = &mut self.misses {
            if let Some(held) = window_at(&misses.values, (page, position)) {
                return Some(held.clone());
            }
            // The neighbour of a missed value is fetched sooner than the caches are searched for it. Each stretch is searched once.
            if let Some(wanted) = misses.wanted_pages.get_mut(&page)
                && wanted.values.last().is_some_and(|last| last.abs_diff(position) == 1 && last / STRETCH_ROWS == position / STRETCH_ROWS)
            {
                wanted.values.push(position);
                return None;
            }
        }
        if let Some(values) = self.page(&page) {
            return Some(Window { segment: segment.id, rows, values, only: None });
        }
        let found = self.source.single_values.get((page, position));
        if found.is_none() {
            self.wanted(page, segment, ty).values.push(position);
        }
        found
    }

    /// Returns a key column's whole page, or at least its rows between the sampled keys around a position. Returns `None` if they must be
    /// fetched first.
    pub(crate) fn keys_around(&mut self, segment: &Arc<SegmentMeta>, (column, ty): (ColumnId, SqlType), position: u32) -> Option<Window> {
        let (page, rows) = page_at(segment, column, position);
        if let Some(values) = self.page(&page) {
            return Some(Window { segment: segment.id, rows, values, only: None });
        }
        let mark = position - (position - rows.start) % MARK_ROWS as u32;
        let held = self.misses.as_ref().and_then(|misses| misses.between_marks.get(&(page, mark)).cloned());
        if held.is_none() {
            self.wanted(page, segment, ty).between_marks.push(mark..rows.end.min(mark + MARK_ROWS as u32));
        }
        held
    }

    /// Returns a page or an index block if it is in memory.
    #[inline]
    pub(crate) fn page(&mut self, page: &PageId) -> Option<ArrayRef> {
        if let Some(held) = self.misses.as_ref().and_then(|misses| misses.pages.get(page)) {
            return Some(held.clone());
        }
        self.source.cache().decoded_if_resident(page).inspect(|_| self.counts.pages_memory += 1)
    }

    pub(crate) fn wanted(&mut self, page: PageId, segment: &Arc<SegmentMeta>, ty: SqlType) -> &mut WantedPage {
        let new = || WantedPage { segment: segment.clone(), ty, values: vec![], between_marks: vec![], is_whole: false };
        self.misses.get_or_insert_default().wanted_pages.entry(page).or_insert_with(new)
    }

    pub(crate) fn want(&mut self, order: WantedOrder) {
        self.misses.get_or_insert_default().wanted_orders.push(order);
    }

    /// Returns an index's sorted entries for a part of a segment, or `None` if they must be fetched first. Stored entries and those built
    /// in memory are the same, so a cursor may switch between them.
    pub(crate) fn run(&mut self, index: &Index, span: &Arc<Span>) -> Result<Option<Run>, SqlError> {
        let is_stored_only = matches!(&span.order, SpanOrder::Stored(_, has_failed) if !has_failed.load(Ordering::Relaxed));
        if !is_stored_only && let Some(run) = self.page(&index.page_of(&self.source, span)?) {
            return Run::in_memory(kept_bytes(&run)).map(Some).map_err(run_error);
        }
        let SpanOrder::Stored(stored, _) = &span.order else {
            self.want(WantedOrder::Run(span.clone()));
            return Ok(None);
        };
        self.block(span, stored.root()).map(|root| stored.open(root)).transpose().map_err(run_error)
    }

    pub(crate) fn leaf(&mut self, span: &Arc<Span>, run: &Run, number: usize) -> Result<Option<Block>, SqlError> {
        match run.leaf(number).map_err(run_error)? {
            Leaf::InMemory(leaf) => Ok(Some(leaf)),
            Leaf::Stored(read) => self.block(span, read).map(Block::new).transpose().map_err(run_error),
        }
    }

    fn block(&mut self, span: &Arc<Span>, read: PageRead) -> Option<Buffer> {
        let block = self.page(&read.page);
        if block.is_none() {
            self.want(WantedOrder::Block(span.clone(), read));
        }
        block.as_ref().map(kept_bytes)
    }
}

/// Returns the page of a column that contains a position of the segment, and the positions of all its rows.
#[inline]
pub(crate) fn page_at(segment: &SegmentMeta, column: ColumnId, position: u32) -> (PageId, Range<u32>) {
    let (mut row_group, mut rows) = (0, 0..segment.row_groups[0].rows);
    while rows.end <= position {
        row_group += 1;
        rows = rows.end..rows.end + segment.row_groups[row_group].rows;
    }
    (PageId { segment: segment.id, row_group: row_group as u32, column }, rows)
}

/// Returns the bytes of an index block or of an index built in memory, which the page cache stores as an array of bytes.
#[inline]
pub(crate) fn kept_bytes(kept: &ArrayRef) -> Buffer {
    kept.as_primitive::<UInt8Type>().values().inner().clone()
}

pub(crate) fn run_error(error: SegmentError) -> SqlError {
    scan_error(decode_error("a run of an index".into(), error))
}
