//! SIMD kernels over columns of integers. No I/O and no state.
//!
//! Each loop is compiled twice on x86-64, for AVX2 and for the baseline, and the CPU's support is detected once. Other processors run the
//! baseline, which on ARM has NEON. No public function is generic, so all loops are compiled here, fully optimized.
//!
//! A scan tests [`Integers`] in their stored width, turns the mask into [`positions`] and [`gather`]s these rows. An aggregation calculates
//! with [`Numbers`], whose bounds rule out overflow before a loop begins.
#![forbid(unsafe_code)]

/// Evaluates an expression with the best SIMD instructions that the CPU has. Only code that is inlined into the expression benefits.
macro_rules! vectorized {
    ($work:expr) => {
        $crate::dispatch(
            #[inline(always)]
            || $work,
        )
    };
}

#[inline(always)]
fn dispatch<R>(work: impl FnOnce() -> R) -> R {
    #[cfg(target_arch = "x86_64")]
    if let Some(avx2) = fearless_simd::Level::new().as_avx2() {
        return fearless_simd::Simd::vectorize(avx2, work);
    }
    work()
}

mod integers;
pub use integers::{Integers, equal_views};

mod masks;
pub use masks::{count, gather, positions, rows_of_entries, runs};

mod numbers;
pub use numbers::{Numbers, Operation};

mod ranks;
pub use ranks::RankedSet;

mod sets;

#[cfg(test)]
mod tests;
