//! Functions of an array's shape: its number of elements, its dimensions and their bounds.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int32Builder, ListBuilder};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_types::is_catalog_vector;
use quire_values::{Dimension, Shape};

use crate::functions::base::array_arguments::arrays_of;
use crate::functions::base::column_builders::int4s;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

use Kind::{Bool, Int4};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let int4 = ResultType::Is(Int4);
    vec![
        Function::udf("array_length", vec![form(&[Kind::Array, Int4], int4, |call| each(call, |dimension| dimension.length))]),
        Function::udf("array_upper", vec![form(&[Kind::Array, Int4], int4, |call| each(call, Dimension::last))]),
        Function::udf("array_lower", vec![form(&[Kind::Array, Int4], int4, |call| each(call, |dimension| dimension.first))]),
        Function::udf("cardinality", vec![form(&[Kind::Array], int4, |call| whole(call, |shape| Some(shape.items() as i32)))]),
        Function::udf("array_ndims", vec![form(&[Kind::Array], int4, |call| whole(call, dimensions))]),
        Function::udf("array_dims", vec![form(&[Kind::Array], ResultType::Is(Kind::Text), bounds)]),
        Function::udf(
            "quire_rows_of_generate_subscripts",
            vec![
                form(&[Kind::Array, Int4], ResultType::List(Int4), subscripts),
                form(&[Kind::Array, Int4, Bool], ResultType::List(Int4), subscripts),
            ],
        ),
    ]
}

fn dimensions(shape: Shape) -> Option<i32> {
    Some(shape.dimensions().len() as i32).filter(|count| *count > 0)
}

/// Computes an integer from the shape of each array in the first argument.
fn whole(call: &Call, of: impl Fn(Shape) -> Option<i32>) -> Result<ArrayRef> {
    let arrays = arrays_of(&call.arrays[0])?;
    int4s((0..call.rows).map(|row| Ok(arrays.lists.is_valid(row).then(|| of(arrays.shape(row))).flatten())))
}

/// Returns an array's dimension by its one-based number.
fn numbered(shape: Shape, number: i32) -> Option<Dimension> {
    shape.dimensions().get(usize::try_from(number).ok()?.checked_sub(1)?).copied()
}

/// Returns a function that shifts the bounds of the first argument's dimensions down by one if it is a system catalog vector such as
/// `int2vector`, which is stored from 1 but subscripted from 0.
fn rebased(call: &Call) -> impl Fn(Dimension) -> Dimension + Copy + use<> {
    let shift = i32::from(call.fields.first().is_some_and(|field| is_catalog_vector(field)));
    move |dimension| Dimension { first: dimension.first - shift, ..dimension }
}

/// Computes an integer from one dimension of each array. The second argument is the dimension's number.
fn each(call: &Call, of: impl Fn(Dimension) -> i32) -> Result<ArrayRef> {
    let (arrays, numbers) = (arrays_of(&call.arrays[0])?, call.int4(1));
    let rebased = rebased(call);
    int4s((0..call.rows).map(|row| {
        let known = arrays.lists.is_valid(row) && numbers.is_valid(row);
        Ok(known.then(|| numbered(arrays.shape(row), numbers.value(row))).flatten().map(rebased).map(&of))
    }))
}

fn bounds(call: &Call) -> Result<ArrayRef> {
    let (arrays, rebased) = (arrays_of(&call.arrays[0])?, rebased(call));
    call.texts((0..call.rows).map(|row| {
        let shape = arrays.shape(row);
        let dimensions = shape.dimensions().iter().copied().map(rebased);
        let bounds: String = dimensions.map(|dimension| format!("[{}:{}]", dimension.first, dimension.last())).collect();
        Ok(Some(bounds).filter(|bounds| !bounds.is_empty()))
    }))
}

/// Computes `generate_subscripts`: lists all subscripts of a dimension, in reverse if the third argument is true.
fn subscripts(call: &Call) -> Result<ArrayRef> {
    let (arrays, numbers) = (arrays_of(&call.arrays[0])?, call.int4(1));
    let rebased = rebased(call);
    let is_reversed = |row: usize| call.arrays.get(2).is_some_and(|_| call.truth(2).value(row));
    let is_known = |row: usize| call.arrays.iter().all(|argument| argument.is_valid(row));
    let mut builder = ListBuilder::new(Int32Builder::new()).with_field(Field::new("item", DataType::Int32, true));
    for row in call.each_row() {
        let row = row?;
        let dimension = if is_known(row) { numbered(arrays.shape(row), numbers.value(row)) } else { None };
        match dimension.map(rebased) {
            Some(dimension) if is_reversed(row) => builder.append_value((dimension.first..=dimension.last()).rev().map(Some)),
            Some(dimension) => builder.append_value((dimension.first..=dimension.last()).map(Some)),
            None => builder.append(true),
        }
    }
    Ok(Arc::new(builder.finish()))
}
