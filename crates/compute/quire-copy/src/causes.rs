//! Hints for COPY errors: guesses from the data why a file cannot be read.

use quire_error::sqlstate;
use quire_types::ColumnDef;
use quire_values::ValueError;

use crate::options::Dialect;
use crate::split::{Field, fields};

/// How many lines of COPY data are searched for a misplaced header line, to give a hint after an error. An error at a later line number
/// than this gets no such search.
pub(crate) const TITLE_LINES_MAX: u64 = 20;
/// The most bytes after a failed line of COPY data that are examined to find a hint for the error.
const AHEAD_BYTES_MAX: usize = 64 << 10;
/// Common field separators, each with its spelling in the DELIMITER option.
const SEPARATORS: [(u8, &str); 4] = [(b',', "','"), (b';', "';'"), (b'\t', "E'\\t'"), (b'|', "'|'")];

/// The context from which a hint is derived when a line of COPY data fails.
pub(crate) struct HintContext<'a> {
    pub(crate) columns: &'a [ColumnDef],
    pub(crate) dialect: &'a Dialect,
    /// The fields of the header line that HEADER skipped.
    pub(crate) names: Option<&'a [String]>,
    /// The number of the line of COPY data that failed.
    pub(crate) line: u64,
}

/// Returns the trimmed fields of a line, for comparison with column names.
pub(crate) fn names(line: &[u8], fields: &[Field], scratch: &[u8]) -> Vec<String> {
    fields.iter().map(|field| String::from_utf8_lossy(field.bytes(line, scratch).unwrap_or_default()).trim().to_string()).collect()
}

/// Whether a line looks like UTF-16: more than a third of its bytes are zero.
pub(crate) fn is_utf16(line: &[u8]) -> bool {
    line.iter().filter(|byte| **byte == 0).count() * 3 > line.len()
}

impl HintContext<'_> {
    /// Whether `names` are the names of the copied columns, in their order.
    pub(crate) fn are_columns(&self, names: &[String]) -> bool {
        names.len() == self.columns.len() && names.iter().zip(self.columns).all(|(name, column)| name.eq_ignore_ascii_case(&column.name))
    }

    /// Whether enough COPY data after a failed line has arrived to derive a hint for the error.
    pub(crate) fn are_enough(data: &[u8]) -> bool {
        data.len() >= AHEAD_BYTES_MAX || data.iter().filter(|byte| matches!(byte, b'\n' | b'\r')).count() as u64 > 2 * TITLE_LINES_MAX
    }

    /// Returns a hint at what may have caused an error in the line at the front of `data`.
    pub(crate) fn hint(&self, error: &ValueError, line: &[u8], data: &[u8]) -> Option<String> {
        if error.code == sqlstate::CHARACTER_NOT_IN_REPERTOIRE {
            // An escape may have made it, too.
            let is_other = std::str::from_utf8(line).is_err();
            return is_other.then(|| "If it is written in another encoding, name that, as in ENCODING 'WIN1252'.".into());
        }
        if let Some(ahead) = self.lines_to_names(data) {
            let found = self.line + ahead;
            return Some(match (found, self.names) {
                (1, _) => "The first line has the names of the columns: HEADER skips it.".into(),
                (_, Some(_)) => {
                    format!("Line {found} has the names of the columns, and HEADER skips the first line only: remove the lines above it.")
                }
                (_, None) => format!("Line {found} has the names of the columns: remove the lines above it, and say HEADER."),
            });
        }
        if line.iter().all(u8::is_ascii_whitespace) {
            return Some(format!("Line {} is blank: remove it.", self.line));
        }
        if line.starts_with(b"{\"") && line.ends_with(b"}") && self.line == 1 {
            return Some("If each line is a JSON object, say (FORMAT json).".into());
        }
        self.other_separator(line).or_else(|| self.other_columns())
    }

    /// Looks for a header line with the table's column names near the start of COPY data, for an error's hint. Returns how many lines ahead
    /// in `data` it is.
    fn lines_to_names(&self, data: &[u8]) -> Option<u64> {
        if self.line > TITLE_LINES_MAX {
            return None;
        }
        let (mut out, mut scratch) = (vec![], vec![]);
        let end = if data.contains(&b'\n') { b'\n' } else { b'\r' };
        let lines = data.split(|byte| *byte == end).map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        let mut ahead = lines.take(TITLE_LINES_MAX as usize).enumerate();
        let found = ahead
            .find(|(_, line)| fields(line, self.dialect, &mut out, &mut scratch).is_ok() && self.are_columns(&names(line, &out, &scratch)));
        found.map(|(ahead, _)| ahead as u64)
    }

    /// Returns a hint if a line lacks the delimiter but seems to use another separator.
    fn other_separator(&self, line: &[u8]) -> Option<String> {
        let count = |separator: u8| line.iter().filter(|byte| **byte == separator).count();
        if self.columns.len() < 2 || count(self.dialect.delimiter) > 0 {
            return None;
        }
        let (separator, name) = SEPARATORS.iter().find(|(separator, _)| count(*separator) + 1 >= self.columns.len())?;
        let shown = if *separator == b'\t' { "tabs".to_string() } else { format!("\"{}\"", char::from(*separator)) };
        Some(format!("The line seems to be separated by {shown}: say DELIMITER {name}."))
    }

    /// Returns a hint if the header line names other columns, or the same columns in another order.
    fn other_columns(&self) -> Option<String> {
        let names = self.names?;
        let is_column = |name: &&String| self.columns.iter().any(|column| name.eq_ignore_ascii_case(&column.name));
        let stands_elsewhere = |(name, column): (&String, &ColumnDef)| is_column(&name) && !name.eq_ignore_ascii_case(&column.name);
        let are_others = names.len() != self.columns.len() || names.iter().zip(self.columns).any(stands_elsewhere);
        match names.iter().find(|name| !is_column(name)) {
            _ if !are_others || !names.iter().any(|name| is_column(&name)) => None,
            Some(other) => Some(format!("The first line names a column \"{other}\", which COPY does not expect.")),
            None => {
                Some(format!("The first line names the columns in this order: ({}). Put them so after the table's name.", names.join(", ")))
            }
        }
    }
}
