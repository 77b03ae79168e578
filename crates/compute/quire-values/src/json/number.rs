//! Formats JSON numbers as PostgreSQL's `numeric` prints them.

use quire_error::{SqlError, sqlstate};

/// The maximum number of digits before the decimal point of a number in `jsonb`.
const WHOLE_DIGITS_MAX: i64 = 131_072;
const FRACTION_DIGITS_MAX: i64 = 16_383;

/// Appends a JSON number in plain decimal notation, with its exponent expanded.
pub(super) fn write(number: &str, out: &mut String) -> Result<(), SqlError> {
    let (negative, digits) = number.strip_prefix('-').map_or((false, number), |digits| (true, digits));
    let is_zero = digits.split(['e', 'E']).next().is_some_and(|mantissa| mantissa.bytes().all(|b| matches!(b, b'0' | b'.')));
    if negative && !is_zero {
        out.push('-');
    }
    let Some((mantissa, exponent)) = digits.split_once(['e', 'E']) else {
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        if whole.len() as i64 > WHOLE_DIGITS_MAX || fraction.len() as i64 > FRACTION_DIGITS_MAX {
            return Err(overflow());
        }
        out.push_str(digits);
        return Ok(());
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    // An exponent that overflows 32 bits is out of range anyway.
    let exponent: i32 = exponent.parse().unwrap_or(if exponent.starts_with('-') { i32::MIN } else { i32::MAX });
    let after = fraction.len() as i64 - i64::from(exponent);
    if after > FRACTION_DIGITS_MAX {
        return Err(overflow());
    }
    let all = [whole, fraction].concat();
    let significant = all.trim_start_matches('0');
    let scale = after.max(0) as usize;
    if significant.is_empty() {
        out.push('0');
        if scale > 0 {
            out.push('.');
            out.extend(std::iter::repeat_n('0', scale));
        }
        return Ok(());
    }
    if significant.len() as i64 - after > WHOLE_DIGITS_MAX {
        return Err(overflow());
    }
    let mut digits = significant.to_string();
    digits.extend(std::iter::repeat_n('0', (-after).max(0) as usize));
    let missing = (scale + 1).saturating_sub(digits.len());
    let digits = "0".repeat(missing) + &digits;
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    out.push_str(whole);
    if scale > 0 {
        out.push('.');
        out.push_str(fraction);
    }
    Ok(())
}

fn overflow() -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}
