//! Estimates the results of the casts that can be far larger than their arguments, so that their memory is reserved before they are made.

use arrow::array::{Array, ArrayRef, AsArray};
use datafusion::logical_expr::ScalarUDF;
use quire_types::{SqlType, VectorKind, bytes_of, list_items};
use quire_values::Arrays;
use quire_values::vectors::dimensions;

use crate::functions::base::TypedCall;

/// The usual length of a dense vector's element as text, with its comma.
const ELEMENT_TEXT_BYTES: usize = 8;

/// Returns the most bytes that [`result_bytes`] expects of one row, from the types of a planned cast alone. An array counts as one element.
pub fn cast_row_bytes(cast: &ScalarUDF) -> usize {
    let Some(call) = TypedCall::of(cast) else { return 0 };
    let types = call.arguments().first().and_then(|from| SqlType::of_field(from)).zip(SqlType::of_field(call.result()));
    let Some((from, to)) = types else { return 0 };
    let dimensions = match (from.element().unwrap_or(from), to.element().unwrap_or(to)) {
        (SqlType::Vector(given, _), SqlType::Vector(kind, _)) if kind == given => return 0,
        (SqlType::Vector(_, given), SqlType::Vector(_, wanted)) => given.or(wanted),
        (SqlType::Vector(_, dimensions), _) | (_, SqlType::Vector(_, dimensions)) => dimensions,
        (_, SqlType::Bit(Some(length))) => return length as usize,
        _ => return 0,
    };
    ELEMENT_TEXT_BYTES * dimensions.unwrap_or(u32::MAX).min(VectorKind::Single.dimensions_max()) as usize
}

/// Returns about how many bytes a cast from or to vectors, or to `bit(n)`, makes of a column. Returns 0 for other casts.
pub(super) fn result_bytes(values: &ArrayRef, from: SqlType, to: SqlType) -> usize {
    match (from.element().unwrap_or(from), to.element().unwrap_or(to)) {
        (SqlType::Vector(kind, _), to) => {
            let elements = elements_of(values);
            let vectors = elements.as_binary_view_opt().into_iter().flatten().flatten();
            vectors.map(|stored| converted_bytes(kind, stored, to)).sum()
        }
        // A dense element has four bytes, and its text at least two.
        (_, SqlType::Vector(..)) if !values.data_type().is_nested() => 2 * bytes_of(values),
        (_, SqlType::Vector(..)) => bytes_of(&elements_of(values)),
        (_, SqlType::Bit(Some(length))) => {
            let elements = elements_of(values);
            (elements.len() - elements.null_count()).saturating_mul(length as usize)
        }
        _ => 0,
    }
}

/// Returns the elements of a column of arrays, and any other column as it is.
fn elements_of(values: &ArrayRef) -> ArrayRef {
    values.as_list_opt::<i32>().map_or_else(|| values.clone(), |stored| list_items(&Arrays::of(stored).lists))
}

/// Returns about how many bytes one vector has after a cast to the type `to`, or to an array of that type.
fn converted_bytes(given: VectorKind, stored: &[u8], to: SqlType) -> usize {
    let dimensions = dimensions(given, stored);
    match to {
        // The first cast copies nothing, and the second has an error of its own.
        SqlType::Vector(kind, _) if kind == given || dimensions > kind.dimensions_max() => 0,
        SqlType::Vector(VectorKind::Sparse, _) => stored.len(),
        SqlType::Vector(VectorKind::Half, _) => 2 * dimensions as usize,
        SqlType::Vector(VectorKind::Single, _) | SqlType::Float4 => 4 * dimensions as usize,
        _ if given == VectorKind::Sparse => 2 * stored.len(),
        _ => ELEMENT_TEXT_BYTES * dimensions as usize,
    }
}
