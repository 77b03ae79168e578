//! Reads a JSON array of objects, one element at a time.
//!
//! The elements are cut out here and parsed as JSON Lines are, so that each has a line number and a limit on its size.

use std::io::BufRead;

use anyhow::{Context, Result, bail, ensure};
use serde::de::IgnoredAny;

use super::json_lines::Keys;
use super::lines::ROW_BYTES_MAX;
use super::value::{Reject, Row, excerpt};

/// Calls `each` with a row for every object of the array, and `reject` for every other element. `reader` gives UTF-8 without a byte order
/// mark. Broken syntax is always an error, because the end of such an element is not known.
pub(super) fn read(reader: impl BufRead, each: &mut dyn FnMut(Row) -> Result<()>, reject: &mut Reject<'_>) -> Result<()> {
    let (mut scanner, mut keys, mut element) = (Scanner { reader, line: 1 }, Keys::default(), vec![]);
    ensure!(scanner.peek()? == Some(b'['), "line {}: this is not a JSON array", scanner.line);
    scanner.reader.consume(1);
    let (mut number, mut is_last) = (0u64, scanner.peek()? == Some(b']'));
    scanner.reader.consume(usize::from(is_last));
    while !is_last {
        scanner.peek()?;
        number += 1;
        let line = scanner.line;
        let place = || format!("line {line}, element {number}");
        is_last = scanner.element(&mut element).with_context(place)?;
        let text = str::from_utf8(element.trim_ascii_end());
        let text = text.ok().with_context(|| format!("{} is not valid UTF-8: correct it, or give --encoding", place()))?;
        match keys.cells(text, &format_args!("line {line}, element {number}")) {
            Ok(cells) => each(Row { line, names: &keys.names, cells })?,
            Err(error) => match serde_json::from_str::<IgnoredAny>(text) {
                Ok(_) => reject(line, text, error)?,
                Err(broken) => {
                    let (line, cause) = (line + broken.line().saturating_sub(1) as u64, broken.to_string());
                    let cause = cause.split(" at line ").next().unwrap_or_default();
                    bail!("line {line}, element {number}: {} is not valid JSON: {cause}", excerpt(text));
                }
            },
        }
    }
    ensure!(scanner.peek()?.is_none(), "line {}: more text follows the JSON array; `jq -c '.[]'` joins several arrays", scanner.line);
    Ok(())
}

struct Scanner<R> {
    reader: R,
    line: u64,
}

impl<R: BufRead> Scanner<R> {
    /// Skips white space, and returns the next byte without consuming it.
    fn peek(&mut self) -> Result<Option<u8>> {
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

    /// Reads the bytes up to the array's next comma or its closing bracket into `element`. Returns whether the array has ended.
    fn element(&mut self, element: &mut Vec<u8>) -> Result<bool> {
        let (mut depth, mut is_in_string, mut is_escaped) = (0u64, false, false);
        element.clear();
        loop {
            let buffer = self.reader.fill_buf().context("the file is damaged or cut short")?;
            ensure!(!buffer.is_empty(), "the JSON array does not end, so the file may be cut short");
            let mut end = None;
            for (at, &byte) in buffer.iter().enumerate() {
                match byte {
                    b'\n' if is_in_string => bail!("a string does not end in line {}", self.line),
                    b'\n' => self.line += 1,
                    _ if is_escaped => is_escaped = false,
                    b'"' => is_in_string = !is_in_string,
                    _ if is_in_string => is_escaped = byte == b'\\',
                    b',' | b']' if depth == 0 => {
                        end = Some((at, byte == b']'));
                        break;
                    }
                    b'{' | b'[' => depth += 1,
                    b'}' | b']' => depth = depth.saturating_sub(1),
                    _ => {}
                }
            }
            let length = end.map_or(buffer.len(), |(at, _)| at);
            element.extend_from_slice(&buffer[..length]);
            ensure!(element.len() <= ROW_BYTES_MAX, "it is longer than {} MiB", ROW_BYTES_MAX >> 20);
            self.reader.consume(length + usize::from(end.is_some()));
            if let Some((_, is_last)) = end {
                return Ok(is_last);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    /// Describes an array's rows, its rejected elements and its error. The small buffer splits the strings and escapes.
    fn outcome(json: &str) -> String {
        let (mut rows, mut rejected) = (vec![], vec![]);
        let mut each = |row: Row| -> Result<()> {
            rows.push(format!("{}:{}", row.line, row.cells.iter().map(|cell| cell.text()).collect::<Vec<_>>().join("|")));
            Ok(())
        };
        let mut reject = |line: u64, text: &str, _: anyhow::Error| -> Result<()> {
            rejected.push(format!("{line}!{text}"));
            Ok(())
        };
        let result = read(BufReader::with_capacity(3, json.as_bytes()), &mut each, &mut reject);
        rows.into_iter().chain(rejected).chain(result.err().map(|error| format!("{error:#}"))).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn elements_keep_their_digits_and_lines() {
        assert_eq!(outcome(" [ ] "), "");
        assert_eq!(outcome("[\n{\"a\":1.10},\n{\"b\":\"\\\"],\\\\\",\n\"a\":[1,{}]}\n]\n"), "2:1.10 3:[1,{}]|\"],\\");
    }

    #[test]
    fn a_rejected_element_adds_no_column() {
        assert_eq!(outcome(r#"[7,{"x":1,"x":2},{"a":1}]"#), r#"1:1 1!7 1!{"x":1,"x":2}"#);
    }

    #[test]
    fn broken_syntax_ends_the_file() {
        assert!(outcome("[{},\n{\"a\":\n}]").contains("line 3, element 2: "));
        assert!(outcome("[{},]").contains("element 2: \"\" is not valid JSON"));
        assert!(outcome("[{},{}").contains("cut short"));
        assert!(outcome("[{}]\n[{}]").contains("line 2: more text"));
    }
}
