//! Decodes the bytes of CopyData messages to Arrow columns.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quire_error::{SqlError, sqlstate};
use quire_types::ColumnDef;
use quire_values::{ColumnBuilder, TimeContext, ValueError, with_digits};

use crate::decode_binary::BinaryDecoder;
use crate::decode_json::JsonDecoder;
use crate::decode_parquet::ParquetDecoder;
use crate::decode_text::TextDecoder;
use crate::options::{CopyError, CopyFormat, CopyOptions};
use crate::skipped_rows::SkippedRows;

/// The longest line or tuple that COPY accepts. A longer one is taken for a mistake, such as a quote that is never closed.
pub(crate) const LINE_BYTES_MAX: usize = 256 << 20;
/// The number of rows that COPY decodes before it checks and writes them: large enough to amortize overhead, small enough for the CPU
/// cache.
const BATCH_ROWS: usize = 16_384;
/// The size in bytes at which COPY writes a decoded batch, which limits batches of wide rows.
const BATCH_BYTES: usize = 8 << 20;
/// The fewest rows for which column builders reserve room. A smaller builder would store long texts in many small blocks.
const RESERVED_ROWS_MIN: usize = 1024;
/// The most characters of a bad value that an error's context shows, as in PostgreSQL.
const SHOWN_CHARACTERS: usize = 100;

/// Decodes the data of a COPY FROM incrementally, however it is split into messages.
pub struct CopyDecoder {
    rows: DecodedRows,
    format: Format,
}

enum Format {
    Text(Box<TextDecoder>),
    Binary(BinaryDecoder),
    Json(Box<JsonDecoder>),
    Parquet(Box<ParquetDecoder>),
}

/// The rows decoded so far, and the position in the data for error messages.
pub(crate) struct DecodedRows {
    pub(crate) table: String,
    pub(crate) columns: Vec<ColumnDef>,
    /// The time zone and styles in which dates and times are parsed.
    pub(crate) time_context: TimeContext<'static>,
    pub(crate) schema: SchemaRef,
    pub(crate) builders: Vec<ColumnBuilder>,
    /// The number of complete decoded rows in the column builders.
    pub(crate) count: usize,
    /// The number of the current line or binary tuple, for error messages.
    pub(crate) line: u64,
    /// What ON_ERROR ignore has skipped; `None` without that option.
    pub(crate) skipped: Option<SkippedRows>,
    /// The positions of the skipped rows in the column builders, which cannot take a value back. `count` includes these rows.
    holes: Vec<usize>,
    /// The row and the column of each field that asks for its column's default, in order. Skipped rows are not counted.
    pub(crate) defaults: Vec<(usize, usize)>,
}

impl CopyDecoder {
    /// Creates a decoder for COPY data with these options and columns. Dates and times are parsed in `time_context`.
    pub fn new(
        options: CopyOptions,
        table: String,
        columns: Vec<ColumnDef>,
        time_context: TimeContext<'static>,
    ) -> Result<CopyDecoder, SqlError> {
        let text = TextDecoder::new(&options, &columns)?;
        let format = match options.format {
            CopyFormat::Binary => Format::Binary(BinaryDecoder::default()),
            CopyFormat::Json => Format::Json(Box::new(JsonDecoder::new(&options, &columns)?)),
            CopyFormat::Parquet => Format::Parquet(Box::new(ParquetDecoder::new(&options)?)),
            CopyFormat::Text | CopyFormat::Csv => Format::Text(Box::new(text)),
            CopyFormat::Arrow => {
                let error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY FROM does not support FORMAT arrow");
                return Err(error.with_hint("Load Arrow files and streams with \"quire load\", or send the rows as FORMAT parquet."));
            }
        };
        let schema = Schema::new(columns.iter().map(|c| c.ty.field(&c.name, true)).collect::<Vec<_>>());
        let builders = columns.iter().map(|c| ColumnBuilder::new(c.ty)).collect();
        let (schema, skipped) = (Arc::new(schema), SkippedRows::new(&options));
        Ok(CopyDecoder {
            rows: DecodedRows {
                table,
                columns,
                time_context,
                schema,
                builders,
                count: 0,
                line: 0,
                skipped,
                holes: vec![],
                defaults: vec![],
            },
            format,
        })
    }

    /// Returns the number of decoded rows that have not been taken.
    pub fn buffered_rows(&self) -> usize {
        self.rows.kept()
    }

    /// Takes the row and the column of each field that asks for its column's default, for the batch that was taken last. The batch has NULL
    /// there. Call this before more data is pushed.
    pub fn take_defaults(&mut self) -> Vec<(usize, usize)> {
        std::mem::take(&mut self.rows.defaults)
    }

    /// Takes the texts of the notices about skipped rows.
    pub fn take_notices(&mut self) -> Vec<String> {
        self.rows.skipped.as_mut().map(|skipped| std::mem::take(&mut skipped.notices)).unwrap_or_default()
    }

    /// Returns the number of rows that ON_ERROR has skipped, with those of earlier files.
    pub fn skipped_rows(&self) -> u64 {
        self.rows.skipped.as_ref().map_or(0, |skipped| skipped.earlier + skipped.count)
    }

    /// Counts the rows that the same COPY has skipped in earlier files against REJECT_LIMIT.
    pub fn set_skipped_earlier(&mut self, count: u64) {
        self.rows.skipped.iter_mut().for_each(|skipped| skipped.earlier = count);
    }

    /// Whether enough rows are decoded to be taken as a batch.
    pub fn has_batch(&self) -> bool {
        self.buffered_rows() >= BATCH_ROWS || self.buffered_bytes() >= BATCH_BYTES
    }

    /// Estimates the size in bytes of the decoded rows that have not been taken.
    pub fn buffered_bytes(&self) -> usize {
        let builders = &self.rows.builders;
        builders.iter().map(ColumnBuilder::long_bytes).sum::<usize>() + self.rows.count * builders.len() * 8
    }

    /// Takes the rows decoded so far.
    pub fn take(&mut self) -> RecordBatch {
        let finished = self.rows.builders.iter_mut().map(ColumnBuilder::finish).zip(&self.rows.columns);
        let columns: Vec<ArrayRef> = finished
            .map(|(values, column)| match column.digits {
                Some(digits) => with_digits(values, column.ty, digits),
                None => values,
            })
            .collect();
        let options = RecordBatchOptions::new().with_row_count(Some(std::mem::take(&mut self.rows.count)));
        let batch =
            RecordBatch::try_new_with_options(self.rows.schema.clone(), columns, &options).expect("builders make the types of the schema");
        if self.rows.holes.is_empty() {
            return batch;
        }
        let mut is_kept = vec![true; batch.num_rows()];
        self.rows.holes.drain(..).for_each(|row| is_kept[row] = false);
        filter_record_batch(&batch, &BooleanArray::from(is_kept)).expect("the mask has a value for each row")
    }

    /// Takes the rows decoded so far, and reserves room for slightly more rows, so that the builders need not grow for the next batch.
    pub fn take_and_reserve(&mut self) -> RecordBatch {
        let taken = self.take();
        let rows = RESERVED_ROWS_MIN.max(taken.num_rows() + taken.num_rows() / 8);
        self.rows.builders = self.rows.columns.iter().map(|column| ColumnBuilder::for_rows(column.ty, rows)).collect();
        taken
    }

    /// Whether text or CSV data has had the line `\.`, after which the rest is ignored.
    pub fn has_met_end_marker(&self) -> bool {
        matches!(&self.format, Format::Text(decoder) if decoder.has_met_end_marker())
    }

    /// Decodes the next piece of COPY data.
    pub fn push(&mut self, data: &[u8]) -> Result<(), CopyError> {
        match &mut self.format {
            Format::Text(decoder) => decoder.push(data, false, &mut self.rows),
            Format::Binary(decoder) => decoder.push(data, &mut self.rows),
            Format::Json(decoder) => decoder.push(data, false, &mut self.rows),
            Format::Parquet(decoder) => decoder.push(data).map_err(|error| self.rows.in_file(error)),
        }
    }

    /// Handles the end of the data: decodes the last line, or fails if the data is truncated.
    pub fn finish(&mut self) -> Result<(), CopyError> {
        match &mut self.format {
            Format::Text(decoder) => {
                decoder.push(&[], true, &mut self.rows)?;
                self.rows.skipped.iter_mut().for_each(SkippedRows::finish);
                Ok(())
            }
            Format::Binary(decoder) => decoder.finish(&mut self.rows),
            Format::Json(decoder) => decoder.push(&[], true, &mut self.rows),
            Format::Parquet(decoder) => decoder.open(&self.rows.columns).map_err(|error| self.rows.in_file(error)),
        }
    }

    /// Returns the next rows of a Parquet file, which can be read only after the end of the data. Returns `None` for other formats.
    pub fn next_of_file(&mut self) -> Result<Option<RecordBatch>, CopyError> {
        if let Format::Parquet(decoder) = &mut self.format { decoder.next(&mut self.rows) } else { Ok(None) }
    }
}

/// Builds the error 22P04 for a column name in the data that COPY does not expect.
pub(crate) fn unknown_column(name: &str) -> ValueError {
    let mut error =
        ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, format!("the data has a column \"{}\", which COPY does not expect", shorten(name)));
    error.hint = Some("List the columns to copy after the table's name: COPY then skips the others.".into());
    error
}

impl DecodedRows {
    /// Returns the number of rows in the column builders that are not skipped.
    pub(crate) fn kept(&self) -> usize {
        self.count - self.holes.len()
    }

    /// Skips the current row, whose `value` for `column` has failed with `error`. Fails if the options do not allow that.
    pub(crate) fn skip(&mut self, error: ValueError, column: usize, value: &str) -> Result<(), CopyError> {
        let counted = match &mut self.skipped {
            Some(skipped) => skipped.add(error, self.line, &self.columns[column].name, &shorten(value)),
            None => Err(error),
        };
        counted.map_err(|error| self.at_column(error, column, Some(value)))?;
        let row = self.kept();
        self.defaults.truncate(self.defaults.partition_point(|(earlier, _)| *earlier < row));
        self.builders[column..].iter_mut().for_each(ColumnBuilder::append_null);
        self.holes.push(self.count);
        self.count += 1;
        Ok(())
    }

    pub(crate) fn in_file(&self, error: ValueError) -> CopyError {
        CopyError { error, context: format!("COPY {}", self.table) }
    }

    pub(crate) fn at_line(&self, error: ValueError, line: Option<&[u8]>) -> CopyError {
        let shown = line.map(|l| format!(": \"{}\"", shorten(&String::from_utf8_lossy(l)))).unwrap_or_default();
        CopyError { error, context: format!("COPY {}, line {}{shown}", self.table, self.line.max(1)) }
    }

    pub(crate) fn at_column(&self, error: ValueError, column: usize, value: Option<&str>) -> CopyError {
        let shown = value.map(|v| format!(": \"{}\"", shorten(v))).unwrap_or_default();
        let name = &self.columns[column].name;
        CopyError { error, context: format!("COPY {}, line {}, column {name}{shown}", self.table, self.line) }
    }
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARACTERS) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_string(),
    }
}
