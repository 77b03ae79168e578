//! Distances between dense vectors, and lower bounds of them from short codes. No I/O.
//!
//! A [`Codebook`] turns the vectors of a segment into codes of one bit a dimension, and gives an [`Estimator`] for a search's [`Target`].
//! Vectors that form clusters also get [`Lists`] around centers, which a [`ListTarget`] reads. A [`Frontier`] takes the bounds of rows and
//! lists, and decides which exact scores the search needs. Vectors are passed as their stored bytes.
#![forbid(unsafe_code)]

/// Runs a closure with AVX-512, which can count bits, or else AVX2, if the processor has it. Only code that is inlined benefits.
#[inline(always)]
fn vectorized<R>(work: impl FnOnce() -> R) -> R {
    #[cfg(target_arch = "x86_64")]
    {
        let level = fearless_simd::Level::new();
        if let Some(avx512) = level.as_avx512() {
            return fearless_simd::Simd::vectorize(avx512, work);
        }
        if let Some(avx2) = level.as_avx2() {
            return fearless_simd::Simd::vectorize(avx2, work);
        }
    }
    work()
}

mod distances;
pub use distances::{Target, cosine_distance, floats, inner_product, l1, squared_l2};

mod codes;
pub use codes::{Codebook, Extent};

mod estimates;
pub use estimates::Estimator;

mod lists;
pub use lists::{ListTarget, Lists};

mod ranking;
pub use ranking::{Key, Ranked};

mod frontier;
pub use frontier::{Frontier, RowNumbers, Stretch};

#[cfg(test)]
mod tests;
