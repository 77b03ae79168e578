//! `parse_ident`: the parts of a qualified name.

use arrow::array::{Array as _, ArrayRef, AsArray};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::is_blank;

use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

pub(crate) fn udf() -> ScalarUDF {
    let names = ResultType::List(Kind::Text);
    Function::udf("parse_ident", vec![form(&[Kind::Text], names, parts_of), form(&[Kind::Text, Kind::Bool], names, parts_of)])
}

fn parts_of(call: &Call) -> Result<ArrayRef> {
    call.text_lists((0..call.rows).map(|row| {
        if call.arrays.iter().any(|array| array.is_null(row)) {
            return Ok(None);
        }
        let strict = call.arrays.get(1).is_none_or(|strict| strict.as_boolean().value(row));
        parts(call.text(0).value(row), strict).map(|parts| Some(parts.into_iter().map(Some).collect()))
    }))
}

/// Splits a qualified name into identifiers. Fails with 22023 if the text is no name, or if `strict` and other text follows the name.
fn parts(text: &str, strict: bool) -> std::result::Result<Vec<String>, SqlError> {
    let invalid = || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("string is not a valid identifier: \"{text}\""));
    let mut rest = text.trim_start_matches(is_blank);
    let mut parts = vec![];
    loop {
        let (part, after) = match rest.strip_prefix('"') {
            Some(quoted) => {
                let (part, after) = unquoted(quoted).ok_or_else(|| invalid().with_detail("String has unclosed double quotes."))?;
                if part.is_empty() {
                    return Err(invalid().with_detail("Quoted identifier must not be empty."));
                }
                (part, after)
            }
            None => {
                let begins = |c: char| c == '_' || c.is_ascii_alphabetic() || !c.is_ascii();
                let length = if rest.starts_with(begins) {
                    rest.find(|c: char| !(begins(c) || c.is_ascii_digit() || c == '$')).unwrap_or(rest.len())
                } else {
                    0
                };
                match rest.split_at(length) {
                    ("", after) if after.starts_with('.') => return Err(invalid().with_detail("No valid identifier before \".\".")),
                    ("", _) if !parts.is_empty() => return Err(invalid().with_detail("No valid identifier after \".\".")),
                    ("", _) => return Err(invalid()),
                    (part, after) => (part.to_ascii_lowercase(), after),
                }
            }
        };
        parts.push(part);
        let after = after.trim_start_matches(is_blank);
        match after.strip_prefix('.') {
            Some(next) => rest = next.trim_start_matches(is_blank),
            None if strict && !after.is_empty() => return Err(invalid()),
            None => return Ok(parts),
        }
    }
}

/// Parses a quoted identifier after its opening quote. Returns the identifier and the text after the closing quote.
fn unquoted(text: &str) -> Option<(String, &str)> {
    let (mut part, mut rest) = (String::new(), text);
    loop {
        let (before, after) = rest.split_once('"')?;
        part.push_str(before);
        match after.strip_prefix('"') {
            Some(next) => {
                part.push('"');
                rest = next;
            }
            None => return Some((part, after)),
        }
    }
}
