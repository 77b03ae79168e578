//! Calendar arithmetic shared by the date and time functions: the fields of a timestamp, unit names, and adding intervals.

use arrow::datatypes::IntervalMonthDayNano;
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::datetime::{Offsets, Zone, civil_from_days, days_from_civil, local_to_utc, unknown_zone, utc_to_local};
use quire_values::interval::is_infinite_span;

pub(crate) const SECOND: i64 = 1_000_000;
pub(crate) const HOUR: i64 = 3600 * SECOND;
pub(crate) const DAY: i64 = 24 * HOUR;
/// The Julian day of 1970-01-01.
pub(crate) const JULIAN_EPOCH: i64 = 2_440_588;

/// A unit of time, as EXTRACT and date_trunc name them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Unit {
    Microseconds,
    Milliseconds,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Decade,
    Century,
    Millennium,
    Dow,
    Isodow,
    Doy,
    Isoyear,
    Julian,
    Epoch,
    Timezone,
    TimezoneHour,
    TimezoneMinute,
}

impl Unit {
    pub(crate) fn parse(text: &str) -> Option<Unit> {
        Some(match text.trim().to_ascii_lowercase().as_str() {
            "microseconds" | "microsecond" | "us" | "usec" | "usecs" | "useconds" | "usecond" | "microsecon" => Unit::Microseconds,
            "milliseconds" | "millisecond" | "ms" | "msec" | "msecs" | "mseconds" | "msecond" => Unit::Milliseconds,
            "second" | "seconds" | "s" | "sec" | "secs" => Unit::Second,
            "minute" | "minutes" | "m" | "min" | "mins" => Unit::Minute,
            "hour" | "hours" | "h" | "hr" | "hrs" => Unit::Hour,
            "day" | "days" | "d" => Unit::Day,
            "week" | "weeks" | "w" => Unit::Week,
            "month" | "months" | "mon" | "mons" => Unit::Month,
            "quarter" | "qtr" => Unit::Quarter,
            "year" | "years" | "y" | "yr" | "yrs" => Unit::Year,
            "decade" | "decades" | "dec" | "decs" => Unit::Decade,
            "century" | "centuries" | "c" | "cent" => Unit::Century,
            "millennium" | "millennia" | "mil" | "mils" => Unit::Millennium,
            "dow" => Unit::Dow,
            "isodow" => Unit::Isodow,
            "doy" => Unit::Doy,
            "isoyear" => Unit::Isoyear,
            "julian" | "jd" | "j" => Unit::Julian,
            "epoch" => Unit::Epoch,
            "timezone" => Unit::Timezone,
            "timezone_hour" | "timezone_h" => Unit::TimezoneHour,
            "timezone_minute" | "timezone_m" => Unit::TimezoneMinute,
            _ => return None,
        })
    }

    /// Parses the name of a time unit. Fails with 22023 for an unknown unit; `ty` is the type name for the message.
    pub(crate) fn named(text: &str, ty: &str) -> Result<Unit, SqlError> {
        Unit::parse(text).ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unit \"{}\" not recognized for type {ty}", text.to_lowercase()))
        })
    }
}

/// Returns the error 0A000 for a time unit that the type `ty` does not support.
pub(crate) fn unit_not_supported(text: &str, ty: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("unit \"{}\" not supported for type {ty}", text.to_lowercase()))
}

/// A local timestamp split into year, month, day and time of day.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Civil {
    pub(crate) year: i64,
    pub(crate) month: i64,
    pub(crate) day: i64,
    /// Microseconds since midnight.
    pub(crate) time: i64,
}

impl Civil {
    pub(crate) fn of(micros: i64) -> Civil {
        Civil { time: micros.rem_euclid(DAY), ..Civil::of_day(micros.div_euclid(DAY)) }
    }

    /// Splits a number of days since 1970 into a calendar date. Works for dates beyond the range of timestamps.
    #[inline]
    pub(crate) fn of_day(days: i64) -> Civil {
        let (year, month, day) = civil_from_days(days);
        Civil { year, month: month.into(), day: day.into(), time: 0 }
    }

    #[inline]
    pub(crate) fn days(self) -> i64 {
        days_from_civil(self.year, self.month as u32, self.day as u32)
    }

    /// Returns the local timestamp in microseconds since 1970; `None` beyond the range of timestamps.
    pub(crate) fn micros(self) -> Option<i64> {
        self.days().checked_mul(DAY)?.checked_add(self.time)
    }

    /// Returns the day of the week, with 0 for Sunday.
    pub(crate) fn day_of_week(self) -> i64 {
        day_of_week(self.days())
    }

    pub(crate) fn day_of_year(self) -> i64 {
        self.days() - days_from_civil(self.year, 1, 1) + 1
    }

    /// Returns the ISO 8601 year and week number.
    pub(crate) fn iso_week(self) -> (i64, i64) {
        // A week belongs to the year of its Thursday.
        let thursday = self.days() - (self.day_of_week() + 6) % 7 + 3;
        let (year, _, _) = civil_from_days(thursday);
        (year, (thursday - days_from_civil(year, 1, 1)) / 7 + 1)
    }
}

/// The weekday of a day since 1970: 0 for Sunday.
#[inline]
pub(crate) fn day_of_week(days: i64) -> i64 {
    (days + 4).rem_euclid(7)
}

pub(crate) fn days_in_month(year: i64, month: i64) -> i64 {
    let (next_year, next) = if month == 12 { (year + 1, 1) } else { (year, month + 1) };
    days_from_civil(next_year, next as u32, 1) - days_from_civil(year, month as u32, 1)
}

#[inline]
pub(crate) fn is_infinite(micros: i64) -> bool {
    micros == i64::MAX || micros == i64::MIN
}

#[inline]
pub(crate) fn is_infinite_date(days: i32) -> bool {
    days == i32::MAX || days == i32::MIN
}

/// Returns the error 22008 for a date, time or interval that is out of range.
pub(crate) fn out_of_range(ty: SqlType) -> SqlError {
    let name = if matches!(ty, SqlType::Timestamp | SqlType::Timestamptz) { "timestamp".to_string() } else { ty.name() };
    SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("{name} out of range"))
}

/// Normalizes a time zone as written in AT TIME ZONE for the conversion functions. A bare offset counts west of Greenwich, as in POSIX.
pub(crate) fn at_zone(zone: &str) -> String {
    let zone = zone.trim();
    if let Some(name) = Zone::abbreviated(zone).and_then(Zone::name) {
        return name;
    }
    match (zone.strip_prefix('+'), zone.strip_prefix('-')) {
        (Some(digits), _) => format!("-{digits}"),
        (_, Some(digits)) => format!("+{digits}"),
        _ if zone.starts_with(|c: char| c.is_ascii_digit()) => format!("-{zone}"),
        _ => zone.to_string(),
    }
}

/// Converts a UTC timestamp to local time in `zone`, in microseconds.
pub(crate) fn to_local(micros: i64, zone: &str) -> Result<i64, SqlError> {
    utc_to_local(micros, zone).ok_or_else(|| unknown_zone(zone))
}

/// Converts a local time in `zone` to a UTC timestamp, in microseconds.
pub(crate) fn to_utc(micros: i64, zone: &str) -> Result<i64, SqlError> {
    local_to_utc(micros, zone).ok_or_else(|| unknown_zone(zone))
}

/// Adds an interval to a local timestamp: first the months, clamping the day to the month's end, then the days, then the time. Returns
/// `None` on overflow, and for opposite infinities.
pub(crate) fn add_interval(micros: i64, span: IntervalMonthDayNano) -> Option<i64> {
    if is_infinite_span(span) {
        let end = if span.months > 0 { i64::MAX } else { i64::MIN };
        return (micros == end || !is_infinite(micros)).then_some(end);
    }
    if is_infinite(micros) {
        return Some(micros);
    }
    let mut day = micros.div_euclid(DAY);
    if span.months != 0 {
        let mut civil = Civil::of_day(day);
        let months = civil.year.checked_mul(12)?.checked_add(civil.month - 1)?.checked_add(span.months.into())?;
        (civil.year, civil.month) = (months.div_euclid(12), months.rem_euclid(12) + 1);
        civil.day = civil.day.min(days_in_month(civil.year, civil.month));
        day = civil.days();
    }
    day.checked_add(span.days.into())?.checked_mul(DAY)?.checked_add(micros.rem_euclid(DAY))?.checked_add(span.nanoseconds / 1000)
}

/// Returns the microseconds by which an interval moves a time of day: forward, or backward if `is_back`. Months and days do not count.
pub(crate) fn clock_shift(span: IntervalMonthDayNano, is_back: bool) -> Result<i64, SqlError> {
    if is_infinite_span(span) {
        let message = if is_back { "cannot subtract infinite interval from time" } else { "cannot add infinite interval to time" };
        return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, message));
    }
    Ok(span.nanoseconds / if is_back { -1000 } else { 1000 })
}

/// Adds an interval to a UTC timestamp. Months and days are added in the local time of `zone`.
#[inline]
pub(crate) fn add_interval_in(micros: i64, span: IntervalMonthDayNano, zone: &mut Offsets) -> Result<i64, SqlError> {
    let range = || out_of_range(SqlType::Timestamptz);
    if is_infinite_span(span) {
        return add_interval(micros, span).ok_or_else(range);
    }
    let mut moment = micros;
    // As in PostgreSQL, the months lead to a moment of their own: a local time that a change of the clocks skips moves on by that change.
    for step in [IntervalMonthDayNano::new(span.months, 0, 0), IntervalMonthDayNano::new(0, span.days, 0)] {
        if step != IntervalMonthDayNano::ZERO {
            let local = add_interval(zone.local(moment)?, step).ok_or_else(range)?;
            moment = zone.utc(local)?;
        }
    }
    if is_infinite(moment) { Ok(moment) } else { moment.checked_add(span.nanoseconds / 1000).ok_or_else(range) }
}
