//! `array[i]`, `array[i][j]` and `array[i:j]`. An element outside of the array is NULL, and a slice there is empty.
//!
//! All subscripts count together: `a[1][2]` is an element of an array of two dimensions, and NULL for any other array.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ListArray, UInt64Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::take;
use arrow::datatypes::Field;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_values::{Arrays, Dimension, Shape};

use crate::functions::base::array_arguments::arrays_of;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, variadic};
use crate::functions::casts::representations::PINNED;

use Kind::{Int4, Int8, Text};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![item(), slice()]
}

fn item() -> ScalarUDF {
    Function::udf("quire_item", vec![variadic(&[Kind::Array, Int8], PINNED, items).also_serving(&[Kind::Array, Int4]).sharing_arrays()])
}

fn slice() -> ScalarUDF {
    Function::udf(
        "quire_slice",
        vec![variadic(&[Kind::Array, Text, Int8], PINNED, slices).also_serving(&[Kind::Array, Text, Int4]).sharing_arrays()],
    )
}

fn items(call: &Call) -> Result<ArrayRef> {
    let arrays = arrays_of(&call.arrays[0])?;
    let lists = &arrays.lists;
    let from = |row: usize| lists.value_offsets()[row] as u64;
    let picked: UInt64Array = match call.arrays.len() {
        2 if arrays.are_plain() => {
            let numbers = call.int8(1);
            let item = |row: usize| {
                let at = call.row_of(0, row);
                let is_known = lists.is_valid(at) && numbers.is_valid(row);
                let is_within = is_known && (1..=i64::from(lists.value_length(at))).contains(&numbers.value(row));
                is_within.then(|| from(at) + numbers.value(row) as u64 - 1)
            };
            (0..call.rows).map(item).collect()
        }
        _ => {
            let item = |row: usize| {
                let numbers: Option<Vec<i64>> = (1..call.arrays.len()).map(|i| number(call, i, row)).collect();
                let at = call.row_of(0, row);
                arrays.shape(at).place(&numbers?).map(|place| from(at) + place as u64)
            };
            (0..call.rows).map(item).collect()
        }
    };
    Ok(take(lists.values(), &picked, None)?)
}

fn number(call: &Call, argument: usize, row: usize) -> Option<i64> {
    let numbers = call.int8(argument);
    numbers.is_valid(row).then(|| numbers.value(row))
}

fn slices(call: &Call) -> Result<ArrayRef> {
    let arrays = arrays_of(&call.arrays[0])?;
    let (mut shapes, mut lengths, mut valid, mut picked) = (vec![], vec![], vec![], vec![]);
    for row in call.each_row() {
        let row = row?;
        let at = call.row_of(0, row);
        let is_known = call.arrays[0].is_valid(at) && call.arrays[1..].iter().all(|argument| argument.is_valid(row));
        let before = picked.len();
        let from = arrays.lists.value_offsets()[at] as u64;
        let shape = if is_known { part(&arrays.shape(at), &bounds(call, row), from, &mut picked) } else { Shape::default() };
        shapes.push(shape);
        lengths.push(picked.len() - before);
        valid.push(is_known);
    }
    let values = take(arrays.lists.values(), &UInt64Array::from(picked), None)?;
    let item = Arc::new(Field::new("item", values.data_type().clone(), true));
    let lists = ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), values, Some(valid.into()))?;
    Ok(Arc::new(Arrays::new(lists, (!arrays.are_plain()).then_some(shapes)).into_stored()))
}

/// Returns the lower and upper bound of each array slice subscript in a row; `None` for an omitted bound.
fn bounds(call: &Call, row: usize) -> Vec<(Option<i64>, Option<i64>)> {
    let mut given = 2..call.arrays.len();
    let mut bound = |is_given: u8| if is_given == b'-' { None } else { number(call, given.next()?, row) };
    call.text(1).value(row).as_bytes().chunks(2).map(|pair| (bound(pair[0]), bound(pair[1]))).collect()
}

/// Slices an array: returns the slice's shape, whose lower bounds are 1, and appends the indexes of its elements to `picked`. The array's
/// elements begin at the index `start`.
fn part(shape: &Shape, bounds: &[(Option<i64>, Option<i64>)], start: u64, picked: &mut Vec<u64>) -> Shape {
    let dimensions = shape.dimensions();
    if bounds.len() > dimensions.len() {
        return Shape::default();
    }
    let (mut left, mut ranges) = (vec![], vec![]);
    for (at, dimension) in dimensions.iter().enumerate() {
        let (lower, upper) = bounds.get(at).copied().unwrap_or_default();
        let first = i64::from(dimension.first);
        let from = lower.unwrap_or(first).max(first) - first;
        let to = upper.map_or(i64::from(dimension.length), |upper| upper.min(dimension.last().into()) + 1 - first);
        if from >= to {
            return Shape::default();
        }
        left.push(Dimension { first: 1, length: (to - from) as i32 });
        ranges.push((from as u64..to as u64, dimension.length as u64));
    }
    let Some((innermost, outer)) = ranges.split_last() else { return Shape::default() };
    let mut lists = vec![0];
    for (range, length) in outer {
        lists = lists.iter().flat_map(|list| range.clone().map(move |item| list * length + item)).collect();
    }
    let (range, length) = innermost;
    lists.iter().for_each(|list| picked.extend(range.clone().map(|item| start + list * length + item)));
    Shape::new(&left).unwrap_or_default()
}
