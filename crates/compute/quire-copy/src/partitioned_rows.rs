//! Sorts the rows of COPY TO into the partitions of PARTITION_BY, through a temporary file.
//!
//! Rows wait in memory, and then go to the file as one piece for each partition. So each partition can be read back whole, in the order in
//! which its rows came, and the files that are made of it are as large for unsorted rows as for sorted ones.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use quire_error::{SqlError, sqlstate};
use quire_kit::cancel;
use quire_types::{SqlType, bytes_of_rows, compact};
use quire_values::{Output, Printer, Style};

use crate::file_columns::arrow_error;

/// The most partitions of one COPY. Each is a folder and a file, and more of them are taken for a wrong choice of columns.
const PARTITIONS_MAX: usize = 10_000;
/// The most bytes in the values of one partition. Object stores allow no longer name.
const KEY_BYTES_MAX: usize = 1024;
/// The memory of waiting rows at which they go to the temporary file, which takes two more copies of them for a moment.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// An estimate of what a column of a waiting batch takes beside its values, which bounds the number of tiny batches.
const COLUMN_OVERHEAD_BYTES: usize = 512;
/// The size of the temporary file at which its partitions are to be written out.
const FILE_BYTES_MAX: u64 = 4 << 30;
/// The most rows of a piece, which is read back as one batch.
const PIECE_ROWS_MAX: usize = 16_384;

/// Rows by partition, without the columns that make the partitions.
pub struct PartitionedRows {
    /// The position and type of each column of PARTITION_BY.
    keys: Vec<(usize, SqlType)>,
    /// The positions of the other columns.
    kept: Vec<usize>,
    /// The position in `partitions` of each key: for each value nothing if it is NULL, else `=` and its text; and then a zero byte.
    places: HashMap<Vec<u8>, usize>,
    partitions: Vec<Partition>,
    waiting: Vec<RecordBatch>,
    waiting_rows: u32,
    waiting_bytes: usize,
    file: File,
    file_bytes: u64,
}

struct Partition {
    values: Vec<Option<String>>,
    /// The positions of the partition's rows among the waiting rows.
    waiting: Vec<u32>,
    pieces: Vec<Range<u64>>,
}

/// The rows of one partition that are in the temporary file.
pub struct SpilledPartition {
    /// The text of each column of PARTITION_BY, or `None` for NULL.
    pub values: Vec<Option<String>>,
    /// What [`PartitionedRows::read`] takes, in the order of the rows.
    pub pieces: Vec<Range<u64>>,
}

fn file_error(error: io::Error) -> SqlError {
    let code = if error.kind() == io::ErrorKind::StorageFull { sqlstate::DISK_FULL } else { sqlstate::IO_ERROR };
    SqlError::new(code, format!("could not keep the rows of PARTITION_BY in a temporary file: {error}"))
}

impl PartitionedRows {
    /// Prepares for rows with the columns of `schema`, of which `partition_by` names some.
    pub fn new(schema: &Schema, partition_by: &[String]) -> Result<PartitionedRows, SqlError> {
        let mut keys: Vec<(usize, SqlType)> = vec![];
        for name in partition_by {
            let mut named = schema.fields().iter().enumerate().filter(|(_, field)| field.name() == name);
            let Some((position, field)) = named.next() else {
                return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("PARTITION_BY column \"{name}\" not referenced by COPY")));
            };
            if named.next().is_some() || keys.iter().any(|(earlier, _)| *earlier == position) {
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once")));
            }
            keys.push((position, SqlType::of_field(field).unwrap_or(SqlType::Text)));
        }
        let kept: Vec<usize> = (0..schema.fields().len()).filter(|position| keys.iter().all(|(key, _)| key != position)).collect();
        if kept.is_empty() {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "PARTITION_BY must leave a column for the files"));
        }
        Ok(PartitionedRows {
            keys,
            kept,
            places: HashMap::new(),
            partitions: vec![],
            waiting: vec![],
            waiting_rows: 0,
            waiting_bytes: 0,
            file: tempfile::tempfile().map_err(file_error)?,
            file_bytes: 0,
        })
    }

    /// Returns the positions of the columns that stay in the files.
    pub fn kept_columns(&self) -> &[usize] {
        &self.kept
    }

    /// Adds rows. Fails with 54000 for too many partitions.
    pub fn push(&mut self, rows: &RecordBatch) -> Result<(), SqlError> {
        cancel::check()?;
        let keys = self.keys.clone();
        let printers: Vec<Printer<'_>> = keys.iter().map(|(at, ty)| Printer::new(rows.column(*at), *ty, Style::default())).collect();
        let mut key = Output::default();
        for row in 0..rows.num_rows() {
            for printer in &printers {
                if !printer.is_null(row) {
                    key.put(*b"=");
                    printer.write_text(row, &mut key);
                }
                key.put([0]);
            }
            let place = key.append(|key| self.place_of(key).inspect(|_| key.clear()))?;
            self.partitions[place].waiting.push(self.waiting_rows);
            self.waiting_rows += 1;
        }
        let columns: Vec<ArrayRef> = self.kept.iter().map(|position| rows.column(*position).clone()).collect();
        let kept = RecordBatch::try_new(plain_schema(&columns), columns).and_then(|kept| compact(&kept)).map_err(arrow_error)?;
        self.waiting_bytes += bytes_of_rows(&kept) + kept.num_columns() * COLUMN_OVERHEAD_BYTES + rows.num_rows() * size_of::<u32>();
        self.waiting.push(kept);
        if self.waiting_bytes >= WAITING_BYTES_MAX { self.spill() } else { Ok(()) }
    }

    fn place_of(&mut self, key: &[u8]) -> Result<usize, SqlError> {
        if let Some(place) = self.places.get(key) {
            return Ok(*place);
        }
        if self.partitions.len() == PARTITIONS_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("COPY can write at most {PARTITIONS_MAX} partitions"))
                .with_hint("Partition by columns with fewer values, such as a date instead of a timestamp."));
        }
        if key.len() > KEY_BYTES_MAX {
            let message = format!("the values of PARTITION_BY can have at most {KEY_BYTES_MAX} bytes in a row");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let value = |(text, (_, ty)): (&[u8], &(usize, SqlType))| {
            // Other programs do not read PostgreSQL's `t` and `f`.
            Some(match (*ty, text.strip_prefix(b"=")?) {
                (SqlType::Bool, text) => (text == b"t").to_string(),
                (_, text) => String::from_utf8_lossy(text).into_owned(),
            })
        };
        let values = key.split(|byte| *byte == 0).zip(&self.keys).map(value).collect();
        self.places.insert(key.to_vec(), self.partitions.len());
        self.partitions.push(Partition { values, waiting: vec![], pieces: vec![] });
        Ok(self.partitions.len() - 1)
    }

    /// Moves the waiting rows to the temporary file.
    fn spill(&mut self) -> Result<(), SqlError> {
        let Some(schema) = self.waiting.first().map(RecordBatch::schema) else { return Ok(()) };
        let rows = concat_batches(&schema, &std::mem::take(&mut self.waiting)).map_err(arrow_error)?;
        self.waiting_rows = 0;
        self.waiting_bytes = 0;
        for partition in &mut self.partitions {
            cancel::check()?;
            for positions in std::mem::take(&mut partition.waiting).chunks(PIECE_ROWS_MAX) {
                let piece = encode_piece(&rows, positions).map_err(arrow_error)?;
                self.file.write_all_at(&piece, self.file_bytes).map_err(file_error)?;
                partition.pieces.push(self.file_bytes..self.file_bytes + piece.len() as u64);
                self.file_bytes += piece.len() as u64;
            }
        }
        Ok(())
    }

    /// Whether the partitions should be taken before more rows are added.
    pub fn is_full(&self) -> bool {
        self.file_bytes >= FILE_BYTES_MAX
    }

    /// Takes the partitions that have rows. Their pieces can be read until the next rows are added, which reuse the file.
    pub fn take(&mut self) -> Result<Vec<SpilledPartition>, SqlError> {
        self.spill()?;
        self.file_bytes = 0;
        let filled = self.partitions.iter_mut().filter(|partition| !partition.pieces.is_empty());
        Ok(filled
            .map(|partition| SpilledPartition { values: partition.values.clone(), pieces: std::mem::take(&mut partition.pieces) })
            .collect())
    }

    /// Reads one piece of a partition that was taken.
    pub fn read(&self, piece: Range<u64>) -> Result<RecordBatch, SqlError> {
        let mut bytes = vec![0; (piece.end - piece.start) as usize];
        self.file.read_exact_at(&mut bytes, piece.start).map_err(file_error)?;
        let rows = StreamReader::try_new(bytes.as_slice(), None).map_err(arrow_error)?.next();
        rows.ok_or_else(|| SqlError::internal("a piece of a partition has no rows"))?.map_err(arrow_error)
    }
}

/// Returns a schema that depends only on the columns' types, so that all batches of a result have the same.
fn plain_schema(columns: &[ArrayRef]) -> SchemaRef {
    Arc::new(Schema::new(columns.iter().map(|column| Field::new("", column.data_type().clone(), true)).collect::<Vec<_>>()))
}

/// Encodes some rows of a batch as an Arrow stream.
fn encode_piece(rows: &RecordBatch, positions: &[u32]) -> Result<Vec<u8>, arrow::error::ArrowError> {
    // Views would bring the texts of all rows.
    let piece = compact(&take_record_batch(rows, &UInt32Array::from(positions.to_vec()))?)?;
    let mut writer = StreamWriter::try_new(vec![], piece.schema_ref())?;
    writer.write(&piece)?;
    writer.into_inner()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::{AsArray, BooleanArray, Int32Array, StringViewArray};
    use arrow::datatypes::Int32Type;

    use super::*;

    fn schema() -> Schema {
        Schema::new(vec![SqlType::Text.field("k", true), SqlType::Int4.field("n", true), SqlType::Bool.field("b", true)])
    }

    fn partitioned_by(names: &[&str]) -> Result<PartitionedRows, SqlError> {
        PartitionedRows::new(&schema(), &names.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    fn batch(keys: Vec<Option<&str>>, first: i32) -> RecordBatch {
        let numbers = first..first + keys.len() as i32;
        let truths = BooleanArray::from(vec![true; keys.len()]);
        let columns: Vec<ArrayRef> =
            vec![Arc::new(StringViewArray::from(keys)), Arc::new(Int32Array::from_iter_values(numbers)), Arc::new(truths)];
        RecordBatch::try_new(Arc::new(schema()), columns).unwrap()
    }

    fn take_shown(rows: &mut PartitionedRows) -> Vec<String> {
        let partitions = rows.take().unwrap();
        let numbers = |piece: Range<u64>| rows.read(piece).unwrap().column(0).as_primitive::<Int32Type>().values().to_vec();
        let shown =
            |SpilledPartition { values, pieces }| format!("{values:?} {:?}", pieces.into_iter().flat_map(numbers).collect::<Vec<_>>());
        partitions.into_iter().map(shown).collect()
    }

    #[test]
    fn rows_keep_their_order_within_a_partition() {
        let mut rows = partitioned_by(&["b", "k"]).unwrap();
        rows.push(&batch(vec![Some("a"), None, Some(""), Some("a")], 0)).unwrap();
        rows.spill().unwrap();
        rows.push(&batch(vec![None, Some("a")], 4)).unwrap();
        let expected = [r#"[Some("true"), Some("a")] [0, 3, 5]"#, r#"[Some("true"), None] [1, 4]"#, r#"[Some("true"), Some("")] [2]"#];
        assert_eq!(take_shown(&mut rows), expected);
        rows.push(&batch(vec![None], 6)).unwrap();
        assert_eq!(take_shown(&mut rows), [r#"[Some("true"), None] [6]"#]);
    }

    #[test]
    fn columns_and_partitions_are_checked() {
        for (names, code) in [(&["x"][..], "42703"), (&["k", "k"][..], "42701"), (&["k", "n", "b"][..], "22023")] {
            assert_eq!(partitioned_by(names).err().unwrap().code, code);
        }
        let mut rows = partitioned_by(&["n"]).unwrap();
        rows.push(&batch(vec![None; PARTITIONS_MAX], 0)).unwrap();
        assert_eq!(rows.push(&batch(vec![None], -1)).unwrap_err().code, "54000");
        let long = "x".repeat(KEY_BYTES_MAX);
        assert_eq!(partitioned_by(&["k"]).unwrap().push(&batch(vec![Some(&long)], 0)).unwrap_err().code, "54000");
    }
}
