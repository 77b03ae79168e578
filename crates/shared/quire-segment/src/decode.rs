//! Decodes footers and pages of segments.

use std::io::Cursor;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{cast, concat};
use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use bytes::Bytes;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder};
use parquet::basic::{Encoding, EncodingMask};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader, RowGroupMetaData};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use quire_types::{ColumnId, PageRead, ROW_ID_COLUMN, SegmentMeta, SqlType, range_column};

use crate::encode::{FORMAT, FORMAT_KEY};
use crate::filter::{FILTERS_KEY, FilterPlace};
use crate::key_span::{KeySpan, SPAN_KEY};
use crate::members::{MEMBERS_KEY, Member, read};
use crate::packed::pack;
use crate::place::{CheckedRange, DIRECTORY};
use crate::run::{RUNS_KEY, RunPlace};
use crate::strips::STRIPS_KEY;
use crate::{SegmentError, decode_narrow, interval, lists};

/// A segment's parsed footer: parsed once, used for every page.
#[derive(Clone, Debug)]
pub struct Footer {
    pub(crate) reader: ArrowReaderMetadata,
    sorted_by: Vec<ColumnId>,
    members: Vec<Member>,
    directory: Option<CheckedRange>,
    pub(crate) runs: Vec<RunPlace>,
    pub(crate) filters: Option<Vec<FilterPlace>>,
    key_span: Option<KeySpan>,
}

impl Footer {
    /// Parses the footer that the manifest carries.
    pub fn parse(segment: &SegmentMeta) -> Result<Footer, SegmentError> {
        let parse = || -> Result<Footer, SegmentError> {
            let metadata = Arc::new(ParquetMetaDataReader::decode_metadata(&segment.footer)?);
            check_format(&metadata, segment)?;
            let columns = metadata.file_metadata().schema_descr().num_columns();
            if metadata.num_row_groups() != segment.row_groups.len() || columns != segment.columns.len() {
                return Err(SegmentError::Inconsistent(format!("footer and manifest of segment {} disagree", segment.id)));
            }
            let plain = ArrowReaderMetadata::try_new(metadata.clone(), ArrowReaderOptions::new().with_skip_arrow_metadata(true))?;
            if plain.schema().fields().len() != columns || segment.row_groups.iter().any(|group| group.pages.len() != columns) {
                return Err(SegmentError::Inconsistent(format!("footer and manifest of segment {} disagree", segment.id)));
            }
            let fields: Vec<Field> = plain.schema().fields().iter().map(|field| in_memory(field)).collect();
            let reader =
                ArrowReaderMetadata::try_new(metadata.clone(), ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields))))?;
            let place =
                |text: &str| CheckedRange::parse(text).ok_or_else(|| SegmentError::Inconsistent(format!("{STRIPS_KEY} is {text:?}")));
            Ok(Footer {
                reader,
                sorted_by: sorted_by(&metadata, segment),
                members: members(&metadata, segment)?,
                directory: footer_value(&metadata, STRIPS_KEY).map(place).transpose()?,
                runs: footer_value(&metadata, RUNS_KEY).map_or(Ok(vec![]), RunPlace::parse_all)?,
                filters: footer_value(&metadata, FILTERS_KEY).map(FilterPlace::parse_all).transpose()?,
                key_span: footer_value(&metadata, SPAN_KEY).map(KeySpan::parse).transpose()?,
            })
        };
        guarded("footer", parse)
    }

    /// Whether all values have a positive field id. Released versions wrote row ids and the elements of arrays without one.
    pub fn has_field_ids(&self) -> bool {
        let mut leaves = self.reader.parquet_schema().columns().iter().map(|leaf| leaf.self_type().get_basic_info());
        leaves.all(|leaf| leaf.has_id() && leaf.id() > 0)
    }

    /// Returns the columns by which each row group is sorted, ascending with NULLs last. Empty if the file does not say, as in older
    /// segments.
    pub fn sorted_by(&self) -> &[ColumnId] {
        &self.sorted_by
    }

    /// Returns the size of a column's pages before compression. `ordinal` is the column's place in the segment.
    pub fn uncompressed_bytes(&self, ordinal: usize) -> u64 {
        self.reader.metadata().row_groups().iter().map(|group| group.column(ordinal).uncompressed_size().max(0) as u64).sum()
    }

    /// Returns the order and the range of the segment's keys, if it was written for a clustered table.
    pub fn key_span(&self) -> Option<&KeySpan> {
        self.key_span.as_ref()
    }

    /// Returns the descriptions of the segment's shredded JSON columns.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the read request for the segment's [`crate::Directory`] of separately readable Parquet data pages, if it has one.
    pub fn directory(&self, segment: &SegmentMeta) -> Option<PageRead> {
        self.directory.map(|place| place.as_page(segment, DIRECTORY, ColumnId(0)))
    }
}

/// Returns the value of a key in the Parquet file's key-value metadata.
fn footer_value<'a>(metadata: &'a ParquetMetaData, key: &str) -> Option<&'a str> {
    let pair = metadata.file_metadata().key_value_metadata().into_iter().flatten().find(|pair| pair.key == key);
    pair.and_then(|pair| pair.value.as_deref())
}

fn members(metadata: &ParquetMetaData, segment: &SegmentMeta) -> Result<Vec<Member>, SegmentError> {
    let members = footer_value(metadata, MEMBERS_KEY).map_or(Ok(vec![]), read)?;
    let is_there = |member: &Member| segment.column_ordinal(member.column).is_some() && member.told.len() == segment.row_groups.len();
    if !members.iter().all(is_there) {
        return Err(SegmentError::Inconsistent(format!("footer and manifest of segment {} disagree", segment.id)));
    }
    Ok(members)
}

/// Rejects a segment of a later format, whose columns may mean something else.
fn check_format(metadata: &ParquetMetaData, segment: &SegmentMeta) -> Result<(), SegmentError> {
    let Some(format) = footer_value(metadata, FORMAT_KEY) else { return Ok(()) };
    match format.parse::<u32>() {
        Ok(format) if format <= FORMAT => Ok(()),
        _ => Err(SegmentError::Newer { segment: segment.id, format: format.to_string() }),
    }
}

fn sorted_by(metadata: &ParquetMetaData, segment: &SegmentMeta) -> Vec<ColumnId> {
    let sorting = |group: &RowGroupMetaData| group.sorting_columns().cloned().unwrap_or_default();
    let first = metadata.row_groups().first().map(sorting).unwrap_or_default();
    if metadata.row_groups().iter().any(|group| sorting(group) != first) {
        return vec![];
    }
    let ascending = first.iter().take_while(|column| !column.descending && !column.nulls_first);
    ascending.map_while(|column| Some(segment.columns.get(usize::try_from(column.column_idx).ok()?)?.column)).collect()
}

/// Maps a Parquet field to its in-memory Arrow field, in which text and bytes are views.
fn in_memory(field: &Field) -> Field {
    let data_type = match field.data_type() {
        DataType::Utf8 | DataType::LargeUtf8 => DataType::Utf8View,
        DataType::Binary => DataType::BinaryView,
        DataType::Timestamp(TimeUnit::Microsecond, Some(_)) => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        DataType::List(item) => DataType::List(Arc::new(in_memory(item))),
        other => other.clone(),
    };
    Field::new(field.name(), data_type, field.is_nullable()).with_metadata(field.metadata().clone())
}

/// Decodes one checksum-verified page to an array of the SQL type's Arrow type. Malformed bytes give an error, never a panic.
pub fn decode(
    footer: &Footer,
    segment: &SegmentMeta,
    row_group: usize,
    column: ColumnId,
    ty: SqlType,
    bytes: Bytes,
) -> Result<ArrayRef, SegmentError> {
    Chunk::of(footer, segment, row_group, column, bytes)?.decode(ty)
}

/// Decodes one page directly to its packed in-memory form, which [`crate::unpack`] expands. Numbers and repetitive texts are never
/// materialized at full width, which would take longer than decoding. Row ids are not packed, because their readers take them as slices.
pub fn decode_packed(
    footer: &Footer,
    segment: &SegmentMeta,
    row_group: usize,
    column: ColumnId,
    ty: SqlType,
    bytes: Bytes,
) -> Result<ArrayRef, SegmentError> {
    let chunk = Chunk::of(footer, segment, row_group, column, bytes)?;
    if column == ROW_ID_COLUMN { chunk.numbers(size_of::<i64>()) } else { chunk.decode_packed(ty) }
}

/// One page of a segment, which is a Parquet column chunk, ready to decode.
struct Chunk<'a> {
    footer: &'a Footer,
    metadata: &'a ColumnChunkMetaData,
    row_group: usize,
    ordinal: usize,
    rows: usize,
    page: Page,
}

impl Chunk<'_> {
    fn of<'a>(
        footer: &'a Footer,
        segment: &SegmentMeta,
        row_group: usize,
        column: ColumnId,
        bytes: Bytes,
    ) -> Result<Chunk<'a>, SegmentError> {
        let missing = || SegmentError::Inconsistent(format!("segment {} has no column {column} in row group {row_group}", segment.id));
        let ordinal = segment.column_ordinal(column).ok_or_else(missing)?;
        let group = segment.row_groups.get(row_group).ok_or_else(missing)?;
        let page = Page { offset: group.pages[ordinal].offset, bytes };
        let metadata = footer.reader.metadata().row_group(row_group).column(ordinal);
        Ok(Chunk { footer, metadata, row_group, ordinal, rows: group.rows as usize, page })
    }

    fn decode(&self, ty: SqlType) -> Result<ArrayRef, SegmentError> {
        let array = guarded("page", || self.read())?;
        if array.len() != self.rows {
            return Err(SegmentError::Inconsistent(format!("a page of {} rows decodes to {}", self.rows, array.len())));
        }
        in_type(&array, ty)
    }

    fn decode_packed(&self, ty: SqlType) -> Result<ArrayRef, SegmentError> {
        // The column may have had another type when the segment was written.
        let in_file = self.footer.reader.schema().field(self.ordinal).data_type();
        let is_integer = match ty {
            SqlType::Numeric { scale, .. } => matches!(in_file, DataType::Decimal128(_, as_written) if *as_written == scale),
            SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Date => *in_file == ty.arrow(),
            _ => false,
        };
        if is_integer && let Some(width) = decode_narrow::width_of(self.metadata) {
            return self.numbers(width);
        }
        if *in_file == DataType::Utf8View && *in_file == ty.arrow() && self.has_only_codes() {
            let texts = guarded("page", || decode_narrow::texts(&mut self.pages()?, self.rows))?;
            return texts.map_or_else(|| self.decode(ty).map(pack), Ok);
        }
        self.decode(ty).map(pack)
    }

    fn numbers(&self, width: usize) -> Result<ArrayRef, SegmentError> {
        guarded("page", || decode_narrow::numbers(&mut self.pages()?, self.metadata.column_type(), self.rows, width))
    }

    /// Whether all of the page's values are dictionary codes.
    fn has_only_codes(&self) -> bool {
        let only = |mask: &EncodingMask| mask.is_only(Encoding::RLE_DICTIONARY) || mask.is_only(Encoding::PLAIN_DICTIONARY);
        self.metadata.dictionary_page_offset().is_some() && self.metadata.page_encoding_stats_mask().is_some_and(only)
    }

    fn pages(&self) -> Result<SerializedPageReader<Page>, ParquetError> {
        SerializedPageReader::new(Arc::new(self.page.clone()), self.metadata, self.rows, None)
    }

    fn read(&self) -> Result<ArrayRef, SegmentError> {
        let reader = &self.footer.reader;
        let mask = ProjectionMask::leaves(reader.parquet_schema(), [self.ordinal]);
        let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(self.page.clone(), reader.clone())
            .with_row_groups(vec![self.row_group])
            .with_projection(mask)
            .with_batch_size(self.rows.max(1))
            .build()?;
        let mut parts = Vec::with_capacity(1);
        for batch in reader {
            parts.push(batch?.column(0).clone());
        }
        Ok(match parts.len() {
            1 => parts.swap_remove(0),
            _ => concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?,
        })
    }
}

/// Converts an array as read from the file to the SQL type's in-memory representation.
pub(crate) fn in_type(array: &ArrayRef, ty: SqlType) -> Result<ArrayRef, SegmentError> {
    match ty {
        SqlType::Interval => interval::from_bytes(array),
        SqlType::Array(element) => {
            lists::with_items(array, &Field::new_list_field(element.ty().arrow(), true), |items| in_type(items, element.ty()))
        }
        SqlType::Range(_) | SqlType::Multirange(_) => Ok(range_column(ty, cast(array, &DataType::LargeBinary)?.as_binary().clone())),
        ty if *array.data_type() == ty.arrow() => Ok(without_waste(array.clone())),
        ty => Ok(without_waste(cast(array, &ty.arrow())?)),
    }
}

/// Compacts a view array whose buffers are mostly unused, as when short values are inline and the decompressed pages are not needed.
fn without_waste(array: ArrayRef) -> ArrayRef {
    match array.data_type() {
        DataType::Utf8View => {
            let view = array.as_string_view();
            let kept: usize = view.data_buffers().iter().map(|b| b.len()).sum();
            if kept > 2 * view.total_buffer_bytes_used() + 4096 { Arc::new(view.gc()) } else { array }
        }
        DataType::BinaryView => {
            let view = array.as_binary_view();
            let kept: usize = view.data_buffers().iter().map(|b| b.len()).sum();
            if kept > 2 * view.total_buffer_bytes_used() + 4096 { Arc::new(view.gc()) } else { array }
        }
        _ => array,
    }
}

/// Runs Parquet decoding and turns a panic into an error, since the decoder indexes into its input unchecked.
pub(crate) fn guarded<T>(what: &str, work: impl FnOnce() -> Result<T, SegmentError>) -> Result<T, SegmentError> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err(SegmentError::Inconsistent(format!("the decoder gave up on a malformed {what}"))))
}

/// One page's bytes, at the place in the file where the footer expects them.
#[derive(Clone)]
struct Page {
    offset: u64,
    bytes: Bytes,
}

impl Page {
    fn range(&self, start: u64, length: Option<usize>) -> Result<Bytes, ParquetError> {
        let outside = || ParquetError::EOF(format!("offset {start} is outside the page"));
        let start = usize::try_from(start.checked_sub(self.offset).ok_or_else(outside)?).map_err(|_| outside())?;
        let end = length.map_or(Some(self.bytes.len()), |l| start.checked_add(l)).filter(|e| *e <= self.bytes.len());
        let end = end.filter(|e| start <= *e).ok_or_else(outside)?;
        Ok(self.bytes.slice(start..end))
    }
}

impl Length for Page {
    fn len(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }
}

impl ChunkReader for Page {
    type T = Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        Ok(Cursor::new(self.range(start, None)?))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        self.range(start, Some(length))
    }
}
