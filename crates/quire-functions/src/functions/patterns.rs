//! Patterns of LIKE … ESCAPE and SIMILAR TO, in the words of those that there are: LIKE with a backslash, and regular expressions.

use arrow::array::ArrayRef;
use datafusion::common::Result as Planned;
use datafusion::logical_expr::ScalarUDF;

use super::native::Call;
use super::overloads::{Form, Function, Gives, Kind, each2, form};
use crate::SqlError;

/// The functions that do so for patterns which are no constants. Their second argument is the escape character, or nothing.
pub const LIKE_PATTERN: &str = "quire_like_pattern";
pub const SIMILAR_PATTERN: &str = "quire_similar_pattern";

pub(super) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(LIKE_PATTERN, forms(|call| written(call, like_pattern))),
        Function::udf(SIMILAR_PATTERN, forms(|call| written(call, similar_pattern))),
    ]
}

fn forms(run: fn(&Call) -> Planned<ArrayRef>) -> Vec<Form> {
    vec![form(&[Kind::Text, Kind::Text], Gives::Is(Kind::Text), run)]
}

fn written(call: &Call, in_words: fn(&str, Option<char>) -> Result<String, SqlError>) -> Planned<ArrayRef> {
    call.texts(each2(call.text(0), call.text(1), |pattern, escape| in_words(pattern, escape.chars().next()).map(Some)))
}

/// A LIKE pattern with the backslash for its escape character.
pub fn like_pattern(pattern: &str, escape: Option<char>) -> Result<String, SqlError> {
    let mut out = String::new();
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        if Some(c) == escape {
            let ends = || SqlError::new("22025", "LIKE pattern must not end with escape character");
            out.push('\\');
            out.push(characters.next().ok_or_else(ends)?);
        } else {
            if c == '\\' {
                out.push('\\');
            }
            out.push(c);
        }
    }
    Ok(out)
}

/// SIMILAR TO's pattern as a regular expression over the whole string. The part that `substring` is to give stands between two double quotes with
/// the escape character before them, and becomes a group.
pub fn similar_pattern(pattern: &str, escape: Option<char>) -> Result<String, SqlError> {
    let (mut parts, mut characters) = (vec![String::new()], pattern.chars());
    while let Some(c) = characters.next() {
        let next = if Some(c) == escape { characters.next() } else { None };
        if next == Some('"') {
            parts.push(String::new());
        } else if let Some(part) = parts.last_mut() {
            part.extend([Some(c), next].into_iter().flatten());
        }
    }
    let parts = parts.iter().map(|part| similar_part(part, escape)).collect::<Result<Vec<_>, _>>()?;
    match parts.as_slice() {
        [whole] => Ok(format!("^(?:{whole})$")),
        // What comes first is as short as it can be.
        [before, wanted, after] => Ok(format!("^(?U:{before})({wanted})(?:{after})$")),
        [before, wanted] => Ok(format!("^(?U:{before})({wanted})$")),
        _ => Err(SqlError::new("2200C", "SQL regular expression may not contain more than two escape-double-quote separators")),
    }
}

fn similar_part(pattern: &str, escape: Option<char>) -> Result<String, SqlError> {
    let mut out = String::new();
    let mut in_brackets = false;
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        if Some(c) == escape {
            let next = characters.next().ok_or_else(|| SqlError::new("22025", "invalid escape string"))?;
            out.push('\\');
            out.push(next);
            continue;
        }
        match c {
            '[' if !in_brackets => {
                in_brackets = true;
                out.push('[');
            }
            ']' if in_brackets => {
                in_brackets = false;
                out.push(']');
            }
            c if in_brackets => out.push(c),
            '%' => out.push_str("(?s:.*)"),
            '_' => out.push_str("(?s:.)"),
            '(' => out.push_str("(?:"),
            '\\' | '.' | '^' | '$' => {
                out.push('\\');
                out.push(c);
            }
            c => out.push(c),
        }
    }
    Ok(out)
}
