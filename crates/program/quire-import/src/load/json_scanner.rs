//! Cuts a JSON text into elements and members as it is read, so that each has a line number and a limit on its size.

use std::io::BufRead;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::lines::ROW_BYTES_MAX;
use super::value::excerpt;

/// A reader that knows strings and brackets. It does not check the syntax of what it cuts out.
pub(super) struct Scanner {
    reader: Box<dyn BufRead>,
    pub(super) line: u64,
}

impl Scanner {
    /// `reader` gives UTF-8 without a byte order mark.
    pub(super) fn new(reader: impl BufRead + 'static) -> Scanner {
        Scanner { reader: Box::new(reader), line: 1 }
    }

    /// Skips white space, and returns the next byte without consuming it.
    pub(super) fn peek(&mut self) -> Result<Option<u8>> {
        loop {
            let buffer = self.reader.fill_buf().context("the file is damaged or cut short")?;
            let spaces = buffer.len() - buffer.trim_ascii_start().len();
            if spaces == 0 {
                return Ok(buffer.first().copied());
            }
            self.line += buffer[..spaces].iter().filter(|byte| **byte == b'\n').count() as u64;
            self.reader.consume(spaces);
        }
    }

    /// Reads the start of an array, or all of an empty one. Returns whether an element follows.
    pub(super) fn enter_array(&mut self) -> Result<bool> {
        ensure!(self.accept(b'[')?, "line {}: this is not a JSON array", self.line);
        Ok(!self.accept(b']')?)
    }

    /// Reads the start of an object, or all of an empty one. Returns whether a member follows.
    pub(super) fn enter_object(&mut self) -> Result<bool> {
        ensure!(self.accept(b'{')?, "line {}: this is not a JSON object", self.line);
        Ok(!self.accept(b'}')?)
    }

    /// Consumes the next byte other than white space if it is `wanted`, and returns whether it was.
    fn accept(&mut self, wanted: u8) -> Result<bool> {
        let is_next = self.peek()? == Some(wanted);
        self.reader.consume(usize::from(is_next));
        Ok(is_next)
    }

    /// Reads a member's key and its colon.
    pub(super) fn read_key(&mut self) -> Result<String> {
        let mut text = vec![];
        let end = self.read_until(b":,}", &mut text)?;
        match serde_json::from_slice::<String>(&text) {
            Ok(key) if end == b':' => Ok(key),
            _ => bail!("line {}: expected a key and a colon, found {}", self.line, excerpt(String::from_utf8_lossy(&text).trim())),
        }
    }

    /// Reads a whole object, with its braces.
    pub(super) fn read_object(&mut self) -> Result<Vec<u8>> {
        ensure!(self.accept(b'{')?, "this is not a JSON object");
        let mut text = vec![b'{'];
        self.read_until(b"}", &mut text)?;
        text.push(b'}');
        Ok(text)
    }

    /// Appends to `text` what [`Scanner::pass_until`] passes.
    pub(super) fn read_until(&mut self, ends: &[u8], text: &mut Vec<u8>) -> Result<u8> {
        self.pass_until(ends, &mut |bytes: &[u8]| {
            text.extend_from_slice(bytes);
            ensure!(text.len() <= ROW_BYTES_MAX, "it is longer than {} MiB", ROW_BYTES_MAX >> 20);
            Ok(())
        })
    }

    /// Calls `each` with the bytes up to the next of `ends` that stands outside strings and brackets. Consumes and returns that end.
    pub(super) fn pass_until(&mut self, ends: &[u8], each: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<u8> {
        let mut depth = 0_u64;
        let mut is_in_string = false;
        let mut is_escaped = false;
        loop {
            let buffer = self.reader.fill_buf().context("the file is damaged or cut short")?;
            ensure!(!buffer.is_empty(), "an array or an object does not end, so the file may be cut short");
            let mut end = None;
            for (at, &byte) in buffer.iter().enumerate() {
                match byte {
                    b'\n' if is_in_string => bail!("a string does not end in line {}", self.line),
                    b'\n' => self.line += 1,
                    _ if is_escaped => is_escaped = false,
                    b'"' => is_in_string = !is_in_string,
                    _ if is_in_string => is_escaped = byte == b'\\',
                    _ if depth == 0 && ends.contains(&byte) => {
                        end = Some((at, byte));
                        break;
                    }
                    b'{' | b'[' => depth += 1,
                    b'}' | b']' => depth = depth.saturating_sub(1),
                    _ => {}
                }
            }
            let length = end.map_or(buffer.len(), |(at, _)| at);
            each(&buffer[..length])?;
            self.reader.consume(length + usize::from(end.is_some()));
            if let Some((_, byte)) = end {
                return Ok(byte);
            }
        }
    }
}

/// Returns the elements of an array, or the keys and values of an object in turn. `json` must be valid. Other values have no items.
pub(super) fn items(json: &str) -> impl Iterator<Item = &RawValue> + Clone {
    let mut rest = json.strip_prefix(['[', '{']).unwrap_or_default();
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        // The parser fails only at the closing bracket.
        let item = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(rest)).ok()?;
        rest = &rest[item.get().len()..];
        Some(item)
    })
}
