//! Tells the last lines of a delimited file that are a footer from those that may be a row cut short.

use super::delimited::Record;
use super::numbers::are_digits;
use super::value::{is_missing, is_one_of, is_typed};

/// The maximum number of records in a footer. They are held in memory until the file ends or a row follows.
pub(super) const RECORDS_MAX: usize = 50;
/// The maximum length of a record in a footer.
pub(super) const RECORD_BYTES_MAX: usize = 16 << 10;

/// Words that begin a remark when a colon follows them.
const LABELS: &[&str] = &["source", "sources", "data source", "note", "notes", "footnotes", "completion time", "quelle", "fuente", "fonte"];

/// What the first column of a file's rows looks like. A footer must differ from it.
pub(super) struct FirstColumn {
    is_typed: bool,
    has_remarks: bool,
}

impl FirstColumn {
    pub(super) fn of(rows: &[Record], width: usize) -> FirstColumn {
        let rows = rows.iter().filter(|row| row.width() > 1 && row.width() + 1 >= width && !is_remark_alone(row));
        let values: Vec<&str> = rows.map(|row| row.field(0)).filter(|value| !is_missing(value)).collect();
        FirstColumn {
            is_typed: !values.is_empty() && values.iter().all(|value| is_typed(value)),
            has_remarks: values.iter().any(|value| is_remark(value)),
        }
    }

    /// Whether a record below the last row is beyond doubt no row, nor the start of one.
    pub(super) fn rules_out(&self, record: &Record) -> bool {
        let text = record.field(0);
        let is_word = |word: &&str| word.chars().filter(|c| c.is_alphabetic()).count() > 2;
        let is_prose = !text.starts_with(|c: char| c.is_ascii_digit()) && text.split(' ').filter(is_word).count() > 1;
        is_one_text(record) && (is_remark(text) && !self.has_remarks || is_prose && self.is_typed)
    }
}

/// Whether a record is a single text, in which a separator is only punctuation.
fn is_one_text(record: &Record) -> bool {
    record.filled() == 1 || record.is_padded()
}

/// Whether a record consists of a remark such as `Source: statistics office`.
pub(super) fn is_remark_alone(record: &Record) -> bool {
    is_one_text(record) && is_remark(record.field(0))
}

fn is_remark(text: &str) -> bool {
    let words: Vec<&str> = text.trim_matches(['(', ')', '.']).split(' ').collect();
    let counts_rows = match words[..] {
        [count, "row" | "rows"] => are_digits(count) && text.starts_with('('),
        [count, "row" | "rows" | "row(s)", "affected" | "selected"] => are_digits(count),
        _ => false,
    };
    let has_label = text.split_once(':').is_some_and(|(label, _)| is_one_of(label.trim(), LABELS));
    counts_rows || has_label || text.starts_with("# ") || text.starts_with('©')
}
