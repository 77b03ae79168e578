//! The functions that let a numeric stay a Decimal128 although its scale differs by row, or its sum needs more than 38 digits.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::binary;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, Int32Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ScalarUDF;
use quire_values::exact::{RoundingMode, ShortNumeric};

use crate::functions::base::native::{Call, plain};
use crate::functions::base::numeric_columns::Numerics;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

/// Name of the kernel `quire_with_scale(decimal, scale)`, which converts a decimal to a numeric with that display scale.
pub const WITH_SCALE: &str = "quire_with_scale";
/// Name of the kernel that computes the scale of the quotient of two decimals.
pub const QUOTIENT_SCALE: &str = "quire_quotient_scale";
/// Names of the kernels that split a decimal's unscaled value into two signed numbers, as `high * 2^64 + low`.
pub const HALVES: [&str; 2] = ["quire_high_half", "quire_low_half"];
/// The decimal precision of each of the [`HALVES`] of a 128-bit decimal.
pub const HALF_DIGITS: u8 = 19;

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let half = ResultType::By(|_| plain(DataType::Decimal128(HALF_DIGITS, 0)));
    vec![
        Function::udf(WITH_SCALE, vec![form(&[Kind::Numeric, Kind::Int4], ResultType::Is(Kind::Exact), with_scale)]),
        Function::udf(QUOTIENT_SCALE, vec![form(&[Kind::Numeric, Kind::Numeric], ResultType::Is(Kind::Int4), quotient_scale)]),
        Function::udf(HALVES[0], vec![form(&[Kind::Numeric], half, |call| halves(call, |value| (value >> 64) + ((value >> 63) & 1)))]),
        Function::udf(HALVES[1], vec![form(&[Kind::Numeric], half, |call| halves(call, |value| i128::from(value as i64)))]),
    ]
}

/// Converts a numeric constant to a Decimal128 of its own scale and the least precision; `None` if it does not fit.
pub fn narrowest(value: &ScalarValue) -> Option<ScalarValue> {
    let ShortNumeric { unscaled, scale } = match value {
        ScalarValue::LargeBinary(Some(bytes)) => ShortNumeric::read(bytes)?,
        ScalarValue::Decimal128(Some(unscaled), _, scale) => ShortNumeric { unscaled: *unscaled, scale: *scale as usize },
        _ => return None,
    };
    let precision = scale.max(unscaled.unsigned_abs().checked_ilog10().unwrap_or(0) as usize + 1);
    (precision <= usize::from(DECIMAL128_MAX_PRECISION)).then_some(ScalarValue::Decimal128(Some(unscaled), precision as u8, scale as i8))
}

fn with_scale(call: &Call) -> Result<ArrayRef> {
    let (values, scales) = (Numerics::of(&call.arrays[0]), call.int4(1));
    let scale = |row: usize| i64::from(scales.value(row));
    call.short_or_long(&|row| values.short(row)?.cut(scale(row), RoundingMode::Round), &|row| {
        Ok(values.long(row).cut(scale(row), RoundingMode::Round))
    })
}

fn quotient_scale(call: &Call) -> Result<ArrayRef> {
    let [left, right] = [0, 1].map(|at| call.numeric(at).scale() as usize);
    let scale = |a, b| ShortNumeric { unscaled: a, scale: left }.quotient_scale(ShortNumeric { unscaled: b, scale: right }) as i32;
    Ok(Arc::new(binary::<_, _, _, Int32Type>(call.numeric(0), call.numeric(1), scale)?))
}

fn halves(call: &Call, half: impl Fn(i128) -> i128) -> Result<ArrayRef> {
    Ok(Arc::new(call.numeric(0).unary::<_, Decimal128Type>(half).with_precision_and_scale(HALF_DIGITS, 0)?))
}
