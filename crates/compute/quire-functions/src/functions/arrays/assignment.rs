//! Assignment to array elements and slices: `SET a[2] = 5`, `SET a[1:2] = '{8,9}'`. A one-dimensional array grows to cover the subscripts.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, new_null_array};
use arrow::compute::{concat, interleave};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::{Dimension, Shape};

use super::items::{ArrayValue, gathered, item_bytes, list_as, result_item, same, values_as, whole};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, variadic};

use Kind::{Any, Int4, Text};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        // Arguments: the array, the new element, and its subscripts.
        Function::udf("quire_set_item", vec![variadic(&[Kind::Array, Any, Int4], ResultType::By(same), item)]),
        // Arguments: the array, the new elements, a text that says which bounds are given, and those bounds.
        Function::udf("quire_set_slice", vec![variadic(&[Kind::Array, Any, Text, Int4], ResultType::By(same), slice)]),
    ]
}

type SqlResult<T> = std::result::Result<T, SqlError>;

fn wrong_subscripts() -> SqlError {
    SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts")
}

fn outside() -> SqlError {
    SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array subscript out of range")
}

fn item(call: &Call) -> Result<ArrayRef> {
    let item = result_item(call);
    let (arrays, given) = (list_as(call, 0, &item)?, values_as(&call.arrays[1], &item, call.time_context)?);
    let row = |row: usize| -> Result<ArrayValue> {
        let numbers = (2..call.arrays.len()).map(|i| call.int4(i)).map(|numbers| numbers.is_valid(row).then(|| numbers.value(row)));
        let numbers: Option<Vec<i32>> = numbers.collect();
        let null = || sql_error(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array subscript in assignment must not be null"));
        let places: Vec<Range<i64>> = numbers.ok_or_else(null)?.into_iter().map(|at| i64::from(at)..i64::from(at) + 1).collect();
        let (shape, old) = whole(&arrays, row).unwrap_or_else(|| (Shape::default(), arrays.lists.values().slice(0, 0)));
        if !shape.dimensions().is_empty() && shape.dimensions().len() != places.len() {
            return Err(sql_error(wrong_subscripts()));
        }
        placed(call, (shape, &old), &places, &given.slice(row, 1)).map(Some)
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &item, rows)
}

fn slice(call: &Call) -> Result<ArrayRef> {
    let item = result_item(call);
    let (arrays, given) = (list_as(call, 0, &item)?, list_as(call, 1, &item)?);
    let row = |row: usize| -> Result<ArrayValue> {
        let old = whole(&arrays, row);
        if given.lists.is_null(row) {
            // As in Postgres, nothing changes then.
            return Ok(old);
        }
        let (shape, old) = old.unwrap_or_else(|| (Shape::default(), arrays.lists.values().slice(0, 0)));
        let places = sliced(&bounds(call, row)?, &shape).map_err(sql_error)?;
        let (wanted, new) = (places.iter().map(|place| (place.end - place.start) as usize).product(), given.lists.value(row));
        if new.len() < wanted {
            return Err(sql_error(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "source array too small")));
        }
        placed(call, (shape, &old), &places, &new.slice(0, wanted)).map(Some)
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &item, rows)
}

/// Returns the lower and upper bound of each array slice subscript in a row; `None` for an omitted bound. A text argument has one character
/// for each bound, `-` if omitted.
fn bounds(call: &Call, row: usize) -> Result<Vec<(Option<i64>, Option<i64>)>> {
    let mut given = 3..call.arrays.len();
    let mut bound = |is_given: u8| -> Result<Option<i64>> {
        let Some(at) = (if is_given == b'-' { None } else { given.next() }) else { return Ok(None) };
        let numbers = call.int4(at);
        let null = || sql_error(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array subscript in assignment must not be null"));
        numbers.is_valid(row).then(|| Some(numbers.value(row).into())).ok_or_else(null)
    };
    call.text(2).value(row).as_bytes().chunks(2).map(|pair| Ok((bound(pair[0])?, bound(pair[1])?))).collect()
}

/// Resolves slice bounds against an array's shape. Returns the half-open range of subscripts in each dimension.
fn sliced(bounds: &[(Option<i64>, Option<i64>)], shape: &Shape) -> SqlResult<Vec<Range<i64>>> {
    let dimensions = shape.dimensions();
    if dimensions.is_empty() && bounds.iter().any(|(lower, upper)| lower.is_none() || upper.is_none()) {
        let error = SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array slice subscript must provide both boundaries");
        return Err(error.with_detail("When assigning to a slice of an empty array value, slice boundaries must be fully specified."));
    }
    if !dimensions.is_empty() && dimensions.len() < bounds.len() {
        return Err(wrong_subscripts());
    }
    let whole = dimensions.iter().map(|dimension| i64::from(dimension.first)..i64::from(dimension.last()) + 1);
    let mut places: Vec<Range<i64>> = whole.collect();
    places.resize(places.len().max(bounds.len()), 0..0);
    for (place, (lower, upper)) in places.iter_mut().zip(bounds) {
        *place = lower.unwrap_or(place.start)..upper.map_or(place.end, |upper| upper + 1);
        if place.start >= place.end {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "upper bound cannot be less than lower bound"));
        }
    }
    Ok(places)
}

/// Returns the array with the elements at the subscript ranges `places` replaced by `new`, which has one element for each position.
fn placed(call: &Call, (shape, old): (Shape, &ArrayRef), places: &[Range<i64>], new: &ArrayRef) -> Result<(Shape, ArrayRef)> {
    let grown = grown(&shape, places).map_err(sql_error)?;
    call.room.fits(grown.items().saturating_mul(item_bytes(old.data_type()) + size_of::<(usize, usize)>())).map_err(sql_error)?;
    let before = match (shape.dimensions(), grown.dimensions()) {
        ([one], [other]) => (i64::from(one.first) - i64::from(other.first)) as usize,
        _ => 0,
    };
    // Fast path for loops that fill an array one element at a time. Not for texts, which would accumulate ever more buffers.
    if let ([place], 0, 1, true) = (places, before, new.len(), old.data_type().is_primitive())
        && let Some(at) = grown.place(&[place.start]).filter(|at| *at <= old.len())
    {
        let behind = old.len().min(at + 1);
        return Ok((grown, concat(&[&old.slice(0, at), new, &old.slice(behind, old.len() - behind)])?));
    }
    // The third source is a NULL, for positions that have no element.
    let mut picks: Vec<(usize, usize)> = vec![(2, 0); grown.items()];
    (0..old.len()).for_each(|at| picks[before + at] = (0, at));
    let mut numbers: Vec<i64> = places.iter().map(|place| place.start).collect();
    for at in 0..new.len() {
        let place = grown.place(&numbers).ok_or_else(|| sql_error(outside()))?;
        picks[place] = (1, at);
        // The last subscript varies fastest.
        for (number, place) in numbers.iter_mut().zip(places).rev() {
            *number += 1;
            if *number < place.end {
                break;
            }
            *number = place.start;
        }
    }
    Ok((grown, interleave(&[old, new, &new_null_array(old.data_type(), 1)], &picks)?))
}

/// Returns the array shape that covers the subscript ranges `places`. Only empty and one-dimensional arrays grow; others fail if a
/// subscript is out of range.
fn grown(shape: &Shape, places: &[Range<i64>]) -> SqlResult<Shape> {
    let dimension = |place: Range<i64>| {
        let length = i32::try_from(place.end - place.start).unwrap_or(i32::MAX);
        Dimension { first: place.start as i32, length }
    };
    let dimensions: Vec<Dimension> = match shape.dimensions() {
        [] => places.iter().cloned().map(dimension).collect(),
        [one] => {
            let (start, end) = (i64::from(one.first), i64::from(one.last()) + 1);
            vec![dimension(places[0].start.min(start)..places[0].end.max(end))]
        }
        several => {
            let is_within = |(dimension, place): (&Dimension, &Range<i64>)| {
                i64::from(dimension.first) <= place.start && place.end <= i64::from(dimension.last()) + 1
            };
            return if several.iter().zip(places).all(is_within) { Ok(*shape) } else { Err(outside()) };
        }
    };
    Ok(Shape::new(&dimensions)?)
}
