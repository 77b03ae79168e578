//! Hashes of the unique keys that a segment is not sorted by: one small block tells which rows may have a key, where else all of its
//! column would have to be read. docs/internals/formats.md has them byte by byte.

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, RecordBatch};
use arrow::buffer::Buffer;
use arrow::datatypes::DataType;
use bytes::BufMut;
use parquet::file::metadata::{KeyValue, RowGroupMetaData};
use quire_types::{ColumnId, PageRead, SegmentMeta, SqlType, TableDef, page_checksum};

use crate::place::{FIRST_BLOCK, LIST_OF_BLOCKS, Place};
use crate::{Footer, SegmentError, WHOLE_BYTES_MAX};

/// Says in the footer which keys have hashes, and where.
pub(crate) const HASHES_KEY: &str = "quire.hashes";
/// Rows of a block on average: 16 KiB, and 10 KB in the list of blocks for a million rows.
const BLOCK_ROWS: usize = 2048;
/// An entry has the upper half of a key's hash, and below it the position of its row in the segment.
const POSITION: u64 = u32::MAX as u64;

/// A key that has hashes.
#[derive(Clone, Debug)]
pub(crate) struct HashedKey {
    columns: Vec<ColumnId>,
    blocks: Place,
}

impl HashedKey {
    /// From what the footer says.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<HashedKey>, SegmentError> {
        let parse = |key: &str| {
            let (columns, place) = key.split_once(' ')?;
            let columns = columns.split(',').map(|id| id.parse().ok().map(ColumnId)).collect::<Option<_>>()?;
            Some(HashedKey { columns, blocks: Place::parse(place)? })
        };
        text.split(';').map(parse).collect::<Option<_>>().ok_or_else(|| SegmentError::Inconsistent(format!("{HASHES_KEY} is {text:?}")))
    }
}

/// The hashes of all keys that are worth them, to be written at `offset`, and what the footer says of them. `sorted_by`: positions of columns.
pub(crate) fn hashes_of_keys(
    table: &TableDef,
    rows: &RecordBatch,
    row_groups: &[RowGroupMetaData],
    sorted_by: &[usize],
    offset: u64,
) -> Option<(Vec<u8>, KeyValue)> {
    let mut keys: Vec<&[ColumnId]> = table.unique_keys().map(|(_, _, columns)| columns).collect();
    keys.sort_unstable();
    keys.dedup();
    let (mut out, mut said) = (vec![], vec![]);
    for key in keys {
        let Some(positions) = key.iter().map(|id| hashed_column(table, *id)).collect::<Option<Vec<_>>>() else { continue };
        let stored: i64 = row_groups.iter().flat_map(|group| positions.iter().map(|&at| group.column(at).compressed_size())).sum();
        if sorted_by.starts_with(&positions) || stored <= i64::from(WHOLE_BYTES_MAX) {
            continue;
        }
        let columns: Vec<ArrayRef> = positions.iter().map(|&position| rows.column(position).clone()).collect();
        let Some(entries) = entries(&columns) else { continue };
        let ids: Vec<String> = key.iter().map(|id| id.0.to_string()).collect();
        said.push(format!("{} {}", ids.join(","), write_blocks(&entries, offset, &mut out)));
    }
    (!said.is_empty()).then(|| (out, KeyValue::new(HASHES_KEY.to_string(), said.join(";"))))
}

/// The position of a column, unless equal values of it may be spelled in several ways.
fn hashed_column(table: &TableDef, id: ColumnId) -> Option<usize> {
    table.columns.iter().position(|column| column.id == id && !column.ty.has_keys() && !matches!(column.ty, SqlType::Composite(_)))
}

/// Writes the blocks and their list behind what `out` has, which begins at `offset`. Where the list is.
fn write_blocks(mut entries: &[u64], offset: u64, out: &mut Vec<u8>) -> Place {
    let blocks = entries.len().div_ceil(BLOCK_ROWS).max(1);
    let mut list = Vec::with_capacity(blocks * Place::BYTES);
    for block in 0..blocks {
        let (of_block, rest) = entries.split_at(entries.partition_point(|entry| block_of(*entry, blocks) <= block));
        let start = out.len();
        for entry in of_block {
            out.put_u64_le(*entry);
        }
        Place::of(offset + start as u64, &out[start..]).write(&mut list);
        entries = rest;
    }
    let place = Place::of(offset + out.len() as u64, &list);
    out.put_slice(&list);
    place
}

fn block_of(entry: u64, blocks: usize) -> usize {
    (((entry >> 32) * blocks as u64) >> 32) as usize
}

/// Of the rows without a NULL, ascending. `None` if a column's type has no hashes.
fn entries(columns: &[ArrayRef]) -> Option<Vec<u64>> {
    let values: Vec<Values> = columns.iter().map(Values::of).collect::<Option<_>>()?;
    let mut key = vec![];
    let complete = (0..columns.first()?.len()).filter(|&row| columns.iter().all(|column| column.is_valid(row)));
    let entries = complete.map(|row| {
        key.clear();
        for values in &values {
            values.write(row, &mut key);
        }
        (page_checksum(&key) & !POSITION) | row as u64
    });
    let mut entries: Vec<u64> = entries.collect();
    entries.sort_unstable();
    Some(entries)
}

/// A column of a type whose equal values have the same bytes.
enum Values {
    Fixed { bytes: Buffer, width: usize },
    Varying(BinaryViewArray),
}

impl Values {
    fn of(column: &ArrayRef) -> Option<Values> {
        use DataType::{BinaryView, Date32, Decimal128, Int16, Int32, Int64, Timestamp, Utf8View};
        match column.data_type() {
            Utf8View => Some(Values::Varying(column.as_string_view().clone().to_binary_view())),
            BinaryView => Some(Values::Varying(column.as_binary_view().clone())),
            fixed @ (Int16 | Int32 | Int64 | Decimal128(..) | Date32 | Timestamp(..)) => {
                let (data, width) = (column.to_data(), fixed.primitive_width()?);
                Some(Values::Fixed { bytes: data.buffers().first()?.slice(data.offset() * width), width })
            }
            _ => None,
        }
    }

    fn write(&self, row: usize, key: &mut Vec<u8>) {
        match self {
            Values::Fixed { bytes, width } => key.extend_from_slice(&bytes[row * width..][..*width]),
            Values::Varying(values) => {
                let value = values.value(row);
                key.put_u32_le(value.len() as u32);
                key.extend_from_slice(value);
            }
        }
    }
}

impl Footer {
    /// Whether the segment has hashes of the key that these columns make.
    pub fn has_hashes(&self, columns: &[ColumnId]) -> bool {
        self.hashed.iter().any(|key| key.columns == columns)
    }
}

/// A key that is looked for among a segment's hashes: in their list of blocks first, then in its block.
pub struct SoughtHash<'a> {
    segment: &'a SegmentMeta,
    /// Which of the footer's keys, as a column of pages.
    number: ColumnId,
    blocks: Place,
    /// As an entry of the first row.
    hash: u64,
}

impl<'a> SoughtHash<'a> {
    /// Of one value in each of these columns; `None` if the segment has no hashes that it could be among.
    pub fn new(footer: &Footer, segment: &'a SegmentMeta, columns: &[ColumnId], key: &[ArrayRef]) -> Option<SoughtHash<'a>> {
        let number = footer.hashed.iter().position(|key| key.columns == columns)?;
        // A column may have had another type when the segment was written.
        let stored = |id: &ColumnId| Some(footer.reader.schema().fields().get(segment.column_ordinal(*id)?)?.data_type());
        if !columns.iter().map(stored).eq(key.iter().map(|value| Some(value.data_type()))) {
            return None;
        }
        let hash = *entries(&key.iter().map(|value| value.slice(0, 1)).collect::<Vec<_>>())?.first()?;
        Some(SoughtHash { segment, number: ColumnId(number as u32), blocks: footer.hashed[number].blocks, hash })
    }

    /// How to ask for the list of blocks.
    pub fn list(&self) -> PageRead {
        self.blocks.as_page(self.segment, LIST_OF_BLOCKS, self.number)
    }

    /// How to ask for its block, given the list's bytes; `None` if that is empty.
    pub fn block(&self, list: &[u8]) -> Result<Option<PageRead>, SegmentError> {
        let (places, _) = list.as_chunks::<{ Place::BYTES }>();
        let block = block_of(self.hash, places.len());
        let place = Place::read(places.get(block).ok_or_else(|| SegmentError::Inconsistent("the list of blocks is empty".into()))?);
        Ok((place.length > 0).then(|| place.as_page(self.segment, FIRST_BLOCK | block as u32, self.number)))
    }

    /// The positions of a row group's rows that may have it, ascending, given its block's bytes.
    pub fn positions(&self, block: &[u8], row_group: usize) -> Vec<usize> {
        let first: u64 = self.segment.row_groups[..row_group].iter().map(|group| u64::from(group.rows)).sum();
        let end = first + u64::from(self.segment.row_groups[row_group].rows);
        let (entries, _) = block.as_chunks::<8>();
        let below = |position: u64| entries.partition_point(|entry| u64::from_le_bytes(*entry) < (self.hash | position));
        entries[below(first)..below(end)].iter().map(|entry| ((u64::from_le_bytes(*entry) & POSITION) - first) as usize).collect()
    }
}
