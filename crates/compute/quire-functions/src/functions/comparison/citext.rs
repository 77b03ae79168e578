//! Case-insensitive search functions for `citext`, which keeps its spelling but compares by its lower case.

use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::{lower_letter, upper_letter};
use regex::{NoExpand, Regex};

use crate::functions::base::overloads::{Function, Kind, ResultType, each3, form};

/// Returns the case-insensitive variants of `replace` and `split_part`.
pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let text = ResultType::Is(Kind::Text);
    vec![
        Function::udf(
            "quire_citext_replace",
            vec![form(&[Kind::Text, Kind::Text, Kind::Text], text, |call| {
                call.texts(each3(call.text(0), call.text(1), call.text(2), |value, from, to| {
                    Ok(Some(if from.is_empty() {
                        value.to_string()
                    } else {
                        anywhere(from)?.replace_all(value, NoExpand(to)).into_owned()
                    }))
                }))
            })],
        ),
        Function::udf(
            "quire_citext_split_part",
            vec![
                form(&[Kind::Text, Kind::Text, Kind::Int8], text, |call| {
                    call.texts(each3(call.text(0), call.text(1), call.int8(2), |value, separator, place| {
                        let Some(place) = usize::try_from(place).ok().and_then(|place| place.checked_sub(1)) else { return Ok(None) };
                        Ok(anywhere(separator)?.split(value).nth(place).map(str::to_string))
                    }))
                })
                .also_serving(&[Kind::Text, Kind::Text, Kind::Int4]),
            ],
        ),
    ]
}

/// Builds a regular expression that matches the text literally, with each character in lower or upper case, as `~*` does.
fn anywhere(text: &str) -> std::result::Result<Regex, SqlError> {
    let cases = |letter| format!(r"[\x{{{:X}}}\x{{{:X}}}]", u32::from(lower_letter(letter)), u32::from(upper_letter(letter)));
    Regex::new(&text.chars().map(cases).collect::<String>())
        .map_err(|error| SqlError::new(sqlstate::INVALID_REGULAR_EXPRESSION, error.to_string()))
}
