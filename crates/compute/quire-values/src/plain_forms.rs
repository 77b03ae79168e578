//! Fast paths for the usual formats of integers, numerics and dates. Any other format gives `None`, and is left to the type's input
//! function, which also reports all errors.

use crate::datetime::{days_from_civil, days_in_month};

/// The number of decimal digits that always fit into a signed 64-bit integer.
const DIGITS_MAX: usize = 18;

/// Parses a plain integer such as `-123`, or returns `None` for any other format.
#[inline]
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    let (sign, text) = signed(text)?;
    Some(sign * digits(0, text)?)
}

/// Parses a plain decimal such as `-123.45` into an unscaled value. Returns `None` for any other format, or if rounding is needed.
#[inline]
pub(crate) fn decimal(text: &[u8], precision: u8, scale: i8) -> Option<i64> {
    let (sign, text) = signed(text)?;
    let (mut value, mut whole) = (0, 0);
    while whole < text.len() && text[whole].is_ascii_digit() {
        value = value * 10 + i64::from(text[whole] - b'0');
        whole += 1;
    }
    let fraction: &[u8] = match &text[whole..] {
        [] => &[],
        [b'.', fraction @ ..] if whole > 0 => fraction,
        _ => return None,
    };
    let scale = usize::try_from(scale).ok()?;
    if fraction.len() > scale || whole + scale > DIGITS_MAX.min(usize::from(precision)) {
        return None;
    }
    Some(sign * digits(value, fraction)? * 10i64.pow((scale - fraction.len()) as u32))
}

/// Parses an ISO date such as `2024-02-29` into days since 1970-01-01, or returns `None` for any other format.
#[inline]
pub(crate) fn date(text: &[u8]) -> Option<i32> {
    let [_, _, _, _, b'-', _, _, b'-', _, _] = text else { return None };
    let (year, month, day) = (digits(0, &text[..4])?, digits(0, &text[5..7])? as u32, digits(0, &text[8..])? as u32);
    if year == 0 || month == 0 || month > 12 || day == 0 || day > 28 && day > days_in_month(year, month) {
        return None;
    }
    Some(days_from_civil(year, month, day) as i32)
}

#[inline]
fn signed(text: &[u8]) -> Option<(i64, &[u8])> {
    let (sign, rest) = if let [b'-', rest @ ..] = text { (-1, rest) } else { (1, text) };
    if rest.is_empty() || rest.len() > DIGITS_MAX { None } else { Some((sign, rest)) }
}

/// Parses ASCII digits as the continuation of the number `value`. Returns `None` at any other character.
#[inline]
fn digits(mut value: i64, text: &[u8]) -> Option<i64> {
    for byte in text {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        value = value * 10 + i64::from(digit);
    }
    Some(value)
}
