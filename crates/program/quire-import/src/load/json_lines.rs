//! Reads JSON Lines. Numbers and nested values keep their text, so no digit is lost.

use std::collections::{HashMap, HashSet};
use std::fmt;

use anyhow::{Context, Result, anyhow, ensure};
use serde::Deserializer;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;

use super::lines::Lines;
use super::value::{COLUMNS_MAX, Cell, Reject, Row, excerpt};

/// Reads a JSON Lines file. Calls `each` with a row for every object, and `reject` for every other line that is not blank.
pub(super) fn read(mut lines: Lines, each: &mut dyn FnMut(Row) -> Result<()>, reject: &mut Reject<'_>) -> Result<()> {
    let mut keys = Keys::default();
    while let Some((line, raw)) = lines.next_text()? {
        let text = raw.trim_end();
        if text.is_empty() {
            continue;
        }
        match keys.cells(text, &format_args!("line {line}")) {
            Ok(cells) => each(Row { line, names: &keys.names, cells })?,
            Err(error) => reject(line, raw, error)?,
        }
    }
    Ok(())
}

/// The column names of a JSON file: the keys of its objects, in the order of their first appearance.
#[derive(Default)]
pub(super) struct Keys {
    pub(super) names: Vec<String>,
    indexes: HashMap<String, usize>,
}

impl Keys {
    /// Returns an object's value for each key, and adds its new keys. A bad object adds none. `place` begins the error messages.
    pub(super) fn cells<'a>(&mut self, object: &'a str, place: &dyn fmt::Display) -> Result<Vec<Cell<'a>>> {
        self.cells_of(members(object).with_context(|| place.to_string())?, place)
    }

    /// Does what [`Keys::cells`] does, for an object that is already split into its members.
    pub(super) fn cells_of<'a>(&mut self, members: Vec<(String, &'a RawValue)>, place: &dyn fmt::Display) -> Result<Vec<Cell<'a>>> {
        let known = self.names.len();
        let cells = self.add(members, place);
        if cells.is_err() {
            for name in self.names.drain(known..) {
                self.indexes.remove(&name);
            }
        }
        cells
    }

    fn add<'a>(&mut self, members: Vec<(String, &'a RawValue)>, place: &dyn fmt::Display) -> Result<Vec<Cell<'a>>> {
        let Keys { names, indexes } = self;
        let mut cells = vec![None; names.len()];
        for (key, value) in members {
            let index = *indexes.entry(key).or_insert_with_key(|key| {
                names.push(key.clone());
                cells.push(None);
                names.len() - 1
            });
            ensure!(index < COLUMNS_MAX, "{place}: the file has more than {COLUMNS_MAX} keys, the most that a table can have");
            let cell = cell(value).with_context(|| format!("{place}, key {:?}", names[index]))?;
            ensure!(cells[index].replace(cell).is_none(), "{place} has the key {:?} twice", names[index]);
        }
        Ok(cells.into_iter().map(|cell| cell.unwrap_or(Cell::Null)).collect())
    }
}

pub(super) fn cell(value: &RawValue) -> Result<Cell<'_>> {
    Ok(match value.get() {
        "null" => Cell::Null,
        text if text.starts_with('"') => {
            let text: String = serde_json::from_str(text)?;
            ensure!(!text.contains('\0'), "the string has a NUL character, which text in a database cannot hold");
            Cell::JsonString(text)
        }
        text => Cell::Json(text),
    })
}

/// Whether any object in a valid JSON text has a duplicate key. Keys are compared as written, without decoding escapes.
pub(super) fn repeats_key(json: &str) -> bool {
    let (mut objects, mut string, mut bytes) = (Vec::<HashSet<&str>>::new(), "", json.bytes().enumerate());
    while let Some((start, byte)) = bytes.next() {
        match byte {
            b'{' => objects.push(HashSet::new()),
            b'}' => objects.truncate(objects.len().saturating_sub(1)),
            b':' if objects.last_mut().is_some_and(|keys| !keys.insert(string)) => return true,
            b'"' => {
                let mut is_escaped = false;
                let end = bytes.find(|(_, byte)| {
                    let is_end = *byte == b'"' && !is_escaped;
                    is_escaped = *byte == b'\\' && !is_escaped;
                    is_end
                });
                string = &json[start..end.map_or(json.len(), |(end, _)| end)];
            }
            _ => {}
        }
    }
    false
}

pub(super) fn members(text: &str) -> Result<Vec<(String, &RawValue)>> {
    ensure!(text.trim_start() != "{", "an object spans several lines, unlike the first; `jq -c .` writes one object per line");
    let mut parser = serde_json::Deserializer::from_str(text);
    let members = parser.deserialize_map(Members).and_then(|members| parser.end().map(|()| members));
    members.map_err(|error| anyhow!("{} is not a JSON object: {}", excerpt(text), error.to_string().replace("at line 1 column", "at byte")))
}

/// A serde visitor that collects a JSON object's members in a list, preserving their order and duplicates.
struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
