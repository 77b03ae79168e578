//! The pages of a scan's foreign files: from the node's page cache, or else decoded a run at a time.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array, ArrayRef};
use async_trait::async_trait;
use quire_cache::PageCache;
use quire_error::SqlError;
use quire_functions::functions::sql_error;
use quire_scan::{ColumnSource, PrefetchWindow, ScanError, Tier};
use quire_segment::{missing_values, pack, unpack};
use quire_table::foreign::ForeignPages;
use quire_types::{ColumnDef, ColumnId, Datum, PageId, PageMeta, ScanExtent, SegmentId, SegmentMeta, TableDef};
use serde::{Deserialize, Serialize};

use crate::Lake;
use crate::errors::damaged;
use crate::listing::ColumnMatch;
use crate::parquet_files::ChunkRead;
use crate::slices::{RUN_SLICES_MAX, Run, ScannedFile, SlicedFile, Values};

/// The time that a scan expects to wait for a page: a bucket's answer, and the decoding in another process.
const LATENCY: Duration = Duration::from_millis(50);
/// A scan's pages are sure to stay cached if the caches are so many times as large. Decoded pages get a third of the disk.
const CACHE_PER_KEPT_SCAN: u64 = 3;

/// The decoded slices of a run, or the error that all who wait for them get.
pub(crate) type DecodedRun = Result<Arc<[ArrayRef]>, SqlError>;

/// The files of one node's share of a distributed scan, which that node cannot find by an LSN.
#[derive(Serialize, Deserialize)]
pub(crate) struct SharedFiles {
    pub(crate) location: String,
    pub(crate) matches: Vec<ColumnMatch>,
    pub(crate) files: Vec<ScannedFile>,
}

/// The scan's source for some files of a foreign table.
pub(crate) struct FilePages {
    pub(crate) lake: Arc<Lake>,
    pub(crate) location: String,
    pub(crate) table: Arc<TableDef>,
    pub(crate) matches: Vec<ColumnMatch>,
    pub(crate) files: HashMap<SegmentId, Arc<SlicedFile>>,
    /// The number of slices in all files.
    pub(crate) slices: u64,
}

fn page_id(segment: &SegmentMeta, slice: usize, column: &ColumnDef) -> PageId {
    PageId { segment: segment.id, row_group: slice as u32, column: column.id }
}

/// Fails if a page has values that the file's statistics exclude. Joins size their tables by the bounds of integers.
fn check_statistics(array: &ArrayRef, page: &PageMeta, column: &ColumnDef) -> Result<(), String> {
    let has_other_nulls = (page.nulls == 0 || page.nulls as usize == array.len()) && array.null_count() != page.nulls as usize;
    let mut is_outside = false;
    if let (Some(Datum::Int(least)), Some(Datum::Int(greatest))) = (&page.min, &page.max) {
        let plain = unpack(array, &column.ty.arrow()).map_err(|error| error.to_string())?;
        if let (Some(Datum::Int(min)), Some(Datum::Int(max))) = quire_segment::bounds(&plain, column.ty) {
            is_outside = min < *least || max > *greatest;
        }
    }
    if has_other_nulls || is_outside { Err(format!("column \"{}\" has values that its statistics exclude", column.name)) } else { Ok(()) }
}

/// The work of decoding one run, which goes on if the scan that began it ends.
struct RunDecoding {
    lake: Arc<Lake>,
    location: String,
    file: Arc<SlicedFile>,
    run: Run,
    /// The column's position in the file.
    stored: usize,
    /// The column's position in the table.
    position: usize,
    column: ColumnDef,
    scan: ScanExtent,
}

impl RunDecoding {
    async fn decode_and_keep(self) -> DecodedRun {
        let SlicedFile { scanned, footer, segment, .. } = self.file.as_ref();
        let read = ChunkRead {
            location: &self.location,
            file: &scanned.file,
            footer,
            row_group: self.run.row_group,
            column: self.stored,
            slices: &self.run.rows,
            to: &self.column,
        };
        let arrays = Box::pin(self.lake.read_chunk(read)).await?;
        for (slice, array) in self.run.slices.clone().zip(&arrays) {
            let page = &segment.row_groups[slice].pages[self.position];
            check_statistics(array, page, &self.column).map_err(|reason| damaged(&scanned.file.path, reason))?;
            self.lake.pages.cache().keep_foreign(page_id(segment, slice, &self.column), array, self.scan);
        }
        Ok(arrays.into())
    }
}

impl FilePages {
    fn cache(&self) -> &PageCache {
        self.lake.pages.cache()
    }

    /// Returns how many slices of each of a scan's columns stay in a cache until the scan reads them. More would be decoded again.
    fn slices_kept(&self, scan: ScanExtent) -> u64 {
        if self.cache().can_keep(scan.bytes.saturating_mul(CACHE_PER_KEPT_SCAN)) {
            return u64::MAX;
        }
        // Streams may be in two runs at once.
        self.cache().prefetch_bytes_max() as u64 / (2 * scan.bytes / self.slices.max(1)).max(1)
    }

    /// Returns a slice of a column in its packed form, with the tier that had it and the bytes that were fetched for it.
    pub(crate) async fn page(
        &self,
        segment: &SegmentMeta,
        slice: usize,
        column: &ColumnDef,
        scan: ScanExtent,
    ) -> Result<(ArrayRef, Tier, u64), SqlError> {
        let id = page_id(segment, slice, column);
        let unknown = || SqlError::internal(format!("a scan of \"{}\" asks for the unknown page {id}", self.table.name));
        let file = self.files.get(&segment.id).ok_or_else(unknown)?;
        let position = segment.column_ordinal(column.id).ok_or_else(unknown)?;
        let group = &segment.row_groups[slice];
        let bytes = u64::from(group.pages[position].length);
        match self.cache().find_foreign(id, scan) {
            Some((array, quire_cache::Tier::Memory)) => return Ok((array, Tier::Memory, 0)),
            Some((array, _)) => return Ok((array, Tier::Disk, bytes)),
            None => {}
        }
        let stored = match &file.values[position] {
            Values::Stored(stored) => *stored,
            Values::Constant(value) => {
                let values = missing_values(&ColumnDef { missing: value.clone(), ..column.clone() }, group.rows as usize);
                let values = pack(values.map_err(|error| damaged(&file.scanned.file.path, error))?);
                self.cache().keep_foreign(id, &values, scan);
                return Ok((values, Tier::Memory, 0));
            }
        };
        let run = file.run(slice, stored, self.slices_kept(scan));
        let first = run.slices.start;
        // Scans of other sizes have runs of other lengths.
        let key = page_id(segment, first * RUN_SLICES_MAX + run.slices.len() - 1, column);
        let decoding = || {
            let lake = self.lake.clone();
            RunDecoding { lake, location: self.location.clone(), file: file.clone(), run, stored, position, column: column.clone(), scan }
                .decode_and_keep()
        };
        let flight = self.lake.runs.join(key, decoding);
        let arrays = flight.await.ok_or_else(|| SqlError::internal(format!("decoding page {id} failed")))??;
        Ok((arrays[slice - first].clone(), Tier::Remote, bytes))
    }
}

#[async_trait]
impl ColumnSource for FilePages {
    fn resident(&self, segment: &SegmentMeta, row_group: usize, column: &ColumnDef) -> Option<ArrayRef> {
        self.cache().decoded_if_resident(&page_id(segment, row_group, column))
    }

    fn is_far(&self, segment: &SegmentMeta, row_group: usize, column: &ColumnDef) -> bool {
        segment.page_read(row_group, column.id).is_some_and(|read| read.length > 0 && !self.cache().has_for_scans(&read.page))
    }

    async fn column(&self, segment: &Arc<SegmentMeta>, row_group: usize, column: &ColumnDef) -> Result<(ArrayRef, Tier, u64), ScanError> {
        self.scanned_column(segment, row_group, column, ScanExtent::default()).await
    }

    async fn scanned_column(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        column: &ColumnDef,
        scan: ScanExtent,
    ) -> Result<(ArrayRef, Tier, u64), ScanError> {
        self.page(segment, row_group, column, scan).await.map_err(|error| ScanError::Expression(sql_error(error)))
    }

    fn prefetch_window(&self) -> PrefetchWindow {
        PrefetchWindow { latency: LATENCY, ..self.lake.pages.prefetch_window() }
    }

    fn read_ahead(&self, page: PageId) -> bool {
        self.cache().read_ahead(&page)
    }

    fn sorted_by(&self, _segment: &SegmentMeta) -> Result<Option<ColumnId>, ScanError> {
        Ok(self.table.clustering.first().copied())
    }

    async fn row_ids(&self, segment: &Arc<SegmentMeta>, _row_group: usize) -> Result<ArrayRef, ScanError> {
        Err(ScanError::Decode { what: format!("segment {}", segment.id), reason: "a foreign file stores no row ids".into() })
    }
}

impl ForeignPages for FilePages {
    fn read_together(&self, segment: SegmentId, row_group: usize) -> Range<usize> {
        self.files.get(&segment).map_or(row_group..row_group + 1, |file| file.read_together(row_group))
    }

    fn encode_files(&self, segments: &HashSet<SegmentId>) -> Vec<u8> {
        let mut files: Vec<ScannedFile> = segments.iter().filter_map(|id| Some(self.files.get(id)?.scanned.clone())).collect();
        files.sort_by_key(|file| file.first_row);
        let shared = SharedFiles { location: self.location.clone(), matches: self.matches.clone(), files };
        rmp_serde::to_vec(&shared).expect("a list of files is plain data")
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;
    use quire_scan::NULLS_UNKNOWN;
    use quire_types::{ColumnId, SqlType};

    use super::*;

    #[test]
    fn statistics_that_lie_are_noticed() {
        let array = pack(Arc::new(Int64Array::from(vec![Some(3), None, Some(7)])));
        let is_true = |nulls: u32, min: i64, max: i64| {
            let page = PageMeta { offset: 0, length: 0, checksum: 0, nulls, min: Some(Datum::Int(min)), max: Some(Datum::Int(max)) };
            check_statistics(&array, &page, &ColumnDef::new(ColumnId(1), "c", SqlType::Int8)).is_ok()
        };
        assert!(is_true(NULLS_UNKNOWN, 3, 7) && is_true(NULLS_UNKNOWN, 0, 9));
        assert!(!is_true(NULLS_UNKNOWN, 4, 7) && !is_true(NULLS_UNKNOWN, 3, 6) && !is_true(0, 3, 7) && !is_true(3, 3, 7));
    }
}
