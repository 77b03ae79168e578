//! Labels: how they are read, and which of them a word of a query matches.

use std::fmt;

use quire_error::{SqlError, sqlstate};

use crate::without_case;

/// PostgreSQL's limits: labels in a path, and characters in a label.
pub const LABELS_MAX: usize = 65_535;
pub(super) const CHARACTERS_MAX: usize = 255;

/// The labels of a path. The empty path has none.
pub fn labels(path: &str) -> impl DoubleEndedIterator<Item = &str> {
    path.split_terminator('.')
}

/// Refuses a text that is no `ltree`.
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

/// 54000 for a text with too many parts between dots.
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

/// A place in the text of a value.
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

    /// The number of the next character, from 1.
    pub(super) fn position(&self) -> usize {
        self.text[..self.text.len() - self.rest.len()].chars().count() + 1
    }

    /// Goes past the next character if it is this one.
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

    /// The word of a label that has just been read, and of the modifiers that follow.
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

/// A label in a query, with its modifiers.
pub struct Word<'a> {
    label: &'a str,
    /// `%`: each of its parts between underscores must be among a label's.
    by_parts: bool,
    /// `@`
    ignores_case: bool,
    /// `*`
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
