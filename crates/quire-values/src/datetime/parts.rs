//! The parts of a date's or time's text, by what they look like.

use super::words::word;

/// What a part looks like.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    /// `1999`, `040506.789`
    Number,
    /// `1/8/1999`, `08-jan-99`, `America/New_York`
    Date,
    /// `04:05:06`
    Time,
    /// `-08:00`
    Offset,
    /// `January`, `PST`, `-infinity`
    Word,
}

/// More parts, or bytes in them, than this no date has: Postgres' limits.
const PARTS_MAX: usize = 25;
const BYTES_MAX: usize = 129;

/// The parts, in lower case; other punctuation only separates them. `None` for text with characters that no date has.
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

/// What C takes for white space.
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

    /// Goes on for as long as bytes fit.
    fn run(&mut self, fits: impl Fn(u8) -> bool) {
        while self.next().is_some_and(&fits) {
            self.at += 1;
        }
    }

    /// What begins with a digit.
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
            // A month in words.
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

    /// What begins with a letter.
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

    /// What begins with a sign, and where it begins behind it and blanks.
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
