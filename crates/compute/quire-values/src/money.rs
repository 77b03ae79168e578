//! `money`, in the format of the `lc_monetary` locale C. An amount is stored as its cents, in 9 bytes that sort as the amounts do.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, FixedSizeBinaryBuilder, StringViewBuilder};
use quire_types::{MONEY_BYTES, SqlType};

use crate::ValueError;
use crate::binary::exactly;

/// Encodes an amount of cents: a byte that is 0 for a negative amount and 1 otherwise, then the big-endian number.
#[inline]
pub fn to_bytes(cents: i64) -> [u8; MONEY_BYTES as usize] {
    let mut out = [u8::from(cents >= 0); MONEY_BYTES as usize];
    out[1..].copy_from_slice(&cents.to_be_bytes());
    out
}

#[inline]
pub fn of_bytes(bytes: &[u8]) -> i64 {
    bytes.last_chunk::<8>().map_or(0, |cents| i64::from_be_bytes(*cents))
}

/// Creates the error "money out of range" (22003).
pub fn out_of_range() -> ValueError {
    ValueError::number_out_of_range(SqlType::Money)
}

/// Parses `money` such as `$1,234.5`, `-5` or `(5)` into cents, rounded. The sign and the currency symbol may stand on either side.
pub(crate) fn read(text: &str) -> Result<i64, ValueError> {
    let mut rest = text.trim_start_matches(is_space);
    let mut is_negative = false;
    rest = rest.strip_prefix('$').unwrap_or(rest).trim_start_matches(is_space);
    if let Some(after) = rest.strip_prefix(['-', '(']) {
        (is_negative, rest) = (true, after);
    } else {
        rest = rest.strip_prefix('+').unwrap_or(rest);
    }
    rest = rest.trim_start_matches(is_space);
    rest = rest.strip_prefix('$').unwrap_or(rest).trim_start_matches(is_space);
    let (cents, after) = digits(rest);
    for c in after.chars() {
        match c {
            ')' | '+' | '$' => {}
            '-' => is_negative = true,
            c if is_space(c) => {}
            _ => return Err(ValueError::invalid(SqlType::Money, text)),
        }
    }
    let cents = cents.map(|cents| if is_negative { -cents } else { cents });
    cents.and_then(|cents| i64::try_from(cents).ok()).ok_or_else(|| ValueError::out_of_range(SqlType::Money, text))
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

/// Parses the amount at the start of a text into cents, which are `None` on overflow. Also returns the remaining text.
fn digits(text: &str) -> (Option<i128>, &str) {
    let mut cents = Some(0i128);
    let mut decimals: Option<u32> = None;
    for (at, c) in text.char_indices() {
        match c {
            '0'..='9' => {
                let digit = i128::from(c as u8 - b'0');
                match decimals {
                    Some(2) => cents = cents.and_then(|cents| cents.checked_add(i128::from(digit >= 5))),
                    Some(3..) => {}
                    _ => cents = cents.and_then(|cents| cents.checked_mul(10)?.checked_add(digit)),
                }
                decimals = decimals.map(|count| count.saturating_add(1));
            }
            '.' if decimals.is_none() => decimals = Some(0),
            ',' if decimals.is_none_or(|count| count < 2) => {}
            _ => return (scaled(cents, decimals), &text[at..]),
        }
    }
    (scaled(cents, decimals), "")
}

fn scaled(cents: Option<i128>, decimals: Option<u32>) -> Option<i128> {
    cents?.checked_mul(10i128.pow(2 - decimals.unwrap_or(0).min(2)))
}

pub(crate) fn write(cents: i64, out: &mut Vec<u8>) {
    let whole = (cents.unsigned_abs() / 100).to_string();
    out.extend_from_slice(if cents < 0 { b"-$" } else { b"$" });
    for (at, digit) in whole.bytes().enumerate() {
        if at > 0 && (whole.len() - at).is_multiple_of(3) {
            out.push(b',');
        }
        out.push(digit);
    }
    out.extend_from_slice(format!(".{:02}", cents.unsigned_abs() % 100).as_bytes());
}

pub(crate) fn read_binary(bytes: &[u8]) -> Result<i64, ValueError> {
    Ok(i64::from_be_bytes(exactly(bytes)?))
}

/// Builds a `money` column from amounts in cents.
pub fn amounts(cents: impl Iterator<Item = Option<i64>>) -> ArrayRef {
    let mut out = FixedSizeBinaryBuilder::new(MONEY_BYTES);
    for cents in cents {
        match cents {
            Some(cents) => out.append_value(to_bytes(cents)).expect("an amount has as many bytes as its type"),
            None => out.append_null(),
        }
    }
    Arc::new(out.finish())
}

/// Formats a `money` column as plain decimal texts, without currency symbol or separators.
pub(crate) fn plain_texts(array: &ArrayRef) -> ArrayRef {
    let mut out = StringViewBuilder::with_capacity(array.len());
    for cents in array.as_fixed_size_binary().iter().map(|bytes| bytes.map(of_bytes)) {
        out.append_option(cents.map(|cents| {
            let (sign, cents) = (if cents < 0 { "-" } else { "" }, cents.unsigned_abs());
            format!("{sign}{}.{:02}", cents / 100, cents % 100)
        }));
    }
    Arc::new(out.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_as_they_are_written() {
        let check = |text: &str, expected: &str| {
            let cents = read(text).expect(text);
            let mut shown = vec![];
            write(cents, &mut shown);
            assert_eq!(String::from_utf8_lossy(&shown), expected, "{text}");
            assert_eq!(read(expected), Ok(cents));
            assert_eq!(of_bytes(&to_bytes(cents)), cents);
        };
        check("", "$0.00");
        check("12", "$12.00");
        check("$1,234.567", "$1,234.57");
        check("$-5", "-$5.00");
        check("(1.25)", "-$1.25");
        check("5-", "-$5.00");
        check("1,2,3", "$123.00");
        check("92233720368547758.07", "$92,233,720,368,547,758.07");
        assert_eq!(read("92233720368547758.08").map_err(|error| error.code), Err("22003"));
        assert_eq!(read("12x").map_err(|error| error.code), Err("22P02"));
        assert!(to_bytes(-1) < to_bytes(0) && to_bytes(i64::MIN) < to_bytes(-5) && to_bytes(5) < to_bytes(i64::MAX));
    }
}
