//! Intervals: parsing, normalizing and arithmetic.

use arrow::datatypes::IntervalMonthDayNano;

use crate::TimeContext;
use crate::style::{IntervalForm, Style};

mod fields;
mod read;

pub use fields::{Field, Fields, interval_within};
pub use quire_types::interval::{comparison_key, infinity, is_infinite_span};
pub(crate) use read::parse_interval;

const SECOND: i128 = 1_000_000;
const DAY: i128 = 86_400 * SECOND;
/// The length of a month in interval comparisons and fractions, as in PostgreSQL.
const DAYS_PER_MONTH: i128 = 30;

/// Whether the meaning of an interval literal depends on the setting `intervalstyle`.
pub(crate) fn depends_on_style(text: &str) -> bool {
    let read = |intervals| parse_interval(text, None, &TimeContext::unknown().styled(Style { intervals, ..Style::default() })).ok();
    super::trimmed(text).starts_with('-') && read(IntervalForm::Postgres) != read(IntervalForm::SqlStandard)
}

/// Normalizes an interval to the equal interval with the most months, and then the most days.
#[inline]
pub fn justified(value: IntervalMonthDayNano) -> IntervalMonthDayNano {
    if is_infinite_span(value) {
        return value;
    }
    let whole = |micros: i128, unit: i128| (micros / unit).clamp(i32::MIN.into(), i32::MAX.into());
    let (micros, month) = (comparison_key(value), DAYS_PER_MONTH * DAY);
    let months = whole(micros, month);
    let days = whole(micros - months * month, DAY);
    // The remainder is less than a day, or less than the interval's own time part, so it fits.
    IntervalMonthDayNano::new(months as i32, days as i32, ((micros - months * month - days * DAY) * 1000) as i64)
}

/// Negates an interval. Returns `None` if the result is out of range.
#[inline]
pub fn negated(value: IntervalMonthDayNano) -> Option<IntervalMonthDayNano> {
    if is_infinite_span(value) { Some(infinity(value.months < 0)) } else { value.checked_neg() }
}

/// Adds two intervals. Returns `None` if the result is out of range, or if they are opposite infinities.
#[inline]
pub fn sum(left: IntervalMonthDayNano, right: IntervalMonthDayNano) -> Option<IntervalMonthDayNano> {
    match (is_infinite_span(left), is_infinite_span(right)) {
        (false, false) => left.checked_add(right),
        (true, true) => (left == right).then_some(left),
        (true, false) => Some(left),
        (false, true) => Some(right),
    }
}

/// Subtracts an interval from another. Returns `None` if the result is out of range, or if they are the same infinity.
#[inline]
pub fn difference(left: IntervalMonthDayNano, right: IntervalMonthDayNano) -> Option<IntervalMonthDayNano> {
    match (is_infinite_span(left), is_infinite_span(right)) {
        (false, false) => left.checked_sub(right),
        (true, false) => Some(left),
        (_, true) => sum(left, negated(right)?),
    }
}

/// Multiplies an interval. Returns `None` if the result is out of range, or undefined like the product of zero and infinity.
pub fn product(value: IntervalMonthDayNano, factor: f64) -> Option<IntervalMonthDayNano> {
    if is_infinite_span(value) || factor.is_infinite() {
        let sign = comparison_key(value).signum() as f64 * factor;
        return (sign.abs() > 0.0).then(|| infinity(sign > 0.0));
    }
    scale(value, |part| part * factor)
}

/// Divides an interval by a number other than zero. Returns `None` if the result is out of range, or undefined.
pub fn quotient(value: IntervalMonthDayNano, divisor: f64) -> Option<IntervalMonthDayNano> {
    if is_infinite_span(value) {
        return divisor.is_finite().then(|| infinity((value.months > 0) == (divisor > 0.0)));
    }
    scale(value, |part| part / divisor)
}

/// Applies a multiplication or division to each part of a finite interval. Returns `None` if the result is out of range.
fn scale(value: IntervalMonthDayNano, scaled: impl Fn(f64) -> f64) -> Option<IntervalMonthDayNano> {
    of_scaled_parts(scaled(f64::from(value.months)), scaled(f64::from(value.days)), scaled((value.nanoseconds / 1000) as f64))
}

/// Builds an interval from fractional parts. Fractions of months become days and fractions of days become time, as in PostgreSQL's
/// `interval_mul` and `interval_div`.
pub fn of_scaled_parts(months: f64, days: f64, micros: f64) -> Option<IntervalMonthDayNano> {
    const DAY_SECONDS: f64 = 86_400.0;
    let whole = |v: f64| (-2_147_483_648.0..2_147_483_648.0).contains(&v).then(|| v.trunc() as i32);
    // Rounding removes float errors from values that should be whole.
    let settled = |v: f64| (v * 1e6).round_ties_even() / 1e6;
    let (whole_months, whole_days) = (whole(months)?, whole(days)?);
    let month_days = settled((months - f64::from(whole_months)) * 30.0);
    let spilled = whole(month_days)?;
    let seconds = settled((days - f64::from(whole_days) + month_days - f64::from(spilled)) * DAY_SECONDS);
    let carried = whole(seconds / DAY_SECONDS)?;
    let micros = micros + (seconds - f64::from(carried) * DAY_SECONDS) * 1e6;
    let micros = micros.round_ties_even();
    if !micros.is_finite() || micros.abs() > 9.2e15 {
        return None;
    }
    let total_days = whole_days.checked_add(spilled)?.checked_add(carried)?;
    Some(IntervalMonthDayNano::new(whole_months, total_days, micros as i64 * 1000))
}
