//! What the node keeps of a Parquet file's footer.

use std::ops::Range;

use bytes::Bytes;
use quire_segment::Bounds;
use quire_types::{ColumnDef, Datum, SqlType};
use serde::{Deserialize, Serialize};

use super::bounds::converted;

/// The most rows of a file. A few bytes may claim any number, and a scan describes each slice of them before it reads one.
const FILE_ROWS_MAX: u64 = 1 << 33;

/// The columns and row groups of a Parquet file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FileFooter {
    /// The top-level columns.
    pub(crate) columns: Vec<FileColumn>,
    /// The row groups that have rows.
    pub(crate) row_groups: Vec<FileRowGroup>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FileColumn {
    pub(crate) name: String,
    pub(crate) field_id: Option<i32>,
    /// The SQL type that holds all values.
    pub(crate) inferred: SqlType,
    /// A Parquet footer that has only this column's schema, for the child that decodes a chunk; or why there is none.
    pub(super) schema: Result<Bytes, String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FileRowGroup {
    pub(crate) rows: u64,
    /// One for each column.
    pub(crate) chunks: Vec<Chunk>,
}

/// The values of a top-level column in a row group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Chunk {
    /// The part of the file that has all leaves.
    pub(crate) range: Range<u64>,
    pub(crate) uncompressed_bytes: u64,
    /// The number of rows in which the top-level value is NULL, if the footer tells.
    pub(crate) nulls: Option<u64>,
    /// Bounds in the form of the column's inferred type.
    pub(super) bounds: Bounds,
    pub(super) leaves: Box<[Leaf]>,
}

/// A column chunk in Parquet's sense: a nested column has one for each scalar in it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Leaf {
    pub(super) range: Range<u64>,
    /// Parquet's number for the compression.
    pub(super) codec: u8,
}

impl FileFooter {
    /// Parses a child's description of a footer, and checks it against the size of the file.
    pub(super) fn received(described: &[u8], file_bytes: u64) -> Result<FileFooter, String> {
        let footer: FileFooter = rmp_serde::from_slice(described).map_err(|error| error.to_string())?;
        if footer.columns.iter().any(|column| column.name.contains('\0')) {
            return Err("the name of a column has a zero byte".into());
        }
        if footer.row_groups.iter().fold(0, |sum: u64, group| sum.saturating_add(group.rows)) > FILE_ROWS_MAX {
            return Err(format!("its footer counts more than {FILE_ROWS_MAX} rows"));
        }
        for group in &footer.row_groups {
            if group.rows == 0 || group.chunks.len() != footer.columns.len() {
                return Err("a row group does not fit the schema".into());
            }
            if group.chunks.iter().any(|chunk| chunk.range.is_empty() || chunk.range.end > file_bytes) {
                return Err("a column chunk is empty, or lies outside the file".into());
            }
            if group.chunks.iter().any(|chunk| chunk.nulls > Some(group.rows)) {
                return Err("a column chunk counts more NULLs than rows".into());
            }
        }
        Ok(footer)
    }

    /// Returns bounds of a chunk's non-null values after their conversion to the type of `to`, in the form of a page's bounds. A bound
    /// need not be a value of the chunk.
    pub(crate) fn bounds(&self, row_group: usize, column: usize, to: &ColumnDef) -> Bounds {
        converted(&self.row_groups[row_group].chunks[column].bounds, self.columns[column].inferred, to)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let of_bound = |bound: &Option<Datum>| if let Some(Datum::Text(text)) = bound { text.len() } else { 0 };
        let of_chunk =
            |chunk: &Chunk| size_of::<Chunk>() + size_of_val(&*chunk.leaves) + of_bound(&chunk.bounds.0) + of_bound(&chunk.bounds.1);
        let of_group = |group: &FileRowGroup| size_of::<FileRowGroup>() + group.chunks.iter().map(of_chunk).sum::<usize>();
        let of_column = |column: &FileColumn| size_of::<FileColumn>() + column.name.len() + column.schema.as_ref().map_or(0, Bytes::len);
        self.columns.iter().map(of_column).sum::<usize>() + self.row_groups.iter().map(of_group).sum::<usize>()
    }
}
