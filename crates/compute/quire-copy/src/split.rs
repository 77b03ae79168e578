//! Splits lines into fields. The common case, without quotes or backslashes, takes two vectorized searches a line and copies nothing.

use memchr::{memchr, memchr2};

use crate::options::Dialect;

/// One field of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Null,
    /// A field without quotes or escapes, as a range of the line.
    Plain(std::ops::Range<usize>),
    /// A field that is the string of the option DEFAULT, as a range of the line.
    Default(std::ops::Range<usize>),
    /// A field whose quotes or escapes were removed, as a range of the scratch buffer.
    Decoded(std::ops::Range<usize>),
}

impl Field {
    /// Returns the field's value, or `None` for null.
    pub(crate) fn bytes<'a>(&self, line: &'a [u8], scratch: &'a [u8]) -> Option<&'a [u8]> {
        match self {
            Field::Null => None,
            Field::Plain(range) | Field::Default(range) => Some(&line[range.clone()]),
            Field::Decoded(range) => Some(&scratch[range.clone()]),
        }
    }
}

/// Splits a line into fields. Fields with quotes or escapes are decoded into `scratch`.
pub(crate) fn fields(line: &[u8], dialect: &Dialect, out: &mut Vec<Field>, scratch: &mut Vec<u8>) -> Result<(), &'static str> {
    out.clear();
    scratch.clear();
    if dialect.csv { csv_fields(line, dialect, out, scratch) } else { text_fields(line, dialect, out, scratch) }
}

fn plain(line: &[u8], range: std::ops::Range<usize>, dialect: &Dialect) -> Field {
    match &line[range.clone()] {
        field if *field == dialect.null[..] => Field::Null,
        field if dialect.is_default(field) => Field::Default(range),
        _ => Field::Plain(range),
    }
}

fn text_fields(line: &[u8], dialect: &Dialect, out: &mut Vec<Field>, scratch: &mut Vec<u8>) -> Result<(), &'static str> {
    let mut start = 0;
    loop {
        let mut at = start;
        let mut escaped = false;
        let end = loop {
            match memchr2(dialect.delimiter, b'\\', &line[at..]) {
                None => break line.len(),
                Some(found) if line[at + found] == b'\\' => {
                    escaped = true;
                    at = (at + found + 2).min(line.len());
                }
                Some(found) => break at + found,
            }
        };
        if !escaped || line[start..end] == dialect.null[..] || dialect.is_default(&line[start..end]) {
            out.push(plain(line, start..end, dialect));
        } else {
            let from = scratch.len();
            unescape(&line[start..end], scratch);
            out.push(Field::Decoded(from..scratch.len()));
        }
        if end == line.len() {
            return Ok(());
        }
        start = end + 1;
    }
}

/// Decodes the backslash sequences of COPY's text format, and appends the result to `out`.
fn unescape(mut text: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = memchr(b'\\', text) {
        out.extend_from_slice(&text[..at]);
        let Some(&c) = text.get(at + 1) else { return };
        text = &text[at + 2..];
        let digits = |text: &[u8], radix: u32, max: usize| text.iter().take(max).take_while(|b| (**b as char).is_digit(radix)).count();
        match c {
            b'b' => out.push(8),
            b'f' => out.push(12),
            b'n' => out.push(b'\n'),
            b'r' => out.push(b'\r'),
            b't' => out.push(b'\t'),
            b'v' => out.push(11),
            b'x' if digits(text, 16, 2) > 0 => {
                let n = digits(text, 16, 2);
                out.push(text[..n].iter().fold(0u32, |v, b| v * 16 + (*b as char).to_digit(16).unwrap_or(0)) as u8);
                text = &text[n..];
            }
            b'0'..=b'7' => {
                let n = digits(text, 8, 2);
                let first = u32::from(c - b'0');
                out.push(text[..n].iter().fold(first, |v, b| v * 8 + u32::from(b - b'0')) as u8);
                text = &text[n..];
            }
            other => out.push(other),
        }
    }
    out.extend_from_slice(text);
}

fn csv_fields(line: &[u8], dialect: &Dialect, out: &mut Vec<Field>, scratch: &mut Vec<u8>) -> Result<(), &'static str> {
    let mut start = 0;
    loop {
        let end = memchr2(dialect.delimiter, dialect.quote, &line[start..]).map_or(line.len(), |f| start + f);
        if end == line.len() || line[end] == dialect.delimiter {
            out.push(plain(line, start..end, dialect));
            if end == line.len() {
                return Ok(());
            }
            start = end + 1;
            continue;
        }
        match quoted_field(line, start, dialect, out, scratch)? {
            None => return Ok(()),
            Some(next) => start = next,
        }
    }
}

/// Decodes a CSV field that contains a quote. Returns the offset of the next field, or `None` at the end of the line.
fn quoted_field(
    line: &[u8],
    start: usize,
    dialect: &Dialect,
    out: &mut Vec<Field>,
    scratch: &mut Vec<u8>,
) -> Result<Option<usize>, &'static str> {
    let from = scratch.len();
    let mut at = start;
    let mut quoted = false;
    while at < line.len() {
        let byte = line[at];
        if quoted {
            if byte == dialect.escape && line.get(at + 1).is_some_and(|n| *n == dialect.quote || *n == dialect.escape) {
                scratch.push(line[at + 1]);
                at += 2;
            } else if byte == dialect.quote {
                quoted = false;
                at += 1;
            } else {
                let run = memchr2(dialect.quote, dialect.escape, &line[at + 1..]).map_or(line.len(), |f| at + 1 + f);
                scratch.extend_from_slice(&line[at..run]);
                at = run;
            }
        } else if byte == dialect.quote {
            quoted = true;
            at += 1;
        } else if byte == dialect.delimiter {
            out.push(Field::Decoded(from..scratch.len()));
            return Ok(Some(at + 1));
        } else {
            let run = memchr2(dialect.quote, dialect.delimiter, &line[at + 1..]).map_or(line.len(), |f| at + 1 + f);
            scratch.extend_from_slice(&line[at..run]);
            at = run;
        }
    }
    if quoted {
        return Err("unterminated CSV quoted field");
    }
    out.push(Field::Decoded(from..scratch.len()));
    Ok(None)
}
