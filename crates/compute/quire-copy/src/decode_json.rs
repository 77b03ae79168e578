//! JSON Lines to columns. An object becomes a row as in `json_populate_record`: a column without a key is NULL.

use std::collections::HashMap;

use quire_error::{SqlError, sqlstate};
use quire_functions::functions::input_text;
use quire_types::json::{Kind, kind, members, plain};
use quire_types::{ColumnDef, SqlType};
use quire_values::{ValueError, normalize_text};

use crate::decode::{DecodedRows, LINE_BYTES_MAX, unknown_column};
use crate::decode_text::invalid_utf8;
use crate::options::{CopyError, CopyOptions};
use crate::source::Source;

pub(crate) struct JsonDecoder {
    source: Source,
    /// The beginning of a line whose end has not arrived yet.
    line: Vec<u8>,
    keys: Keys,
}

struct Keys {
    positions: HashMap<String, usize>,
    skips_others: bool,
}

impl JsonDecoder {
    pub(crate) fn new(options: &CopyOptions, columns: &[ColumnDef]) -> Result<JsonDecoder, SqlError> {
        let positions = columns.iter().map(|column| column.name.clone()).zip(0..).collect();
        Ok(JsonDecoder {
            source: Source::new(options.encoding()?),
            line: vec![],
            keys: Keys { positions, skips_others: options.skips_other_columns },
        })
    }

    /// Decodes the next piece of JSON Lines data. `is_complete` says that it is the last.
    pub(crate) fn push(&mut self, data: &[u8], is_complete: bool, rows: &mut DecodedRows) -> Result<(), CopyError> {
        let text = self.source.read(data, is_complete).map_err(|error| rows.in_file(error))?;
        for piece in text.split_inclusive(|byte| *byte == b'\n').chain(is_complete.then_some(&b"\n"[..])) {
            self.line.extend_from_slice(piece);
            if self.line.len() > LINE_BYTES_MAX {
                return Err(rows
                    .in_file(ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("a line is longer than {LINE_BYTES_MAX} bytes"))));
            }
            if piece.ends_with(b"\n") {
                rows.line += 1;
                self.keys.row(self.line.trim_ascii(), rows)?;
                self.line.clear();
            }
        }
        Ok(())
    }
}

impl Keys {
    fn row(&self, line: &[u8], rows: &mut DecodedRows) -> Result<(), CopyError> {
        // psql passes on the line that ends the data of a script.
        if matches!(line, b"" | b"\\.") {
            return Ok(());
        }
        let text = std::str::from_utf8(line).map_err(|_| rows.at_line(invalid_utf8(line), None))?;
        let values = self.values(text).map_err(|error| rows.at_line(error, Some(line)))?;
        for (at, value) in values.into_iter().enumerate() {
            let appended = input_text(value, rows.columns[at].ty, &rows.time_context).and_then(|text| match text {
                Some(text) => rows.builders[at].append_text(&text, &rows.time_context),
                None => {
                    rows.builders[at].append_null();
                    Ok(())
                }
            });
            appended.map_err(|error| rows.at_column(error, at, Some(value)))?;
        }
        rows.count += 1;
        Ok(())
    }

    /// Returns the JSON text of each column's value in a line, with `null` for missing keys.
    fn values<'a>(&self, line: &'a str) -> Result<Vec<&'a str>, ValueError> {
        if kind(line) != Kind::Object || !line.ends_with('}') {
            return Err(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, "each line must be one whole JSON object"));
        }
        normalize_text(SqlType::Json, line)?;
        let mut values = vec![None; self.positions.len()];
        for (key, value) in members(line) {
            let key = plain(key);
            match self.positions.get(key.as_ref()).or_else(|| self.positions.get(&key.to_lowercase())) {
                Some(at) if values[*at].replace(value).is_some() => {
                    return Err(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, format!("the object has two values for \"{key}\"")));
                }
                None if !self.skips_others => return Err(unknown_column(&key)),
                _ => {}
            }
        }
        Ok(values.into_iter().map(|value| value.unwrap_or("null")).collect())
    }
}
