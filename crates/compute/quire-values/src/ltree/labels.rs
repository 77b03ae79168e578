//! Parses `ltree` labels, and matches them against the words of a query.

use std::fmt;

use quire_error::{SqlError, sqlstate};

use crate::without_case;

/// PostgreSQL's limit for the number of labels in an `ltree` path.
pub const LABELS_MAX: usize = 65_535;
pub(super) const CHARACTERS_MAX: usize = 255;

/// Returns the labels of an `ltree` path. The empty path has none.
pub fn labels(path: &str) -> impl DoubleEndedIterator<Item = &str> {
    path.split_terminator('.')
}

/// Checks that a text is a valid `ltree`.
pub(crate) fn check_path(text: &str) -> Result<(), SqlError> {
    if text.is_empty() {
        return Ok(());
    }
    check_count(text, "ltree labels")?;
    let mut reader = Reader::new("ltree", text);
    loop {
        reader.label()?;
        if !reader.take('.') {
            return reader.end();
        }
    }
}

/// Fails with 54000 if an `ltree` or `lquery` has too many dot-separated parts.
pub(super) fn check_count(text: &str, what: &str) -> Result<(), SqlError> {
    match text.split('.').count() {
        ..=LABELS_MAX => Ok(()),
        count => Err(SqlError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("number of {what} ({count}) exceeds the maximum allowed ({LABELS_MAX})"),
        )),
    }
}

pub(super) fn is_of_label(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// A parser position in the text of an `ltree`, `lquery` or `ltxtquery`.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    type_name: &'static str,
    text: &'a str,
    pub(super) rest: &'a str,
}

impl<'a> Reader<'a> {
    pub(super) fn new(type_name: &'static str, text: &'a str) -> Reader<'a> {
        Reader { type_name, text, rest: text }
    }

    /// Returns the position of the next character, counted from 1.
    pub(super) fn position(&self) -> usize {
        self.text[..self.text.len() - self.rest.len()].chars().count() + 1
    }

    /// Consumes the next character if it is `wanted`, and returns whether it was.
    pub(super) fn take(&mut self, wanted: char) -> bool {
        self.rest.strip_prefix(wanted).map(|rest| self.rest = rest).is_some()
    }

    pub(super) fn take_while(&mut self, is_wanted: fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|character| !is_wanted(character)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    pub(super) fn label(&mut self) -> Result<&'a str, SqlError> {
        let label = self.take_while(is_of_label);
        match label.chars().count() {
            0 => Err(self.unexpected()),
            1..=CHARACTERS_MAX => Ok(label),
            length => Err(SqlError::new(sqlstate::NAME_TOO_LONG, "label string is too long")
                .with_detail(format!("Label length is {length}, must be at most {CHARACTERS_MAX}, at character {}.", self.position()))),
        }
    }

    /// Parses the modifiers `%`, `@` and `*` that follow a label, and returns the query word.
    pub(super) fn word(&mut self, label: &'a str) -> Word<'a> {
        let modifiers = self.take_while(|character| "%@*".contains(character));
        Word { label, by_parts: modifiers.contains('%'), ignores_case: modifiers.contains('@'), is_prefix: modifiers.contains('*') }
    }

    pub(super) fn end(&self) -> Result<(), SqlError> {
        if self.rest.is_empty() { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(super) fn unexpected(&self) -> SqlError {
        match self.rest {
            "" => SqlError::new(sqlstate::SYNTAX_ERROR, format!("{} syntax error", self.type_name)).with_detail("Unexpected end of input."),
            _ => self.error_here(),
        }
    }

    pub(super) fn error_here(&self) -> SqlError {
        SqlError::new(sqlstate::SYNTAX_ERROR, format!("{} syntax error at character {}", self.type_name, self.position()))
    }
}

/// A label in an `lquery` or `ltxtquery`, with its modifiers.
pub struct Word<'a> {
    label: &'a str,
    /// The `ltree` query modifier `%`: each underscore-separated part of the word must match some part of the label.
    by_parts: bool,
    /// The modifier `@`: the word matches regardless of case.
    ignores_case: bool,
    /// The modifier `*`: the word matches any label that begins with it.
    is_prefix: bool,
}

impl Word<'_> {
    pub(super) fn matches(&self, label: &str) -> bool {
        match self.by_parts {
            true => self.label.split('_').all(|wanted| wanted.is_empty() || label.split('_').any(|part| self.fits(wanted, part))),
            false => self.fits(self.label, label),
        }
    }

    fn fits(&self, wanted: &str, found: &str) -> bool {
        let fits = |wanted: &str, found: &str| if self.is_prefix { found.starts_with(wanted) } else { found == wanted };
        fits(wanted, found) || self.ignores_case && fits(&without_case(wanted), &without_case(found))
    }
}

impl fmt::Display for Word<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [(true, self.label), (self.by_parts, "%"), (self.ignores_case, "@"), (self.is_prefix, "*")];
        parts.into_iter().filter(|(is_there, _)| *is_there).try_for_each(|(_, part)| f.write_str(part))
    }
}
