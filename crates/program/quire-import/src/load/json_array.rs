//! Reads the rows of a JSON array, or objects that follow each other, one at a time.

use std::fmt;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::args::Header;
use super::json_lines::{self, Keys};
use super::json_scanner::{Scanner, items};
use super::value::{COLUMNS_MAX, Cell, Reject, Row, excerpt};

/// The maximum length of a name that stands once for all rows, because `--rejects` repeats it in the text of each.
pub(super) const KEY_BYTES_MAX: usize = 1024;

/// How an array's elements become rows.
pub(super) enum Elements {
    Objects,
    /// The features of GeoJSON, whose properties are columns.
    Features,
    /// Arrays with a value for each of the names.
    Arrays {
        names: Vec<String>,
        has_header: bool,
    },
}

impl Elements {
    /// Decides by the first two elements of the array that `scanner` stands before. `table` has the column names if the table exists.
    pub(super) fn detect(scanner: &mut Scanner, header: Option<Header>, table: &[String], notes: &mut Vec<String>) -> Result<Elements> {
        if !scanner.enter_array()? || scanner.peek()? != Some(b'[') {
            return Ok(Elements::Objects);
        }
        let place = Place { line: scanner.line, number: 1 };
        let mut first = vec![];
        let mut second = vec![];
        if scanner.read_until(b",]", &mut first).with_context(|| place.to_string())? == b',' {
            scanner.read_until(b",]", &mut second).with_context(|| format!("line {}, element 2", scanner.line))?;
        }
        let first = serde_json::from_slice::<&RawValue>(&first).with_context(|| format!("{place} is not valid JSON"))?.get();
        let is_string = |value: &RawValue| value.get().starts_with('"');
        let has_typed_value = |row: &RawValue| items(row.get()).any(|value| !is_string(value) && value.get() != "null");
        let has_header = match header {
            Some(header) => header == Header::Yes,
            None if !items(first).all(is_string) => {
                notes.push(format!("{place} is read as a row; if it is the header, give --header yes"));
                false
            }
            None if serde_json::from_slice::<&RawValue>(&second).is_ok_and(has_typed_value) => true,
            None => bail!("{place} ({}) could be a header or a row: give --header yes or --header no", excerpt(first)),
        };
        let width = items(first).count();
        let names = if has_header {
            column_names(items(first).map(read_name))?
        } else if table.is_empty() {
            column_names((0..width).map(|_| Ok(String::new())))?
        } else {
            let columns = table.len();
            ensure!(width == columns, "the file has no header, and {width} values for the table's {columns} columns: add a header");
            table.to_vec()
        };
        Ok(Elements::Arrays { names, has_header })
    }
}

/// Returns the text of a JSON value that names a column.
pub(super) fn read_name(value: &RawValue) -> Result<String> {
    Ok(json_lines::cell(value)?.text().trim().to_string())
}

/// Returns the given names, with the position in place of an empty one and after a repeated one, as in the header of a CSV file.
pub(super) fn column_names(given: impl Iterator<Item = Result<String>>) -> Result<Vec<String>> {
    let mut names: Vec<String> = vec![];
    for name in given {
        let name = name?;
        let number = names.len() + 1;
        ensure!(number <= COLUMNS_MAX, "the file has more than {COLUMNS_MAX} columns, the most that a table can have");
        ensure!(name.len() <= KEY_BYTES_MAX, "the name {} is longer than {KEY_BYTES_MAX} bytes", excerpt(&name));
        let name = if name.is_empty() { format!("column{number}") } else { name };
        names.push(if names.contains(&name) { format!("{name}_{number}") } else { name });
    }
    Ok(names)
}

/// Calls `each` with a row for every element of the array that `scanner` stands before, or `reject` if the element is no row.
pub(super) fn read(
    scanner: &mut Scanner,
    elements: &Elements,
    each: &mut dyn FnMut(Row) -> Result<()>,
    reject: &mut Reject<'_>,
) -> Result<()> {
    let mut keys = Keys::default();
    let mut element = vec![];
    let mut place = Place::default();
    let mut has_more = scanner.enter_array()?;
    while has_more {
        scanner.peek()?;
        place = Place { line: scanner.line, number: place.number + 1 };
        element.clear();
        has_more = scanner.read_until(b",]", &mut element).with_context(|| place.to_string())? == b',';
        if place.number > 1 || !matches!(elements, Elements::Arrays { has_header: true, .. }) {
            read_row(&element, &place, elements, &mut keys, each, reject)?;
        }
    }
    Ok(())
}

/// Reads objects that follow each other to the end of the file, each over any number of lines.
pub(super) fn read_objects(scanner: &mut Scanner, each: &mut dyn FnMut(Row) -> Result<()>, reject: &mut Reject<'_>) -> Result<()> {
    let mut keys = Keys::default();
    let mut place = Place::default();
    while scanner.peek()?.is_some() {
        place = Place { line: scanner.line, number: place.number + 1 };
        let object = scanner.read_object().with_context(|| place.to_string())?;
        read_row(&object, &place, &Elements::Objects, &mut keys, each, reject)?;
    }
    Ok(())
}

/// Broken syntax is always an error, because the end of such an element is not known.
fn read_row(
    element: &[u8],
    place: &Place,
    elements: &Elements,
    keys: &mut Keys,
    each: &mut dyn FnMut(Row) -> Result<()>,
    reject: &mut Reject<'_>,
) -> Result<()> {
    let text = str::from_utf8(element.trim_ascii_end());
    let text = text.ok().with_context(|| format!("{place} is not valid UTF-8: correct it, or give --encoding"))?;
    let cells = match elements {
        Elements::Objects => keys.cells(text, place),
        Elements::Features => feature_cells(text, place, keys)
            .map_err(|error| anyhow!("{error:#}; --json-rows features keeps the properties together in one column")),
        Elements::Arrays { names, .. } => array_cells(text, names.len()).with_context(|| place.to_string()),
    };
    let names: &[String] = if let Elements::Arrays { names, .. } = elements { names } else { &keys.names };
    match cells {
        Ok(cells) => each(Row { line: place.line, names, cells }),
        Err(error) => match serde_json::from_str::<IgnoredAny>(text) {
            Ok(_) => reject(place.line, text, error),
            Err(broken) => {
                let place = Place { line: place.line + broken.line().saturating_sub(1) as u64, number: place.number };
                let cause = broken.to_string();
                bail!("{place}: {} is not valid JSON: {}", excerpt(text), cause.split(" at line ").next().unwrap_or_default())
            }
        },
    }
}

/// Returns a feature's properties and its geometry. Its other members get a prefix, because a property is often named `id` too.
fn feature_cells<'a>(feature: &'a str, place: &Place, keys: &mut Keys) -> Result<Vec<Cell<'a>>> {
    let mut members: Vec<(String, &RawValue)> = vec![];
    for (key, value) in json_lines::members(feature).with_context(|| place.to_string())? {
        match (key.as_str(), value.get()) {
            ("type", "\"Feature\"") | ("properties", "null") => {}
            ("properties", properties) => members.extend(json_lines::members(properties).with_context(|| place.to_string())?),
            ("geometry", _) => members.push(("geometry".to_string(), value)),
            (other, _) => members.push((format!("feature_{other}"), value)),
        }
    }
    keys.cells_of(members, place)
}

fn array_cells(text: &str, width: usize) -> Result<Vec<Cell<'_>>> {
    let array = serde_json::from_str::<&RawValue>(text)?.get();
    ensure!(array.starts_with('['), "{} is not a JSON array", excerpt(array));
    let found = items(array).count();
    ensure!(found == width, "expected {width} values, found {found}: {}", excerpt(array));
    items(array).map(json_lines::cell).collect()
}

/// Where an element begins, for messages.
#[derive(Default)]
struct Place {
    line: u64,
    number: u64,
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "line {}, element {}", self.line, self.number)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufReader, Cursor};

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
        let mut scanner = Scanner::new(BufReader::with_capacity(3, Cursor::new(json.to_string())));
        let result = read(&mut scanner, &Elements::Objects, &mut each, &mut reject);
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
    }
}
