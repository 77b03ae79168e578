//! Lists of codes around centers, for vectors that form clusters. docs/internals/formats.md has their bytes.
//!
//! A list has a center and a radius, which bound the scores of all its rows for certain. A row's code has four bits for each dimension of
//! its difference from the center, so it orders the rows of a cluster, which a code around the segment's mean cannot. Everything is
//! computed after one random rotation, which spreads a vector evenly over its dimensions.

mod building;
mod leaders;
mod reading;

use std::num::NonZeroUsize;

use diskann_quantization::algorithms::transforms::{DoubleHadamard, TargetDim};
use diskann_quantization::alloc::{GlobalAllocator, ScopedAllocator};
use quire_types::{VectorIndex, VectorKind};

pub use self::building::Lists;
pub use self::reading::ListTarget;
use crate::codes::{RotationSigns, prepared};

/// The number of partial sums of a distance, which fill two AVX2 registers.
const LANES: usize = 16;
/// The size of what precedes a center's elements: their scale, and the list's radius.
const CENTER_HEAD_BYTES: usize = 8;
/// The size of what precedes a row's elements: its position, their factor, its squared distance from the center, and the code's error.
const ROW_HEAD_BYTES: usize = 16;
/// The value of four bits that would stand for zero.
const MIDDLE: f32 = 7.5;

fn row_bytes(dimensions: usize) -> usize {
    ROW_HEAD_BYTES + dimensions.div_ceil(2)
}

/// Reads the float at a place among the floats at the start of some bytes.
#[inline(always)]
fn float_at(bytes: &[u8], place: usize) -> f32 {
    f32::from_le_bytes(bytes.as_chunks().0[place])
}

/// Sums a term over the pairs of elements of two slices of equal length.
#[inline(always)]
fn sum_of<T: Copy>(one: &[f32], other: &[T], term: impl Fn(f32, T) -> f32) -> f32 {
    let (ones, ones_rest) = one.as_chunks::<LANES>();
    let (others, others_rest) = other.as_chunks::<LANES>();
    let mut sums = [0.0; LANES];
    for (one, other) in ones.iter().zip(others) {
        for ((sum, one), other) in sums.iter_mut().zip(one).zip(other) {
            *sum += term(*one, *other);
        }
    }
    let halves: [f32; 8] = std::array::from_fn(|at| sums[at] + sums[at + 8]);
    let [a, b, c, d] = std::array::from_fn(|at| halves[at] + halves[at + 4]);
    ones_rest.iter().zip(others_rest).fold((a + c) + (b + d), |total, (one, other)| total + term(*one, *other))
}

#[inline(always)]
fn product(one: &[f32], other: &[f32]) -> f32 {
    sum_of(one, other, |one, other| one * other)
}

/// The rotation of an index's vectors, which is the same in all segments.
struct Rotation {
    index: VectorIndex,
    transform: DoubleHadamard<GlobalAllocator>,
}

impl Rotation {
    fn new(index: &VectorIndex) -> Rotation {
        let dimensions = NonZeroUsize::new(index.dimensions as usize).expect("an index with codes has dimensions");
        let transform = DoubleHadamard::new(dimensions, TargetDim::Same, &mut RotationSigns::default(), GlobalAllocator);
        Rotation { index: *index, transform: transform.expect("a rotation takes a few kilobytes") }
    }

    /// Returns a stored vector's rotated elements, or `None` if the vector gets no code.
    fn apply(&self, kind: VectorKind, stored: &[u8]) -> Option<Vec<f32>> {
        let plain = prepared(&self.index, (kind, stored), 1.0)?;
        let mut rotated = vec![0.0; plain.len()];
        self.transform.transform_into(&mut rotated, &plain, ScopedAllocator::global()).expect("the vector has the index's dimensions");
        Some(rotated)
    }
}
