//! Array constructors: `ARRAY[a, b]` of values or of arrays, `array_fill` and `trim_array`.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{concat, interleave, take};
use arrow::datatypes::{DataType, Field, Int32Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_error::{SqlError, sqlstate};
use quire_values::{Arrays, Dimension, Shape, too_many_dimensions};

use super::items::{ArrayValue, gathered, item_bytes, list_as, listed, requested_items, result_item, same, values_as};
use crate::functions::base::array_arguments::{arrays_of, list_of};
use crate::functions::base::native::{Call, is_text, plain, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form, variadic};
use crate::functions::casts::representations::PINNED;

use Kind::{Any, Int4};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "array_fill",
            vec![
                form(&[Any, Kind::Array], ResultType::By(filled), fill),
                form(&[Any, Kind::Array, Kind::Array], ResultType::By(filled), fill),
            ],
        ),
        Function::udf("trim_array", vec![form(&[Kind::Array, Int4], ResultType::By(same), trim)]),
        Function::udf("quire_from_zero", vec![form(&[Kind::Array], ResultType::By(same), from_zero)]),
    ]
}

/// Name of the kernel for `ARRAY[…]` whose elements are arrays.
pub const STACKED: &str = "quire_stacked";
/// Name of the kernel for `ARRAY[a, b]` of one or more values that are not arrays.
pub const ARRAY: &str = "quire_array_of";
/// Name of the kernel that flattens an array of any dimensions into a list, from which `unnest` makes rows.
pub const ELEMENTS: &str = "quire_elements";

pub(crate) fn operators() -> Vec<ScalarUDF> {
    vec![
        Function::udf(STACKED, vec![variadic(&[Any], PINNED, stacked)]),
        Function::udf(ARRAY, vec![variadic(&[Any], PINNED, of_elements)]),
        Function::udf(ELEMENTS, vec![form(&[Kind::Array], ResultType::By(as_it_is), elements)]),
    ]
}

/// Returns the first argument's field, with all its metadata, as the nullable result field.
fn as_it_is(args: &ReturnFieldArgs) -> Result<Field> {
    Ok(args.arg_fields[0].as_ref().clone().with_nullable(true))
}

fn elements(call: &Call) -> Result<ArrayRef> {
    match call.arrays[0].as_list_opt::<i32>() {
        Some(lists) => Ok(Arc::new(Arrays::of(lists).lists)),
        None => Ok(call.arrays[0].clone()),
    }
}

fn stacked(call: &Call) -> Result<ArrayRef> {
    let item = result_item(call);
    let columns = (0..call.arrays.len()).map(|i| list_as(call, i, &item)).collect::<Result<Vec<_>>>()?;
    let uneven =
        || SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "multidimensional arrays must have array expressions with matching dimensions");
    let row = |row: usize| -> Result<ArrayValue> {
        let shapes: Vec<Shape> = columns.iter().map(|column| column.shape(row)).collect();
        if shapes.iter().all(|shape| shape.items() == 0) {
            return Ok(listed(columns[0].lists.values().slice(0, 0)));
        }
        if shapes.iter().any(|shape| *shape != shapes[0]) {
            return Err(sql_error(uneven()));
        }
        let items: Vec<ArrayRef> = columns.iter().map(|column| column.lists.value(row)).collect();
        let shape = stack(shapes[0], columns.len()).map_err(sql_error)?;
        Ok(Some((shape, concat(&items.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)))
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &item, rows)
}

/// Returns the shape of an array that consists of `count` arrays of the shape `inner`.
pub(crate) fn stack(inner: Shape, count: usize) -> std::result::Result<Shape, SqlError> {
    let outer = Dimension { first: 1, length: requested_items(count)? as i32 };
    let dimensions: Vec<Dimension> = std::iter::once(outer).chain(inner.dimensions().iter().copied()).collect();
    Ok(Shape::new(&dimensions)?)
}

fn filled(args: &ReturnFieldArgs) -> Result<Field> {
    let item = args.arg_fields[0].data_type();
    plain(list_of(if is_text(item) { DataType::Utf8View } else { item.clone() }))
}

fn fill(call: &Call) -> Result<ArrayRef> {
    let item = result_item(call);
    let value = values_as(&call.arrays[0], &item, call.time_context)?;
    let lengths = list_as(call, 1, &DataType::Int32)?;
    let firsts = (call.arrays.len() > 2).then(|| list_as(call, 2, &DataType::Int32)).transpose()?;
    let row = |row: usize| -> Result<ArrayValue> {
        let shape = filled_shape(&lengths, firsts.as_ref(), row).map_err(sql_error)?;
        // The positions that are taken have four bytes each.
        call.room.fits(shape.items() * (item_bytes(&item) + 4)).map_err(sql_error)?;
        Ok(Some((shape, take(&value, &UInt32Array::from_value(row as u32, shape.items()), None)?)))
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &item, rows)
}

/// Returns the shape that `array_fill` is asked for in a row, from its arrays of dimension lengths and lower bounds.
fn filled_shape(lengths: &Arrays, firsts: Option<&Arrays>, row: usize) -> std::result::Result<Shape, SqlError> {
    if lengths.lists.is_null(row) || firsts.is_some_and(|firsts| firsts.lists.is_null(row)) {
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "dimension array or low bound array cannot be null"));
    }
    let wrong = |detail: &str| SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts").with_detail(detail);
    let numbers = |arrays: &Arrays| {
        if arrays.shape(row).dimensions().len() > 1 {
            return Err(wrong("Dimension array must be one dimensional."));
        }
        let numbers = arrays.lists.value(row);
        if numbers.null_count() > 0 {
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "dimension values cannot be null"));
        }
        Ok(numbers.as_primitive::<Int32Type>().values().to_vec())
    };
    let lengths = numbers(lengths)?;
    if lengths.len() > quire_values::DIMENSIONS_MAX {
        return Err(too_many_dimensions(lengths.len()).into());
    }
    let firsts = firsts.map(numbers).transpose()?.unwrap_or_else(|| vec![1; lengths.len()]);
    if firsts.len() != lengths.len() {
        return Err(wrong("Low bound array has different size than dimensions array."));
    }
    let dimensions: Vec<Dimension> = firsts.into_iter().zip(lengths).map(|(first, length)| Dimension { first, length }).collect();
    Ok(Shape::new(&dimensions)?)
}

/// Computes `trim_array`: removes the last elements of the outermost dimension. The result's lower bounds are 1.
fn trim(call: &Call) -> Result<ArrayRef> {
    let (arrays, counts) = (arrays_of(&call.arrays[0])?, call.int4(1));
    let row = |row: usize| -> Result<ArrayValue> {
        if arrays.lists.is_null(row) || counts.is_null(row) {
            return Ok(None);
        }
        let shape = arrays.shape(row);
        let length = shape.dimensions().first().map_or(0, |dimension| dimension.length);
        let cut = Some(counts.value(row)).filter(|cut| (0..=length).contains(cut));
        let Some(cut) = cut else {
            return Err(sql_error(SqlError::new(
                sqlstate::ARRAY_SUBSCRIPT_ERROR,
                format!("number of elements to trim must be between 0 and {length}"),
            )));
        };
        let mut left: Vec<Dimension> = shape.dimensions().iter().map(|dimension| Dimension { first: 1, ..*dimension }).collect();
        left.iter_mut().take(1).for_each(|dimension| dimension.length -= cut);
        let shape = Shape::new(&left).map_err(|error| sql_error(SqlError::from(error)))?;
        Ok(Some((shape, arrays.lists.value(row).slice(0, shape.items()))))
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &result_item(call), rows)
}

/// Gives arrays the lower bound 0, which those have that are cast from `int2vector` or `oidvector`.
fn from_zero(call: &Call) -> Result<ArrayRef> {
    let arrays = arrays_of(&call.arrays[0])?;
    let row = |row: usize| -> Result<ArrayValue> {
        if arrays.lists.is_null(row) {
            return Ok(None);
        }
        let items = arrays.lists.value(row);
        let shape = Shape::new(&[Dimension { first: 0, length: items.len() as i32 }]);
        Ok(Some((shape.map_err(|error| sql_error(SqlError::from(error)))?, items)))
    };
    let rows = call.each_row().map(|at| row(at?)).collect::<Result<Vec<_>>>()?;
    gathered(call, &result_item(call), rows)
}

fn of_elements(call: &Call) -> Result<ArrayRef> {
    let (item, count) = (result_item(call), call.arrays.len());
    call.room.take(call.rows * count * item_bytes(&item)).map_err(sql_error)?;
    let places: Vec<_> = (0..call.rows).flat_map(|row| (0..count).map(move |argument| (argument, row))).collect();
    let elements = interleave(&call.arrays.iter().map(AsRef::as_ref).collect::<Vec<_>>(), &places)?;
    let offsets = OffsetBuffer::from_lengths(std::iter::repeat_n(count, call.rows));
    Ok(Arc::new(Arrays::new(ListArray::try_new(Field::new_list_field(item, true).into(), offsets, elements, None)?, None).into_stored()))
}
