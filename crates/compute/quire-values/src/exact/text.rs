//! Parses, formats and rounds numerics as decimal digits.

use quire_error::sqlstate;
use quire_types::{Digits, SqlType};

use super::{Decimal, Sign, ValueError, overflow};
use crate::numeric::{IntegerOverflow, or_in_plain_digits, parse_int, trimmed_bytes};

/// The limit for an exponent in a numeric literal. No valid numeric needs a larger one.
const EXPONENT_MAX: i64 = i32::MAX as i64 / 2;
/// The maximum number of digits to which an exponent may expand a literal. The check precedes the allocation of the zeros.
const LENGTH_MAX: i64 = (super::WHOLE_DIGITS_MAX + super::SCALE_MAX) as i64 + 1;

/// Parses a numeric like PostgreSQL's `numeric_in`, and rounds it to a column's precision and scale if `digits` is given.
pub fn parse(text: &[u8], digits: Option<Digits>) -> Result<Decimal, ValueError> {
    parse_plain(text, digits).or_else(|error| or_in_plain_digits(text, error, |plain| parse_plain(plain, digits)))
}

fn parse_plain(text: &[u8], digits: Option<Digits>) -> Result<Decimal, ValueError> {
    let invalid = || ValueError::invalid(SqlType::NUMERIC, &String::from_utf8_lossy(text));
    let trimmed = trimmed_bytes(text);
    let (sign, unsigned) = match trimmed {
        [b'-', rest @ ..] => (Sign::Negative, rest),
        [b'+', rest @ ..] => (Sign::Positive, rest),
        rest => (Sign::Positive, rest),
    };
    let is = |word: &[u8]| unsigned.eq_ignore_ascii_case(word);
    if is(b"nan") && unsigned.len() == trimmed.len() {
        return Ok(Decimal::special(Sign::NaN));
    }
    if is(b"infinity") || is(b"inf") {
        let infinite = Decimal::special(if sign == Sign::Negative { Sign::NegativeInfinity } else { Sign::Infinity });
        return infinite.within(digits);
    }
    let (mantissa, exponent) = match unsigned.iter().position(|b| matches!(b, b'e' | b'E')) {
        None => (unsigned, 0i64),
        Some(at) => {
            let power = &unsigned[at + 1..];
            if power.first().is_none_or(|b| b.is_ascii_whitespace()) {
                return Err(invalid());
            }
            // An exponent of more than 64 bits is valid syntax, but overflows.
            let power = match parse_int(power) {
                Ok(power) => power.ok_or_else(invalid)?,
                Err(IntegerOverflow) => return Err(overflow()),
            };
            if power.abs() >= EXPONENT_MAX {
                return Err(overflow());
            }
            (&unsigned[..at], power)
        }
    };
    let (whole, fraction) = match mantissa.iter().position(|b| *b == b'.') {
        None => (mantissa, &[][..]),
        Some(at) => (&mantissa[..at], &mantissa[at + 1..]),
    };
    if whole.is_empty() && fraction.is_empty() || !whole.iter().chain(fraction).all(u8::is_ascii_digit) {
        return Err(invalid());
    }
    let leading = whole.iter().chain(fraction).take_while(|digit| **digit == b'0').count();
    let mut number: Vec<u8> = whole.iter().chain(fraction).copied().skip(leading).collect();
    let scale = fraction.len() as i64 - exponent;
    if scale < 0 && !number.is_empty() {
        if number.len() as i64 - scale > LENGTH_MAX {
            return Err(overflow());
        }
        number.resize(number.len() + scale.unsigned_abs() as usize, b'0');
    }
    let sign = if number.is_empty() { Sign::Positive } else { sign };
    let scale = usize::try_from(scale.max(0)).map_err(|_| overflow())?;
    Decimal { sign, digits: number, scale }.within(digits)
}

impl Decimal {
    /// Appends the numeric in PostgreSQL's text format.
    pub fn write_text(&self, out: &mut Vec<u8>) {
        match self.sign {
            Sign::NaN => return out.extend_from_slice(b"NaN"),
            Sign::Infinity => return out.extend_from_slice(b"Infinity"),
            Sign::NegativeInfinity => return out.extend_from_slice(b"-Infinity"),
            Sign::Negative => out.push(b'-'),
            Sign::Positive => {}
        }
        let whole = self.whole().max(0) as usize;
        match whole {
            0 => out.push(b'0'),
            whole => out.extend_from_slice(&self.digits[..whole]),
        }
        if self.scale > 0 {
            out.push(b'.');
            out.resize(out.len() + self.scale - (self.digits.len() - whole), b'0');
            out.extend_from_slice(&self.digits[whole..]);
        }
    }

    /// Rounds the decimal to `scale`, half away from zero. A negative scale rounds to tens, hundreds and so on.
    pub fn rounded(mut self, scale: i64) -> Decimal {
        if !matches!(self.sign, Sign::Negative | Sign::Positive) {
            return self;
        }
        let kept = self.whole() + scale;
        if kept < self.digits.len() as i64 {
            let up = usize::try_from(kept).is_ok_and(|at| self.digits[at] >= b'5');
            self.digits.truncate(kept.max(0) as usize);
            if up {
                match self.digits.iter().rposition(|digit| *digit != b'9') {
                    Some(at) => {
                        self.digits[at] += 1;
                        self.digits[at + 1..].fill(b'0');
                    }
                    None => {
                        self.digits.fill(b'0');
                        self.digits.insert(0, b'1');
                    }
                }
            }
        } else if !self.digits.is_empty() {
            self.digits.resize(kept as usize, b'0');
        }
        if scale < 0 && !self.digits.is_empty() {
            self.digits.resize(self.digits.len() + scale.unsigned_abs() as usize, b'0');
        }
        if self.digits.is_empty() {
            self.sign = Sign::Positive;
        }
        self.scale = scale.max(0) as usize;
        self
    }

    /// Rounds the decimal to a column's precision and scale, if given. Fails with 22003 if it does not fit.
    pub fn within(self, digits: Option<Digits>) -> Result<Decimal, ValueError> {
        let Some(Digits { precision, scale }) = digits else { return Ok(self) };
        let refused = |detail: String| {
            let detail = format!("A field with precision {precision}, scale {scale} {detail}");
            ValueError { detail: Some(detail), ..ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow") }
        };
        if matches!(self.sign, Sign::Infinity | Sign::NegativeInfinity) {
            return Err(refused("cannot hold an infinite value.".into()));
        }
        let rounded = self.rounded(scale.into());
        let room = i64::from(precision) - i64::from(scale);
        if !rounded.digits.is_empty() && rounded.whole() > room {
            let bound = if room == 0 { "1".to_string() } else { format!("10^{room}") };
            return Err(refused(format!("must round to an absolute value less than {bound}.")));
        }
        Ok(rounded)
    }
}
