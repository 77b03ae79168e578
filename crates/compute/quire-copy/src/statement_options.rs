//! Converts and checks the option list of a COPY statement.

use quire_error::{SqlError, sqlstate};
use quire_syntax::statements::copy::{CopyOption, CopyStatement, CopySubject, CopyValue};

use crate::options::{Compression, CopyFormat, CopyOptions, Dialect, Header, LogVerbosity, OnError};

impl CopyOptions {
    /// Returns the options of a statement for the file or folder at `path`, whose extension gives what they leave out. The path of a
    /// client's stream is empty. The encoding defaults to the client's. Fails with 42601 for a repeated or unknown option.
    pub fn of_statement(copy: &CopyStatement, path: &str, client_encoding: Option<&str>) -> Result<CopyOptions, SqlError> {
        for (i, option) in copy.options.iter().enumerate() {
            if copy.options[..i].iter().any(|other| other.name == option.name) {
                return Err(SqlError::syntax("conflicting or redundant options").or_at_place(option.place.line, option.place.column));
            }
        }
        let path = path.trim_end_matches('/');
        let mut options = match copy.options.iter().find(|option| option.name == "format") {
            Some(option) => CopyOptions::new(format_of(&option.text()?)?),
            None => CopyOptions::of_path(path),
        };
        options.compression = Compression::of_path(path);
        for option in &copy.options {
            check_direction(copy, option)?;
            options.set(option)?;
        }
        options.check_input_options(copy.is_from)?;
        options.skips_other_columns = matches!(&copy.what, CopySubject::Table { columns, .. } if !columns.is_empty());
        if options.encoding.is_none() {
            options.encoding = client_encoding.map(str::to_string);
        }
        if !copy.is_from && options.header == Header::Match {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot use \"match\" with HEADER in COPY TO"));
        }
        if options.compression == Some(Compression::Snappy) && options.format != CopyFormat::Parquet {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY COMPRESSION snappy is available only in PARQUET mode"));
        }
        Dialect::new(&options).map(|_| options)
    }

    /// Checks the options of a COPY FROM files before their names are known, and so their formats.
    pub fn check_for_files(copy: &CopyStatement) -> Result<(), SqlError> {
        let by_address = CopyOptions::of_statement(copy, copy.address().unwrap_or_default(), None);
        // CSV has all options of the other formats.
        by_address.or_else(|error| CopyOptions::of_statement(copy, ".csv", None).map_err(|_| error)).map(drop)
    }

    fn set(&mut self, option: &CopyOption) -> Result<(), SqlError> {
        match option.name.as_str() {
            "format" => {}
            // The statement itself reads this option, since it names a table.
            "skip_loaded" => {}
            // FREEZE has no effect: rows become visible when the transaction commits, as always.
            "freeze" => drop(option.boolean()?),
            "delimiter" => self.delimiter = Some(option.character()?),
            "null" => self.null = Some(option.text()?),
            "default" => self.default = Some(option.text()?),
            "on_error" => self.on_error = Some(option.one_of(&OnError::NAMED)?),
            "reject_limit" => self.reject_limit = Some(option.positive()?),
            "log_verbosity" => self.log_verbosity = option.one_of(&LogVerbosity::NAMED)?,
            "header" => self.header = header(option)?,
            "quote" => self.quote = Some(option.character()?),
            "escape" => self.escape = Some(option.character()?),
            "force_quote" => self.force_quote = option.columns()?,
            "force_not_null" => self.force_not_null = option.columns()?,
            "force_null" => self.force_null = option.columns()?,
            "encoding" => self.encoding = Some(option.text()?),
            "compression" => self.compression = Some(option.one_of(&Compression::NAMED)?),
            "partition_by" => self.partition_by = option.columns()?,
            other => {
                let error = SqlError::syntax(format!("option \"{other}\" not recognized"));
                return Err(error.or_at_place(option.place.line, option.place.column));
            }
        }
        Ok(())
    }
}

/// Fails for an option that only COPY from files, or only COPY to files has, in another COPY.
fn check_direction(copy: &CopyStatement, option: &CopyOption) -> Result<(), SqlError> {
    let is_for_from = match option.name.as_str() {
        "skip_loaded" => true,
        "compression" | "partition_by" => false,
        _ => return Ok(()),
    };
    if copy.address().is_some() && copy.is_from == is_for_from {
        return Ok(());
    }
    let direction = if is_for_from { "FROM" } else { "TO" };
    let message = format!("COPY {} can be used only with COPY {direction} a file or folder", option.name.to_uppercase());
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).or_at_place(option.place.line, option.place.column))
}

fn format_of(name: &str) -> Result<CopyFormat, SqlError> {
    match name.to_lowercase().as_str() {
        "text" => Ok(CopyFormat::Text),
        "csv" => Ok(CopyFormat::Csv),
        "binary" => Ok(CopyFormat::Binary),
        "json" | "jsonl" => Ok(CopyFormat::Json),
        "parquet" => Ok(CopyFormat::Parquet),
        "arrow" => Ok(CopyFormat::Arrow),
        other => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("COPY format \"{other}\" not recognized"))),
    }
}

fn header(option: &CopyOption) -> Result<Header, SqlError> {
    match &option.value {
        CopyValue::Text(text) if text.eq_ignore_ascii_case("match") => Ok(Header::Match),
        _ => match option.boolean() {
            Ok(true) => Ok(Header::Present),
            Ok(false) => Ok(Header::Absent),
            Err(_) => Err(SqlError::syntax("header requires a Boolean value or \"match\"")),
        },
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quire_syntax::parse::split;
    use quire_syntax::statements::{Command, PgStatement};

    use super::CopyOptions;

    /// Returns the extension that stands for a statement's format and compression, or its SQLSTATE.
    fn meaning(sql: &str) -> String {
        let parsed = split(&Arc::<str>::from(sql).into()).expect(sql).remove(0);
        let Command::Pg(statement) = &parsed.command else { panic!("{sql} is no COPY") };
        let statement: &PgStatement = statement;
        let PgStatement::Copy(copy) = statement else { panic!("{sql} is no COPY") };
        match CopyOptions::of_statement(copy, copy.address().unwrap_or_default(), None) {
            Ok(options) => options.extension(),
            Err(error) => error.code.to_string(),
        }
    }

    #[test]
    fn the_extension_gives_what_the_options_leave_out() {
        let table = [
            ("COPY t TO 'a/b'", "txt"),
            ("COPY t TO 'a.csv/b'", "txt"),
            ("COPY t TO 'a/b.CSV.gz'", "csv.gz"),
            ("COPY t TO 'a/b.tsv'", "tsv"),
            ("COPY t TO 'a/b.tsv' (FORMAT csv)", "csv"),
            ("COPY t TO 'a/b.ndjson.zst/'", "jsonl.zst"),
            ("COPY t TO 'a/b.csv.gz' (FORMAT json, COMPRESSION none)", "jsonl"),
            ("COPY t TO 'a/b.parquet' (COMPRESSION zstd)", "parquet"),
            ("COPY t TO 'a/b.csv' (COMPRESSION snappy)", "0A000"),
            ("COPY t TO 'a/b.csv' (COMPRESSION zip)", "22023"),
            ("COPY t TO 'a/b.parquet' (HEADER)", "42601"),
            ("COPY t TO 'a/b.csv' (SKIP_LOADED)", "0A000"),
            ("COPY t FROM STDIN (SKIP_LOADED)", "0A000"),
            ("COPY t FROM 'a/' (PARTITION_BY (a))", "0A000"),
            ("COPY t TO STDOUT (COMPRESSION gzip)", "0A000"),
        ];
        for (sql, expected) in table {
            assert_eq!(meaning(sql), expected, "{sql}");
        }
    }
}
