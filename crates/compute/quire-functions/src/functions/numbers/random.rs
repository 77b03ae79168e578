//! Random numbers: `random(min, max)` and `random_normal`.

use std::f64::consts::TAU;

use dashu_int::ops::BitTest;
use dashu_int::{IBig, UBig};
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_kit::random;
use quire_values::exact::Exact as Number;

use crate::functions::base::column_builders::{float8s, int4s, int8s};
use crate::functions::base::overloads::Kind::{Exact, Float8, Int4, Int8};
use crate::functions::base::overloads::{Function, ResultType, each2, form};

/// How many more random bytes are drawn than a range needs. The remainder then favors no value by more than 2⁻⁶⁴.
const SPARE_BYTES: usize = 8;

pub(super) fn udfs() -> [ScalarUDF; 2] {
    let between = vec![
        form(&[Int4, Int4], ResultType::Is(Int4), |call| {
            int4s(each2(call.int4(0), call.int4(1), |min, max| Ok(Some(integer_between(min.into(), max.into())? as i32))))
        }),
        form(&[Int8, Int8], ResultType::Is(Int8), |call| {
            int8s(each2(call.int8(0), call.int8(1), |min, max| integer_between(min, max).map(Some)))
        }),
        form(&[Exact, Exact], ResultType::Is(Exact), |call| call.exact_pairs(numeric_between)),
    ];
    let normal = form(&[Float8, Float8], ResultType::Is(Float8), |call| {
        float8s(each2(call.float8(0), call.float8(1), |mean, deviation| Ok(Some(mean + deviation * standard_normal()))))
    });
    [Function::of("quire_random_between", Volatility::Volatile, between), Function::of("random_normal", Volatility::Volatile, vec![normal])]
}

fn bounds_out_of_order() -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "lower bound must be less than or equal to upper bound")
}

fn integer_between(min: i64, max: i64) -> Result<i64, SqlError> {
    if min > max {
        return Err(bounds_out_of_order());
    }
    Ok(min.wrapping_add_unsigned((random::u128() % (u128::from(max.abs_diff(min)) + 1)) as u64))
}

/// Returns a numeric from `min` to `max`, with the greater of their scales.
fn numeric_between(min: &Number, max: &Number) -> Result<Number, SqlError> {
    let finite = |bound: &Number, side: &str| match bound {
        Number::Finite(number) => Ok((number.unscaled.clone(), number.scale)),
        Number::NaN => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("{side} bound cannot be NaN"))),
        _ => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("{side} bound cannot be infinity"))),
    };
    let (min, max) = (finite(min, "lower")?, finite(max, "upper")?);
    let scale = min.1.max(max.1);
    let [min, max] = [min, max].map(|(unscaled, own)| unscaled * IBig::from(10).pow(scale - own));
    let count: UBig = UBig::try_from(max - &min).map_err(|_| bounds_out_of_order())? + UBig::ONE;
    let mut bytes = vec![0; count.bit_len().div_ceil(8) + SPARE_BYTES];
    random::fill(&mut bytes);
    Ok(Number::new(min + IBig::from(UBig::from_le_bytes(&bytes) % count), scale))
}

/// Returns a standard normal random number, by the Box-Muller transform of two uniform numbers in (0, 1].
pub(crate) fn standard_normal() -> f64 {
    const STEPS: u64 = 1 << f64::MANTISSA_DIGITS;
    let uniform = || (random::below(STEPS) + 1) as f64 / STEPS as f64;
    (-2.0 * uniform().ln()).sqrt() * (TAU * uniform()).cos()
}
