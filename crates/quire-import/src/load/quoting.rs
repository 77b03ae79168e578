//! Detects when it is ambiguous whether the double quotes in a delimited file enclose fields or are ordinary characters.

use anyhow::{Result, bail, ensure};

use super::delimited::Record;
use super::value::is_typed;

const ADVICE: &str = "give --quotes if quotes enclose fields, or --no-quotes if they are ordinary characters";

/// The evidence from one file's records on whether its double quotes enclose fields.
pub(super) struct Quoting {
    separator: Option<char>,
    /// Whether quotes certainly enclose fields: the header is quoted, or some field could not be written without its quotes.
    is_proven: bool,
    /// The number of the first line of a delimited file that has a quoted field.
    enclosing: Option<u64>,
    /// The first line with a quote inside an unquoted field, which a program that quotes fields does not write.
    bare: Option<u64>,
}

impl Quoting {
    pub(super) fn new(separator: Option<u8>, header: &Record) -> Quoting {
        Quoting { separator: separator.map(char::from), is_proven: header.has_quotes(), enclosing: None, bare: None }
    }

    pub(super) fn observe(&mut self, record: &Record) -> Result<()> {
        let (first, last) = (record.line, record.last_line);
        ensure!(first == last || !self.encloses_rows(record), "lines {first} to {last} could be one row or several: {ADVICE}");
        if self.is_proven {
            return Ok(());
        }
        for (field, is_quoted) in record.fields() {
            if is_quoted {
                self.enclosing.get_or_insert(first);
                self.is_proven |= field.contains(|c: char| matches!(c, '"' | '\r' | '\n') || Some(c) == self.separator);
            } else if self.bare.is_none() && field.contains('"') {
                self.bare = Some(first);
            }
        }
        Ok(())
    }

    /// Whether a multi-line record could also be several rows: each of its lines has the full number of fields, with non-text values in the
    /// same columns.
    fn encloses_rows(&self, record: &Record) -> bool {
        let Some(separator) = self.separator else { return false };
        let text = record.fields().map(|(field, _)| field).collect::<Vec<_>>().join(separator.to_string().as_str());
        let mut lines = text.split(['\r', '\n']).filter(|line| !line.is_empty());
        let types = |line: &str| line.split(separator).map(|field| is_typed(field.trim())).collect::<Vec<_>>();
        if lines.clone().count() < 2 || lines.clone().any(|line| line.split(separator).count() != record.width()) {
            return false;
        }
        lines.next().map(types).is_some_and(|first| first.contains(&true) && lines.all(|line| types(line) == first))
    }

    /// Fails, at the end of the file, if the evidence on whether quotes enclose fields is contradictory.
    pub(super) fn finish(&self) -> Result<()> {
        if let (false, Some(enclosing), Some(bare)) = (self.is_proven, self.enclosing, self.bare) {
            bail!("line {enclosing} has a field in quotes, but line {bare} has a quote as an ordinary character: {ADVICE}");
        }
        Ok(())
    }
}
