//! Strips: the Parquet data pages within a large page, which can be read and checked one by one. A row by its key needs one of each column.
//!
//! Their directory is in the file before the footer, which says only where: manifests do not grow by it. docs/internals/formats.md has it byte by byte.

use std::ops::Range;

use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::DataType;
use bytes::{Buf, BufMut, Bytes};
use parquet::column::writer::ColumnCloseResult;
use parquet::file::metadata::{KeyValue, RowGroupMetaData};
use quire_types::{ColumnId, PageRead, SegmentMeta, SqlType, TableDef, compact};

use crate::place::{CheckedRange, FIRST_STRIP};
use crate::{RowDecoder, SegmentError, delta, encode_rows};

/// The Parquet metadata key that locates the directory of separately readable data pages.
pub(crate) const STRIPS_KEY: &str = "quire.strips";
/// The uncompressed size at which a data page is closed.
pub(crate) const STRIP_BYTES: usize = 64 << 10;
/// The size of the data pages of vectors. A search reads one for each candidate, and vectors hardly compress. Smaller pages would make the
/// directories of large tables outgrow their cache.
pub(crate) const VECTOR_STRIP_BYTES: usize = 16 << 10;
/// The stored size up to which a column chunk is only read whole, not by data page. Such a chunk is read and decoded in about the time of
/// one request.
pub const WHOLE_BYTES_MAX: u32 = 256 << 10;
/// The distance in rows between the sampled sort keys in a segment's directory of data pages, starting at the first row of each row group.
pub const MARK_ROWS: usize = 1024;
const COUNT_BYTES: usize = 8;
const ENTRY_BYTES: usize = 12 + CheckedRange::BYTES;

/// The flag in the ordinal of a segment's page directory entry that marks a column chunk's dictionary page. `CODED` marks the data pages
/// that need the dictionary. Released versions find no entry that has either flag.
const DICTIONARY: u32 = 1 << 30;
const CODED: u32 = 1 << 31;
/// The minimum number of rows for a segment to get small Parquet data pages. A smaller segment's column chunks are soon cached, however
/// scattered the lookups are.
const SMALL_STRIPS_ROWS_MIN: usize = 32_768;

/// The size limits of a segment's data pages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct StripSize {
    pub(crate) bytes: usize,
    /// The minimum number of rows in a Parquet data page, which bounds the size of their directory. A page of long values ends sooner, at
    /// [`STRIP_BYTES`].
    pub(crate) rows_min: usize,
    pub(crate) rows_max: usize,
}

impl StripSize {
    /// The size of Parquet data pages in segments without indexes. Large pages compress well.
    pub(crate) const LARGE: StripSize = StripSize { bytes: STRIP_BYTES, rows_min: 16_384, rows_max: 16_384 };
    /// The size of Parquet data pages in indexed segments, where each row found needs its own page. Such a page is read and decompressed in
    /// a few microseconds.
    const SMALL: StripSize = StripSize { bytes: 4 << 10, rows_min: 256, rows_max: 2048 };

    pub(crate) fn of(rows: usize, runs: usize) -> StripSize {
        if runs > 0 && rows >= SMALL_STRIPS_ROWS_MIN { StripSize::SMALL } else { StripSize::LARGE }
    }

    /// Returns the dictionary size limit for a type. A small data page of numbers gets no dictionary larger than itself; texts keep theirs,
    /// which scans use.
    pub(crate) fn dictionary_entries_max(self, ty: SqlType) -> usize {
        if self == StripSize::SMALL && ty.arrow() != DataType::Utf8View { self.bytes / size_of::<i32>() } else { usize::MAX }
    }
}

/// An entry in a segment's directory of Parquet data pages, which is sorted by these fields.
#[derive(Clone, Copy)]
struct Entry {
    row_group: u32,
    ordinal: u32,
    first_row: u32,
    place: CheckedRange,
}

impl Entry {
    fn write(self, out: &mut Vec<u8>) {
        for number in [self.row_group, self.ordinal, self.first_row] {
            out.put_u32_le(number);
        }
        self.place.write(out);
    }

    fn read(bytes: &[u8; ENTRY_BYTES]) -> Entry {
        let mut bytes = bytes.as_slice();
        let [row_group, ordinal, first_row] = std::array::from_fn(|_| bytes.get_u32_le());
        Entry { row_group, ordinal, first_row, place: CheckedRange::read(bytes) }
    }
}

/// Builds the directory of separately readable Parquet data pages while a segment is written.
pub(crate) struct DirectoryWriter {
    size: StripSize,
    /// The directory entries of the data pages so far, with offsets relative to their column chunk and no checksums yet.
    entries: Vec<Entry>,
}

impl DirectoryWriter {
    pub(crate) fn new(size: StripSize) -> DirectoryWriter {
        DirectoryWriter { size, entries: vec![] }
    }

    /// Moves the offset index of a column chunk about to be written into the directory of data pages. Large data pages are listed only for
    /// large chunks without a dictionary.
    pub(crate) fn add(&mut self, row_group: usize, ordinal: usize, page: &mut ColumnCloseResult) {
        let Some(index) = page.offset_index.take() else { return };
        let is_coded = page.metadata.dictionary_page_offset().is_some();
        // A delta-encoded chunk may be small, and yet take long to decode and much room in a cache.
        let bytes = delta::plain_bytes(&page.metadata).unwrap_or(page.metadata.compressed_size());
        if self.size == StripSize::LARGE && (is_coded || bytes <= i64::from(WHOLE_BYTES_MAX)) {
            return;
        }
        let entry = |kind: u32, first_row: i64, offset: i64, length: i64| Entry {
            row_group: row_group as u32,
            ordinal: ordinal as u32 | kind,
            first_row: first_row as u32,
            place: CheckedRange { offset: offset as u64, length: length as u32, checksum: 0 },
        };
        // The data pages lie one after the other at the end of the chunk, behind its dictionary.
        let lengths = || index.page_locations().iter().map(|strip| i64::from(strip.compressed_page_size));
        let mut offset = page.metadata.compressed_size() - lengths().sum::<i64>();
        self.entries.extend(is_coded.then(|| entry(DICTIONARY, 0, 0, offset)));
        for (strip, length) in index.page_locations().iter().zip(lengths()) {
            self.entries.push(entry(if is_coded { CODED } else { 0 }, strip.first_row_index, offset, length));
            offset += length;
        }
    }

    /// Encodes the directory of data pages that follows the row groups in `file`, and its footer entry. `sorted_by` has the positions of
    /// the sort columns.
    pub(crate) fn finish(
        mut self,
        file: &[u8],
        row_groups: &[RowGroupMetaData],
        table: &TableDef,
        rows: &RecordBatch,
        sorted_by: &[usize],
    ) -> Result<Option<(Vec<u8>, KeyValue)>, SegmentError> {
        if self.entries.is_empty() {
            return Ok(None);
        }
        let mut out = Vec::with_capacity(COUNT_BYTES + ENTRY_BYTES * self.entries.len());
        out.put_u64_le(self.entries.len() as u64);
        self.entries.sort_by_key(|entry| (entry.row_group, entry.ordinal));
        for entry in self.entries {
            let offset = row_groups[entry.row_group as usize].column((entry.ordinal & !(DICTIONARY | CODED)) as usize).byte_range().0
                + entry.place.offset;
            let place = CheckedRange::of(offset, &file[offset as usize..][..entry.place.length as usize]);
            Entry { place, ..entry }.write(&mut out);
        }
        let marked: Vec<usize> = sorted_by.iter().copied().take_while(|&position| is_marked(rows.column(position).data_type())).collect();
        if !marked.is_empty() {
            out.put_slice(&encode_rows(&marks(row_groups, table, rows, &marked)?)?);
        }
        let place = CheckedRange::of(file.len() as u64, &out);
        Ok(Some((out, KeyValue::new(STRIPS_KEY.to_string(), place.to_string()))))
    }
}

/// Whether the segment's directory can hold sampled values of a sort column of this type: its equal values have equal bytes, and so are
/// adjacent in sorted rows.
pub(crate) fn is_marked(data_type: &DataType) -> bool {
    use DataType::{BinaryView, Boolean, Date32, Decimal128, Int16, Int32, Int64, Timestamp, Utf8View};
    matches!(data_type, Boolean | Int16 | Int32 | Int64 | Decimal128(..) | Date32 | Timestamp(..) | Utf8View | BinaryView)
}

fn marks(row_groups: &[RowGroupMetaData], table: &TableDef, rows: &RecordBatch, columns: &[usize]) -> Result<RecordBatch, SegmentError> {
    let (mut positions, mut first) = (vec![], 0);
    for group in row_groups {
        let end = first + group.num_rows() as u32;
        positions.extend((first..end).step_by(MARK_ROWS));
        first = end;
    }
    let marks = take_record_batch(&rows.project(columns)?, &UInt32Array::from(positions))?;
    Ok(compact(&RecordBatch::try_new(table.arrow_schema().project(columns)?.into(), marks.columns().to_vec())?)?)
}

/// A Parquet data page: a range of a column chunk's rows that can be read alone.
#[derive(Clone, Debug)]
pub struct Strip {
    /// The rows of a Parquet data page, as positions within the row group.
    pub rows: Range<usize>,
    /// The read request for a Parquet data page's bytes, which lie within its column chunk.
    pub read: PageRead,
}

/// A segment's directory of separately readable Parquet data pages. Nothing is parsed before it is needed.
pub struct Directory {
    entries: Bytes,
    marks: Bytes,
}

impl Directory {
    /// Opens a segment's directory of data pages from the bytes that [`crate::Footer::directory`] locates.
    pub fn new(mut bytes: Bytes) -> Result<Directory, SegmentError> {
        let length = bytes.try_get_u64_le().ok().and_then(|count| usize::try_from(count).ok()?.checked_mul(ENTRY_BYTES));
        match length.filter(|length| *length <= bytes.len()) {
            Some(length) => Ok(Directory { entries: bytes.split_to(length), marks: bytes }),
            None => Err(SegmentError::Inconsistent("the directory of strips ends too early".into())),
        }
    }

    /// Returns the Parquet data pages that have these rows of a column chunk, in order; none if the chunk can only be read whole.
    pub fn strips(&self, segment: &SegmentMeta, row_group: usize, column: ColumnId, rows: &Range<usize>) -> Vec<Strip> {
        self.find(0, segment, row_group, column, rows)
    }

    /// Returns the Parquet data page that has a row, and the dictionary that it needs.
    pub(crate) fn strip(&self, segment: &SegmentMeta, row_group: usize, column: ColumnId, row: usize) -> Option<(Strip, Option<PageRead>)> {
        let find = |kind: u32| self.find(kind, segment, row_group, column, &(row..row + 1)).pop();
        find(0).map(|strip| (strip, None)).or_else(|| Some((find(CODED)?, Some(find(DICTIONARY)?.read))))
    }

    fn find(&self, kind: u32, segment: &SegmentMeta, row_group: usize, column: ColumnId, rows: &Range<usize>) -> Vec<Strip> {
        let (Some(ordinal), Some(group)) = (segment.column_ordinal(column), segment.row_groups.get(row_group)) else { return vec![] };
        let (entries, _) = self.entries.as_chunks::<ENTRY_BYTES>();
        let page = (row_group as u32, ordinal as u32 | kind);
        let of_page = |number: usize| entries.get(number).map(Entry::read).filter(|entry| (entry.row_group, entry.ordinal) == page);
        let after_first = entries.partition_point(|entry| {
            let entry = Entry::read(entry);
            ((entry.row_group, entry.ordinal), entry.first_row as usize) <= (page, rows.start)
        });
        let strip = |number: usize| {
            let entry = of_page(number).filter(|entry| (entry.first_row as usize) < rows.end)?;
            let end = of_page(number + 1).map_or(group.rows, |next| next.first_row);
            Some(Strip {
                rows: entry.first_row as usize..end as usize,
                read: entry.place.as_page(segment, FIRST_STRIP | number as u32, column),
            })
        };
        (after_first.saturating_sub(1)..).map_while(strip).collect()
    }

    /// Decodes the sampled values, from all row groups, of the leading columns that the segment is sorted by.
    pub fn marks(&self, decoder: &RowDecoder) -> Result<Option<RecordBatch>, SegmentError> {
        (!self.marks.is_empty()).then(|| decoder.decode(&self.marks)).transpose()
    }
}
