//! A numeric or a timestamp in the coarser type of what it is compared with, so that the other side needs no cast.
//!
//! `x <= y` is `x <= floor(y)`, and `x < y` is `x < ceiling(y)`. A number that is out of range becomes one beyond all values of the type.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Date32Type, TimestampMicrosecondType};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_values::exact::{Decimal, RoundingMode, Sign};
use quire_values::{DAY_MICROS, map_elements};

use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::numeric_columns::Numerics;
use crate::functions::base::overloads::{Function, Kind, form};
use crate::functions::casts::representations::PINNED;

/// Name of the kernel that returns the greatest value of the result's type that is not greater than the argument.
pub const FLOOR_BOUND: &str = "quire_floor_bound";
/// Name of the kernel that returns the least value of the result's type that is not less than the argument.
pub const CEILING_BOUND: &str = "quire_ceiling_bound";
/// Name of the kernel that converts its argument exactly to the result's type, or else returns a value that equals no valid value of that
/// type.
pub const EXACT_BOUND: &str = "quire_exact_bound";
/// Name of the kernel `quire_days_off(timestamptz, days)`, which returns the `timestamp` in UTC, shifted by whole days.
pub const DAYS_OFF: &str = "quire_days_off";

/// A day number that equals no date: it lies between the last date and infinity.
const NO_DATE: i32 = i32::MAX - 1;

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let udf = |name, run| Function::udf(name, vec![form(&[Kind::Any], PINNED, run)]);
    vec![
        udf(FLOOR_BOUND, |call| bounds(&call.arrays[0], call.returns.data_type(), Some(RoundingMode::Floor))),
        udf(CEILING_BOUND, |call| bounds(&call.arrays[0], call.returns.data_type(), Some(RoundingMode::Ceil))),
        udf(EXACT_BOUND, |call| bounds(&call.arrays[0], call.returns.data_type(), None)),
        Function::udf(DAYS_OFF, vec![form(&[Kind::Timestamptz, Kind::Int4], PINNED, days_off)]),
    ]
}

fn bounds(array: &ArrayRef, to: &DataType, cut: Option<RoundingMode>) -> Result<ArrayRef> {
    match *to {
        DataType::List(ref element) => map_elements(array.as_list(), &|elements| bounds(elements, element.data_type(), cut)),
        DataType::Decimal128(precision, scale) => {
            // A result of the greatest precision may use all 128 bits.
            let beyond = if precision == DECIMAL128_MAX_PRECISION { i128::MAX } else { 10i128.pow(precision.into()) };
            let numbers = Numerics::of(array);
            let bound = |row: usize| -> Result<i128> {
                let bound = unscaled(&numbers, row, scale, cut.unwrap_or(RoundingMode::Floor))?;
                Ok(if cut.is_some() || bound == unscaled(&numbers, row, scale, RoundingMode::Ceil)? {
                    bound.clamp(-beyond, beyond)
                } else {
                    beyond
                })
            };
            let bounds = (0..array.len()).map(|row| array.is_valid(row).then(|| bound(row)).transpose());
            Ok(Arc::new(bounds.collect::<Result<Decimal128Array>>()?.with_data_type(to.clone())))
        }
        _ => Ok(Arc::new(array.as_primitive::<TimestampMicrosecondType>().unary::<_, Date32Type>(|micros| day(micros, cut)))),
    }
}

/// Returns a row's numeric, rounded to `scale` by `cut`, as an unscaled integer. The result saturates, and NaN is greater than all numbers.
fn unscaled(numbers: &Numerics<'_>, row: usize, scale: i8, cut: RoundingMode) -> Result<i128> {
    if let Some(short) = numbers.short(row).and_then(|short| short.cut(scale.into(), cut)) {
        return Ok(short.unscaled);
    }
    let long = Decimal::read(&numbers.long(row).cut(scale.into(), cut).bytes().map_err(sql_error)?);
    let magnitude = long.digits.iter().fold(0i128, |sum, digit| sum.saturating_mul(10).saturating_add((digit - b'0').into()));
    Ok(match long.sign {
        Sign::NegativeInfinity => i128::MIN,
        Sign::Negative => -magnitude,
        Sign::Positive => magnitude,
        Sign::Infinity | Sign::NaN => i128::MAX,
    })
}

fn day(micros: i64, cut: Option<RoundingMode>) -> i32 {
    let day = micros.div_euclid(DAY_MICROS) as i32;
    match (micros, cut) {
        (i64::MAX, _) => i32::MAX,
        (i64::MIN, _) => i32::MIN,
        _ if micros % DAY_MICROS == 0 => day,
        (_, None) => NO_DATE,
        (_, Some(cut)) => day + i32::from(matches!(cut, RoundingMode::Ceil)),
    }
}

fn days_off(call: &Call) -> Result<ArrayRef> {
    let micros = call.int4(1).values().first().map_or(0, |days| i64::from(*days) * DAY_MICROS);
    Ok(Arc::new(call.micros(0).unary::<_, TimestampMicrosecondType>(|moment| moment.saturating_add(micros))))
}
