//! Parts of `json` and `jsonb` values: the operators that extract them, and the functions that describe them or return them as rows.
//!
//! Both types are read alike. Only a `jsonb` has sorted keys, so that a search for a key may end early.

use std::borrow::Cow;

use arrow::array::{Array, ArrayRef};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::json::{self, items, kind, members};

use super::lookups::Lookups;
use crate::functions::base::array_arguments::Paths;
use crate::functions::base::column_builders::int4s;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, form};

use Kind::{Int4, Json, Jsonb, Text};

/// The name prefix of kernels for set-returning functions, which return their rows as an array.
const ROWS_OF: &str = "quire_rows_of_";

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let texts = ResultType::List(Text);
    let type_of = |call: &Call| call.texts(each1(call.text(0), |value| Ok(Some(kind(quire_values::trimmed(value)).name()))));
    let of = |name, gives, run| Function::udf(name, vec![form(&[Json], gives, run)]);
    let of_jsonb = |name, gives, run| Function::udf(name, vec![form(&[Jsonb], gives, run)]);
    vec![
        of("json_array_length", ResultType::Is(Int4), lengths),
        of_jsonb("jsonb_array_length", ResultType::Is(Int4), lengths),
        of("json_typeof", ResultType::Is(Text), type_of),
        of_jsonb("jsonb_typeof", ResultType::Is(Text), type_of),
        of("quire_rows_of_json_array_elements", texts, |call| elements(call, false)),
        of("quire_rows_of_json_array_elements_text", texts, |call| elements(call, true)),
        of_jsonb("quire_rows_of_jsonb_array_elements", texts, |call| elements(call, false)),
        of_jsonb("quire_rows_of_jsonb_array_elements_text", texts, |call| elements(call, true)),
        of("quire_rows_of_json_object_keys", texts, keys),
        of_jsonb("quire_rows_of_jsonb_object_keys", texts, keys),
        // The columns of each.
        of("quire_rows_of_json_each_key", texts, keys),
        of("quire_rows_of_json_each_value", texts, |call| member_values(call, false)),
        of("quire_rows_of_json_each_text_key", texts, keys),
        of("quire_rows_of_json_each_text_value", texts, |call| member_values(call, true)),
        of_jsonb("quire_rows_of_jsonb_each_key", texts, keys),
        of_jsonb("quire_rows_of_jsonb_each_value", texts, |call| member_values(call, false)),
        of_jsonb("quire_rows_of_jsonb_each_text_key", texts, keys),
        of_jsonb("quire_rows_of_jsonb_each_text_value", texts, |call| member_values(call, true)),
    ]
}

/// Returns the kernels of the JSON operators `->`, `->>`, `#>` and `#>>`, and of subscripts.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    vec![
        get(),
        Function::udf(
            "quire_json_get_text",
            vec![
                form(&[Json, Text], ResultType::Is(Text), |c| by_key(c, true)),
                form(&[Json, Int4], ResultType::Is(Text), |c| by_index(c, true)),
                form(&[Jsonb, Text], ResultType::Is(Text), |c| by_key(c, true)),
                form(&[Jsonb, Int4], ResultType::Is(Text), |c| by_index(c, true)),
            ],
        ),
        Function::udf(
            "quire_json_path",
            vec![
                form(&[Json, Kind::Array], ResultType::Is(Json), |c| by_path(c, false)),
                form(&[Jsonb, Kind::Array], ResultType::Is(Jsonb), |c| by_path(c, false)),
            ],
        ),
        Function::udf(
            "quire_json_path_text",
            vec![
                form(&[Json, Kind::Array], ResultType::Is(Text), |c| by_path(c, true)),
                form(&[Jsonb, Kind::Array], ResultType::Is(Text), |c| by_path(c, true)),
            ],
        ),
        subscript(),
    ]
}

/// Returns the kernel of `document -> key`.
pub(crate) fn get() -> ScalarUDF {
    Function::udf(
        "quire_json_get",
        vec![
            form(&[Json, Text], ResultType::Is(Json), |c| by_key(c, false)),
            form(&[Json, Int4], ResultType::Is(Json), |c| by_index(c, false)),
            form(&[Jsonb, Text], ResultType::Is(Jsonb), |c| by_key(c, false)),
            form(&[Jsonb, Int4], ResultType::Is(Jsonb), |c| by_index(c, false)),
        ],
    )
}

/// Returns the kernel of the `jsonb` subscript `document[step]`.
pub(crate) fn subscript() -> ScalarUDF {
    Function::udf("quire_jsonb_item", vec![form(&[Jsonb, Text], ResultType::Is(Jsonb), by_arguments)])
}

/// Whether a call's first argument is a `jsonb`.
fn is_ordered(call: &Call) -> bool {
    SqlType::of_field(&call.fields[0]) == Some(SqlType::Jsonb)
}

/// Starts the lookups in the documents of a call's first argument.
fn lookups_of<'a>(call: &'a Call<'a>) -> Lookups<'a> {
    if is_ordered(call) { Lookups::in_jsonb(call.room) } else { Lookups::in_json(call.room) }
}

/// Returns an extracted JSON part as JSON, or if `as_text` as text: a string without its quotes, and NULL for `null`.
pub(crate) fn leave(part: Option<&str>, as_text: bool) -> Option<Cow<'_, str>> {
    match part {
        Some(part) if as_text => match kind(part) {
            json::Kind::String => Some(json::plain(part)),
            json::Kind::Null => None,
            _ => Some(Cow::Borrowed(part)),
        },
        part => part.map(Cow::Borrowed),
    }
}

fn by_key(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let mut lookups = lookups_of(call);
    let (documents, keys) = (call.text(0), call.text(1));
    call.texts((0..call.rows).map(|row| {
        if documents.is_null(row) || keys.is_null(row) {
            return Ok(None);
        }
        Ok(leave(lookups.member(quire_values::trimmed(documents.value(row)), keys.value(row))?, as_text))
    }))
}

fn by_index(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let is_jsonb = is_ordered(call);
    let mut lookups = lookups_of(call);
    call.texts(each2(call.text(0), call.int4(1), |value, place| {
        let value = quire_values::trimmed(value);
        // PostgreSQL treats a `jsonb` scalar as an array of one element.
        let is_single = is_jsonb && !matches!(kind(value), json::Kind::Array | json::Kind::Object);
        let found = if is_single { matches!(place, 0 | -1).then_some(value) } else { lookups.element(value, place)? };
        Ok(leave(found, as_text))
    }))
}

fn by_path(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let mut lookups = lookups_of(call);
    let (documents, mut paths) = (call.text(0), Paths::of(&call.arrays[1])?);
    call.texts((0..call.rows).map(|row| {
        let Some(path) = paths.at(row)?.filter(|_| documents.is_valid(row)) else { return Ok(None) };
        Ok(leave(lookups.at_path(quire_values::trimmed(documents.value(row)), path)?, as_text))
    }))
}

fn by_arguments(call: &Call) -> Result<ArrayRef> {
    let mut lookups = lookups_of(call);
    let as_text = SqlType::of_field(call.returns) == Some(SqlType::Text);
    call.texts((0..call.rows).map(|row| {
        if call.arrays.iter().any(|a| a.is_null(row)) {
            return Ok(None);
        }
        let steps: Vec<_> = (1..call.arrays.len()).map(|i| Some(call.text(i).value(row).to_string())).collect();
        Ok(leave(lookups.at_path(quire_values::trimmed(call.text(0).value(row)), &steps)?, as_text))
    }))
}

fn refused<T>(message: impl Into<String>) -> std::result::Result<T, SqlError> {
    Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message))
}

fn lengths(call: &Call) -> Result<ArrayRef> {
    let mut lookups = lookups_of(call);
    int4s(each1(call.text(0), |value| {
        let value = quire_values::trimmed(value);
        match kind(value) {
            json::Kind::Array => Ok(Some(lookups.element_count(value)? as i32)),
            json::Kind::Object => refused("cannot get array length of a non-array"),
            _ => refused("cannot get array length of a scalar"),
        }
    }))
}

/// Returns the SQL name of the called function, for errors: the kernel's name without its prefix and column suffix.
fn called<'a>(call: &'a Call) -> &'a str {
    let name = call.returns.name();
    let name = name.strip_prefix(ROWS_OF).unwrap_or(name);
    name.strip_suffix("_key").or(name.strip_suffix("_value")).unwrap_or(name)
}

fn elements(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let name = called(call);
    let of_jsonb = name.starts_with("jsonb");
    call.text_lists(each1(call.text(0), |value| {
        let value = quire_values::trimmed(value);
        match kind(value) {
            json::Kind::Array => Ok(Some(items(value).map(|item| leave(Some(item), as_text).map(Cow::into_owned)).collect())),
            json::Kind::Object if of_jsonb => refused("cannot extract elements from an object"),
            json::Kind::Object => refused(format!("cannot call {name} on a non-array")),
            _ if of_jsonb => refused("cannot extract elements from a scalar"),
            _ => refused(format!("cannot call {name} on a scalar")),
        }
    }))
}

/// Iterates over the members of a JSON object for the set-returning function `name`. Fails if the value is not an object.
fn member_rows<'a>(name: &str, value: &'a str) -> std::result::Result<impl Iterator<Item = (&'a str, &'a str)>, SqlError> {
    let value = quire_values::trimmed(value);
    let is_keys = name.ends_with("object_keys");
    match kind(value) {
        json::Kind::Object => Ok(members(value)),
        json::Kind::Array if is_keys => refused(format!("cannot call {name} on an array")),
        _ if is_keys => refused(format!("cannot call {name} on a scalar")),
        _ if name.starts_with("jsonb") => refused(format!("cannot call {name} on a non-object")),
        json::Kind::Array => refused("cannot deconstruct an array as an object"),
        _ => refused("cannot deconstruct a scalar"),
    }
}

fn keys(call: &Call) -> Result<ArrayRef> {
    let name = called(call);
    call.text_lists(each1(call.text(0), |value| {
        Ok(Some(member_rows(name, value)?.map(|(key, _)| Some(json::plain(key).into_owned())).collect()))
    }))
}

fn member_values(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let name = called(call);
    call.text_lists(each1(call.text(0), |value| {
        Ok(Some(member_rows(name, value)?.map(|(_, value)| leave(Some(value), as_text).map(Cow::into_owned)).collect()))
    }))
}
