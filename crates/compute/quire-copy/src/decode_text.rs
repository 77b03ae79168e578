//! The text formats, tab-separated and CSV, to columns.

use bytes::{Buf, BytesMut};
use quire_error::{SqlError, sqlstate};
use quire_types::{ColumnDef, SqlType};
use quire_values::{ValueError, parse_text};

use crate::block::Block;
use crate::causes::{HintContext, TITLE_LINES_MAX, is_utf16, names};
use crate::decode::{DecodedRows, LINE_BYTES_MAX};
use crate::lines::LineReader;
use crate::options::{CopyError, CopyOptions, Dialect, Header, OnError, positions};
use crate::source::{Source, UNMARKED_UTF16};
use crate::split::{Field, fields};

/// Decodes COPY data in the text or CSV format incrementally.
pub(crate) struct TextDecoder {
    source: Source,
    lines: Lines,
}

struct Lines {
    reader: LineReader,
    /// The splitter that divides many lines of COPY data into fields at once, or `None` if each line must be parsed by itself.
    block: Option<Block>,
    /// The beginning of a line whose end has not arrived yet.
    input: BytesMut,
    /// Whether the end-of-data marker has been read. What follows it is ignored.
    ended: bool,
    dialect: Dialect,
    header: Header,
    /// The fields of the header line.
    names: Option<Vec<String>>,
    /// The error in the line at the front of `input`. It is held back while more data may reveal its cause.
    failure: Option<CopyError>,
    force_not_null: Vec<bool>,
    force_null: Vec<bool>,
    fields: Vec<Field>,
    scratch: Vec<u8>,
}

impl TextDecoder {
    pub(crate) fn new(options: &CopyOptions, columns: &[ColumnDef]) -> Result<TextDecoder, SqlError> {
        let dialect = Dialect::new(options)?;
        let looks_at_each_row = options.default.is_some() || options.on_error == Some(OnError::Ignore);
        let has_blocks = !columns.is_empty() && !looks_at_each_row && options.force_not_null.is_empty() && options.force_null.is_empty();
        let lines = Lines {
            reader: LineReader::new(&dialect),
            block: has_blocks.then(|| Block::new(columns.len())),
            input: BytesMut::new(),
            ended: false,
            dialect,
            header: options.header,
            names: None,
            failure: None,
            force_not_null: positions(&options.force_not_null, columns)?,
            force_null: positions(&options.force_null, columns)?,
            fields: vec![],
            scratch: vec![],
        };
        Ok(TextDecoder { source: Source::new(options.encoding()?), lines })
    }

    pub(crate) fn has_met_end_marker(&self) -> bool {
        self.lines.ended
    }

    /// Decodes the next piece of text or CSV data. `is_complete` says that it is the last.
    pub(crate) fn push(&mut self, data: &[u8], is_complete: bool, rows: &mut DecodedRows) -> Result<(), CopyError> {
        if self.lines.ended {
            return Ok(());
        }
        match self.source.read(data, is_complete) {
            Ok(text) => self.lines.push(text, is_complete, rows),
            Err(error) => {
                rows.line = self.lines.reader.number();
                Err(rows.at_line(error, None))
            }
        }
    }
}

impl Lines {
    fn push(&mut self, text: &[u8], is_complete: bool, rows: &mut DecodedRows) -> Result<(), CopyError> {
        // Whole lines are decoded where they are; only what is cut off is kept.
        if self.input.is_empty() {
            let used = self.decode(text, is_complete, rows)?;
            self.input.extend_from_slice(&text[used..]);
        } else {
            let mut input = std::mem::take(&mut self.input);
            input.extend_from_slice(text);
            let used = if self.failure.is_none() { self.decode(&input, is_complete, rows)? } else { 0 };
            input.advance(used);
            self.input = input;
        }
        let is_told = is_complete || self.ended || rows.line > TITLE_LINES_MAX || HintContext::are_enough(&self.input);
        if let Some(failure) = self.failure.take_if(|_| is_told) {
            return Err(self.explained(failure, rows));
        }
        if self.input.len() > LINE_BYTES_MAX {
            return Err(rows.at_line(
                ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("a line is longer than {LINE_BYTES_MAX} bytes")),
                None,
            ));
        }
        Ok(())
    }

    /// Decodes the complete lines of `data`, and returns the number of bytes consumed.
    fn decode(&mut self, data: &[u8], is_complete: bool, rows: &mut DecodedRows) -> Result<usize, CopyError> {
        let mut used = 0;
        while used < data.len() {
            used += self.decode_block(&data[used..], rows);
            if used == data.len() || self.failure.is_some() {
                break;
            }
            let found = self.reader.next(&data[used..], is_complete);
            rows.line = self.reader.number();
            let Some(line) = found.map_err(|error| rows.at_line(error, None))? else { break };
            self.ended = line.is_last;
            if !line.is_last || line.length > 0 {
                let read = self.line(&data[used..], line.length, rows);
                self.failure = read.err();
                if self.failure.is_some() {
                    break;
                }
            }
            used += line.next;
        }
        Ok(used)
    }

    /// Decodes a block of COPY lines at once, and returns the number of bytes consumed. If a line fails, these are the bytes before it.
    fn decode_block(&mut self, data: &[u8], rows: &mut DecodedRows) -> usize {
        // Each of the first lines may be a header.
        let line_end = self.reader.line_end().filter(|_| self.reader.number() >= TITLE_LINES_MAX);
        let (Some(block), Some(line_end)) = (&mut self.block, line_end) else { return 0 };
        block.split(data, &self.dialect, line_end);
        let mut good = block.rows();
        if good == 0 {
            return 0;
        }
        let Ok(text) = simdutf8::basic::from_utf8(&data[..block.start(good)]) else {
            // One of these lines fails, and says why when it is read by itself.
            self.block = None;
            return 0;
        };
        rows.line = self.reader.number() + good as u64;
        for column in 0..rows.columns.len() {
            // After an error, the later columns look only for an error in an earlier line.
            let fields = &block.column(column)[..good];
            if let Err((row, error)) = rows.builders[column].append_fields(text, fields, &rows.time_context) {
                good = row;
                rows.line = self.reader.number() + row as u64 + 1;
                self.failure = Some(rows.at_column(error, column, fields[row].of(text)));
            }
        }
        self.reader.skip(good);
        rows.count += good;
        block.start(good)
    }

    /// Decodes the line in the first `length` bytes of `data`, as the header or as a row.
    fn line(&mut self, data: &[u8], length: usize, rows: &mut DecodedRows) -> Result<(), CopyError> {
        let line = &data[..length];
        let split = fields(line, &self.dialect, &mut self.fields, &mut self.scratch);
        if let Err(message) = split {
            return Err(rows.at_line(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, message), Some(line)));
        }
        let header = std::mem::replace(&mut self.header, Header::Absent);
        if header != Header::Absent {
            self.names = Some(names(line, &self.fields, &self.scratch));
            return if header == Header::Match { self.check_header(line, rows) } else { Ok(()) };
        }
        if line.is_empty() && rows.columns.is_empty() {
            rows.count += 1;
            return Ok(());
        }
        if self.is_misplaced_header(line, rows) {
            let message = format!("the names of the columns are in line {} of the data, not in its first", rows.line);
            return Err(rows.at_line(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, message), Some(line)));
        }
        self.row(data, length, rows)
    }

    /// Whether a line is the real header: it consists of the columns' names, and HEADER has skipped a title with missing fields instead.
    fn is_misplaced_header(&self, line: &[u8], rows: &DecodedRows) -> bool {
        let Some(skipped) = self.names.as_ref().filter(|_| rows.line <= TITLE_LINES_MAX && rows.columns.len() > 1) else { return false };
        let clues = self.clues(rows);
        let is_title = skipped.len() != rows.columns.len() || skipped.iter().any(String::is_empty);
        is_title && clues.are_columns(&names(line, &self.fields, &self.scratch))
    }

    fn clues<'a>(&'a self, rows: &'a DecodedRows) -> HintContext<'a> {
        HintContext { columns: &rows.columns, dialect: &self.dialect, names: self.names.as_deref(), line: rows.line }
    }

    /// Adds a hint about the likely cause to the COPY error of the first line in the input buffer. A NUL byte in that line replaces the
    /// error with an encoding error.
    fn explained(&self, mut error: CopyError, rows: &DecodedRows) -> CopyError {
        let line = self.input[..].split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
        if line.contains(&0) {
            // Nothing else that is said of such a line would be of use.
            error = rows
                .at_line(ValueError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\": 0x00"), None);
            error.error.hint = is_utf16(line).then(|| UNMARKED_UTF16.into());
        } else if error.error.hint.is_none() {
            error.error.hint = self.clues(rows).hint(&error.error, line, &self.input);
        }
        error
    }

    /// Checks that the header line has the columns' names, for HEADER MATCH.
    fn check_header(&self, line: &[u8], rows: &DecodedRows) -> Result<(), CopyError> {
        let message = if self.fields.len() != rows.columns.len() {
            Some(format!("wrong number of fields in header line: got {}, expected {}", self.fields.len(), rows.columns.len()))
        } else {
            self.fields.iter().zip(&rows.columns).enumerate().find_map(|(i, (field, column))| {
                let got = match field.bytes(line, &self.scratch) {
                    None => format!("null value (\"{}\")", String::from_utf8_lossy(&self.dialect.null)),
                    Some(name) if name == column.name.as_bytes() => return None,
                    Some(name) => format!("\"{}\"", String::from_utf8_lossy(name)),
                };
                Some(format!("column name mismatch in header line field {}: got {got}, expected \"{}\"", i + 1, column.name))
            })
        };
        message.map_or(Ok(()), |message| Err(rows.at_line(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, message), Some(line))))
    }

    /// Parses the fields of a split line, and appends them to the columns as a row.
    fn row(&self, data: &[u8], length: usize, rows: &mut DecodedRows) -> Result<(), CopyError> {
        let line = &data[..length];
        if self.fields.len() > rows.columns.len() {
            return Err(rows.at_line(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, "extra data after last expected column"), Some(line)));
        }
        if self.dialect.default.is_some() {
            self.check_defaults(line, rows)?;
        }
        for i in 0..rows.columns.len() {
            let Some(field) = self.fields.get(i) else {
                let message = format!("missing data for column \"{}\"", rows.columns[i].name);
                return Err(rows.at_line(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, message), Some(line)));
            };
            let value = match field {
                Field::Default(_) => {
                    let row = rows.kept();
                    rows.defaults.push((row, i));
                    None
                }
                Field::Null if self.force_not_null[i] => Some(&self.dialect.null[..]),
                Field::Decoded(range) if self.force_null[i] && self.scratch[range.clone()] == self.dialect.null[..] => None,
                field => field.bytes(line, &self.scratch),
            };
            let Some(bytes) = value else {
                rows.builders[i].append_null();
                continue;
            };
            let Ok(text) = std::str::from_utf8(bytes) else {
                // The error shows bytes of the line, unless an escape produced the invalid ones.
                let (bad, shown) = if std::str::from_utf8(line).is_ok() { (bytes, Some(line)) } else { (data, None) };
                return Err(rows.at_line(invalid_utf8(bad), shown));
            };
            // An array that fails half way would leave elements in its builder.
            let checked = match rows.columns[i].ty {
                ty @ SqlType::Array(_) if rows.skipped.is_some() => parse_text(ty, text, &rows.time_context).map(drop),
                _ => Ok(()),
            };
            if let Err(error) = checked.and_then(|()| rows.builders[i].append_text(text, &rows.time_context)) {
                return rows.skip(error, i, text);
            }
        }
        rows.count += 1;
        Ok(())
    }

    /// Fails with 22P04 if a field of the split line asks for the default of a column that has none.
    fn check_defaults(&self, line: &[u8], rows: &DecodedRows) -> Result<(), CopyError> {
        let asking = self.fields.iter().zip(&rows.columns).filter(|(field, _)| matches!(field, Field::Default(_)));
        let Some(column) = asking.map(|(_, column)| column).find(|column| column.default.is_none() && column.generated.is_none()) else {
            return Ok(());
        };
        let mut error = ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, "unexpected default marker in COPY data");
        error.detail = Some(format!("Column \"{}\" has no default value.", column.name));
        Err(rows.at_line(error, Some(line)))
    }
}

/// Builds the error 22021 for the first invalid UTF-8 sequence in `bytes`, showing as many bytes as its first byte announces.
pub(crate) fn invalid_utf8(bytes: &[u8]) -> ValueError {
    let bad = std::str::from_utf8(bytes).map_or_else(|error| &bytes[error.valid_up_to()..], |_| &[]);
    let promised = match bad.first() {
        Some(0xc0..=0xdf) => 2,
        Some(0xe0..=0xef) => 3,
        Some(0xf0..=0xf7) => 4,
        _ => 1,
    };
    let shown: Vec<String> = bad.iter().take(promised).map(|byte| format!("0x{byte:02x}")).collect();
    ValueError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" ")))
}
