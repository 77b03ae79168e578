//! `ColumnSource`: where a scan gets its pages and indexes from.

use std::sync::Arc;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::SortOptions;
use arrow::datatypes::Schema;
use arrow::error::ArrowError;
use async_trait::async_trait;
use datafusion_common::DataFusionError;
use datafusion_physical_expr::PhysicalExpr;
use futures::future::BoxFuture;
use quire_segment::Member;
use quire_types::json::OperatorCoverage;
use quire_types::{ColumnDef, ColumnId, PageError, PageId, RowFilter, ScanExtent, SegmentMeta, TableDef};

use crate::{PrefetchWindow, ScanCounters, SeekTarget};

/// The cache tier in which a column's page was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The page was in memory, already decoded.
    Memory,
    /// The page was on this node's disk.
    Disk,
    /// The page was fetched from another node.
    Remote,
}

/// A row group's column that a scan will read.
pub struct WantedPage {
    pub segment: Arc<SegmentMeta>,
    pub row_group: usize,
    pub column: ColumnDef,
}

/// A column that is being read, with its cache tier and the bytes transferred.
pub type PendingColumn<'a> = BoxFuture<'a, Result<(ArrayRef, Tier, u64), ScanError>>;

/// Storage's answer to a [`RowFilter`].
pub enum FilterResponse {
    /// The rows that match the filter.
    Rows {
        /// The positions of the matching rows in the row group.
        positions: UInt32Array,
        /// The requested columns of the matching rows. Empty if no row matches.
        columns: Vec<ArrayRef>,
        /// The size of the reply on the network.
        moved_bytes: u64,
    },
    /// Too many rows match the filter for pushdown to pay off.
    TooMany,
    /// Storage has not filtered the row group.
    Declined,
}

/// An error of a table scan.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// A page could not be read.
    #[error(transparent)]
    Page(#[from] PageError),
    /// The table's delta rows could not be read.
    #[error("cannot read delta rows of table {table}: {reason}")]
    Delta {
        /// The name of the table whose delta rows could not be read.
        table: String,
        /// The reason why the delta rows could not be read.
        reason: String,
    },
    /// The descriptions of the table's segments could not be read.
    #[error("cannot read the manifest of table {table}: {reason}")]
    Manifest {
        /// The name of the table whose manifest could not be read.
        table: String,
        /// The reason why the manifest could not be read.
        reason: String,
    },
    /// The snapshot is too old: its delta rows have since been written to segments, truncated or dropped, and are no longer retained.
    #[error("rows of table {table} as of this snapshot are kept no longer")]
    SnapshotTooOld {
        /// The name of the table for which the snapshot is too old.
        table: String,
    },
    /// A page or batch could not be decoded.
    #[error("cannot decode {what}: {reason}")]
    Decode {
        /// A description of the page or batch that failed to decode.
        what: String,
        /// The decoder's error message.
        reason: String,
    },
    /// A predicate failed on a value (an overflow, say).
    #[error(transparent)]
    Expression(#[from] DataFusionError),
    /// An Arrow kernel failed.
    #[error(transparent)]
    Arrow(#[from] ArrowError),
}

/// A search in an index over computed values, such as an expression index or a term index.
#[async_trait]
pub trait RowFinder: Send + Sync {
    /// Returns the name of the index that is searched.
    fn index(&self) -> &str;

    /// Returns the ascending positions of a row group's rows that may match, including deleted rows. Returns `None` if the index cannot
    /// tell or finds too many.
    async fn positions(&self, search: IndexSearch<'_>) -> Result<Option<Vec<u32>>, ScanError>;
}

/// The parameters of an index search in one row group.
#[derive(Clone, Copy)]
pub struct IndexSearch<'a> {
    /// The definition of the scanned table.
    pub table: &'a Arc<TableDef>,
    /// The number of rows in all segments of the table.
    pub table_rows: u64,
    /// The segment that contains the row group.
    pub segment: &'a Arc<SegmentMeta>,
    /// The index of the row group to search, within its segment.
    pub row_group: usize,
    /// The most rows that the search may return. For more, scanning the row group is faster.
    pub most: usize,
    /// The scan's counters, which record the pages and partial pages read for an index search.
    pub counters: &'a ScanCounters,
}

/// A description of an expression that reads only a single member of a JSON document: the member's path, and how the expression uses it.
#[derive(Clone, Debug)]
pub struct TakenMember {
    /// The keys that lead from the document's root to the member.
    pub path: Vec<String>,
    /// How completely a segment's separate column for a JSON member must represent the member for an expression to use that column.
    pub needs: OperatorCoverage,
    /// The subexpression that extracts a member from a JSON document, as text or as `jsonb`. Nothing else in the expression reads the
    /// document.
    pub given_by: Arc<dyn PhysicalExpr>,
    /// Whether the expression is just a cast of the extracted JSON member to another type.
    pub is_cast: bool,
    /// Whether the expression is monotonic in the JSON member that it reads, provided that the member has the same JSON type in all
    /// documents and the result type sorts like that type.
    pub ascends: bool,
}

/// A scan's source of decoded columns, row ids and index searches. Columns may be packed ([`quire_segment::decode_packed`]); row ids are
/// not.
#[async_trait]
pub trait ColumnSource: Send + Sync + 'static {
    /// Returns a row group's whole column if it is already in memory.
    fn resident(&self, segment: &SegmentMeta, row_group: usize, column: &ColumnDef) -> Option<ArrayRef>;

    /// Whether a row group's column must be fetched from another node, with a latency that justifies speculative prefetching.
    fn is_far(&self, _segment: &SegmentMeta, _row_group: usize, _column: &ColumnDef) -> bool {
        false
    }

    /// Reads a row group's whole column, and returns it with its cache tier and the bytes transferred, which are 0 from memory. A column
    /// that the segment lacks is filled with its `missing` value.
    async fn column(&self, segment: &Arc<SegmentMeta>, row_group: usize, column: &ColumnDef) -> Result<(ArrayRef, Tier, u64), ScanError>;

    /// Reads a column like [`ColumnSource::column`] for a scan, whose size decides whether the page stays in memory.
    async fn scanned_column(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        column: &ColumnDef,
        _scan: ScanExtent,
    ) -> Result<(ArrayRef, Tier, u64), ScanError> {
        self.column(segment, row_group, column).await
    }

    /// Reads columns like [`ColumnSource::scanned_column`], with as few requests as possible. Their segments must have them.
    fn prefetch<'a>(&'a self, pages: &'a [WantedPage], scan: ScanExtent) -> Result<Vec<PendingColumn<'a>>, ScanError> {
        Ok(pages.iter().map(|page| self.scanned_column(&page.segment, page.row_group, &page.column, scan)).collect())
    }

    /// Returns how far scans may prefetch at present.
    fn prefetch_window(&self) -> PrefetchWindow {
        PrefetchWindow::default()
    }

    /// Reads row ids like [`ColumnSource::row_ids`] for a scan.
    async fn scanned_row_ids(&self, segment: &Arc<SegmentMeta>, row_group: usize, _scan: ScanExtent) -> Result<ArrayRef, ScanError> {
        self.row_ids(segment, row_group).await
    }

    /// Starts to read a page that needs no decoding from this node's disk. Returns `false` if the page is not there in that form.
    fn read_ahead(&self, _page: PageId) -> bool {
        false
    }

    /// Whether a page is in one of this node's caches.
    fn is_cached(&self, _page: PageId) -> bool {
        true
    }

    /// Whether this node's caches are large enough to serve a scan of so many decoded bytes the next time.
    fn can_keep(&self, _scan_bytes: u64) -> bool {
        true
    }

    /// Asks storage to filter a row group and send the matching rows.
    async fn filtered(&self, _segment: &SegmentMeta, _filter: &RowFilter) -> FilterResponse {
        FilterResponse::Declined
    }

    /// Sends storage a request for which [`RowFilter::is_warm_up`] holds.
    async fn warm_up(&self, _segment: &SegmentMeta, _filter: &RowFilter) {}

    /// Reads the row ids of a row group that stores them in the hidden column, as Int64.
    async fn row_ids(&self, segment: &Arc<SegmentMeta>, row_group: usize) -> Result<ArrayRef, ScanError>;

    /// Searches an index whose leading column is at this position of the table, and returns row positions like [`RowFinder::positions`].
    async fn find(&self, _search: IndexSearch<'_>, _column: usize, _sought: &SeekTarget) -> Result<Option<Vec<u32>>, ScanError> {
        Ok(None)
    }

    /// Returns the positions of a row group's first `search.most` rows in the order of an indexed column, or `None` if no index can tell.
    async fn leading(&self, _search: IndexSearch<'_>, _column: usize, _order: SortOptions) -> Result<Option<Vec<u32>>, ScanError> {
        Ok(None)
    }

    /// Whether the source can read single rows without their pages, through [`ColumnSource::few_rows`].
    fn has_strips(&self) -> bool {
        false
    }

    /// Reads some rows of columns without their whole pages. Returns `None` if only whole pages are available. The position after the
    /// table's last column means the row id.
    async fn few_rows(&self, _search: IndexSearch<'_>, _columns: &[usize], _positions: &[u32]) -> Result<Option<Vec<ArrayRef>>, ScanError> {
        Ok(None)
    }

    /// Returns the id under which the values that `expr` extracts from a document column are cached, and the member that it reads. Returns
    /// `None` if the source does not cache them.
    fn part(&self, _column: &ColumnDef, _expr: &Arc<dyn PhysicalExpr>) -> Option<(ColumnId, Option<TakenMember>)> {
        None
    }

    /// Rewrites a predicate on JSON documents as an equivalent one on their members, valid wherever those members can be extracted.
    fn by_members(&self, _condition: &Arc<dyn PhysicalExpr>, _schema: &Schema) -> Result<Option<Arc<dyn PhysicalExpr>>, DataFusionError> {
        Ok(None)
    }

    /// Returns the segment's separate column for the document member at `path` of column `of`, if it has one.
    fn member(&self, _segment: &SegmentMeta, _of: ColumnId, _path: &[String]) -> Result<Option<Member>, ScanError> {
        Ok(None)
    }

    /// Returns a row group's cached page of a value extracted from JSON documents, if there is one.
    fn kept(&self, _segment: &SegmentMeta, _row_group: usize, _part: ColumnId) -> Option<ArrayRef> {
        None
    }

    /// Caches a row group's page of a value extracted from JSON documents, for as long as there is room.
    fn keep(&self, _segment: &SegmentMeta, _row_group: usize, _part: ColumnId, _page: ArrayRef) {}

    /// Reports the counters of a finished scan. `index` is the first index that found rows for it.
    fn scanned(&self, _table: &TableDef, _index: Option<&str>, _counters: &ScanCounters) {}

    /// Returns the column by which each of a segment's row groups is sorted, ascending with NULLs last, or `None` if that is unknown.
    fn sorted_by(&self, _segment: &SegmentMeta) -> Result<Option<ColumnId>, ScanError> {
        Ok(None)
    }
}
