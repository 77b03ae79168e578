//! Assembles a segment's file from its encoded columns, runs and Bloom filters, and describes the file for the manifest.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, NullArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use bytes::Bytes;
use parquet::arrow::arrow_writer::{ArrowRowGroupWriterFactory, ArrowWriter, ArrowWriterOptions, compute_leaves};
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, SortingColumn};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterVersion};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::ColumnPath;
use quire_types::{
    ColumnStats, PageMeta, ROW_ID_COLUMN, RowGroupMeta, RowId, RowIds, SegmentId, SegmentMeta, SqlType, Term, UPLOAD_BYTES_MAX,
    page_checksum, range_bytes,
};

use crate::chunk::Chunk;
use crate::encode::{EncodeOptions, EncodedSegment, Encoder, FORMAT, FORMAT_KEY, FileColumn};
use crate::encode_column::{EncodedColumn, EncodedPage};
use crate::filter::FILTERS_KEY;
use crate::key_span::SPAN_KEY;
use crate::member_columns::MemberColumns;
use crate::run::{RUN_ROWS_MIN, RUNS_KEY};
use crate::strips::{DirectoryWriter, StripSize, VECTOR_STRIP_BYTES};
use crate::{SegmentError, interval, lists};

/// The file size beyond which a bulk load omits index data from a segment, so that the file can be uploaded. Compaction adds that data
/// later.
const LOADED_BYTES_MAX: usize = UPLOAD_BYTES_MAX as usize - (16 << 20);

pub(crate) fn write_file(
    encoder: &Encoder,
    mut encoded: Vec<EncodedColumn>,
    id: SegmentId,
) -> Result<EncodedSegment<Vec<Bytes>>, SegmentError> {
    let (table, rows, options, group_rows) = (&encoder.table, &still_needed(encoder, &encoded)?, encoder.options, encoder.group_rows);
    let mut columns = encoder.columns.clone();
    let fields: Vec<Field> = columns.iter().map(FileColumn::field).collect();
    let (mut sketches, mut repeats): (Vec<Bytes>, Vec<bool>) = encoded.iter().map(|column| (column.sketch.clone(), column.repeats)).unzip();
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
    let (mut writer, factory) = ArrowWriter::try_new_with_options(&mut out, schema, writer_options)?.into_serialized_writer()?;
    let mut directory = DirectoryWriter::new(encoder.strip_size);
    let mut groups = Vec::new();
    for start in (0..rows.num_rows()).step_by(group_rows) {
        let slice = rows.slice(start, group_rows.min(rows.num_rows() - start));
        let mut arrays = slice.columns().iter().zip(&fields).map(|(array, field)| to_file(array, field)).collect::<Result<Vec<_>, _>>()?;
        let mut pages: Vec<EncodedPage> = encoded.iter_mut().filter_map(|column| column.pages.next()).collect();
        let taken = members.take(&slice);
        arrays.splice(at..at, taken.iter().map(|taken| taken.values.clone()));
        pages.splice(
            at..at,
            taken.into_iter().map(|taken| EncodedPage { nulls: taken.values.null_count(), bounds: taken.bounds, chunk: None }),
        );
        let (pages, chunks): (Vec<_>, Vec<_>) = pages.into_iter().map(|page| ((page.nulls, page.bounds), page.chunk)).unzip();
        write_row_group(&mut writer, &factory, (&columns, &arrays), chunks, &mut directory)?;
        groups.push((slice.num_rows(), pages));
    }
    if let Some(members) = members.metadata() {
        writer.append_key_value_metadata(members);
    }
    if let Some(span) = &encoder.key_span {
        writer.append_key_value_metadata(KeyValue::new(SPAN_KEY.to_string(), span.written()));
    }
    write_directory(&mut writer, directory, encoder, rows)?;
    let runs_start = writer.bytes_written();
    let runs = place_indexes(&mut writer, encoder, if options.row_ids { usize::MAX } else { LOADED_BYTES_MAX })?;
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

/// Loads the columns whose values the file still needs. The other columns are all NULL, and take no memory.
fn still_needed(encoder: &Encoder, encoded: &[EncodedColumn]) -> Result<RecordBatch, SegmentError> {
    let load = |(at, column): (usize, &FileColumn)| {
        let is_needed =
            encoded[at].is_unwritten() || encoder.sorted_by.contains(&at) || column.ty == SqlType::Jsonb || column.id == ROW_ID_COLUMN;
        Ok(("", if is_needed { (encoder.rows.load)(at)? } else { Arc::new(NullArray::new(encoder.rows.count)) }))
    };
    Ok(RecordBatch::try_from_iter(encoder.columns.iter().enumerate().map(load).collect::<Result<Vec<_>, SegmentError>>()?)?)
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
    (columns, arrays): (&[FileColumn], &[ArrayRef]),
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
        columns[ordinal].check(&arrays[ordinal])?;
        for leaf in compute_leaves(&columns[ordinal].field(), &arrays[ordinal])? {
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
    encoder: &Encoder,
    rows: &RecordBatch,
) -> Result<(), SegmentError> {
    writer.flush().map_err(ParquetError::from)?;
    if let Some((bytes, place)) = directory.finish(writer.inner(), writer.flushed_row_groups(), &encoder.table, rows, &encoder.sorted_by)? {
        writer.write_all(&bytes).map_err(ParquetError::from)?;
        writer.append_key_value_metadata(place);
    }
    Ok(())
}

/// Records in the footer the index runs (each index's sorted keys) and Bloom filters that fit the file, and returns their bytes. The
/// caller inserts them before the footer, which no offset points to.
fn place_indexes(
    writer: &mut SerializedFileWriter<&mut Vec<u8>>,
    encoder: &Encoder,
    file_bytes_max: usize,
) -> Result<Vec<Bytes>, SegmentError> {
    let (mut runs, mut filters) = (std::mem::take(&mut *encoder.runs.lock()), std::mem::take(&mut *encoder.filters.lock()));
    // Threads end in any order. Computed runs stay in the order in which they were given.
    runs.sort_by_key(|run| Some(run.id).filter(|id| !id.is_computed()));
    filters.sort_by_key(|filter| filter.id);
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
    if encoder.rows.count as u64 >= RUN_ROWS_MIN && start + filters.iter().map(|filter| filter.bytes.len()).sum::<usize>() <= file_bytes_max
    {
        places.clear();
        for filter in filters {
            places.push(filter.place(start as u64).to_string());
            start += filter.bytes.len();
            parts.push(filter.bytes);
        }
        writer.append_key_value_metadata(KeyValue::new(FILTERS_KEY.to_string(), places.join(";")));
    }
    Ok(parts)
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
    for column in columns.iter().filter(|column| matches!(column.ty, SqlType::Vector(..))) {
        builder = builder.set_column_data_page_size_limit(ColumnPath::from(column.name.as_str()), VECTOR_STRIP_BYTES);
    }
    builder.build()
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
pub(crate) fn footer(file: &Bytes) -> Result<Bytes, SegmentError> {
    let broken = || SegmentError::Inconsistent("the encoded file has no footer".into());
    let tail = file.len().checked_sub(8).ok_or_else(broken)?;
    let length = <[u8; 4]>::try_from(&file[tail..tail + 4]).map(u32::from_le_bytes).map_err(|_| broken())? as usize;
    // A copy: a slice would keep the whole file in memory for as long as the manifest.
    Ok(Bytes::copy_from_slice(&file[tail.checked_sub(length).ok_or_else(broken)?..tail]))
}
