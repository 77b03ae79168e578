//! Converts columns between arbitrary-precision numerics and the other number types.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Float32Array, Float64Array, Int64Array, LargeBinaryArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int64Type};
use quire_error::sqlstate;
use quire_types::{Digits, SqlType};

use super::words::TENS;
use super::{Column, Decimal, Exact, RoundingMode, ShortNumeric, Sign, ValueError, parse};
use crate::numeric::{parse_decimal, parse_float, parse_int};

/// Converts a column of any number type to numerics, rounded to `digits` if given. Returns `None` if the column does not hold numbers.
pub fn from_numbers(array: &ArrayRef, digits: Option<Digits>) -> Option<Result<ArrayRef, ValueError>> {
    let of_shorts =
        |short: &dyn Fn(usize) -> ShortNumeric| built(array, digits, &|row| Some(short(row)), &|row| Ok(Exact::from(short(row)).decimal()));
    Some(match array.data_type() {
        DataType::LargeBinary if digits.is_none() => Ok(array.clone()),
        DataType::LargeBinary => {
            let values = array.as_binary::<i64>();
            built(array, digits, &|row| ShortNumeric::read(values.value(row)), &|row| Ok(Decimal::read(values.value(row))))
        }
        DataType::Decimal128(_, scale) => {
            let values = array.as_primitive::<Decimal128Type>().values();
            of_shorts(&|row| ShortNumeric { unscaled: values[row], scale: (*scale).max(0) as usize })
        }
        DataType::Decimal256(_, scale) => {
            let values = array.as_primitive::<Decimal256Type>().values();
            built(array, digits, &|_| None, &|row| parse(format!("{}e-{scale}", values[row]).as_bytes(), None))
        }
        // A float has 15 or 6 significant digits. Further digits are artifacts of its binary form.
        DataType::Float64 => {
            let values = array.as_primitive::<Float64Type>().values();
            built(array, digits, &|_| None, &|row| of_float(values[row], format!("{:.14e}", values[row])))
        }
        DataType::Float32 => {
            let values = array.as_primitive::<Float32Type>().values();
            built(array, digits, &|_| None, &|row| of_float(values[row].into(), format!("{:.5e}", values[row])))
        }
        DataType::UInt64 => return from_numbers(&cast(array, &DataType::Decimal128(20, 0)).ok()?, digits),
        ty if ty.is_integer() => {
            let integers = cast(array, &DataType::Int64).ok()?;
            let values = integers.as_primitive::<Int64Type>().values();
            of_shorts(&|row| ShortNumeric::whole(values[row]))
        }
        _ => return None,
    })
}

/// Converts a float, given also in scientific notation as `shown`, to a decimal without trailing zeros.
fn of_float(value: f64, shown: String) -> Result<Decimal, ValueError> {
    if value.is_nan() {
        return Ok(Decimal::special(Sign::NaN));
    }
    if value.is_infinite() {
        return Ok(Decimal::special(if value < 0.0 { Sign::NegativeInfinity } else { Sign::Infinity }));
    }
    let (mantissa, exponent) = shown.split_once('e').unwrap_or((&shown, "0"));
    let mantissa = mantissa.trim_end_matches('0').trim_end_matches('.');
    parse(format!("{mantissa}e{exponent}").as_bytes(), None)
}

/// Builds a numeric column with the nulls of `array`. Each value comes from `short` if it fits into 128 bits, and otherwise from `long`.
fn built(
    array: &ArrayRef,
    digits: Option<Digits>,
    short: &dyn Fn(usize) -> Option<ShortNumeric>,
    long: &dyn Fn(usize) -> Result<Decimal, ValueError>,
) -> Result<ArrayRef, ValueError> {
    let fitted = |value: ShortNumeric| digits.map_or(Some(value), |digits| value.within(digits.precision.into(), digits.scale.into()));
    let (mut column, nulls) = (Column::with_capacity(array.len()), array.nulls());
    for row in 0..array.len() {
        if nulls.is_some_and(|nulls| nulls.is_null(row)) {
            column.push_null();
        } else if let Some(value) = short(row).and_then(fitted) {
            column.push_short(value);
        } else {
            column.push_decimal(&long(row)?.within(digits)?)?;
        }
    }
    Ok(column.finish())
}

/// Converts numerics to another number type. Fractions round half away from zero, and a value out of range is an error.
pub(crate) fn to_numbers(values: &LargeBinaryArray, to: SqlType) -> Result<ArrayRef, ValueError> {
    Ok(match to {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => {
            let whole: Int64Array =
                values.iter().map(|value| value.map(|value| integer(value, to)).transpose()).collect::<Result<_, _>>()?;
            let strict = arrow::compute::CastOptions { safe: false, ..Default::default() };
            arrow::compute::cast_with_options(&whole, &to.arrow(), &strict).map_err(|_| ValueError::number_out_of_range(to))?
        }
        SqlType::Float4 => {
            let one = |bytes: &[u8]| parse_float(&text(&Decimal::read(bytes)), to, f32::NAN);
            Arc::new(values.iter().map(|value| value.map(one).transpose()).collect::<Result<Float32Array, _>>()?)
        }
        SqlType::Float8 => {
            let one = |bytes: &[u8]| match ShortNumeric::read(bytes).and_then(nearest_float) {
                Some(float) => Ok(float),
                None => parse_float(&text(&Decimal::read(bytes)), to, f64::NAN),
            };
            Arc::new(values.iter().map(|value| value.map(one).transpose()).collect::<Result<Float64Array, _>>()?)
        }
        SqlType::Numeric { precision, scale } => {
            let digits = Some(Digits { precision: precision.into(), scale: scale.into() });
            let one = |bytes: &[u8]| match ShortNumeric::read(bytes).and_then(|value| value.within(precision.into(), scale.into())) {
                Some(value) => Ok(value.unscaled),
                None => parse_decimal(text(&Decimal::read(bytes).within(digits)?).as_bytes(), precision, scale),
            };
            let unscaled: Decimal128Array = values.iter().map(|value| value.map(one).transpose()).collect::<Result<_, _>>()?;
            Arc::new(unscaled.with_data_type(to.arrow()))
        }
        _ => return Err(ValueError::number_out_of_range(to)),
    })
}

fn text(value: &Decimal) -> String {
    let mut out = vec![];
    value.write_text(&mut out);
    String::from_utf8_lossy(&out).into_owned()
}

/// Converts a decimal to the nearest float by one division. Returns `None` unless a float holds both operands exactly, which makes the
/// rounding correct.
pub fn nearest_float(value: ShortNumeric) -> Option<f64> {
    let (unscaled, power) = (value.unscaled, TENS.get(value.scale)?.value);
    let are_exact = unscaled.unsigned_abs().max(power) <= (1 << f64::MANTISSA_DIGITS);
    are_exact.then_some(unscaled as i64 as f64 / power as i64 as f64)
}

fn integer(bytes: &[u8], to: SqlType) -> Result<i64, ValueError> {
    if let Some(rounded) = ShortNumeric::read(bytes).and_then(|value| value.cut(0, RoundingMode::Round)) {
        return i64::try_from(rounded.unscaled).map_err(|_| ValueError::number_out_of_range(to));
    }
    let value = Decimal::read(bytes);
    let what = match value.sign {
        Sign::NaN => "NaN",
        Sign::Infinity | Sign::NegativeInfinity => "infinity",
        _ => return parse_int(text(&value.rounded(0)).as_bytes()).ok().flatten().ok_or_else(|| ValueError::number_out_of_range(to)),
    };
    Err(ValueError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot convert {what} to {}", to.name())))
}
