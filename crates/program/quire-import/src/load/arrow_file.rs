//! Converts Arrow IPC, in its file form (Feather 2) or its stream form, to Parquet.

use std::io::Write;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use arrow::array::{RecordBatch, RecordBatchReader};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use arrow::ipc::reader::{FileReader, StreamReader};
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use parquet::file::reader::ChunkReader;

use super::arrow_lengths::{self, DAMAGED};
use super::spool::Extent;

/// The number of rows that are converted at once, which bounds the memory for the expanded values of a dictionary.
const SLICE_ROWS: usize = 1 << 10;
/// The size at which a row group, which is built in memory, is written.
const GROUP_BYTES: usize = 32 << 20;
const FILE_MAGIC: &[u8] = b"ARROW1\0\0";

/// Whether a file that begins with these bytes is Arrow IPC. A stream begins with a marker and the length of its schema.
pub(super) fn begins(head: &[u8]) -> bool {
    head.starts_with(FILE_MAGIC) || matches!(head, [0xff, 0xff, 0xff, 0xff, _, _, _, 0, ..])
}

pub(super) fn to_parquet(file: &Extent, out: &mut (impl Write + Send), notes: &mut Vec<String>) -> Result<()> {
    let batches: Box<dyn RecordBatchReader> = if file.get_bytes(0, FILE_MAGIC.len()).context(DAMAGED)?.starts_with(FILE_MAGIC) {
        arrow_lengths::check_file(file)?;
        Box::new(FileReader::try_new(file.seekable(), None).context(DAMAGED)?)
    } else {
        arrow_lengths::check_stream(file)?;
        Box::new(StreamReader::try_new(file.seekable(), None).context(DAMAGED)?)
    };
    let (given, mut fields) = (batches.schema(), vec![]);
    ensure!(!given.fields().is_empty(), "the file has no columns");
    for field in given.fields() {
        let name = field.name();
        ensure!(!matches!(field.data_type(), DataType::Union(..)), "column {name:?} is a union, which no SQL type holds");
        if matches!(field.data_type(), DataType::Interval(_)) {
            notes.push(format!("column {name:?} is read as text (--type COLUMN=interval makes it an interval)"));
        }
        fields.push(Field::new(name, stored_type(field.data_type()), true));
    }
    let schema = Arc::new(Schema::new(fields));
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let mut writer = ArrowWriter::try_new(out, schema.clone(), Some(properties))?;
    let exact = CastOptions { safe: false, ..CastOptions::default() };
    for batch in batches {
        let batch = batch.context(DAMAGED)?;
        for first in (0..batch.num_rows()).step_by(SLICE_ROWS) {
            let (slice, mut columns) = (batch.slice(first, SLICE_ROWS.min(batch.num_rows() - first)), vec![]);
            for (values, field) in slice.columns().iter().zip(schema.fields().iter()) {
                columns.push(cast_with_options(values, field.data_type(), &exact).with_context(|| format!("column {:?}", field.name()))?);
            }
            writer.write(&RecordBatch::try_new(schema.clone(), columns)?)?;
            if writer.memory_size() >= GROUP_BYTES {
                writer.flush()?;
            }
        }
    }
    writer.close()?;
    Ok(())
}

/// Returns the type in which a column is written to Parquet. Parquet has no unit of seconds, and its intervals have no sign and no
/// microseconds.
fn stored_type(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Dictionary(_, values) => stored_type(values),
        DataType::RunEndEncoded(_, values) => stored_type(values.data_type()),
        DataType::Timestamp(TimeUnit::Second, zone) => DataType::Timestamp(TimeUnit::Millisecond, zone.clone()),
        DataType::Time32(TimeUnit::Second) => DataType::Time32(TimeUnit::Millisecond),
        DataType::Date64 => DataType::Date32,
        DataType::Interval(_) => DataType::Utf8,
        other => other.clone(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::{ArrayRef, DictionaryArray, TimestampSecondArray};
    use arrow::datatypes::Int8Type;
    use arrow::ipc::CompressionType;
    use arrow::ipc::writer::{FileWriter, IpcWriteOptions, StreamWriter};

    use super::super::panics::contained;
    use super::super::parquet_file::ParquetFile;
    use super::super::spool::Spool;
    use super::*;

    /// Returns one batch as a compressed file and as a stream.
    fn forms() -> [Vec<u8>; 2] {
        let kinds: ArrayRef = Arc::new(["a", "b", "a"].into_iter().collect::<DictionaryArray<Int8Type>>());
        let times: ArrayRef = Arc::new(TimestampSecondArray::from(vec![1, 2, 3]).with_timezone("Europe/Berlin"));
        let batch = RecordBatch::try_from_iter([("kind", kinds), ("at", times)]).unwrap();
        let options = IpcWriteOptions::default().try_with_compression(Some(CompressionType::ZSTD)).unwrap();
        let mut file = FileWriter::try_new_with_options(Vec::<u8>::new(), &batch.schema(), options).unwrap();
        let mut stream = StreamWriter::try_new(Vec::<u8>::new(), &batch.schema()).unwrap();
        file.write(&batch).unwrap();
        stream.write(&batch).unwrap();
        [file.into_inner().unwrap(), stream.into_inner().unwrap()]
    }

    fn converted(bytes: &[u8], spool: &mut Spool) -> Result<ParquetFile> {
        let file = spool.add_all(bytes)?;
        ParquetFile::open(contained(|| spool.add(|to| to_parquet(&file, to, &mut vec![])))?)
    }

    #[test]
    fn both_forms_keep_their_types_and_rows() {
        for bytes in forms() {
            assert!(begins(&bytes));
            let file = converted(&bytes, &mut Spool::default()).unwrap();
            assert_eq!(file.columns().filter_map(|(_, sql_type)| sql_type).collect::<Vec<_>>(), ["text", "timestamptz"]);
            assert_eq!(file.footer.metadata().file_metadata().num_rows(), 3);
        }
    }

    #[test]
    fn a_forged_length_or_a_cut_is_an_error() {
        let mut spool = Spool::default();
        for bytes in forms() {
            assert!(converted(&bytes[..bytes.len() - 20], &mut spool).is_err());
            for at in (0..bytes.len() - 8).step_by(8) {
                let mut forged = bytes.clone();
                forged[at..at + 8].copy_from_slice(&(1i64 << 46).to_le_bytes());
                if let Ok(file) = converted(&forged, &mut spool) {
                    assert!(file.footer.metadata().file_metadata().num_rows() <= 3);
                }
            }
        }
    }
}
