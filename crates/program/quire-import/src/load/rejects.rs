//! The file of `--rejects`, and the search for the rows that the server refuses.

use std::fs::File;
use std::io::{BufWriter, Read, Write};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, FieldRef, Schema, TimeUnit};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader};
use parquet::basic::{ConvertedType, Type as Physical};

use super::parquet_file::ParquetFile;
use super::source::Source;
use super::value::{Cell, Row};

const HEADER: &str = "file,line,error,row\n";

/// A row that is set aside.
pub(super) struct BadRow {
    pub(super) line: u64,
    pub(super) error: String,
    pub(super) text: String,
}

pub(super) struct Rejects<'a> {
    path: &'a Path,
    file: BufWriter<File>,
    pub(super) count: u64,
}

/// Fails if writing the rejects to `path` would destroy an input, or any file but the rejects of an earlier load.
pub(super) fn check_path(path: &Path, sources: &[Source]) -> Result<()> {
    let Some(existing) = path.metadata().ok().filter(|existing| existing.is_file()) else { return Ok(()) };
    let is_same = |name: &str| {
        let input = Path::new(if name == "-" { "/dev/stdin" } else { name }).metadata();
        input.is_ok_and(|input| (input.dev(), input.ino()) == (existing.dev(), existing.ino()))
    };
    let name = path.display();
    ensure!(!sources.iter().any(|source| is_same(&source.name)), "--rejects would overwrite the input {name}: name another file");
    let mut start = vec![];
    File::open(path).and_then(|file| file.take(HEADER.len() as u64).read_to_end(&mut start)).with_context(|| cannot_write(path))?;
    ensure!(
        start.is_empty() || start == HEADER.as_bytes(),
        "--rejects would overwrite {name}, which may be an input and has no rejects of an earlier load: name another file"
    );
    Ok(())
}

fn cannot_write(path: &Path) -> String {
    format!("cannot write the rejects to {}", path.display())
}

impl<'a> Rejects<'a> {
    pub(super) fn create(path: &'a Path) -> Result<Self> {
        let mut file = BufWriter::new(File::create(path).with_context(|| cannot_write(path))?);
        file.write_all(HEADER.as_bytes()).with_context(|| cannot_write(path))?;
        Ok(Rejects { path, file, count: 0 })
    }

    /// Writes bad rows of one input in the order of their lines.
    pub(super) fn add(&mut self, input: &str, mut rows: Vec<BadRow>) -> Result<()> {
        rows.sort_by_key(|row| row.line);
        for BadRow { line, error, text } in rows {
            let (input, error, text) = (field(input), field(&error), field(text.trim_end_matches(['\r', '\n'])));
            writeln!(self.file, "{input},{line},{error},{text}").with_context(|| cannot_write(self.path))?;
            self.count += 1;
        }
        Ok(())
    }

    /// Completes the file, and returns a note that says how many rows it has.
    pub(super) fn finish(mut self) -> Result<String> {
        self.file.flush().with_context(|| cannot_write(self.path))?;
        Ok(format!("{} {} set aside in {}", self.count, if self.count == 1 { "row is" } else { "rows are" }, self.path.display()))
    }
}

fn field(text: &str) -> String {
    if text.contains([',', '"', '\r', '\n']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text.to_string() }
}

/// Writes a row that was read from JSON as an object again.
pub(super) fn json_text(row: &Row) -> Result<String> {
    let mut members = vec![];
    for (name, cell) in row.names.iter().zip(&row.cells) {
        let value = match cell {
            Cell::Null => continue,
            Cell::Json(json) => json.to_string(),
            string => serde_json::to_string(string.text())?,
        };
        members.push(format!("{}:{value}", serde_json::to_string(name)?));
    }
    Ok(format!("{{{}}}", members.join(",")))
}

/// Writes one row of a batch as a line of CSV.
pub(super) fn batch_text(batch: &RecordBatch, row: usize) -> Result<String> {
    let (options, mut fields) = (FormatOptions::default(), vec![]);
    for column in batch.columns() {
        fields.push(field(&ArrayFormatter::try_new(column.as_ref(), &options)?.value(row).to_string()));
    }
    Ok(fields.join(","))
}

/// Reads a Parquet file in types that keep every value when its rows are written again.
pub(super) fn exact_batches(mut file: ParquetFile) -> Result<ParquetRecordBatchReader> {
    let leaves = file.footer.parquet_schema().columns().to_vec();
    ensure!(
        leaves.iter().all(|leaf| leaf.converted_type() != ConvertedType::INTERVAL),
        "no row can be set aside from a Parquet file with intervals, because the other rows would lose their months"
    );
    if leaves.iter().any(|leaf| leaf.physical_type() == Physical::INT96) {
        let mut are_int96 = leaves.iter().map(|leaf| leaf.physical_type() == Physical::INT96);
        let fields: Vec<FieldRef> = file.footer.schema().fields().iter().map(|field| in_microseconds(field, &mut are_int96)).collect();
        let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields)));
        file.footer = ArrowReaderMetadata::try_new(file.footer.metadata().clone(), options)?;
    }
    file.batches(ProjectionMask::all())
}

/// Returns a field with Spark's timestamps in microseconds, because nanoseconds overflow after the year 2262. `are_int96` tells for each
/// leaf column whether it has such timestamps.
fn in_microseconds(field: &FieldRef, are_int96: &mut dyn Iterator<Item = bool>) -> FieldRef {
    let data_type = match field.data_type() {
        DataType::List(item) => DataType::List(in_microseconds(item, are_int96)),
        DataType::LargeList(item) => DataType::LargeList(in_microseconds(item, are_int96)),
        DataType::FixedSizeList(item, size) => DataType::FixedSizeList(in_microseconds(item, are_int96), *size),
        DataType::Map(entries, is_sorted) => DataType::Map(in_microseconds(entries, are_int96), *is_sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(|field| in_microseconds(field, are_int96)).collect()),
        leaf => match (leaf, are_int96.next()) {
            (DataType::Timestamp(_, zone), Some(true)) => DataType::Timestamp(TimeUnit::Microsecond, zone.clone()),
            _ => leaf.clone(),
        },
    };
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}

/// The server's reason for refusing some rows.
pub(super) struct Refusal {
    pub(super) error: String,
    /// The position of the row to blame among those that were sent, if the server has named one.
    pub(super) position: Option<usize>,
}

/// Sends `count` rows in order, and returns the index and the error of each row that is refused when it is sent alone. `attempt` loads a
/// range of rows, or none of them. A range halves after a refusal and doubles after a success, so that it follows the distance between bad
/// rows, and the number of rows sent stays proportional to `count`.
pub(super) fn sift(count: usize, attempt: &mut dyn FnMut(Range<usize>) -> Result<Option<Refusal>>) -> Result<Vec<(usize, String)>> {
    let (mut start, mut size, mut suspect, mut refused) = (0_usize, count, None::<usize>, vec![]);
    while start < count {
        let limit = suspect.filter(|suspect| *suspect >= start).map_or(count, |suspect| suspect.max(start + 1));
        let end = (start + size).min(limit).min(count);
        match attempt(start..end)? {
            None => (start, size) = (end, size.max(2 * (end - start))),
            Some(refusal) if end - start == 1 => {
                refused.push((start, refusal.error));
                start = end;
            }
            Some(refusal) => (size, suspect) = ((end - start) / 2, refusal.position.map(|position| start + position)),
        }
    }
    Ok(refused)
}
