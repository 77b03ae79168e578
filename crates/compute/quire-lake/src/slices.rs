//! Describes a Parquet file as a segment, so that the scan of Quire's own tables can prune and read it.
//!
//! Other writers' row groups may have millions of rows. The scan sees each as *slices* of at most [`ROW_GROUP_ROWS`] rows, which all have
//! the row group's bounds. A *run* is the adjacent slices of a column that are decoded together.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quire_error::SqlError;
use quire_scan::{KeyRanges, NULLS_UNKNOWN};
use quire_segment::missing_values;
use quire_types::{
    ColumnDef, ColumnStats, Datum, FileInfo, PageMeta, ROW_GROUP_ROWS, RowGroupMeta, RowId, RowIds, SegmentId, SegmentMeta, TableDef, Term,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::errors::damaged;
use crate::key_columns::SliceBounds;
use crate::listing::ColumnMatch;
use crate::parquet_files::{FileFooter, FileRowGroup};

/// The most slices of a run: a row group as pyarrow writes it.
pub(crate) const RUN_SLICES_MAX: usize = 8;
/// The uncompressed size above which a run has fewer slices, and (below) a slice fewer rows.
const RUN_BYTES: u64 = 32 << 20;
const SLICE_BYTES: u64 = 16 << 20;

/// A file that a scan reads, as the coordinator of a distributed query tells other nodes of it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ScannedFile {
    pub(crate) file: FileInfo,
    /// The table's columns that have one value in all rows, by position.
    pub(crate) constants: Vec<(usize, Option<Datum>)>,
    /// The row id of the file's first row.
    pub(crate) first_row: u64,
    /// The exact bounds of the table's clustering column, if the table has one.
    pub(crate) key_bounds: SliceBounds,
    /// The id of the file's segment, once it has one. It stays the same when the table's definition gains what the files have shown.
    pub(crate) segment: Option<u64>,
}

/// Where the values of a table's column come from, in one file.
pub(crate) enum Values {
    /// The file's column at this position.
    Stored(usize),
    Constant(Option<Datum>),
}

/// A file with its description as a segment.
pub(crate) struct SlicedFile {
    pub(crate) scanned: ScannedFile,
    pub(crate) footer: Arc<FileFooter>,
    pub(crate) segment: Arc<SegmentMeta>,
    /// One item for each of the table's columns.
    pub(crate) values: Vec<Values>,
    /// The slices of each of the file's row groups, as positions among the segment's row groups.
    groups: Vec<Range<usize>>,
}

/// The adjacent slices of a column that are decoded together.
pub(crate) struct Run {
    /// The file's row group.
    pub(crate) row_group: usize,
    /// The positions of the slices among the segment's row groups.
    pub(crate) slices: Range<usize>,
    /// The rows of each slice within the file's row group.
    pub(crate) rows: Vec<Range<u64>>,
}

/// Returns the number of slices of a row group: enough that none has too many rows or bytes.
fn slice_count(group: &FileRowGroup) -> u64 {
    let bytes = group.chunks.iter().map(|chunk| chunk.uncompressed_bytes).max().unwrap_or(0);
    group.rows.div_ceil(ROW_GROUP_ROWS as u64).max(bytes.div_ceil(SLICE_BYTES)).min(group.rows)
}

/// Returns the number of slices of a file, which a damaged footer may make too many to describe.
pub(crate) fn slices_of(footer: &FileFooter) -> u64 {
    footer.row_groups.iter().map(slice_count).fold(0, u64::saturating_add)
}

/// Returns the rows of one of `count` slices of about equal size.
fn slice_rows(rows: u64, count: usize, slice: usize) -> Range<u64> {
    let first = |slice: usize| (u128::from(rows) * slice as u128 / count as u128) as u64;
    first(slice)..first(slice + 1)
}

/// Returns the id under which a file's pages are cached. It changes with the file and with all that decides the values of its pages. The
/// hash is cryptographic, so that no file's name can be chosen to meet another segment's id.
fn segment_id(location: &str, table: &TableDef, matches: &[ColumnMatch], scanned: &ScannedFile) -> SegmentId {
    let types: Vec<_> = table.columns.iter().map(|column| (column.id, column.ty, column.digits, column.nullable)).collect();
    let described = rmp_serde::to_vec(&(location, &scanned.file, &scanned.constants, matches, format!("{types:?}")));
    let hash = Sha256::digest(described.expect("a file's description is plain data"));
    SegmentId(u64::from_le_bytes(hash[..8].try_into().expect("the hash has 32 bytes")))
}

/// Returns the metadata of a page of `rows` rows that all have one value.
pub(crate) fn constant_page(column: &ColumnDef, value: &Option<Datum>, rows: u32) -> PageMeta {
    // A value that is not of the column's type has no bounds, and fails when it is read.
    let one = missing_values(&ColumnDef { missing: value.clone(), ..column.clone() }, 1);
    let (min, max) = one.map_or((None, None), |one| quire_segment::bounds(&one, column.ty));
    PageMeta { offset: 0, length: 0, checksum: 0, nulls: if value.is_none() { rows } else { 0 }, min, max }
}

/// Returns the number of NULLs in `part` of the rows that have `nulls` NULLs among `rows`, as far as it is known.
pub(crate) fn nulls_of_part(nulls: Option<u64>, rows: Option<u64>, part: u32) -> u32 {
    match nulls {
        Some(0) => 0,
        Some(_) if nulls == rows => part,
        _ => NULLS_UNKNOWN,
    }
}

/// Returns a segment that has these row groups of a table's columns.
pub(crate) fn segment_of<'a>(
    table: &TableDef,
    columns: impl Iterator<Item = &'a ColumnDef>,
    row_groups: Vec<RowGroupMeta>,
    first_row: u64,
) -> SegmentMeta {
    let rows: u64 = row_groups.iter().map(|group| u64::from(group.rows)).sum();
    SegmentMeta {
        id: SegmentId(0),
        table: table.id,
        term: Term(0),
        rows,
        bytes: 0,
        row_ids: RowIds::Base(RowId(first_row)),
        row_id_min: RowId(first_row),
        row_id_max: RowId(first_row + rows.saturating_sub(1)),
        footer: Bytes::new(),
        columns: columns.map(|column| ColumnStats { column: column.id, sketch: Bytes::new() }).collect(),
        row_groups,
    }
}

impl SlicedFile {
    pub(crate) fn new(
        location: &str,
        table: &TableDef,
        matches: &[ColumnMatch],
        mut scanned: ScannedFile,
        footer: Arc<FileFooter>,
    ) -> Result<SlicedFile, SqlError> {
        let mut values = vec![];
        for (position, (column, matched)) in table.columns.iter().zip(matches).enumerate() {
            let own = match scanned.constants.iter().find(|(constant, _)| *constant == position) {
                Some((_, value)) => Values::Constant(value.clone()),
                None => matched.position_in(&footer.columns).map_or_else(|| Values::Constant(matched.default.clone()), Values::Stored),
            };
            if !column.nullable && matches!(own, Values::Constant(None)) && !footer.row_groups.is_empty() {
                return Err(damaged(&scanned.file.path, format!("it has no values for the NOT NULL column \"{}\"", column.name)));
            }
            values.push(own);
        }
        let mut row_groups = vec![];
        let mut groups = vec![];
        for ordinal in 0..footer.row_groups.len() {
            let first = row_groups.len();
            row_groups.extend(described_slices(table, &values, &footer, ordinal));
            groups.push(first..row_groups.len());
        }
        if let Some(key) = KeyRanges::column_of(table) {
            for (slice, (min, max)) in row_groups.iter_mut().zip(&scanned.key_bounds) {
                slice.pages[key] = PageMeta { nulls: 0, min: Some(Datum::Int(*min)), max: Some(Datum::Int(*max)), ..slice.pages[key] };
            }
        }
        let id = scanned.segment.map_or_else(|| segment_id(location, table, matches, &scanned), SegmentId);
        scanned.segment = Some(id.0);
        let segment =
            SegmentMeta { id, bytes: scanned.file.bytes, ..segment_of(table, table.columns.iter(), row_groups, scanned.first_row) };
        Ok(SlicedFile { scanned, footer, segment: Arc::new(segment), values, groups })
    }

    fn row_group_of(&self, slice: usize) -> usize {
        self.groups.partition_point(|slices| slices.end <= slice)
    }

    /// Returns the slices of a row group that lie within the same `length` of them as `slice`.
    fn around(&self, slice: usize, length: usize) -> Range<usize> {
        let all = &self.groups[self.row_group_of(slice)];
        let first = slice - (slice - all.start) % length;
        first..all.end.min(first + length)
    }

    /// Returns the slices that one node must read together with `slice`, so that no run is decoded twice.
    pub(crate) fn read_together(&self, slice: usize) -> Range<usize> {
        self.around(slice, RUN_SLICES_MAX)
    }

    /// Returns the run that contains a slice of the file's column at this position, and has at most `slices_max` slices.
    pub(crate) fn run(&self, slice: usize, column: usize, slices_max: u64) -> Run {
        let row_group = self.row_group_of(slice);
        let group = &self.footer.row_groups[row_group];
        let all = &self.groups[row_group];
        let slice_bytes = group.chunks[column].uncompressed_bytes / all.len() as u64;
        // A power of two, so that runs of any length end where the longest ones do.
        let length = 1 << (RUN_BYTES / slice_bytes.max(1)).min(slices_max).clamp(1, RUN_SLICES_MAX as u64).ilog2();
        let slices = self.around(slice, length);
        let rows = slices.clone().map(|slice| slice_rows(group.rows, all.len(), slice - all.start)).collect();
        Run { row_group, slices, rows }
    }
}

/// Describes the slices of one of a file's row groups.
fn described_slices(table: &TableDef, values: &[Values], footer: &FileFooter, ordinal: usize) -> Vec<RowGroupMeta> {
    let group = &footer.row_groups[ordinal];
    let count = slice_count(group) as usize;
    let page = |column: &ColumnDef, values: &Values, rows: u32| match values {
        Values::Constant(value) => constant_page(column, value, rows),
        Values::Stored(position) => {
            let chunk = &group.chunks[*position];
            let (min, max) = footer.bounds(ordinal, *position, column);
            let length = u32::try_from((chunk.range.end - chunk.range.start) / count as u64).unwrap_or(u32::MAX);
            PageMeta { offset: chunk.range.start, length, checksum: 0, nulls: nulls_of_part(chunk.nulls, Some(group.rows), rows), min, max }
        }
    };
    let slice = |slice: usize| {
        let rows = slice_rows(group.rows, count, slice);
        let rows = (rows.end - rows.start) as u32;
        RowGroupMeta { rows, pages: table.columns.iter().zip(values).map(|(column, values)| page(column, values, rows)).collect() }
    };
    (0..count).map(slice).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_cover_a_row_group_evenly() {
        let slices: Vec<Range<u64>> = (0..3).map(|slice| slice_rows(262_145, 3, slice)).collect();
        assert_eq!(slices, [0..87_381, 87_381..174_763, 174_763..262_145]);
    }

    #[test]
    fn a_slice_knows_its_nulls_only_if_the_row_group_has_none_or_no_values() {
        let nulls = [Some(0), Some(10), Some(3), None].map(|nulls| nulls_of_part(nulls, Some(10), 5));
        assert_eq!(nulls, [0, 5, NULLS_UNKNOWN, NULLS_UNKNOWN]);
    }
}
