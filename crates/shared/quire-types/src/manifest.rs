//! Manifests: the segments of a table, their row groups and pages.

use bytes::Bytes;

use crate::{ColumnId, Datum, PageId, RowId, SegmentId, TableId, Term, page_source::PageRead};

/// How the rows of a segment got their row ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowIds {
    /// Row `i` of the segment has the row id `base + i`. Used by bulk loads; the base is filled in when the commit is applied.
    Base(RowId),
    /// Row ids are stored in the hidden column [`crate::ROW_ID_COLUMN`]. Used for rows flushed from the delta or compacted, which are
    /// reordered by the clustering key.
    Column,
}

/// A segment's entry in the manifest: enough to prune it, fetch any page of it and decode that page
/// without another read.
#[derive(Clone, Debug, PartialEq)]
pub struct SegmentMeta {
    pub id: SegmentId,
    /// The table for which the segment was written, part of the object's name. Clones of that table share the segment.
    pub table: TableId,
    /// The Raft term known to the writer, part of the object's name.
    pub term: Term,
    /// The total number of rows in the segment.
    pub rows: u64,
    /// Length of the object in bytes.
    pub bytes: u64,
    /// How the ids of the segment's rows are determined: consecutive from a base, or stored in a hidden column.
    pub row_ids: RowIds,
    /// The smallest row id in the segment, once the log knows it. Meaningless if `rows == 0`.
    pub row_id_min: RowId,
    /// The largest row id in the segment (inclusive), once the log knows it. Meaningless if `rows == 0`.
    pub row_id_max: RowId,
    /// The Parquet footer (thrift `FileMetaData`, without length and magic), for decoding.
    pub footer: Bytes,
    /// Columns in file order, [`crate::ROW_ID_COLUMN`] last when present.
    pub columns: Vec<ColumnStats>,
    /// Row groups in file order.
    pub row_groups: Vec<RowGroupMeta>,
}

/// Statistics of one column over a whole segment.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnStats {
    pub column: ColumnId,
    /// A serialized HyperLogLog sketch of the column's values (Apache DataSketches format); empty if there is no sketch.
    pub sketch: Bytes,
}

/// The metadata of one row group of a segment.
#[derive(Clone, Debug, PartialEq)]
pub struct RowGroupMeta {
    pub rows: u32,
    /// The metadata of each column's page, in the order of [`SegmentMeta::columns`].
    pub pages: Vec<PageMeta>,
}

/// The location, checksum and statistics of one page.
#[derive(Clone, Debug, PartialEq)]
pub struct PageMeta {
    /// The page's byte offset within the segment object.
    pub offset: u64,
    /// The page's encoded length in bytes.
    pub length: u32,
    /// The XXH3-64 checksum of the page's encoded bytes.
    pub checksum: u64,
    /// The number of NULLs in the page.
    pub nulls: u32,
    /// Lower bound of the non-null values, when the type has one and a value exists.
    pub min: Option<Datum>,
    /// An upper bound of the page's non-null values, if the type has bounds and a value exists.
    pub max: Option<Datum>,
}

impl SegmentMeta {
    /// The key of the segment's object: the table, the segment, and the term that wrote it.
    pub fn object_key(table: TableId, segment: SegmentId, term: Term) -> String {
        format!("segments/{}/{:016x}-{}.parquet", table.0, segment.0, term.0)
    }

    /// The ordinal of `column` in this segment; `None` when the column was added after the segment was written.
    pub fn column_ordinal(&self, column: ColumnId) -> Option<usize> {
        self.columns.iter().position(|c| c.column == column)
    }

    /// The request for one page, or `None` when this segment has no such column.
    pub fn page_read(&self, row_group: usize, column: ColumnId) -> Option<PageRead> {
        let ordinal = self.column_ordinal(column)?;
        let page = self.row_groups.get(row_group)?.pages.get(ordinal)?;
        Some(PageRead {
            page: PageId { segment: self.id, row_group: row_group as u32, column },
            table: self.table,
            term: self.term,
            offset: page.offset,
            length: page.length,
            checksum: page.checksum,
        })
    }
}
