//! The values of the extension `vector`: `vector`, `halfvec` and `sparsevec`. [`VectorKind`] describes their stored bytes.
//!
//! A stored value is always valid: it has at least one dimension, its elements are finite, and a sparse one lists no zero.

use half::f16;
use quire_error::{SqlError, sqlstate};
use quire_types::VectorKind;

mod binary;
pub use binary::send;
pub(crate) use binary::{is_stored, receive};

mod casts;
pub(crate) use casts::{cast, has_cast};

mod keys;
pub use keys::compare;
pub(crate) use keys::{sort_key, with_one_zero};

mod text;
pub(crate) use text::write_text;
pub use text::{parse, print};

/// The most elements of a `sparsevec` that are not zero, which is pgvector's limit.
const NON_ZEROS_MAX: usize = 16_000;

/// A `sparsevec`: the elements that are not zero, in the order of their indices.
#[derive(Clone, Debug, PartialEq)]
pub struct Sparse {
    pub dimensions: u32,
    /// The ascending 0-based index of each of `values`.
    pub indices: Vec<u32>,
    pub values: Vec<f32>,
}

impl Sparse {
    pub fn read(stored: &[u8]) -> Sparse {
        let numbers = stored.as_chunks::<4>().0.get(1..).unwrap_or_default();
        let (indices, values) = numbers.split_at(numbers.len() / 2);
        Sparse {
            dimensions: dimensions(VectorKind::Sparse, stored),
            indices: indices.iter().map(|index| u32::from_le_bytes(*index)).collect(),
            values: values.iter().map(|value| f32::from_le_bytes(*value)).collect(),
        }
    }

    /// Returns the stored bytes, which leave out the elements that are zero.
    pub fn stored(&self) -> Vec<u8> {
        let mut stored = Vec::with_capacity(4 + 8 * self.values.len());
        stored.extend_from_slice(&self.dimensions.to_le_bytes());
        stored.extend(self.elements().flat_map(|(index, _)| index.to_le_bytes()));
        stored.extend(self.elements().flat_map(|(_, value)| value.to_le_bytes()));
        stored
    }

    /// Returns the index and the value of each element that is not zero.
    fn elements(&self) -> impl Iterator<Item = (u32, f32)> {
        self.indices.iter().copied().zip(self.values.iter().copied()).filter(|(_, value)| *value != 0.0)
    }
}

/// Returns the number of dimensions of a stored value.
pub fn dimensions(kind: VectorKind, stored: &[u8]) -> u32 {
    match kind {
        VectorKind::Single => (stored.len() / 4) as u32,
        VectorKind::Half => (stored.len() / 2) as u32,
        VectorKind::Sparse => stored.first_chunk::<4>().map_or(0, |count| u32::from_le_bytes(*count)),
    }
}

/// Returns all elements of a stored value. For a `sparsevec`, the caller must first check that its dimensions fit into memory.
pub fn dense(kind: VectorKind, stored: &[u8]) -> Vec<f32> {
    match kind {
        VectorKind::Single => stored.as_chunks::<4>().0.iter().map(|value| f32::from_le_bytes(*value)).collect(),
        VectorKind::Half => stored.as_chunks::<2>().0.iter().map(|value| f16::from_le_bytes(*value).to_f32()).collect(),
        VectorKind::Sparse => {
            let sparse = Sparse::read(stored);
            let mut values = vec![0.0; sparse.dimensions as usize];
            for (index, value) in sparse.elements() {
                values[index as usize] = value;
            }
            values
        }
    }
}

/// Returns the stored value that has these elements. Fails with pgvector's errors if the type cannot hold them.
pub fn from_floats(kind: VectorKind, values: &[f32]) -> Result<Vec<u8>, SqlError> {
    let dimensions = checked_dimensions(kind, values.len() as i64, None)?;
    if let Some(value) = values.iter().find(|value| !fits(kind, **value)) {
        let mut numeral = vec![];
        text::write_element(*value, &mut numeral);
        return Err(if value.is_finite() { out_of_range(kind, &numeral) } else { not_finite(kind, *value) });
    }
    if kind != VectorKind::Sparse {
        return Ok(stored_dense(kind, values));
    }
    check_non_zeros(values.iter().filter(|value| **value != 0.0).count())?;
    Ok(Sparse { dimensions, indices: (0..dimensions).collect(), values: values.to_vec() }.stored())
}

/// Returns the stored bytes of a `vector` or `halfvec` whose elements have been checked.
fn stored_dense(kind: VectorKind, values: &[f32]) -> Vec<u8> {
    match kind {
        VectorKind::Half => values.iter().flat_map(|value| f16::from_f32(*value).to_le_bytes()).collect(),
        _ => values.iter().flat_map(|value| value.to_le_bytes()).collect(),
    }
}

/// Whether a float is finite as an element of the type.
#[inline]
fn fits(kind: VectorKind, value: f32) -> bool {
    // This is the least number that rounds to a 16-bit infinity.
    const HALF_OVERFLOW: f32 = 65_520.0;
    value.abs() < if kind == VectorKind::Half { HALF_OVERFLOW } else { f32::INFINITY }
}

/// Checks a number of dimensions against the limits of the type, and against the declared number.
fn checked_dimensions(kind: VectorKind, count: i64, declared: Option<u32>) -> Result<u32, SqlError> {
    let (name, most) = (kind.name(), kind.dimensions_max());
    if count < 1 {
        return Err(invalid(format!("{name} must have at least 1 dimension")));
    }
    if count > i64::from(most) {
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("{name} cannot have more than {most} dimensions")));
    }
    match declared {
        Some(declared) if i64::from(declared) != count => Err(invalid(format!("expected {declared} dimensions, not {count}"))),
        _ => Ok(count as u32),
    }
}

fn check_non_zeros(count: usize) -> Result<(), SqlError> {
    if count > NON_ZEROS_MAX {
        let message = format!("sparsevec cannot have more than {NON_ZEROS_MAX} non-zero elements");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

/// Checks that the 0-based indices of a `sparsevec` ascend and lie within its dimensions.
fn checked_indices(indices: impl Iterator<Item = i64>, dimensions: u32) -> Result<Vec<u32>, SqlError> {
    let mut checked: Vec<u32> = vec![];
    for index in indices {
        let index = u32::try_from(index).ok().filter(|index| *index < dimensions);
        let index = index.ok_or_else(|| invalid("sparsevec index out of bounds"))?;
        match checked.last() {
            Some(last) if index < *last => return Err(invalid("sparsevec indices must be in ascending order")),
            Some(last) if index == *last => return Err(invalid("sparsevec indices must not contain duplicates")),
            _ => checked.push(index),
        }
    }
    Ok(checked)
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::DATA_EXCEPTION, message)
}

fn not_finite(kind: VectorKind, value: f32) -> SqlError {
    invalid(format!("{} not allowed in {}", if value.is_nan() { "NaN" } else { "infinite value" }, kind.name()))
}

fn out_of_range(kind: VectorKind, numeral: &[u8]) -> SqlError {
    let message = format!("\"{}\" is out of range for type {}", String::from_utf8_lossy(numeral), kind.name());
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message)
}

#[cfg(test)]
mod tests;
