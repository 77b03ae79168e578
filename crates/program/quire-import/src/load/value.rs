//! The rows and cells that the text file readers produce, and the classification of a single value.

use super::dates::{self, DateOrder, Timestamp};
use super::numbers::{DecimalMark, Number};

/// The server's limit on the number of columns in a table.
pub(super) const COLUMNS_MAX: usize = 1600;
/// The maximum length of a value quoted in a message, so that the message fits a line or two.
const EXCERPT_CHARS_MAX: usize = 60;

/// Receives a bad row's line, its text and the error. Without `--rejects` it returns that error.
pub(super) type Reject<'a> = dyn FnMut(u64, &str, anyhow::Error) -> anyhow::Result<()> + 'a;

pub(super) struct Row<'a> {
    pub(super) line: u64,
    /// The column name of each cell. A position has the same name in all rows of a file, but rows may differ in length.
    pub(super) names: &'a [String],
    pub(super) cells: Vec<Cell<'a>>,
}

#[derive(Clone)]
pub(super) enum Cell<'a> {
    Null,
    /// A field of a delimited file.
    Field(&'a str),
    JsonString(String),
    /// A JSON number, boolean, array or object, as it is written; or a number or a time from Parquet or a workbook.
    Json(&'a str),
}

impl Cell<'_> {
    pub(super) fn text(&self) -> &str {
        match self {
            Cell::Null => "",
            Cell::Field(text) | Cell::Json(text) => text,
            Cell::JsonString(text) => text,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    Text,
    Boolean,
    Number,
    /// A date, with or without a time of day.
    Date,
    Time,
    Uuid,
    /// An array or object in JSON Lines.
    Nested,
}

impl Class {
    /// Classifies a text value, trying every decimal mark and date order.
    pub(super) fn of(text: &str) -> Class {
        if DecimalMark::ALL.iter().any(|mark| Number::parse(text, *mark).is_some()) {
            Class::Number
        } else if Timestamp::parse(text).is_some_and(|timestamp| DateOrder::ALL.iter().any(|order| timestamp.date(*order).is_some())) {
            Class::Date
        } else {
            Class::of_other(text)
        }
    }

    /// Classifies a text value that is known to be neither a number nor a date.
    pub(super) fn of_other(text: &str) -> Class {
        if dates::time(text).is_some() {
            Class::Time
        } else if is_one_of(text, &["true", "false"]) {
            Class::Boolean
        } else if text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit()) && text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) {
            Class::Uuid
        } else {
            Class::Text
        }
    }
}

pub(super) fn is_typed(text: &str) -> bool {
    Class::of(text) != Class::Text
}

/// Whether a text means NULL in a column of numbers, dates, times, booleans or UUIDs.
pub(super) fn is_missing(text: &str) -> bool {
    is_one_of(text, &["", "null", "\\N", "na", "n/a", "#n/a", "none", "-"])
}

pub(super) fn is_one_of(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Returns the start of a text for a message, quoted, with control characters escaped.
pub(super) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}
