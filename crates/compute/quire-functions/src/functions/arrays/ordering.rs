//! Functions that reorder an array along its first dimension: `array_sort`, `array_reverse`, `array_shuffle` and `array_sample`.

use std::cmp::Ordering;

use arrow::array::{Array, ArrayRef, UInt32Array, make_comparator};
use arrow::compute::{SortOptions, take};
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_kit::{cancel, random};
use quire_values::collation::Collator;
use quire_values::{Dimension, Shape};

use super::items::{ArrayValue, gathered, result_item, same};
use crate::functions::base::array_arguments::arrays_of;
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form, variadic};
use crate::functions::casts::representations::element_field;
use crate::functions::comparison::keys::keys;

use Kind::{Bool, Int4, Text};

pub(super) fn udfs() -> Vec<ScalarUDF> {
    // DataFusion's `array_sort` and `array_reverse` stay registered under their names, for the stored definitions that call them.
    vec![
        Function::udf("quire_array_sort", vec![variadic(&[Kind::Array, Bool], ResultType::By(same), sort)]),
        Function::udf("quire_collated_sort", vec![variadic(&[Text, Bool, Kind::Array, Bool], ResultType::List(Text), collated_sort)]),
        Function::udf("quire_array_reverse", vec![form(&[Kind::Array], ResultType::By(same), reverse)]),
        Function::of("array_shuffle", Volatility::Volatile, vec![form(&[Kind::Array], ResultType::By(same), shuffle)]),
        Function::of("array_sample", Volatility::Volatile, vec![form(&[Kind::Array, Int4], ResultType::By(same), sample)]),
    ]
}

/// One row's array, seen as `count` slices along its first dimension. Each slice has `width` elements.
struct Slices {
    row: usize,
    items: ArrayRef,
    count: usize,
    width: usize,
}

/// Builds, for each array in the argument `array`, the array of the slices whose positions `choose` returns. Its first lower bound is
/// `first`, or else that of the argument.
fn rearranged(call: &Call, array: usize, first: Option<i32>, choose: &dyn Fn(&Slices) -> Result<Vec<usize>>) -> Result<ArrayRef> {
    let arrays = arrays_of(&call.arrays[array])?;
    let row = |row: usize| -> Result<ArrayValue> {
        if arrays.lists.is_null(row) || call.arrays.iter().any(|argument| argument.is_null(row)) {
            return Ok(None);
        }
        let (shape, items) = (arrays.shape(row), arrays.lists.value(row));
        let mut dimensions = shape.dimensions().to_vec();
        let count = dimensions.first().map_or(0, |outer| outer.length as usize);
        let width = items.len() / count.max(1);
        call.room.fits(count * size_of::<usize>() + items.len() * size_of::<u32>()).map_err(sql_error)?;
        let slices = Slices { row, items, count, width };
        let chosen = choose(&slices)?;
        if let Some(outer) = dimensions.first_mut() {
            *outer = Dimension { first: first.unwrap_or(outer.first), length: chosen.len() as i32 };
        }
        let places =
            UInt32Array::from(chosen.iter().flat_map(|at| at * width..(at + 1) * width).map(|place| place as u32).collect::<Vec<u32>>());
        Ok(Some((Shape::new(&dimensions).map_err(sql_error)?, take(&slices.items, &places, None)?)))
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &result_item(call), rows)
}

fn reverse(call: &Call) -> Result<ArrayRef> {
    rearranged(call, 0, None, &|slices| Ok((0..slices.count).rev().collect()))
}

fn shuffle(call: &Call) -> Result<ArrayRef> {
    rearranged(call, 0, None, &|slices| Ok(drawn(slices.count, slices.count)))
}

fn sample(call: &Call) -> Result<ArrayRef> {
    rearranged(call, 0, Some(1), &|slices| match usize::try_from(call.int4(1).value(slices.row)) {
        Ok(wanted) if wanted <= slices.count => Ok(drawn(wanted, slices.count)),
        _ => {
            Err(sql_error(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("sample size must be between 0 and {}", slices.count))))
        }
    })
}

/// Draws `wanted` different positions below `count`, by the first steps of a Fisher-Yates shuffle.
fn drawn(wanted: usize, count: usize) -> Vec<usize> {
    let mut places: Vec<usize> = (0..count).collect();
    for at in 0..wanted {
        cancel::checkpoint();
        places.swap(at, at + random::below((count - at) as u64) as usize);
    }
    places.truncate(wanted);
    places
}

fn sort(call: &Call) -> Result<ArrayRef> {
    let element = element_field(&call.fields[0]);
    sorted_by(call, 0, &|slices| match &element {
        Some(element) => keys(&slices.items, element, Some(call.time_context)),
        None => Ok(slices.items.clone()),
    })
}

/// Sorts texts under the collation that the first two arguments describe: its language tag, and whether it is deterministic.
fn collated_sort(call: &Call) -> Result<ArrayRef> {
    sorted_by(call, 2, &|slices| {
        let collator = Collator::new(call.text(0).value(slices.row), call.truth(1).value(slices.row)).map_err(sql_error)?;
        collator.keys(&slices.items).map_err(sql_error)
    })
}

/// Sorts the arrays in the argument `array` by the keys of their elements. The optional `descending` and `nulls_first` come next.
fn sorted_by(call: &Call, array: usize, keys_of: &dyn Fn(&Slices) -> Result<ArrayRef>) -> Result<ArrayRef> {
    let arrays = arrays_of(&call.arrays[array])?;
    rearranged(call, array, None, &|slices| {
        let mut places: Vec<usize> = (0..slices.count).collect();
        if slices.count < 2 {
            return Ok(places);
        }
        let flag = |at: usize| (at < call.arrays.len()).then(|| call.truth(at).value(slices.row));
        let descending = flag(array + 1).unwrap_or(false);
        // A subarray is never NULL itself, and within it NULL is the greatest value.
        let is_flat = arrays.shape(slices.row).dimensions().len() == 1;
        let nulls_first = flag(array + 2).filter(|_| is_flat).unwrap_or(descending);
        let (keys, width) = (keys_of(slices)?, slices.width);
        let compare = make_comparator(keys.as_ref(), keys.as_ref(), SortOptions { descending, nulls_first })?;
        places.sort_by(|one, other| {
            cancel::checkpoint();
            (0..width).map(|at| compare(one * width + at, other * width + at)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        });
        Ok(places)
    })
}
