//! The infinite intervals, and the order of all intervals.

use arrow::datatypes::IntervalMonthDayNano;

const DAY_MICROS: i128 = 86_400_000_000;
/// The nanoseconds of an infinite interval. No finite interval has them: it has whole microseconds, or an end of the range after rounding.
const INFINITE_NANOS: i64 = i64::MAX - 1;

/// The interval `infinity`.
pub const INFINITY: IntervalMonthDayNano = IntervalMonthDayNano::new(i32::MAX, i32::MAX, INFINITE_NANOS);
/// The interval `-infinity`.
pub const NEGATIVE_INFINITY: IntervalMonthDayNano = IntervalMonthDayNano::new(i32::MIN, i32::MIN, -INFINITE_NANOS);

/// Returns the infinite interval with the given sign.
pub fn infinity(is_positive: bool) -> IntervalMonthDayNano {
    if is_positive { INFINITY } else { NEGATIVE_INFINITY }
}

/// Whether an interval is `infinity` or `-infinity`. The sign of its months then says which.
#[inline]
pub fn is_infinite_span(span: IntervalMonthDayNano) -> bool {
    span == INFINITY || span == NEGATIVE_INFINITY
}

/// Returns the length by which intervals are compared: microseconds, with months of 30 days and days of 24 hours. An infinite interval is
/// one microsecond longer than the longest finite one.
#[inline]
pub fn comparison_key(span: IntervalMonthDayNano) -> i128 {
    let beyond = if is_infinite_span(span) { span.nanoseconds.signum() } else { 0 };
    (i128::from(span.months) * 30 + i128::from(span.days)) * DAY_MICROS + i128::from(span.nanoseconds / 1000 + beyond)
}
