//! Sets of rows as lists: the records of a function, and the array of a subquery.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray, UInt32Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{cast, take};
use arrow::datatypes::DataType;
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::ScalarUDF;

use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, form, variadic};

pub(super) fn udfs() -> [ScalarUDF; 2] {
    [
        Function::udf("quire_zip", vec![variadic(&[Kind::Array], ResultType::List(Kind::Any), zipped)]),
        Function::udf("quire_array", vec![form(&[Kind::Array], ResultType::By(|args| Ok(args.arg_fields[0].as_ref().clone())), or_empty)]),
    ]
}

/// Returns the offsets and elements of a list array, with each NULL list replaced by an empty list.
fn without_nulls(lists: &ArrayRef) -> Result<(OffsetBuffer<i32>, ArrayRef)> {
    let offsets = lists.as_list::<i32>().value_offsets();
    let places = (0..lists.len()).map(|row| if lists.is_null(row) { 0..0 } else { offsets[row] as u32..offsets[row + 1] as u32 });
    let elements = take(lists.as_list::<i32>().values(), &places.clone().flatten().collect::<UInt32Array>(), None)?;
    Ok((OffsetBuffer::from_lengths(places.map(|places| places.len())), elements))
}

/// Replaces NULL arrays with empty arrays: `ARRAY(SELECT …)` of no rows is empty, whereas `array_agg` is NULL.
fn or_empty(call: &Call) -> Result<ArrayRef> {
    let (DataType::List(item), 1..) = (call.arrays[0].data_type(), call.arrays[0].null_count()) else { return Ok(call.arrays[0].clone()) };
    let (offsets, elements) = without_nulls(&call.arrays[0])?;
    Ok(Arc::new(ListArray::try_new(item.clone(), offsets, elements, None)?))
}

/// Zips lists of equal length, one for each field, into a list of structs. The caller supplies the result's field.
fn zipped(call: &Call) -> Result<ArrayRef> {
    let DataType::List(item) = call.returns.data_type() else { return internal_err!("a set is a list") };
    let DataType::Struct(fields) = item.data_type() else { return internal_err!("a record is a struct") };
    let (mut offsets, mut columns) = (OffsetBuffer::new_empty(), vec![]);
    for (lists, field) in call.arrays.iter().zip(fields) {
        let elements;
        (offsets, elements) = without_nulls(lists)?;
        columns.push(cast(&elements, field.data_type())?);
    }
    Ok(Arc::new(ListArray::try_new(item.clone(), offsets, Arc::new(StructArray::try_new(fields.clone(), columns, None)?), None)?))
}
