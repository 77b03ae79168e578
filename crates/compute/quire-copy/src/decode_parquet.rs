//! A Parquet file to columns, by name. Its footer comes last, so the file waits in a temporary file until the data has ended.

use std::fs::File;
use std::io::Write;

use arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::compute::take;
use arrow::error::ArrowError;
use quire_error::{SqlError, sqlstate};
use quire_types::{ColumnDef, bytes_of, compact};
use quire_values::ValueError;

use crate::decode::{DecodedRows, unknown_column};
use crate::options::{CopyError, CopyOptions};
use crate::parquet_process::{ParquetProcess, invalid};
use crate::parquet_values::assigned;

/// The largest Parquet file that one COPY may write to the node's temporary directory.
const FILE_BYTES_MAX: u64 = 32 << 30;

pub(crate) struct ParquetDecoder {
    file: File,
    bytes: u64,
    skips_others: bool,
    /// After the end of the data: the process that reads the file, and the position of each copied column in its batches.
    reader: Option<(Box<ParquetProcess>, Vec<usize>)>,
}

fn spool_error(error: std::io::Error) -> ValueError {
    let code = if error.kind() == std::io::ErrorKind::StorageFull { sqlstate::DISK_FULL } else { sqlstate::IO_ERROR };
    ValueError::new(code, format!("could not write the Parquet data to a temporary file: {error}"))
}

impl ParquetDecoder {
    pub(crate) fn new(options: &CopyOptions) -> Result<ParquetDecoder, SqlError> {
        Ok(ParquetDecoder {
            file: tempfile::tempfile().map_err(spool_error)?,
            bytes: 0,
            skips_others: options.skips_other_columns,
            reader: None,
        })
    }

    pub(crate) fn push(&mut self, data: &[u8]) -> Result<(), ValueError> {
        if b"PAR1".iter().skip(self.bytes as usize).zip(data).any(|(wanted, given)| wanted != given) {
            return Err(invalid("it does not begin with PAR1, so it is of another format, compressed as a whole, or encrypted"));
        }
        self.bytes += data.len() as u64;
        if self.bytes > FILE_BYTES_MAX {
            return Err(ValueError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                format!("a Parquet file has at most {} GiB", FILE_BYTES_MAX >> 30),
            ));
        }
        self.file.write_all(data).map_err(spool_error)
    }

    /// Reads the Parquet file's footer, and matches its columns to the copied columns by name.
    pub(crate) fn open(&mut self, columns: &[ColumnDef]) -> Result<(), ValueError> {
        let process = ParquetProcess::start(&self.file, if self.skips_others { columns } else { &[] })?;
        let schema = process.schema();
        let names: Vec<&String> = schema.fields().iter().map(|field| field.name()).collect();
        let places = columns.iter().map(|column| position(&names, &column.name)).collect::<Result<Vec<usize>, _>>()?;
        if let Some(other) = (0..names.len()).find(|at| !self.skips_others && !places.contains(at)) {
            return Err(unknown_column(names[other]));
        }
        self.reader = Some((Box::new(process), places));
        Ok(())
    }

    pub(crate) fn next(&mut self, rows: &mut DecodedRows) -> Result<Option<RecordBatch>, CopyError> {
        let Some((reader, places)) = &mut self.reader else { return Ok(None) };
        let Some(batch) = reader.next().map_err(|error| rows.in_file(error))? else { return Ok(None) };
        let columns = places.iter().enumerate().map(|(at, place)| column(batch.column(*place), at, rows)).collect::<Result<_, _>>()?;
        rows.line += batch.num_rows() as u64;
        let batch = RecordBatch::try_new_with_options(
            rows.schema.clone(),
            columns,
            &RecordBatchOptions::new().with_row_count(Some(batch.num_rows())),
        );
        batch.and_then(|batch| with_own_buffers(&batch)).map(Some).map_err(|error| rows.in_file(invalid(error)))
    }
}

/// Copies a batch's columns into separate buffers. They arrive from the child process in one buffer, whose whole size would count for each,
/// so that segments would end after few rows.
fn with_own_buffers(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    let all = UInt32Array::from_iter_values(0..batch.num_rows() as u32);
    let (schema, mut columns, rows) = compact(batch)?.into_parts();
    for column in &mut columns {
        // A conversion has given many columns their own buffers. Their NULLs may take a bit for each row.
        if column.get_buffer_memory_size() > bytes_of(column) + rows / 8 {
            *column = take(column.as_ref(), &all, None)?;
        }
    }
    RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(rows)))
}

/// Returns the position of the file's only column with this name, ignoring case if no name matches exactly.
fn position(names: &[&String], wanted: &str) -> Result<usize, ValueError> {
    let (is_exact, lower) = (names.iter().any(|name| *name == wanted), wanted.to_lowercase());
    let mut found = (0..names.len()).filter(|at| if is_exact { names[*at] == wanted } else { names[*at].to_lowercase() == lower });
    match (found.next(), found.next()) {
        (Some(at), None) => Ok(at),
        (Some(_), Some(_)) => {
            Err(ValueError::new(sqlstate::AMBIGUOUS_COLUMN, format!("the Parquet file has several columns \"{wanted}\"")))
        }
        (None, _) => {
            let mut error = ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, format!("the Parquet file has no column \"{wanted}\""));
            error.hint = Some("List the columns to copy after the table's name: the others get their defaults.".into());
            Err(error)
        }
    }
}

/// Converts Parquet values to the type of column `at`. An error names the first row that cannot be converted.
fn column(values: &ArrayRef, at: usize, rows: &mut DecodedRows) -> Result<ArrayRef, CopyError> {
    assigned(values, &rows.columns[at], &rows.time_context).map_err(|error| {
        // A slice of a list would bring the items of all rows.
        let failure = |row: usize| {
            Some((
                row,
                assigned(&take(values, &UInt32Array::from(vec![row as u32]), None).ok()?, &rows.columns[at], &rows.time_context).err()?,
            ))
        };
        let (row, error) = (0..values.len()).find_map(failure).unwrap_or((0, error));
        rows.line += row as u64 + 1;
        rows.at_column(error, at, None)
    })
}
