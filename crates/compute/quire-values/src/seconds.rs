//! Rounds times, timestamps and intervals to a precision, as in `timestamp(3)`.

use std::convert::Infallible;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, FixedSizeBinaryBuilder};
use arrow::datatypes::{IntervalMonthDayNano, IntervalMonthDayNanoType, Time64MicrosecondType, TimestampMicrosecondType};
use quire_types::interval::is_infinite_span;
use quire_types::{SqlType, TIMETZ_BYTES};

use crate::arrays::map_elements;
use crate::interval::Field;
use crate::timetz::ZonedTime;

/// PostgreSQL's timestamp epoch, 2000-01-01, in microseconds since 1970.
const FROM: i64 = 10_957 * 86_400_000_000;

fn is_infinite(micros: i64) -> bool {
    matches!(micros, i64::MIN | i64::MAX)
}

/// Rounds microseconds to `digits` fractional digits of a second, half up.
#[inline]
pub fn rounded_time(micros: i64, digits: i32) -> i64 {
    if is_infinite(micros) {
        return micros;
    }
    let size = 10i64.pow(6 - digits.clamp(0, 6).unsigned_abs());
    let over = micros.rem_euclid(size);
    if over * 2 >= size { (micros - over).saturating_add(size) } else { micros - over }
}

/// Rounds a timestamp to `digits` fractional digits of a second. As in PostgreSQL, a half rounds away from 2000-01-01.
#[inline]
pub fn rounded_moment(micros: i64, digits: i32) -> i64 {
    match micros < FROM && !is_infinite(micros) {
        true => FROM - rounded_time(FROM.saturating_sub(micros), digits),
        false => rounded_time(micros, digits),
    }
}

/// Rounds an interval to `digits` fractional digits of a second, half away from zero.
pub(crate) fn rounded_span(span: IntervalMonthDayNano, digits: i32) -> IntervalMonthDayNano {
    if is_infinite_span(span) {
        return span;
    }
    let micros = span.nanoseconds / 1000;
    let rounded = rounded_time(micros.saturating_abs(), digits) * micros.signum();
    IntervalMonthDayNano { nanoseconds: rounded.saturating_mul(1000), ..span }
}

/// Rounds time values to a column's declared precision, which is the low three bits of `digits`. The other bits are 0, or number an
/// interval's field range (such as DAY TO HOUR) from 1.
pub fn with_digits(array: ArrayRef, ty: SqlType, digits: u8) -> ArrayRef {
    use Field::{Day, Hour, Minute, Month, Second, Year};
    const LAST_FIELDS: [Field; 14] = [Second, Year, Month, Day, Hour, Minute, Second, Month, Hour, Minute, Second, Minute, Second, Second];
    fitted(array, ty, i32::from(digits & 7), LAST_FIELDS.get(usize::from(digits >> 3)).copied().unwrap_or(Second))
}

/// Applies PostgreSQL's type modifier to times, timestamps, intervals, or their arrays.
pub fn with_modifier(array: ArrayRef, modifier: i32) -> ArrayRef {
    const BITS: [(Field, i32); 6] =
        [(Field::Second, 28), (Field::Minute, 27), (Field::Hour, 26), (Field::Day, 19), (Field::Month, 17), (Field::Year, 18)];
    let Some(ty) = SqlType::of_arrow(array.data_type()).filter(|_| modifier >= 0) else { return array };
    let last = BITS.into_iter().find(|(_, bit)| modifier & (1 << bit) != 0).map_or(Field::Second, |(field, _)| field);
    fitted(array, ty, modifier & 0xFFFF, last)
}

/// Truncates an interval after its field `last`.
fn truncated(span: IntervalMonthDayNano, last: Field) -> IntervalMonthDayNano {
    const MINUTE_NANOS: i64 = 60_000_000_000;
    let whole = |unit: i64| IntervalMonthDayNano { nanoseconds: span.nanoseconds / unit * unit, ..span };
    match last {
        _ if is_infinite_span(span) => span,
        Field::Year => IntervalMonthDayNano::new(span.months / 12 * 12, 0, 0),
        Field::Month => IntervalMonthDayNano::new(span.months, 0, 0),
        Field::Day => IntervalMonthDayNano::new(span.months, span.days, 0),
        Field::Hour => whole(60 * MINUTE_NANOS),
        Field::Minute => whole(MINUTE_NANOS),
        Field::Second => span,
    }
}

fn fitted(array: ArrayRef, ty: SqlType, digits: i32, last: Field) -> ArrayRef {
    match ty {
        SqlType::Time => {
            Arc::new(array.as_primitive::<Time64MicrosecondType>().unary::<_, Time64MicrosecondType>(|v| rounded_time(v, digits)))
        }
        SqlType::Timestamp | SqlType::Timestamptz => {
            let moments = array.as_primitive::<TimestampMicrosecondType>();
            Arc::new(moments.unary::<_, TimestampMicrosecondType>(|v| rounded_moment(v, digits)).with_data_type(array.data_type().clone()))
        }
        SqlType::Interval => Arc::new(
            array
                .as_primitive::<IntervalMonthDayNanoType>()
                .unary::<_, IntervalMonthDayNanoType>(|v| rounded_span(truncated(v, last), digits)),
        ),
        SqlType::Timetz => {
            let mut out = FixedSizeBinaryBuilder::with_capacity(array.len(), TIMETZ_BYTES);
            for value in array.as_fixed_size_binary() {
                let rounded = value.map(ZonedTime::of_bytes).map(|at| ZonedTime { time: rounded_time(at.time, digits), ..at }.to_bytes());
                match rounded {
                    Some(bytes) => out.append_value(bytes).expect("times in zones have their width"),
                    None => out.append_null(),
                }
            }
            Arc::new(out.finish())
        }
        SqlType::Array(element) => {
            let Ok(arrays) =
                map_elements::<Infallible>(array.as_list(), &|elements| Ok(fitted(elements.clone(), element.ty(), digits, last)));
            arrays
        }
        _ => array,
    }
}

#[cfg(test)]
mod tests {
    use super::{rounded_moment, rounded_time};

    #[test]
    fn halves_go_away_from_where_counting_begins() {
        for (micros, digits, expected) in
            [(1_500_000, 0, 2_000_000), (1_234_567, 3, 1_235_000), (1_234_567, 6, 1_234_567), (i64::MAX, 2, i64::MAX)]
        {
            assert_eq!(rounded_time(micros, digits), expected);
        }
        let before = |micros: i64| super::FROM - micros;
        assert_eq!(rounded_moment(before(1_500_000), 0), before(2_000_000));
    }
}
