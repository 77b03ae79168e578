//! Parses ISO 8601 intervals: `P1Y2M3DT4H5M6S`, and the forms without unit letters, `P0001-02-03T04:05:06` and `P00010203T040506`.

use super::{HOUR, IntervalError, MINUTE, Parts, Read, SECOND, Unit};

/// The largest number accepted in an ISO 8601 interval. A double represents all integers up to it exactly.
const COUNT_MAX: f64 = 1e15;

pub(super) fn parts(text: &str) -> Read<Parts> {
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty()).ok_or(IntervalError::Syntax)?;
    let (date, time) = text.split_once('T').map_or((text, None), |(date, time)| (date, Some(time)));
    let mut parts = Parts::default();
    if !date.is_empty() {
        read(date, &mut parts, &DATE)?;
    }
    if let Some(time) = time.filter(|time| !time.is_empty()) {
        read(time, &mut parts, &TIME)?;
    }
    Ok(parts)
}

/// The syntax of the date half or the time half of an ISO 8601 interval.
struct Half {
    letters: &'static [(u8, Unit)],
    /// The separator in an ISO 8601 interval without unit letters, as in `P0001-02-03T04:05:06`.
    separator: u8,
    places: [Unit; 3],
    /// The number of digits of an ISO 8601 interval's date or time when it has no separators, such as `00010203`.
    width: usize,
}

const DATE: Half = Half {
    letters: &[(b'Y', Unit::Years(1)), (b'M', Unit::Months), (b'W', Unit::Days(7)), (b'D', Unit::Days(1))],
    separator: b'-',
    places: [Unit::Years(1), Unit::Months, Unit::Days(1)],
    width: 8,
};
const TIME: Half = Half {
    letters: &[(b'H', Unit::Micros(HOUR)), (b'M', Unit::Micros(MINUTE)), (b'S', Unit::Micros(SECOND))],
    separator: b':',
    places: [Unit::Micros(HOUR), Unit::Micros(MINUTE), Unit::Micros(SECOND)],
    width: 6,
};

fn read(text: &str, parts: &mut Parts, half: &Half) -> Read<()> {
    let (first, mut rest) = number(text)?;
    let digits = text.strip_prefix('-').unwrap_or(text);
    if rest.is_empty() && digits.find(|c: char| !c.is_ascii_digit()).unwrap_or(digits.len()) == half.width {
        return packed(first, parts, half);
    }
    if rest.is_empty() || rest.as_bytes()[0] == half.separator {
        let mut count = first;
        for (place, unit) in half.places.into_iter().enumerate() {
            parts.add(count.0, count.1, unit)?;
            match rest.as_bytes().first() {
                None => return Ok(()),
                Some(mark) if *mark == half.separator && place < 2 => (count, rest) = number(&rest[1..])?,
                Some(_) => return Err(IntervalError::Syntax),
            }
        }
        return Err(IntervalError::Syntax);
    }
    let mut count = first;
    loop {
        let letter = rest.as_bytes().first().ok_or(IntervalError::Syntax)?;
        let (_, unit) = half.letters.iter().find(|(known, _)| known == letter).ok_or(IntervalError::Syntax)?;
        parts.add(count.0, count.1, *unit)?;
        rest = &rest[1..];
        if rest.is_empty() {
            return Ok(());
        }
        (count, rest) = number(rest)?;
    }
}

/// Adds an ISO 8601 date or time without separators, such as `00010203`. The second and third fields have two digits each.
fn packed((whole, fraction): (i64, f64), parts: &mut Parts, half: &Half) -> Read<()> {
    let [first, second, third] = half.places;
    parts.add(whole / 10_000, 0.0, first)?;
    parts.add(whole / 100 % 100, 0.0, second)?;
    parts.add(whole % 100, fraction, third)
}

/// Parses a number with an optional minus sign and exponent. Returns its whole part and fraction, and the remaining text.
fn number(text: &str) -> Read<((i64, f64), &str)> {
    let bytes = text.as_bytes();
    let digits_from = |at: usize| at + bytes[at..].iter().take_while(|b| b.is_ascii_digit()).count();
    let sign = usize::from(bytes.first() == Some(&b'-'));
    let mut end = digits_from(sign);
    if bytes.get(end) == Some(&b'.') {
        end = digits_from(end + 1);
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let exponent = end + 1 + usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        if digits_from(exponent.min(bytes.len())) > exponent {
            end = digits_from(exponent);
        }
    }
    let value: f64 = text[..end].parse().map_err(|_| IntervalError::Syntax)?;
    if value.abs() > COUNT_MAX {
        return Err(IntervalError::TooLarge);
    }
    Ok(((value.trunc() as i64, value.fract()), &text[end..]))
}
