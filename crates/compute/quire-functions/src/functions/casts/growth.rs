//! Estimates the results of the casts that can be far larger than their arguments: from a sparse vector to a dense one, and to `bit(n)`.
//!
//! Any other cast of a vector makes at most a few times the bytes of its argument.

use arrow::array::{Array, ArrayRef, AsArray};
use datafusion::logical_expr::ScalarUDF;
use quire_types::{SqlType, VectorKind, list_items};
use quire_values::Arrays;
use quire_values::vectors::dimensions;

use crate::functions::base::TypedCall;

/// Returns the most bytes that a planned cast of these kinds makes of one row, and 0 for other casts. An array counts as one element.
pub fn cast_row_bytes(cast: &ScalarUDF) -> usize {
    let Some(call) = TypedCall::of(cast) else { return 0 };
    let types = call.arguments().first().and_then(|from| SqlType::of_field(from)).zip(SqlType::of_field(call.result()));
    let Some((from, to)) = types else { return 0 };
    match (from.element().unwrap_or(from), to.element().unwrap_or(to)) {
        (SqlType::Vector(VectorKind::Sparse, given), SqlType::Vector(kind, wanted)) => {
            dense_bytes(kind, given.or(wanted).unwrap_or(kind.dimensions_max()))
        }
        (_, SqlType::Bit(Some(length))) => length as usize,
        _ => 0,
    }
}

/// Returns the bytes that a cast of these kinds makes of a column, and 0 for other casts.
pub(super) fn result_bytes(values: &ArrayRef, from: SqlType, to: SqlType) -> usize {
    match (from.element().unwrap_or(from), to.element().unwrap_or(to)) {
        (SqlType::Vector(VectorKind::Sparse, _), SqlType::Vector(kind, _)) => {
            let elements = elements_of(values);
            let vectors = elements.as_binary_view_opt().into_iter().flatten().flatten();
            vectors.map(|stored| dense_bytes(kind, dimensions(VectorKind::Sparse, stored))).sum()
        }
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

/// Returns the bytes that a cast to a vector of this kind makes of one sparse vector.
fn dense_bytes(kind: VectorKind, dimensions: u32) -> usize {
    match kind {
        // This cast has an error of its own.
        _ if dimensions > kind.dimensions_max() => 0,
        VectorKind::Sparse => 0,
        VectorKind::Half => 2 * dimensions as usize,
        VectorKind::Single => 4 * dimensions as usize,
    }
}
