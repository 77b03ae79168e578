//! Translates the patterns of LIKE … ESCAPE into LIKE patterns with a backslash escape, and those of SIMILAR TO into regular expressions.

use arrow::array::ArrayRef;
use datafusion::common::Result as Planned;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};

use crate::functions::base::column_builders::bools;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, each2, form};

/// Name of the kernel that translates a LIKE pattern. Its second argument is the escape character, or empty for none.
const LIKE_PATTERN: &str = "quire_like_pattern";
const SIMILAR_PATTERN: &str = "quire_similar_pattern";
/// Name of a LIKE kernel that can be cancelled, for patterns whose automaton would be slow.
const STEPWISE_LIKE: &str = "quire_stepwise_like";

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(LIKE_PATTERN, forms(|call| written(call, like_pattern))),
        Function::udf(SIMILAR_PATTERN, forms(|call| written(call, similar_pattern))),
        Function::udf(
            STEPWISE_LIKE,
            vec![form(&[Kind::Text, Kind::Text], ResultType::Is(Kind::Bool), |call| {
                bools(each2(call.text(0), call.text(1), |text, pattern| Ok(Some(matches_like(text, pattern)))))
            })],
        ),
    ]
}

/// Returns the kernel of `like_escape` for `bytea`. Each byte stands for the character of its number.
pub(crate) fn bytes_udf() -> ScalarUDF {
    let rewritten = form(&[Kind::Bytea, Kind::Bytea], ResultType::Is(Kind::Bytea), |call| {
        call.blobs(each2(call.bytes(0), call.bytes(1), |pattern, escape| {
            if escape.len() > 1 {
                return Err(long_escape());
            }
            let pattern: String = pattern.iter().copied().map(char::from).collect();
            Ok(Some(like_pattern(&pattern, escape.first().copied().map(char::from))?.chars().map(|c| c as u8).collect()))
        }))
    });
    Function::udf("quire_like_bytes_pattern", vec![rewritten])
}

fn long_escape() -> SqlError {
    SqlError::new(sqlstate::INVALID_ESCAPE_SEQUENCE, "invalid escape string").with_hint("Escape string must be empty or one character.")
}

fn forms(run: fn(&Call) -> Planned<ArrayRef>) -> Vec<Form> {
    vec![form(&[Kind::Text, Kind::Text], ResultType::Is(Kind::Text), run)]
}

fn written(call: &Call, in_words: fn(&str, Option<char>) -> Result<String, SqlError>) -> Planned<ArrayRef> {
    call.texts(each2(call.text(0), call.text(1), |pattern, escape| {
        if escape.chars().nth(1).is_some() {
            return Err(long_escape());
        }
        in_words(pattern, escape.chars().next()).map(Some)
    }))
}

/// Whether a text matches a LIKE pattern. A backslash at the pattern's end stands for itself, as in Arrow's kernel. A mismatch backtracks
/// only to the last `%`.
pub(crate) fn matches_like(text: &str, pattern: &str) -> bool {
    let mut retries = 0u32;
    let (mut text, mut pattern, mut retry) = (text.chars(), pattern.chars(), None);
    loop {
        let is_match = match pattern.next() {
            Some('%') if pattern.as_str().is_empty() => return true,
            Some('%') => {
                retry = Some((text.clone(), pattern.clone()));
                true
            }
            Some('_') => text.next().is_some(),
            Some('\\') => pattern.next().or(Some('\\')) == text.next(),
            None if text.as_str().is_empty() => return true,
            wanted => wanted == text.next(),
        };
        if !is_match {
            let Some((rest, after)) = retry.as_mut() else { return false };
            if rest.next().is_none() {
                return false;
            }
            retries = retries.wrapping_add(1);
            if retries.is_multiple_of(1024) {
                quire_kit::cancel::checkpoint();
            }
            (text, pattern) = (rest.clone(), after.clone());
        }
    }
}

/// Rewrites a LIKE pattern with the escape character `escape` to use the backslash instead.
pub fn like_pattern(pattern: &str, escape: Option<char>) -> Result<String, SqlError> {
    let mut out = String::new();
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        if Some(c) == escape {
            let ends = || SqlError::new(sqlstate::INVALID_ESCAPE_SEQUENCE, "LIKE pattern must not end with escape character");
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

/// Translates a SIMILAR TO pattern into a regular expression over the whole string. The part between two escaped double quotes, which
/// `substring` returns, becomes a capture group.
pub fn similar_pattern(pattern: &str, escape: Option<char>) -> Result<String, SqlError> {
    let mut parts = similar_parts(pattern, escape).into_iter();
    match (parts.next().unwrap_or_default(), parts.next(), parts.next(), parts.next()) {
        (whole, None, ..) => Ok(format!("^(?:{whole})$")),
        // What comes first is as short as it can be, and then the wanted part is as long as it can be.
        (before, Some(wanted), after, None) => Ok(format!("^(?:{before}){{1,1}}?({wanted}){{1,1}}(?:{})$", after.unwrap_or_default())),
        _ => Err(SqlError::new(
            sqlstate::INVALID_USE_OF_ESCAPE_CHARACTER,
            "SQL regular expression may not contain more than two escape-double-quote separators",
        )),
    }
}

/// Splits a SIMILAR TO pattern at its escaped double quotes, and translates each part into a regular expression.
fn similar_parts(pattern: &str, escape: Option<char>) -> Vec<String> {
    let (mut parts, mut part) = (vec![], String::new());
    // The depth of brackets, as in `[[:alpha:]_]`, and the characters since the outermost: a `]` that comes first is a member.
    let (mut depth, mut opening) = (0, 0);
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        let is_first_member = depth == 1 && opening == 0;
        opening += usize::from(c != '^' || !part.ends_with('['));
        match c {
            _ if Some(c) == escape => match characters.next() {
                Some('"') if depth == 0 => parts.push(std::mem::take(&mut part)),
                Some(next) => part.push_str(&format!("\\{next}")),
                None => {}
            },
            '\\' => part.push_str(r"\\"),
            '[' => {
                (depth, opening) = (depth + 1, if depth == 0 { 0 } else { opening });
                part.push(c);
            }
            _ if depth > 0 => {
                depth -= usize::from(c == ']' && !is_first_member);
                part.push(c);
            }
            '%' => part.push_str(".*"),
            '_' => part.push('.'),
            '(' => part.push_str("(?:"),
            '.' | '^' | '$' => part.push_str(&format!("\\{c}")),
            _ => part.push(c),
        }
    }
    parts.push(part);
    parts
}
