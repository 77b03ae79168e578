//! The constructors of SQL/JSON and IS JSON. Each kernel takes its options and a NULL of the type after RETURNING, and then its values.

use std::collections::HashSet;

use arrow::array::{ArrayRef, AsArray, StringViewArray};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::json::sql_json::{FORMATTED, JsonFunction, JsonOption, JsonOptions};
use quire_types::{SqlType, is_range};
use quire_values::json::{self, check, items, kind, members, plain};
use quire_values::trimmed;

use super::building::{as_json, keys};
use crate::functions::base::array_arguments::list_of_texts;
use crate::functions::base::column_builders::{Row, bools};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, form, variadic};

use Kind::{Any, Array, Bool, Int8, Json, Text};

/// The index of a constructor's first value among its kernel's arguments.
const FIRST: usize = 2;

type Run = fn(&Call) -> Result<ArrayRef>;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    // The JSON of a value may depend on the session's time zone.
    let of_one = |name: &'static str, gives: Kind, run: Run| {
        Function::of(name, Volatility::Stable, vec![form(&[Int8, Any, Any], ResultType::Is(gives), run)])
    };
    let of_many =
        |name: &'static str, run: Run| Function::of(name, Volatility::Stable, vec![variadic(&[Int8, Any, Any], ResultType::Is(Json), run)]);
    vec![
        of_one(FORMATTED, Json, parsed),
        of_one(JsonFunction::Json.internal_name(), Json, parsed),
        of_one(JsonFunction::Serialize.internal_name(), Json, parsed),
        of_one(JsonFunction::Scalar.internal_name(), Json, |call| call.texts(values(call, FIRST)?.into_iter().map(Ok))),
        of_one(JsonFunction::Is.internal_name(), Bool, is_json),
        of_many(JsonFunction::Array.internal_name(), array),
        of_many(JsonFunction::Object.internal_name(), object),
        // What the aggregates gather, and what they make of it.
        of_one("quire_sql_json_element", Text, element),
        Function::udf("quire_sql_json_elements", vec![form(&[Array], ResultType::Is(Json), gathered_array)]),
        Function::of("quire_sql_json_member", Volatility::Stable, vec![form(&[Int8, Any, Any, Any], ResultType::Is(Text), member)]),
        Function::udf("quire_sql_json_members", vec![form(&[Array], ResultType::Is(Json), gathered_object)]),
    ]
}

fn has(call: &Call, option: JsonOption) -> bool {
    JsonOptions(call.int8(0).values().first().copied().unwrap_or_default()).has(option)
}

fn values(call: &Call, at: usize) -> Result<Vec<Option<String>>> {
    as_json(&call.arrays[at], &call.fields[at], call.time_context)
}

/// Returns the only value as texts. A `bytea` is read as UTF-8.
fn texts(call: &Call) -> Result<StringViewArray> {
    let array = &call.arrays[FIRST];
    if let Some(values) = array.as_binary_view_opt() {
        for bytes in values.iter().flatten() {
            let invalid = std::str::from_utf8(bytes).err().map(|error| error.valid_up_to());
            if let Some(at) = invalid.or_else(|| bytes.iter().position(|byte| *byte == 0)) {
                let message = format!("invalid byte sequence for encoding \"UTF8\": 0x{:02x}", bytes[at]);
                return Err(sql_error(SqlError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, message)));
            }
        }
    }
    Ok(arrow::compute::cast(array, &DataType::Utf8View)?.as_string_view().clone())
}

/// Whether no object in a valid JSON text has a key twice.
fn has_unique_keys(text: &str) -> bool {
    let mut open = vec![trimmed(text)];
    while let Some(value) = open.pop() {
        match kind(value) {
            json::Kind::Array => open.extend(items(value)),
            json::Kind::Object => {
                let mut seen = HashSet::new();
                if !members(value).all(|(key, _)| seen.insert(plain(key))) {
                    return false;
                }
                open.extend(members(value).map(|(_, member)| member));
            }
            _ => {}
        }
    }
    true
}

fn duplicate_key(key: Option<&str>) -> SqlError {
    let key = key.map(|key| format!(": {key}")).unwrap_or_default();
    SqlError::new(sqlstate::DUPLICATE_JSON_OBJECT_KEY_VALUE, format!("duplicate JSON object key value{key}"))
}

fn parsed(call: &Call) -> Result<ArrayRef> {
    let (texts, is_unique) = (texts(call)?, has(call, JsonOption::UniqueKeys));
    call.texts(each1(&texts, |text| {
        check(text)?;
        if is_unique && !has_unique_keys(text) { Err(duplicate_key(None)) } else { Ok(Some(text)) }
    }))
}

fn is_json(call: &Call) -> Result<ArrayRef> {
    let texts = texts(call)?;
    let [is_unique, is_scalar, is_array, is_object] =
        [JsonOption::UniqueKeys, JsonOption::Scalar, JsonOption::Array, JsonOption::Object].map(|option| has(call, option));
    bools(each1(&texts, |text| match check(text) {
        // Only a data exception says that the text is no JSON.
        Err(error) if error.code.starts_with("22") => Ok(Some(false)),
        Err(error) => Err(error),
        Ok(()) => {
            let is_excluded = match kind(trimmed(text)) {
                json::Kind::Array => is_scalar || is_object,
                json::Kind::Object => is_scalar || is_array,
                _ => is_array || is_object,
            };
            Ok(Some(!is_excluded && (!is_unique || has_unique_keys(text))))
        }
    }))
}

fn array(call: &Call) -> Result<ArrayRef> {
    let columns = (FIRST..call.arrays.len()).map(|at| values(call, at)).collect::<Result<Vec<_>>>()?;
    let null = has(call, JsonOption::NullOnNull).then_some("null");
    call.texts((0..call.rows).map(|row| Ok(Some(json::array(columns.iter().filter_map(|column| column[row].as_deref().or(null)))))))
}

/// Joins the members of an object. A member without a value is left out, but its key counts as used.
fn joined<'m>(members: impl Iterator<Item = (Option<&'m str>, Option<&'m str>)>, is_unique: bool, is_jsonb: bool) -> Row<String> {
    let (mut seen, mut shown) = (HashSet::new(), vec![]);
    for (key, value) in members {
        let key = key.ok_or_else(|| match is_jsonb {
            true => SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "field name must not be null"),
            false => SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key"),
        })?;
        if is_unique && !seen.insert(key) {
            return Err(duplicate_key((!is_jsonb).then_some(key)));
        }
        shown.extend(value.map(|value| format!("{key} : {value}")));
    }
    Ok(Some(shown.join(", ")))
}

fn returns_jsonb(call: &Call) -> bool {
    SqlType::of_field(&call.fields[1]) == Some(SqlType::Jsonb)
}

fn object(call: &Call) -> Result<ArrayRef> {
    let pairs = (FIRST + 1..call.arrays.len()).step_by(2).map(|at| Ok((keys(call, at - 1)?, values(call, at)?)));
    let pairs = pairs.collect::<Result<Vec<_>>>()?;
    let null = (!has(call, JsonOption::AbsentOnNull)).then_some("null");
    let (is_unique, is_jsonb) = (has(call, JsonOption::UniqueKeys), returns_jsonb(call));
    call.texts((0..call.rows).map(|row| {
        let members = pairs.iter().map(|(keys, values)| (keys[row].as_deref(), values[row].as_deref().or(null)));
        Ok(joined(members, is_unique, is_jsonb)?.map(|members| format!("{{{members}}}")))
    }))
}

/// Returns what JSON_ARRAYAGG gathers: an element with the white space that goes before it, or NULL for an element that is left out.
fn element(call: &Call) -> Result<ArrayRef> {
    let ty = call.arrays[FIRST].data_type();
    let is_nested = ty.is_nested() && !is_range(ty) || matches!(SqlType::of_field(&call.fields[FIRST]), Some(SqlType::Composite(_)));
    let (space, keeps_null) = (if is_nested { "\n " } else { "" }, has(call, JsonOption::NullOnNull));
    let element = |value: Option<String>| value.map(|value| format!("{space}{value}")).or_else(|| keeps_null.then(|| "null".to_string()));
    call.texts(values(call, FIRST)?.into_iter().map(|value| Ok(element(value))))
}

fn gathered_array(call: &Call) -> Result<ArrayRef> {
    call.texts(each1(list_of_texts(&call.arrays[0])?, |elements| {
        let elements = elements.into_iter().flatten().collect::<Vec<String>>().join(", ");
        Ok(Some(format!("[{}]", elements.strip_prefix("\n ").unwrap_or(&elements))))
    }))
}

/// Returns what JSON_OBJECTAGG gathers: a letter for the options, the key, and the value on a further line unless it is left out. A NULL
/// key is left out, and fails only if the row passes the aggregate's FILTER.
fn member(call: &Call) -> Result<ArrayRef> {
    let letter = match (has(call, JsonOption::UniqueKeys), returns_jsonb(call)) {
        (false, false) => '-',
        (false, true) => 'j',
        (true, false) => 'u',
        (true, true) => 'b',
    };
    let null = (!has(call, JsonOption::AbsentOnNull)).then_some("null");
    call.texts(keys(call, FIRST)?.into_iter().zip(values(call, FIRST + 1)?).map(|(key, value)| {
        let value = value.as_deref().or(null).map(|value| format!("\n{value}")).unwrap_or_default();
        Ok(Some(format!("{letter}{}{value}", key.unwrap_or_default())))
    }))
}

fn gathered_object(call: &Call) -> Result<ArrayRef> {
    call.texts(each1(list_of_texts(&call.arrays[0])?, |gathered| {
        let letter = gathered.iter().flatten().next().and_then(|member| member.chars().next());
        let members = gathered.iter().map(|member| {
            let member = member.as_deref().and_then(|member| member.get(1..)).unwrap_or_default();
            let (key, value) = member.split_once('\n').map_or((member, None), |(key, value)| (key, Some(value)));
            (Some(key).filter(|key| !key.is_empty()), value)
        });
        Ok(joined(members, matches!(letter, Some('u' | 'b')), matches!(letter, Some('j' | 'b')))?.map(|members| format!("{{ {members} }}")))
    }))
}
