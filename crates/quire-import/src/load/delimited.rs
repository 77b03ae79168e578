//! Splits CSV and TSV into records.
//!
//! The `csv` crate does not serve here: it accepts an unclosed quote and so swallows rows, and it does not tell `""` from an empty field.

use std::ops::Range;

use anyhow::{Context, Result, ensure};

use super::lines::{Lines, ROW_BYTES_MAX};
use super::value::{COLUMNS_MAX, Cell, excerpt};

#[derive(Clone, Copy)]
pub(super) struct Dialect {
    pub(super) separator: Option<u8>,
    pub(super) has_quotes: bool,
    /// Spaces after a separator are not part of the field.
    pub(super) is_padded: bool,
}

#[derive(Clone, Default)]
pub(super) struct Record {
    /// The line on which the record begins.
    pub(super) line: u64,
    /// The line on which the record ends.
    pub(super) last_line: u64,
    text: String,
    /// Each field's place in `text`, and whether it was quoted.
    fields: Vec<(Range<usize>, bool)>,
}

impl Record {
    pub(super) fn width(&self) -> usize {
        self.fields.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.text.len()
    }

    pub(super) fn is_blank(&self) -> bool {
        self.text.trim_start().is_empty()
    }

    /// The fields without surrounding spaces.
    pub(super) fn trimmed(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|(range, _)| self.text[range.clone()].trim())
    }

    /// One field without surrounding spaces. A field that the record lacks is empty.
    pub(super) fn field(&self, at: usize) -> &str {
        self.fields.get(at).map_or("", |(range, _)| self.text[range.clone()].trim())
    }

    /// Each field as it is, and whether it was quoted.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, bool)> {
        self.fields.iter().map(|(range, is_quoted)| (&self.text[range.clone()], *is_quoted))
    }

    /// The number of fields that are not empty.
    pub(super) fn filled(&self) -> usize {
        self.trimmed().filter(|field| !field.is_empty()).count()
    }

    pub(super) fn has_quotes(&self) -> bool {
        self.fields().any(|(_, is_quoted)| is_quoted)
    }

    /// Whether this is the header again. In files that were joined, each header may have its byte order mark.
    pub(super) fn repeats(&self, header: &Record) -> bool {
        self.trimmed().map(|field| field.trim_start_matches('\u{feff}').trim_matches('"')).eq(header.trimmed())
    }

    /// As in COPY, an empty field is NULL unless it is quoted.
    pub(super) fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        self.fields
            .iter()
            .map(|(range, is_quoted)| if range.is_empty() && !is_quoted { Cell::Null } else { Cell::Field(&self.text[range.clone()]) })
    }

    /// Whether each unquoted field after a separator is empty or begins with a space, and some do begin so.
    pub(super) fn is_padded(&self) -> bool {
        self.paddings().next().is_some() && self.paddings().all(|is_padded| is_padded)
    }

    /// For each unquoted field after a separator that is not empty, whether it begins with a space.
    pub(super) fn paddings(&self) -> impl Iterator<Item = bool> {
        self.fields().skip(1).filter(|(field, is_quoted)| !is_quoted && !field.is_empty()).map(|(field, _)| field.starts_with(' '))
    }

    pub(super) fn excerpt(&self) -> String {
        excerpt(self.trimmed().collect::<Vec<_>>().join(", ").trim_end_matches([',', ' ']))
    }

    /// Replaces this record by the next one. Returns false at the end of the file.
    pub(super) fn read(&mut self, lines: &mut Lines, dialect: Dialect) -> Result<bool> {
        self.text.clear();
        self.fields.clear();
        let Some((line, mut rest)) = lines.next_text()? else { return Ok(false) };
        (self.line, self.last_line) = (line, line);
        let is_padding = |c: char| c == ' ' && dialect.separator != Some(b' ');
        let unclosed = || format!("line {line}: a quote is not closed; if quotes are ordinary characters here, give --no-quotes");
        loop {
            let (start, unpadded) = (self.text.len(), rest.trim_start_matches(is_padding));
            let is_quoted = dialect.has_quotes && unpadded.starts_with('"');
            if is_quoted {
                rest = &unpadded[1..];
                rest = loop {
                    if let Some(after) = self.push_quoted(rest) {
                        break after;
                    }
                    ensure!(self.text.len() <= ROW_BYTES_MAX, unclosed());
                    (self.last_line, rest) = lines.next_text()?.with_context(unclosed)?;
                };
            } else if dialect.is_padded {
                rest = unpadded;
            }
            let end = rest.bytes().position(|byte| Some(byte) == dialect.separator);
            let field = end.map_or_else(|| rest.trim_end_matches(['\r', '\n']), |end| &rest[..end]);
            if is_quoted {
                let advice = "write a quote inside quotes as \"\", or give --no-quotes";
                ensure!(field.trim().is_empty(), "line {line}: {} follows a closing quote; {advice}", excerpt(field));
            } else {
                self.text.push_str(field);
            }
            self.fields.push((start..self.text.len(), is_quoted));
            let Some(end) = end else { return Ok(true) };
            ensure!(self.width() <= COLUMNS_MAX, "line {line} has more than {COLUMNS_MAX} fields, the most that a table can have");
            rest = &rest[end + 1..];
        }
    }

    /// Appends text up to the closing quote. Returns what follows that quote, if this line has it.
    fn push_quoted<'a>(&mut self, mut rest: &'a str) -> Option<&'a str> {
        while let Some((before, after)) = rest.split_once('"') {
            self.text.push_str(before);
            let Some(after) = after.strip_prefix('"') else { return Some(after) };
            self.text.push('"');
            rest = after;
        }
        self.text.push_str(rest);
        None
    }
}
