//! Computes lower bounds of the scores of lists and of their rows.

use quire_types::{Metric, VectorIndex, VectorKind};

use super::{CENTER_HEAD_BYTES, MIDDLE, ROW_HEAD_BYTES, Rotation, float_at, product, row_bytes, sum_of};
use crate::distances::{Target, floats};

/// The greatest integer to which a target's elements are scaled. Its products with the two halves of a byte then add up in 16 bits.
const ELEMENT_MAX: f32 = 1023.0;

/// The target of a search, as lists need it.
pub struct ListTarget {
    metric: Metric,
    dimensions: usize,
    /// `None` if no row has a finite distance from the target.
    rotated: Option<Vec<f32>>,
    margin: f32,
}

/// The two parts of [`Lists::centers`](super::Lists::centers).
struct Centers<'a> {
    mean: Vec<f32>,
    lists: &'a [u8],
    list_bytes: usize,
}

impl Centers<'_> {
    fn open(bytes: &[u8], dimensions: usize) -> Option<Centers<'_>> {
        let (mean, lists) = bytes.split_at_checked(size_of::<f32>() * dimensions)?;
        let list_bytes = CENTER_HEAD_BYTES + dimensions;
        lists.len().is_multiple_of(list_bytes).then(|| Centers { mean: floats(VectorKind::Single, mean), lists, list_bytes })
    }
}

impl ListTarget {
    pub fn new(index: &VectorIndex, target: &Target) -> ListTarget {
        let (kind, stored) = target.stored();
        let rotated = Rotation::new(index).apply(kind, stored);
        ListTarget { metric: index.metric, dimensions: index.dimensions as usize, rotated, margin: target.margin }
    }

    /// Returns the score that a squared distance stands for. The cosine distance of two vectors of length 1 is half of it.
    fn per_squared(&self) -> f32 {
        if self.metric == Metric::Cosine { 0.5 } else { 1.0 }
    }

    /// Returns, for each list of a segment, a score that none of its rows is below. Returns `None` if the centers are malformed.
    pub fn bound_lists(&self, centers: &[u8]) -> Option<Vec<f32>> {
        let Centers { mean, lists, list_bytes } = Centers::open(centers, self.dimensions)?;
        let mut bounds = vec![f32::INFINITY; lists.len() / list_bytes];
        let Some(target) = &self.rotated else { return Some(bounds) };
        let from_mean: Vec<f32> = target.iter().zip(&mean).map(|(target, mean)| target - mean).collect();
        let with_mean = product(target, &mean);
        let length = product(target, target).sqrt();
        crate::vectorized(
            #[inline(always)]
            || {
                for (bound, list) in bounds.iter_mut().zip(lists.chunks_exact(list_bytes)) {
                    let scale = float_at(list, 0);
                    let radius = float_at(list, 1);
                    let center = &list[CENTER_HEAD_BYTES..];
                    if radius == f32::INFINITY {
                        continue;
                    }
                    *bound = if self.metric == Metric::InnerProduct {
                        -(with_mean + scale * sum_of(target, center, |own, byte| own * f32::from(byte.cast_signed())) + length * radius)
                    } else {
                        let squared = sum_of(&from_mean, center, |own, byte| {
                            let difference = own - scale * f32::from(byte.cast_signed());
                            difference * difference
                        });
                        let gap = (squared.sqrt() - radius).max(0.0);
                        self.per_squared() * gap * gap
                    };
                }
            },
        );
        Some(bounds)
    }

    /// Appends the position of each of the `rows` of the list with this `number`, and a lower bound of the row's score. Returns `None` if
    /// the centers or the rows are malformed.
    pub fn bound_rows(&self, centers: &[u8], number: usize, rows: &[u8], positions: &mut Vec<u32>, bounds: &mut Vec<f32>) -> Option<()> {
        let Centers { mean, lists, list_bytes } = Centers::open(centers, self.dimensions)?;
        let list = lists.chunks_exact(list_bytes).nth(number)?;
        let row_bytes = Some(row_bytes(self.dimensions)).filter(|bytes| rows.len().is_multiple_of(*bytes))?;
        let start = bounds.len();
        positions.extend(rows.chunks_exact(row_bytes).map(|row| u32::from_le_bytes(row.as_chunks().0[0])));
        bounds.resize(start + rows.len() / row_bytes, f32::INFINITY);
        let Some(target) = &self.rotated else { return Some(()) };
        let scale = float_at(list, 0);
        let center = mean.iter().zip(&list[CENTER_HEAD_BYTES..]).map(|(mean, byte)| mean + scale * f32::from(byte.cast_signed()));
        let query = self.query(target, center.collect());
        crate::vectorized(
            #[inline(always)]
            || {
                for (bound, row) in bounds[start..].iter_mut().zip(rows.chunks_exact(row_bytes)) {
                    *bound = query.bound(row);
                }
            },
        );
        Some(())
    }

    fn query(&self, target: &[f32], mut center: Vec<f32>) -> Query {
        // A score is linear in the product of a row's residual with `direction`.
        let (direction, base, squared_weight, product_weight) = if self.metric == Metric::InnerProduct {
            (target, -product(target, &center), 0.0, 1.0)
        } else {
            center.iter_mut().zip(target).for_each(|(center, target)| *center = target - *center);
            (&center[..], self.per_squared() * product(&center, &center), self.per_squared(), 2.0 * self.per_squared())
        };
        let unit = direction.iter().map(|value| value.abs()).fold(0.0, f32::max) / ELEMENT_MAX;
        let mut low: Vec<i16> = direction.iter().map(|value| (value / unit + 0.5_f32.copysign(*value)) as i16).collect();
        let shift = MIDDLE * low.iter().map(|element| i32::from(*element)).sum::<i32>() as f32;
        let half = self.dimensions.div_ceil(2);
        low.resize(2 * half, 0);
        let high = low.split_off(half);
        let error_weight = product_weight * self.margin * (product(direction, direction) / (self.dimensions - 1) as f32).sqrt();
        Query { low, high, shift, base, squared_weight, product_weight: product_weight * unit, error_weight }
    }
}

/// A target as the rows of one list need it.
struct Query {
    /// The elements that meet the low and the high halves of a code's bytes.
    low: Vec<i16>,
    high: Vec<i16>,
    shift: f32,
    base: f32,
    squared_weight: f32,
    product_weight: f32,
    error_weight: f32,
}

impl Query {
    #[inline(always)]
    fn bound(&self, row: &[u8]) -> f32 {
        let mut sum = 0_i32;
        for ((byte, low), high) in row[ROW_HEAD_BYTES..].iter().zip(&self.low).zip(&self.high) {
            let pair = i16::from(byte & 15).wrapping_mul(*low).wrapping_add(i16::from(byte >> 4).wrapping_mul(*high));
            sum = sum.wrapping_add(i32::from(pair));
        }
        let estimate = self.product_weight * float_at(row, 1) * (sum as f32 - self.shift);
        self.base + self.squared_weight * float_at(row, 2) - estimate - self.error_weight * float_at(row, 3)
    }
}
