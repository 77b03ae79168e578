//! Reads JSON Lines. Numbers and nested values keep their text, so no digit is lost.

use std::collections::{HashMap, HashSet};
use std::fmt;

use anyhow::{Context, Result, anyhow, ensure};
use serde::Deserializer;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;

use super::lines::Lines;
use super::value::{COLUMNS_MAX, Cell, Row, excerpt};

/// Reads a JSON Lines file and calls `each` with a row for every object. The column names are the keys in the order of their first
/// appearance.
pub(super) fn read(mut lines: Lines, each: &mut dyn FnMut(Row) -> Result<()>) -> Result<()> {
    let (mut names, mut indexes) = (vec![], HashMap::new());
    while let Some((line, text)) = lines.next_text()? {
        if text.trim().is_empty() {
            continue;
        }
        let mut cells = vec![None; names.len()];
        for (key, value) in members(text.trim_end()).with_context(|| format!("line {line}"))? {
            let index = *indexes.entry(key).or_insert_with_key(|key| {
                names.push(key.clone());
                cells.push(None);
                names.len() - 1
            });
            ensure!(index < COLUMNS_MAX, "line {line}: the file has more than {COLUMNS_MAX} keys, the most that a table can have");
            let cell = cell(value).with_context(|| format!("line {line}, key {:?}", names[index]))?;
            ensure!(cells[index].replace(cell).is_none(), "line {line} has the key {:?} twice", names[index]);
        }
        each(Row { line, names: &names, cells: cells.into_iter().map(|cell| cell.unwrap_or(Cell::Null)).collect() })?;
    }
    Ok(())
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

fn members(text: &str) -> Result<Vec<(String, &RawValue)>> {
    ensure!(!text.trim_start().starts_with('['), "this is a JSON array, not one object per line; `jq -c '.[]'` converts it");
    ensure!(text.trim_start() != "{", "an object spans several lines; `jq -c .` writes one object per line");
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
