//! Strips: the Parquet data pages within a large page, which can be read and checked one by one. A row by its key needs one of each column.
//!
//! Their directory is in the file before the footer, which says only where: manifests do not grow by it. docs/internals/formats.md has it byte by byte.

use std::cmp::Ordering;
use std::ops::Range;

use arrow::array::{ArrayRef, RecordBatch, UInt32Array, make_comparator};
use arrow::compute::{SortOptions, take_record_batch};
use arrow::datatypes::DataType;
use bytes::{Buf, BufMut, Bytes};
use parquet::column::writer::ColumnCloseResult;
use parquet::file::metadata::{KeyValue, RowGroupMetaData};
use quire_types::{ColumnId, PageRead, SegmentMeta, TableDef, compact};

use crate::place::{FIRST_STRIP, Place};
use crate::{Footer, RowDecoder, SegmentError, encode_rows};

/// Says in the footer where the directory is.
pub(crate) const STRIPS_KEY: &str = "quire.strips";
/// A data page ends when it has so many bytes before compression.
pub(crate) const STRIP_BYTES: usize = 64 << 10;
/// A page of at most so many bytes in the file has no strips: it is read and decoded in about the time that it takes to ask for one.
pub const WHOLE_BYTES_MAX: u32 = 256 << 10;
/// The directory has the key of one row in so many, beginning with the first of each row group: a mark.
const MARK_ROWS: usize = 1024;
const COUNT_BYTES: usize = 8;
const ENTRY_BYTES: usize = 12 + Place::BYTES;

/// A strip in the directory, which is sorted by these fields.
#[derive(Clone, Copy)]
struct Entry {
    row_group: u32,
    ordinal: u32,
    first_row: u32,
    place: Place,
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
        Entry { row_group, ordinal, first_row, place: Place::read(bytes) }
    }
}

/// Gathers the directory while a file is written.
#[derive(Default)]
pub(crate) struct DirectoryWriter {
    /// Offsets are those within the page, and checksums are not known yet.
    entries: Vec<Entry>,
}

impl DirectoryWriter {
    /// Takes the offset index out of a page that is about to be written. One with a dictionary has no strips: each would need that, too.
    pub(crate) fn add(&mut self, row_group: usize, ordinal: usize, page: &mut ColumnCloseResult) {
        let Some(index) = page.offset_index.take() else { return };
        if page.metadata.dictionary_page_offset().is_some() || page.metadata.compressed_size() <= i64::from(WHOLE_BYTES_MAX) {
            return;
        }
        self.entries.extend(index.page_locations().iter().map(|strip| Entry {
            row_group: row_group as u32,
            ordinal: ordinal as u32,
            first_row: strip.first_row_index as u32,
            place: Place { offset: strip.offset as u64, length: strip.compressed_page_size as u32, checksum: 0 },
        }));
    }

    /// The directory, to be written behind the row groups that are in `file`, and what the footer says of it. `sorted_by`: positions of columns.
    pub(crate) fn finish(
        self,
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
        for entry in self.entries {
            let offset = row_groups[entry.row_group as usize].column(entry.ordinal as usize).byte_range().0 + entry.place.offset;
            let place = Place::of(offset, &file[offset as usize..][..entry.place.length as usize]);
            Entry { place, ..entry }.write(&mut out);
        }
        let marked: Vec<usize> = sorted_by.iter().copied().take_while(|&position| is_marked(rows.column(position).data_type())).collect();
        if !marked.is_empty() {
            out.put_slice(&encode_rows(&marks(row_groups, table, rows, &marked)?)?);
        }
        let place = Place::of(file.len() as u64, &out);
        Ok(Some((out, KeyValue::new(STRIPS_KEY.to_string(), place.to_string()))))
    }
}

/// Types whose equal values have the same bytes, and so stand together in sorted rows.
fn is_marked(data_type: &DataType) -> bool {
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

/// Some rows of a page.
#[derive(Clone, Debug)]
pub struct Strip {
    /// Which of the row group.
    pub rows: Range<usize>,
    /// How to ask for its bytes, which are among the page's.
    pub read: PageRead,
}

/// A segment's directory of strips. Nothing is parsed before it is needed.
pub struct Directory {
    entries: Bytes,
    marks: Bytes,
}

impl Directory {
    /// Of the bytes that [`Footer::directory`] names.
    pub fn new(mut bytes: Bytes) -> Result<Directory, SegmentError> {
        let length = bytes.try_get_u64_le().ok().and_then(|count| usize::try_from(count).ok()?.checked_mul(ENTRY_BYTES));
        match length.filter(|length| *length <= bytes.len()) {
            Some(length) => Ok(Directory { entries: bytes.split_to(length), marks: bytes }),
            None => Err(SegmentError::Inconsistent("the directory of strips ends too early".into())),
        }
    }

    /// The strips that have these rows of a page, in their order; none if the page has no strips.
    pub fn strips(&self, segment: &SegmentMeta, row_group: usize, column: ColumnId, rows: &Range<usize>) -> Vec<Strip> {
        let (Some(ordinal), Some(group)) = (segment.column_ordinal(column), segment.row_groups.get(row_group)) else { return vec![] };
        let (entries, _) = self.entries.as_chunks::<ENTRY_BYTES>();
        let page = (row_group as u32, ordinal as u32);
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

    /// The rows of a row group outside of which none has these values in these columns. All, where marks say nothing about them.
    pub fn rows_with(
        &self,
        footer: &Footer,
        segment: &SegmentMeta,
        row_group: usize,
        values: &[(ColumnId, &ArrayRef)],
        decoder: &RowDecoder,
    ) -> Result<Range<usize>, SegmentError> {
        let rows = segment.row_groups[row_group].rows as usize;
        if self.marks.is_empty() {
            return Ok(0..rows);
        }
        let marks = decoder.decode(&self.marks)?;
        let first: usize = segment.row_groups[..row_group].iter().map(|group| (group.rows as usize).div_ceil(MARK_ROWS)).sum();
        let of_group: Vec<usize> = (first..first + rows.div_ceil(MARK_ROWS)).collect();
        if first + of_group.len() > marks.num_rows() {
            return Err(SegmentError::Inconsistent(format!("segment {} has too few marks", segment.id)));
        }
        // A column may have had another type when the segment was written.
        let pairs = footer.sorted_by().iter().zip(marks.columns()).map_while(|(column, marks)| {
            let (_, value) = values.iter().find(|(id, value)| id == column && value.data_type() == marks.data_type())?;
            Some(make_comparator(marks, value, SortOptions::default()))
        });
        let comparators = pairs.collect::<Result<Vec<_>, _>>()?;
        let compared = |mark: usize| comparators.iter().fold(Ordering::Equal, |order, compare| order.then_with(|| compare(mark, 0)));
        let below = of_group.partition_point(|&mark| compared(mark).is_lt());
        let not_above = of_group.partition_point(|&mark| compared(mark).is_le());
        Ok(below.checked_sub(1).map_or(0, |last| last * MARK_ROWS + 1).min(rows)..(not_above * MARK_ROWS).min(rows))
    }
}
