//! Cuts a CSV file into fields with COPY's decoder, once the file's beginning has shown its delimiter and its columns.

use arrow::array::{AsArray, RecordBatch, StringViewArray};
use quire_copy::{CopyDecoder, CopyError, CopyFormat, CopyOptions, Header};
use quire_error::{SqlError, sqlstate};
use quire_types::{ColumnDef, ColumnId, SqlType};
use quire_values::TimeContext;

use crate::errors::damaged;
use crate::text_files::{TextOptions, column_names};

/// The most columns that a query's result can have, as in PostgreSQL.
pub(super) const COLUMNS_MAX: usize = 1664;
/// The hint for bytes that are no UTF-8.
pub(super) const OTHER_ENCODING: &str = "If the file has another encoding, name it, as in encoding => 'WIN1252'.";
/// The delimiters that are recognized. The first is that of a file with one column.
const DELIMITERS: [u8; 4] = *b",;\t|";
/// The number of lines that decide the delimiter: enough to get past a title, and to rule out chance.
const EXAMINED_LINES: usize = 20;
/// The most bytes that are buffered to examine those lines. A header of `COLUMNS_MAX` long names takes a tenth of it.
const BEGINNING_BYTES_MAX: usize = 1 << 20;
/// The fewest rows that are taken before the end of a file. In the first 20 lines the decoder may hold an error back, with half a row.
const TAKEN_ROWS_MIN: usize = 21;
/// The most bytes of blank lines that a file may end with.
const BLANK_BYTES_MAX: usize = 4096;

/// Some consecutive records of a CSV file.
pub(super) struct Fields {
    /// A column of text for each field.
    batch: RecordBatch,
    first_line: u64,
}

impl Fields {
    pub(super) fn row_count(&self) -> usize {
        self.batch.num_rows()
    }

    pub(super) fn column(&self, position: usize) -> &StringViewArray {
        self.batch.column(position).as_string_view()
    }

    /// Returns the number of the line on which a row begins. It searches the rows before it for line breaks within quotes.
    pub(super) fn line_of(&self, row: usize) -> u64 {
        let earlier = (0..self.batch.num_columns()).flat_map(|position| self.column(position).iter().take(row).flatten());
        self.first_line + (row + earlier.map(|field| field.matches('\n').count()).sum::<usize>()) as u64
    }
}

pub(super) struct CsvFile {
    path: String,
    options: TextOptions,
    /// The text that the decoder has not got: the beginning of the file, and later the line ends at the end of the last piece.
    held: Vec<u8>,
    decoder: Option<Box<CopyDecoder>>,
    /// The names of the fields in SQL. Empty until there is a decoder.
    names: Vec<String>,
    next_line: u64,
    has_quotes: bool,
}

/// A line near the beginning of a file, with the line breaks that it has within quotes.
struct Line {
    /// The offset of the line's end.
    end: usize,
    /// How often each of the possible delimiters occurs outside quotes.
    counts: Vec<usize>,
}

impl CsvFile {
    pub(super) fn new(path: &str, options: &TextOptions) -> CsvFile {
        CsvFile { path: path.into(), options: options.clone(), held: vec![], decoder: None, names: vec![], next_line: 1, has_quotes: false }
    }

    pub(super) fn names(&self) -> &[String] {
        &self.names
    }

    pub(super) fn has_header(&self) -> bool {
        self.options.header != Some(false)
    }

    fn quote(&self) -> u8 {
        self.options.quote.unwrap_or(b'"')
    }

    /// Decodes the next piece of UTF-8, and returns the records that are ready. `is_complete` says that it is the last piece.
    pub(super) fn push(&mut self, text: &[u8], is_complete: bool) -> Result<Option<Fields>, SqlError> {
        self.held.extend_from_slice(text);
        self.has_quotes = self.has_quotes || text.contains(&self.quote());
        if self.decoder.is_none() {
            self.begin(is_complete)?;
        }
        let Some(decoder) = &mut self.decoder else { return Ok(None) };
        // In a file of one column, a blank line is a NULL.
        let blank = if self.names.len() > 1 { self.held.iter().rev().take_while(|byte| matches!(byte, b'\n' | b'\r')).count() } else { 0 };
        let given = self.held.len() - blank.min(BLANK_BYTES_MAX);
        decoder.push(&self.held[..given]).map_err(|error| decoding_error(&self.path, error))?;
        self.held.drain(..given);
        if decoder.has_met_end_marker() {
            return Err(damaged(&self.path, "a line has nothing but \"\\.\"").with_hint("Put that value in quotes."));
        }
        if is_complete {
            decoder.finish().map_err(|error| decoding_error(&self.path, error))?;
        } else if decoder.buffered_rows() < TAKEN_ROWS_MIN {
            return Ok(None);
        }
        let fields = Fields { batch: decoder.take_and_reserve(), first_line: self.next_line };
        self.next_line = if self.has_quotes { fields.line_of(fields.row_count()) } else { self.next_line + fields.row_count() as u64 };
        Ok(Some(fields))
    }

    /// Creates the decoder if enough of the file has come. A file of nothing but blanks gets none.
    fn begin(&mut self, is_complete: bool) -> Result<(), SqlError> {
        let candidates = match self.options.delimiter {
            Some(delimiter) => vec![delimiter],
            None => DELIMITERS.to_vec(),
        };
        let lines = self.first_lines(&candidates, is_complete);
        let has_enough = is_complete || lines.len() == EXAMINED_LINES || self.held.len() >= BEGINNING_BYTES_MAX;
        if !has_enough || is_complete && self.held.trim_ascii().is_empty() {
            return Ok(());
        }
        let Some(first) = lines.first() else {
            let error = damaged(&self.path, format!("line 1 is longer than {BEGINNING_BYTES_MAX} bytes"));
            return Err(error.with_hint("Look for a quote that is not closed."));
        };
        let chosen = if candidates.len() == 1 { 0 } else { self.choose_delimiter(&lines)? };
        let count = first.counts[chosen] + 1;
        if count > COLUMNS_MAX {
            return Err(too_many_columns(&self.path));
        }
        let mut names: Vec<String> = (1..=count).map(|number| format!("column{number}")).collect();
        if self.has_header() {
            let header = &self.held[..first.end];
            self.read_names(header, candidates[chosen], &mut names)?;
            self.next_line = 2 + header.split(|byte| *byte == b'\n').skip(1).count() as u64;
        }
        self.names = column_names(&names.iter().map(String::as_str).collect::<Vec<_>>());
        let header = if self.has_header() { Header::Present } else { Header::Absent };
        let options = CopyOptions { header, null: self.options.null.clone(), ..self.dialect(candidates[chosen]) };
        self.decoder = Some(Box::new(text_decoder(options, &self.names)?));
        Ok(())
    }

    fn dialect(&self, delimiter: u8) -> CopyOptions {
        CopyOptions {
            delimiter: Some(delimiter.into()),
            quote: self.options.quote.map(char::from),
            escape: self.options.escape.map(char::from),
            ..CopyOptions::new(CopyFormat::Csv)
        }
    }

    /// Replaces each of `names` for which the header has a name.
    fn read_names(&self, header: &[u8], delimiter: u8, names: &mut [String]) -> Result<(), SqlError> {
        let mut decoder = text_decoder(self.dialect(delimiter), names)?;
        decoder.push(header).and_then(|()| decoder.finish()).map_err(|error| decoding_error(&self.path, error))?;
        let fields = Fields { batch: decoder.take(), first_line: 1 };
        let mut named = vec![];
        for (position, name) in names.iter_mut().enumerate() {
            if let Some(written) = fields.column(position).iter().flatten().map(str::trim).find(|written| !written.is_empty()) {
                *name = written.to_string();
                named.push(position);
            }
        }
        // A spreadsheet fills up the row of a title with empty fields.
        if self.options.header.is_none() && (named.is_empty() || named == [0] && names.len() > 2) {
            let error = damaged(&self.path, "line 1 has too few names to be a header");
            return Err(error.with_hint("Remove the lines above the header, or give header => true or header => false."));
        }
        Ok(())
    }

    /// Returns the first line and the next ones that are not blank, as far as they are complete.
    fn first_lines(&self, candidates: &[u8], is_complete: bool) -> Vec<Line> {
        let quote = self.quote();
        let escape = self.options.escape.filter(|escape| *escape != quote);
        let mut lines = vec![];
        let mut counts = vec![0; candidates.len()];
        let mut start = 0;
        let mut is_quoted = false;
        let mut is_escaped = false;
        for (at, byte) in self.held.iter().copied().enumerate() {
            if std::mem::take(&mut is_escaped) {
                continue;
            }
            if byte == quote {
                is_quoted = !is_quoted;
            } else if is_quoted {
                is_escaped = Some(byte) == escape;
            } else if let Some(candidate) = candidates.iter().position(|candidate| *candidate == byte) {
                counts[candidate] += 1;
            } else if matches!(byte, b'\n' | b'\r') {
                if at > start || lines.is_empty() {
                    lines.push(Line { end: at, counts: std::mem::replace(&mut counts, vec![0; candidates.len()]) });
                }
                if lines.len() == EXAMINED_LINES {
                    return lines;
                }
                start = at + 1;
            }
        }
        if is_complete && start < self.held.len() {
            lines.push(Line { end: self.held.len(), counts });
        }
        lines
    }

    /// Returns the position in `DELIMITERS` of the one that all lines have equally often, or else of the first line's most frequent one.
    fn choose_delimiter(&self, lines: &[Line]) -> Result<usize, SqlError> {
        let regular_in = |lines: &[Line]| -> Vec<usize> {
            let is_regular = |at: &usize| lines.iter().all(|line| line.counts[*at] > 0 && line.counts[*at] == lines[0].counts[*at]);
            (0..DELIMITERS.len()).filter(is_regular).collect()
        };
        let shown = |at: usize| format!("{:?}", char::from(DELIMITERS[at]));
        let counts = &lines[0].counts;
        let most = (0..DELIMITERS.len()).rev().max_by_key(|at| counts[*at]).unwrap_or(0);
        let regular = regular_in(lines);
        // A title makes the first line look like that of a file with one column.
        let later = if counts[most] == 0 && lines.len() > 1 { regular_in(&lines[lines.len() / 2..]) } else { vec![] };
        match (regular.as_slice(), later.first()) {
            ([only], _) => Ok(*only),
            ([one, other, ..], _) => {
                let error = damaged(&self.path, format!("both {} and {} could be the delimiter", shown(*one), shown(*other)));
                Err(error.with_hint("Name it, as in delimiter => ';'."))
            }
            ([], Some(at)) => {
                let error = damaged(&self.path, format!("line 1 has one field, but later lines have several, separated by {}", shown(*at)));
                Err(error.with_hint("Remove the lines above the header. If the file has one column, name a delimiter that it lacks."))
            }
            ([], None) => Ok(most),
        }
    }
}

pub(super) fn too_many_columns(path: &str) -> SqlError {
    SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("file \"{path}\" has more than {COLUMNS_MAX} columns"))
}

fn text_decoder(options: CopyOptions, names: &[String]) -> Result<CopyDecoder, SqlError> {
    let columns = names.iter().zip(1..).map(|(name, id)| ColumnDef::new(ColumnId(id), name.clone(), SqlType::Text)).collect();
    CopyDecoder::new(options, String::new(), columns, TimeContext::unknown())
}

/// Converts an error of COPY's decoder, whose hints would name the options of COPY.
fn decoding_error(path: &str, failure: CopyError) -> SqlError {
    let CopyError { error, context } = failure;
    let place = context.strip_prefix("COPY , ").unwrap_or(&context);
    let line = place.split([':', ',']).next().unwrap_or(place);
    let hint = match error.hint {
        _ if error.code == sqlstate::CHARACTER_NOT_IN_REPERTOIRE => OTHER_ENCODING.into(),
        Some(hint) if hint.ends_with("is blank: remove it.") => hint,
        _ => "Each line must end like the first, and have as many fields. Check the arguments delimiter, quote and escape.".into(),
    };
    damaged(path, format!("{line}: {}", error.message)).with_context(place).with_hint(hint)
}
