//! Helpers for array functions: finding a common element type, reading array arguments, and building array results.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::concat;
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::ReturnFieldArgs;
use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, is_range};
use quire_values::exact::is_exact;
use quire_values::{Arrays, ITEMS_MAX, Shape, TimeContext, too_many_items};

use crate::functions::base::array_arguments::{arrays_of, item_of, list_of};
use crate::functions::base::native::{Call, is_decimal, is_text, no_function_of, plain, sql_error};
use crate::functions::casts::kindred::kindred;
use crate::functions::numbers::arithmetic::common;

/// Returns the common type of an array's elements and another value. A value that has no type yet takes the elements' type.
pub(crate) fn meet(item: &DataType, other: &DataType) -> Option<DataType> {
    let is_same = if is_range(item) { item == other } else { item.equals_datatype(other) };
    if is_same || *other == DataType::Null || matches!(other, DataType::Utf8) && *item != DataType::Null {
        return Some(if is_text(item) { DataType::Utf8View } else { item.clone() });
    }
    if *item == DataType::Null {
        return Some(if is_text(other) { DataType::Utf8View } else { other.clone() });
    }
    if is_text(item) && is_text(other) {
        return Some(DataType::Utf8View);
    }
    if let Some(ty) = kindred(&[item.clone(), other.clone()]) {
        return Some(ty.arrow());
    }
    if is_exact(item) || is_exact(other) {
        let other = if is_exact(item) { other } else { item };
        return if other.is_floating() { Some(DataType::Float64) } else { other.is_numeric().then_some(DataType::LargeBinary) };
    }
    if [item, other].iter().all(|ty| matches!(ty, DataType::Date32 | DataType::Timestamp(..))) {
        let has_zone = [item, other].iter().any(|ty| matches!(ty, DataType::Timestamp(_, Some(_))));
        return Some(if has_zone { SqlType::Timestamptz } else { SqlType::Timestamp }.arrow());
    }
    if (is_decimal(item) || is_decimal(other)) && item.is_numeric() && other.is_numeric() && !item.is_floating() && !other.is_floating() {
        return Some(DataType::Decimal128(38, scale(item).max(scale(other))));
    }
    common(item, other)
}

/// Returns the common type of two values that become elements of one array. Numerics keep their own scales.
pub(crate) fn side_by_side(item: &DataType, other: &DataType) -> Option<DataType> {
    let ty = meet(item, other)?;
    let are_unlike = is_decimal(&ty) && item.is_numeric() && other.is_numeric() && scale(item) != scale(other);
    Some(if are_unlike { DataType::LargeBinary } else { ty })
}

fn scale(ty: &DataType) -> i8 {
    if let DataType::Decimal128(_, scale) = ty { *scale } else { 0 }
}

fn met(args: &ReturnFieldArgs, list: usize, item: usize) -> Result<Field> {
    let refused = || no_function_of("array function", args.arg_fields);
    plain(list_of(item_for(args.arg_fields[list].data_type(), args.arg_fields[item].data_type()).ok_or_else(refused)?))
}

/// Returns the common type of an array's elements and a value. A quoted array literal takes the value's type, and its numbers keep their
/// own scales.
fn item_for(list: &DataType, value: &DataType) -> Option<DataType> {
    match list {
        DataType::Utf8 if is_decimal(value) => Some(DataType::LargeBinary),
        DataType::Utf8 if value.is_null() => Some(DataType::Utf8View),
        DataType::Utf8 | DataType::Null => meet(&DataType::Null, value),
        list => side_by_side(item_of(list)?, value),
    }
}

pub(crate) fn list_then_item(args: &ReturnFieldArgs) -> Result<Field> {
    met(args, 0, 1)
}

/// Returns the result field of a function that takes an array and two values: an array of their common type.
pub(crate) fn list_then_items(args: &ReturnFieldArgs) -> Result<Field> {
    let first = met(args, 0, 1)?;
    let item = item_of(first.data_type()).and_then(|item| side_by_side(item, args.arg_fields[2].data_type()));
    plain(list_of(item.ok_or_else(|| no_function_of("array function", args.arg_fields))?))
}

pub(crate) fn item_then_list(args: &ReturnFieldArgs) -> Result<Field> {
    met(args, 1, 0)
}

pub(crate) fn two_lists(args: &ReturnFieldArgs) -> Result<Field> {
    let item = |i: usize| item_of(args.arg_fields[i].data_type()).cloned().unwrap_or(DataType::Null);
    // The numbers of an array in quotes keep their own digits.
    if args.arg_fields.iter().any(|field| field.data_type().is_string()) && (is_decimal(&item(0)) || is_decimal(&item(1))) {
        return plain(list_of(DataType::LargeBinary));
    }
    plain(list_of(side_by_side(&item(0), &item(1)).ok_or_else(|| no_function_of("array_cat", args.arg_fields))?))
}

pub(crate) fn same(args: &ReturnFieldArgs) -> Result<Field> {
    plain(args.arg_fields[0].data_type().clone())
}

/// Casts values to the Arrow type `to`, by PostgreSQL's cast if both types are SQL types, otherwise by Arrow's.
pub(crate) fn values_as(array: &ArrayRef, to: &DataType, time_context: &TimeContext<'_>) -> Result<ArrayRef> {
    if array.data_type() == to {
        return Ok(array.clone());
    }
    match (SqlType::of_arrow(array.data_type()), SqlType::of_arrow(to)) {
        (Some(_), Some(ty)) => {
            let field = Field::new("item", array.data_type().clone(), true);
            let cast = quire_values::cast_to(array, &field, ty, time_context).map_err(|e| sql_error(SqlError::from(e)))?;
            Ok(if cast.data_type() == to { cast } else { arrow::compute::cast(&cast, to)? })
        }
        _ => Ok(arrow::compute::cast(array, to)?),
    }
}

/// Returns the call's argument `i` as arrays with elements of the type `item`.
pub(crate) fn list_as(call: &Call, i: usize, item: &DataType) -> Result<Arrays> {
    let array = &call.arrays[i];
    if is_text(array.data_type()) && *array.data_type() != DataType::Null {
        let ty = SqlType::of_arrow(item).unwrap_or(SqlType::Text);
        return Ok(Arrays::of(crate::functions::casts::cast::arrays_from_text(array, ty, call.time_context)?.as_list::<i32>()));
    }
    let arrays = arrays_of(array)?;
    let lists = &arrays.lists;
    let values = values_as(lists.values(), item, call.time_context)?;
    let field = Arc::new(Field::new("item", item.clone(), true));
    let lists = ListArray::try_new(field, lists.offsets().clone(), values, lists.nulls().cloned())?;
    Ok(arrays.with_lists(lists))
}

/// Returns the arrays of the first argument and the values of the argument `value`, both cast to their common element type.
pub(crate) fn list_and_value(call: &Call, value: usize) -> Result<(Arrays, ArrayRef)> {
    let ty = item_for(call.fields[0].data_type(), call.fields[value].data_type());
    let ty = ty.ok_or_else(|| no_function_of("array function", call.fields))?;
    Ok((list_as(call, 0, &ty)?, values_as(&call.arrays[value], &ty, call.time_context)?))
}

/// Returns the call's two array arguments, cast to a common element type.
pub(crate) fn lists_alike(call: &Call) -> Result<(Arrays, Arrays)> {
    let item = |i: usize| item_of(call.arrays[i].data_type()).cloned().unwrap_or(DataType::Null);
    let ty = meet(&item(0), &item(1)).ok_or_else(|| no_function_of("array operator", call.fields))?;
    Ok((list_as(call, 0, &ty)?, list_as(call, 1, &ty)?))
}

pub(crate) fn result_item(call: &Call) -> DataType {
    item_of(call.returns.data_type()).cloned().unwrap_or(DataType::Null)
}

/// An array function's result for one row: the array's shape and elements, or `None` for NULL.
pub(crate) type ArrayValue = Option<(Shape, ArrayRef)>;

/// Makes a one-dimensional array of `items`, with a lower bound of 1.
pub(crate) fn listed(items: ArrayRef) -> ArrayValue {
    Some((Shape::list(items.len()), items))
}

/// Returns the shape and elements of the array in one row; `None` for NULL.
pub(crate) fn whole(arrays: &Arrays, row: usize) -> ArrayValue {
    arrays.lists.is_valid(row).then(|| (arrays.shape(row), arrays.lists.value(row)))
}

/// Builds an array column from each row's shape and elements, and charges its memory to the call.
pub(crate) fn gathered(call: &Call, item: &DataType, rows: Vec<ArrayValue>) -> Result<ArrayRef> {
    let lengths: Vec<usize> = rows.iter().map(|row| row.as_ref().map_or(0, |(_, items)| items.len())).collect();
    for length in &lengths {
        let bytes = requested_items(*length).map_err(sql_error)? * item_bytes(item);
        call.room.take(bytes).map_err(sql_error)?;
    }
    if lengths.iter().sum::<usize>() > i32::MAX as usize {
        return Err(sql_error(
            SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail("The arrays of one batch have too many items."),
        ));
    }
    let valid: NullBuffer = rows.iter().map(Option::is_some).collect();
    let parts: Vec<&dyn Array> = rows.iter().flatten().map(|(_, items)| items.as_ref()).collect();
    let values = if parts.is_empty() { arrow::array::new_empty_array(item) } else { concat(&parts)? };
    let field = Arc::new(Field::new("item", item.clone(), true));
    let lists = ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), values, Some(valid))?;
    let are_plain = rows.iter().flatten().all(|(shape, _)| shape.is_plain());
    let shapes = (!are_plain).then(|| rows.iter().map(|row| row.as_ref().map_or(Shape::default(), |(shape, _)| *shape)).collect());
    Ok(Arc::new(Arrays::new(lists, shapes).into_stored()))
}

pub(crate) fn requested_items(items: usize) -> std::result::Result<usize, SqlError> {
    if items > ITEMS_MAX { Err(too_many_items().into()) } else { Ok(items) }
}

/// Returns the minimum size of one array element of this type, in bytes.
pub(crate) fn item_bytes(item: &DataType) -> usize {
    item.primitive_width().unwrap_or(16)
}
