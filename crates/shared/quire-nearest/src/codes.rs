//! Codes of one bit a dimension (RaBitQ), made by DiskANN's spherical quantizer. docs/internals/formats.md has their bytes.
//!
//! A code has the signs of the rotated difference between a vector and the mean of its segment, and the factors that make the estimate of
//! a distance unbiased. The library stores these factors in 16-bit floats, so all vectors of a segment are scaled to fit them.

use diskann_quantization::algorithms::transforms::{TargetDim, TransformKind};
use diskann_quantization::alloc::{GlobalAllocator, Poly, ScopedAllocator};
use diskann_quantization::spherical::iface::{Impl, OpaqueMut, Quantizer, QueryLayout};
use diskann_quantization::spherical::{SphericalQuantizer, SupportedMetric};
use quire_types::{Metric, VectorIndex, VectorKind};
use rand_core::RngCore;

use crate::distances::{Target, floats, inner_product, length};
use crate::estimates::{Estimator, HAS_CODE};

/// The square of the greatest length after scaling: a quarter of the greatest 16-bit float.
const SQUARED_LENGTH_MAX: f64 = 16_384.0;
const LAYOUT: QueryLayout = QueryLayout::FourBitTransposed;

/// SplitMix64 from a fixed seed. It chooses the signs of the rotation, which must be the same for all readers of stored codes.
#[derive(Default)]
pub(crate) struct RotationSigns(u64);

impl RngCore for RotationSigns {
    fn next_u32(&mut self) -> u32 {
        (self.next_u64() >> 32) as u32
    }

    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        rand_core::impls::fill_bytes_via_next(self, bytes);
    }
}

/// Returns a vector's elements times `scale`, under the cosine as of a vector of length 1. Returns `None` if the vector gets no code.
pub(crate) fn prepared(index: &VectorIndex, (kind, stored): (VectorKind, &[u8]), mut scale: f32) -> Option<Vec<f32>> {
    if index.metric == Metric::Cosine {
        scale /= inner_product(kind, stored, stored).sqrt();
    }
    (length(kind, stored) == index.dimensions as usize && scale.is_finite()).then(|| {
        let mut values = floats(kind, stored);
        values.iter_mut().for_each(|value| *value *= scale);
        values
    })
}

/// The sum and the bounding box of some vectors, from which their codebook is made.
pub struct Extent {
    index: VectorIndex,
    count: u32,
    sum: Vec<f64>,
    least: Vec<f32>,
    most: Vec<f32>,
}

impl Extent {
    pub fn new(index: &VectorIndex) -> Extent {
        let [least, most] = [f32::INFINITY, f32::NEG_INFINITY].map(|bound| vec![bound; index.dimensions as usize]);
        Extent { index: *index, count: 0, sum: vec![0.0; least.len()], least, most }
    }

    /// Adds stored vectors.
    pub fn add<'v>(&mut self, rows: impl Iterator<Item = &'v [u8]>) {
        for vector in rows.filter_map(|row| prepared(&self.index, (self.index.kind, row), 1.0)) {
            self.sum.iter_mut().zip(&vector).for_each(|(sum, value)| *sum += f64::from(*value));
            self.least.iter_mut().zip(&vector).for_each(|(least, value)| *least = least.min(*value));
            self.most.iter_mut().zip(&vector).for_each(|(most, value)| *most = most.max(*value));
            self.count += 1;
        }
    }

    /// Returns the stored form of the vectors' codebook: the scale, and then the scaled mean.
    pub fn header(self) -> Vec<u8> {
        let Extent { index, count, sum, least, most } = self;
        let mean: Vec<f64> = sum.iter().map(|sum| sum / f64::from(count.max(1))).collect();
        // No vector is farther from the mean than the diagonal of their bounding box is long.
        let diagonal: f64 = least.iter().zip(&most).map(|(least, most)| (f64::from(*most) - f64::from(*least)).max(0.0).powi(2)).sum();
        let of_mean: f64 = mean.iter().map(|value| value * value).sum();
        let squared = if index.metric == Metric::InnerProduct { diagonal.max((diagonal * of_mean).sqrt()) } else { diagonal };
        let scale = Some((SQUARED_LENGTH_MAX / squared).sqrt() as f32).filter(|scale| scale.is_normal()).unwrap_or(1.0);
        std::iter::once(scale).chain(mean.iter().map(|value| *value as f32 * scale)).flat_map(f32::to_le_bytes).collect()
    }
}

/// The mean and the scale of some vectors, by which they are encoded and their codes are read.
pub struct Codebook {
    index: VectorIndex,
    scale: f32,
    squared_mean: f32,
    quantizer: Box<dyn Quantizer>,
}

impl Codebook {
    /// Opens a codebook from its [`Extent::header`]. Returns `None` if the header does not fit the index.
    pub fn open(index: &VectorIndex, header: &[u8]) -> Option<Codebook> {
        let numbers = floats(VectorKind::Single, header);
        let (scale, mean) = numbers.split_first().filter(|(_, mean)| mean.len() == index.dimensions as usize)?;
        let metric = if index.metric == Metric::InnerProduct { SupportedMetric::InnerProduct } else { SupportedMetric::SquaredL2 };
        let squared_mean = mean.iter().map(|value| value * value).sum();
        let mean = Poly::from_iter(mean.iter().copied(), GlobalAllocator).ok()?;
        let rotation = TransformKind::DoubleHadamard { target_dim: TargetDim::Same };
        let quantizer =
            SphericalQuantizer::generate(mean, 1.0, rotation, metric, None, &mut RotationSigns::default(), GlobalAllocator).ok()?;
        Some(Codebook { index: *index, scale: *scale, squared_mean, quantizer: Box::new(Impl::<1>::new(quantizer).ok()?) })
    }

    /// Returns the number of bytes that each row takes.
    pub fn row_bytes(&self) -> usize {
        1 + self.quantizer.bytes()
    }

    /// Appends a row's code.
    pub fn encode(&self, row: Option<&[u8]>, out: &mut Vec<u8>) {
        let start = out.len();
        out.resize(start + self.row_bytes(), 0);
        let Some(vector) = row.and_then(|row| prepared(&self.index, (self.index.kind, row), self.scale)) else { return };
        // Only elements whose squares overflow are refused. Such a row has no finite distance either.
        match self.quantizer.compress(&vector, OpaqueMut::new(&mut out[start + 1..]), ScopedAllocator::global()) {
            Ok(()) => out[start] = HAS_CODE,
            Err(_) => out[start..].fill(0),
        }
    }

    /// Prepares the bounds of the scores for a target.
    pub fn estimator(&self, target: &Target) -> Estimator {
        let query = prepared(&self.index, target.stored(), self.scale).and_then(|vector| {
            let mut query = vec![0; self.quantizer.query_buffer_description(LAYOUT).ok()?.bytes()];
            self.quantizer.compress_query(&vector, LAYOUT, false, OpaqueMut::new(&mut query), ScopedAllocator::global()).ok()?;
            Some(query)
        });
        Estimator::new(&self.index, (self.scale, self.squared_mean), query.as_deref()).lowered_by(target.margin, self.index.dimensions)
    }

    /// Returns the library's own estimate of a row's score, which [`Estimator`] equals at margin 0. The library computes no cosine here.
    #[cfg(test)]
    pub(crate) fn estimate_by_library(&self, target: &Target, row: &[u8]) -> Option<f32> {
        use diskann_vector::PreprocessedDistanceFunction;
        let vector = prepared(&self.index, target.stored(), self.scale)?;
        let computer = self.quantizer.fused_query_computer(&vector, LAYOUT, false, GlobalAllocator, ScopedAllocator::global()).ok()?;
        Some(computer.evaluate_similarity(diskann_quantization::spherical::iface::Opaque::new(&row[1..])).ok()? / self.scale / self.scale)
    }
}
