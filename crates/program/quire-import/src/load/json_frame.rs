//! Reads a table that is written as one JSON object, as pandas writes a data frame. The object's text is held in memory.

use anyhow::{Context, Result, anyhow, ensure};
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::json_array::{column_names, read_name};
use super::json_lines::{self, Keys};
use super::json_scanner::{Scanner, items};
use super::value::{Reject, Row};

/// The name of the column for the rows' labels. They get no column if they only count the rows from zero.
const LABELS: &str = "row_name";

/// How an object holds a table. The names are those of pandas.
#[derive(Clone, Copy)]
pub(super) enum Orient {
    /// `{"a": {"0": 1, "1": 2}}`, or `{"a": [1, 2]}`.
    Columns,
    /// `{"0": {"a": 1}, "1": {"a": 2}}`.
    Index,
    /// `{"columns": ["a"], "index": [0, 1], "data": [[1], [2]]}`.
    Split,
}

/// What an object's contents say about whether it holds a table.
pub(super) enum Evidence {
    Proves(Orient),
    Suggests,
    Lacks,
}

/// Reads the object that `scanner` stands before, and checks its syntax.
pub(super) fn read_object(scanner: &mut Scanner) -> Result<String> {
    let advice = "pandas writes a table of any size with to_json(orient='records', lines=True)";
    let object = scanner.read_object().map_err(|error| anyhow!("cannot read the file as one object: {error:#}; {advice}"))?;
    let object = String::from_utf8(object).ok().context("the file is not valid UTF-8: correct it, or give --encoding")?;
    serde_json::from_str::<IgnoredAny>(&object).context("the file is not valid JSON")?;
    Ok(object)
}

/// Examines an object whose values are all objects or all arrays. Only keys that count from zero prove which way a table lies.
pub(super) fn examine(object: &str) -> Evidence {
    if Split::parse(object).is_some() {
        return Evidence::Proves(Orient::Split);
    }
    let first = first_value(object);
    let has_objects = first.starts_with('{');
    let has_columns = are_aligned(object) && values(first).next().is_some();
    let inner_keys_count = has_objects && has_columns && count_from_zero(keys(first));
    let outer_keys_count = has_objects && count_from_zero(keys(object));
    let has_numbered_rows = has_objects && keys(first).all(|key| !label(key).get().starts_with('"'));
    match (inner_keys_count, outer_keys_count) {
        (true, false) => Evidence::Proves(Orient::Columns),
        (false, true) => Evidence::Proves(Orient::Index),
        _ if has_columns && (has_numbered_rows || keys(object).nth(1).is_some()) => Evidence::Suggests,
        _ => Evidence::Lacks,
    }
}

/// Calls `each` or `reject` for every row of the object that `scanner` stands before. All rows have the line on which the object begins.
pub(super) fn read(scanner: &mut Scanner, orient: Orient, each: &mut dyn FnMut(Row) -> Result<()>, reject: &mut Reject<'_>) -> Result<()> {
    scanner.peek()?;
    let line = scanner.line;
    let object = read_object(scanner)?;
    match orient {
        Orient::Columns => {
            ensure!(are_aligned(&object), "the object's values are no columns: they need the same keys in the same order, or one length");
            let names = column_names(keys(&object).map(read_name))?;
            let mut columns: Vec<_> = values(&object).map(|column| values(column.get())).collect();
            let rows = std::iter::from_fn(move || columns.iter_mut().map(|column| column.next()).collect::<Option<Vec<_>>>());
            read_rows(line, names, keys(first_value(&object)), rows, each, reject)
        }
        Orient::Index => read_index(line, &object, each, reject),
        Orient::Split => {
            let Split { columns, index, data } = Split::parse(&object).context("the file changed during the load")?;
            let rows = items(data).map(|row| items(row.get()).collect::<Vec<_>>());
            read_rows(line, column_names(items(columns).map(read_name))?, items(index), rows, each, reject)
        }
    }
}

fn read_rows<'a>(
    line: u64,
    mut names: Vec<String>,
    mut labels: impl Iterator<Item = &'a RawValue> + Clone,
    rows: impl Iterator<Item = Vec<&'a RawValue>>,
    each: &mut dyn FnMut(Row) -> Result<()>,
    reject: &mut Reject<'_>,
) -> Result<()> {
    let has_labels = !count_from_zero(labels.clone());
    if has_labels {
        names = column_names(std::iter::once(LABELS.to_string()).chain(names).map(Ok))?;
    }
    for (index, mut row) in rows.enumerate() {
        if has_labels && let Some(key) = labels.next() {
            row.insert(0, label(key));
        }
        match row.iter().copied().map(json_lines::cell).collect::<Result<Vec<_>>>() {
            Ok(cells) => each(Row { line, names: &names, cells })?,
            Err(error) => reject(line, &serde_json::to_string(&row)?, error.context(format!("line {line}, row {}", index + 1)))?,
        }
    }
    Ok(())
}

fn read_index(line: u64, object: &str, each: &mut dyn FnMut(Row) -> Result<()>, reject: &mut Reject<'_>) -> Result<()> {
    let has_labels = !count_from_zero(keys(object));
    let mut columns = Keys::default();
    for (index, (key, row)) in keys(object).zip(values(object)).enumerate() {
        let place = format!("line {line}, row {}", index + 1);
        let cells = json_lines::members(row.get()).with_context(|| place.clone()).and_then(|mut members| {
            if has_labels {
                members.insert(0, (LABELS.to_string(), label(key)));
            }
            columns.cells_of(members, &place)
        });
        match cells {
            Ok(cells) => each(Row { line, names: &columns.names, cells })?,
            Err(error) => reject(line, row.get(), error)?,
        }
    }
    Ok(())
}

/// The arrays of an object in [`Orient::Split`]. `index` is an empty text if the object has none.
#[derive(Default)]
struct Split<'a> {
    columns: &'a str,
    index: &'a str,
    data: &'a str,
}

impl<'a> Split<'a> {
    fn parse(object: &'a str) -> Option<Split<'a>> {
        let mut split = Split::default();
        for (key, value) in keys(object).zip(values(object)) {
            let array = match key.get() {
                "\"columns\"" => &mut split.columns,
                "\"index\"" => &mut split.index,
                "\"data\"" => &mut split.data,
                _ => return None,
            };
            if !array.is_empty() {
                return None;
            }
            *array = value.get();
        }
        let width = items(split.columns).count();
        let is_row = |row: &RawValue| row.get().starts_with('[') && items(row.get()).count() == width;
        let has_rows = split.columns.starts_with('[') && split.data.starts_with('[') && items(split.data).all(is_row);
        let has_all_labels = split.index.is_empty() || items(split.index).count() == items(split.data).count();
        (has_rows && has_all_labels).then_some(split)
    }
}

/// Whether an object has values, and they are objects with the same keys in the same order, or arrays of one length.
fn are_aligned(object: &str) -> bool {
    let are_alike = |a: &str, b: &str| {
        a.get(..1) == b.get(..1) && values(a).count() == values(b).count() && keys(a).map(RawValue::get).eq(keys(b).map(RawValue::get))
    };
    let mut neighbours = values(object).zip(values(object).skip(1));
    first_value(object).starts_with(['{', '[']) && neighbours.all(|(a, b)| are_alike(a.get(), b.get()))
}

/// Returns the keys of an object. An array has none.
fn keys(json: &str) -> impl Iterator<Item = &RawValue> + Clone {
    items(if json.starts_with('{') { json } else { "" }).step_by(2)
}

/// Returns the values of an object or an array.
fn values(json: &str) -> impl Iterator<Item = &RawValue> {
    let keys_per_value = usize::from(json.starts_with('{'));
    items(json).skip(keys_per_value).step_by(1 + keys_per_value)
}

/// Returns an empty text if the object has no value.
fn first_value(object: &str) -> &str {
    values(object).next().map_or("", RawValue::get)
}

/// Returns a row's label: the integer that a key spells, or else the key.
fn label(key: &RawValue) -> &RawValue {
    let inner = key.get().trim_matches('"');
    if inner.parse::<i64>().is_ok() { serde_json::from_str::<&RawValue>(inner).unwrap_or(key) } else { key }
}

fn count_from_zero<'a>(labels: impl Iterator<Item = &'a RawValue>) -> bool {
    labels.enumerate().all(|(index, key)| label(key).get().parse::<usize>() == Ok(index))
}
