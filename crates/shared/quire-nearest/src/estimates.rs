//! Computes lower bounds of scores from codes. The quantizer's library estimates scores with several dynamic calls for each row, which
//! would take most of a search.

use quire_types::{Metric, VectorIndex, VectorKind};

use crate::distances::{element, floats};

/// The first byte of a row that has a code. It is 0 for NULL, for other dimensions, and for a zero vector under the cosine.
pub(crate) const HAS_CODE: u8 = 1;
/// The size of what follows a row's bits: a factor and a term as 16-bit floats, and the number of its bits that are 1.
const FACTORS_BYTES: usize = 6;
/// The number of bits for each dimension of the target.
const PLANES: usize = 4;
/// The variance of a code's error in the product, for a target of length 1: a quarter of 1 − 2/π, the share that signs do not explain.
const SIGNS_VARIANCE: f32 = 0.091;
/// The variance that rounding one element of the target adds to the product.
const ROUNDING_VARIANCE: f32 = 1.0 / 48.0;
/// The least positive 16-bit float, by which a stored factor or term may be off.
const HALF_STEP: f32 = 1.0 / (1 << 24) as f32;

/// Bounds the scores of one codebook's codes for one target.
pub struct Estimator {
    bits_bytes: usize,
    /// `None` if no row has a finite distance from the target.
    query: Option<Query>,
}

/// The rotated difference between the target and the codebook's mean.
///
/// A row's score is `base + term_weight × term + weight × factor × (product + offset × ones − shift)`. The product is that of the row's bits
/// with the target's 4-bit elements.
struct Query {
    /// For each 64 dimensions, a word with the lowest bit of each element, then a word with the next bit, and so on.
    planes: Vec<[u64; PLANES]>,
    base: f32,
    term_weight: f32,
    weight: f32,
    offset: f32,
    shift: f32,
}

impl Estimator {
    /// Creates an estimator from a codebook's scale and the squared length of its mean, and from the target as the quantizer encodes it.
    pub(crate) fn new(index: &VectorIndex, (scale, squared_mean): (f32, f32), query: Option<&[u8]>) -> Estimator {
        let query = query.and_then(<[u8]>::split_last_chunk::<16>).and_then(|(planes, numbers)| {
            let [factor, sum, offset, term] = floats(VectorKind::Single, numbers)[..] else { return None };
            let planes = planes.as_chunks::<8>().0.as_chunks::<PLANES>().0.iter().map(|words| words.map(u64::from_le_bytes)).collect();
            // The cosine distance of two vectors of length 1 is half the square of their Euclidean distance.
            let (term_weight, term, product_weight) = match index.metric {
                Metric::L2 => (1.0, term, -2.0),
                Metric::Cosine => (0.5, term, -2.0),
                Metric::InnerProduct => (-1.0, term + squared_mean, 1.0),
            };
            let (term_weight, shift) = (term_weight / scale / scale, (sum + offset * index.dimensions as f32) / 2.0);
            Some(Query { planes, base: term_weight * term, term_weight, weight: term_weight * product_weight * factor, offset, shift })
        });
        Estimator { bits_bytes: (index.dimensions as usize).div_ceil(8), query }
    }

    /// Turns the estimates into lower bounds, `margin` standard deviations below them. A row's error grows with its factor, so that takes
    /// only another shift.
    pub(crate) fn lowered_by(mut self, margin: f32, dimensions: u32) -> Estimator {
        if let Some(query) = &mut self.query {
            let dimensions = dimensions as f32;
            let squared = query.squared_length(dimensions);
            query.shift -= margin * (SIGNS_VARIANCE * squared + ROUNDING_VARIANCE * dimensions).sqrt();
            // Beside a far outlier, the factors of the other rows are rounded to zero.
            query.base -= HALF_STEP * (query.weight.abs() * (dimensions * squared).sqrt() + query.term_weight.abs());
        }
        self
    }

    fn row_bytes(&self) -> usize {
        1 + self.bits_bytes + FACTORS_BYTES
    }

    /// Returns the number of rows in some codes.
    pub fn rows(&self, codes: &[u8]) -> usize {
        codes.len() / self.row_bytes()
    }

    /// Appends a lower bound of each row's score.
    pub fn bound(&self, codes: &[u8], scores: &mut Vec<f32>) {
        let start = scores.len();
        scores.resize(start + self.rows(codes), f32::INFINITY);
        let Some(query) = &self.query else { return };
        crate::vectorized(
            #[inline(always)]
            || {
                for (score, row) in scores[start..].iter_mut().zip(codes.chunks_exact(self.row_bytes())) {
                    if let Some(([HAS_CODE, bits @ ..], factors)) = row.split_last_chunk() {
                        *score = query.score(bits, *factors);
                    }
                }
            },
        );
    }
}

impl Query {
    /// Returns the sum of the squares of the target's 4-bit elements, each with the offset.
    fn squared_length(&self, dimensions: f32) -> f32 {
        let mut sum = 0;
        let mut squares = 0;
        for words in &self.planes {
            for (plane, word) in words.iter().enumerate() {
                sum += word.count_ones() << plane;
                squares += words.iter().enumerate().map(|(other, with)| (word & with).count_ones() << (plane + other)).sum::<u32>();
            }
        }
        (squares as f32 + self.offset * (2.0 * sum as f32 + self.offset * dimensions)).max(0.0)
    }

    #[inline(always)]
    fn score(&self, bits: &[u8], [a, b, c, d, e, f]: [u8; FACTORS_BYTES]) -> f32 {
        let (words, rest) = bits.as_chunks::<8>();
        let mut counts = [0; PLANES];
        let mut count = |word: u64, planes: &[u64; PLANES]| {
            counts = std::array::from_fn(|plane| counts[plane] + u64::from((word & planes[plane]).count_ones()));
        };
        for (word, planes) in words.iter().zip(&self.planes) {
            count(u64::from_le_bytes(*word), planes);
        }
        if let Some(planes) = self.planes.get(words.len()) {
            count(rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)), planes);
        }
        let product = (counts[0] + 2 * counts[1] + 4 * counts[2] + 8 * counts[3]) as i32 as f32;
        let (factor, term, ones) = (element(&[a, b]), element(&[c, d]), f32::from(u16::from_le_bytes([e, f])));
        self.base + self.term_weight * term + self.weight * factor * (product + self.offset * ones - self.shift)
    }
}
