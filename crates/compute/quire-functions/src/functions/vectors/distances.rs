//! The distances between vectors, and between bit strings. None of them allocates for a row.

use std::f64::consts::PI;

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::VectorKind;
use quire_values::vectors::dimensions;

use super::arguments::{Checked, check_same, kind_of};
use crate::functions::base::column_builders::float8s;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Bits, Float8, Vector};
use crate::functions::base::overloads::{Function, ResultType, each2, form};

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let of_vectors =
        |name, run: fn(&Call) -> Result<ArrayRef>| Function::udf(name, vec![form(&[Vector, Vector], ResultType::Is(Float8), run)]);
    let of_bits = |name, run: fn(&Call) -> Result<ArrayRef>| Function::udf(name, vec![form(&[Bits, Bits], ResultType::Is(Float8), run)]);
    vec![
        of_vectors("quire_l2_distance", |call| distances(call, Distance::L2)),
        of_vectors("quire_l2_squared_distance", |call| distances(call, Distance::SquaredL2)),
        of_vectors("quire_inner_product", |call| distances(call, Distance::InnerProduct)),
        of_vectors("quire_negative_inner_product", |call| distances(call, Distance::NegativeInnerProduct)),
        of_vectors("quire_cosine_distance", |call| distances(call, Distance::Cosine)),
        of_vectors("quire_l1_distance", |call| distances(call, Distance::L1)),
        of_vectors("quire_spherical_distance", |call| distances(call, Distance::Spherical)),
        of_bits("quire_hamming_distance", |call| float8s(each2(call.text(0), call.text(1), |one, other| hamming(one, other).map(Some)))),
        of_bits("quire_jaccard_distance", |call| float8s(each2(call.text(0), call.text(1), |one, other| jaccard(one, other).map(Some)))),
    ]
}

fn distances(call: &Call, distance: Distance) -> Result<ArrayRef> {
    let kind = kind_of(&call.fields[0])?;
    float8s(each2(call.bytes(0), call.bytes(1), |one, other| distance.between(kind, one, other).map(Some)))
}

/// A function from two vectors to a number.
#[derive(Clone, Copy)]
pub(crate) enum Distance {
    L2,
    SquaredL2,
    InnerProduct,
    NegativeInnerProduct,
    Cosine,
    L1,
    /// The angle between two vectors of length 1, as a fraction of π.
    Spherical,
}

impl Distance {
    /// Computes the distance between two stored vectors. The sums have 32 bits, as in pgvector.
    pub(crate) fn between(self, kind: VectorKind, one: &[u8], other: &[u8]) -> Checked<f64> {
        check_same(kind, dimensions(kind, one) as usize, dimensions(kind, other) as usize)?;
        let sum = |dense: fn(VectorKind, &[u8], &[u8]) -> f32, term: fn(f32, f32) -> f32| {
            f64::from(if kind == VectorKind::Sparse { sparse_sum(one, other, term) } else { dense(kind, one, other) })
        };
        let squared_l2 = || sum(quire_nearest::squared_l2, |a, b| (a - b) * (a - b));
        let inner_product = || sum(quire_nearest::inner_product, |a, b| a * b);
        let distance = match self {
            Distance::L2 => squared_l2().sqrt(),
            Distance::SquaredL2 => squared_l2(),
            Distance::InnerProduct => inner_product(),
            Distance::NegativeInnerProduct => -inner_product(),
            Distance::Cosine if kind == VectorKind::Sparse => {
                let [first, second] = [one, other].map(|stored| f64::from(sparse_sum(stored, stored, |a, b| a * b)));
                1.0 - (inner_product() / (first * second).sqrt()).clamp(-1.0, 1.0)
            }
            Distance::Cosine => quire_nearest::cosine_distance(kind, one, other),
            Distance::L1 => sum(quire_nearest::l1, |a, b| (a - b).abs()),
            Distance::Spherical => inner_product().clamp(-1.0, 1.0).acos() / PI,
        };
        // A NaN with its sign bit set would sort before all numbers.
        Ok(if distance.is_nan() { f64::NAN } else { distance })
    }
}

/// Iterates over the index and the value of each element of a stored `sparsevec` that is not zero.
fn sparse_elements(stored: &[u8]) -> impl Iterator<Item = (u32, f32)> {
    let words = &stored.as_chunks::<4>().0[1..];
    let (indices, values) = words.split_at(words.len() / 2);
    indices.iter().zip(values).map(|(index, value)| (u32::from_le_bytes(*index), f32::from_le_bytes(*value)))
}

/// Adds up `term` of the two elements at each index at which either sparse vector is not zero.
fn sparse_sum(one: &[u8], other: &[u8], term: fn(f32, f32) -> f32) -> f32 {
    let (mut others, mut sum) = (sparse_elements(other).peekable(), 0.0);
    for (index, value) in sparse_elements(one) {
        while let Some((_, alone)) = others.next_if(|(at, _)| *at < index) {
            sum += term(0.0, alone);
        }
        sum += term(value, others.next_if(|(at, _)| *at == index).map_or(0.0, |(_, paired)| paired));
    }
    others.fold(sum, |sum, (_, alone)| sum + term(0.0, alone))
}

/// Counts the places at which `combine` of the digits of two bit strings is 1. The lowest bit of a digit's character is its value.
fn count_bits(one: &str, other: &str, combine: impl Fn(u8, u8) -> u8) -> Checked<f64> {
    if one.len() != other.len() {
        return Err(SqlError::new(sqlstate::DATA_EXCEPTION, format!("different bit lengths {} and {}", one.len(), other.len())));
    }
    Ok(f64::from(one.bytes().zip(other.bytes()).map(|(a, b)| u32::from(combine(a, b) & 1)).sum::<u32>()))
}

pub(crate) fn hamming(one: &str, other: &str) -> Checked<f64> {
    count_bits(one, other, |a, b| a ^ b)
}

pub(crate) fn jaccard(one: &str, other: &str) -> Checked<f64> {
    let in_both = count_bits(one, other, |a, b| a & b)?;
    Ok(if in_both == 0.0 { 1.0 } else { 1.0 - in_both / count_bits(one, other, |a, b| a | b)? })
}
