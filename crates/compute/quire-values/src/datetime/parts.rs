//! Splits the text of a date or time into tokens.

use super::words::word;

/// The kind of a token in a date or time literal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    /// A number, such as `1999` or `040506.789`.
    Number,
    /// A date or a zone name, such as `1/8/1999`, `08-jan-99` or `America/New_York`.
    Date,
    /// A time with colons, such as `04:05:06`.
    Time,
    /// A UTC offset, such as `-08:00`.
    Offset,
    /// A word, such as `January`, `PST` or `-infinity`.
    Word,
}

/// PostgreSQL's limit for the number of tokens in a date or time literal.
const PARTS_MAX: usize = 25;
const BYTES_MAX: usize = 129;

/// Splits a date or time literal into lower-case tokens. Returns `None` for invalid characters or too long a text.
pub(super) fn parts(text: &str) -> Option<Vec<(Kind, String)>> {
    let mut scanner = Scanner { bytes: text.as_bytes(), at: 0 };
    let (mut parts, mut total) = (Vec::with_capacity(6), 0);
    while let Some(byte) = scanner.next() {
        let start = scanner.at;
        let (kind, part) = match byte {
            b'0'..=b'9' => (scanner.number(), text[start..scanner.at].to_ascii_lowercase()),
            b'.' => {
                scanner.at += 1;
                scanner.run(|b| b.is_ascii_digit());
                (Kind::Number, text[start..scanner.at].to_string())
            }
            b'a'..=b'z' | b'A'..=b'Z' => (scanner.word(text), text[start..scanner.at].to_ascii_lowercase()),
            b'+' | b'-' => {
                let (kind, from) = scanner.signed()?;
                (kind, format!("{}{}", char::from(byte), text[from..scanner.at].to_ascii_lowercase()))
            }
            b if b.is_ascii_punctuation() || is_blank(b) => {
                scanner.at += 1;
                continue;
            }
            _ => return None,
        };
        total += part.len() + 1;
        parts.push((kind, part));
        if parts.len() > PARTS_MAX || total > BYTES_MAX {
            return None;
        }
    }
    Some(parts)
}

/// Whether a byte is white space, as C's `isspace` defines it.
fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

struct Scanner<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Scanner<'_> {
    fn next(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    /// Advances over the bytes that satisfy `fits`.
    fn run(&mut self, fits: impl Fn(u8) -> bool) {
        while self.next().is_some_and(&fits) {
            self.at += 1;
        }
    }

    /// Scans a token of a date or time literal that begins with a digit, and returns its kind.
    fn number(&mut self) -> Kind {
        self.run(|b| b.is_ascii_digit());
        let separator = match self.next() {
            Some(b':') => {
                self.run(|b| b.is_ascii_digit() || matches!(b, b':' | b'.'));
                return Kind::Time;
            }
            Some(separator @ (b'-' | b'/' | b'.')) => separator,
            _ => return Kind::Number,
        };
        self.at += 1;
        if !self.next().is_some_and(|b| b.is_ascii_digit()) {
            // The month is a name.
            self.run(|b| b.is_ascii_alphanumeric() || b == separator);
            return Kind::Date;
        }
        self.run(|b| b.is_ascii_digit());
        // Three numbers between the same separators are a date; two with a point between them are a number.
        if self.next() == Some(separator) {
            self.run(|b| b.is_ascii_digit() || b == separator);
            return Kind::Date;
        }
        if separator == b'.' { Kind::Number } else { Kind::Date }
    }

    /// Scans a token of a date or time literal that begins with a letter, and returns its kind.
    fn word(&mut self, text: &str) -> Kind {
        let start = self.at;
        self.run(|b| b.is_ascii_alphabetic());
        // A date that begins with its month, or the name of a zone.
        let goes_on = match self.next() {
            Some(b'-' | b'/' | b'.') => true,
            Some(b'+' | b'0'..=b'9') => word(&text[start..self.at].to_ascii_lowercase()).is_none(),
            _ => false,
        };
        if goes_on {
            self.run(|b| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'-' | b'/' | b'_' | b'.' | b':'));
            return Kind::Date;
        }
        Kind::Word
    }

    /// Scans a token of a date or time literal that begins with a sign. Returns its kind, and its offset after the sign and any blanks.
    fn signed(&mut self) -> Option<(Kind, usize)> {
        self.at += 1;
        self.run(is_blank);
        let from = self.at;
        match self.next()? {
            b'0'..=b'9' => {
                self.run(|b| b.is_ascii_digit() || matches!(b, b':' | b'.' | b'-'));
                Some((Kind::Offset, from))
            }
            b'a'..=b'z' | b'A'..=b'Z' => {
                self.run(|b| b.is_ascii_alphabetic());
                Some((Kind::Word, from))
            }
            _ => None,
        }
    }
}
