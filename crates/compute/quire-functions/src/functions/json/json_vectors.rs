//! `json_to_tsvector` and `jsonb_to_tsvector`: the lexemes of selected kinds of values in a document.

use std::borrow::Cow;

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::json;

use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};
use crate::functions::text::text_search::configured;

use Kind::{Any, Json, Jsonb, Tsvector};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let udf = |name, takes: &'static [Kind]| Function::udf(name, vec![form(takes, ResultType::Is(Tsvector), vectors)]);
    vec![udf("json_to_tsvector", &[Any, Json, Jsonb]), udf("jsonb_to_tsvector", &[Any, Jsonb, Jsonb])]
}

fn vectors(call: &Call) -> Result<ArrayRef> {
    configured(call, |config, document, row| {
        let parts = Parts::asked(call.text(2).value(row))?;
        let mut words = vec![];
        parts.of(document.trim_start(), &mut words);
        Ok(config.vector(words.iter().map(AsRef::as_ref))?.write())
    })
}

/// The kinds of values in a JSON document that `json_to_tsvector` indexes.
#[derive(Default)]
struct Parts {
    strings: bool,
    numbers: bool,
    booleans: bool,
    keys: bool,
}

impl Parts {
    /// Parses the filter argument of `json_to_tsvector`, such as `"all"` or `["string", "key"]`.
    fn asked(filter: &str) -> std::result::Result<Parts, SqlError> {
        const KNOWN: &str = "Possible values are: \"string\", \"numeric\", \"boolean\", \"key\", and \"all\".";
        let mut parts = Parts::default();
        let mut add = |part: &str| {
            if json::kind(part) != json::Kind::String {
                return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "flag array element is not a string").with_hint(KNOWN));
            }
            match json::plain(part).to_lowercase().as_str() {
                "all" => parts = Parts { strings: true, numbers: true, booleans: true, keys: true },
                "string" => parts.strings = true,
                "numeric" => parts.numbers = true,
                "boolean" => parts.booleans = true,
                "key" => parts.keys = true,
                _ => {
                    let message = format!("wrong flag in flag array: \"{}\"", json::plain(part));
                    return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message).with_hint(KNOWN));
                }
            }
            Ok(())
        };
        match json::kind(filter) {
            json::Kind::Object => {
                return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "wrong flag type, only arrays and scalars are allowed"));
            }
            json::Kind::Array => json::items(filter).try_for_each(add)?,
            _ => add(filter)?,
        }
        Ok(parts)
    }

    fn of<'a>(&self, value: &'a str, found: &mut Vec<Cow<'a, str>>) {
        match json::kind(value) {
            json::Kind::String if self.strings => found.push(json::plain(value)),
            json::Kind::Number if self.numbers => found.push(value.trim_end().into()),
            json::Kind::Bool if self.booleans => found.push(value.trim_end().into()),
            json::Kind::Array => json::items(value).for_each(|item| self.of(item, found)),
            json::Kind::Object => json::members(value).for_each(|(key, item)| {
                found.extend(self.keys.then(|| json::plain(key)));
                self.of(item, found);
            }),
            _ => {}
        }
    }
}
