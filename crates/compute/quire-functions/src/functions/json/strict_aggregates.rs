//! What the JSON aggregates with `_strict` or `_unique` in their names gather, and what they make of it.

use std::collections::HashSet;

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;

use super::building::{as_json, json_list, keys, made};
use crate::functions::base::array_arguments::list_of_texts;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Any, Array, Json, Jsonb, Text};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, form};

/// What an aggregate that builds an object does with NULL values and with repeated keys.
#[derive(Clone, Copy)]
struct Rules {
    skips_nulls: bool,
    needs_unique_keys: bool,
}

const STRICT: Rules = Rules { skips_nulls: true, needs_unique_keys: false };
const UNIQUE: Rules = Rules { skips_nulls: false, needs_unique_keys: true };
const UNIQUE_STRICT: Rules = Rules { skips_nulls: true, needs_unique_keys: true };

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let of_all = |name: &'static str, gives: Kind, run: fn(&Call) -> Result<ArrayRef>| {
        Function::udf(name, vec![form(&[Array], ResultType::Is(gives), run)])
    };
    vec![
        Function::of("quire_json_entry", Volatility::Stable, vec![form(&[Any, Any], ResultType::Is(Text), entries)]),
        of_all("quire_json_strict_list", Json, lists),
        of_all("quire_jsonb_strict_list", Jsonb, lists),
        of_all("quire_json_strict_object", Json, |call| objects(call, STRICT)),
        of_all("quire_jsonb_strict_object", Jsonb, |call| objects(call, STRICT)),
        of_all("quire_json_unique_object", Json, |call| objects(call, UNIQUE)),
        of_all("quire_jsonb_unique_object", Jsonb, |call| objects(call, UNIQUE)),
        of_all("quire_json_unique_strict_object", Json, |call| objects(call, UNIQUE_STRICT)),
        of_all("quire_jsonb_unique_strict_object", Jsonb, |call| objects(call, UNIQUE_STRICT)),
    ]
}

fn lists(call: &Call) -> Result<ArrayRef> {
    made(call, each1(list_of_texts(&call.arrays[0])?, |items| Ok(Some(json_list(items.iter().flatten().map(String::as_str))))))
}

/// Returns each row's quoted key, and on a further line its value unless that is NULL. A NULL key gives NULL.
fn entries(call: &Call) -> Result<ArrayRef> {
    let pairs = keys(call, 0)?.into_iter().zip(as_json(&call.arrays[1], &call.fields[1], call.time_context)?);
    call.texts(pairs.map(|(key, value)| Ok(key.map(|key| value.map_or_else(|| key.clone(), |value| format!("{key}\n{value}"))))))
}

fn objects(call: &Call, rules: Rules) -> Result<ArrayRef> {
    let is_jsonb = SqlType::of_field(call.returns) == Some(SqlType::Jsonb);
    let rows = each1(list_of_texts(&call.arrays[0])?, |entries| {
        let (mut seen, mut members) = (HashSet::new(), vec![]);
        for entry in &entries {
            let entry = entry.as_deref().ok_or_else(|| null_key(is_jsonb))?;
            let (key, value) = entry.split_once('\n').map_or((entry, None), |(key, value)| (key, Some(value)));
            if rules.needs_unique_keys && !seen.insert(key) {
                let named = if is_jsonb { String::new() } else { format!(": {key}") };
                return Err(SqlError::new(sqlstate::DUPLICATE_JSON_OBJECT_KEY_VALUE, format!("duplicate JSON object key value{named}")));
            }
            if value.is_some() || !rules.skips_nulls {
                members.push(format!("{key} : {}", value.unwrap_or("null")));
            }
        }
        Ok(Some(format!("{{ {} }}", members.join(", "))))
    });
    made(call, rows)
}

fn null_key(is_jsonb: bool) -> SqlError {
    if is_jsonb {
        SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "field name must not be null")
    } else {
        SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key")
    }
}
