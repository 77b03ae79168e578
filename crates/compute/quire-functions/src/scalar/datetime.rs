//! Scalar forms for dates, timestamps and intervals.

use arrow::datatypes::IntervalMonthDayNano;
use quire_types::SqlType::{self, Date, Float8, Int4, Interval, Text, Time, Timestamp, Timestamptz};
use quire_values::datetime::Offsets;
use quire_values::interval::{negated, product, sum};
use quire_values::seconds::{rounded_moment, rounded_time};
use quire_values::{LazyTimeContext, RowValue};

use super::casts;
use super::form::{Comparison, FormCall, MakeForm, ScalarForm, binary, lenient, unary};
use crate::functions::base::session::now;
use crate::functions::datetime::calendar::{DAY, Unit, add_interval, add_interval_in, at_zone};
use crate::functions::datetime::date_arithmetic::moved;
use crate::functions::datetime::extract::{NamedUnit, of_day, truncate, truncate_in};
use crate::functions::datetime::timestamps::between;

/// The furthest date from 1970, in days (about 5,000 years), that single-row implementations of functions compute. The vectorized ones
/// handle infinities and the ends of the calendar.
const ORDINARY_DAYS_MAX: i64 = 2_000_000;

fn ordinary(micros: i64) -> Option<i64> {
    (-ORDINARY_DAYS_MAX * DAY..ORDINARY_DAYS_MAX * DAY).contains(&micros).then_some(micros)
}

/// Returns a timestamp, or a date's midnight, in microseconds since 1970; `None` for extreme values.
fn micros(value: &RowValue, ty: SqlType) -> Option<i64> {
    ordinary(if matches!(ty, Date) { value.as_int()?.checked_mul(DAY)? } else { value.as_int()? })
}

fn local(value: &RowValue, ty: SqlType, zone: &str) -> Option<i64> {
    let micros = micros(value, ty)?;
    if matches!(ty, Timestamptz) && zone != "UTC" { Offsets::of(zone).checked_local(micros) } else { Some(micros) }
}

fn converted(value: &RowValue, from: SqlType, to: SqlType, zone: &str) -> Option<RowValue> {
    let local = local(value, from, zone)?;
    Some(RowValue::Int(match to {
        Date => local.div_euclid(DAY),
        Time => local.rem_euclid(DAY),
        Timestamptz if zone != "UTC" => Offsets::of(zone).checked_utc(local)?,
        _ => local,
    }))
}

/// Returns the single-row implementation of a cast between two different date or time types.
pub(super) fn cast(from: SqlType, to: SqlType, time_context: LazyTimeContext<'_>) -> Option<ScalarForm> {
    let time_context = matches!((from, to), (Date | Timestamp | Timestamptz, Date | Time | Timestamp | Timestamptz)).then(time_context)?;
    unary(move |value| converted(value, from, to, time_context.zone()))
}

/// Wraps the single-row implementation of a cast to a time or timestamp so that the result is rounded to `digits` fractional digits.
pub(super) fn rounded(cast: ScalarForm, ty: SqlType, digits: u8) -> Option<ScalarForm> {
    let round: fn(i64, i32) -> i64 = match ty {
        Time => rounded_time,
        Timestamp | Timestamptz => rounded_moment,
        _ => return None,
    };
    unary(move |value| Some(RowValue::Int(round(cast.apply(&[value])?.as_int()?, digits.into()))))
}

pub(super) fn operator(name: &str, operands: &[SqlType], time_context: LazyTimeContext<'_>) -> Option<ScalarForm> {
    let is_back = name == "-";
    let span = move |value: &RowValue| -> Option<IntervalMonthDayNano> {
        if is_back { negated(value.as_interval()?) } else { value.as_interval() }
    };
    match (name, operands) {
        ("+" | "-", [Timestamptz, Interval]) => {
            let time_context = time_context();
            binary(move |at, by| add_interval_in(at.as_int()?, span(by)?, &mut Offsets::of(time_context.zone())).ok().map(RowValue::Int))
        }
        ("+" | "-", &[ty @ (Date | Timestamp), Interval]) => {
            binary(move |at, by| ordinary(add_interval(micros(at, ty)?, span(by)?)?).map(RowValue::Int))
        }
        ("+" | "-", [Interval, Interval]) => binary(move |a, b| sum(a.as_interval()?, span(b)?).map(RowValue::of_interval)),
        ("+" | "-", [Date, Int4]) => binary(move |day, count| {
            let count = count.as_int().map(|count| if is_back { -count } else { count });
            Some(RowValue::Int(moved(day.as_int()? as i32, count).ok()??.into()))
        }),
        ("-", [Date, Date]) => binary(|a, b| Some(RowValue::Int((micros(a, Date)? - micros(b, Date)?) / DAY))),
        ("-", [Timestamp, Timestamp] | [Timestamptz, Timestamptz]) => {
            binary(|a, b| between(a.as_int()?, b.as_int()?).ok()?.map(RowValue::of_interval))
        }
        ("*", [Interval, Float8]) => binary(|span, factor| product(span.as_interval()?, factor.as_float()?).map(RowValue::of_interval)),
        ("*", [Float8, Interval]) => binary(|factor, span| product(span.as_interval()?, factor.as_float()?).map(RowValue::of_interval)),
        (_, &[left @ (Date | Timestamp | Timestamptz), right @ (Date | Timestamp | Timestamptz)]) => {
            let (comparison, common) = (Comparison::named(name)?, if operands.contains(&Timestamptz) { Timestamptz } else { Timestamp });
            let (left, right) = (casts::cast(left, common, time_context)?, casts::cast(right, common, time_context)?);
            binary(move |a, b| comparison.test(&left.apply(&[a])?, &right.apply(&[b])?).map(RowValue::Bool))
        }
        _ => None,
    }
}

/// The date and time functions that have single-row implementations, by name.
pub(super) const FUNCTIONS: &[(&str, MakeForm)] = &[
    ("clock_timestamp", |_| lenient(|_| Some(RowValue::Int(now())))),
    ("timezone", timezone),
    ("date_trunc", date_trunc),
    ("extract", extract),
];

fn timezone(call: &FormCall<'_>) -> Option<ScalarForm> {
    let &[Text, from @ (Timestamp | Timestamptz)] = call.arguments else { return None };
    let to = if from == Timestamp { Timestamptz } else { Timestamp };
    binary(move |zone, at| converted(at, from, to, &at_zone(zone.as_str()?)))
}

fn date_trunc(call: &FormCall<'_>) -> Option<ScalarForm> {
    let &[Text, ty @ (Timestamp | Timestamptz)] = call.arguments else { return None };
    let time_context = (call.time_context)();
    binary(move |unit, at| truncated(unit.as_str()?, micros(at, ty)?, (ty == Timestamptz).then(|| time_context.zone())).map(RowValue::Int))
}

fn extract(call: &FormCall<'_>) -> Option<ScalarForm> {
    let &[Text, ty @ (Date | Timestamp | Timestamptz)] = call.arguments else { return None };
    let time_context = (call.time_context)();
    binary(move |unit, at| extracted(Unit::parse(unit.as_str()?)?, at, ty, time_context.zone()))
}

fn truncated(unit: &str, micros: i64, zone: Option<&str>) -> Option<i64> {
    let named = NamedUnit { unit: Unit::parse(unit)?, text: unit };
    match zone {
        Some(zone) => truncate_in(named, micros, &mut Offsets::of(zone)).ok(),
        None => truncate(named, micros, "timestamp").ok(),
    }
}

fn extracted(unit: Unit, at: &RowValue, ty: SqlType, zone: &str) -> Option<RowValue> {
    const SECOND_DIGITS: i8 = 6;
    match unit {
        Unit::Epoch if ty != Date => Some(RowValue::Decimal(micros(at, ty)?.into(), SECOND_DIGITS)),
        Unit::Epoch | Unit::Julian => None,
        _ => Some(RowValue::Decimal(of_day(unit, local(at, ty, zone)?.div_euclid(DAY))?.into(), 0)),
    }
}
