//! A scan tells the cache its size with each page that it misses, so that a scan of more than the memory does not evict other pages.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::array::ArrayRef;
use quire_types::{ColumnDef, ScanExtent, SegmentMeta};

use super::Scan;
use crate::morsel::Morsel;
use crate::{ScanError, Tier};

/// The size up to which a scan's estimate includes the row groups that statistics exclude.
const UNPRUNED_BYTES_MAX: u64 = 4 << 20;

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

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

    fn extent(&self) -> ScanExtent {
        *self.extent.get_or_init(|| {
            let mut bytes = self.bytes_of(&|_, _| true);
            if bytes > UNPRUNED_BYTES_MAX {
                // The scan meets an error of pruning again, and reports it then.
                bytes = self.bytes_of(&|segment, row_group| !matches!(self.is_pruned_by_columns(segment, row_group), Ok(true)));
            }
            ScanExtent { id: NEXT_ID.fetch_add(1, Ordering::Relaxed), bytes }
        })
    }

    /// Estimates the decoded size of the scan's pages in some row groups: their stored size, and a byte for each value.
    fn bytes_of(&self, is_read: &dyn Fn(&SegmentMeta, usize) -> bool) -> u64 {
        let (mut bytes, mut rows) = (0, 0);
        let rows_max = self.spec.limit.filter(|_| self.spec.predicates.is_empty()).map_or(u64::MAX, |limit| limit as u64);
        for morsel in &self.morsels {
            let Morsel::RowGroup { segment, row_group, part, .. } = morsel else { continue };
            if rows < rows_max && part.is_first() && is_read(segment, *row_group) {
                let group_rows = u64::from(segment.row_groups[*row_group].rows);
                let columns =
                    self.filter_columns.iter().chain(&self.payload_columns).filter_map(|index| self.spec.table.columns.get(*index));
                let pages = columns.filter_map(|column| segment.page_read(*row_group, column.id));
                bytes += pages.map(|page| u64::from(page.length) + group_rows).sum::<u64>();
                rows += group_rows;
            }
        }
        bytes
    }
}
