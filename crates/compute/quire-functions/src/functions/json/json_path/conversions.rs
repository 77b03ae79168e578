//! The methods of a JSON path that convert a scalar: `.bigint()`, `.integer()`, `.number()`, `.decimal()` and `.boolean()`.
//!
//! Values are texts, as `jsonb` stores them. A date or time that a path has made is `None`.

use std::borrow::Cow;

use quire_error::{SqlError, sqlstate};
use quire_types::{Digits, SqlType};
use quire_values::exact::{self, Decimal};
use quire_values::json::{Kind, kind, plain};
use quire_values::{RowValue, TimeContext};

/// The greatest precision of a `numeric`, and the greatest magnitude of its scale.
const DIGITS_MAX: i64 = 1000;

fn refused(message: String) -> SqlError {
    SqlError::new(sqlstate::NON_NUMERIC_SQL_JSON_ITEM, message)
}

fn invalid(text: &str, method: &str, ty: &str) -> SqlError {
    refused(format!("argument \"{text}\" of jsonpath item method .{method}() is invalid for type {ty}"))
}

/// Returns the text of a number or the content of a string, and whether it is a number.
fn argument<'v>(value: Option<&'v str>, method: &str) -> Result<(Cow<'v, str>, bool), SqlError> {
    match value.map(|json| (json, kind(json))) {
        Some((json, Kind::Number)) => Ok((Cow::Borrowed(json), true)),
        Some((json, Kind::String)) => Ok((plain(json), false)),
        _ => Err(refused(format!("jsonpath item method .{method}() can only be applied to a string or numeric value"))),
    }
}

fn parsed(text: &str, ty: SqlType) -> Option<RowValue> {
    RowValue::parse(text, ty, &TimeContext::unknown).ok()
}

fn shown(number: &Decimal) -> String {
    let mut out = vec![];
    number.write_text(&mut out);
    String::from_utf8_lossy(&out).into_owned()
}

/// Computes `.integer()` or `.bigint()`, which have the name of their type. A number is rounded, but a string must be an integer.
pub(super) fn integer(value: Option<&str>, ty: SqlType) -> Result<String, SqlError> {
    let name = ty.name();
    let (text, is_number) = argument(value, &name)?;
    let whole = if is_number { shown(&exact::parse(text.as_bytes(), None)?.rounded(0)) } else { text.to_string() };
    parsed(&whole, ty).and_then(|number| number.as_int()).map(|number| number.to_string()).ok_or_else(|| invalid(&text, &name, &name))
}

/// Computes `.number()`, or `.decimal()` with its precision and scale.
pub(super) fn numeric(value: Option<&str>, method: &str, limits: &[i64]) -> Result<String, SqlError> {
    let (text, _) = argument(value, method)?;
    let read = |digits| exact::parse(text.as_bytes(), digits).map(|number| shown(&number)).map_err(|_| invalid(&text, method, "numeric"));
    let number = read(None)?;
    if !number.ends_with(|c: char| c.is_ascii_digit()) {
        return Err(refused(format!("NaN or Infinity is not allowed for jsonpath item method .{method}()")));
    }
    let Some(precision) = limits.first() else { return Ok(number) };
    let within = |what: &str, given: i64, min: i64| match (min..=DIGITS_MAX).contains(&given) {
        true => Ok(given),
        false => {
            Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("NUMERIC {what} {given} must be between {min} and {DIGITS_MAX}")))
        }
    };
    let precision = within("precision", *precision, 1)? as u16;
    let scale = within("scale", limits.get(1).copied().unwrap_or(0), -DIGITS_MAX)? as i16;
    read(Some(Digits { precision, scale }))
}

/// Computes `.boolean()`. A number must be an integer, and a string one of SQL's words for a truth.
pub(super) fn boolean(value: Option<&str>) -> Result<String, SqlError> {
    let (text, truth) = match value.map(|json| (json, kind(json))) {
        Some((json @ ("true" | "false"), _)) => return Ok(json.to_string()),
        Some((json, Kind::Number)) => (Cow::Borrowed(json), json.parse::<i32>().ok().map(|number| number != 0)),
        Some((json, Kind::String)) => (plain(json), parsed(&plain(json), SqlType::Bool).map(|truth| truth.is_true())),
        _ => return Err(refused("jsonpath item method .boolean() can only be applied to a boolean, string, or numeric value".into())),
    };
    truth.map(|truth| truth.to_string()).ok_or_else(|| invalid(&text, "boolean", "boolean"))
}
