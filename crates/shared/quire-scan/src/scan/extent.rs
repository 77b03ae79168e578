//! A scan tells the cache its size with each page that it misses, so that a scan of more than the memory does not evict other pages.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arrow::array::ArrayRef;
use quire_segment::narrow_width;
use quire_types::{ColumnDef, ColumnId, Datum, ScanExtent, SegmentMeta};

use super::Scan;
use crate::morsel::Morsel;
use crate::{ScanError, Tier};

/// The size up to which a scan's estimate includes the row groups that statistics exclude.
const UNPRUNED_BYTES_MAX: u64 = 4 << 20;

/// A scan that may end early, or find its rows by an index, counts as at most this many times as large as what it has read so far.
const EXTENT_PER_READ: u64 = 64;

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// What a scan knows of its size. Each part is computed when a page is first missed.
#[derive(Default)]
pub(super) struct Extent {
    id: OnceLock<u64>,
    /// The estimates before and after runtime filters have arrived.
    bytes: [OnceLock<u64>; 2],
}

impl Scan {
    /// Reads a row group's column that is not in memory.
    pub(super) async fn page(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        column: &ColumnDef,
    ) -> Result<(ArrayRef, Tier, u64), ScanError> {
        self.source.scanned_column(segment, row_group, column, self.extent()).await
    }

    /// Reads the row ids of a row group that stores them.
    pub(super) async fn stored_ids(&self, segment: &Arc<SegmentMeta>, row_group: usize) -> Result<ArrayRef, ScanError> {
        self.source.scanned_row_ids(segment, row_group, self.extent()).await
    }

    /// Estimates the decoded size of the scan's pages, if the scan runs to its end.
    pub(super) fn whole_bytes(&self) -> u64 {
        let estimate = || match self.bytes_of(&|_, _| true) {
            small @ ..=UNPRUNED_BYTES_MAX => small,
            // The scan meets an error of pruning again, and reports it then.
            _ => self.bytes_of(&|segment, row_group| !matches!(self.is_pruned_by_columns(segment, row_group), Ok(true))),
        };
        *self.extent.bytes[usize::from(self.dynamic && self.ahead.is_reading())].get_or_init(estimate)
    }

    pub(super) fn extent(&self) -> ScanExtent {
        let mut bytes = self.whole_bytes();
        if self.spec.limit.is_some() || self.spec.first.is_some() || self.spec.top.is_some() || self.index_used.get().is_some() {
            let read = self.counters.bytes_disk.load(Ordering::Relaxed) + self.counters.bytes_remote.load(Ordering::Relaxed);
            bytes = bytes.min(EXTENT_PER_READ * read);
        }
        ScanExtent { id: *self.extent.id.get_or_init(|| NEXT_ID.fetch_add(1, Ordering::Relaxed)), bytes }
    }

    /// Estimates the decoded size of the scan's pages in some row groups.
    fn bytes_of(&self, is_read: &dyn Fn(&SegmentMeta, usize) -> bool) -> u64 {
        let (mut bytes, mut rows) = (0, 0);
        let rows_max = self.spec.limit.filter(|_| self.spec.predicates.is_empty()).map_or(u64::MAX, |limit| limit as u64);
        for morsel in &self.morsels {
            let Morsel::RowGroup { segment, row_group, part, .. } = morsel else { continue };
            if rows < rows_max && part.is_first() && is_read(segment, *row_group) {
                let columns =
                    self.filter_columns.iter().chain(&self.payload_columns).filter_map(|index| self.spec.table.columns.get(*index));
                bytes += columns.map(|column| decoded_bytes(segment, *row_group, column.id)).sum::<u64>();
                rows += u64::from(segment.row_groups[*row_group].rows);
            }
        }
        bytes
    }
}

/// Estimates a page's size in memory. Integers have the width that their bounds need. Other values have their stored size and a byte more.
pub(super) fn decoded_bytes(segment: &SegmentMeta, row_group: usize, column: ColumnId) -> u64 {
    let group = &segment.row_groups[row_group];
    let Some(page) = segment.column_ordinal(column).and_then(|ordinal| group.pages.get(ordinal)) else { return 0 };
    let integer = |bound: &Option<Datum>| match bound {
        Some(Datum::Int(number)) => Some(*number),
        Some(Datum::Decimal(number)) => i64::try_from(*number).ok(),
        _ => None,
    };
    match integer(&page.min).zip(integer(&page.max)) {
        Some((min, max)) => u64::from(group.rows) * narrow_width(min, max) as u64,
        None => u64::from(group.rows) + u64::from(page.length),
    }
}
