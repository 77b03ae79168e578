//! The format options of a COPY statement, and errors in the data that it reads.

use quire_error::{SqlError, sqlstate};
use quire_types::ColumnDef;
use quire_values::ValueError;
use quire_values::encodings::Encoding;

/// The data format of a COPY statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyFormat {
    /// PostgreSQL's text format: tab-separated, with backslash escapes.
    Text,
    /// CSV: comma-separated, with quotes.
    Csv,
    /// PostgreSQL's binary format.
    Binary,
    /// One JSON object on each line.
    Json,
    /// One Parquet file.
    Parquet,
    /// An Arrow IPC stream, which only COPY TO has.
    Arrow,
}

impl CopyFormat {
    /// Whether the format is binary, so that clients must not convert its bytes.
    pub fn is_binary(self) -> bool {
        matches!(self, CopyFormat::Binary | CopyFormat::Parquet | CopyFormat::Arrow)
    }
}

/// COPY's HEADER option: how a first line with column names is treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Header {
    /// The data has no header line.
    Absent,
    /// A header line is written on output, and skipped on input.
    Present,
    /// The names in the header line must match the columns.
    Match,
}

/// COPY's ON_ERROR option: what becomes of a row with a value that its column's type does not accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnError {
    /// The COPY fails.
    Stop,
    /// The row is skipped.
    Ignore,
}

impl OnError {
    /// The values of the option ON_ERROR.
    pub const NAMED: [(&'static str, OnError); 2] = [("stop", OnError::Stop), ("ignore", OnError::Ignore)];
}

/// COPY's LOG_VERBOSITY option: which notices tell of skipped rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogVerbosity {
    /// There is no notice.
    Silent,
    /// One notice at the end has the number of skipped rows.
    Default,
    /// Each skipped row has a notice too.
    Verbose,
}

impl LogVerbosity {
    /// The values of the option LOG_VERBOSITY.
    pub const NAMED: [(&'static str, LogVerbosity); 3] =
        [("silent", LogVerbosity::Silent), ("default", LogVerbosity::Default), ("verbose", LogVerbosity::Verbose)];
}

/// COPY's COMPRESSION option, for the files of COPY TO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None,
    Gzip,
    Zstd,
    /// Only for the pages of Parquet.
    Snappy,
}

impl Compression {
    /// The values of the option COMPRESSION.
    pub const NAMED: [(&'static str, Compression); 4] =
        [("none", Compression::None), ("gzip", Compression::Gzip), ("zstd", Compression::Zstd), ("snappy", Compression::Snappy)];
}

/// The options of a COPY statement. A field is `None` or empty if the statement omits the option.
#[derive(Clone, Debug)]
pub struct CopyOptions {
    pub format: CopyFormat,
    pub delimiter: Option<char>,
    pub null: Option<String>,
    /// The text that stands for a column's default.
    pub default: Option<String>,
    pub on_error: Option<OnError>,
    /// The most rows that ON_ERROR may skip.
    pub reject_limit: Option<u64>,
    pub log_verbosity: LogVerbosity,
    pub header: Header,
    pub quote: Option<char>,
    pub escape: Option<char>,
    pub force_quote: Vec<String>,
    pub force_not_null: Vec<String>,
    pub force_null: Vec<String>,
    pub encoding: Option<String>,
    pub compression: Option<Compression>,
    /// The columns whose values COPY TO writes as `key=value` folders.
    pub partition_by: Vec<String>,
    /// Whether other columns in JSON or Parquet data are skipped, which they are if the statement lists its columns.
    pub skips_other_columns: bool,
}

impl CopyOptions {
    pub fn new(format: CopyFormat) -> CopyOptions {
        CopyOptions {
            format,
            delimiter: None,
            null: None,
            default: None,
            on_error: None,
            reject_limit: None,
            log_verbosity: LogVerbosity::Default,
            header: Header::Absent,
            quote: None,
            escape: None,
            force_quote: vec![],
            force_not_null: vec![],
            force_null: vec![],
            encoding: None,
            compression: None,
            partition_by: vec![],
            skips_other_columns: false,
        }
    }

    /// Checks the options that only COPY FROM of text or CSV has, and that no ENCODING is given for a format that has only UTF-8.
    pub(crate) fn check_input_options(&self, is_from: bool) -> Result<(), SqlError> {
        let invalid = |message: &str| Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        let (is_text, skips_rows) = (matches!(self.format, CopyFormat::Text | CopyFormat::Csv), self.on_error == Some(OnError::Ignore));
        let mode = || format!("{:?}", self.format).to_uppercase();
        if self.on_error.is_some() && !is_from {
            return invalid("COPY ON_ERROR cannot be used with COPY TO");
        }
        if self.default.is_some() && !is_text {
            return Err(SqlError::syntax(format!("cannot specify DEFAULT in {} mode", mode())));
        }
        if self.default.is_some() && !is_from {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY DEFAULT cannot be used with COPY TO"));
        }
        if skips_rows && !is_text {
            return Err(SqlError::syntax(format!("only ON_ERROR STOP is allowed in {} mode", mode())));
        }
        if self.reject_limit.is_some() && !skips_rows {
            return invalid("COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE");
        }
        for (name, columns) in [("FORCE_NOT_NULL", &self.force_not_null), ("FORCE_NULL", &self.force_null)] {
            if !is_from && columns.iter().any(|column| column == "*") {
                return invalid(&format!("COPY {name} cannot be used with COPY TO"));
            }
        }
        if self.encoding.is_some() && matches!(self.format, CopyFormat::Parquet | CopyFormat::Arrow) {
            return Err(SqlError::syntax(format!("cannot specify ENCODING in {} mode", mode())));
        }
        Ok(())
    }

    /// Returns the encoding that the ENCODING option names, if given. Fails for an unknown name.
    pub fn encoding(&self) -> Result<Option<Encoding>, SqlError> {
        let invalid = || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "argument to option \"encoding\" must be a valid encoding name");
        self.encoding.as_deref().map(|name| Encoding::named(name).ok_or_else(invalid)).transpose()
    }
}

/// The validated delimiter, null string, default string, quote and escape of the text or CSV format.
#[derive(Clone, Debug)]
pub(crate) struct Dialect {
    pub(crate) csv: bool,
    pub(crate) delimiter: u8,
    pub(crate) null: Vec<u8>,
    pub(crate) default: Option<Vec<u8>>,
    pub(crate) quote: u8,
    pub(crate) escape: u8,
}

impl Dialect {
    pub(crate) fn new(options: &CopyOptions) -> Result<Dialect, SqlError> {
        let csv = options.format == CopyFormat::Csv;
        let byte = |given: Option<char>, default: u8, what: &str| match given {
            None => Ok(default),
            Some(c) if c.is_ascii() && c != '\n' && c != '\r' => Ok(c as u8),
            Some(_) => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("COPY {what} must be a single one-byte character"))),
        };
        let only_csv = |given: bool, what: &str| {
            if given && !csv {
                Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("COPY {what} available only in CSV mode")))
            } else {
                Ok(())
            }
        };
        if !csv
            && options.format != CopyFormat::Text
            && (options.delimiter.is_some() || options.null.is_some() || options.header != Header::Absent)
        {
            let mode = format!("{:?}", options.format).to_uppercase();
            return Err(SqlError::syntax(format!("cannot specify DELIMITER, NULL or HEADER in {mode} mode")));
        }
        only_csv(options.quote.is_some(), "quote")?;
        only_csv(options.escape.is_some(), "escape")?;
        only_csv(!options.force_quote.is_empty(), "force quote")?;
        only_csv(!options.force_not_null.is_empty(), "force not null")?;
        only_csv(!options.force_null.is_empty(), "force null")?;
        let delimiter = byte(options.delimiter, if csv { b',' } else { b'\t' }, "delimiter")?;
        let quote = byte(options.quote, b'"', "quote")?;
        let escape = byte(options.escape, quote, "escape")?;
        if csv && delimiter == quote {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "COPY delimiter and quote must be different"));
        }
        if !csv && b"\\.abcdefghijklmnopqrstuvwxyz0123456789".contains(&delimiter) {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("COPY delimiter cannot be \"{}\"", delimiter as char)));
        }
        let null = options.null.clone().unwrap_or_else(|| if csv { String::new() } else { "\\N".into() }).into_bytes();
        if null.contains(&b'\n') || null.contains(&b'\r') {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "COPY null representation cannot use newline or carriage return"));
        }
        if null.contains(&delimiter) {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY delimiter must not appear in the NULL specification"));
        }
        let dialect = Dialect { csv, delimiter, null, default: options.default.clone().map(String::into_bytes), quote, escape };
        dialect.check_default().map(|()| dialect)
    }

    /// Checks that the default string can be told from the rest of the data.
    fn check_default(&self) -> Result<(), SqlError> {
        let Some(default) = &self.default else { return Ok(()) };
        let (code, message) = if default.contains(&b'\n') || default.contains(&b'\r') {
            (sqlstate::INVALID_PARAMETER_VALUE, "COPY default representation cannot use newline or carriage return")
        } else if default.contains(&self.delimiter) {
            (sqlstate::FEATURE_NOT_SUPPORTED, "COPY delimiter character must not appear in the DEFAULT specification")
        } else if self.csv && default.contains(&self.quote) {
            (sqlstate::FEATURE_NOT_SUPPORTED, "CSV quote character must not appear in the DEFAULT specification")
        } else if *default == self.null {
            (sqlstate::FEATURE_NOT_SUPPORTED, "NULL specification and DEFAULT specification cannot be the same")
        } else {
            return Ok(());
        };
        Err(SqlError::new(code, message))
    }

    /// Whether a field, as it stands in the data, is the default string.
    pub(crate) fn is_default(&self, field: &[u8]) -> bool {
        self.default.as_deref() == Some(field)
    }
}

/// An error in COPY data, with its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyError {
    pub error: ValueError,
    /// The error's location, as in `COPY t, line 3, column b: "x"`.
    pub context: String,
}

impl From<CopyError> for SqlError {
    fn from(error: CopyError) -> SqlError {
        SqlError::from(error.error).with_context(error.context)
    }
}

/// Returns for each copied column whether `names` lists it or has `*`. Fails with 42703 for a name that is no column.
pub(crate) fn positions(names: &[String], columns: &[ColumnDef]) -> Result<Vec<bool>, SqlError> {
    for name in names.iter().filter(|n| *n != "*") {
        if !columns.iter().any(|c| c.name == *name) {
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")));
        }
    }
    Ok(columns.iter().map(|c| names.iter().any(|n| *n == c.name || n == "*")).collect())
}
