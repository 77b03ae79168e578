//! Functions and operators of `hstore`.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListBuilder, StringViewBuilder};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_values::hstore::{Pair, as_json, ordered, pairs, write};
use quire_values::{Arrays, Dimension, Shape, json};

use super::building::texts_of;
use crate::functions::base::array_arguments::each_path;
use crate::functions::base::column_builders::{Row, bools, wanted};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, each1, each2, form, variadic};
use crate::functions::text::basic::outputs;

use Kind::{Bool, Hstore, Json, Jsonb, Text};

fn fetch() -> ScalarUDF {
    let value = |call: &Call| call.texts(each2(call.text(0), call.text(1), |value, key| Ok(found(value, key).flatten())));
    Function::udf("fetchval", vec![form(&[Hstore, Text], ResultType::Is(Text), value)])
}

/// Returns the functions of `hstore`. Its operators are planned as calls of the equivalent functions.
pub(crate) fn udfs() -> Vec<ScalarUDF> {
    [makers(), parts(), tests(), changes(), documents(), rows()].into_iter().flatten().collect()
}

/// Returns the overloads for an `hstore` and an array of keys, which may be a quoted literal.
fn with_keys(gives: ResultType, run: fn(&Call) -> Result<ArrayRef>) -> Vec<Form> {
    vec![form(&[Hstore, Kind::Array], gives, run), form(&[Hstore, Text], gives, run)]
}

fn makers() -> Vec<ScalarUDF> {
    let made = ResultType::Is(Hstore);
    let one = |call: &Call| {
        call.texts(
            call.text(0)
                .iter()
                .zip(call.text(1))
                .map(|(key, value)| Ok(key.map(|key| write([(key.to_string(), value.map(str::to_string))])))),
        )
    };
    vec![
        Function::udf(
            "hstore",
            vec![
                form(&[Text, Text], made, one),
                form(&[Kind::Array, Kind::Array], made, of_two_arrays),
                form(&[Kind::Array], made, of_array),
                form(&[Text], made, of_array),
            ],
        ),
        Function::udf("tconvert", vec![form(&[Text, Text], made, one)]),
        Function::of("quire_hstore_of_fields", Volatility::Stable, vec![variadic(&[Kind::Any], made, of_fields)]),
    ]
}

/// Builds an `hstore` from arguments that are in turn the name and the value of a row's field.
fn of_fields(call: &Call) -> Result<ArrayRef> {
    let values = (1..call.arrays.len()).step_by(2).map(|at| outputs(&call.arrays[at], &call.fields[at], call.time_context));
    let values = values.collect::<Result<Vec<_>>>()?;
    call.texts((0..call.rows).map(|row| {
        let fields = values.iter().enumerate().map(|(place, values)| {
            (call.arrays[2 * place].as_string_view().value(row).to_string(), values.is_valid(row).then(|| values.value(row).to_string()))
        });
        Ok(Some(write(ordered(fields.collect()))))
    }))
}

fn keyed(key: Option<String>, value: Option<String>) -> std::result::Result<Pair, SqlError> {
    key.map(|key| (key, value)).ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key"))
}

/// Builds an `hstore` from an array of alternating keys and values, or from a two-dimensional array of pairs.
fn of_array(call: &Call) -> Result<ArrayRef> {
    call.texts(each1(texts_of(&call.arrays[0], true)?, |items| {
        if items.len() % 2 != 0 {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array must have even number of elements"));
        }
        let pairs = items.chunks(2).map(|pair| keyed(pair[0].clone(), pair[1].clone()));
        Ok(Some(write(ordered(pairs.collect::<std::result::Result<_, _>>()?))))
    }))
}

fn of_two_arrays(call: &Call) -> Result<ArrayRef> {
    let (keys, values) = (texts_of(&call.arrays[0], false)?, texts_of(&call.arrays[1], false)?);
    call.texts(keys.into_iter().zip(values).map(|(keys, values)| {
        let Some(keys) = keys else { return Ok(None) };
        if values.as_ref().is_some_and(|values| values.len() != keys.len()) {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "arrays must have same bounds"));
        }
        let value = |at: usize| values.as_ref().and_then(|values| values[at].clone());
        let pairs = keys.into_iter().enumerate().map(|(at, key)| keyed(key, value(at)));
        Ok(Some(write(ordered(pairs.collect::<std::result::Result<_, _>>()?))))
    }))
}

fn found(value: &str, key: &str) -> Option<Option<String>> {
    pairs(value).into_iter().find(|(known, _)| known == key).map(|(_, value)| value)
}

fn parts() -> Vec<ScalarUDF> {
    let texts = ResultType::List(Text);
    let of = |name, run| Function::udf(name, vec![form(&[Hstore], texts, run)]);
    vec![
        fetch(),
        Function::udf(
            "slice_array",
            with_keys(texts, |call| {
                call.text_lists(each_path(call, 1, |_, value, keys| {
                    let pairs = pairs(value);
                    let value = |key: &String| pairs.iter().find(|(known, _)| known == key).and_then(|(_, value)| value.clone());
                    Ok(Some(keys.iter().map(|key| key.as_ref().and_then(value)).collect()))
                })?)
            }),
        ),
        Function::udf(
            "slice",
            with_keys(ResultType::Is(Hstore), |call| {
                call.texts(each_path(call, 1, |_, value, keys| {
                    Ok(Some(write(kept(value, |key, _| keys.iter().flatten().any(|k| k == key)))))
                })?)
            }),
        ),
        of("akeys", keys),
        of("avals", values),
        of("hstore_to_array", |call| {
            call.text_lists(each1(call.text(0), |value| {
                Ok(Some(pairs(value).into_iter().flat_map(|(key, value)| [Some(key), value]).collect()))
            }))
        }),
        Function::udf("hstore_to_matrix", vec![form(&[Hstore], texts, matrix)]),
    ]
}

fn keys(call: &Call) -> Result<ArrayRef> {
    call.text_lists(each1(call.text(0), |value| Ok(Some(pairs(value).into_iter().map(|(key, _)| Some(key)).collect()))))
}

fn values(call: &Call) -> Result<ArrayRef> {
    call.text_lists(each1(call.text(0), |value| Ok(Some(pairs(value).into_iter().map(|(_, value)| value).collect()))))
}

/// Computes `hstore_to_matrix`: the pairs as a two-dimensional array.
fn matrix(call: &Call) -> Result<ArrayRef> {
    let field = Arc::new(Field::new("item", DataType::Utf8View, true));
    let mut lists = ListBuilder::new(StringViewBuilder::new()).with_field(field);
    let mut shapes = vec![];
    for row in wanted(each1(call.text(0), |value| Ok(Some(pairs(value))))) {
        let pairs = row.map_err(sql_error)?;
        let count = pairs.as_ref().map_or(0, Vec::len) as i32;
        let dimensions = [count, 2].map(|length| Dimension { first: 1, length });
        shapes.push(if count == 0 { Shape::default() } else { Shape::new(&dimensions).map_err(sql_error)? });
        lists.append_option(pairs.map(|pairs| pairs.into_iter().flat_map(|(key, value)| [Some(key), value])));
    }
    Ok(Arc::new(Arrays::new(lists.finish(), Some(shapes)).into_stored()))
}

/// Returns the set-returning functions of `hstore`: `skeys`, `svals` and `each`.
fn rows() -> Vec<ScalarUDF> {
    let of = |name, run| Function::udf(name, vec![form(&[Hstore], ResultType::List(Text), run)]);
    vec![
        of("quire_rows_of_skeys", keys),
        of("quire_rows_of_svals", values),
        of("quire_rows_of_each_key", keys),
        of("quire_rows_of_each_value", values),
    ]
}

fn has(value: &str, key: &str) -> bool {
    found(value, key).is_some()
}

fn tests() -> Vec<ScalarUDF> {
    let truth = ResultType::Is(Bool);
    let of_key = |name, run| Function::udf(name, vec![form(&[Hstore, Text], truth, run)]);
    let exists = |call: &Call| bools(each2(call.text(0), call.text(1), |value, key| Ok(Some(has(value, key)))));
    let defined = |call: &Call| bools(each2(call.text(0), call.text(1), |value, key| Ok(Some(found(value, key).flatten().is_some()))));
    let of_both = |name, run| Function::udf(name, vec![form(&[Hstore, Hstore], truth, run)]);
    vec![
        of_key("exist", exists),
        of_key("isexists", exists),
        of_key("defined", defined),
        of_key("isdefined", defined),
        Function::udf("exists_any", with_keys(truth, |call| has_each(call, true))),
        Function::udf("exists_all", with_keys(truth, |call| has_each(call, false))),
        of_both("hs_contains", |call| bools(each2(call.text(0), call.text(1), |value, part| Ok(Some(contains(value, part)))))),
        of_both("hs_contained", |call| bools(each2(call.text(0), call.text(1), |part, value| Ok(Some(contains(value, part)))))),
    ]
}

fn has_each(call: &Call, any: bool) -> Result<ArrayRef> {
    bools(each_path(call, 1, |_, value, keys| {
        let mut keys = keys.iter().flatten().inspect(|_| quire_kit::cancel::checkpoint());
        Ok(Some(if any { keys.any(|key| has(value, key)) } else { keys.all(|key| has(value, key)) }))
    })?)
}

fn contains(value: &str, part: &str) -> bool {
    let pairs = pairs(value);
    self::pairs(part).iter().inspect(|_| quire_kit::cancel::checkpoint()).all(|pair| pairs.contains(pair))
}

/// Returns the pairs of an `hstore` that pass `test`.
fn kept(value: &str, test: impl Fn(&str, &Option<String>) -> bool) -> Vec<Pair> {
    pairs(value).into_iter().inspect(|_| quire_kit::cancel::checkpoint()).filter(|(key, value)| test(key, value)).collect()
}

/// Concatenates two `hstore` values. For a key that both have, the value of `other` wins.
fn joined(one: &str, other: &str) -> Row<String> {
    let mut all = pairs(other);
    all.extend(pairs(one));
    Ok(Some(write(ordered(all))))
}

fn changes() -> Vec<ScalarUDF> {
    let made = ResultType::Is(Hstore);
    vec![
        Function::udf("hs_concat", vec![form(&[Hstore, Hstore], made, |call| call.texts(each2(call.text(0), call.text(1), joined)))]),
        Function::udf(
            "delete",
            vec![
                form(&[Hstore, Text], made, |call| {
                    call.texts(each2(call.text(0), call.text(1), |value, key| Ok(Some(write(kept(value, |known, _| known != key))))))
                }),
                form(&[Hstore, Kind::Array], made, |call| {
                    call.texts(each_path(call, 1, |_, value, keys| {
                        Ok(Some(write(kept(value, |known, _| !keys.iter().flatten().any(|key| key == known)))))
                    })?)
                }),
                form(&[Hstore, Hstore], made, |call| {
                    call.texts(each2(call.text(0), call.text(1), |value, other| {
                        let other = pairs(other);
                        let is_other = |key: &str, value: &Option<String>| !other.iter().any(|pair| pair.0 == key && pair.1 == *value);
                        Ok(Some(write(kept(value, is_other))))
                    }))
                }),
            ],
        ),
    ]
}

fn documents() -> Vec<ScalarUDF> {
    let of = |name, gives: Kind, run| Function::udf(name, vec![form(&[Hstore], ResultType::Is(gives), run)]);
    vec![
        of("hstore_to_json", Json, |call| document(call, false, false)),
        of("hstore_to_jsonb", Jsonb, |call| document(call, false, true)),
        of("hstore_to_json_loose", Json, |call| document(call, true, false)),
        of("hstore_to_jsonb_loose", Jsonb, |call| document(call, true, true)),
    ]
}

fn document(call: &Call, is_loose: bool, is_canonical: bool) -> Result<ArrayRef> {
    call.texts(each1(call.text(0), |value| {
        let text = as_json(value, is_loose);
        if is_canonical { json::canonical(&text).map(Some) } else { Ok(Some(text)) }
    }))
}
