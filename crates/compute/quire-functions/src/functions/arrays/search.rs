//! Searching arrays: `array_position`, `array_remove`, `&&`, `@>`, ANY and ALL.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Builder, ListBuilder, Scalar, make_comparator};
use arrow::compute::{SortOptions, cast, filter, interleave, like, nlike};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, is_range};
use quire_values::keys::{canonical_array, citext_keys};
use quire_values::{Arrays, Dimension, Shape};

use super::constant_sets::{with_constant, with_one_array};
use super::items::{
    ArrayValue, gathered, list_and_value, list_as, list_then_item, list_then_items, lists_alike, meet, result_item, values_as, whole,
};
use super::pairs::{Order, Pairs};
use crate::functions::base::array_arguments::item_of;
use crate::functions::base::column_builders::{bools, int4s};
use crate::functions::base::native::{Call, is_text, no_function_of, shown_type, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form};
use crate::functions::numbers::math::bucket_forms;
use crate::functions::text::regexp;

use Kind::{Any, Int4};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let int4 = ResultType::Is(Int4);
    vec![
        Function::udf(
            "array_position",
            vec![
                form(&[Kind::Array, Any], int4, position).sharing_arrays(),
                form(&[Kind::Array, Any, Int4], int4, position).sharing_arrays(),
            ],
        ),
        Function::udf("array_positions", vec![form(&[Kind::Array, Any], ResultType::List(Int4), positions).sharing_arrays()]),
        Function::udf("array_remove", vec![form(&[Kind::Array, Any], ResultType::By(list_then_item), remove)]),
        Function::udf("array_replace", vec![form(&[Kind::Array, Any, Any], ResultType::By(list_then_items), replace)]),
        Function::udf(
            "width_bucket",
            [form(&[Any, Kind::Array], int4, reached).sharing_arrays()].into_iter().chain(bucket_forms()).collect(),
        ),
    ]
}

/// Returns the kernels of the array operators `&&`, `@>` and `<@`, and of ANY and ALL.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    let truth = ResultType::Is(Kind::Bool);
    vec![
        Function::udf("quire_array_overlaps", vec![form(&[Kind::Array, Kind::Array], truth, |call| sets(call, true)).sharing_arrays()]),
        Function::udf("quire_array_contains", vec![form(&[Kind::Array, Kind::Array], truth, |call| sets(call, false)).sharing_arrays()]),
        quantifier::<true>("quire_any"),
        quantifier::<false>("quire_all"),
    ]
}

/// Returns the lower bound of a row's array. Fails with 0A000 for a multidimensional array.
fn first_of(arrays: &Arrays, row: usize, doing: &str) -> Result<i32> {
    match arrays.shape(row).dimensions() {
        [] => Ok(1),
        [dimension] => Ok(dimension.first),
        _ => Err(sql_error(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{doing} multidimensional arrays is not supported")))),
    }
}

fn position(call: &Call) -> Result<ArrayRef> {
    let (arrays, value) = list_and_value(call, 1)?;
    let pairs = Pairs::of_call(call, &value, &arrays.lists)?;
    let starts = (call.arrays.len() > 2).then(|| call.int4(2));
    let mut out = vec![];
    for row in call.each_row() {
        let row = row?;
        let at = call.row_of(0, row);
        if arrays.lists.is_null(at) {
            out.push(Ok(None));
            continue;
        }
        let first = first_of(&arrays, at, "searching for elements in")?;
        let start = match starts {
            Some(starts) if starts.is_null(row) => {
                return Err(sql_error(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "initial position must not be null")));
            }
            Some(starts) => usize::try_from(i64::from(starts.value(row)) - i64::from(first)).unwrap_or(0),
            None => 0,
        };
        out.push(Ok(pairs.matches(row).skip(start).position(|is_it| is_it).map(|i| first + (start + i) as i32)));
    }
    int4s(out.into_iter())
}

fn positions(call: &Call) -> Result<ArrayRef> {
    let (arrays, value) = list_and_value(call, 1)?;
    let pairs = Pairs::of_call(call, &value, &arrays.lists)?;
    let mut builder = ListBuilder::new(Int32Builder::new()).with_field(Field::new("item", DataType::Int32, true));
    for row in call.each_row() {
        let row = row?;
        let at = call.row_of(0, row);
        if arrays.lists.is_null(at) {
            builder.append_null();
            continue;
        }
        let first = first_of(&arrays, at, "searching for elements in")?;
        builder.append_value(pairs.matches(row).enumerate().filter(|(_, is_it)| *is_it).map(|(i, _)| Some(first + i as i32)));
    }
    Ok(Arc::new(builder.finish()))
}

/// Computes `width_bucket(value, thresholds)`: how many of the sorted thresholds are less than or equal to the value.
fn reached(call: &Call) -> Result<ArrayRef> {
    let item = item_of(call.arrays[1].data_type()).cloned().unwrap_or(DataType::Null);
    let refused = || no_function_of("width_bucket", call.fields);
    let ty = meet(&item, call.fields[0].data_type()).ok_or_else(refused)?;
    let (arrays, values) = (list_as(call, 1, &ty)?, canonical_array(&values_as(&call.arrays[0], &ty, call.time_context)?));
    let thresholds = canonical_array(arrays.lists.values());
    let compare = make_comparator(&thresholds, &values, SortOptions::default())?;
    let places: Vec<usize> = (0..thresholds.len()).collect();
    let mut out = vec![];
    for row in call.each_row() {
        let row = row?;
        let at = call.row_of(1, row);
        if arrays.lists.is_null(at) || values.is_null(row) {
            out.push(Ok(None));
            continue;
        }
        let own = &places[arrays.lists.value_offsets()[at] as usize..][..arrays.lists.value_length(at) as usize];
        if arrays.shape(at).dimensions().len() > 1 {
            return Err(sql_error(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "thresholds must be one-dimensional array")));
        }
        if thresholds.null_count() > 0 && own.iter().any(|place| thresholds.is_null(*place)) {
            return Err(sql_error(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "thresholds array must not contain NULLs")));
        }
        out.push(Ok(Some(own.partition_point(|place| compare(*place, row).is_le()) as i32)));
    }
    int4s(out.into_iter())
}

fn remove(call: &Call) -> Result<ArrayRef> {
    let (arrays, value) = list_and_value(call, 1)?;
    let pairs = Pairs::of_call(call, &value, &arrays.lists)?;
    let row = |row: usize| -> Result<ArrayValue> {
        if arrays.lists.is_null(row) {
            return Ok(None);
        }
        let first = first_of(&arrays, row, "removing elements from")?;
        let kept = filter(&arrays.lists.value(row), &pairs.others(row))?;
        let shape = Shape::new(&[Dimension { first, length: kept.len() as i32 }]).map_err(|error| sql_error(SqlError::from(error)))?;
        Ok(Some((shape, kept)))
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &result_item(call), rows)
}

fn replace(call: &Call) -> Result<ArrayRef> {
    let item = result_item(call);
    let (arrays, old) = (list_as(call, 0, &item)?, values_as(&call.arrays[1], &item, call.time_context)?);
    let new = values_as(&call.arrays[2], &item, call.time_context)?;
    let pairs = Pairs::of_call(call, &old, &arrays.lists)?;
    let row = |row: usize| -> Result<ArrayValue> {
        let Some((shape, values)) = whole(&arrays, row) else { return Ok(None) };
        let picks: Vec<(usize, usize)> = pairs.matches(row).enumerate().map(|(i, is_it)| if is_it { (1, row) } else { (0, i) }).collect();
        Ok(Some((shape, interleave(&[&values, &new], &picks)?)))
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &item, rows)
}

/// Computes whether two arrays overlap (if `any`), or whether the first contains all elements of the second. NULL equals nothing.
fn sets(call: &Call, any: bool) -> Result<ArrayRef> {
    let (one, other) = lists_alike(call)?;
    let (one, other) = (one.lists, other.lists);
    let order = Order::of(call);
    let pairs = Pairs::new(order.items(&other)?, order.items(&one)?)?;
    let mut out = vec![];
    for row in call.each_row() {
        let row = row?;
        if one.is_null(call.row_of(0, row)) || other.is_null(call.row_of(1, row)) {
            out.push(Ok(None));
            continue;
        }
        out.push(Ok(Some(decided(pairs.found(row).map(Some), any) == Some(true))));
    }
    bools(out.into_iter())
}

/// Builds the function for `x op ANY (array)` or `x op ALL (array)`. A quoted array literal takes the value's type.
fn quantifier<const ANY: bool>(name: &'static str) -> ScalarUDF {
    let over = |takes| form(takes, ResultType::Is(Kind::Bool), |call| quantified(call, ANY));
    let forms = vec![over(&[Kind::Text, Any, Kind::Array]).sharing_arrays()];
    Function::simplified(name, forms, |args, info| with_constant(args, info, ANY), |args| with_one_array(args, ANY))
}

/// Returns the error 42883 for a value that cannot be compared with an array's elements.
fn no_operator(call: &Call) -> DataFusionError {
    let op = call.text(0).iter().flatten().next().unwrap_or("=");
    let name = |field: &Field| SqlType::of_field(field).map_or_else(|| shown_type(field.data_type()), SqlType::unbounded_name);
    let item = item_of(call.fields[2].data_type()).map_or_else(|| name(&call.fields[2]), shown_type);
    let message = format!("operator does not exist: {} {op} {item}", name(&call.fields[1]));
    let hint = "No operator matches the given name and argument types. You might need to add explicit type casts.";
    sql_error(SqlError::new(sqlstate::UNDEFINED_FUNCTION, message).with_hint(hint))
}

/// Computes `x op ANY (array)` or `x op ALL (array)`, in three-valued logic.
fn quantified(call: &Call, any: bool) -> Result<ArrayRef> {
    let refused = || no_operator(call);

    let item = item_of(call.arrays[2].data_type()).cloned().unwrap_or(DataType::Null);
    // An element is never an array, whatever the array's dimensions.
    let ty = meet(&item, call.fields[1].data_type()).filter(|ty| !ty.is_nested() || is_range(ty)).ok_or_else(refused)?;
    let (lists, value) = (list_as(call, 2, &ty)?.lists, values_as(&call.arrays[1], &ty, call.time_context)?);

    let order = Order::of(call);
    let pairs = Pairs::new(order.values(&value)?, order.items(&lists)?)?;
    let (mut out, mut compiled) = (vec![], regexp::RegexCache::new(call));
    for row in call.each_row() {
        let row = row?;
        let at = call.row_of(2, row);
        if lists.is_null(at) {
            out.push(Ok(None));
            continue;
        }
        let op = call.text(0).value(row);
        out.push(Ok(match comparison(op) {
            Some(holds) => decided(pairs.orders(row).map(|order| order.map(holds)), any),
            None if is_text(&ty) => decided(by_patterns(value.slice(row, 1), &lists.value(at), op, &mut compiled)?.iter(), any),
            None => return Err(refused()),
        }));
    }
    bools(out.into_iter())
}

/// Combines booleans by ANY or ALL, in three-valued logic.
fn decided(truths: impl Iterator<Item = Option<bool>>, any: bool) -> Option<bool> {
    let mut answer = Some(!any);
    for truth in truths {
        if truth == Some(any) {
            return truth;
        }
        answer = answer.and(truth);
    }
    answer
}

fn comparison(op: &str) -> Option<fn(Ordering) -> bool> {
    Some(match op {
        "=" => Ordering::is_eq,
        "<>" => Ordering::is_ne,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        _ => return None,
    })
}

/// Matches one text against each of several patterns, with a LIKE or regular expression operator.
fn by_patterns(text: ArrayRef, patterns: &ArrayRef, op: &str, compiled: &mut regexp::RegexCache) -> Result<BooleanArray> {
    let kernel = match op {
        "~~" | "~~*" => like,
        "!~~" | "!~~*" => nlike,
        "~" | "~*" | "!~" | "!~*" => return matched(&text, patterns, op, compiled),
        other => return Err(sql_error(SqlError::unsupported(format!("{other} with ANY or ALL of an array")))),
    };
    let compared = |texts: &ArrayRef| -> Result<ArrayRef> {
        Ok(if op.ends_with('*') { citext_keys(cast(texts, &DataType::Utf8View)?.as_string_view()) } else { texts.clone() })
    };
    Ok(kernel(&Scalar::new(compared(&text)?), &compared(patterns)?)?)
}

/// Matches one text against each of several regular expressions, with `~`, `~*`, `!~` or `!~*`.
fn matched(text: &ArrayRef, patterns: &ArrayRef, op: &str, compiled: &mut regexp::RegexCache) -> Result<BooleanArray> {
    let (text, patterns) = (cast(text, &DataType::Utf8View)?, cast(patterns, &DataType::Utf8View)?);
    let text = text.as_string_view().iter().next().flatten();
    let mut is_match = |(text, pattern)| compiled.is_match(text, pattern, op.ends_with('*')).map(|found| found != op.starts_with('!'));
    patterns.as_string_view().iter().map(|pattern| text.zip(pattern).map(&mut is_match).transpose().map_err(sql_error)).collect()
}
