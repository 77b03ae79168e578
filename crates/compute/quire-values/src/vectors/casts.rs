//! Casts among the vector types, and between them and arrays of numbers.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewBuilder, Float32Array, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field, Float32Type};
use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, VectorKind};

use super::{checked_dimensions, dense, dimensions, from_floats, invalid};
use crate::coerce::strict;
use crate::{Arrays, ITEMS_MAX, Shape, ValueError, exact, too_many_items};

/// Whether pgvector has a cast from one type to the other.
pub(crate) fn has_cast(from: SqlType, to: SqlType) -> bool {
    match (from, to) {
        (SqlType::Vector(..), SqlType::Vector(..)) => true,
        (SqlType::Array(item), SqlType::Vector(..)) => {
            matches!(item.ty(), SqlType::Int4 | SqlType::Float4 | SqlType::Float8 | SqlType::Numeric { .. } | SqlType::Exact(_))
        }
        (SqlType::Vector(kind, _), SqlType::Array(item)) => kind != VectorKind::Sparse && item.ty() == SqlType::Float4,
        _ => false,
    }
}

/// Casts a column between two types for which [`has_cast`] holds.
pub(crate) fn cast(array: &ArrayRef, from: SqlType, to: SqlType) -> Result<ArrayRef, ValueError> {
    let array = strict(array, &from.arrow()).map_err(failed)?;
    match (from, to) {
        (SqlType::Vector(given, _), SqlType::Vector(kind, declared)) => between(&array, given, kind, declared),
        (_, SqlType::Vector(kind, declared)) => from_arrays(array.as_list(), kind, declared),
        (SqlType::Vector(kind, _), _) => to_arrays(&array, kind),
        _ => Err(failed(format!("cannot cast type {} to {}", from.name(), to.name()))),
    }
}

fn failed(error: impl ToString) -> ValueError {
    ValueError::new(sqlstate::CANNOT_COERCE, error.to_string())
}

fn between(array: &ArrayRef, given: VectorKind, kind: VectorKind, declared: Option<u32>) -> Result<ArrayRef, ValueError> {
    let vectors = array.as_binary_view();
    for stored in vectors.iter().flatten() {
        checked_dimensions(kind, dimensions(given, stored).into(), declared)?;
    }
    if given == kind {
        return Ok(array.clone());
    }
    let mut out = BinaryViewBuilder::with_capacity(vectors.len());
    for stored in vectors {
        out.append_option(stored.map(|stored| from_floats(kind, &dense(given, stored))).transpose()?);
    }
    Ok(Arc::new(out.finish()))
}

fn from_arrays(lists: &ListArray, kind: VectorKind, declared: Option<u32>) -> Result<ArrayRef, ValueError> {
    let mut out = BinaryViewBuilder::with_capacity(lists.len());
    for list in lists.iter() {
        out.append_option(list.map(|list| from_array(&list, kind, declared)).transpose()?);
    }
    Ok(Arc::new(out.finish()))
}

/// Converts the stored list of one array to a stored vector.
fn from_array(list: &ArrayRef, kind: VectorKind, declared: Option<u32>) -> Result<Vec<u8>, SqlError> {
    let (shape, items) = Shape::split(list);
    if shape.dimensions().len() > 1 {
        return Err(invalid("array must be 1-D"));
    }
    if items.null_count() > 0 {
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"));
    }
    checked_dimensions(kind, items.len() as i64, declared)?;
    // A `double precision` that is too large becomes infinite, and one that is too small becomes zero.
    let floats = match items.as_binary_opt::<i64>() {
        Some(numerics) => exact::to_numbers(numerics, SqlType::Float4)?,
        None => strict(&items, &DataType::Float32).map_err(failed)?,
    };
    from_floats(kind, floats.as_primitive::<Float32Type>().values())
}

fn to_arrays(array: &ArrayRef, kind: VectorKind) -> Result<ArrayRef, ValueError> {
    let (mut items, mut lengths) = (Vec::<f32>::new(), Vec::with_capacity(array.len()));
    for stored in array.as_binary_view() {
        let values = stored.map(|stored| dense(kind, stored)).unwrap_or_default();
        lengths.push(values.len());
        items.extend(values);
        if items.len() > ITEMS_MAX {
            return Err(too_many_items());
        }
    }
    let field = Arc::new(Field::new("item", DataType::Float32, true));
    let lists = ListArray::new(field, OffsetBuffer::from_lengths(lengths), Arc::new(Float32Array::from(items)), array.nulls().cloned());
    Ok(Arc::new(Arrays::new(lists, None).into_stored()))
}
