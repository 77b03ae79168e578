//! Starts the reads that a lookup will probably need next, if storage is far. They run in the background and only fill caches.
//!
//! A cold lookup waits for its keys, then for the directory of strips, then for its values, and a join repeats that for each table and each
//! row. Nothing here runs before a cursor has missed data. Nobody waits for these reads, so a lookup that needs one meets its error itself.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use quire_client::View;
use quire_error::SqlError;
use quire_kit::task;
use quire_operators::errors::scan_error;
use quire_scan::ScanCounters;
use quire_types::{ColumnId, PageId, PageRead, ROW_ID_COLUMN, RowIds, SegmentMeta, Segments, SqlType};
use quire_values::RowValue;

use super::{Cursor, Direction, KeyRange, Phase};
use crate::access::{AccessPath, TableAccess};
use crate::indexes::seeks::key_pages;
use crate::indexes::spans::{Index, Span, SpanOrder};
use crate::indexes::walk::Rows;
use crate::page_reader::{PageColumns, decode_error};
use crate::permits::Permit;
use crate::row_fetch::cached_block;
use crate::row_reader::{RowReader, WantedOrder, Window};
use crate::strip_reader::RowGroup;

/// From this latency of page reads, a wait costs more than some reads in vain. A page server's cache answers sooner.
const FAR_LATENCY: Duration = Duration::from_millis(5);
/// The most reads that are started for one table at a time, and their most bytes: about what arrives in the time of one wait.
const READS_MAX: usize = 32;
const BYTES_MAX: u64 = 4 << 20;
/// Those reads also take at most the page cache's size divided by this number.
const CACHE_PER_READ_AHEAD: u64 = 64;
/// A table is read ahead before its key is known only if it has at most this many segments, of which a lookup may need just one.
const SEGMENTS_MAX: usize = 16;
/// The key pages of such a table are read too if it has at most this many row groups.
const ROW_GROUPS_MAX: usize = 16;
/// The most keys that are looked up ahead of a cursor. A storage node picks rows for as many requests at once.
pub const KEYS_MAX: usize = 16;
/// The most rows of each such key whose values are fetched.
const ROWS_PER_KEY_MAX: usize = 32;

/// Whether storage is far, or no page read has measured it yet.
fn may_be_far(source: &PageColumns) -> bool {
    let latency = source.cache().remote_latency();
    latency.is_zero() || latency >= FAR_LATENCY
}

/// Starts reading what the first lookup in a table needs whatever its key is. `columns` are the table positions of the columns to read.
pub fn prepare_table(access: &TableAccess, path: Option<&AccessPath>, columns: &Arc<[usize]>, view: &Arc<View>, permit: Permit<'_>) {
    assert_eq!(permit.table().id, access.def.id, "a permit is for one table");
    let source = access.source();
    if !may_be_far(&source) {
        return;
    }
    let index = path.map_or(&access.all_rows, |path| &path.index).clone();
    let columns = columns.clone();
    let view = view.clone();
    task::spawn("read a table ahead", async move {
        let rows = match source.client.table(&view, index.table.id).await {
            Ok(Some(rows)) => rows,
            Ok(None) => return,
            Err(error) => return tracing::debug!(%error, "a table is not read ahead"),
        };
        let reader = RowReader::new(source, rows.segments.iter().map(|segment| segment.rows).sum());
        note_failure(ReadAhead::new(&reader, &index, &columns).table(&rows.segments));
    });
}

/// Starts reading what the values of the rows need whose keys a reader is about to fetch.
pub(super) fn beside_fetch(reader: &RowReader, index: &Index, columns: &[usize]) {
    if may_be_far(&reader.source) {
        note_failure(ReadAhead::new(reader, index, columns).values_of_misses());
    }
}

fn note_failure(started: Result<(), SqlError>) {
    if let Err(error) = started {
        tracing::debug!(%error, "a lookup does not read ahead");
    }
}

impl Cursor {
    /// Whether page reads have shown that storage is far, so that [`Cursor::look_up_ahead`] pays.
    pub fn is_storage_far(&self) -> bool {
        self.0.table.source.cache().remote_latency() >= FAR_LATENCY
    }

    /// Returns up to [`KEYS_MAX`] rows that follow the current row, as far as their values are in memory. Some may be deleted rows.
    pub fn upcoming_rows(&mut self) -> Result<Vec<Vec<RowValue>>, SqlError> {
        let state = &mut *self.0;
        let mut rows = vec![];
        if state.phase != Phase::Giving {
            return Ok(rows);
        }
        let mut windows: Vec<Option<Window>> = vec![None; state.columns.len()];
        for hit in state.chunk.hits.iter().skip(state.chunk.given).take(KEYS_MAX) {
            let mut row = Vec::with_capacity(windows.len());
            for (window, at) in windows.iter_mut().zip(state.columns.iter()) {
                let column = &state.table.def().columns[*at];
                let (values, offset) = match &state.walks[hit.walk as usize].rows {
                    Rows::Batch { batch, .. } => (batch.rows.column(*at), hit.position as usize),
                    Rows::Span(span) => {
                        if !state.lookup.reader.reach(window, &span.segment, column, hit.position)? {
                            return Ok(rows);
                        }
                        window.as_ref().expect("the value is reached").cell(hit.position)
                    }
                };
                row.push(RowValue::from_array(values, offset, column.ty));
            }
            rows.push(row);
        }
        Ok(rows)
    }

    /// Looks up keys side by side in the background, so that this cursor later finds their rows in the caches. An index with expressions
    /// is left alone, since its entries may have to be computed by a session.
    pub fn look_up_ahead(&self, keys: Vec<Vec<RowValue>>) {
        let state = &*self.0;
        if !state.lookup.index.has_every_row() {
            return;
        }
        for key in keys.into_iter().take(KEYS_MAX) {
            let mut cursor = Cursor::new(state.table.clone(), state.path.clone(), state.columns.clone());
            task::spawn("look up ahead", async move {
                let sought = cursor.seek(&KeyRange::equal(&key), Direction::Unordered, ROWS_PER_KEY_MAX);
                note_failure(match sought {
                    Ok(()) => cursor.next().await.map(drop),
                    Err(error) => Err(error),
                });
            });
        }
    }
}

/// Starts reads of one table within a budget. The cache reads a page in a task of its own, which the first poll starts.
struct ReadAhead<'a> {
    reader: &'a RowReader,
    index: &'a Index,
    /// The table positions of the columns that the lookup reads.
    columns: &'a [usize],
    reads: usize,
    bytes: u64,
}

impl<'a> ReadAhead<'a> {
    fn new(reader: &'a RowReader, index: &'a Index, columns: &'a [usize]) -> ReadAhead<'a> {
        ReadAhead { reader, index, columns, reads: 0, bytes: 0 }
    }

    fn table(&mut self, segments: &Arc<Segments>) -> Result<(), SqlError> {
        if segments.len() > SEGMENTS_MAX {
            return Ok(());
        }
        let has_few_row_groups = segments.iter().map(|segment| segment.row_groups.len()).sum::<usize>() <= ROW_GROUPS_MAX;
        for (segment, of_segment) in segments.iter().zip(self.index.in_segments(segments).iter()) {
            for span in of_segment.spans(self.index, &self.reader.source)? {
                match &span.order {
                    SpanOrder::Stored(run, _) => self.block(segment, run.root())?,
                    SpanOrder::Clustered(_) => self.sorted_keys(span, has_few_row_groups)?,
                    SpanOrder::None | SpanOrder::InMemory => {}
                }
            }
            self.values(segment, None)?;
        }
        Ok(())
    }

    fn values_of_misses(&mut self) -> Result<(), SqlError> {
        let reader = self.reader;
        let Some(misses) = &reader.misses else { return Ok(()) };
        for (page, wanted) in misses.wanted_pages.iter().filter(|(_, wanted)| wanted.is_whole) {
            self.values(&wanted.segment, Some(page.row_group as usize))?;
        }
        for order in &misses.wanted_orders {
            match order {
                WantedOrder::Marks(span) => self.values(&span.segment, Some(span.row_groups.start))?,
                WantedOrder::Block(span, _) => self.values(&span.segment, None)?,
                WantedOrder::Search(_) | WantedOrder::Run(_) | WantedOrder::Batch(_) => {}
            }
        }
        Ok(())
    }

    /// Starts reading what a search in a sorted row group begins with: the directory with its marks, or small key pages.
    fn sorted_keys(&mut self, span: &Span, takes_pages: bool) -> Result<(), SqlError> {
        let index = self.index;
        if !key_pages(index, span).all(|(page, _)| self.reader.is_small(&span.segment, page)) {
            // The segment's row groups share one directory.
            return if span.row_groups.start == 0 { self.directory(&span.segment) } else { Ok(()) };
        }
        if takes_pages {
            key_pages(index, span).try_for_each(|(page, ty)| self.page(&span.segment, page, ty))?;
        }
        Ok(())
    }

    /// Starts reading the small pages of the lookup's columns, if their row group is known. For larger pages it reads the directory: the
    /// node that serves the directory also picks the values, and then has it cached.
    fn values(&mut self, segment: &Arc<SegmentMeta>, row_group: Option<usize>) -> Result<(), SqlError> {
        let table = &self.index.table;
        let mut columns: Vec<(ColumnId, SqlType)> = self.columns.iter().map(|at| (table.columns[*at].id, table.columns[*at].ty)).collect();
        columns.extend((segment.row_ids == RowIds::Column).then_some((ROW_ID_COLUMN, SqlType::Int8)));
        let is_known = row_group.is_some() || segment.row_groups.len() == 1;
        let mut needs_directory = false;
        for (column, ty) in columns {
            let page = PageId { segment: segment.id, row_group: row_group.unwrap_or(0) as u32, column };
            if !self.reader.is_small(segment, page) {
                needs_directory |= !self.reader.source.cache().is_resident(&page);
            } else if is_known {
                self.page(segment, page, ty)?;
            }
        }
        if needs_directory { self.directory(segment) } else { Ok(()) }
    }

    fn page(&mut self, segment: &Arc<SegmentMeta>, page: PageId, ty: SqlType) -> Result<(), SqlError> {
        let row_group = page.row_group as usize;
        if segment.page_read(row_group, page.column).is_some_and(|read| self.spend(read)) {
            Box::pin(self.reader.source.page(segment, row_group, page.column, ty)).now_or_never().transpose().map_err(scan_error)?;
        }
        Ok(())
    }

    fn directory(&mut self, segment: &Arc<SegmentMeta>) -> Result<(), SqlError> {
        let footer = self.reader.source.footer(segment).map_err(scan_error)?;
        if footer.directory(segment).is_some_and(|read| self.spend(read)) {
            let counters = ScanCounters::default();
            let row_group = RowGroup { source: &self.reader.source, segment, number: 0, counters: &counters };
            Box::pin(row_group.directory()).now_or_never().transpose().map_err(scan_error)?;
        }
        Ok(())
    }

    fn block(&mut self, segment: &SegmentMeta, read: PageRead) -> Result<(), SqlError> {
        if self.spend(read) {
            let started = Box::pin(cached_block(&self.reader.source, segment, read)).now_or_never().transpose();
            started.map_err(|error| scan_error(decode_error(format!("page {}", read.page), error)))?;
        }
        Ok(())
    }

    /// Counts a read against the budget. Returns false if the node has the page, or the budget is too small.
    fn spend(&mut self, read: PageRead) -> bool {
        let cache = self.reader.source.cache();
        let bytes = self.bytes + u64::from(read.length);
        if self.reads == READS_MAX || cache.has(&read.page) || bytes > BYTES_MAX.min(cache.capacity_bytes() / CACHE_PER_READ_AHEAD) {
            return false;
        }
        self.reads += 1;
        self.bytes = bytes;
        true
    }
}
