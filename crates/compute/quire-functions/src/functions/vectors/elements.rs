//! Arithmetic of vectors, their norms and parts, and their conversions.

use std::sync::Arc;

use arrow::array::{ArrayRef, ListArray};
use arrow::datatypes::Float32Type;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_types::VectorKind;
use quire_values::vectors::{Sparse, compare, dense, dimensions, from_floats, send};

use super::arguments::{Checked, VECTOR, check_expected, check_same, kind_of, out_of_range, rounded};
use crate::functions::base::column_builders::{float8s, int4s};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::Kind::{self, Bits, Bool, Bytea, Float4, Float8, Int4, Vector};
use crate::functions::base::overloads::ResultType::{self, Is, List};
use crate::functions::base::overloads::{Function, each1, each2, each3, form};

pub(super) fn udfs() -> Vec<ScalarUDF> {
    fn kernel(name: &'static str, takes: &'static [Kind], gives: ResultType, run: fn(&Call) -> Result<ArrayRef>) -> ScalarUDF {
        Function::udf(name, vec![form(takes, gives, run)])
    }
    vec![
        kernel("quire_vector_add", &[Vector, Vector], VECTOR, |call| of_pairs(call, add)),
        kernel("quire_vector_subtract", &[Vector, Vector], VECTOR, |call| of_pairs(call, subtract)),
        kernel("quire_vector_multiply", &[Vector, Vector], VECTOR, |call| of_pairs(call, multiply)),
        kernel("quire_vector_concat", &[Vector, Vector], VECTOR, |call| of_pairs(call, concatenate)),
        kernel("quire_vector_cmp", &[Vector, Vector], Is(Int4), |call| {
            let kind = kind_of(&call.fields[0])?;
            int4s(each2(call.bytes(0), call.bytes(1), |one, other| Ok(Some(compare(kind, one, other) as i32))))
        }),
        kernel("quire_vector_dims", &[Vector], Is(Int4), |call| {
            let kind = kind_of(&call.fields[0])?;
            int4s(each1(call.bytes(0), |stored| Ok(Some(dimensions(kind, stored) as i32))))
        }),
        kernel("quire_vector_norm", &[Vector], Is(Float8), |call| {
            let kind = kind_of(&call.fields[0])?;
            let values = |stored: &[u8]| if kind == VectorKind::Sparse { Sparse::read(stored).values } else { dense(kind, stored) };
            float8s(each1(call.bytes(0), |stored| Ok(Some(norm(&values(stored))))))
        }),
        kernel("quire_vector_normalize", &[Vector], VECTOR, |call| {
            let kind = kind_of(&call.fields[0])?;
            call.blobs(each1(call.bytes(0), |stored| normalize(kind, stored).map(Some)))
        }),
        kernel("quire_vector_signs", &[Vector], Is(Bits), |call| {
            let kind = kind_of(&call.fields[0])?;
            let digit = |value: f32| if value > 0.0 { '1' } else { '0' };
            call.texts(each1(call.bytes(0), |stored| Ok(Some(dense(kind, stored).into_iter().map(digit).collect::<String>()))))
        }),
        kernel("quire_subvector", &[Vector, Int4, Int4], VECTOR, |call| {
            let kind = kind_of(&call.fields[0])?;
            call.blobs(each3(call.bytes(0), call.int4(1), call.int4(2), |stored, start, count| part(kind, stored, start, count).map(Some)))
        }),
        kernel("quire_vector_send", &[Vector], Is(Bytea), |call| {
            let kind = kind_of(&call.fields[0])?;
            call.blobs(each1(call.bytes(0), |stored| {
                let mut out = vec![];
                send(kind, stored, &mut out);
                Ok(Some(out))
            }))
        }),
        kernel("quire_vector_with_modifier", &[Vector, Int4, Bool], VECTOR, with_modifier),
        kernel("quire_vector_to_array", &[Vector, Int4, Bool], List(Float4), to_arrays),
    ]
}

fn of_pairs(call: &Call, combine: fn(VectorKind, &[u8], &[u8]) -> Checked<Vec<u8>>) -> Result<ArrayRef> {
    let kind = kind_of(&call.fields[0])?;
    call.blobs(each2(call.bytes(0), call.bytes(1), |one, other| combine(kind, one, other).map(Some)))
}

/// Applies `step` to the two elements at each index of two dense vectors.
fn elementwise(kind: VectorKind, one: &[u8], other: &[u8], step: impl Fn(f32, f32) -> Checked<f32>) -> Checked<Vec<u8>> {
    let (mut values, others) = (dense(kind, one), dense(kind, other));
    check_same(kind, values.len(), others.len())?;
    for (value, other) in values.iter_mut().zip(others) {
        *value = step(*value, other)?;
    }
    from_floats(kind, &values)
}

pub(super) fn add(kind: VectorKind, one: &[u8], other: &[u8]) -> Checked<Vec<u8>> {
    elementwise(kind, one, other, |a, b| rounded(kind, a + b))
}

fn subtract(kind: VectorKind, one: &[u8], other: &[u8]) -> Checked<Vec<u8>> {
    elementwise(kind, one, other, |a, b| rounded(kind, a - b))
}

pub(super) fn multiply(kind: VectorKind, one: &[u8], other: &[u8]) -> Checked<Vec<u8>> {
    elementwise(kind, one, other, |a, b| {
        let product = rounded(kind, a * b)?;
        if product == 0.0 && a != 0.0 && b != 0.0 { Err(out_of_range("underflow")) } else { Ok(product) }
    })
}

fn concatenate(kind: VectorKind, one: &[u8], other: &[u8]) -> Checked<Vec<u8>> {
    from_floats(kind, &[dense(kind, one), dense(kind, other)].concat())
}

fn norm(values: &[f32]) -> f64 {
    values.iter().fold(0.0, |sum: f64, value| sum + f64::from(*value) * f64::from(*value)).sqrt()
}

/// Scales a vector to the length 1. A vector of zeros stays one.
pub(super) fn normalize(kind: VectorKind, stored: &[u8]) -> Checked<Vec<u8>> {
    let scaled = |values: &[f32]| -> Vec<f32> {
        let norm = norm(values);
        values.iter().map(|value| if norm > 0.0 { (f64::from(*value) / norm) as f32 } else { 0.0 }).collect()
    };
    if kind != VectorKind::Sparse {
        return from_floats(kind, &scaled(&dense(kind, stored)));
    }
    let mut sparse = Sparse::read(stored);
    sparse.values = scaled(&sparse.values);
    Ok(sparse.stored())
}

/// Computes `subvector`: those of the `count` elements from the 1-based `start` that exist. Fails if there are none.
pub(super) fn part(kind: VectorKind, stored: &[u8], start: i32, count: i32) -> Checked<Vec<u8>> {
    let (values, first) = (dense(kind, stored), i64::from(start) - 1);
    let [from, to] = [first, first + i64::from(count.max(0))].map(|place| place.clamp(0, values.len() as i64) as usize);
    from_floats(kind, &values[from..to])
}

/// Checks vectors against the type modifier that a cast function is called with. The modifier -1 allows any dimensions.
fn with_modifier(call: &Call) -> Result<ArrayRef> {
    let kind = kind_of(&call.fields[0])?;
    call.blobs(each3(call.bytes(0), call.int4(1), call.truth(2), |stored, modifier, _| {
        if modifier != -1 {
            check_expected(modifier.into(), dimensions(kind, stored).into())?;
        }
        Ok(Some(stored.to_vec()))
    }))
}

fn to_arrays(call: &Call) -> Result<ArrayRef> {
    let kind = kind_of(&call.fields[0])?;
    let rows = call.strict(|row| {
        let values = dense(kind, call.bytes(0).value(row));
        call.room.take(size_of_val(values.as_slice()))?;
        Ok(Some(values.into_iter().map(Some)))
    });
    Ok(Arc::new(ListArray::from_iter_primitive::<Float32Type, _, _>(rows.collect::<Checked<Vec<_>>>().map_err(sql_error)?)))
}
