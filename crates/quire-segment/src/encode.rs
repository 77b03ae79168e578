//! Encodes rows as a Parquet segment.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use bytes::Bytes;
use parking_lot::Mutex;
use parquet::arrow::arrow_writer::{ArrowRowGroupWriterFactory, ArrowWriter, ArrowWriterOptions, compute_leaves};
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, SortingColumn};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterVersion};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::ColumnPath;
use quire_types::{
    ColumnId, ColumnStats, PAGE_BYTES_MAX, PageMeta, ROW_GROUP_ROWS, ROW_ID_COLUMN, ROW_ID_FIELD, RowGroupMeta, RowId, RowIds, SegmentId,
    SegmentMeta, SqlType, TableDef, Term, UPLOAD_BYTES_MAX, list_items, page_checksum, range_bytes,
};

use crate::chunk::Chunk;
use crate::encode_column::{EncodedColumn, EncodedPage, encode_column};
use crate::field_ids::{self, with_field_id};
use crate::member_columns::MemberColumns;
use crate::run::{EncodedRun, PlainRun, RUNS_KEY};
use crate::sort::sorted_by;
use crate::strips::{DirectoryWriter, StripSize};
use crate::{SegmentError, interval, lists};

/// The Parquet metadata key that holds the segment's format version.
pub(crate) const FORMAT_KEY: &str = "quire.format";
/// The newest segment format version, which is also assumed for files without one.
pub(crate) const FORMAT: u32 = 1;
/// The file size beyond which a bulk load omits index data from a segment, so that the file can be uploaded. Compaction adds that data
/// later.
const LOADED_BYTES_MAX: usize = UPLOAD_BYTES_MAX as usize - (16 << 20);

/// The options for encoding a segment.
#[derive(Clone, Copy, Debug, Default)]
pub struct EncodeOptions {
    /// Whether the rows' last column is [`ROW_ID_FIELD`] (Int64, the bits of the row id), for rows that got their ids before they were
    /// sorted.
    pub row_ids: bool,
}

/// A segment, ready to upload.
#[derive(Clone, Debug)]
pub struct EncodedSegment<File = Bytes> {
    /// The Parquet file.
    pub bytes: File,
    /// The segment's manifest entry. The term and the row id base are filled in later.
    pub meta: SegmentMeta,
}

/// Encodes rows as a Parquet segment. The rows must have the table's schema and should be sorted by its clustering key; the file records by
/// which prefix of the key they are.
pub fn encode(table: &TableDef, rows: &RecordBatch, id: SegmentId, options: EncodeOptions) -> Result<EncodedSegment, SegmentError> {
    let encoder = Encoder::new(table, rows.clone(), options)?;
    encoder.encode_columns()?;
    encoder.finish(table, id)
}

/// Encodes a segment in steps, so that several threads can each encode some of its columns.
pub struct Encoder {
    rows: RecordBatch,
    options: EncodeOptions,
    columns: Vec<FileColumn>,
    group_rows: usize,
    /// The positions of the columns that no thread has started to encode. The widest is taken first, so that the threads end together.
    waiting: Mutex<Vec<usize>>,
    encoded: Mutex<Vec<Option<EncodedColumn>>>,
    /// The positions of the columns that the rows are sorted by.
    sorted_by: Vec<usize>,
    strip_size: StripSize,
    /// The index runs (each index's sorted keys for the segment) that no thread has started to build.
    waiting_runs: Mutex<Vec<PlainRun>>,
    runs: Mutex<Vec<EncodedRun>>,
}

impl Encoder {
    /// Creates an encoder for rows that have the table's schema and are sorted by its clustering key.
    pub fn new(table: &TableDef, rows: RecordBatch, options: EncodeOptions) -> Result<Encoder, SegmentError> {
        let columns = file_columns(table, options);
        if columns.len() != rows.num_columns() {
            return Err(SegmentError::Inconsistent(format!("{} columns given for {} of the table", rows.num_columns(), columns.len())));
        }
        let bytes: Vec<usize> = rows.columns().iter().map(logical_bytes).collect();
        let group_rows = row_group_rows(rows.num_rows(), bytes.iter().copied().max().unwrap_or(0));
        let mut waiting: Vec<usize> = (0..columns.len()).collect();
        waiting.sort_unstable_by_key(|position| bytes[*position]);
        let encoded = Mutex::new(columns.iter().map(|_| None).collect());
        let sorted_by = sorted_by(table, &rows)?;
        let runs = PlainRun::wanted(table, rows.num_rows() as u64, &sorted_by.iter().map(|at| columns[*at].id).collect::<Vec<_>>());
        let strip_size = StripSize::of(rows.num_rows(), runs.len());
        let (waiting, waiting_runs) = (Mutex::new(waiting), Mutex::new(runs));
        Ok(Encoder { rows, options, columns, group_rows, waiting, encoded, sorted_by, strip_size, waiting_runs, runs: Mutex::default() })
    }

    /// Adds prebuilt index runs (each index's sorted keys) to the segment, beside those over bare columns that the encoder builds.
    pub fn with_runs(mut self, runs: Vec<EncodedRun>) -> Encoder {
        self.strip_size = StripSize::of(self.rows.num_rows(), self.waiting_runs.get_mut().len() + runs.len());
        Encoder { runs: Mutex::new(runs), ..self }
    }

    /// Encodes a segment's index data and columns until none is left. Any number of threads may call this at once.
    pub fn encode_columns(&self) -> Result<(), SegmentError> {
        let next_run = || self.waiting_runs.lock().pop();
        while let Some(run) = next_run() {
            let run = run.encode(&self.columns.iter().map(|column| column.id).collect::<Vec<_>>(), self.rows.columns())?;
            self.runs.lock().push(run);
        }
        let next = || self.waiting.lock().pop();
        while let Some(position) = next() {
            let encoded = encode_column(&self.columns[position], self.rows.column(position), self.group_rows, self.strip_size)?;
            self.encoded.lock()[position] = Some(encoded);
        }
        Ok(())
    }

    /// Assembles the segment file. All calls of [`Encoder::encode_columns`] must have returned.
    pub fn finish(&self, table: &TableDef, id: SegmentId) -> Result<EncodedSegment, SegmentError> {
        let EncodedSegment { bytes: parts, meta } = self.finish_in_parts(table, id)?;
        let bytes = if let [whole] = parts.as_slice() { whole.clone() } else { parts.concat().into() };
        Ok(EncodedSegment { bytes, meta })
    }

    /// Assembles the segment file as consecutive parts, which avoids copying the index data that may be half of the file.
    pub fn finish_in_parts(&self, table: &TableDef, id: SegmentId) -> Result<EncodedSegment<Vec<Bytes>>, SegmentError> {
        let encoded: Option<Vec<EncodedColumn>> = self.encoded.lock().iter_mut().map(Option::take).collect();
        write_file(self, encoded.ok_or_else(|| SegmentError::Inconsistent("a column is not encoded".into()))?, table, id)
    }
}

fn write_file(
    encoder: &Encoder,
    mut encoded: Vec<EncodedColumn>,
    table: &TableDef,
    id: SegmentId,
) -> Result<EncodedSegment<Vec<Bytes>>, SegmentError> {
    let (rows, options, group_rows) = (&encoder.rows, encoder.options, encoder.group_rows);
    let mut columns = encoder.columns.clone();
    let fields: Vec<Field> = columns.iter().map(FileColumn::field).collect();
    let (mut sketches, mut repeats): (Vec<Bytes>, Vec<bool>) = encoded.iter().map(|column| (column.sketch.clone(), column.repeats)).unzip();
    let mut runs = std::mem::take(&mut *encoder.runs.lock());
    // Threads end in any order. Computed runs stay in the order in which they were given.
    runs.sort_by_key(|run| Some(run.id).filter(|id| !id.is_computed()));
    // Shredded columns go between the table's columns and the row ids.
    let mut members = MemberColumns::of(table, rows);
    let at = table.columns.len();
    let described = members.members.iter().zip(&members.names);
    columns.splice(at..at, described.map(|(member, name)| FileColumn { id: member.column, name: name.clone(), ty: member.ty }));
    sketches.splice(at..at, members.members.iter().map(|_| Bytes::new()));
    repeats.splice(at..at, members.repeats.iter().copied());
    let schema = Arc::new(Schema::new(columns.iter().map(FileColumn::field).collect::<Vec<_>>()));
    let properties = properties(&columns, &repeats, sorting_columns(&encoder.sorted_by), encoder.strip_size);
    let writer_options = ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true);
    let mut out = Vec::with_capacity(file_bytes(&encoded, rows));
    let (mut writer, factory) = ArrowWriter::try_new_with_options(&mut out, schema.clone(), writer_options)?.into_serialized_writer()?;
    let mut directory = DirectoryWriter::new(encoder.strip_size);
    let mut groups = Vec::new();
    for start in (0..rows.num_rows()).step_by(group_rows) {
        let slice = rows.slice(start, group_rows.min(rows.num_rows() - start));
        let mut arrays = slice.columns().iter().zip(&fields).map(|(array, field)| to_file(array, field)).collect::<Result<Vec<_>, _>>()?;
        let mut pages: Vec<EncodedPage> = encoded.iter_mut().filter_map(|column| column.pages.next()).collect();
        let taken = members.take(&slice);
        arrays.splice(at..at, taken.iter().map(|taken| taken.values.clone()));
        pages.splice(at..at, taken.into_iter().map(|taken| EncodedPage { bounds: taken.bounds, chunk: None }));
        let (pages, chunks): (Vec<_>, Vec<_>) =
            pages.into_iter().zip(&arrays).map(|(page, array)| ((array.null_count(), page.bounds), page.chunk)).unzip();
        write_row_group(&mut writer, &factory, &RecordBatch::try_new(schema.clone(), arrays)?, chunks, &mut directory)?;
        groups.push((slice.num_rows(), pages));
    }
    if let Some(members) = members.metadata() {
        writer.append_key_value_metadata(members);
    }
    write_directory(&mut writer, directory, table, encoder)?;
    let runs_start = writer.bytes_written();
    let runs = place_runs(&mut writer, runs, if options.row_ids { usize::MAX } else { LOADED_BYTES_MAX })?;
    let metadata = writer.close()?;
    let bytes = Bytes::from(out);
    let mut row_groups = Vec::with_capacity(groups.len());
    for (group, (rows, pages)) in metadata.row_groups().iter().zip(groups) {
        let pages = group.columns().iter().zip(pages).map(|(chunk, (nulls, (min, max)))| {
            let (offset, length) = chunk.byte_range();
            let checksum = page_checksum(&bytes[offset as usize..(offset + length) as usize]);
            PageMeta { offset, length: length as u32, checksum, nulls: nulls as u32, min, max }
        });
        row_groups.push(RowGroupMeta { rows: rows as u32, pages: pages.collect() });
    }
    let (row_ids, row_id_min, row_id_max) = row_ids(rows, options);
    let columns = columns.iter().zip(sketches).map(|(c, sketch)| ColumnStats { column: c.id, sketch });
    let meta = SegmentMeta {
        id,
        table: table.id,
        term: Term(0),
        rows: rows.num_rows() as u64,
        bytes: (bytes.len() + runs.iter().map(Bytes::len).sum::<usize>()) as u64,
        row_ids,
        row_id_min,
        row_id_max,
        footer: footer(&bytes)?,
        columns: columns.collect(),
        row_groups,
    };
    let parts =
        if runs.is_empty() { vec![bytes] } else { [vec![bytes.slice(..runs_start)], runs, vec![bytes.slice(runs_start..)]].concat() };
    Ok(EncodedSegment { bytes: parts, meta })
}

/// Estimates the segment file's size, with room for what follows the row groups.
fn file_bytes(encoded: &[EncodedColumn], rows: &RecordBatch) -> usize {
    let of_column = |(column, array): (&EncodedColumn, &ArrayRef)| {
        let written: Option<usize> = column.pages.as_slice().iter().map(|page| page.chunk.as_ref().map(|chunk| chunk.bytes.len())).sum();
        written.map_or_else(|| array.get_array_memory_size() / 3, |bytes| bytes + bytes / 8)
    };
    encoded.iter().zip(rows.columns()).map(of_column).sum()
}

/// Writes one row group. The Parquet library encodes the columns that have no pre-encoded chunk.
fn write_row_group(
    writer: &mut SerializedFileWriter<&mut Vec<u8>>,
    factory: &ArrowRowGroupWriterFactory,
    rows: &RecordBatch,
    chunks: Vec<Option<Chunk>>,
    directory: &mut DirectoryWriter,
) -> Result<(), SegmentError> {
    let number = writer.flushed_row_groups().len();
    let mut group = writer.next_row_group()?;
    for (ordinal, (mut column, chunk)) in factory.create_column_writers(number)?.into_iter().zip(chunks).enumerate() {
        if let Some(Chunk { bytes, mut closed }) = chunk {
            directory.add(number, ordinal, &mut closed);
            group.append_column(&bytes, closed)?;
            continue;
        }
        for leaf in compute_leaves(rows.schema_ref().field(ordinal), rows.column(ordinal))? {
            column.write(&leaf)?;
        }
        let mut page = column.close()?;
        directory.add(number, ordinal, page.close_mut());
        page.append_to_row_group(&mut group)?;
    }
    group.close()?;
    Ok(())
}

/// Writes the directory of separately readable Parquet data pages after the last row group.
fn write_directory(
    writer: &mut SerializedFileWriter<&mut Vec<u8>>,
    directory: DirectoryWriter,
    table: &TableDef,
    encoder: &Encoder,
) -> Result<(), SegmentError> {
    writer.flush().map_err(ParquetError::from)?;
    if let Some((bytes, place)) = directory.finish(writer.inner(), writer.flushed_row_groups(), table, &encoder.rows, &encoder.sorted_by)? {
        writer.write_all(&bytes).map_err(ParquetError::from)?;
        writer.append_key_value_metadata(place);
    }
    Ok(())
}

/// Records in the footer the index runs (each index's sorted keys) that fit the file, and returns their bytes. The caller inserts them
/// before the footer, which no offset points to.
fn place_runs(
    writer: &mut SerializedFileWriter<&mut Vec<u8>>,
    runs: Vec<EncodedRun>,
    file_bytes_max: usize,
) -> Result<Vec<Bytes>, SegmentError> {
    let (mut places, mut parts, mut start) = (vec![], vec![], writer.bytes_written());
    for run in runs {
        if start + run.bytes.len() <= file_bytes_max {
            places.push(run.place(start as u64)?.to_string());
            start += run.bytes.len();
            parts.push(Bytes::from_owner(run));
        }
    }
    if !places.is_empty() {
        writer.append_key_value_metadata(KeyValue::new(RUNS_KEY.to_string(), places.join(";")));
    }
    Ok(parts)
}

#[derive(Clone)]
pub(crate) struct FileColumn {
    pub(crate) id: ColumnId,
    name: String,
    pub(crate) ty: SqlType,
}

impl FileColumn {
    pub(crate) fn field(&self) -> Field {
        let data_type = match self.ty {
            SqlType::Array(element) => {
                let element = Field::new(lists::LEAF[1], file_type(element.ty()), true);
                DataType::List(Arc::new(with_field_id(element, field_ids::of_element(self.id))))
            }
            ty => file_type(ty),
        };
        with_field_id(Field::new(&self.name, data_type, true), field_ids::of_column(self.id))
    }
}

/// Returns the Arrow type in which a non-array SQL type is written to Parquet.
fn file_type(ty: SqlType) -> DataType {
    match ty {
        SqlType::Interval => DataType::FixedSizeBinary(interval::BYTES),
        SqlType::Range(_) | SqlType::Multirange(_) => DataType::LargeBinary,
        ty => ty.arrow(),
    }
}

fn file_columns(table: &TableDef, options: EncodeOptions) -> Vec<FileColumn> {
    let columns = table.columns.iter().map(|c| FileColumn { id: c.id, name: c.name.clone(), ty: c.ty });
    let hidden = options.row_ids.then(|| FileColumn { id: ROW_ID_COLUMN, name: ROW_ID_FIELD.to_string(), ty: SqlType::Int8 });
    columns.chain(hidden).collect()
}

/// Converts an array to the representation of the Parquet file's `field`.
fn to_file(array: &ArrayRef, field: &Field) -> Result<ArrayRef, SegmentError> {
    match (array.data_type(), field.data_type()) {
        (DataType::Interval(_), _) => interval::to_bytes(array),
        (_, DataType::List(element)) => lists::with_items(array, element, |items| to_file(items, element)),
        _ => Ok(range_bytes(array).map_or_else(|| array.clone(), |bytes| Arc::new(bytes) as ArrayRef)),
    }
}

/// Returns the Parquet sort order for these columns: ascending with NULLs last. `None` if the rows are unsorted.
fn sorting_columns(positions: &[usize]) -> Option<Vec<SortingColumn>> {
    let column = |position: usize| SortingColumn { column_idx: position as i32, descending: false, nulls_first: false };
    (!positions.is_empty()).then(|| positions.iter().copied().map(column).collect())
}

fn properties(columns: &[FileColumn], repeats: &[bool], sorting: Option<Vec<SortingColumn>>, size: StripSize) -> WriterProperties {
    let mut builder = WriterProperties::builder()
        .set_writer_version(WriterVersion::PARQUET_1_0)
        .set_created_by(concat!("quire ", env!("CARGO_PKG_VERSION")).to_string())
        .set_key_value_metadata(Some(vec![KeyValue::new(FORMAT_KEY.to_string(), FORMAT.to_string())]))
        .set_compression(Compression::LZ4_RAW)
        .set_max_row_group_row_count(None)
        .set_data_page_row_count_limit(size.rows_max)
        .set_data_page_size_limit(size.bytes)
        .set_write_batch_size(size.rows_min)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_sorting_columns(sorting)
        .set_dictionary_enabled(false);
    for (column, _) in columns.iter().zip(repeats).filter(|(_, repeats)| **repeats) {
        let below = if column.ty.element().is_some() { lists::LEAF.as_slice() } else { &[] };
        let path = std::iter::once(column.name.as_str()).chain(below.iter().copied()).map(String::from);
        builder = builder.set_column_dictionary_enabled(ColumnPath::new(path.collect()), true);
    }
    builder.build()
}

/// Returns the number of rows per row group: the full size, unless the widest column's page would be too large.
fn row_group_rows(rows: usize, widest_bytes: usize) -> usize {
    let per_row = widest_bytes.div_ceil(rows.max(1)).max(1);
    (PAGE_BYTES_MAX / per_row).clamp(1, ROW_GROUP_ROWS)
}

/// Returns the size of an array's values, regardless of the buffers that hold them.
fn logical_bytes(array: &ArrayRef) -> usize {
    match array.data_type() {
        DataType::List(_) => logical_bytes(&list_items(array.as_list())) + 4 * array.len(),
        DataType::Utf8View => array.as_string_view().iter().flatten().map(|v| v.len() + 4).sum(),
        DataType::BinaryView => array.as_binary_view().iter().flatten().map(|v| v.len() + 4).sum(),
        DataType::FixedSizeBinary(width) => *width as usize * array.len(),
        DataType::LargeBinary => array.as_binary::<i64>().iter().flatten().map(|v| v.len() + 4).sum(),
        DataType::Struct(_) => range_bytes(array).iter().flatten().flatten().map(|v| v.len() + 4).sum(),
        other => other.primitive_width().unwrap_or(16) * array.len(),
    }
}

fn row_ids(rows: &RecordBatch, options: EncodeOptions) -> (RowIds, RowId, RowId) {
    if !options.row_ids {
        return (RowIds::Base(RowId(0)), RowId(0), RowId(0));
    }
    let ids = rows.column(rows.num_columns() - 1).as_primitive::<Int64Type>();
    let ids = || ids.values().iter().map(|id| *id as u64);
    (RowIds::Column, RowId(ids().min().unwrap_or(0)), RowId(ids().max().unwrap_or(0)))
}

/// The thrift `FileMetaData` at the end of a Parquet file, without its length and the magic.
fn footer(file: &Bytes) -> Result<Bytes, SegmentError> {
    let broken = || SegmentError::Inconsistent("the encoded file has no footer".into());
    let tail = file.len().checked_sub(8).ok_or_else(broken)?;
    let length = <[u8; 4]>::try_from(&file[tail..tail + 4]).map(u32::from_le_bytes).map_err(|_| broken())? as usize;
    // A copy: a slice would keep the whole file in memory for as long as the manifest.
    Ok(Bytes::copy_from_slice(&file[tail.checked_sub(length).ok_or_else(broken)?..tail]))
}
