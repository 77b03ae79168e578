//! The date and time values that a JSON path parses from strings.

use std::cmp::Ordering;

use quire_error::SqlError;
use quire_types::SqlType;
use quire_values::datetime::{days_from_civil, local_to_utc, write_date, write_time};
use quire_values::json::MomentType;
use quire_values::{Style, TimeContext};

use crate::functions::datetime::calendar::{DAY, SECOND, days_in_month, to_local, to_utc};
use crate::functions::datetime::to_char::read_moment;

/// A date or time value in a JSON path: local microseconds since 1970 or midnight, with the offset in seconds east of UTC for zoned types.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Moment {
    Date(i64),
    Time(i64),
    Timetz(i64, i64),
    Timestamp(i64),
    Timestamptz(i64, i64),
}

use Moment::{Date, Time, Timestamp, Timestamptz, Timetz};
use quire_error::sqlstate;

/// The most fractional digits of a second that a time has.
const FRACTION_DIGITS: u32 = 6;

impl Moment {
    /// Parses a date or time in the ISO 8601 forms that PostgreSQL tries: a date, a time, or both joined by a blank or `T`, with an
    /// optional offset after a time.
    pub(super) fn read(text: &str) -> Option<Moment> {
        let (date, time) = match text.split_once([' ', 'T']) {
            Some((date, time)) if date.contains('-') && !date.contains(':') => (Some(date), Some(time)),
            _ if text.contains(':') => (None, Some(text)),
            _ => (Some(text), None),
        };
        let date = match date {
            Some(date) => Some(read_date(date)?),
            None => None,
        };
        let time = match time {
            Some(time) => Some(read_time(time)?),
            None => None,
        };
        Some(match (date, time) {
            (Some(date), None) => Date(date),
            (None, Some((time, None))) => Time(time),
            (None, Some((time, Some(east)))) => Timetz(time, east),
            (Some(date), Some((time, None))) => Timestamp(date.checked_add(time)?),
            (Some(date), Some((time, Some(east)))) => Timestamptz(date.checked_add(time)?, east),
            (None, None) => return None,
        })
    }

    /// Parses a date or time by a pattern, whose fields determine the value's type.
    pub(super) fn read_by(text: &str, pattern: &str) -> Result<Moment, SqlError> {
        let upper = pattern.to_uppercase();
        let has = |fields: &[&str]| fields.iter().any(|field| upper.contains(field));
        let (micros, east) = read_moment(text, pattern)?;
        let midnight = micros.div_euclid(DAY) * DAY;
        let is_date = has(&["Y", "MM", "MON", "DD", "J", "Q", "WW", "CC"]);
        let is_time = has(&["HH", "MI", "SS", "MS", "US", "AM", "PM", "FF"]);
        Ok(match (is_date, is_time, east.filter(|_| has(&["TZ", "OF"]))) {
            (true, false, _) => Date(midnight),
            (false, _, None) => Time(micros - midnight),
            (false, _, Some(east)) => Timetz(micros - midnight, east),
            (true, true, None) => Timestamp(micros),
            (true, true, Some(east)) => Timestamptz(micros, east),
        })
    }

    /// Converts the value to another date or time type; `None` if it lacks a part of that type. Fails if that needs the session's time
    /// zone and `uses_zone` is false.
    pub(super) fn converted(self, to: MomentType, uses_zone: bool, time_context: &TimeContext<'_>) -> Result<Option<Moment>, SqlError> {
        let zone = time_context.zone();
        let needs_zone = |from: &str, to: &str| require_zone(uses_zone, from, to);
        let in_session = |micros: i64, east: i64| to_local(micros.saturating_sub(east * SECOND), zone);
        let east_at = |local: i64| to_utc(local, zone).map(|utc| (local - utc) / SECOND);
        let midnight = |micros: i64| micros - micros.rem_euclid(DAY);
        Ok(Some(match (to, self) {
            (MomentType::Date, Date(micros) | Timestamp(micros)) => Date(midnight(micros)),
            (MomentType::Date, Timestamptz(micros, east)) => {
                needs_zone("timestamptz", "date")?;
                Date(midnight(in_session(micros, east)?))
            }
            (MomentType::Time, Time(micros) | Timestamp(micros)) => Time(micros.rem_euclid(DAY)),
            (MomentType::Time, Timetz(micros, _)) => needs_zone("timetz", "time").map(|()| Time(micros))?,
            (MomentType::Time, Timestamptz(micros, east)) => {
                needs_zone("timestamptz", "time")?;
                Time(in_session(micros, east)?.rem_euclid(DAY))
            }
            (MomentType::Timetz, Time(micros)) => {
                needs_zone("time", "timetz")?;
                Timetz(micros, east_at(time_context.today() * DAY + micros)?)
            }
            (MomentType::Timetz, Timestamptz(micros, east)) => {
                let local = in_session(micros, east)?;
                Timetz(local.rem_euclid(DAY), east + (local - micros) / SECOND)
            }
            (MomentType::Timestamp, Date(micros) | Timestamp(micros)) => Timestamp(micros),
            (MomentType::Timestamp, Timestamptz(micros, east)) => {
                needs_zone("timestamptz", "timestamp")?;
                Timestamp(in_session(micros, east)?)
            }
            (MomentType::Timestamptz, Date(micros) | Timestamp(micros)) => {
                needs_zone(if matches!(self, Date(_)) { "date" } else { "timestamp" }, "timestamptz")?;
                Timestamptz(micros, east_at(micros)?)
            }
            (MomentType::Timetz, Timetz(..)) | (MomentType::Timestamptz, Timestamptz(..)) => self,
            _ => return Ok(None),
        }))
    }

    /// Rounds the seconds to a number of fractional digits.
    pub(super) fn rounded(mut self, digits: u32) -> Moment {
        let step = SECOND / 10i64.pow(digits.min(FRACTION_DIGITS));
        let (Date(micros) | Time(micros) | Timetz(micros, _) | Timestamp(micros) | Timestamptz(micros, _)) = &mut self;
        *micros = micros.saturating_add(step / 2).div_euclid(step) * step;
        self
    }

    pub(super) fn sql_type(self) -> SqlType {
        match self {
            Date(_) => SqlType::Date,
            Time(_) => SqlType::Time,
            Timetz(..) => SqlType::Timetz,
            Timestamp(_) => SqlType::Timestamp,
            Timestamptz(..) => SqlType::Timestamptz,
        }
    }

    pub(super) fn type_name(self) -> &'static str {
        match self {
            Date(_) => "date",
            Time(_) => "time without time zone",
            Timetz(..) => "time with time zone",
            Timestamp(_) => "timestamp without time zone",
            Timestamptz(..) => "timestamp with time zone",
        }
    }

    /// Formats the date or time in ISO 8601, as JSON output has it.
    pub(super) fn shown(self) -> String {
        let mut out = vec![];
        let date = |micros: i64, out: &mut Vec<u8>| write_date(micros.div_euclid(DAY) as i32, Style::default(), out);
        match self {
            Date(micros) => date(micros, &mut out),
            Time(micros) | Timetz(micros, _) => write_time(micros, &mut out),
            Timestamp(micros) | Timestamptz(micros, _) => {
                date(micros, &mut out);
                out.push(b'T');
                write_time(micros.rem_euclid(DAY), &mut out);
            }
        }
        let mut text = String::from_utf8_lossy(&out).into_owned();
        if let Timetz(_, east) | Timestamptz(_, east) = self {
            let minutes = east.abs() / 60;
            text.push_str(&format!("{}{:02}:{:02}", if east < 0 { '-' } else { '+' }, minutes / 60, minutes % 60));
        }
        text
    }

    /// Compares two date or time values; `None` if their types are not comparable. Fails if that needs the session's time zone and
    /// `uses_zone` is false.
    pub(super) fn compare(self, other: Moment, uses_zone: bool, time_context: &TimeContext<'_>) -> Result<Option<Ordering>, SqlError> {
        let zoned = |micros: i64, from: &str, to: &str| {
            require_zone(uses_zone, from, to).map(|()| local_to_utc(micros, time_context.zone()).unwrap_or(micros))
        };
        let utc = |micros: i64, east: i64| micros - east * SECOND;
        Ok(match (self, other) {
            (Date(one) | Timestamp(one), Date(other) | Timestamp(other)) | (Time(one), Time(other)) => Some(one.cmp(&other)),
            (Timestamptz(one, east), Timestamptz(other, east_of_other)) => Some(utc(one, east).cmp(&utc(other, east_of_other))),
            (Timetz(one, east), Timetz(other, east_of_other)) => {
                Some(utc(one, east).cmp(&utc(other, east_of_other)).then(east_of_other.cmp(&east)))
            }
            (Date(one), Timestamptz(other, east)) => Some(zoned(one, "date", "timestamptz")?.cmp(&utc(other, east))),
            (Timestamp(one), Timestamptz(other, east)) => Some(zoned(one, "timestamp", "timestamptz")?.cmp(&utc(other, east))),
            (Time(one), Timetz(other, east)) => Some(zoned(one, "time", "timetz")?.cmp(&utc(other, east))),
            (Timestamptz(..), Date(_) | Timestamp(_)) | (Timetz(..), Time(_)) => {
                other.compare(self, uses_zone, time_context)?.map(Ordering::reverse)
            }
            _ => None,
        })
    }
}

fn require_zone(uses_zone: bool, from: &str, to: &str) -> Result<(), SqlError> {
    if uses_zone {
        return Ok(());
    }
    let message = format!("cannot convert value from {from} to {to} without time zone usage");
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Use *_tz() function for time zone support."))
}

fn number(text: &str, digits: std::ops::RangeInclusive<usize>) -> Option<i64> {
    (digits.contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit())).then(|| text.parse().ok())?
}

fn read_date(text: &str) -> Option<i64> {
    let mut parts = text.split('-');
    let (year, month, day) = (number(parts.next()?, 1..=6)?, number(parts.next()?, 1..=2)?, number(parts.next()?, 1..=2)?);
    let is_day = (1..=12).contains(&month) && (1..=days_in_month(year, month)).contains(&day);
    (is_day && parts.next().is_none()).then(|| days_from_civil(year, month as u32, day as u32).checked_mul(DAY))?
}

fn read_time(text: &str) -> Option<(i64, Option<i64>)> {
    let (clock, zone) = match text.find(['+', '-']) {
        Some(sign) => (text[..sign].trim_end(), Some(&text[sign..])),
        None => text.strip_suffix(['Z', 'z']).map_or((text, None), |clock| (clock.trim_end(), Some("+0"))),
    };
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let micros = number(fraction, 1..=FRACTION_DIGITS as usize)? * 10i64.pow(FRACTION_DIGITS - fraction.len() as u32);
    let mut parts = clock.split(':');
    let (hour, minute, second) = (number(parts.next()?, 1..=2)?, number(parts.next()?, 1..=2)?, number(parts.next()?, 1..=2)?);
    if hour > 23 || minute > 59 || second > 59 || parts.next().is_some() {
        return None;
    }
    let east = match zone {
        Some(zone) => {
            let (hours, minutes) = zone[1..].split_once(':').unwrap_or((&zone[1..], "0"));
            let east = number(hours, 1..=2)? * 3600 + number(minutes, 1..=2)? * 60;
            Some(if zone.starts_with('-') { -east } else { east })
        }
        None => None,
    };
    Some(((hour * 3600 + minute * 60 + second) * SECOND + micros, east))
}
