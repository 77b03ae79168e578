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
use futures::future::{Either, select, try_join_all};
use parking_lot::Mutex;
use quire_kit::clock;
use quire_scan::{ColumnSource, ScanError};
use quire_segment::{Directory, Footer, WHOLE_BYTES_MAX, decode_strip};
use quire_types::{ColumnDef, ColumnId, PageId, PageRead, ROW_ID_COLUMN, RowIds, SegmentMeta, SqlType, concatenated, page_checksum};

use crate::table::page_looks::PageLooks;
use crate::table::page_reader::{PageColumns, decode_error, missing};

/// About what a whole page takes from a cache. Strips that take longer come from an object store that is far, or down.
const PATIENCE: Duration = Duration::from_millis(10);
/// For so long after that they count as far.
const LATE_FOR: Duration = Duration::from_secs(10);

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
        self.source.cache().decoded_if_resident(&PageId { segment: self.segment.id, row_group: self.number as u32, column })
    }

    /// The values of a column at these positions. `None` if the segment has no such column.
    async fn values(self, column: ColumnId, ty: SqlType, positions: &[usize]) -> Result<Option<ArrayRef>, ScanError> {
        let whole =
            async { self.source.page(self.segment, self.number, column, ty).await?.map(|page| at(&page.0, positions, 0)).transpose() };
        let from_strips = async {
            let (Some(&first), Some(&last)) = (positions.iter().min(), positions.iter().max()) else { return Ok(None) };
            let Some((footer, directory)) = self.directory(column).await? else { return Ok(None) };
            let rows = self.in_strips(&footer, &directory, column, ty, &(first..last + 1)).await?;
            rows.map(|rows| at(&rows, positions, first).map(Some)).transpose()
        };
        self.sooner(from_strips, whole).await
    }

    /// Of the rows among which all with a key are, the position of the first and the key's columns. `None` where strips are of no use.
    pub(crate) async fn around(self, columns: &[&ColumnDef], key: &[ArrayRef]) -> Result<Option<(usize, Vec<ArrayRef>)>, ScanError> {
        let is_key = |first: ColumnId| columns.iter().any(|column| column.id == first);
        if !self.source.footer(self.segment)?.sorted_by().first().copied().is_some_and(is_key) {
            return Ok(None);
        }
        let largest = columns.iter().filter_map(|column| self.segment.page_read(self.number, column.id)).max_by_key(|read| read.length);
        let Some(largest) = largest else { return Ok(None) };
        let Some((footer, directory)) = self.directory(largest.page.column).await? else { return Ok(None) };
        let values: Vec<_> = columns.iter().map(|column| column.id).zip(key).collect();
        let rows = directory.rows_with(&footer, self.segment, self.number, &values, self.source.row_decoder());
        let rows = rows.map_err(|e| decode_error(format!("marks of segment {}", self.segment.id), e))?;
        if rows.is_empty() {
            return Ok(Some((0, key.iter().map(|value| value.slice(0, 0)).collect())));
        }
        let read: Vec<_> = columns.iter().map(|column| self.range(&footer, &directory, column, &rows)).collect();
        Ok(Some((rows.start, try_join_all(read).await?)))
    }

    async fn range(self, footer: &Footer, directory: &Directory, column: &ColumnDef, rows: &Range<usize>) -> Result<ArrayRef, ScanError> {
        match self.in_strips(footer, directory, column.id, column.ty, rows).await? {
            Some(values) => Ok(values),
            None => Ok(self.source.column(self.segment, self.number, column).await?.0.slice(rows.start, rows.len())),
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

    /// The segment's directory, for one more look into a page that is large, and has not been looked into often.
    async fn directory(self, column: ColumnId) -> Result<Option<(Arc<Footer>, Directory)>, ScanError> {
        let page = self.segment.page_read(self.number, column).filter(|page| page.length > WHOLE_BYTES_MAX);
        if page.is_none_or(|page| self.source.strips.looks.is_whole_due(page.page)) {
            return Ok(None);
        }
        let footer = self.source.footer(self.segment)?;
        let Some(read) = footer.directory(self.segment) else { return Ok(None) };
        let failed = |reason: String| decode_error(format!("directory of segment {}", self.segment.id), reason);
        let kept = self.source.cache().decoded(read, |bytes| Ok(Arc::new(BinaryArray::from_vec(vec![&bytes])) as ArrayRef)).await;
        let bytes = kept.map_err(|e| failed(e.to_string()))?.0.as_binary::<i32>().values().clone();
        Ok(Some((footer, Directory::new(Bytes::from_owner(Kept(bytes))).map_err(|e| failed(e.to_string()))?)))
    }

    /// These rows of a page, if it has strips and they need few.
    async fn in_strips(
        self,
        footer: &Footer,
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
        let read: Vec<_> = strips.iter().map(|strip| self.bytes(strip.read, page)).collect();
        metrics::counter!("quire_sql_strips_total").increment(strips.len() as u64);
        let bytes = try_join_all(read).await?;
        let failed = |reason: String| decode_error(format!("strips of page {}", page.page), reason);
        let decoded = strips.iter().zip(bytes).map(|(strip, bytes)| decode_strip(footer, self.segment, self.number, strip, ty, bytes));
        let decoded = decoded.collect::<Result<Vec<_>, _>>().map_err(|e| failed(e.to_string()))?;
        let all = concatenated(&decoded)?;
        let start = rows.start.checked_sub(first.rows.start).filter(|start| start + rows.len() <= all.len());
        Ok(Some(all.slice(start.ok_or_else(|| failed("they have other rows".into()))?, rows.len())))
    }

    /// Of a strip. To cut it out of a page on this node's disk takes longer than to ask for it, unless the object store is far.
    async fn bytes(self, strip: PageRead, page: PageRead) -> Result<Bytes, ScanError> {
        let cache = self.source.cache();
        if !self.source.strips.were_late() || cache.has(&strip.page) || !cache.has(&page.page) {
            return Ok(cache.encoded(strip).await.map_err(ScanError::Page)?.0);
        }
        let (whole, _) = cache.encoded(page).await.map_err(ScanError::Page)?;
        let bytes = strip.offset.checked_sub(page.offset).and_then(|start| whole.get(start as usize..)?.get(..strip.length as usize));
        let bytes = bytes.filter(|bytes| page_checksum(bytes) == strip.checksum).map(|bytes| whole.slice_ref(bytes));
        bytes.ok_or_else(|| decode_error(format!("strip {}", strip.page), "it is not in its page"))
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
