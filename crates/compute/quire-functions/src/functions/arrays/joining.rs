//! Array concatenation: `||` and the functions that implement it.

use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::{Arrays, Dimension, Shape};

use super::items::{ArrayValue, gathered, item_then_list, list_as, list_then_item, listed, result_item, two_lists, values_as, whole};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

use Kind::{Any, Text};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf("array_append", vec![form(&[Any, Any], ResultType::By(list_then_item), append)]),
        Function::udf("array_prepend", vec![form(&[Any, Any], ResultType::By(item_then_list), prepend)]),
        // One of them may be written in quotes.
        Function::udf(
            "array_cat",
            vec![
                form(&[Kind::Array, Kind::Array], ResultType::By(two_lists), cat),
                form(&[Kind::Array, Text], ResultType::By(two_lists), cat),
                form(&[Text, Kind::Array], ResultType::By(two_lists), cat),
            ],
        ),
    ]
}

fn append(call: &Call) -> Result<ArrayRef> {
    let item = result_item(call);
    let (arrays, value) = (list_as(call, 0, &item)?, values_as(&call.arrays[1], &item, call.time_context)?);
    let rows = call.each_row().map(|row| {
        let row = row?;
        with_item(&arrays, row, |items| Ok(concat(&[items, &value.slice(row, 1)])?), value.slice(row, 1))
    });
    let rows = rows.collect::<Result<Vec<_>>>()?;
    gathered(call, &item, rows)
}

fn prepend(call: &Call) -> Result<ArrayRef> {
    let item = result_item(call);
    let (value, arrays) = (values_as(&call.arrays[0], &item, call.time_context)?, list_as(call, 1, &item)?);
    let rows = call.each_row().map(|row| {
        let row = row?;
        with_item(&arrays, row, |items| Ok(concat(&[&value.slice(row, 1), items])?), value.slice(row, 1))
    });
    let rows = rows.collect::<Result<Vec<_>>>()?;
    gathered(call, &item, rows)
}

/// Adds one element to a row's array with `joined`, keeping the lower bound. An empty array becomes an array of `item` alone.
fn with_item(arrays: &Arrays, row: usize, joined: impl Fn(&ArrayRef) -> Result<ArrayRef>, item: ArrayRef) -> Result<ArrayValue> {
    match arrays.shape(row).dimensions() {
        [] => Ok(listed(item)),
        [dimension] => {
            let items = joined(&arrays.lists.value(row))?;
            let shape = Shape::new(&[Dimension { length: items.len() as i32, ..*dimension }]);
            let shape = shape.map_err(|_| sql_error(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range")))?;
            Ok(Some((shape, items)))
        }
        _ => Err(sql_error(SqlError::new(sqlstate::DATA_EXCEPTION, "argument must be empty or one-dimensional array"))),
    }
}

fn cat(call: &Call) -> Result<ArrayRef> {
    let item = result_item(call);
    let (one, other) = (list_as(call, 0, &item)?, list_as(call, 1, &item)?);
    let row = |row: usize| -> Result<ArrayValue> {
        let (first, second) = match (whole(&one, row), whole(&other, row)) {
            (Some(first), Some(second)) => (first, second),
            (first, second) => return Ok(first.or(second)),
        };
        Ok(match (first.0.dimensions(), second.0.dimensions()) {
            ([], _) => Some(second),
            (_, []) => Some(first),
            (dimensions, others) => {
                let shape = joined_shape(dimensions, others).map_err(sql_error)?;
                Some((shape, concat(&[&first.1, &second.1])?))
            }
        })
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &item, rows)
}

/// Returns the shape of two concatenated arrays. An array with one dimension fewer becomes an element of the other.
fn joined_shape(one: &[Dimension], other: &[Dimension]) -> std::result::Result<Shape, SqlError> {
    let refused =
        |detail: String| Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "cannot concatenate incompatible arrays").with_detail(detail));
    let (outer, inner) = if one.len() >= other.len() { (one, other) } else { (other, one) };
    let (mut joined, more) = match outer.len() - inner.len() {
        0 if outer[1..] != inner[1..] => {
            return refused("Arrays with differing element dimensions are not compatible for concatenation.".into());
        }
        0 => (one.to_vec(), other[0].length),
        1 if outer[1..] != *inner => return refused("Arrays with differing dimensions are not compatible for concatenation.".into()),
        1 => (outer.to_vec(), 1),
        _ => {
            let (one, other) = (one.len(), other.len());
            return refused(format!("Arrays of {one} and {other} dimensions are not compatible for concatenation."));
        }
    };
    joined[0].length = joined[0].length.saturating_add(more);
    Ok(Shape::new(&joined)?)
}
