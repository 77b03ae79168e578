//! Formats common numbers, dates and timestamps, eight digits at a time.
//!
//! Each function writes at the start of a [`Room`] and returns the text's length, or `None` for a value that it does not cover. It may
//! overwrite the rest of that space.

use std::ops::Range;

use crate::datetime::{DAY_MICROS, MICROS, civil_from_days};

/// The size of the scratch space for one formatted value. The longest text is a timestamp with a fraction and an offset in minutes.
pub(super) const ROOM_BYTES: usize = 32;
pub(super) type Room = [u8; ROOM_BYTES];

/// The dates of the years 1 to 9999, in days since 1970. They have four-digit years and no era.
const COMMON_DAYS: Range<i64> = -719_162..2_932_897;
/// The exclusive limit for a number whose ASCII digits fit into one 64-bit word.
const WORD_END: u64 = 100_000_000;
/// The largest scale that the fast decimal formatter supports. The fraction and one digit before it must fit into a 64-bit word as ASCII.
pub(super) const SCALE_MAX: i8 = 7;
const ZEROS: u64 = u64::from_le_bytes([b'0'; 8]);

#[inline]
pub(super) fn store<const N: usize>(target: &mut [u8], at: usize, bytes: [u8; N]) {
    *target[at..].first_chunk_mut().expect("the caller has made room") = bytes;
}

/// Converts a number below [`WORD_END`] to eight ASCII digits, the first in the lowest byte. All lanes of the word are divided at once, by
/// a multiplication and a shift.
#[inline]
fn eight_digits(number: u64) -> u64 {
    let halves = (number / 10_000) | ((number % 10_000) << 32);
    let hundreds = ((halves * 5243) >> 19) & 0x7F_0000_007F;
    digits_of_pairs(hundreds | ((halves - hundreds * 100) << 16))
}

/// Converts each 16-bit lane of a word, which must be below 100, to two ASCII digits.
#[inline]
fn digits_of_pairs(pairs: u64) -> u64 {
    let tens = ((pairs * 103) >> 10) & 0x000F_000F_000F_000F;
    tens | ((pairs - tens * 10) << 8) | ZEROS
}

/// Stores eight digits without their leading zeros, but at least `digits_min` of them. Returns the offset after them.
#[inline]
fn leading_digits(digits: u64, digits_min: usize, at: usize, room: &mut Room) -> usize {
    let zeros = ((digits ^ ZEROS).trailing_zeros() as usize / 8).min(8 - digits_min);
    store(room, at, (digits >> (8 * zeros)).to_le_bytes());
    at + 8 - zeros
}

/// Formats an integer with a decimal point before its last `scale` digits, and returns the length. `scale` is at most [`SCALE_MAX`].
#[inline]
pub(super) fn decimal(value: i64, scale: usize, room: &mut Room) -> usize {
    room[0] = b'-';
    let (magnitude, mut end) = (value.unsigned_abs(), usize::from(value < 0));
    let last;
    if magnitude < WORD_END {
        last = eight_digits(magnitude);
        end = leading_digits(last, scale + 1, end, room);
    } else {
        let high = magnitude / WORD_END;
        if high < WORD_END {
            end = leading_digits(eight_digits(high), 1, end, room);
        } else {
            end = leading_digits(eight_digits(high / WORD_END), 1, end, room);
            store(room, end, eight_digits(high % WORD_END).to_le_bytes());
            end += 8;
        }
        last = eight_digits(magnitude % WORD_END);
        store(room, end, last.to_le_bytes());
        end += 8;
    }
    if scale == 0 {
        return end;
    }
    room[end - scale] = b'.';
    store(room, end - scale + 1, (last >> (8 * (8 - scale))).to_le_bytes());
    end + 1
}

/// Formats a float that has up to nine digits before the point and six after it, and returns the length. No two numbers of 15 digits round
/// to the same float, so digits that parse back to the value are the shortest.
#[inline]
pub(super) fn float(value: f64, room: &mut Room) -> Option<usize> {
    let millionths = (value * 1e6 + 0.5f64.copysign(value)) as i64;
    // Smaller numbers are shown with an exponent.
    let is_in_range = value.to_bits() == 0 || (1e-4..1e9).contains(&value.abs());
    if !is_in_range || millionths as f64 / 1e6 != value {
        return None;
    }
    let end = decimal(millionths, 6, room);
    Some(trimmed_fraction(end, room))
}

/// Returns the length of a formatted fraction without its trailing zeros or trailing point.
#[inline]
fn trimmed_fraction(mut end: usize, room: &Room) -> usize {
    while room[end - 1] == b'0' {
        end -= 1;
    }
    end - usize::from(room[end - 1] == b'.')
}

/// Formats a date like `2024-07-01`, and returns the length. Returns `None` outside the years 1 to 9999.
#[inline]
pub(super) fn date(days: i64, room: &mut Room) -> Option<usize> {
    if !COMMON_DAYS.contains(&days) {
        return None;
    }
    let (year, month, day) = civil_from_days(days);
    let digits = digits_of_pairs((year as u64 / 100) | ((year as u64 % 100) << 16) | (u64::from(month) << 32) | (u64::from(day) << 48));
    let [a, b, c, d, e, f, g, h] = digits.to_le_bytes();
    store(room, 0, [a, b, c, d, b'-', e, f, b'-', g, h]);
    Some(10)
}

/// Formats a timestamp like `2024-07-01 05:06:07.25`, and returns the length. Returns `None` outside the years 1 to 9999.
#[inline]
pub(super) fn timestamp(micros: i64, room: &mut Room) -> Option<usize> {
    date(micros.div_euclid(DAY_MICROS), room)?;
    let time = micros.rem_euclid(DAY_MICROS);
    let (seconds, fraction) = ((time / MICROS) as u64, (time % MICROS) as u64);
    let [a, b, c, d, e, f, ..] = clock_digits(seconds);
    store(room, 10, [b' ', a, b, b':', c, d, b':', e, f, b'.']);
    if fraction == 0 {
        return Some(19);
    }
    store(room, 20, (eight_digits(fraction) >> 16).to_le_bytes());
    Some(trimmed_fraction(26, room))
}

/// Formats a timestamp like `2024-07-01 05:06:07+05:30` for a zone that is `offset` seconds east of UTC, and returns the length.
#[inline]
pub(super) fn zoned_timestamp(micros: i64, offset: i64, room: &mut Room) -> Option<usize> {
    if offset % 60 != 0 || offset.abs() >= 100 * 3600 {
        return None;
    }
    let end = timestamp(micros.saturating_add(offset * MICROS), room)?;
    let [a, b, c, d, ..] = clock_digits(offset.unsigned_abs());
    store(room, end, [if offset < 0 { b'-' } else { b'+' }, a, b, b':', c, d]);
    Some(end + if offset % 3600 == 0 { 3 } else { 6 })
}

/// Converts seconds to two ASCII digits each for hours, minutes and seconds.
#[inline]
fn clock_digits(seconds: u64) -> [u8; 8] {
    digits_of_pairs((seconds / 3600) | ((seconds / 60 % 60) << 16) | ((seconds % 60) << 32)).to_le_bytes()
}
