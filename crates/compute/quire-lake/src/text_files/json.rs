//! Cuts a JSON file into its objects. They follow each other, as in JSON Lines, or are the elements of one array.

use quire_error::SqlError;
use quire_types::SqlType;
use quire_values::normalize_text;

use crate::errors::damaged;
use crate::text_files::csv::OTHER_ENCODING;

/// The longest object. Each file that is being read holds one, and a longer one is most likely a brace that is never closed.
const OBJECT_BYTES_MAX: usize = 64 << 20;

/// A valid JSON object.
pub(super) struct Object<'a> {
    pub(super) text: &'a str,
    /// The number of the line on which it begins.
    pub(super) line: u64,
}

/// What may come next between objects.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Expected {
    #[default]
    ObjectOrArray,
    Object,
    ElementOrEnd,
    Element,
    CommaOrEnd,
    Nothing,
}

/// An object whose end has not been found.
struct OpenObject {
    start: usize,
    line: u64,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

#[derive(Default)]
pub(super) struct JsonFile {
    path: String,
    text: Vec<u8>,
    /// How many bytes of `text` have been searched.
    searched: usize,
    line_breaks: u64,
    expected: Expected,
    open: Option<OpenObject>,
    is_complete: bool,
}

impl JsonFile {
    pub(super) fn new(path: &str) -> JsonFile {
        JsonFile { path: path.into(), ..JsonFile::default() }
    }

    /// Adds the next piece of UTF-8. `is_complete` says that it is the last.
    pub(super) fn push(&mut self, text: &[u8], is_complete: bool) {
        let used = self.open.as_mut().map_or(self.searched, |open| std::mem::take(&mut open.start));
        self.text.drain(..used);
        self.searched -= used;
        self.text.extend_from_slice(text);
        self.is_complete = is_complete;
    }

    /// Returns the next object, or `None` if the pieces so far have no more.
    pub(super) fn next_object(&mut self) -> Result<Option<Object<'_>>, SqlError> {
        let mut open = match self.open.take() {
            Some(open) => open,
            None if self.skip_to_object()? => {
                OpenObject { start: self.searched, line: self.line_breaks + 1, depth: 0, is_in_string: false, is_escaped: false }
            }
            None => return Ok(None),
        };
        let line = open.line;
        if !self.skip_object(&mut open) {
            if self.is_complete {
                return Err(self.error(line, "the object that begins here does not end"));
            }
            if self.searched - open.start > OBJECT_BYTES_MAX {
                return Err(self.error(line, &format!("the object that begins here is longer than {OBJECT_BYTES_MAX} bytes")));
            }
            self.open = Some(open);
            return Ok(None);
        }
        let Ok(text) = std::str::from_utf8(&self.text[open.start..self.searched]) else {
            return Err(self.error(line, "invalid byte sequence for encoding \"UTF8\"").with_hint(OTHER_ENCODING));
        };
        if let Err(invalid) = normalize_text(SqlType::Json, text) {
            let mut error = self.error(line, &invalid.message);
            error.detail = invalid.detail;
            return Err(error);
        }
        Ok(Some(Object { text, line }))
    }

    /// Advances to the opening brace of the next object. Returns whether the text has one.
    fn skip_to_object(&mut self) -> Result<bool, SqlError> {
        while let Some(byte) = self.text.get(self.searched).copied() {
            self.expected = match (byte, self.expected) {
                (b' ' | b'\t' | b'\r' | b'\n', expected) => expected,
                (b'{', Expected::ObjectOrArray | Expected::Object) => Expected::Object,
                (b'{', Expected::ElementOrEnd | Expected::Element) => Expected::CommaOrEnd,
                (b'[', Expected::ObjectOrArray) => Expected::ElementOrEnd,
                (b',', Expected::CommaOrEnd) => Expected::Element,
                (b']', Expected::ElementOrEnd | Expected::CommaOrEnd) => Expected::Nothing,
                (_, expected) => {
                    let reason = match expected {
                        Expected::CommaOrEnd => "expected \",\" or \"]\"",
                        Expected::Nothing => "text follows the end of the array",
                        _ => "expected a JSON object",
                    };
                    return Err(self.error(self.line_breaks + 1, reason).with_hint("A file has JSON Lines, or one array of objects."));
                }
            };
            if byte == b'{' {
                return Ok(true);
            }
            self.line_breaks += u64::from(byte == b'\n');
            self.searched += 1;
        }
        if self.is_complete && matches!(self.expected, Expected::ElementOrEnd | Expected::Element | Expected::CommaOrEnd) {
            return Err(self.error(self.line_breaks + 1, "the array does not end"));
        }
        Ok(false)
    }

    /// Advances past the end of an object. Returns whether the text has that end.
    fn skip_object(&mut self, open: &mut OpenObject) -> bool {
        for byte in &self.text[self.searched..] {
            self.searched += 1;
            match byte {
                // No string has a line break, so the object is invalid whatever follows.
                b'\n' if open.is_in_string => return true,
                b'\n' => self.line_breaks += 1,
                _ if open.is_escaped => open.is_escaped = false,
                b'"' => open.is_in_string = !open.is_in_string,
                _ if open.is_in_string => open.is_escaped = *byte == b'\\',
                b'{' => open.depth += 1,
                b'}' if open.depth == 1 => return true,
                b'}' => open.depth -= 1,
                _ => {}
            }
        }
        false
    }

    fn error(&self, line: u64, reason: &str) -> SqlError {
        damaged(&self.path, format!("line {line}: {reason}"))
    }
}
