//! A file's bytes on their way to records: converted to UTF-8, and then cut by the file's format.

use quire_copy::Source;
use quire_error::{SqlError, sqlstate};
use quire_values::encodings::Encoding;

use crate::errors::damaged;
use crate::text_files::csv::{CsvFile, Fields};
use crate::text_files::json::JsonFile;
use crate::text_files::{TextFormat, TextOptions};

pub(super) enum Format {
    Csv(CsvFile),
    Json(JsonFile),
}

pub(super) struct Records {
    pub(super) path: String,
    source: Source,
    pub(super) format: Format,
    /// Whether the file's last piece has come.
    pub(super) is_complete: bool,
}

impl Records {
    pub(super) fn new(path: &str, options: &TextOptions) -> Result<Records, SqlError> {
        let unknown = |name: &str| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("\"{name}\" is not a valid encoding name"));
        let encoding = options.encoding.as_deref().map(|name| Encoding::named(name).ok_or_else(|| unknown(name))).transpose()?;
        let format = match options.format {
            TextFormat::Csv => Format::Csv(CsvFile::new(path, options)),
            TextFormat::Json => Format::Json(JsonFile::new(path)),
        };
        Ok(Records { path: path.into(), source: Source::new(encoding), format, is_complete: false })
    }

    /// Takes the file's next piece, or `None` at its end. Returns the CSV records that are ready; JSON objects are asked for one by one.
    pub(super) fn push(&mut self, piece: Option<&[u8]>) -> Result<Option<Fields>, SqlError> {
        quire_kit::cancel::check()?;
        self.is_complete = piece.is_none();
        let text = self.source.read(piece.unwrap_or_default(), self.is_complete).map_err(|invalid| {
            let mut error = damaged(&self.path, invalid.message);
            // The other hints are about COPY.
            error.hint = invalid.hint.filter(|hint| hint.ends_with("as UTF-8.") && !hint.starts_with("psql"));
            error
        })?;
        match &mut self.format {
            Format::Csv(file) => file.push(text, self.is_complete),
            Format::Json(file) => {
                file.push(text, self.is_complete);
                Ok(None)
            }
        }
    }
}
