//! The child process of `parquet_process`: converts a Parquet file on standard input to Arrow batches on standard output.

use std::fs::File;
use std::io::{stdin, stdout};
use std::ops::Range;
use std::os::fd::AsFd;
use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch, RecordBatchReader};
use arrow::datatypes::{DECIMAL64_MAX_PRECISION, DataType, FieldRef, Int32Type, Schema};
use arrow::ipc::writer::StreamWriter;
use bytes::Bytes;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder};
use parquet::basic::{ConvertedType, Type as Physical};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::reader::ChunkReader;
use quire_files::footers::{LosslessFooter, NO_FOOTER, TAIL_BYTES, counted_rows, footer_range, with_row_count};
use quire_types::compact;

/// The most rows of a batch that is read from Parquet, and (below) its approximate size in bytes.
const BATCH_ROWS: i64 = 8192;
const BATCH_BYTES: i64 = 8 << 20;
/// Texts are sent dictionary-encoded if the file has them in at most this many bytes a row before compression. A plain text takes at least
/// four.
const CODED_ROW_BYTES_MAX: i64 = 2;
/// The most characters in the error message of the child process that reads Parquet, which may quote the file. The compute node reads the
/// message last, so it must fit into a pipe.
const MESSAGE_CHARS_MAX: usize = 500;

/// Reads a Parquet file from standard input, and writes the columns with these lower-case names (all if none is given) to standard output
/// as Arrow batches.
pub fn read_parquet(names: &[String]) -> Result<(), String> {
    send(names).map_err(|error| {
        let message = if let ParquetError::General(message) = error { message } else { error.to_string() };
        message.chars().filter(|c| !c.is_control()).take(MESSAGE_CHARS_MAX).collect()
    })
}

fn send(names: &[String]) -> Result<(), ParquetError> {
    let file = File::from(stdin().as_fd().try_clone_to_owned()?);
    let metadata = metadata(&file)?;
    let fields = metadata.schema().fields();
    let roots = (0..fields.len()).filter(|at| names.is_empty() || names.contains(&fields[*at].name().to_lowercase()));
    let mask = ProjectionMask::roots(metadata.parquet_schema(), roots);
    let row_bytes =
        metadata.metadata().row_groups().iter().map(|group| group.total_byte_size() / group.num_rows().max(1)).fold(1, i64::max);
    let (counted, mut read) = (counted_rows(metadata.metadata()), 0);
    let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(file, metadata).with_projection(mask);
    let reader = builder.with_batch_size((BATCH_BYTES / row_bytes).clamp(1, BATCH_ROWS) as usize).build()?;
    let mut writer = StreamWriter::try_new_buffered(File::from(stdout().as_fd().try_clone_to_owned()?), &reader.schema())?;
    for batch in reader {
        let batch = batch?;
        read += batch.num_rows() as i64;
        if read > counted {
            break;
        }
        for rows in parts(&batch) {
            // Views would bring whole pages of the file.
            writer.write(&compact(&batch.slice(rows.start, rows.len()))?)?;
        }
    }
    if read != counted {
        let more = if read > counted { "more" } else { "fewer" };
        return Err(ParquetError::General(format!("its row groups count {counted} rows, but its pages have {more}")));
    }
    writer.finish()?;
    Ok(writer.flush()?)
}

/// Splits a batch into row ranges whose dictionary texts expand to about [`BATCH_BYTES`]. The compute node copies a text for each code, and
/// a small file must not fill its memory.
fn parts(batch: &RecordBatch) -> Vec<Range<usize>> {
    let mut row_bytes = vec![0; batch.num_rows()];
    for coded in batch.columns().iter().filter_map(|column| column.as_dictionary_opt::<Int32Type>()) {
        let entries = coded.values().as_string::<i64>();
        for (bytes, code) in row_bytes.iter_mut().zip(coded.keys_iter()) {
            *bytes += code.map_or(0, |code| entries.value_length(code));
        }
    }
    let (mut parts, mut first, mut sum) = (vec![], 0, 0);
    for (row, bytes) in row_bytes.iter().enumerate() {
        sum += bytes;
        if sum >= BATCH_BYTES || row + 1 == row_bytes.len() {
            parts.push(first..row + 1);
            (first, sum) = (row + 1, 0);
        }
    }
    parts
}

fn footer(file: &File) -> Result<Bytes, ParquetError> {
    let cut_off = || ParquetError::General(NO_FOOTER.into());
    let file_bytes = file.metadata()?.len();
    let tail = file.get_bytes(file_bytes.checked_sub(TAIL_BYTES as u64).ok_or_else(cut_off)?, TAIL_BYTES)?;
    let range = footer_range(&tail, file_bytes).ok_or_else(cut_off)?;
    file.get_bytes(range.start, (range.end - range.start) as usize)
}

/// Reads a Parquet file's metadata, and chooses Arrow types in which no value loses information.
fn metadata(file: &File) -> Result<ArrowReaderMetadata, ParquetError> {
    let LosslessFooter { metadata, columns } = LosslessFooter::decode(&footer(file)?)?;
    let fields: Vec<FieldRef> = columns.into_iter().map(|column| narrowed(column.field, column.leaves.start, &metadata)).collect();
    // With a count of at least one, uncounted rows are noticed.
    let rows = counted_rows(&metadata).max(1);
    let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields)));
    ArrowReaderMetadata::try_new(Arc::new(with_row_count(metadata, rows)), options)
}

/// Returns a Parquet column's field in the Arrow type that is cheapest to send to the compute node and to check. `leaf` is its position
/// among the file's leaf columns.
fn narrowed(field: FieldRef, leaf: usize, file: &ParquetMetaData) -> FieldRef {
    let all_chunks =
        |has: fn(&ColumnChunkMetaData) -> bool| file.row_groups().iter().all(|group| group.columns().get(leaf).is_some_and(has));
    let Some(stored) = file.file_metadata().schema_descr().columns().get(leaf) else { return field };
    let data_type = match field.data_type() {
        // The library reads the dictionary of other texts, such as JSON, as bytes.
        DataType::Utf8View if stored.converted_type() != ConvertedType::UTF8 => return field,
        DataType::Utf8View if all_chunks(is_coded) => DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::LargeUtf8)),
        DataType::Utf8View => DataType::LargeUtf8,
        DataType::Decimal128(precision @ ..=DECIMAL64_MAX_PRECISION, scale)
            if matches!(stored.physical_type(), Physical::INT32 | Physical::INT64) =>
        {
            DataType::Decimal64(*precision, *scale)
        }
        _ => return field,
    };
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}

fn is_coded(chunk: &ColumnChunkMetaData) -> bool {
    chunk.dictionary_page_offset().is_some() && chunk.uncompressed_size() / CODED_ROW_BYTES_MAX <= chunk.num_values()
}
