//! Exact distances. They are summed in 32-bit floats, as in pgvector, and in AVX2 if the processor has it.

use quire_types::{Metric, VectorKind};

/// The number of partial sums, which fill two AVX2 registers.
const LANES: usize = 16;

/// How many standard deviations of a code's error lie between its estimate and its bound. One bound in a hundred is then too high, and
/// that loses a row only if the row is about as far as the last result.
pub(crate) const MARGIN: f32 = 2.3;
/// The default of `hnsw.ef_search`, up to which a search has the usual margin.
const USUAL_EFFORT: u32 = 40;

/// A dense vector's kind and its stored bytes.
type Stored<'a> = (VectorKind, &'a [u8]);

/// Reads an element of 2 or 4 bytes.
#[inline(always)]
pub(crate) fn element<const BYTES: usize>(bytes: &[u8; BYTES]) -> f32 {
    match bytes[..] {
        [a, b, c, d] => f32::from_le_bytes([a, b, c, d]),
        _ => {
            // A finite 16-bit float is these bits times 2¹¹², which needs no branch.
            let bits = u32::from(u16::from_le_bytes([bytes[0], bytes[1]]));
            f32::from_bits((bits & 0x8000) << 16 | (bits & 0x7fff) << 13) * f32::from_bits((127 + 112) << 23)
        }
    }
}

/// Returns the elements of a `vector` or `halfvec`.
pub fn floats(kind: VectorKind, stored: &[u8]) -> Vec<f32> {
    match kind {
        VectorKind::Half => stored.as_chunks::<2>().0.iter().map(element).collect(),
        _ => stored.as_chunks::<4>().0.iter().map(element).collect(),
    }
}

/// Returns the number of elements of a `vector` or `halfvec`.
pub(crate) fn length(kind: VectorKind, stored: &[u8]) -> usize {
    stored.len() / if kind == VectorKind::Half { 2 } else { 4 }
}

#[inline(always)]
fn sum_of<const ONE: usize, const OTHER: usize>(one: &[u8], other: &[u8], term: impl Fn(f32, f32) -> f32) -> f32 {
    let (one, other) = (one.as_chunks::<ONE>().0.as_chunks::<LANES>(), other.as_chunks::<OTHER>().0.as_chunks::<LANES>());
    let mut sums = [0.0; LANES];
    for (one, other) in one.0.iter().zip(other.0) {
        for ((sum, one), other) in sums.iter_mut().zip(one).zip(other) {
            *sum += term(element(one), element(other));
        }
    }
    let rest = one.1.iter().zip(other.1).map(|(one, other)| term(element(one), element(other)));
    sums.into_iter().chain(rest).fold(0.0, |total, sum| total + sum)
}

/// Sums a term over the pairs of elements of two vectors of equal length.
#[inline(always)]
fn sum(one: Stored<'_>, other: Stored<'_>, term: impl Fn(f32, f32) -> f32) -> f32 {
    crate::vectorized(
        #[inline(always)]
        || match (one.0, other.0) {
            (VectorKind::Half, VectorKind::Half) => sum_of::<2, 2>(one.1, other.1, &term),
            (VectorKind::Half, _) => sum_of::<2, 4>(one.1, other.1, &term),
            (_, VectorKind::Half) => sum_of::<4, 2>(one.1, other.1, &term),
            _ => sum_of::<4, 4>(one.1, other.1, &term),
        },
    )
}

fn products(one: Stored<'_>, other: Stored<'_>) -> f32 {
    sum(one, other, |one, other| one * other)
}

fn squared_differences(one: Stored<'_>, other: Stored<'_>) -> f32 {
    sum(one, other, |one, other| (one - other) * (one - other))
}

fn cosine(one: Stored<'_>, other: Stored<'_>) -> f64 {
    let norms = f64::from(products(one, one)) * f64::from(products(other, other));
    1.0 - (f64::from(products(one, other)) / norms.sqrt()).clamp(-1.0, 1.0)
}

/// Returns the square of the Euclidean distance of two vectors of equal length.
pub fn squared_l2(kind: VectorKind, one: &[u8], other: &[u8]) -> f32 {
    squared_differences((kind, one), (kind, other))
}

/// Returns the inner product of two vectors of equal length.
pub fn inner_product(kind: VectorKind, one: &[u8], other: &[u8]) -> f32 {
    products((kind, one), (kind, other))
}

/// Returns the sum of the absolute differences of two vectors of equal length.
pub fn l1(kind: VectorKind, one: &[u8], other: &[u8]) -> f32 {
    sum((kind, one), (kind, other), |one, other| (one - other).abs())
}

/// Returns one minus the cosine of the angle between two vectors of equal length, or NaN if one of them is zero.
pub fn cosine_distance(kind: VectorKind, one: &[u8], other: &[u8]) -> f64 {
    cosine((kind, one), (kind, other))
}

/// The vector whose nearest rows are sought.
///
/// A row's *score* grows with its distance: the square of the Euclidean distance, the negative inner product, or the cosine distance. It is
/// infinite for a row that has no distance.
pub struct Target {
    metric: Metric,
    kind: VectorKind,
    stored: Vec<u8>,
    /// The standard deviations of a code's error that are subtracted from its estimate.
    pub(crate) margin: f32,
}

impl Target {
    pub fn new(metric: Metric, kind: VectorKind, stored: &[u8]) -> Target {
        Target { metric, kind, stored: stored.to_vec(), margin: MARGIN }
    }

    /// Widens the bounds for a value of `hnsw.ef_search`. The share of bounds that are too high falls about as the value grows.
    pub fn with_effort(self, effort: u32) -> Target {
        Target { margin: MARGIN * (effort.max(USUAL_EFFORT) as f32).log(USUAL_EFFORT as f32).sqrt(), ..self }
    }

    pub(crate) fn stored(&self) -> Stored<'_> {
        (self.kind, &self.stored)
    }

    /// Returns a row's exact score.
    pub fn score(&self, kind: VectorKind, row: Option<&[u8]>) -> f32 {
        let Some(row) = row.filter(|row| length(kind, row) == length(self.kind, &self.stored)) else { return f32::INFINITY };
        match self.metric {
            Metric::L2 => squared_differences(self.stored(), (kind, row)),
            Metric::InnerProduct => -products(self.stored(), (kind, row)),
            Metric::Cosine => cosine(self.stored(), (kind, row)) as f32,
        }
    }
}
