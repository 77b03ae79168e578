//! The order of vectors: by their elements, and then by their dimensions. Negative zero equals zero.

use std::cmp::Ordering;

use quire_types::VectorKind;

use super::{Sparse, dense, stored_dense};

/// Compares two stored values of a type.
pub fn compare(kind: VectorKind, one: &[u8], other: &[u8]) -> Ordering {
    let (mut left, mut right) = (vec![], vec![]);
    sort_key(kind, one, &mut left);
    sort_key(kind, other, &mut right);
    left.cmp(&right)
}

/// Appends bytes that compare as the stored value does.
pub(crate) fn sort_key(kind: VectorKind, stored: &[u8], key: &mut Vec<u8>) {
    if kind != VectorKind::Sparse {
        key.extend(dense(kind, stored).into_iter().flat_map(ordered));
        return;
    }
    // The other vector has a zero where only one lists an element. So the earlier a negative element comes, the smaller is the vector, and
    // the earlier a positive one, the greater. The end sorts before any element at that index.
    let sparse = Sparse::read(stored);
    for (index, value) in sparse.elements() {
        key.extend_from_slice(&(if value < 0.0 { index } else { !index }).to_be_bytes());
        key.extend_from_slice(&ordered(value));
    }
    key.extend_from_slice(&sparse.dimensions.to_be_bytes());
}

/// Returns bytes that compare as a finite float does.
fn ordered(value: f32) -> [u8; 4] {
    let bits = (value + 0.0).to_bits();
    (if value < 0.0 { !bits } else { bits | (1 << 31) }).to_be_bytes()
}

/// Appends the stored value with each negative zero replaced by zero, so that equal values have equal bytes.
pub(crate) fn with_one_zero(kind: VectorKind, stored: &[u8], out: &mut Vec<u8>) {
    if kind == VectorKind::Sparse {
        return out.extend_from_slice(stored);
    }
    let values: Vec<f32> = dense(kind, stored).into_iter().map(|value| value + 0.0).collect();
    out.extend_from_slice(&stored_dense(kind, &values));
}
