//! Reads a few rows of uncached pages from their strips, as long as that is faster than reading and decoding whole pages.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, UInt32Array};
use arrow::buffer::Buffer;
use arrow::compute::take;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Either, select, try_join_all};
use parking_lot::Mutex;
use quire_error::SqlError;
use quire_kit::clock;
use quire_operators::errors::scan_error;
use quire_operators::phases::{self, Phase};
use quire_scan::{ScanCounters, ScanError, Tier};
use quire_segment::{Directory, Footer, MARK_ROWS, Strip, WHOLE_BYTES_MAX, decode_strip, unpack};
use quire_types::{ColumnId, PageId, PageRead, SegmentMeta, SqlType, compact, concatenated, page_checksum};

use crate::page_reader::{PageColumns, decode_error, moved};

/// How long to wait for parts of a page that this node has cached: about the time to read the whole page from disk. Slower parts come from
/// an object store that is far or down.
const NEAR_PATIENCE: Duration = Duration::from_millis(10);
/// How long to wait for parts of an uncached page before requesting the whole page. That helps only if the object store is down and a
/// storage node has the page cached.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long after a slow read of parts of a page lookups prefer locally cached whole pages to asking storage for parts.
const LATE_FOR: Duration = Duration::from_secs(10);
/// Wanted rows that are at most this far apart are read together with the rows between them.
const NEAR_ROWS: usize = 1024;
/// A page is read whole if the wanted rows form more than this many separate ranges.
const PLACES_MAX: usize = 8;

/// Remembers when a partial read of a column's page last took too long, so that whole pages are preferred for a while.
#[derive(Default)]
pub(crate) struct StripReads {
    last_late: Mutex<Option<clock::Instant>>,
}

impl StripReads {
    pub(crate) fn were_late(&self) -> bool {
        self.last_late.lock().is_some_and(|then| clock::since(then) < LATE_FOR)
    }

    /// Reads from pieces of pages (`from_parts`), and falls back to whole pages (`from_pages`) if the pieces are unavailable. If they are
    /// slow, the two reads race. Only errors of `from_pages` are returned, since a cache may have the pages. `are_near` says that this node
    /// has them cached.
    pub(crate) async fn sooner<T>(
        &self,
        are_near: bool,
        mut from_parts: BoxFuture<'_, Result<Option<T>, ScanError>>,
        mut from_pages: BoxFuture<'_, Result<T, SqlError>>,
    ) -> Result<T, SqlError> {
        let given = match clock::timeout(if are_near { NEAR_PATIENCE } else { PATIENCE }, &mut from_parts).await {
            Ok(given) => given,
            Err(_) => {
                *self.last_late.lock() = Some(clock::now());
                match select(from_parts, &mut from_pages).await {
                    Either::Left((given, _)) => given,
                    Either::Right((answer, _)) => return answer,
                }
            }
        };
        match given {
            Ok(Some(answer)) => return Ok(answer),
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "cannot read strips, reading whole pages"),
        }
        from_pages.await
    }
}

/// A reader of one row group. Positions are relative to the row group, and columns must exist in the segment.
#[derive(Clone, Copy)]
pub(crate) struct RowGroup<'a> {
    pub(crate) source: &'a PageColumns,
    pub(crate) segment: &'a Arc<SegmentMeta>,
    pub(crate) number: usize,
    pub(crate) counters: &'a ScanCounters,
}

impl RowGroup<'_> {
    /// Reads a column's whole page, in packed form.
    pub(crate) async fn whole(self, column: ColumnId, ty: SqlType) -> Result<ArrayRef, SqlError> {
        let page = self.source.page(self.segment, self.number, column, ty).await.map_err(scan_error)?;
        let lacks = || scan_error(decode_error(format!("segment {}", self.segment.id), format!("it has no column {column}")));
        Ok(self.counted(page.ok_or_else(lacks)?))
    }

    /// Reads a column's values at ascending positions. The result shares no memory with the page.
    pub(crate) async fn values(self, column: ColumnId, ty: SqlType, positions: &[usize]) -> Result<ArrayRef, SqlError> {
        let whole = async { at(&self.whole(column, ty).await?, positions, 0).map_err(scan_error) };
        let from_strips = self.values_in_strips(column, ty, positions);
        let values = self.source.strips.sooner(self.is_near(column), from_strips.boxed(), whole.boxed()).await?;
        let copied = unpack(&values, &ty.arrow()).and_then(|values| compact(&RecordBatch::try_from_iter([("", values)])?));
        Ok(copied.map_err(|error| scan_error(error.into()))?.column(0).clone())
    }

    /// Reads consecutive rows of a column. The result may be in a packed encoding instead of the column's plain Arrow type.
    pub(crate) async fn range(self, column: ColumnId, ty: SqlType, rows: Range<usize>) -> Result<ArrayRef, SqlError> {
        let whole = async { Ok(self.whole(column, ty).await?.slice(rows.start, rows.len())) };
        let from_strips = async {
            let Some((footer, directory)) = self.directory().await? else { return Ok(None) };
            self.in_strips(&footer, &directory, column, ty, &rows).await
        };
        self.source.strips.sooner(self.is_near(column), from_strips.boxed(), whole.boxed()).await
    }

    /// Reads the values that a row group's first sort columns have at regularly sampled rows.
    pub(crate) async fn marks(self) -> Result<Option<Vec<ArrayRef>>, ScanError> {
        let Some((_, directory)) = self.directory().await? else { return Ok(None) };
        let failed = |reason: String| decode_error(format!("marks of segment {}", self.segment.id), reason);
        let Some(marks) = directory.marks(self.source.row_decoder()).map_err(|error| failed(error.to_string()))? else { return Ok(None) };
        let before =
            |number: usize| self.segment.row_groups[..number].iter().map(|group| (group.rows as usize).div_ceil(MARK_ROWS)).sum::<usize>();
        if before(self.number + 1) > marks.num_rows() {
            return Err(failed("they are too few".into()));
        }
        // A copy, which does not keep the directory in memory.
        let own = UInt32Array::from_iter_values(before(self.number) as u32..before(self.number + 1) as u32);
        Ok(Some(compact(&arrow::compute::take_record_batch(&marks, &own)?)?.columns().to_vec()))
    }

    fn is_near(self, column: ColumnId) -> bool {
        self.source.cache().has(&PageId { segment: self.segment.id, row_group: self.number as u32, column })
    }

    fn counted(self, (page, tier, bytes): (ArrayRef, Tier, u64)) -> ArrayRef {
        self.counters.page(tier, bytes, &page);
        page
    }

    /// Reads a column's values at some positions from strips, the separately readable pieces of a page. Returns `None` if the page has no
    /// strips, or too many would be needed.
    async fn values_in_strips(self, column: ColumnId, ty: SqlType, positions: &[usize]) -> Result<Option<ArrayRef>, ScanError> {
        let places: Vec<&[usize]> = positions.chunk_by(|one, next| one.abs_diff(*next) <= NEAR_ROWS).collect();
        if !(1..=PLACES_MAX).contains(&places.len()) {
            return Ok(None);
        }
        let Some((footer, directory)) = self.directory().await? else { return Ok(None) };
        let spans: Vec<_> = places.iter().filter_map(|place| Some(*place.first()?..place.last()? + 1)).collect();
        let read: Vec<_> = spans.iter().map(|rows| self.in_strips(&footer, &directory, column, ty, rows)).collect();
        let Some(read) = try_join_all(read).await?.into_iter().collect::<Option<Vec<_>>>() else { return Ok(None) };
        let taken = read.iter().zip(places).zip(&spans).map(|((rows, place), span)| at(rows, place, span.start));
        Ok(Some(concatenated(&taken.collect::<Result<Vec<_>, _>>()?)?))
    }

    /// Reads a segment's directory of strips (the separately readable pieces of its pages) through the page cache, if it has one.
    pub(crate) async fn directory(self) -> Result<Option<(Arc<Footer>, Directory)>, ScanError> {
        let footer = self.source.footer(self.segment)?;
        let Some(read) = footer.directory(self.segment) else { return Ok(None) };
        let failed = |reason: String| decode_error(format!("directory of segment {}", self.segment.id), reason);
        let kept = self.source.decoded(read, |bytes| Ok(Arc::new(BinaryArray::from_vec(vec![&bytes])) as ArrayRef)).await;
        let kept = self.counted(moved(kept.map_err(|error| failed(error.to_string()))?, read));
        let directory = Directory::new(Bytes::from_owner(CachedBuffer(kept.as_binary::<i32>().values().clone())));
        Ok(Some((footer, directory.map_err(|error| failed(error.to_string()))?)))
    }

    /// Reads a range of a page's rows from strips, the separately readable pieces of a page. Returns `None` if the page has no strips, or
    /// too many would be needed.
    async fn in_strips(
        self,
        footer: &Arc<Footer>,
        directory: &Directory,
        column: ColumnId,
        ty: SqlType,
        rows: &Range<usize>,
    ) -> Result<Option<ArrayRef>, ScanError> {
        let strips = directory.strips(self.segment, self.number, column, rows);
        let (Some(first), Some(page)) = (strips.first(), self.segment.page_read(self.number, column)) else { return Ok(None) };
        if strips.iter().map(|strip| u64::from(strip.read.length)).sum::<u64>() > u64::from(WHOLE_BYTES_MAX) {
            return Ok(None);
        }
        metrics::counter!("quire_sql_strips_total").increment(strips.len() as u64);
        let read: Vec<_> = strips.iter().map(|strip| self.strip(footer, strip, page, ty)).collect();
        let all = concatenated(&try_join_all(read).await?)?;
        let start = rows.start.checked_sub(first.rows.start).filter(|start| start + rows.len() <= all.len());
        let start = start.ok_or_else(|| decode_error(format!("strips of page {}", page.page), "they have other rows"))?;
        Ok(Some(all.slice(start, rows.len())))
    }

    /// Reads and caches the rows of one strip, a separately readable piece of a page. It is cut out of a page on this node's disk only if
    /// the object store is far, since requesting it is otherwise faster.
    async fn strip(self, footer: &Arc<Footer>, strip: &Strip, page: PageRead, ty: SqlType) -> Result<ArrayRef, ScanError> {
        let (cache, read) = (self.source.cache(), strip.read);
        let (footer, segment, row_group, strip) = (footer.clone(), self.segment.clone(), self.number, strip.clone());
        let decode = move |bytes| decode_strip(&footer, &segment, row_group, &strip, ty, bytes).map_err(|e| e.to_string());
        let failed = |reason: String| decode_error(format!("a strip of page {}", page.page), reason);
        if !self.source.strips.were_late() || cache.has(&read.page) || !cache.has(&page.page) {
            return Ok(self.counted(moved(self.source.decoded(read, decode).await.map_err(|e| failed(e.to_string()))?, read)));
        }
        let _reading = phases::enter(Phase::PageReads);
        let (whole, tier) = cache.encoded(page).await.map_err(ScanError::Page)?;
        let bytes = read.offset.checked_sub(page.offset).and_then(|start| whole.get(start as usize..)?.get(..read.length as usize));
        let bytes = bytes.filter(|bytes| page_checksum(bytes) == read.checksum).ok_or_else(|| failed("it is not in its page".into()))?;
        Ok(self.counted(moved((decode(whole.slice_ref(bytes)).map_err(failed)?, tier), page)))
    }
}

/// A buffer of the page cache, wrapped so that it can own [`Bytes`].
struct CachedBuffer(Buffer);

impl AsRef<[u8]> for CachedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Takes the values at some positions of a row group from an array that begins at position `first`.
fn at(rows: &ArrayRef, positions: &[usize], first: usize) -> Result<ArrayRef, ScanError> {
    Ok(take(rows, &UInt32Array::from_iter_values(positions.iter().map(|position| (position - first) as u32)), None)?)
}
