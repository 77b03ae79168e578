//! Scalar forms for `json` and `jsonb`: parts of documents, and documents of single values.

use std::collections::BTreeMap;

use arrow::array::Array;
use datafusion::common::Result;
use quire_types::SqlType::{self, Int4, Json, Jsonb, Text};
use quire_values::json::{self, Kind, canonical, kind, members, nth, plain, quoted};
use quire_values::{RowValue, Style, TimeContext, trimmed};

use super::form::{MakeForm, ScalarForm, binary, unary};
use super::strings::RESULT_BYTES_MAX;
use crate::functions::base::result_limits::requested;
use crate::functions::json::building::iso_moment;
use crate::functions::json::json_parts::leave;
use crate::functions::{as_json, sql_error};

/// The longest JSON object that a single-row key lookup scans member by member. The vectorized implementation's search is faster in longer
/// documents.
const SCANNED_BYTES_MAX: usize = 4096;
/// Bytes to reserve for each value and its key when a JSON document is built.
const MEMBER_BYTES: usize = 48;

pub(super) fn operator(name: &str, operands: &[SqlType]) -> Option<ScalarForm> {
    let as_text = name == "->>";
    let part = move |found: Option<&str>| leave(found, as_text).map_or(RowValue::Null, |text| RowValue::text(&text));
    match (name, operands) {
        ("->" | "->>", &[ty @ (Json | Jsonb), Text]) => binary(move |document, key| Some(part(member(document, key.as_str()?, ty)?))),
        ("->" | "->>", [Json | Jsonb, Int4]) => binary(move |array, place| Some(part(nth(of_kind(array, Kind::Array)?, place.as_int()?)))),
        ("?", [Jsonb, Text]) => binary(|document, key| Some(RowValue::Bool(member(document, key.as_str()?, Jsonb)?.is_some()))),
        ("@>", [Jsonb, Jsonb]) => binary(|a, b| Some(RowValue::Bool(json::contains(of_kind(a, Kind::Object)?, of_kind(b, Kind::Object)?)))),
        ("||", [Jsonb, Jsonb]) => {
            binary(|a, b| Some(RowValue::text(&json::concatenated(of_kind(a, Kind::Object)?, of_kind(b, Kind::Object)?).ok()?)))
        }
        _ => None,
    }
}

/// The JSON functions that have single-row implementations, by name.
pub(super) const FUNCTIONS: &[(&str, MakeForm)] = &[
    ("json_typeof jsonb_typeof", |_| unary(|document| Some(RowValue::text(kind(trimmed(document.as_str()?)).name())))),
    ("json_array_length jsonb_array_length", |_| {
        unary(|array| Some(RowValue::Int(json::items(of_kind(array, Kind::Array)?).count() as i64)))
    }),
];

fn of_kind(document: &RowValue, wanted: Kind) -> Option<&str> {
    Some(trimmed(document.as_str()?)).filter(|text| text.len() <= RESULT_BYTES_MAX && kind(text) == wanted)
}

/// Looks up a key in a short JSON object. The outer `None` leaves the lookup to the vectorized implementation. In a `json`, the last of
/// duplicate keys wins.
fn member<'d>(document: &'d RowValue, key: &str, ty: SqlType) -> Option<Option<&'d str>> {
    let object = of_kind(document, Kind::Object).filter(|object| object.len() <= SCANNED_BYTES_MAX)?;
    let mut found = members(object).filter(|(name, _)| plain(name) == key).map(|(_, value)| value);
    Some(if ty == Jsonb { found.next() } else { found.last() })
}

/// A template for JSON documents whose keys are known in advance. The keys of a `jsonb` are sorted once, so the result is not parsed again.
pub struct JsonTemplate {
    /// For each value of the JSON document to build: the text that precedes it, and its index among the function's arguments.
    parts: Vec<(String, usize)>,
    brackets: [&'static str; 2],
    types: Vec<SqlType>,
    is_jsonb: bool,
    time_context: TimeContext<'static>,
}

impl JsonTemplate {
    /// Creates a reusable JSON output template for `to_json` or `to_jsonb` of one value. `result` is `json` or `jsonb`.
    pub fn value(ty: SqlType, result: SqlType, time_context: TimeContext<'static>) -> JsonTemplate {
        JsonTemplate { brackets: ["", ""], ..JsonTemplate::array(vec![ty], result, time_context) }
    }

    /// Creates the template for `json_build_array` with arguments of these types.
    pub fn array(types: Vec<SqlType>, result: SqlType, time_context: TimeContext<'static>) -> JsonTemplate {
        let parts = (0..types.len()).map(|place| (if place == 0 { "" } else { ", " }.to_string(), place)).collect();
        JsonTemplate { parts, brackets: ["[", "]"], types, is_jsonb: result == Jsonb, time_context }
    }

    /// Turns the output template of a JSON array into that of an object with these keys. `is_row` selects the compact spacing of
    /// `row_to_json` instead of the wider spacing of `json_build_object`.
    pub fn with_keys(self, keys: &[&str], is_row: bool) -> JsonTemplate {
        let (comma, colon, places): (_, _, Vec<usize>) = match (self.is_jsonb, is_row) {
            (true, _) => {
                let mut sorted = BTreeMap::new();
                sorted.extend(keys.iter().enumerate().map(|(place, key)| ((key.len(), key), place)));
                (", ", ": ", sorted.into_values().collect())
            }
            (false, true) => (",", ":", (0..keys.len()).collect()),
            (false, false) => (", ", " : ", (0..keys.len()).collect()),
        };
        let part = |(at, place): (usize, usize)| (format!("{}{}{colon}", if at == 0 { "" } else { comma }, quoted(keys[place])), place);
        JsonTemplate { parts: places.into_iter().enumerate().map(part).collect(), brackets: ["{", "}"], ..self }
    }

    /// Builds the JSON document by filling the template with these values.
    pub fn fill(&self, values: &[&RowValue]) -> Result<RowValue> {
        let [opening, closing] = self.brackets;
        if opening.is_empty() && values[0].is_null() {
            return Ok(RowValue::Null);
        }
        let mut out = Vec::with_capacity(MEMBER_BYTES * values.len());
        out.extend_from_slice(opening.as_bytes());
        for (before, place) in &self.parts {
            out.extend_from_slice(before.as_bytes());
            if !self.write_plain(values[*place], self.types[*place], &mut out) {
                out.extend_from_slice(self.by_kernel(values[*place], self.types[*place])?.as_bytes());
            }
            requested(Some(out.len())).map_err(sql_error)?;
        }
        out.extend_from_slice(closing.as_bytes());
        Ok(RowValue::text(str::from_utf8(&out).expect("whole texts were appended")))
    }

    /// Appends a value as JSON if that is possible without an Arrow array. Returns whether the value was appended.
    fn write_plain(&self, value: &RowValue, ty: SqlType, out: &mut Vec<u8>) -> bool {
        let print = |out: &mut Vec<u8>| value.write_text(ty, self.time_context.zone(), Style::default(), out);
        match (value, ty) {
            (RowValue::Null, _) => out.extend_from_slice(b"null"),
            (RowValue::Bool(truth), _) => out.extend_from_slice(if *truth { b"true" } else { b"false" }),
            (RowValue::Decimal(..), _) | (_, SqlType::Int2 | Int4 | SqlType::Int8 | Jsonb) => return print(out),
            (_, Json) => return !self.is_jsonb && print(out),
            // A `jsonb` has no exponents.
            (RowValue::Float(number), _) if (1e-3..1e5).contains(&number.abs()) && self.time_context.style().extra_float_digits > 0 => {
                return print(out);
            }
            (RowValue::Text(text), Text | SqlType::Varchar(_) | SqlType::Bpchar | SqlType::Uuid | SqlType::Enum(_) | SqlType::Name) => {
                out.extend_from_slice(quoted(text.as_str()).as_bytes());
            }
            (_, SqlType::Char(_) | SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz) => {
                let mut shown = Vec::with_capacity(MEMBER_BYTES);
                print(&mut shown);
                let (shown, is_moment) = (String::from_utf8_lossy(&shown), matches!(ty, SqlType::Timestamp | SqlType::Timestamptz));
                out.extend_from_slice(if is_moment { iso_moment(&shown, ty) } else { quoted(&shown) }.as_bytes());
            }
            _ => return false,
        }
        true
    }

    fn by_kernel(&self, value: &RowValue, ty: SqlType) -> Result<String> {
        let array = value.to_array(ty).map_err(sql_error)?;
        let field = ty.field("", true).with_data_type(array.data_type().clone());
        let text = as_json(&array, &field, &self.time_context)?.pop().flatten().unwrap_or_default();
        if self.is_jsonb { canonical(&text).map_err(sql_error) } else { Ok(text) }
    }
}
