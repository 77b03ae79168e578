//! Finds the ends of lines in COPY data. As in PostgreSQL, the first line's ending applies to all: data that mixes newlines and carriage
//! returns is rejected.

use memchr::{memchr, memchr_iter, memchr2, memchr3};
use quire_error::sqlstate;
use quire_values::ValueError;

use crate::options::Dialect;

/// A style of line ending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Newline,
    Return,
    ReturnNewline,
}

/// The extent of the line at the front of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    /// The line's length in bytes, without its ending.
    pub(crate) length: usize,
    /// The offset of the next line: this line's length with its ending.
    pub(crate) next: usize,
    /// Whether the marker `\.` has ended this line and the data.
    pub(crate) is_last: bool,
}

/// Finds the lines of text or CSV data that arrives in pieces.
pub(crate) struct LineReader {
    csv: bool,
    quote: u8,
    escape: u8,
    /// The style of line ending, or `None` until the first line has ended.
    end: Option<End>,
    /// The number of lines begun so far, including line breaks within quotes.
    number: u64,
    /// For an incomplete line: how many bytes were already scanned, and whether they end within quotes. `None` between lines.
    begun: Option<(usize, bool)>,
}

impl LineReader {
    pub(crate) fn new(dialect: &Dialect) -> LineReader {
        LineReader { csv: dialect.csv, quote: dialect.quote, escape: dialect.escape, end: None, number: 0, begun: None }
    }

    /// Returns the number of the last line begun, counting from 1.
    pub(crate) fn number(&self) -> u64 {
        self.number.max(1)
    }

    /// Returns the bytes that end each line; `None` before the first line has ended, and in the middle of a line.
    pub(crate) fn line_end(&self) -> Option<&'static [u8]> {
        Some(match self.end.filter(|_| self.begun.is_none())? {
            End::Newline => b"\n".as_slice(),
            End::Return => b"\r".as_slice(),
            End::ReturnNewline => b"\r\n".as_slice(),
        })
    }

    /// Advances the line number over lines of COPY data that were parsed together, without this reader.
    pub(crate) fn skip(&mut self, lines: usize) {
        self.number += lines as u64;
    }

    /// Finds the line at the front of `data`. Returns `None` if more data is needed; the next call must then pass the same bytes and more.
    /// `is_complete` says that no more will come.
    pub(crate) fn next(&mut self, data: &[u8], is_complete: bool) -> Result<Option<Line>, ValueError> {
        let (mut at, mut quoted) = self.begun.take().unwrap_or_else(|| {
            self.number += 1;
            (0, false)
        });
        let special = if self.csv { self.quote } else { b'\\' };
        if self.csv && at == 0 && !quoted && data.starts_with(b"\\") {
            match self.ends_data(data, 0, is_complete)? {
                Some(true) => return Ok(Some(Line { length: 0, next: data.len(), is_last: true })),
                Some(false) => {}
                None => return Ok(self.wait(0, false)),
            }
        }
        while at < data.len() {
            if quoted {
                match self.quoted_end(data, at) {
                    Ok(end) => (at, quoted) = (end, false),
                    Err(_) if is_complete => break,
                    Err(seen) => return Ok(self.wait(seen, true)),
                }
                continue;
            }
            let Some(found) = memchr3(b'\r', b'\n', special, &data[at..]) else {
                at = data.len();
                break;
            };
            at += found;
            let next = data.get(at + 1).copied();
            match data[at] {
                b'\n' => match self.end {
                    None | Some(End::Newline) => return Ok(Some(self.ended(End::Newline, at, 1))),
                    Some(End::Return | End::ReturnNewline) => return Err(self.misplaced("newline", "\\n")),
                },
                b'\r' => match (self.end, next) {
                    (None | Some(End::ReturnNewline), Some(b'\n')) => return Ok(Some(self.ended(End::ReturnNewline, at, 2))),
                    (None | Some(End::ReturnNewline), None) if !is_complete => return Ok(self.wait(at, false)),
                    (None | Some(End::Return), _) => return Ok(Some(self.ended(End::Return, at, 1))),
                    (Some(End::Newline | End::ReturnNewline), _) => return Err(self.misplaced("carriage return", "\\r")),
                },
                _ if self.csv => (at, quoted) = (at + 1, true),
                // A backslash: whatever follows it, a newline included, belongs to the field.
                _ => match next {
                    None if is_complete => break,
                    None => return Ok(self.wait(at, false)),
                    Some(b'.') => match self.ends_data(data, at, is_complete)? {
                        Some(_) => return Ok(Some(Line { length: at, next: data.len(), is_last: true })),
                        None => return Ok(self.wait(at, false)),
                    },
                    Some(_) => at += 2,
                },
            }
        }
        if is_complete && !data.is_empty() {
            return Ok(Some(Line { length: data.len(), next: data.len(), is_last: false }));
        }
        Ok(self.wait(at, quoted))
    }

    fn wait(&mut self, at: usize, quoted: bool) -> Option<Line> {
        self.begun = Some((at, quoted));
        None
    }

    fn ended(&mut self, end: End, length: usize, bytes: usize) -> Line {
        self.end = Some(end);
        Line { length, next: length + bytes, is_last: false }
    }

    /// Returns the offset after the quote that closes the quoted part at `at`. If that has not arrived, returns as an error the offset at
    /// which to resume.
    fn quoted_end(&mut self, data: &[u8], mut at: usize) -> Result<usize, usize> {
        let from = at;
        let end = loop {
            let found = match self.escape == self.quote {
                true => memchr(self.quote, &data[at..]),
                false => memchr2(self.quote, self.escape, &data[at..]),
            };
            let Some(found) = found else { break Err(data.len()) };
            at += found + 1;
            if self.escape == self.quote || data[at - 1] == self.quote {
                break Ok(at);
            }
            match data.get(at) {
                Some(next) if *next == self.quote || *next == self.escape => at += 1,
                Some(_) => {}
                // The next byte decides whether this is an escape.
                None => break Err(at - 1),
            }
        };
        // As PostgreSQL counts lines, in which carriage returns end none where newlines do.
        let counted = if self.end == Some(End::Newline) { b'\n' } else { b'\r' };
        let (Ok(seen) | Err(seen)) = end;
        self.number += memchr_iter(counted, &data[from..seen]).count() as u64;
        end
    }

    /// Whether the backslash at a position begins the `\.` that ends the data; `None` when more data is needed.
    fn ends_data(&self, data: &[u8], at: usize, is_complete: bool) -> Result<Option<bool>, ValueError> {
        let other_style =
            || Err(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, "end-of-copy marker does not match previous newline style"));
        // A CSV line may begin like that.
        let no_marker =
            || if self.csv { Ok(Some(false)) } else { Err(ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, "end-of-copy marker corrupt")) };
        let byte = |ahead: usize| data.get(at + ahead).copied();
        if !is_complete && byte(1).is_none() {
            return Ok(None);
        }
        if byte(1) != Some(b'.') {
            return Ok(Some(false));
        }
        match (self.end, byte(2), byte(3)) {
            (_, None, _) | (Some(End::ReturnNewline), Some(b'\r'), None) if !is_complete => Ok(None),
            (Some(End::ReturnNewline), Some(b'\r'), Some(b'\n')) => Ok(Some(true)),
            (Some(End::ReturnNewline), Some(b'\r'), Some(b'\r')) => other_style(),
            (Some(End::ReturnNewline), Some(b'\n'), _) if !self.csv => other_style(),
            (Some(End::ReturnNewline), _, _) => no_marker(),
            (None, Some(b'\r' | b'\n'), _) | (Some(End::Newline), Some(b'\n'), _) | (Some(End::Return), Some(b'\r'), _) => Ok(Some(true)),
            (Some(_), Some(b'\r' | b'\n'), _) => other_style(),
            _ => no_marker(),
        }
    }

    fn misplaced(&self, what: &str, escaped: &str) -> ValueError {
        let (kind, hint) = match self.csv {
            true => ("unquoted", format!("Use quoted CSV field to represent {what}.")),
            false => ("literal", format!("Use \"{escaped}\" to represent {what}.")),
        };
        let mut error = ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, format!("{kind} {what} found in data"));
        error.hint = Some(hint);
        error
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::LineReader;
    use crate::options::{CopyFormat, CopyOptions, Dialect};

    /// Describes the numbered lines found in data that arrives in pieces of `cut` bytes, or the error.
    fn lines(options: &CopyOptions, data: &str, cut: usize) -> String {
        let mut reader = LineReader::new(&Dialect::new(options).unwrap());
        let (mut out, mut come, mut rest) = (String::new(), 0, data.as_bytes());
        while !rest.is_empty() {
            come = (come + cut).min(rest.len());
            let is_complete = come == rest.len();
            match reader.next(&rest[..come], is_complete) {
                Err(error) => return out + &error.message,
                Ok(None) => assert!(!is_complete, "complete data has a last line"),
                Ok(Some(line)) => {
                    out += &format!("{}:{}|", reader.number(), String::from_utf8_lossy(&rest[..line.length]));
                    if line.is_last {
                        return out + "end";
                    }
                    rest = &rest[line.next..];
                    come = 0;
                }
            }
        }
        out
    }

    fn check(format: CopyFormat, escape: Option<char>, cases: &[(&str, &str)]) {
        let options = CopyOptions { escape, ..CopyOptions::new(format) };
        for (data, expected) in cases {
            for cut in [1, 2, 3, 1000] {
                assert_eq!(&lines(&options, data, cut), expected, "{data:?} in pieces of {cut}");
            }
        }
    }

    #[test]
    fn the_first_line_says_how_lines_end() {
        let cases = [
            ("a\rb\r", "1:a|2:b|"),
            ("a\r\nb", "1:a|2:b|"),
            ("a\nb\n\n", "1:a|2:b|3:|"),
            ("a\\\nb\\\r\nc", "1:a\\\nb\\\r|2:c|"),
            ("a\nb\r\n", "1:a|literal carriage return found in data"),
            ("a\r\nb\n", "1:a|literal newline found in data"),
            ("a\r\nb\r", "1:a|literal carriage return found in data"),
            ("a\rb\r\n", "1:a|2:b|literal newline found in data"),
            ("a\\", "1:a\\|"),
        ];
        check(CopyFormat::Text, None, &cases);
    }

    #[test]
    fn a_marker_ends_the_data() {
        let cases = [
            ("a\n\\.\nb\n", "1:a|2:|end"),
            ("a\\.\nb\n", "1:a|end"),
            ("a\r\n\\.\r\n", "1:a|2:|end"),
            ("a\n\\.", "1:a|end-of-copy marker corrupt"),
            ("a\\.b\n", "end-of-copy marker corrupt"),
            ("a\r\n\\.\n", "1:a|end-of-copy marker does not match previous newline style"),
            ("a\n\\.\r\n", "1:a|end-of-copy marker does not match previous newline style"),
        ];
        check(CopyFormat::Text, None, &cases);
        let cases =
            [("a\n\\.\nb\n", "1:a|2:|end"), ("a\n\\.b\n\\.", "1:a|2:\\.b|3:\\.|"), ("a\r\n\\.\n", "1:a|unquoted newline found in data")];
        check(CopyFormat::Csv, None, &cases);
    }

    #[test]
    fn lines_within_quotes_are_counted() {
        let cases = [("a\n\"b\n\r\n\"\"\"\nc", "1:a|4:\"b\n\r\n\"\"\"|5:c|"), ("a\r\"b\n\"\rc", "1:a|2:\"b\n\"|3:c|"), ("\"a", "1:\"a|")];
        check(CopyFormat::Csv, None, &cases);
        check(CopyFormat::Csv, Some('\\'), &[("\"a\\\"\n\\\\\"\nb", "1:\"a\\\"\n\\\\\"|2:b|")]);
    }
}
