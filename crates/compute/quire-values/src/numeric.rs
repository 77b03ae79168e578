//! Parses and formats integers, floats and 128-bit decimals.

use std::num::ParseFloatError;
use std::str::FromStr;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Float64Array};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Float32Type, Float64Type};
use arrow::error::ArrowError;
use quire_error::sqlstate;
use quire_types::SqlType;

use crate::numeral_forms::in_plain_digits;
use crate::{ValueError, is_blank, trimmed};

/// Removes leading and trailing ASCII white space from bytes.
pub(crate) fn trimmed_bytes(mut text: &[u8]) -> &[u8] {
    let blank = |b: &u8| is_blank(char::from(*b));
    while let [first, rest @ ..] = text
        && blank(first)
    {
        text = rest;
    }
    while let [rest @ .., last] = text
        && blank(last)
    {
        text = rest;
    }
    text
}

/// The error of [`parse_int`] for an integer that does not fit into 64 bits.
#[derive(Debug, PartialEq, Eq)]
pub struct IntegerOverflow;

/// Parses a decimal integer with an optional sign and surrounding blanks. Returns `Ok(None)` for invalid syntax, and `Err` if it overflows
/// 64 bits.
pub fn parse_int(text: &[u8]) -> Result<Option<i64>, IntegerOverflow> {
    let text = trimmed_bytes(text);
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return Ok(None);
    }
    // Negative numbers reach one further, so count downwards.
    let mut value = 0i64;
    for digit in digits {
        value = value.checked_mul(10).and_then(|v| v.checked_sub(i64::from(digit - b'0'))).ok_or(IntegerOverflow)?;
    }
    if negative { Ok(Some(value)) } else { value.checked_neg().map(Some).ok_or(IntegerOverflow) }
}

/// Parses a float with a single rounding. Every NaN becomes `nan`, so that NaNs have equal bits. Fails on overflow and underflow.
pub(crate) fn parse_float<T: FromStr + Copy + Into<f64>>(text: &str, ty: SqlType, nan: T) -> Result<T, ValueError> {
    let number = trimmed(text);
    let value: T = number.parse().map_err(|_| ValueError::invalid(ty, text))?;
    let wide: f64 = value.into();
    if wide.is_nan() {
        return Ok(nan);
    }
    let mut digits = number.bytes().take_while(|b| !matches!(b, b'e' | b'E'));
    let is_lost = wide == 0.0 && digits.any(|b| matches!(b, b'1'..=b'9')) || wide.is_infinite() && !number.contains(['n', 'N']);
    if is_lost {
        return Err(ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("\"{text}\" is out of range for type {}", ty.name())));
    }
    Ok(value)
}

/// Whether a column has no infinity and no NaN, not even in a row that is NULL. The loops do not end early, so they vectorize.
pub fn are_finite(array: &ArrayRef) -> bool {
    match array.data_type() {
        DataType::Float64 => array.as_primitive::<Float64Type>().values().iter().fold(true, |all, value| all & value.is_finite()),
        DataType::Float32 => array.as_primitive::<Float32Type>().values().iter().fold(true, |all, value| all & value.is_finite()),
        _ => true,
    }
}

/// Gives all NaNs in a float column the same bits, and returns other columns unchanged. The processor's own NaN is negative, and a client
/// may send any NaN.
pub fn with_one_nan(array: ArrayRef) -> ArrayRef {
    if are_finite(&array) {
        return array;
    }
    let is_other = |bits: u64, is_nan: bool, one: u64| is_nan && bits != one;
    match array.data_type() {
        DataType::Float64 => {
            let values = array.as_primitive::<Float64Type>();
            if !values.values().iter().any(|v| is_other(v.to_bits(), v.is_nan(), f64::NAN.to_bits())) {
                return array;
            }
            Arc::new(values.unary::<_, Float64Type>(|v| if v.is_nan() { f64::NAN } else { v }))
        }
        DataType::Float32 => {
            let values = array.as_primitive::<Float32Type>();
            if !values.values().iter().any(|v| is_other(v.to_bits().into(), v.is_nan(), f32::NAN.to_bits().into())) {
                return array;
            }
            Arc::new(values.unary::<_, Float32Type>(|v| if v.is_nan() { f32::NAN } else { v }))
        }
        _ => array,
    }
}

/// Converts decimals to the nearest floats. Arrow's cast would round twice: first the digits, then their quotient by a power of ten.
pub(crate) fn nearest_floats(numbers: &Decimal128Array) -> Result<Float64Array, ArrowError> {
    let scale = i32::from(numbers.scale());
    numbers.try_unary(|digits| match digits.unsigned_abs() >> f64::MANTISSA_DIGITS == 0 && (0..=EXACT_POWER_MAX).contains(&scale) {
        true => Ok(digits as f64 / 10f64.powi(scale)),
        false => format!("{digits}e{}", -scale).parse().map_err(|error: ParseFloatError| ArrowError::CastError(error.to_string())),
    })
}

/// The exponent of the largest power of ten that a double represents exactly.
const EXACT_POWER_MAX: i32 = 22;

/// Parses a number into an unscaled decimal, rounded half away from zero to `scale`. An exponent is allowed, but NaN and infinities are
/// not.
pub fn parse_decimal(text: &[u8], precision: u8, scale: i8) -> Result<i128, ValueError> {
    parse_plain_decimal(text, precision, scale)
        .or_else(|error| or_in_plain_digits(text, error, |plain| parse_plain_decimal(plain, precision, scale)))
}

/// Parses a number again in plain digits, after the first attempt failed with `error`. A syntax error still quotes the text as written.
#[cold]
pub(crate) fn or_in_plain_digits<T>(
    text: &[u8],
    error: ValueError,
    parse: impl Fn(&[u8]) -> Result<T, ValueError>,
) -> Result<T, ValueError> {
    match in_plain_digits(text).map(|plain| parse(plain.as_bytes())) {
        Some(Err(second)) if second.code == sqlstate::INVALID_TEXT_REPRESENTATION => Err(error),
        Some(parsed) => parsed,
        None => Err(error),
    }
}

fn parse_plain_decimal(text: &[u8], precision: u8, scale: i8) -> Result<i128, ValueError> {
    let ty = SqlType::Numeric { precision, scale };
    let shown = || String::from_utf8_lossy(text).into_owned();
    let invalid = || ValueError::invalid(ty, &shown());
    let trimmed = trimmed_bytes(text);
    let (negative, unsigned) = match trimmed {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    let is_infinite = unsigned.eq_ignore_ascii_case(b"infinity") || unsigned.eq_ignore_ascii_case(b"inf");
    // The greatest precision also stands for numerics without a precision, which have infinities in PostgreSQL.
    if is_infinite && precision < DECIMAL128_MAX_PRECISION {
        let detail = format!("A field with precision {precision}, scale {scale} cannot hold an infinite value.");
        return Err(ValueError { detail: Some(detail), ..ValueError::numeric_overflow(precision, scale) });
    }
    if is_infinite || unsigned.eq_ignore_ascii_case(b"nan") {
        return Err(ValueError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("numeric value \"{}\" is not supported", shown())));
    }
    let (mantissa, exponent) = match unsigned.iter().position(|b| matches!(b, b'e' | b'E')) {
        None => (unsigned, 0i64),
        Some(at) => {
            let exponent = parse_int(&unsigned[at + 1..]).ok().flatten().filter(|e| e.abs() <= 100_000 && !unsigned[at + 1..].is_empty());
            (&unsigned[..at], exponent.ok_or_else(invalid)?)
        }
    };
    let (whole, fraction) = match mantissa.iter().position(|b| *b == b'.') {
        None => (mantissa, &[][..]),
        Some(at) => (&mantissa[..at], &mantissa[at + 1..]),
    };
    if whole.is_empty() && fraction.is_empty() || !whole.iter().chain(fraction).all(u8::is_ascii_digit) {
        return Err(invalid());
    }
    let overflow = || ValueError::numeric_overflow(precision, scale);
    // The number of digits that form the unscaled value. The next digit decides the rounding.
    let kept = whole.len() as i64 + exponent + i64::from(scale);
    let mut value = 0i128;
    let mut position = 0i64;
    let mut round_up = false;
    for digit in whole.iter().chain(fraction) {
        let digit = i128::from(digit - b'0');
        if position < kept {
            value = value.checked_mul(10).and_then(|v| v.checked_add(digit)).ok_or_else(overflow)?;
        } else if position == kept {
            round_up = digit >= 5;
            break;
        }
        position += 1;
    }
    if value != 0 {
        for _ in position..kept {
            value = value.checked_mul(10).ok_or_else(overflow)?;
        }
    }
    value += i128::from(round_up && kept >= 0);
    if value >= 10i128.pow(u32::from(precision)) {
        return Err(overflow());
    }
    Ok(if negative { -value } else { value })
}

/// Appends an unscaled decimal as text, with `scale` digits after the point.
pub fn write_decimal(value: i128, scale: i8, out: &mut Vec<u8>) {
    let (mut buffer, scale) = (itoa::Buffer::new(), scale.max(0) as usize);
    let digits = buffer.format(value.unsigned_abs()).as_bytes();
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
    if value < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(if whole.is_empty() { b"0" } else { whole });
    if scale > 0 {
        out.push(b'.');
        out.resize(out.len() + scale - fraction.len(), b'0');
        out.extend_from_slice(fraction);
    }
}

/// Appends a float as PostgreSQL prints it, with an exponent only outside `1e-4 .. 10^digits`. `scientific` gives the digits to show, as in
/// `-1.25e-5`.
pub(crate) fn write_float(value: f64, scientific: std::fmt::Arguments<'_>, digits: i32, out: &mut Vec<u8>) {
    if value.is_nan() {
        return out.extend_from_slice(b"NaN");
    }
    if value.is_infinite() {
        return out.extend_from_slice(if value > 0.0 { b"Infinity" } else { b"-Infinity" });
    }
    // The text is rearranged in place.
    let first = out.len() + usize::from(value.is_sign_negative());
    std::io::Write::write_fmt(out, scientific).expect("writing to a vector does not fail");
    let mut end = out.iter().rposition(|byte| *byte == b'e').expect("the scientific form has an exponent");
    let exponent = parse_int(&out[end + 1..]).ok().flatten().expect("the exponent is an integer");
    while end > first + 1 && matches!(out[end - 1], b'0' | b'.') {
        end -= 1;
    }
    out.truncate(end);
    let places = exponent.unsigned_abs() as usize;
    if !(-4..i64::from(digits)).contains(&exponent) {
        out.extend_from_slice(if exponent < 0 { b"e-" } else { b"e+" });
        if places < 10 {
            out.push(b'0');
        }
        return out.extend_from_slice(itoa::Buffer::new().format(places).as_bytes());
    }
    if end > first + 1 {
        out.remove(first + 1);
    }
    if exponent < 0 {
        out.extend_from_slice(&b"0.000"[..=places]);
        out[first..].rotate_right(places + 1);
    } else if out.len() > first + places + 1 {
        out.insert(first + places + 1, b'.');
    } else {
        out.resize(first + places + 1, b'0');
    }
}
