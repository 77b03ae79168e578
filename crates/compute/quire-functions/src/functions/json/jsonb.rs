//! Functions of whole `jsonb` values: comparison, containment and modification.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::json::{self, Change, items, kind};
use quire_values::keys::jsonb_keys;

use super::lookups::Lookups;
use crate::functions::base::array_arguments::{Paths, each_path};
use crate::functions::base::column_builders::{Row, bools};
use crate::functions::base::native::{Call, plain};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, form, variadic};

use Kind::{Bool, Int4, Jsonb, Text};

/// Name of the kernel that computes the comparison key of a `jsonb`.
pub(crate) const JSONB_KEY: &str = "quire_jsonb_key";
/// Name of the kernel for the `jsonb` operator `@>`.
pub(crate) const CONTAINS: &str = "quire_jsonb_contains";

pub(crate) fn key_function() -> ScalarUDF {
    let bytes = ResultType::By(|_| plain(DataType::BinaryView));
    Function::udf(
        JSONB_KEY,
        vec![form(&[Jsonb], bytes, |call| Ok(jsonb_keys(call.text(0)))), form(&[Text], bytes, |call| Ok(jsonb_keys(call.text(0))))],
    )
}

/// Returns the kernels of the `jsonb` operators.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    vec![
        key_function(),
        Function::udf(
            CONTAINS,
            vec![form(&[Jsonb, Jsonb], ResultType::Is(Bool), |call| {
                let mut lookups = Lookups::in_jsonb(call.room);
                bools(each2(call.text(0), call.text(1), |value, part| lookups.contains(value, part).map(Some)))
            })],
        ),
        Function::udf(
            "quire_jsonb_has",
            vec![form(&[Jsonb, Text], ResultType::Is(Bool), |call| {
                let mut lookups = Lookups::in_jsonb(call.room);
                bools(each2(call.text(0), call.text(1), |value, key| has(&mut lookups, value, key).map(Some)))
            })],
        ),
        Function::udf("quire_jsonb_has_any", of_keys(Bool, |call| has_each(call, true))),
        Function::udf("quire_jsonb_has_all", of_keys(Bool, |call| has_each(call, false))),
        Function::udf(
            "quire_jsonb_concat",
            vec![form(&[Jsonb, Jsonb], ResultType::Is(Jsonb), |call| {
                call.texts(each2(call.text(0), call.text(1), |one, other| json::concatenated(one, other).map(Some)))
            })],
        ),
        Function::udf(
            "quire_jsonb_delete",
            vec![
                form(&[Jsonb, Text], ResultType::Is(Jsonb), |call| {
                    call.texts(each2(call.text(0), call.text(1), |value, key| json::delete_keys(value, [key]).map(Some)))
                }),
                form(&[Jsonb, Int4], ResultType::Is(Jsonb), |call| {
                    call.texts(each2(call.text(0), call.int4(1), |value, place| json::delete_at(value, place).map(Some)))
                }),
                form(&[Jsonb, Kind::Array], ResultType::Is(Jsonb), |call| {
                    call.texts(each_path(call, 1, |_, value, keys| {
                        json::delete_keys(value, keys.iter().flatten().map(String::as_str)).map(Some)
                    })?)
                }),
            ],
        ),
        Function::udf(
            "quire_jsonb_delete_path",
            of_keys(Jsonb, |call| call.texts(each_path(call, 1, |_, value, path| json::delete_path(value, path).map(Some))?)),
        ),
        Function::udf("quire_jsonb_assign", vec![variadic(&[Jsonb, Jsonb, Text], ResultType::Is(Jsonb), assign)]),
    ]
}

/// Returns the overloads for a `jsonb` and an array of texts, which may be a quoted literal.
fn of_keys(gives: Kind, run: fn(&Call) -> Result<ArrayRef>) -> Vec<crate::functions::base::overloads::Form> {
    vec![form(&[Jsonb, Kind::Array], ResultType::Is(gives), run), form(&[Jsonb, Text], ResultType::Is(gives), run)]
}

/// Returns the `jsonb` functions that modify or format a value, such as `jsonb_set`.
pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let set = |name, run: fn(&Call) -> Result<ArrayRef>| {
        let gives = ResultType::Is(Jsonb);
        Function::udf(name, vec![form(&[Jsonb, Kind::Array, Jsonb, Bool], gives, run)])
    };
    vec![
        set("jsonb_set", |call| changed(call, |create| if create { Change::Create } else { Change::Replace }, true)),
        set("jsonb_insert", |call| changed(call, |after| if after { Change::InsertAfter } else { Change::InsertBefore }, false)),
        Function::udf("jsonb_set_lax", vec![form(&[Jsonb, Kind::Array, Jsonb, Bool, Text], ResultType::Is(Jsonb), set_lax)]),
        Function::udf(
            "jsonb_pretty",
            vec![form(&[Jsonb], ResultType::Is(Text), |call| call.texts(each1(call.text(0), |value| Ok(Some(json::pretty(value))))))],
        ),
        Function::udf(
            "jsonb_strip_nulls",
            vec![
                form(&[Jsonb], ResultType::Is(Jsonb), |call| call.texts(each1(call.text(0), |value| Ok(Some(json::without_nulls(value)))))),
                form(&[Jsonb, Bool], ResultType::Is(Jsonb), super::building::stripped),
            ],
        ),
    ]
}

/// Computes `value ? key`: whether an object has the key, an array has it as a string element, or a string equals it.
fn has<'a>(lookups: &mut Lookups<'a>, value: &'a str, key: &str) -> std::result::Result<bool, SqlError> {
    Ok(match kind(value) {
        json::Kind::Object => lookups.member(value, key)?.is_some(),
        json::Kind::Array => items(value).any(|item| kind(item) == json::Kind::String && json::plain(item) == key),
        json::Kind::String => json::plain(value) == key,
        _ => false,
    })
}

fn has_each(call: &Call, any: bool) -> Result<ArrayRef> {
    let mut lookups = Lookups::in_jsonb(call.room);
    bools(each_path(call, 1, |_, value, keys| {
        for key in keys.iter().flatten() {
            quire_kit::cancel::checkpoint();
            if has(&mut lookups, value, key)? == any {
                return Ok(Some(any));
            }
        }
        Ok(Some(!any))
    })?)
}

/// Computes `jsonb_set` or `jsonb_insert`. `change` interprets the boolean last argument, which is `default` if omitted.
fn changed(call: &Call, change: fn(bool) -> Change, default: bool) -> Result<ArrayRef> {
    let new = call.text(2);
    call.texts(each_path(call, 1, |row, value, path| {
        let said = call.arrays.get(3).map_or(default, |array| array.as_boolean().value(row));
        json::set(value, path, new.value(row), change(said)).map(Some)
    })?)
}

fn set_lax(call: &Call) -> Result<ArrayRef> {
    let (documents, new, mut paths) = (call.text(0), call.text(2), Paths::of(&call.arrays[1])?);
    call.texts((0..call.rows).map(|row| {
        let creates = call.arrays.get(3).map(|array| array.is_valid(row).then(|| array.as_boolean().value(row)));
        let (Some(path), Some(creates)) = (paths.at(row)?.filter(|_| documents.is_valid(row)), creates.unwrap_or(Some(true))) else {
            return Ok(None);
        };
        let (value, change) = (documents.value(row), if creates { Change::Create } else { Change::Replace });
        if new.is_valid(row) {
            return json::set(value, path, new.value(row), change).map(Some);
        }
        let treatment = match call.arrays.get(4).map(|array| array.as_string_view()) {
            Some(said) if said.is_null(row) => None,
            Some(said) => Some(said.value(row)),
            None => Some("use_json_null"),
        };
        if_null(value, path, change, treatment)
    }))
}

/// Applies the `null_value_treatment` of `jsonb_set_lax`, for a new value that is NULL.
fn if_null(value: &str, path: &[Option<String>], change: Change, treatment: Option<&str>) -> Row<String> {
    match treatment {
        Some("use_json_null") => json::set(value, path, "null", change).map(Some),
        Some("delete_key") => json::delete_path(value, path).map(Some),
        Some("return_target") => Ok(Some(value.to_string())),
        Some("raise_exception") => {
            let error = SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "JSON value must not be null")
                .with_detail("Exception was raised because null_value_treatment is \"raise_exception\".");
            Err(error.with_hint("To avoid, either change the null_value_treatment argument or ensure that an SQL NULL is not passed."))
        }
        _ => Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            "null_value_treatment must be \"delete_key\", \"return_target\", \"use_json_null\", or \"raise_exception\"",
        )),
    }
}

/// Computes the `jsonb` subscript assignment `value[…] = new`. An SQL NULL is stored as a JSON `null`.
fn assign(call: &Call) -> Result<ArrayRef> {
    let (documents, new) = (call.text(0), call.text(1));
    call.texts((0..call.rows).map(|row| {
        let mut path = vec![];
        for step in 2..call.arrays.len() {
            if call.arrays[step].is_null(row) {
                return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "jsonb subscript in assignment must not be null"));
            }
            path.push(Some(call.text(step).value(row).to_string()));
        }
        if documents.is_null(row) {
            return Ok(None);
        }
        let new = if new.is_valid(row) { new.value(row) } else { "null" };
        json::set(documents.value(row), &path, new, Change::Assign).map(Some)
    }))
}
