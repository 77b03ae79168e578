//! A few rows of pages that are not in memory: from their strips, for as long as that is quicker than to read and decode whole pages.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, UInt32Array};
use arrow::buffer::Buffer;
use arrow::compute::take;
use arrow::datatypes::Int64Type;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{Either, select, try_join_all};
use parking_lot::Mutex;
use quire_kit::clock;
use quire_scan::{ColumnSource, ScanCounters, ScanError, Tier};
use quire_segment::{Directory, Footer, Strip, WHOLE_BYTES_MAX, decode_strip};
use quire_types::{ColumnDef, ColumnId, PageId, PageRead, ROW_ID_COLUMN, RowIds, SegmentMeta, SqlType, concatenated, page_checksum};

use crate::table::page_looks::PageLooks;
use crate::table::page_reader::{PageColumns, decode_error, missing, moved};

/// About what a whole page takes from a cache. Strips that take longer come from an object store that is far, or down.
const PATIENCE: Duration = Duration::from_millis(10);
/// For so long after that they count as far.
const LATE_FOR: Duration = Duration::from_secs(10);

/// Rows that are at most so far apart are read with those between them.
const NEAR_ROWS: usize = 1024;
/// For rows in more places than these a page is read whole.
const PLACES_MAX: usize = 4;

/// What reading strips has been like.
#[derive(Default)]
pub(super) struct StripReads {
    /// How often they were read in place of a page.
    looks: PageLooks,
    last_late: Mutex<Option<clock::Instant>>,
}

impl StripReads {
    fn were_late(&self) -> bool {
        self.last_late.lock().is_some_and(|then| clock::since(then) < LATE_FOR)
    }
}

/// A row group, and where its pages come from.
#[derive(Clone, Copy)]
pub(crate) struct RowGroup<'a> {
    pub(crate) source: &'a PageColumns,
    pub(crate) segment: &'a Arc<SegmentMeta>,
    pub(crate) number: usize,
    /// Of the scan that reads it.
    pub(crate) counters: Option<&'a ScanCounters>,
}

impl RowGroup<'_> {
    /// The values of columns at these positions; some may be packed.
    pub(crate) async fn rows(self, columns: &[&ColumnDef], positions: &[usize]) -> Result<Vec<ArrayRef>, ScanError> {
        let resident = columns.iter().map(|column| self.resident(column.id).map(|page| at(&page, positions, 0)).transpose());
        let mut values = resident.collect::<Result<Vec<_>, _>>()?;
        let absent: Vec<usize> = (0..columns.len()).filter(|&i| values[i].is_none()).collect();
        if !absent.is_empty() {
            let read: Vec<_> = absent.iter().map(|&i| self.values(columns[i].id, columns[i].ty, positions)).collect();
            for (i, stored) in absent.into_iter().zip(Box::pin(try_join_all(read)).await?) {
                values[i] = Some(stored.map_or_else(|| missing(columns[i], positions.len()), Ok)?);
            }
        }
        Ok(values.into_iter().flatten().collect())
    }

    /// The ids of the rows at these positions. `first_row`: the position of the row group's first row in the segment.
    pub(crate) async fn row_ids(self, first_row: u64, positions: &[usize]) -> Result<Vec<u64>, ScanError> {
        if let RowIds::Base(base) = self.segment.row_ids {
            return Ok(positions.iter().map(|&position| base.0 + first_row + position as u64).collect());
        }
        if let Some(page) = self.resident(ROW_ID_COLUMN) {
            return Ok(positions.iter().map(|&position| page.as_primitive::<Int64Type>().value(position) as u64).collect());
        }
        let ids = Box::pin(self.values(ROW_ID_COLUMN, SqlType::Int8, positions)).await?;
        let ids = ids.ok_or_else(|| decode_error(format!("segment {}", self.segment.id), "it has no row id column"))?;
        Ok(ids.as_primitive::<Int64Type>().values().iter().map(|id| *id as u64).collect())
    }

    /// A column's page, if it is in memory; packed.
    pub(crate) fn resident(self, column: ColumnId) -> Option<ArrayRef> {
        self.source.cache().decoded_if_resident(&self.page_id(column)).map(|page| self.counted((page, Tier::Memory, 0)))
    }

    pub(super) fn page_id(self, column: ColumnId) -> PageId {
        PageId { segment: self.segment.id, row_group: self.number as u32, column }
    }

    /// A page or a part of one, of which the scan knows now.
    pub(super) fn counted(self, (page, tier, bytes): (ArrayRef, Tier, u64)) -> ArrayRef {
        if let Some(counters) = self.counters {
            counters.page(tier, bytes, &page);
        }
        page
    }

    /// The values of a column at these positions. `None` if the segment has no such column.
    async fn values(self, column: ColumnId, ty: SqlType, positions: &[usize]) -> Result<Option<ArrayRef>, ScanError> {
        let whole = async {
            let page = self.source.page(self.segment, self.number, column, ty).await?;
            page.map(|page| at(&self.counted(page), positions, 0)).transpose()
        };
        let from_strips = async { Ok(self.values_in_strips(column, ty, positions).await?.map(Some)) };
        self.sooner(from_strips, whole).await
    }

    /// Likewise; `None` unless the page has strips, and they need few.
    async fn values_in_strips(self, column: ColumnId, ty: SqlType, positions: &[usize]) -> Result<Option<ArrayRef>, ScanError> {
        let places: Vec<&[usize]> = positions.chunk_by(|one, next| one.abs_diff(*next) <= NEAR_ROWS).collect();
        if !(1..=PLACES_MAX).contains(&places.len()) {
            return Ok(None);
        }
        let footer = self.source.footer(self.segment)?;
        let Some(directory) = self.directory(&footer, &[(column, ty)]).await? else { return Ok(None) };
        let spans: Vec<_> = places.iter().filter_map(|place| Some(*place.iter().min()?..place.iter().max()? + 1)).collect();
        let read: Vec<_> = spans.iter().map(|rows| self.in_strips(&footer, &directory, column, ty, rows)).collect();
        let Some(read) = try_join_all(read).await?.into_iter().collect::<Option<Vec<_>>>() else { return Ok(None) };
        let taken = read.iter().zip(places).zip(&spans).map(|((rows, place), span)| at(rows, place, span.start));
        Ok(Some(concatenated(&taken.collect::<Result<Vec<_>, _>>()?)?))
    }

    /// These rows of a column.
    pub(super) async fn range(
        self,
        footer: &Arc<Footer>,
        directory: &Directory,
        column: &ColumnDef,
        rows: &Range<usize>,
    ) -> Result<ArrayRef, ScanError> {
        match self.in_strips(footer, directory, column.id, column.ty, rows).await? {
            Some(values) => Ok(values),
            None => Ok(self.counted(self.source.column(self.segment, self.number, column).await?).slice(rows.start, rows.len())),
        }
    }

    /// What strips give; if they give nothing, or are late, what whole pages give, unless strips still come first. Pages alone say what is wrong: a
    /// strip that cannot be had is no reason to fail while a cache has its page.
    pub(crate) async fn sooner<T, E>(
        self,
        from_strips: impl Future<Output = Result<Option<T>, ScanError>>,
        from_pages: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let (mut from_strips, mut from_pages) = (pin!(from_strips), pin!(from_pages));
        let given = match clock::timeout(PATIENCE, from_strips.as_mut()).await {
            Ok(given) => given,
            Err(_) => {
                *self.source.strips.last_late.lock() = Some(clock::now());
                match select(from_strips, from_pages.as_mut()).await {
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

    /// The segment's directory, for one more look into these columns; `None` if their pages are small. Pages that have been looked into often
    /// begin to come into memory, which the look does not wait for: they may queue behind the pages of scans.
    pub(super) async fn directory(self, footer: &Footer, columns: &[(ColumnId, SqlType)]) -> Result<Option<Directory>, ScanError> {
        let largest = columns.iter().filter_map(|(id, _)| self.segment.page_read(self.number, *id)).max_by_key(|read| read.length);
        let Some(largest) = largest.filter(|page| page.length > WHOLE_BYTES_MAX) else { return Ok(None) };
        if self.source.strips.looks.is_whole_due(largest.page) {
            for (column, ty) in columns {
                // The cache reads a page in a task of its own, which the first poll starts.
                Box::pin(self.source.page(self.segment, self.number, *column, *ty)).now_or_never().transpose()?;
            }
        }
        let Some(read) = footer.directory(self.segment) else { return Ok(None) };
        Directory::new(self.kept(read).await?).map(Some).map_err(|e| decode_error(format!("directory of segment {}", self.segment.id), e))
    }

    /// Bytes of the segment that stay in memory as they are, for as long as they are used.
    pub(super) async fn kept(self, read: PageRead) -> Result<Bytes, ScanError> {
        let kept = self.source.cache().decoded(read, |bytes| Ok(Arc::new(BinaryArray::from_vec(vec![&bytes])) as ArrayRef)).await;
        let kept = self.counted(moved(kept.map_err(|e| decode_error(format!("page {}", read.page), e))?, read));
        Ok(Bytes::from_owner(Kept(kept.as_binary::<i32>().values().clone())))
    }

    /// These rows of a page, if it has strips and they need few.
    pub(super) async fn in_strips(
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

    /// A strip's rows, which stay in memory like a page's. To cut it out of a page on this node's disk takes longer than to ask for it,
    /// unless the object store is far.
    async fn strip(self, footer: &Arc<Footer>, strip: &Strip, page: PageRead, ty: SqlType) -> Result<ArrayRef, ScanError> {
        let (cache, read) = (self.source.cache(), strip.read);
        let (footer, segment, row_group, strip) = (footer.clone(), self.segment.clone(), self.number, strip.clone());
        let decode = move |bytes| decode_strip(&footer, &segment, row_group, &strip, ty, bytes).map_err(|e| e.to_string());
        let failed = |reason: String| decode_error(format!("a strip of page {}", page.page), reason);
        if !self.source.strips.were_late() || cache.has(&read.page) || !cache.has(&page.page) {
            return Ok(self.counted(moved(cache.decoded(read, decode).await.map_err(|e| failed(e.to_string()))?, read)));
        }
        let (whole, tier) = cache.encoded(page).await.map_err(ScanError::Page)?;
        let bytes = read.offset.checked_sub(page.offset).and_then(|start| whole.get(start as usize..)?.get(..read.length as usize));
        let bytes = bytes.filter(|bytes| page_checksum(bytes) == read.checksum).ok_or_else(|| failed("it is not in its page".into()))?;
        Ok(self.counted(moved((decode(whole.slice_ref(bytes)).map_err(failed)?, tier), page)))
    }
}

/// Bytes that the page cache has.
struct Kept(Buffer);

impl AsRef<[u8]> for Kept {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Values by their positions in a row group, of rows that begin at `first`.
pub(crate) fn at(rows: &ArrayRef, positions: &[usize], first: usize) -> Result<ArrayRef, ScanError> {
    match positions {
        [position] => Ok(rows.slice(position - first, 1)),
        _ => Ok(take(rows, &UInt32Array::from_iter_values(positions.iter().map(|position| (position - first) as u32)), None)?),
    }
}
