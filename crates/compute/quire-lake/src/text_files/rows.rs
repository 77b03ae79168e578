//! Converts the records of one file to batches of the columns that a query reads.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use quire_error::{SqlError, sqlstate};
use quire_files::partition_keys;
use quire_functions::functions::input_text;
use quire_types::json::{members, plain};
use quire_types::{ColumnDef, SqlType};
use quire_values::{ColumnBuilder, TimeContext, ValueError, with_digits};

use crate::columns::{position_by_name, sql_name};
use crate::errors::damaged;
use crate::text_files::TextOptions;
use crate::text_files::csv::{CsvFile, Fields};
use crate::text_files::guess::Guess;
use crate::text_files::json::{JsonFile, Object};
use crate::text_files::records::{Format, Records};

/// The most rows of a batch, which is DataFusion's default.
const BATCH_ROWS_MAX: usize = 8192;
/// The most values of a batch. A short record may stand for many NULLs, each of which takes up to 16 bytes.
const BATCH_VALUES_MAX: usize = 1 << 20;
/// The most characters of a value or a key that an error shows.
const SHOWN_CHARACTERS: usize = 100;
const GIVE_COLUMNS: &str = "The columns were inferred from the beginning of the first files. Give them, as in AS t(a integer, b text).";

/// The columns of a call, and how they are read from any of its files.
pub(super) struct Layout {
    options: TextOptions,
    columns: Vec<ColumnDef>,
    positions: HashMap<String, usize>,
    /// For each column, whether some file has a folder with that key.
    is_folder_key: Vec<bool>,
    time_context: TimeContext<'static>,
}

impl Layout {
    pub(super) fn new(options: TextOptions, columns: Vec<ColumnDef>, folder_keys: &[String], time_context: TimeContext<'static>) -> Layout {
        let is_key = |column: &ColumnDef| position_by_name(folder_keys.iter().map(String::as_str), &column.name).is_some();
        let is_folder_key = columns.iter().map(is_key).collect();
        let positions = columns.iter().map(|column| column.name.clone()).zip(0..).collect();
        Layout { options, columns, positions, is_folder_key, time_context }
    }

    pub(super) fn schema(&self) -> SchemaRef {
        Arc::new(Schema::new(self.columns.iter().map(|column| column.ty.field(&column.name, true)).collect::<Vec<_>>()))
    }

    /// Returns, for each column, the position of its field in a CSV file that has one.
    fn match_fields(&self, file: &CsvFile, path: &str) -> Result<Vec<Option<usize>>, SqlError> {
        let names = file.names();
        if !file.has_header() {
            let mut next = 0..;
            let fields: Vec<Option<usize>> = self.is_folder_key.iter().map(|is_key| if *is_key { None } else { next.next() }).collect();
            if next.start != names.len() {
                return Err(damaged(path, format!("line 1 has {} fields, but there are {} columns", names.len(), next.start)));
            }
            return Ok(fields);
        }
        let field_of = |column: &ColumnDef| position_by_name(names.iter().map(String::as_str), &column.name);
        let fields: Vec<Option<usize>> = self.columns.iter().map(field_of).collect();
        if self.options.has_all_columns {
            if let Some(other) = (0..names.len()).find(|position| !fields.contains(&Some(*position))) {
                return Err(damaged(path, format!("line 1: unexpected column \"{}\"", names[other])).with_hint(GIVE_COLUMNS));
            }
        } else if let Some(missing) = (0..fields.len()).find(|column| fields[*column].is_none() && !self.is_folder_key[*column]) {
            let error = damaged(path, format!("line 1: the header has no column \"{}\"", self.columns[missing].name));
            let error = error.with_detail(format!("Its columns are {}.", names.join(", ")));
            return Err(error.with_hint("If the file has no header, give header => false."));
        }
        Ok(fields)
    }

    /// Returns the JSON text of each column's value in an object.
    fn match_members<'a>(&self, object: &Object<'a>, path: &str) -> Result<Vec<Option<&'a str>>, SqlError> {
        let mut values = vec![None; self.columns.len()];
        for (key, value) in members(object.text) {
            let key = plain(key);
            let refused = |what: &str| damaged(path, format!("line {}: {what} key \"{}\"", object.line, shortened(&key)));
            match self.positions.get(&*key).or_else(|| self.positions.get(&sql_name(&key))) {
                Some(column) if values[*column].is_some() => return Err(refused("repeated")),
                Some(column) => values[*column] = Some(value),
                None if self.options.has_all_columns => return Err(refused("unexpected").with_hint(GIVE_COLUMNS)),
                None => {}
            }
        }
        Ok(values)
    }

    /// Builds the error for a value that its column does not accept. `place` is a line or a folder.
    fn value_error(&self, path: &str, place: &str, column: usize, invalid: ValueError) -> SqlError {
        let mut error = damaged(path, format!("{place}, column \"{}\": {}", self.columns[column].name, invalid.message));
        error.detail = invalid.detail;
        error.hint = if self.options.has_all_columns { Some(GIVE_COLUMNS.into()) } else { invalid.hint };
        error
    }
}

/// A column that the query reads, in one file.
struct Output {
    /// The column's position in the layout.
    column: usize,
    /// The kind that each value must have if the type was inferred. An input function would take `007` for 7, and drop the time of a date.
    expected: Option<Guess>,
    /// The value of the file's folder, for rows that have none of their own.
    folder_value: Option<String>,
}

impl Output {
    fn check(&self, value: &str, guess: fn(&str) -> Guess) -> Result<(), ValueError> {
        match self.expected {
            Some(expected) if expected.and(guess(value)) != expected => {
                let message = format!("\"{}\" is not of type {}", shortened(value.trim_matches('"')), expected.ty().name());
                Err(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, message))
            }
            _ => Ok(()),
        }
    }
}

/// What the batches of one file consist of.
struct Converter {
    layout: Arc<Layout>,
    path: String,
    schema: SchemaRef,
    outputs: Vec<Output>,
}

impl Converter {
    fn rows_max(&self) -> usize {
        (BATCH_VALUES_MAX / self.outputs.len().max(1)).min(BATCH_ROWS_MAX)
    }

    fn append(&self, builder: &mut ColumnBuilder, text: Option<&str>) -> Result<(), ValueError> {
        match text {
            Some(text) => builder.append_text(text, &self.layout.time_context)?,
            None => builder.append_null(),
        }
        Ok(())
    }

    fn append_absent(&self, builder: &mut ColumnBuilder, output: &Output) -> Result<(), SqlError> {
        let appended = self.append(builder, output.folder_value.as_deref());
        appended.map_err(|invalid| self.layout.value_error(&self.path, "its folder", output.column, invalid))
    }

    fn csv_column(&self, output: &Output, fields: &Fields, field: Option<usize>, rows: Range<usize>) -> Result<ArrayRef, SqlError> {
        let ty = self.layout.columns[output.column].ty;
        let texts = field.map(|field| fields.column(field).slice(rows.start, rows.len()));
        if let (Some(texts), SqlType::Text) = (&texts, ty) {
            return Ok(Arc::new(texts.clone()));
        }
        let mut builder = ColumnBuilder::for_rows(ty, rows.len());
        let Some(texts) = texts else {
            for _ in rows {
                self.append_absent(&mut builder, output)?;
            }
            return Ok(builder.finish());
        };
        // Some programs quote every field, also one without a value.
        let has_empty_value = ty == SqlType::Bytea || ty.arrow() == DataType::Utf8View;
        for (text, row) in texts.iter().zip(rows) {
            let text = text.filter(|text| has_empty_value || !text.is_empty());
            let appended = text.map_or(Ok(()), |text| output.check(text, Guess::of_field)).and_then(|()| self.append(&mut builder, text));
            appended
                .map_err(|invalid| self.layout.value_error(&self.path, &format!("line {}", fields.line_of(row)), output.column, invalid))?;
        }
        Ok(builder.finish())
    }

    fn json_batch(&self, file: &mut JsonFile) -> Result<Option<RecordBatch>, SqlError> {
        let type_of = |output: &Output| self.layout.columns[output.column].ty;
        let mut builders: Vec<ColumnBuilder> = vec![];
        let mut rows = 0;
        while rows < self.rows_max()
            && let Some(object) = file.next_object()?
        {
            if rows == 0 {
                builders = self.outputs.iter().map(|output| ColumnBuilder::for_rows(type_of(output), self.rows_max())).collect();
            }
            let values = self.layout.match_members(&object, &self.path)?;
            for (output, builder) in self.outputs.iter().zip(&mut builders) {
                let Some(value) = values[output.column] else {
                    self.append_absent(builder, output)?;
                    continue;
                };
                let text = output.check(value, Guess::of_json).and_then(|()| input_text(value, type_of(output), &self.layout.time_context));
                let appended = text.and_then(|text| self.append(builder, text.as_deref()));
                appended
                    .map_err(|invalid| self.layout.value_error(&self.path, &format!("line {}", object.line), output.column, invalid))?;
            }
            rows += 1;
        }
        (rows > 0).then(|| self.batch(builders.iter_mut().map(ColumnBuilder::finish).collect(), rows)).transpose()
    }

    fn batch(&self, arrays: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch, SqlError> {
        let mut rounded = vec![];
        for (values, output) in arrays.into_iter().zip(&self.outputs) {
            let column = &self.layout.columns[output.column];
            rounded.push(if let Some(digits) = column.digits { with_digits(values, column.ty, digits) } else { values });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(self.schema.clone(), rounded, &options).map_err(|error| SqlError::internal(error.to_string()))
    }
}

/// Takes the pieces of one file, and gives its batches.
pub(super) struct FileRows {
    records: Records,
    converter: Converter,
    /// For each column, the position of its field in a CSV file. Empty until the file's first records have come.
    matched: Vec<Option<usize>>,
    /// The CSV records of the last piece, and how many of them have been converted.
    fields: Option<Fields>,
    converted: usize,
}

impl FileRows {
    /// Prepares to read the columns at the positions `read`, of which `schema` consists.
    pub(super) fn new(layout: Arc<Layout>, path: &str, read: &[usize], schema: SchemaRef) -> Result<FileRows, SqlError> {
        let keys = partition_keys(path);
        let output = |column: &usize| {
            let def = &layout.columns[*column];
            // The innermost folder decides.
            let key = keys.iter().rev().find(|(key, _)| position_by_name([key.as_str()].into_iter(), &def.name).is_some());
            let expected = if layout.options.has_all_columns { Guess::leading_to(def.ty) } else { None };
            Output { column: *column, expected, folder_value: key.and_then(|(_, value)| value.clone()) }
        };
        let outputs = read.iter().map(output).collect();
        let records = Records::new(path, &layout.options)?;
        Ok(FileRows {
            records,
            converter: Converter { layout, path: path.into(), schema, outputs },
            matched: vec![],
            fields: None,
            converted: 0,
        })
    }

    /// Whether the file's last piece has come.
    pub(super) fn is_complete(&self) -> bool {
        self.records.is_complete
    }

    /// Takes the file's next piece, or `None` at its end. All batches of the earlier pieces must have been taken.
    pub(super) fn push(&mut self, piece: Option<&[u8]>) -> Result<(), SqlError> {
        self.fields = self.records.push(piece)?;
        self.converted = 0;
        if let Format::Csv(file) = &self.records.format
            && self.fields.is_some()
            && self.matched.is_empty()
        {
            self.matched = self.converter.layout.match_fields(file, &self.records.path)?;
        }
        Ok(())
    }

    /// Returns the next batch, or `None` if the pieces so far have no more rows.
    pub(super) fn next_batch(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        let converter = &self.converter;
        if let Format::Json(file) = &mut self.records.format {
            return converter.json_batch(file);
        }
        let Some(fields) = self.fields.as_ref().filter(|fields| self.converted < fields.row_count()) else { return Ok(None) };
        let rows = self.converted..fields.row_count().min(self.converted + converter.rows_max());
        self.converted = rows.end;
        let arrays = converter.outputs.iter().map(|output| converter.csv_column(output, fields, self.matched[output.column], rows.clone()));
        converter.batch(arrays.collect::<Result<_, _>>()?, rows.len()).map(Some)
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARACTERS) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_string(),
    }
}
