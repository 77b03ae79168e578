//! Splits CSV and TSV into records.
//!
//! The `csv` crate does not serve here: it accepts an unclosed quote and so swallows rows, and it does not tell `""` from an empty field.

use std::ops::Range;

use anyhow::{Context, Result, ensure};

use super::args::{Escape, LoadArgs};
use super::lines::{Lines, ROW_BYTES_MAX};
use super::value::{COLUMNS_MAX, Cell, excerpt};

#[derive(Clone, Copy)]
pub(super) struct Dialect {
    pub(super) separator: Option<u8>,
    /// The character that encloses fields, if any does.
    pub(super) quote: Option<char>,
    pub(super) escape: Escape,
    /// Whether spaces after a separator are padding rather than part of the field.
    pub(super) is_padded: bool,
}

impl Dialect {
    /// Returns the characters that a backslash escapes, if it is the escape.
    fn escaped_characters(self) -> &'static str {
        if self.escape == Escape::Backslash && self.quote == Some('"') { "\"\\" } else { "\"'\\" }
    }
}

/// Returns the character that encloses fields according to the command line.
pub(super) fn given_quote(args: &LoadArgs) -> Option<char> {
    (!args.no_quotes).then_some(if args.single_quotes { '\'' } else { '"' })
}

#[derive(Clone, Default)]
pub(super) struct Record {
    /// The line on which the record begins.
    pub(super) line: u64,
    /// The line on which the record ends.
    pub(super) last_line: u64,
    /// The record as the file has it, with its line ends.
    pub(super) raw: String,
    text: String,
    /// Each field's byte range in `text`, and whether the field was quoted.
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

    /// Returns the record's fields without surrounding spaces.
    pub(super) fn trimmed(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|(range, _)| self.text[range.clone()].trim())
    }

    /// Returns the field at an index without surrounding spaces, or an empty string if the record has no such field.
    pub(super) fn field(&self, at: usize) -> &str {
        self.fields.get(at).map_or("", |(range, _)| self.text[range.clone()].trim())
    }

    /// Returns each field's untrimmed text, and whether the field was quoted.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, bool)> {
        self.fields.iter().map(|(range, is_quoted)| (&self.text[range.clone()], *is_quoted))
    }

    /// Returns the number of non-empty fields.
    pub(super) fn filled(&self) -> usize {
        self.trimmed().filter(|field| !field.is_empty()).count()
    }

    /// Returns the number of fields up to the last one that is not empty.
    pub(super) fn filled_width(&self) -> usize {
        (0..self.width()).rfind(|at| !self.field(*at).is_empty()).map_or(0, |at| at + 1)
    }

    /// Removes last fields, or adds empty ones.
    pub(super) fn resize(&mut self, width: usize) {
        self.fields.resize(width, Default::default());
    }

    pub(super) fn has_quotes(&self) -> bool {
        self.fields().any(|(_, is_quoted)| is_quoted)
    }

    /// Whether this record repeats the header. Ignores byte order marks, which each header may have in concatenated files.
    pub(super) fn repeats(&self, header: &Record) -> bool {
        self.trimmed().map(|field| field.trim_start_matches('\u{feff}').trim_matches('"')).eq(header.trimmed())
    }

    /// Returns the record's fields as cells. As in COPY, an empty field is NULL unless it is quoted.
    pub(super) fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        self.fields
            .iter()
            .map(|(range, is_quoted)| if range.is_empty() && !is_quoted { Cell::Null } else { Cell::Field(&self.text[range.clone()]) })
    }

    /// Whether the record has spaces after its separators: all non-empty unquoted fields after the first begin with a space, and there is
    /// at least one.
    pub(super) fn is_padded(&self) -> bool {
        self.paddings().next().is_some() && self.paddings().all(|is_padded| is_padded)
    }

    /// Returns, for each non-empty unquoted field after the first, whether the field begins with a space.
    pub(super) fn paddings(&self) -> impl Iterator<Item = bool> {
        self.fields().skip(1).filter(|(field, is_quoted)| !is_quoted && !field.is_empty()).map(|(field, _)| field.starts_with(' '))
    }

    pub(super) fn excerpt(&self) -> String {
        excerpt(self.trimmed().collect::<Vec<_>>().join(", ").trim_end_matches([',', ' ']))
    }

    /// Reads the next record of the file into `self`. Returns false at the end of the file.
    pub(super) fn read(&mut self, lines: &mut Lines, dialect: Dialect) -> Result<bool> {
        self.raw.clear();
        self.text.clear();
        self.fields.clear();
        let Some((line, mut rest)) = lines.next_text()? else { return Ok(false) };
        (self.line, self.last_line) = (line, line);
        self.raw.push_str(rest);
        let is_padding = |c: char| c == ' ' && dialect.separator != Some(b' ');
        let unclosed = || format!("line {line}: a quote is not closed; if quotes are ordinary characters here, give --no-quotes");
        loop {
            let (start, unpadded) = (self.text.len(), rest.trim_start_matches(is_padding));
            let quote = dialect.quote.filter(|quote| unpadded.starts_with(*quote));
            let is_quoted = quote.is_some();
            if let Some(quote) = quote {
                rest = &unpadded[1..];
                rest = loop {
                    if let Some(after) = self.push_quoted(rest, quote, dialect) {
                        break after;
                    }
                    ensure!(self.text.len() <= ROW_BYTES_MAX, unclosed());
                    (self.last_line, rest) = lines.next_text()?.with_context(unclosed)?;
                    self.raw.push_str(rest);
                };
            } else if dialect.is_padded {
                rest = unpadded;
            }
            let end = rest.bytes().position(|byte| Some(byte) == dialect.separator);
            let field = end.map_or_else(|| rest.trim_end_matches(['\r', '\n']), |end| &rest[..end]);
            if is_quoted {
                let advice = "write a quote inside quotes as \"\", or give --separator, --escape or --no-quotes";
                ensure!(field.trim().is_empty(), "line {line}: {} follows a closing quote; {advice}", excerpt(field));
            } else if dialect.escape == Escape::Everywhere {
                self.push_unescaped(field, dialect);
            } else {
                self.text.push_str(field);
            }
            self.fields.push((start..self.text.len(), is_quoted));
            let Some(end) = end else { return Ok(true) };
            ensure!(self.width() <= COLUMNS_MAX, "line {line} has more than {COLUMNS_MAX} fields, the most that a table can have");
            rest = &rest[end + 1..];
        }
    }

    /// Appends a quoted field's text up to the closing quote. Returns the rest of the line after the quote, or `None` if the field
    /// continues on the next line.
    fn push_quoted<'a>(&mut self, mut rest: &'a str, quote: char, dialect: Dialect) -> Option<&'a str> {
        while dialect.escape != Escape::Quote
            && let Some(at) = rest.find([quote, '\\'])
        {
            self.text.push_str(&rest[..at]);
            if rest[at..].starts_with(quote) {
                return Some(&rest[at + 1..]);
            }
            rest = self.push_escaped(&rest[at + 1..], dialect);
        }
        while let Some((before, after)) = rest.split_once(quote) {
            self.text.push_str(before);
            let Some(after) = after.strip_prefix(quote) else { return Some(after) };
            self.text.push(quote);
            rest = after;
        }
        self.text.push_str(rest);
        None
    }

    /// Appends the text of a field without quotes, in which backslashes are escapes.
    fn push_unescaped(&mut self, mut rest: &str, dialect: Dialect) {
        while let Some((before, after)) = rest.split_once('\\') {
            self.text.push_str(before);
            rest = self.push_escaped(after, dialect);
        }
        self.text.push_str(rest);
    }

    /// Appends the character that follows a backslash, or the backslash itself if it escapes nothing. Returns the remaining text.
    fn push_escaped<'a>(&mut self, after: &'a str, dialect: Dialect) -> &'a str {
        let escaped = after.chars().next().filter(|next| dialect.escaped_characters().contains(*next));
        self.text.push(escaped.unwrap_or('\\'));
        &after[usize::from(escaped.is_some())..]
    }
}
