//! The command line of `quire load`.

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};

use super::charsets::Charset;
use super::dates::DateOrder;
use super::json_file::JsonObject;
use super::numbers::DecimalMark;
use super::workbook::MergedCells;

/// The arguments of `quire load`.
#[derive(Args, Clone, Debug)]
pub struct LoadArgs {
    /// Files, folders, globs, s3://, gs:// or az:// URLs, or - for standard input
    #[arg(value_name = "FILE", required = true)]
    pub(super) files: Vec<String>,
    /// Table to create or add to, as NAME or SCHEMA.NAME; by default the file's name
    #[arg(long, value_name = "NAME")]
    pub(super) table: Option<String>,
    /// postgres://user:password@host:port/database
    #[arg(long, env = "QUIRE_URL", hide_env_values = true, value_name = "URL", default_value = "postgres://quire@127.0.0.1:5433/quire")]
    pub(super) url: String,
    /// Print the CREATE TABLE, and connect to no database
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Replace all rows of the table, if it exists
    #[arg(long, conflicts_with = "merge")]
    pub(super) replace: bool,
    /// Update the table's rows that have the key of a loaded row, and insert the others
    #[arg(long)]
    pub(super) merge: bool,
    /// Key of --merge, with commas between its columns; by default the primary key
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', requires = "merge", conflicts_with = "replace")]
    pub(super) key: Vec<String>,
    /// Make one table also of files that each have columns which another lacks
    #[arg(long)]
    pub(super) one_table: bool,
    /// Load all files of a Delta Lake, Iceberg or Hudi table, with deleted and replaced rows
    #[arg(long)]
    pub(super) ignore_log: bool,
    /// Primary key of the new table, with commas between its columns
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',')]
    pub(super) primary_key: Vec<String>,
    /// Type of a column of the new table; may be repeated
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = column_type)]
    pub(super) types: Vec<(String, String)>,
    /// Give the table and its columns names that need no quotes: Unit Price becomes unit_price
    #[arg(long)]
    pub(super) plain_names: bool,
    /// Set bad rows aside in this CSV file, and load the rest
    #[arg(long, value_name = "FILE")]
    pub(super) rejects: Option<PathBuf>,
    /// Sheet to load from a workbook
    #[arg(long, value_name = "NAME")]
    pub(super) sheet: Option<String>,
    /// Whether a cell that is merged over several rows gives its value to each, or only to the first
    #[arg(long)]
    pub(super) merged_cells: Option<MergedCells>,
    /// Key of the array that has the rows, in a JSON file that is one object
    #[arg(long, value_name = "KEY", conflicts_with = "json_object")]
    pub(super) json_rows: Option<String>,
    /// What a JSON file's only object is: one row, or a table whose columns or rows (index) its keys name
    #[arg(long)]
    pub(super) json_object: Option<JsonObject>,
    /// Format of the files; by default their contents tell
    #[arg(long)]
    pub(super) format: Option<Format>,
    /// Encoding of files without a byte order mark, such as utf-8, windows-1252, cp850 or shift_jis
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(super) encoding: Option<Charset>,
    /// Separator of fields: a character, tab, a code such as \x01, or none for a single column
    #[arg(long, value_name = "CHARACTER", value_parser = separator)]
    pub(super) separator: Option<Separator>,
    /// Read double quotes as enclosing fields, also where they could be ordinary characters
    #[arg(long, conflicts_with = "no_quotes")]
    pub(super) quotes: bool,
    /// Read double quotes as ordinary characters
    #[arg(long)]
    pub(super) no_quotes: bool,
    /// Read single quotes as enclosing fields, and double quotes as ordinary characters
    #[arg(long, conflicts_with_all = ["quotes", "no_quotes"])]
    pub(super) single_quotes: bool,
    /// What stands before a quote inside a quoted field, or a backslash everywhere; by default the contents tell
    #[arg(long, conflicts_with = "no_quotes")]
    pub(super) escape: Option<Escape>,
    /// Whether the first row has the names of the columns
    #[arg(long)]
    pub(super) header: Option<Header>,
    /// Lines of the header; a column's name joins its parts in all of them
    #[arg(long, value_name = "N", conflicts_with = "header", value_parser = clap::value_parser!(u8).range(1..))]
    pub(super) header_lines: Option<u8>,
    /// Lines to skip at the top of each file
    #[arg(long, value_name = "N")]
    pub(super) skip: Option<u64>,
    /// Lines to skip at the end of each file
    #[arg(long, value_name = "N")]
    pub(super) skip_footer: Option<u16>,
    /// Take rows with fewer or more fields than the header: missing last fields are NULL, and further values get columns
    #[arg(long)]
    pub(super) ragged_rows: bool,
    /// What to do with rows that have the sums of other rows, or a last row labelled "Total"
    #[arg(long)]
    pub(super) totals: Option<RowChoice>,
    /// What to do with rows that have no value
    #[arg(long)]
    pub(super) empty_rows: Option<RowChoice>,
    /// Text that means NULL in every column; may be repeated
    #[arg(long, value_name = "TEXT", allow_negative_numbers = true)]
    pub(super) null: Vec<String>,
    /// Order of day, month and year in dates like 01/02/03
    #[arg(long, value_name = "ORDER")]
    pub(super) date_order: Option<DateOrder>,
    /// First of the hundred years that two digits mean; by default 1970
    #[arg(long, value_name = "YEAR", value_parser = clap::value_parser!(i32).range(1..=9900))]
    pub(super) first_year: Option<i32>,
    /// Decimal mark in numbers like 1,234
    #[arg(long, value_name = "MARK")]
    pub(super) decimal_mark: Option<DecimalMark>,
    /// Columns whose types may round values or drop a part of them, with commas between
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',')]
    pub(super) allow_loss: Vec<String>,
    /// Make no columns of folders that are named like year=2024
    #[arg(long)]
    pub(super) no_folder_columns: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum Format {
    Csv,
    Tsv,
    #[value(alias = "json")]
    Jsonl,
    Parquet,
    Xlsx,
    Arrow,
}

/// The character that marks a quote inside a quoted field as part of its text.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum Escape {
    Quote,
    Backslash,
    // A backslash escapes both kinds of quotes, also in fields that are not quoted.
    Everywhere,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum Header {
    Yes,
    No,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum RowChoice {
    Skip,
    Keep,
}

/// A field separator: an ASCII character, or `None` for a file with a single column.
#[derive(Clone, Copy, Debug)]
pub(super) struct Separator(pub(super) Option<u8>);

impl LoadArgs {
    /// Whether the command is meant to run again on the table that it has created.
    pub(super) fn loads_again(&self) -> bool {
        self.replace || self.merge
    }

    pub(super) fn has_header_option(&self) -> bool {
        self.header.is_some() || self.header_lines.is_some()
    }

    /// Returns the name of the first given command-line option that applies only to CSV and TSV.
    pub(super) fn delimited_option(&self) -> Option<&'static str> {
        first_given(&[
            ("--separator", self.separator.is_some()),
            ("--quotes", self.quotes),
            ("--no-quotes", self.no_quotes),
            ("--escape", self.escape.is_some()),
            ("--single-quotes", self.single_quotes),
            ("--ragged-rows", self.ragged_rows),
            ("--skip-footer", self.skip_footer.is_some()),
            ("--header", self.header.is_some()),
            ("--header-lines", self.header_lines.is_some()),
            ("--totals", self.totals.is_some()),
            ("--empty-rows", self.empty_rows.is_some()),
        ])
    }

    /// Returns the name of the first given command-line option about how text is split into fields, which a workbook has no use for.
    pub(super) fn dialect_option(&self) -> Option<&'static str> {
        first_given(&[
            ("--encoding", self.encoding.is_some()),
            ("--separator", self.separator.is_some()),
            ("--escape", self.escape.is_some()),
            ("--quotes", self.quotes),
            ("--no-quotes", self.no_quotes),
            ("--single-quotes", self.single_quotes),
            ("--ragged-rows", self.ragged_rows),
        ])
    }

    /// Returns the name of the first given command-line option that applies only to JSON.
    pub(super) fn json_option(&self) -> Option<&'static str> {
        first_given(&[("--json-rows", self.json_rows.is_some()), ("--json-object", self.json_object.is_some())])
    }

    /// Returns the name of the first given command-line option that does not apply to Parquet.
    pub(super) fn text_option(&self) -> Option<&'static str> {
        let of_format = self.delimited_option().or(self.json_option());
        of_format.or(first_given(&[("--encoding", self.encoding.is_some()), ("--skip", self.skip.is_some())]))
    }

    /// Returns the name of the first given command-line option about how text values are parsed. For a Parquet file, such options apply
    /// only to values in folder names.
    pub(super) fn spelling_option(&self) -> Option<&'static str> {
        first_given(&[
            ("--null", !self.null.is_empty()),
            ("--date-order", self.date_order.is_some()),
            ("--first-year", self.first_year.is_some()),
            ("--decimal-mark", self.decimal_mark.is_some()),
        ])
    }
}

fn first_given(options: &[(&'static str, bool)]) -> Option<&'static str> {
    options.iter().find(|(_, is_given)| *is_given).map(|(name, _)| *name)
}

/// Parses the `COLUMN=TYPE` of `--type`. The type goes into SQL unquoted, so it may contain only a name, one list of numbers, and brackets.
fn column_type(text: &str) -> Result<(String, String)> {
    let (column, sql_type) = text.rsplit_once('=').context("expected COLUMN=TYPE, such as zip=text")?;
    let sql_type = sql_type.trim().to_lowercase();
    let (name, rest) = sql_type.split_once('(').unwrap_or((&sql_type, ")"));
    let are_words = |text: &str| text.chars().all(|c| c.is_alphanumeric() || " _.[]".contains(c));
    let are_numbers = |text: &str| text.chars().all(|c| c.is_ascii_digit() || " ,".contains(c));
    let ends_well = rest.split_once(')').is_some_and(|(numbers, words)| are_numbers(numbers) && are_words(words));
    let mut later_words = sql_type.split([' ', '(', ')', '[', ']']).skip(1).filter(|word| !are_numbers(word));
    let has_no_clause = later_words.all(|word| ["precision", "varying", "with", "without", "time", "zone"].contains(&word));
    ensure!(!name.is_empty() && has_no_clause && are_words(name) && ends_well, "{sql_type:?} is not the name of a type");
    Ok((column.to_string(), sql_type))
}

fn encoding(label: &str) -> Result<Charset> {
    Charset::for_label(label).context("expected a name such as utf-8, utf-16le, windows-1252, cp850, macintosh, gbk or shift_jis")
}

fn separator(text: &str) -> Result<Separator> {
    match text.as_bytes() {
        b"none" => Ok(Separator(None)),
        b"tab" | b"\\t" => Ok(Separator(Some(b'\t'))),
        [b'\\', b'x', b'0'..=b'7', _] => separator(&char::from(u8::from_str_radix(&text[2..], 16)?).to_string()),
        [byte] if !b"\"\r\n".contains(byte) => Ok(Separator(Some(*byte))),
        _ => bail!("expected tab, none, or one ASCII character other than a quote or a line end"),
    }
}
