//! Distances between dense vectors, and their estimates from codes of one bit a dimension. No I/O and no state.
//!
//! A [`Codebook`] turns the vectors of a segment into codes. A search for a [`Target`] gets an [`Estimator`] from each codebook, and a
//! [`Ranking`] then yields the rows in the order of their estimates. Vectors are passed as their stored bytes.
#![forbid(unsafe_code)]

mod distances;
pub use distances::{Target, cosine_distance, floats, inner_product, l1, squared_l2};

mod codes;
pub use codes::{Codebook, Estimator};

mod ranking;
pub use ranking::Ranking;

#[cfg(test)]
mod tests;
