//! An index over a table's segments. It consists of spans: rows of one segment that one order covers.
//!
//! A segment with a stored run is one span. Otherwise each row group is a span: its rows are stored in the index's order, or it gets a run
//! in memory.

use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use arrow::array::{ArrayRef, UInt8Array};
use foldhash::HashMap;
use futures::future::try_join_all;
use parking_lot::Mutex;
use quire_cache::FilterSlot;
use quire_error::SqlError;
use quire_kit::task;
use quire_operators::errors::scan_error;
use quire_scan::{ColumnSource, ScanCounters};
use quire_segment::{Footer, KeyHash, PlainRun, RUN_ROWS_MIN, RunId, StoredRun, key_successor};
use quire_types::{ColumnId, Datum, PageId, RowGroupMeta, SegmentMeta, Segments, TableDef};

use crate::indexes::batch_index::DeadRanks;
use crate::indexes::key_range::{BEYOND_ALL, Probe};
use crate::indexes::key_runs::UNDECLARED;
use crate::indexes::run_form::{RunForm, RunPart};
use crate::page_reader::PageColumns;

/// One index over a table's segments: an order of its rows, with cached key bounds and lookup state for each segment.
pub struct Index {
    pub table: Arc<TableDef>,
    /// The index's compiled definition, or `None` for all rows in storage order.
    pub form: Option<Arc<RunForm>>,
    /// The positions in the table of the columns that the index reads.
    pub reads: Vec<usize>,
    /// A cache of the per-segment indexes for the list of segments that was used last.
    segments: Mutex<(Arc<Segments>, Arc<[Arc<SegmentIndex>]>)>,
    /// The column id under which the page cache stores the entries of this index that were built in memory.
    kept_as: OnceLock<Option<ColumnId>>,
    /// The column id under which the page cache stores the lengths of a BM25 index's texts.
    lengths_kept_as: OnceLock<Option<ColumnId>>,
    /// The lock under which an index's entries are built in memory, for one part of a segment at a time. It bounds memory, and builds each
    /// part once for all waiting readers.
    building: tokio::sync::Mutex<()>,
}

/// The part of a table's index that covers one segment, with its key bounds.
pub(crate) struct SegmentIndex {
    segment: Arc<SegmentMeta>,
    pub(crate) bounds: KeyBounds,
    spans: OnceLock<Vec<Arc<Span>>>,
}

pub struct Span {
    pub segment: Arc<SegmentMeta>,
    pub row_groups: Range<usize>,
    /// The positions in a segment of the rows that one sorted order of an index covers.
    pub rows: Range<u32>,
    pub bounds: KeyBounds,
    pub order: SpanOrder,
    pub(crate) filter: Option<SpanFilter>,
    pub(crate) dead: DeadRanks,
    /// Whether the index entries for a part of a segment are known to include no row whose key expressions have failed.
    pub(crate) has_no_failed_rows: AtomicBool,
}

/// The Bloom filter over the keys that an index has in a segment.
pub(crate) struct SpanFilter {
    pub(crate) id: RunId,
    pub(crate) slot: Arc<FilterSlot>,
    /// The number of parts of the filter's keys. A segment's order may have more than the index.
    parts: usize,
    has_first_parts: bool,
}

impl SpanFilter {
    /// Returns the number of leading key parts to hash for a search with so many equalities; `None` if the filter cannot answer it.
    #[inline]
    pub(crate) fn hashed_parts(&self, equalities: usize) -> Option<usize> {
        if equalities >= self.parts { Some(self.parts) } else { (self.has_first_parts && equalities > 0).then_some(1) }
    }

    /// Returns the hash for which a search asks the filter.
    #[inline]
    pub(crate) fn hash(&self, probe: &Probe) -> Option<KeyHash> {
        probe.hash_of(self.hashed_parts(probe.equal_ends.len())?)
    }
}

pub enum SpanOrder {
    /// The index has no keys, and returns the rows in storage order.
    None,
    /// The segment's rows are stored in the index's order. Holds the key columns of some sampled rows, once fetched.
    Clustered(OnceLock<Option<Vec<ArrayRef>>>),
    /// The segment stores the index's sorted entries. The flag is set once a block of them could not be read, so that entries built in
    /// memory may replace them.
    Stored(StoredRun, AtomicBool),
    InMemory,
}

impl Index {
    pub(crate) fn new(table: Arc<TableDef>, form: Option<Arc<RunForm>>) -> Index {
        let position = |id: &ColumnId| table.columns.iter().position(|column| column.id == *id).expect("a form reads columns of its table");
        let reads = form.iter().flat_map(|form| &form.reads).map(position).collect();
        Index {
            table,
            form,
            reads,
            segments: Mutex::default(),
            kept_as: OnceLock::new(),
            lengths_kept_as: OnceLock::new(),
            building: tokio::sync::Mutex::default(),
        }
    }

    #[inline]
    pub fn id(&self) -> u64 {
        self.form.as_ref().map_or(0, |form| form.id.0)
    }

    /// Returns the parts of the index's keys; none for an inverted index.
    #[inline]
    pub fn parts(&self) -> &[RunPart] {
        self.form.as_ref().filter(|form| form.scheme.is_none()).map_or(&[], |form| form.parts.as_slice())
    }

    /// Whether each row has exactly one entry in the index.
    pub(crate) fn has_every_row(&self) -> bool {
        self.form.as_ref().is_none_or(|form| form.scheme.is_none() && !self.has_expressions())
    }

    /// Whether this is one of the table's declared indexes, whose entries segments store.
    pub(crate) fn is_declared(&self) -> bool {
        self.form.as_ref().is_some_and(|form| form.ordinal != UNDECLARED)
    }

    fn has_expressions(&self) -> bool {
        self.form.as_ref().is_some_and(|form| form.predicate.is_some() || form.parts.iter().any(|part| part.expr.is_some()))
    }

    pub(crate) fn in_segments(&self, segments: &Arc<Segments>) -> Arc<[Arc<SegmentIndex>]> {
        let mut last = self.segments.lock();
        if !Arc::ptr_eq(&last.0, segments) {
            let known: HashMap<_, _> = last.1.iter().map(|known| (Arc::as_ptr(&known.segment), known.clone())).collect();
            let of = |segment: &Arc<SegmentMeta>| known.get(&Arc::as_ptr(segment)).cloned().unwrap_or_else(|| self.in_segment(segment));
            *last = (segments.clone(), segments.iter().map(of).collect());
        }
        last.1.clone()
    }

    pub(crate) fn in_segment(&self, segment: &Arc<SegmentMeta>) -> Arc<SegmentIndex> {
        let bounds = KeyBounds::of(self.parts(), segment, &segment.row_groups);
        Arc::new(SegmentIndex { segment: segment.clone(), bounds, spans: OnceLock::new() })
    }

    /// Returns the part of a segment that contains a row group and is covered by one sorted order of the index.
    pub(crate) fn span(&self, source: &PageColumns, segment: &Arc<SegmentMeta>, row_group: usize) -> Result<Span, SqlError> {
        let (all, one) = (0..segment.row_groups.len(), row_group..row_group + 1);
        let (order, row_groups, filter) = match &self.form {
            None => (SpanOrder::None, all, None),
            Some(form) => {
                let footer = source.footer(segment).map_err(scan_error)?;
                let filter = |(id, parts): (RunId, usize)| {
                    let filter = footer.filter(segment, id)?;
                    Some(SpanFilter { id, slot: source.cache().filter_slot(filter.read), parts, has_first_parts: filter.has_first_parts })
                };
                match footer.run(segment, form.id) {
                    Some(run) => (SpanOrder::Stored(run, AtomicBool::new(false)), all, filter((form.id, self.parts().len()))),
                    None if form.is_clustered(&footer) => {
                        (SpanOrder::Clustered(OnceLock::new()), one, self.order_of(&footer).and_then(filter))
                    }
                    None => (SpanOrder::InMemory, one, None),
                }
            }
        };
        let rows = first_row(segment, row_groups.start)..first_row(segment, row_groups.end);
        let bounds = KeyBounds::of(self.parts(), segment, &segment.row_groups[row_groups.clone()]);
        let (dead, has_no_failed_rows) = (DeadRanks::new(rows.len()), AtomicBool::new(false));
        Ok(Span { segment: segment.clone(), dead, has_no_failed_rows, row_groups, rows, bounds, order, filter })
    }

    /// Returns the fingerprint and the number of key parts of a segment's order, if the segment has any Bloom filter.
    fn order_of(&self, footer: &Footer) -> Option<(RunId, usize)> {
        footer.has_filters().then(|| PlainRun::of_order(&self.table, footer.sorted_by()))?.map(|order| (order.id, order.columns.len()))
    }

    /// Returns the id under which the page cache stores the index entries built in memory for a part of a segment.
    pub(crate) fn page_of(&self, source: &PageColumns, span: &Span) -> Result<PageId, SqlError> {
        self.named_page(&self.kept_as, "run", source, span)
    }

    /// Returns the id under which the page cache stores the lengths of the texts that a BM25 index has in a part of a segment.
    pub(crate) fn lengths_page(&self, source: &PageColumns, span: &Span) -> Result<PageId, SqlError> {
        self.named_page(&self.lengths_kept_as, "lengths", source, span)
    }

    fn named_page(&self, kept_as: &OnceLock<Option<ColumnId>>, name: &str, source: &PageColumns, span: &Span) -> Result<PageId, SqlError> {
        // Clones may give a column that a segment lacks different values.
        let missing = || self.reads.iter().map(|at| &self.table.columns[*at].missing).collect::<Vec<_>>();
        let column = *kept_as.get_or_init(|| source.parts.named(format!("{name} {} {:?}", self.id(), missing())));
        let column = column.ok_or_else(|| SqlError::internal("the page cache has no id left for an index"))?;
        Ok(PageId { segment: span.segment.id, row_group: span.row_groups.start as u32, column })
    }

    /// Requests that the index entries which a segment lacks be built and stored, if the segment should have them.
    pub(crate) fn note_missed(&self, source: &PageColumns, span: &Span) {
        if span.segment.rows >= RUN_ROWS_MIN && self.is_declared() {
            source.runs.missed(self.table.id);
        }
    }

    /// Builds the index entries for a part of a segment in memory, and puts them in the page cache.
    pub async fn build(&self, source: &PageColumns, span: &Span, counters: &ScanCounters) -> Result<(PageId, ArrayRef), SqlError> {
        let (form, page) = (self.form.clone().expect("only keys and terms have runs"), self.page_of(source, span)?);
        let _turn = self.building.lock().await;
        if let Some(run) = source.cache().decoded_if_resident(&page) {
            return Ok((page, run));
        }
        self.note_missed(source, span);
        let mut groups = vec![];
        for group in span.row_groups.clone() {
            let reads: Vec<_> = self.reads.iter().map(|at| source.column(&span.segment, group, &self.table.columns[*at])).collect();
            let pages = try_join_all(reads).await.map_err(scan_error)?;
            pages.iter().for_each(|(page, tier, bytes)| counters.page(*tier, *bytes, page));
            let pages: Vec<ArrayRef> = pages.into_iter().map(|(page, ..)| page).collect();
            groups.push((pages, first_row(&span.segment, group)..first_row(&span.segment, group + 1)));
        }
        let build = move || -> Result<ArrayRef, SqlError> {
            let mut builder = form.builder();
            for (pages, rows) in groups {
                form.add(&mut builder, &pages, rows)?;
            }
            Ok(Arc::new(UInt8Array::new(builder.finish(form.id).bytes.into(), None)))
        };
        let run = task::blocking(build).await?;
        source.cache().keep(page, run.clone());
        Ok((page, run))
    }
}

impl SegmentIndex {
    /// Returns the parts of a segment that are each covered by one sorted order of the index. They need the segment's footer, so they are
    /// created only when a search first falls within its key bounds.
    #[inline]
    pub(crate) fn spans(&self, index: &Index, source: &PageColumns) -> Result<&[Arc<Span>], SqlError> {
        if let Some(spans) = self.spans.get() {
            return Ok(spans);
        }
        let (mut spans, mut next) = (vec![], 0);
        while next < self.segment.row_groups.len() {
            let span = index.span(source, &self.segment, next)?;
            next = span.row_groups.end;
            spans.push(Arc::new(span));
        }
        Ok(self.spans.get_or_init(|| spans))
    }
}

/// The position in a segment at which a row group begins.
#[inline]
pub(crate) fn first_row(segment: &SegmentMeta, row_group: usize) -> u32 {
    segment.row_groups[..row_group].iter().map(|group| group.rows).sum()
}

/// The bounds on the index keys of some rows, derived from the statistics of their pages.
pub struct KeyBounds {
    /// An inclusive lower bound on the encoded keys.
    pub(crate) least: Vec<u8>,
    /// An exclusive upper bound on the encoded keys.
    pub(crate) beyond: Vec<u8>,
    /// For each column of an index key, the inclusive lower and exclusive upper bound of its encoded values, independent of the other
    /// columns.
    parts: Vec<[Vec<u8>; 2]>,
}

impl KeyBounds {
    fn of(parts: &[RunPart], segment: &SegmentMeta, row_groups: &[RowGroupMeta]) -> KeyBounds {
        let extremes: Vec<Option<[Vec<u8>; 2]>> = parts.iter().map(|part| extremes(part, segment, row_groups)).collect();
        let joined = |end: usize| extremes.iter().map_while(Option::as_ref).flat_map(|part| part[end].clone()).collect::<Vec<u8>>();
        let half_open = |[least, mut greatest]: [Vec<u8>; 2]| {
            key_successor(&mut greatest);
            [least, greatest]
        };
        let [least, beyond] = half_open([joined(0), joined(1)]);
        KeyBounds { least, beyond, parts: extremes.into_iter().map(|part| half_open(part.unwrap_or_default())).collect() }
    }

    /// Whether any index key within these bounds may be in the searched range `probe`.
    #[inline]
    pub fn admit(&self, probe: &Probe) -> bool {
        probe.low < self.beyond && self.least < probe.high && (self.parts.len() < 2 || self.parts_admit(probe)) || probe.seeks_failed
    }

    fn parts_admit(&self, probe: &Probe) -> bool {
        let mut start = 0;
        for (end, [least, beyond]) in probe.equal_ends.iter().zip(&self.parts) {
            if !(least.as_slice()..beyond.as_slice()).contains(&&probe.low[start..*end]) {
                return false;
            }
            start = *end;
        }
        let (prefix, low) = probe.low.split_at(start);
        let high = probe.high.strip_prefix(prefix).unwrap_or(BEYOND_ALL);
        self.parts.get(probe.equal_ends.len()).is_none_or(|[least, beyond]| low < beyond.as_slice() && least.as_slice() < high)
    }
}

/// Returns the least and the greatest encoded value that a key part may have in some row groups, or `None` if page statistics do not tell.
fn extremes(part: &RunPart, segment: &SegmentMeta, row_groups: &[RowGroupMeta]) -> Option<[Vec<u8>; 2]> {
    let ordinal = segment.column_ordinal(part.column.filter(|_| part.expr.is_none() && part.is_direct())?)?;
    let key = |datum: Option<&Datum>| {
        let mut key = vec![];
        match datum {
            None => part.order.null(&mut key),
            Some(Datum::Bool(value)) => part.order.int(i64::from(*value), &mut key),
            Some(Datum::Int(value)) => part.order.int(*value, &mut key),
            Some(Datum::Float(value)) => part.order.float(*value, &mut key),
            Some(Datum::Decimal(value)) => part.order.decimal(*value, &mut key),
            Some(Datum::Text(value)) => part.order.bytes(value.as_bytes(), &mut key),
            Some(Datum::Bytes(_)) => return None,
        }
        Some(key)
    };
    let mut keys = vec![];
    for group in row_groups {
        let page = &group.pages[ordinal];
        if page.nulls > 0 {
            keys.push(key(None)?);
        }
        if page.nulls < group.rows {
            keys.extend([key(Some(page.min.as_ref()?))?, key(Some(page.max.as_ref()?))?]);
        }
    }
    Some([keys.iter().min()?.clone(), keys.iter().max()?.clone()])
}
