//! The binary forms of vectors. All numbers are big-endian.
//!
//! A dense vector has its dimensions and a zero, in 16 bits each, and then its elements. A `sparsevec` has its dimensions, the number of
//! listed elements and a zero, in 32 bits each, and then the 0-based indices and the elements.

use quire_error::SqlError;
use quire_error::sqlstate::{INVALID_BINARY_REPRESENTATION, PROGRAM_LIMIT_EXCEEDED};
use quire_types::VectorKind;

use super::{Sparse, check_non_zeros, checked_dimensions, checked_indices, dense, dimensions, invalid, not_finite};
use crate::binary::truncated_error;

/// Appends the binary form of a stored value.
pub fn send(kind: VectorKind, stored: &[u8], out: &mut Vec<u8>) {
    let count = dimensions(kind, stored);
    if kind == VectorKind::Sparse {
        for number in [count, (stored.len() / 8) as u32, 0] {
            out.extend_from_slice(&number.to_be_bytes());
        }
        append_swapped(kind, stored.get(4..).unwrap_or_default(), out);
    } else {
        out.extend_from_slice(&(count << 16).to_be_bytes());
        append_swapped(kind, stored, out);
    }
}

/// Decodes the binary form of a value, which must have the `declared` number of dimensions, and returns its stored bytes.
pub(crate) fn receive(kind: VectorKind, mut bytes: &[u8], declared: Option<u32>) -> Result<Vec<u8>, SqlError> {
    let stored = match kind {
        VectorKind::Sparse => receive_sparse(&mut bytes, declared)?,
        _ => receive_dense(kind, &mut bytes, declared)?,
    };
    if bytes.is_empty() { Ok(stored) } else { Err(SqlError::new(INVALID_BINARY_REPRESENTATION, "incorrect binary data format")) }
}

/// Whether bytes are a valid stored value of the type.
pub(crate) fn is_stored(kind: VectorKind, bytes: &[u8]) -> bool {
    let mut sent = vec![];
    send(kind, bytes, &mut sent);
    receive(kind, &sent, None).is_ok_and(|stored| stored == bytes)
}

fn receive_dense(kind: VectorKind, bytes: &mut &[u8], declared: Option<u32>) -> Result<Vec<u8>, SqlError> {
    let header = take_integer(bytes)?;
    let count = checked_dimensions(kind, (header >> 16).into(), declared)? as usize;
    check_unused((header as i16).into())?;
    let mut stored = vec![];
    append_swapped(kind, take(bytes, count * if kind == VectorKind::Half { 2 } else { 4 })?, &mut stored);
    check_finite(kind, &dense(kind, &stored))?;
    Ok(stored)
}

fn receive_sparse(bytes: &mut &[u8], declared: Option<u32>) -> Result<Vec<u8>, SqlError> {
    let kind = VectorKind::Sparse;
    let (dimensions, count, unused) = (take_integer(bytes)?, take_integer(bytes)?, take_integer(bytes)?);
    let dimensions = checked_dimensions(kind, dimensions.into(), declared)?;
    let count = usize::try_from(count).map_err(|_| invalid("sparsevec cannot have negative number of elements"))?;
    check_non_zeros(count)?;
    if count > dimensions as usize {
        return Err(SqlError::new(PROGRAM_LIMIT_EXCEEDED, "sparsevec cannot have more elements than dimensions"));
    }
    check_unused(unused)?;
    let indices = take(bytes, 4 * count)?.as_chunks::<4>().0.iter().map(|index| i64::from(i32::from_be_bytes(*index)));
    let indices = checked_indices(indices, dimensions)?;
    let values: Vec<f32> = take(bytes, 4 * count)?.as_chunks::<4>().0.iter().map(|value| f32::from_be_bytes(*value)).collect();
    check_finite(kind, &values)?;
    if values.contains(&0.0) {
        return Err(invalid("binary representation of sparsevec cannot contain zero values"));
    }
    Ok(Sparse { dimensions, indices, values }.stored())
}

/// Appends numbers of the width of the type's elements in the other byte order.
fn append_swapped(kind: VectorKind, numbers: &[u8], out: &mut Vec<u8>) {
    match kind {
        VectorKind::Half => out.extend(numbers.as_chunks::<2>().0.iter().flat_map(|number| u16::from_le_bytes(*number).to_be_bytes())),
        _ => out.extend(numbers.as_chunks::<4>().0.iter().flat_map(|number| u32::from_le_bytes(*number).to_be_bytes())),
    }
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Result<&'a [u8], SqlError> {
    let (taken, rest) = bytes.split_at_checked(length).ok_or_else(truncated_error)?;
    *bytes = rest;
    Ok(taken)
}

fn take_integer(bytes: &mut &[u8]) -> Result<i32, SqlError> {
    let (number, rest) = bytes.split_first_chunk::<4>().ok_or_else(truncated_error)?;
    *bytes = rest;
    Ok(i32::from_be_bytes(*number))
}

fn check_unused(unused: i32) -> Result<(), SqlError> {
    if unused == 0 { Ok(()) } else { Err(invalid(format!("expected unused to be 0, not {unused}"))) }
}

fn check_finite(kind: VectorKind, values: &[f32]) -> Result<(), SqlError> {
    values.iter().find(|value| !value.is_finite()).map_or(Ok(()), |value| Err(not_finite(kind, *value)))
}
