//! The stored form of a numeric: a key that sorts as the numbers do, followed by the scale in two bytes.
//!
//! | Value | Key |
//! |---|---|
//! | -Infinity | `10` |
//! | below 0 | the key of the absolute value, with all bits inverted |
//! | 0 | `80` |
//! | above 0 | `a0 00 00` + 65536 + weight (three bytes), then the digits in pairs, each pair one more than its value, and `00` |
//! | Infinity | `e0` |
//! | NaN | `f0` |
//!
//! The weight is the number of digit pairs before the point. Pairs of zeros at either end are omitted. So 1.5 and 1.50 have the same key,
//! and differ only in the last two bytes.

use super::words::{DIGITS_MAX, TENS, digit_count, power_of_ten, signed};
use super::{SCALE_MAX, ShortNumeric, ValueError, WHOLE_DIGITS_MAX, overflow};

const NEGATIVE_INFINITY: u8 = 0x10;
const ZERO: u8 = 0x80;
const INFINITY: u8 = 0xE0;
const NAN: u8 = 0xF0;
/// The bias that is added to a numeric's weight (its exponent), which is stored in the first three bytes.
const WEIGHTS: i64 = 0xA0_0000 + 0x1_0000;
/// The number of bytes that hold the weight of a stored numeric.
const HEAD: usize = 3;
/// The number of bytes that hold the scale of a stored numeric.
const TAIL: usize = 2;

/// The sign of a numeric, or its special value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    NegativeInfinity,
    Negative,
    /// A positive number or zero.
    Positive,
    Infinity,
    NaN,
}

/// A numeric as a sign, decimal digits and a scale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decimal {
    pub sign: Sign,
    /// The unscaled ASCII digits, without leading zeros: `5` for 0.05, and none for 0.
    pub digits: Vec<u8>,
    /// The number of digits after the decimal point.
    pub scale: usize,
}

impl Decimal {
    pub(crate) fn special(sign: Sign) -> Decimal {
        Decimal { sign, digits: vec![], scale: 0 }
    }

    /// Returns the number of digits before the decimal point: 0 for 0.5, and -1 for 0.05.
    pub fn whole(&self) -> i64 {
        self.digits.len() as i64 - self.scale as i64
    }

    /// Appends the numeric's stored form. Fails with 22003 if it has too many digits.
    pub fn write(&self, out: &mut Vec<u8>) -> Result<(), ValueError> {
        let zeros = self.digits.iter().take_while(|digit| **digit == b'0').count();
        let digits = &self.digits[zeros..];
        let whole = digits.len() as i64 - self.scale as i64;
        if whole > WHOLE_DIGITS_MAX as i64 || self.scale > SCALE_MAX {
            return Err(overflow());
        }
        let start = out.len();
        match self.sign {
            Sign::NegativeInfinity => out.push(NEGATIVE_INFINITY),
            Sign::Infinity => out.push(INFINITY),
            Sign::NaN => out.push(NAN),
            _ if digits.is_empty() => out.push(ZERO),
            Sign::Negative | Sign::Positive => {
                let weight = (whole + 1).div_euclid(2);
                out.extend_from_slice(&((WEIGHTS + weight) as u32).to_be_bytes()[4 - HEAD..]);
                let pair = |tens: u8, ones: u8| (tens - b'0') * 10 + (ones - b'0') + 1;
                // With an odd number of digits before the point, the first digit forms its own pair.
                let (first, rest) = if whole.rem_euclid(2) == 1 { digits.split_at(1) } else { (&[][..], digits) };
                out.extend(first.iter().map(|ones| pair(b'0', *ones)));
                out.extend(rest.chunks(2).map(|two| pair(two[0], two.get(1).copied().unwrap_or(b'0'))));
                while out.last() == Some(&1) {
                    out.pop();
                }
                out.push(0);
                if self.sign == Sign::Negative {
                    out[start..].iter_mut().for_each(|byte| *byte = !*byte);
                }
            }
        }
        out.extend_from_slice(&(self.scale as u16).to_be_bytes());
        Ok(())
    }

    /// Decodes a stored numeric. Invalid bytes give NaN, since values are validated when they are written.
    pub fn read(bytes: &[u8]) -> Decimal {
        let Some((key, scale)) = bytes.split_last_chunk::<TAIL>() else { return Decimal::special(Sign::NaN) };
        let scale = usize::from(u16::from_be_bytes(*scale));
        match key {
            [NEGATIVE_INFINITY] => Decimal::special(Sign::NegativeInfinity),
            [INFINITY] => Decimal::special(Sign::Infinity),
            [ZERO] => Decimal { sign: Sign::Positive, digits: vec![], scale },
            [a, b, c, pairs @ .., _] => {
                let is_negative = *a < ZERO;
                let turn = if is_negative { 0xFF } else { 0 };
                let weight = i64::from(u32::from_be_bytes([0, a ^ turn, b ^ turn, c ^ turn])) - WEIGHTS;
                let mut digits = Vec::with_capacity(2 * pairs.len() + 2);
                for pair in pairs {
                    let value = (pair ^ turn).wrapping_sub(1);
                    digits.extend_from_slice(&[b'0' + value / 10, b'0' + value % 10]);
                }
                // Now the digits end `2 * (pairs - weight)` behind the point.
                let wanted = (2 * weight + scale as i64).clamp(0, (WHOLE_DIGITS_MAX + SCALE_MAX + 1) as i64);
                digits.resize(wanted as usize, b'0');
                if digits.first() == Some(&b'0') {
                    digits.remove(0);
                }
                Decimal { sign: if is_negative { Sign::Negative } else { Sign::Positive }, digits, scale }
            }
            _ => Decimal::special(Sign::NaN),
        }
    }
}

/// The number of digit pairs that are computed at a time in a 64-bit word.
const WORD_PAIRS: usize = 8;

impl ShortNumeric {
    /// Decodes a stored numeric. Returns `None` unless it is finite and fits into 128 bits.
    pub fn read(bytes: &[u8]) -> Option<ShortNumeric> {
        let [key @ .., high, low] = bytes else { return None };
        let scale = usize::from(u16::from_be_bytes([*high, *low]));
        let [a, b, c, pairs @ .., _] = key else { return matches!(key, [ZERO]).then_some(ShortNumeric { unscaled: 0, scale }) };
        if pairs.len() > DIGITS_MAX / 2 {
            return None;
        }
        let turn = if *a < ZERO { 0xFF } else { 0 };
        let weight = i64::from(u32::from_be_bytes([0, a ^ turn, b ^ turn, c ^ turn])) - WEIGHTS;
        let mut digits = 0u128;
        for pair in pairs {
            digits = digits * 100 + u128::from((pair ^ turn).wrapping_sub(1));
        }
        let magnitude = match scale as i64 - 2 * (pairs.len() as i64 - weight) {
            // An odd scale ends within the last pair.
            -1 => TENS[1].div_rem(digits).0,
            zeros => digits.checked_mul(power_of_ten(usize::try_from(zeros).ok()?)?)?,
        };
        Some(ShortNumeric { unscaled: signed(magnitude, *a < ZERO)?, scale })
    }

    /// Appends the numeric's stored form.
    pub fn write(self, out: &mut Vec<u8>) {
        let [high, low] = (self.scale as u16).to_be_bytes();
        if self.unscaled == 0 {
            return out.extend_from_slice(&[ZERO, high, low]);
        }
        let (magnitude, turn) = (self.unscaled.unsigned_abs(), if self.unscaled < 0 { 0xFF } else { 0 });
        // A zero completes the last pair of an odd scale.
        let padding = self.scale % 2;
        let pairs = (digit_count(magnitude) + padding).div_ceil(2);
        let [_, a, b, c] = ((WEIGHTS + pairs as i64 - self.scale.div_ceil(2) as i64) as u32).to_be_bytes();
        out.extend_from_slice(&[a ^ turn, b ^ turn, c ^ turn]);
        let (rest, last) = TENS[2 * WORD_PAIRS - padding].div_rem(magnitude);
        let (first, middle) = if pairs > 2 * WORD_PAIRS { TENS[2 * WORD_PAIRS].div_rem(rest) } else { (0, rest) };
        let words = [last as u64 * TENS[padding].value as u64, middle as u64, first as u64];
        let mut end = out.len();
        for (at, word) in words[..pairs.div_ceil(WORD_PAIRS)].iter().enumerate().rev() {
            let (start, count) = (out.len(), WORD_PAIRS.min(pairs - at * WORD_PAIRS));
            let digits = digit_pairs(*word) << (8 * (WORD_PAIRS - count));
            // A whole word is appended and then cut, because a copy of a fixed length is one instruction.
            let stored = (digits + u64::from_be_bytes([1; WORD_PAIRS])) ^ u64::from_be_bytes([turn; WORD_PAIRS]);
            out.extend_from_slice(&stored.to_be_bytes());
            out.truncate(start + count);
            if digits != 0 {
                end = start + WORD_PAIRS - digits.trailing_zeros() as usize / 8;
            }
        }
        out.truncate(end);
        out.extend_from_slice(&[turn, high, low]);
    }
}

/// Spreads a number below 10¹⁶ over the bytes of a word, two decimal digits in each. The number is split in halves, so that few steps
/// wait for another and none branches.
#[inline]
fn digit_pairs(number: u64) -> u64 {
    let two = |digits: u32| ((digits / 100) << 8) | (digits % 100);
    let four = |digits: u32| u64::from((two(digits / 10_000) << 16) | two(digits % 10_000));
    (four((number / 100_000_000) as u32) << 32) | four((number % 100_000_000) as u32)
}

/// Returns the sort key of a stored numeric: its bytes without the scale, which are the same for equal values.
pub fn key(bytes: &[u8]) -> &[u8] {
    bytes.split_last_chunk::<TAIL>().map_or(bytes, |(key, _)| key)
}

/// Splits bytes into a leading numeric sort key and the rest.
pub(crate) fn split_key(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = match bytes.first()? {
        &NEGATIVE_INFINITY | &ZERO | &INFINITY | &NAN => 1,
        first => {
            let last = if *first < ZERO { 0xFF } else { 0 };
            HEAD + bytes.get(HEAD..)?.iter().position(|byte| *byte == last)? + 1
        }
    };
    Some(bytes.split_at(end))
}

/// Appends a stored numeric with its smallest possible scale, so that equal values have equal bytes.
pub fn canonical(bytes: &[u8], out: &mut Vec<u8>) {
    let key = key(bytes);
    out.extend_from_slice(key);
    let scale = match key {
        [a, b, c, pairs @ .., _] => {
            let turn = if *a < ZERO { 0xFF } else { 0 };
            let weight = i64::from(u32::from_be_bytes([0, a ^ turn, b ^ turn, c ^ turn])) - WEIGHTS;
            let behind = 2 * (pairs.len() as i64 - weight);
            let ends_in_zero = pairs.last().is_some_and(|pair| (pair ^ turn).wrapping_sub(1) % 10 == 0);
            (behind - i64::from(ends_in_zero)).max(0) as u16
        }
        _ => 0,
    };
    out.extend_from_slice(&scale.to_be_bytes());
}
