//! `ColumnSource`: where a scan gets its pages and indexes from.

use std::sync::Arc;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::SortOptions;
use arrow::datatypes::Schema;
use arrow::error::ArrowError;
use async_trait::async_trait;
use datafusion_common::DataFusionError;
use datafusion_physical_expr::PhysicalExpr;
use quire_segment::Member;
use quire_types::json::Told;
use quire_types::{ColumnDef, ColumnId, PageError, PageId, RowFilter, SegmentMeta, TableDef};

use crate::{ScanCounters, Sought};

/// Where a column's page was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// Decoded, in memory.
    Memory,
    /// Encoded, on this node's disk.
    Disk,
    /// Fetched from another node.
    Remote,
}

/// What a node has had of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageUse {
    /// Nothing.
    New,
    /// Storage has sent some of its rows.
    Filtered,
    /// It is in a cache.
    Cached,
}

/// Storage's answer to a [`RowFilter`].
pub enum Filtered {
    /// The rows.
    Rows {
        /// Their positions in the row group.
        positions: UInt32Array,
        /// The filter's columns; none if there is no row.
        columns: Vec<ArrayRef>,
        /// What came over the network.
        moved_bytes: u64,
    },
    /// The filter leaves too many rows.
    TooMany,
    /// Storage has not filtered the row group.
    Declined,
}

/// Why a scan stopped.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// A page cannot be had.
    #[error(transparent)]
    Page(#[from] PageError),
    /// The delta cannot be had.
    #[error("cannot read delta rows of table {table}: {reason}")]
    Delta {
        /// The table's name.
        table: String,
        /// Why.
        reason: String,
    },
    /// What the table's segments are like cannot be had.
    #[error("cannot read the manifest of table {table}: {reason}")]
    Manifest {
        /// The table's name.
        table: String,
        /// Why.
        reason: String,
    },
    /// Rows of the snapshot's delta have been sealed, truncated or dropped, and are kept no longer.
    #[error("rows of table {table} as of this snapshot are kept no longer")]
    SnapshotTooOld {
        /// The table's name.
        table: String,
    },
    /// What was read does not decode.
    #[error("cannot decode {what}: {reason}")]
    Decode {
        /// The page or batch.
        what: String,
        /// Why.
        reason: String,
    },
    /// A predicate failed on a value (an overflow, say).
    #[error(transparent)]
    Expression(#[from] DataFusionError),
    /// An Arrow kernel failed.
    #[error(transparent)]
    Arrow(#[from] ArrowError),
}

/// Finds rows by something that is computed of them, which an index is over.
#[async_trait]
pub trait RowFinder: Send + Sync {
    /// The index's name.
    fn index(&self) -> &str;

    /// The positions of a row group's rows that predicates can leave, ascending, deleted rows among them; `None` when the index does not
    /// tell, or when the rows are too many.
    async fn positions(&self, search: IndexSearch<'_>) -> Result<Option<Vec<u32>>, ScanError>;
}

/// A row group in which a scan looks for few rows.
#[derive(Clone, Copy)]
pub struct IndexSearch<'a> {
    /// The table.
    pub table: &'a Arc<TableDef>,
    /// The rows of all its segments.
    pub table_rows: u64,
    /// One of these.
    pub segment: &'a Arc<SegmentMeta>,
    /// The row group to look in.
    pub row_group: usize,
    /// If more rows are found, it is quicker to look at all.
    pub most: usize,
    /// Where pages and their parts are counted.
    pub counters: &'a ScanCounters,
}

/// What an expression needs of documents if that is one member of theirs.
#[derive(Clone, Debug)]
pub struct TakenMember {
    /// The keys that lead to the member.
    pub path: Vec<String>,
    /// How much must be known of it.
    pub needs: Told,
    /// What gives the member itself, as text or as `jsonb`: the expression or a part of it. Nothing else in the expression needs the document.
    pub given_by: Arc<dyn PhysicalExpr>,
    /// Whether the expression is a cast of that to another type, and nothing else.
    pub is_cast: bool,
    /// Whether the expression gives something greater for greater members, or the same, if they are of one kind and it has an order like theirs.
    pub ascends: bool,
}

/// Decoded columns and delta rows, from wherever they are. Columns may be packed ([`quire_segment::decode_packed`]), row ids are not.
#[async_trait]
pub trait ColumnSource: Send + Sync + 'static {
    /// The whole column of one row group, if it is in memory already.
    fn resident(&self, segment: &SegmentMeta, row_group: usize, column: &ColumnDef) -> Option<ArrayRef>;

    /// Whether a column of a row group is not on this node, and takes so long to come that a scan asks for more than it knows it will read.
    fn is_far(&self, _segment: &SegmentMeta, _row_group: usize, _column: &ColumnDef) -> bool {
        false
    }

    /// The whole column of one row group; a column the segment does not have is all its `missing`.
    /// `bytes` is what moved between tiers for it, 0 from memory.
    async fn column(&self, segment: &Arc<SegmentMeta>, row_group: usize, column: &ColumnDef) -> Result<(ArrayRef, Tier, u64), ScanError>;

    /// What this node has had of a page.
    fn page_use(&self, _page: PageId) -> PageUse {
        PageUse::Cached
    }

    /// Has storage filter a row group.
    async fn filtered(&self, _filter: &RowFilter) -> Filtered {
        Filtered::Declined
    }

    /// Row ids of one row group that keeps them in the hidden column, as Int64.
    async fn row_ids(&self, segment: &Arc<SegmentMeta>, row_group: usize) -> Result<ArrayRef, ScanError>;

    /// Like [`RowFinder::positions`], by an index that begins with the column at a position of the table.
    async fn find(&self, _search: IndexSearch<'_>, _column: usize, _sought: &Sought) -> Result<Option<Vec<u32>>, ScanError> {
        Ok(None)
    }

    /// The positions of the first `search.most` rows in an order of such a column, in that order; `None` when no index tells.
    async fn leading(&self, _search: IndexSearch<'_>, _column: usize, _order: SortOptions) -> Result<Option<Vec<u32>>, ScanError> {
        Ok(None)
    }

    /// Whether [`ColumnSource::few_rows`] gives rows.
    fn has_strips(&self) -> bool {
        false
    }

    /// Some rows of columns, without the whole pages that they are in; `None` when there are only whole pages. The column after the
    /// table's last is the hidden one with row ids.
    async fn few_rows(&self, _search: IndexSearch<'_>, _columns: &[usize], _positions: &[u32]) -> Result<Option<Vec<ArrayRef>>, ScanError> {
        Ok(None)
    }

    /// What pages are known by that are kept of what an expression takes out of a column's documents, and how it does; `None` when nobody keeps such.
    fn part(&self, _column: &ColumnDef, _expr: &Arc<dyn PhysicalExpr>) -> Option<(ColumnId, Option<TakenMember>)> {
        None
    }

    /// A condition on members of documents that is true of the same rows as this one, wherever what it takes out of them can be had.
    fn by_members(&self, _condition: &Arc<dyn PhysicalExpr>, _schema: &Schema) -> Result<Option<Arc<dyn PhysicalExpr>>, DataFusionError> {
        Ok(None)
    }

    /// The column of a segment that has what a column's documents have under some keys; `None` when there is none.
    fn member(&self, _segment: &SegmentMeta, _of: ColumnId, _path: &[String]) -> Result<Option<Member>, ScanError> {
        Ok(None)
    }

    /// Such a page of a row group, if it is there.
    fn kept(&self, _segment: &SegmentMeta, _row_group: usize, _part: ColumnId) -> Option<ArrayRef> {
        None
    }

    /// Keeps such a page for as long as there is room.
    fn keep(&self, _segment: &SegmentMeta, _row_group: usize, _part: ColumnId, _page: ArrayRef) {}

    /// A scan is over; `index` is the first that found rows for it.
    fn scanned(&self, _table: &TableDef, _index: Option<&str>, _counters: &ScanCounters) {}

    /// The column that the rows of each of a segment's row groups ascend by, NULLs last; `None` when nobody says.
    fn sorted_by(&self, _segment: &SegmentMeta) -> Result<Option<ColumnId>, ScanError> {
        Ok(None)
    }
}
