//! Reads numbered lines that end with LF, CRLF or CR, in any mix.

use std::io::{BufRead, BufReader, Read};

use anyhow::{Context, Result, ensure};
use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// The maximum size of a row, which is held in memory. The limit catches a file without line ends or with an unclosed quote.
pub(super) const ROW_BYTES_MAX: usize = 64 << 20;
const BUFFER_BYTES: usize = 64 << 10;

pub(super) struct Lines {
    reader: BufReader<Box<dyn Read>>,
    encoding: &'static Encoding,
    line: Vec<u8>,
    /// The 1-based number of the last line that was read.
    pub(super) number: u64,
    /// Whether only a part of the line `number` has been read.
    is_inside_line: bool,
    /// The number of the line after which the file counts as ended.
    last: u64,
}

impl Lines {
    /// Creates a line reader that converts from `encoding` to UTF-8 and drops a byte order mark. UTF-8 input passes unchanged, even if
    /// invalid.
    pub(super) fn new(bytes: Box<dyn Read>, encoding: &'static Encoding) -> Lines {
        let from = (encoding != UTF_8).then_some(encoding);
        let decoded = DecodeReaderBytesBuilder::new().encoding(from).utf8_passthru(true).strip_bom(true).build(bytes);
        Lines {
            reader: BufReader::with_capacity(BUFFER_BYTES, Box::new(decoded)),
            encoding,
            line: vec![],
            number: 0,
            is_inside_line: false,
            last: u64::MAX,
        }
    }

    pub(super) fn skip(mut self, count: u64) -> Result<Lines> {
        while self.number < count && self.next_bytes()?.is_some() {}
        Ok(self)
    }

    pub(super) fn ending_at(self, last: u64) -> Lines {
        Lines { last, ..self }
    }

    /// Returns the rest of the text without regard to lines, which may then have any length. Lines that were read become empty lines.
    pub(super) fn into_reader(self) -> impl BufRead {
        BufReader::with_capacity(BUFFER_BYTES, std::io::repeat(b'\n').take(self.number).chain(self.reader))
    }

    /// Returns the bytes of the next line, including the line terminator, or `None` at the end of the file.
    pub(super) fn next_bytes(&mut self) -> Result<Option<&[u8]>> {
        self.next_part(usize::MAX)
    }

    /// Returns the bytes of the next line, or of its next part. A part ends after at least `bytes_min` bytes, at a byte below the digits,
    /// which no encoding that extends ASCII has inside a character.
    pub(super) fn next_part(&mut self, bytes_min: usize) -> Result<Option<&[u8]>> {
        self.line.clear();
        let was_inside_line = std::mem::take(&mut self.is_inside_line);
        let number = self.number + u64::from(!was_inside_line);
        while number <= self.last && !self.is_inside_line && !self.line.ends_with(b"\n") {
            let buffer = self.reader.fill_buf().with_context(|| format!("line {number}: the file is damaged or cut short"))?;
            if buffer.is_empty() || self.line.ends_with(b"\r") && buffer[0] != b'\n' {
                break;
            }
            let end = if self.line.len() < bytes_min {
                buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'))
            } else {
                buffer.iter().position(|byte| *byte < b'0')
            };
            self.is_inside_line = end.is_some_and(|end| !matches!(buffer[end], b'\n' | b'\r'));
            let length = end.map_or(buffer.len(), |end| end + 1);
            self.line.extend_from_slice(&buffer[..length]);
            self.reader.consume(length);
            ensure!(self.line.len() <= ROW_BYTES_MAX, "line {number} is longer than {} MiB", ROW_BYTES_MAX >> 20);
        }
        if self.line.is_empty() {
            return Ok(None);
        }
        self.number = number;
        Ok(Some(&self.line))
    }

    /// Returns the next line's number and text, including the line terminator. Fails on NUL characters and invalid encoding.
    pub(super) fn next_text(&mut self) -> Result<Option<(u64, &str)>> {
        let (number, encoding) = (self.number + 1, self.encoding);
        let Some(bytes) = self.next_bytes()? else { return Ok(None) };
        ensure!(!bytes.contains(&0), "line {number} has a NUL character, which text in a database cannot hold");
        // The decoder writes the replacement character for bytes that it cannot convert.
        let text = str::from_utf8(bytes).ok().filter(|text| encoding == UTF_8 || !text.contains(char::REPLACEMENT_CHARACTER));
        let text = text.with_context(|| format!("line {number} is not valid {}: correct it, or give --encoding", encoding.name()))?;
        Ok(Some((number, text)))
    }
}
