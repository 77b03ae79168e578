//! Parses and formats dates and times. Years before 1 and after 9999 have four or more digits, as in ISO 8601.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quire_error::sqlstate;
use quire_types::{Catalog, SqlType};

use crate::style::{DateOrder, Style};
use crate::{ObjectNames, ValueError};

mod fields;
mod offsets;
mod parts;
mod posix_zones;
mod read;
mod words;
mod write;
mod zones;

pub use offsets::{Offsets, unknown_zone};
use read::{Moment, ParsedDateTime};
pub(crate) use write::write_fraction;
pub use write::{write_date, write_time, write_timestamp, write_timestamp_in};
pub use zones::is_posix_zone;
pub(crate) use zones::write_offset;
pub use zones::{Zone, abbreviation_at, local_to_utc, utc_to_local};

pub(crate) const MICROS: i64 = 1_000_000;
/// The microseconds in a day of 24 hours.
pub const DAY_MICROS: i64 = 86_400 * MICROS;
/// The stored value of the date `infinity`, which sorts after all other dates.
const DATE_INFINITY: i32 = i32::MAX;
const DATE_MINUS_INFINITY: i32 = i32::MIN;
/// The earliest valid date, 4714-11-24 BC (Julian day 0), in days since 1970.
const FIRST_DAY: i64 = -2_440_588;
/// The day after the last valid date, 5874898-01-01, in days since 1970.
const DAYS_END: i64 = 2_145_042_906;

/// The session state that parsing and formatting of values depend on: time zone, current time, catalog, and format settings such as
/// `datestyle`.
#[derive(Clone, Debug)]
pub struct TimeContext<'a> {
    zone: Cow<'a, str>,
    /// The current time, in microseconds since 1970.
    now: i64,
    style: Style,
    /// The session's catalog, for user-defined types. `None` outside a session.
    catalog: Option<Arc<Catalog>>,
    /// The resolver between OIDs and object names. `None` outside a session.
    objects: Option<Arc<dyn ObjectNames>>,
    /// Whether the text being parsed is a stored form that Quire wrote, and not user input.
    is_stored_form: bool,
    /// A counter of the reads of the current time and of object names, which make a parsed or formatted value unfit for caching.
    asked: Option<&'a AtomicU64>,
}

impl<'a> TimeContext<'a> {
    /// Creates a context with a time zone, the current time and the default style.
    pub fn new(zone: impl Into<Cow<'a, str>>, now: i64) -> TimeContext<'a> {
        TimeContext { zone: zone.into(), now, style: Style::default(), catalog: None, objects: None, is_stored_form: false, asked: None }
    }

    /// Returns the context with a session's settings for text formats, such as `datestyle` and `intervalstyle`.
    pub fn styled(self, style: Style) -> TimeContext<'a> {
        TimeContext { style, ..self }
    }

    /// Returns the context with a catalog for user-defined types.
    pub fn with_types_of(self, catalog: Arc<Catalog>) -> TimeContext<'a> {
        TimeContext { catalog: Some(catalog), ..self }
    }

    /// Returns the context with a session's resolver of object names.
    pub fn with_names_of(self, objects: Option<Arc<dyn ObjectNames>>) -> TimeContext<'a> {
        TimeContext { objects, ..self }
    }

    /// Returns the resolver between oids and object names. Names change with the catalog and the search path, so the call marks the value
    /// being parsed or formatted as unfit for caching.
    pub fn objects(&self) -> Option<&dyn ObjectNames> {
        self.count_asking();
        self.objects.as_deref()
    }

    /// Returns the catalog with the user-defined types, or `None` outside a session.
    #[inline]
    pub fn catalog(&self) -> Option<&Catalog> {
        self.catalog.as_deref()
    }

    /// Returns the parsing and formatting settings for the stored text of values inside composites and arrays: UTC and the default style.
    pub fn for_stored_form(self) -> TimeContext<'a> {
        TimeContext { zone: "UTC".into(), style: Style::default(), is_stored_form: true, ..self }
    }

    pub(crate) fn is_stored_form(&self) -> bool {
        self.is_stored_form
    }

    /// Returns a context that increments `asked` whenever a result depends on the current time or on object names.
    pub fn counting(self, asked: &'a AtomicU64) -> TimeContext<'a> {
        TimeContext { asked: Some(asked), ..self }
    }

    /// Returns a context without a session: UTC, the time 1970-01-01 and the default style. It suits text that does not depend on settings.
    pub fn unknown() -> TimeContext<'static> {
        TimeContext::new("UTC", 0)
    }

    /// Returns the name of the session's time zone.
    #[inline]
    pub fn zone(&self) -> &str {
        &self.zone
    }

    /// Returns the session's settings for the text formats of values, such as `datestyle` and `extra_float_digits`.
    #[inline]
    pub fn style(&self) -> Style {
        self.style
    }

    fn count_asking(&self) {
        if let Some(asked) = self.asked {
            asked.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn now(&self) -> i64 {
        self.count_asking();
        self.now
    }

    /// Returns the current local time in the session's zone, in microseconds since 1970.
    fn local_now(&self) -> i64 {
        let now = self.now();
        utc_to_local(now, &self.zone).unwrap_or(now)
    }

    /// Returns the current local date, in days since 1970-01-01.
    pub fn today(&self) -> i64 {
        self.local_now().div_euclid(DAY_MICROS)
    }
}

/// Whether a date, time or interval literal depends on the current time (`today`), on `datestyle` (`1/2/2025`), or on `intervalstyle` (`-1
/// 2:03`). Dependence on the time zone is not considered.
pub fn is_relative(text: &str) -> bool {
    // An ISO date never depends on the session. Callers also pass texts that are not dates at all.
    if iso_date(text.as_bytes()).is_ok_and(|date| date.is_some()) || !text.contains(|c: char| c.is_ascii_alphanumeric()) {
        return false;
    }
    let asked = AtomicU64::new(0);
    let [one, other, third] = [DateOrder::Mdy, DateOrder::Dmy, DateOrder::Ymd].map(|order| {
        let time_context = TimeContext::unknown().styled(Style { order, ..Style::default() }).counting(&asked);
        read::read_moment(text, &time_context).ok()
    });
    asked.load(Ordering::Relaxed) > 0 || one != other || other != third || super::interval::depends_on_style(text)
}

/// Converts a calendar date to days since 1970-01-01 (Howard Hinnant, "chrono-Compatible Low-Level Date Algorithms").
#[inline]
pub fn days_from_civil(year: i64, month: u32, day: u32) -> i64 {
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let year_of_era = year.rem_euclid(400);
    let shifted = i64::from((month + 9) % 12);
    let day_of_year = (153 * shifted + 2) / 5 + i64::from(day) - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    era * 146_097 + day_of_era - 719_468
}

/// Converts days since 1970-01-01 to (year, month, day).
#[inline]
pub fn civil_from_days(days: i64) -> (i64, u32, u32) {
    let days = days + 719_468;
    let era = days.div_euclid(146_097);
    // Counted in quarters of a day, all centuries of an era are equally long, and so are all years of a century.
    let in_era = 4 * (days - era * 146_097) as u32 + 3;
    let in_century = (in_era % 146_097) | 3;
    let (year_of_era, day_of_year) = (in_era / 146_097 * 100 + in_century / 1461, in_century % 1461 / 4);
    let shifted = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    (i64::from(year_of_era) + era * 400 + i64::from(month <= 2), month, day)
}

pub(crate) fn days_in_month(year: i64, month: u32) -> u32 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// The reason why a text is not a valid date or time.
#[derive(Debug, PartialEq)]
enum DateTimeError {
    Format,
    /// A date or time field is out of range.
    Field,
    /// The month or the day is out of range, perhaps because the two are swapped.
    MonthOrDay,
    /// The offset from UTC is out of range.
    Offset,
    /// The named time zone does not exist.
    Zone(String),
}

impl DateTimeError {
    fn of(self, ty: SqlType, text: &str) -> ValueError {
        match self {
            DateTimeError::Format => ValueError::invalid(ty, text),
            DateTimeError::Field => field_range(text),
            DateTimeError::MonthOrDay => {
                ValueError { hint: Some("Perhaps you need a different \"datestyle\" setting.".into()), ..field_range(text) }
            }
            DateTimeError::Offset => {
                ValueError::new(sqlstate::INVALID_TIME_ZONE_DISPLACEMENT_VALUE, format!("time zone displacement out of range: \"{text}\""))
            }
            DateTimeError::Zone(name) => ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("time zone \"{name}\" not recognized")),
        }
    }
}

fn field_range(text: &str) -> ValueError {
    ValueError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("date/time field value out of range: \"{text}\""))
}

/// Parses a leading `YYYY-MM-DD` into (days since 1970, bytes consumed). Returns `Ok(None)` for another format, and `Err` for an invalid
/// date.
fn iso_date(text: &[u8]) -> Result<Option<(i64, usize)>, ()> {
    let number = |bytes: &[u8]| bytes.iter().fold(0u32, |n, b| n * 10 + u32::from(b - b'0'));
    let [y0, y1, y2, y3, b'-', m0, m1, b'-', d0, d1, rest @ ..] = text else { return Ok(None) };
    let digits = [*y0, *y1, *y2, *y3, *m0, *m1, *d0, *d1];
    if !digits.iter().all(u8::is_ascii_digit) || rest.first().is_some_and(|b| !matches!(b, b' ' | b'T')) {
        return Ok(None);
    }
    let (year, month, day) = (number(&digits[..4]), number(&digits[4..6]), number(&digits[6..]));
    if !(1..=12).contains(&month) || day == 0 || year == 0 || day > days_in_month(year.into(), month) {
        return Err(());
    }
    Ok(Some((days_from_civil(year.into(), month, day), 10)))
}

/// Parses `hh:mm:ss` with up to six fractional digits into microseconds since midnight. An empty text is midnight.
fn iso_time(text: &[u8]) -> Option<i64> {
    let two =
        |tens: u8, ones: u8| (tens.is_ascii_digit() && ones.is_ascii_digit()).then(|| i64::from(tens - b'0') * 10 + i64::from(ones - b'0'));
    let [h0, h1, b':', m0, m1, b':', s0, s1, rest @ ..] = text else { return text.is_empty().then_some(0) };
    let (hour, minute, second) = (two(*h0, *h1)?, two(*m0, *m1)?, two(*s0, *s1)?);
    let micros = match rest {
        [] => 0,
        [b'.', digits @ ..] if (1..=6).contains(&digits.len()) && digits.iter().all(u8::is_ascii_digit) => {
            digits.iter().chain([b'0'; 6].iter()).take(6).fold(0, |n, b| n * 10 + i64::from(b - b'0'))
        }
        _ => return None,
    };
    (hour < 24 && minute < 60 && second < 60).then_some(((hour * 60 + minute) * 60 + second) * MICROS + micros)
}

/// The fast path for `YYYY-MM-DD[ hh:mm:ss[.ffffff]]`. Returns days since 1970 and microseconds since midnight.
fn iso_moment(text: &str) -> Option<(i64, i64)> {
    let (days, end) = iso_date(text.as_bytes()).ok()??;
    let time = text.as_bytes().get(end + 1..).unwrap_or_default();
    Some((days, iso_time(time).filter(|_| text.len() != end + 1)?))
}

/// Parses a `date` into days since 1970-01-01.
pub(crate) fn parse_date(text: &str, time_context: &TimeContext<'_>) -> Result<i32, ValueError> {
    if let Some((days, _)) = iso_moment(text) {
        return Ok(days as i32);
    }
    let out_of_range = || ValueError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("date out of range: \"{text}\""));
    match read::read_moment(text, time_context).map_err(|wrong| wrong.of(SqlType::Date, text))? {
        ParsedDateTime::Epoch => Ok(0),
        ParsedDateTime::Infinity => Ok(DATE_INFINITY),
        ParsedDateTime::MinusInfinity => Ok(DATE_MINUS_INFINITY),
        ParsedDateTime::Moment(Moment { days, .. }) => {
            let days = days.filter(|days| (FIRST_DAY..DAYS_END).contains(days)).ok_or_else(out_of_range)?;
            i32::try_from(days).map_err(|_| out_of_range())
        }
    }
}

/// Parses a timestamp into microseconds since 1970-01-01. A `timestamptz` is converted to UTC, from the session's zone if the text names
/// none. A `timestamp` ignores any zone.
pub(crate) fn parse_timestamp(text: &str, ty: SqlType, time_context: &TimeContext<'_>) -> Result<i64, ValueError> {
    let said = match iso_moment(text) {
        Some((days, time)) => ParsedDateTime::Moment(Moment { days: Some(days), time, east: None }),
        None => read::read_moment(text, time_context).map_err(|wrong| wrong.of(ty, text))?,
    };
    let (days, time, east) = match said {
        ParsedDateTime::Epoch => return Ok(0),
        ParsedDateTime::Infinity => return Ok(i64::MAX),
        ParsedDateTime::MinusInfinity => return Ok(i64::MIN),
        ParsedDateTime::Moment(Moment { days, time, east }) => (days, time, east),
    };
    let out_of_range = || ValueError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("timestamp out of range: \"{text}\""));
    // The earliest timestamp is in UTC. West of UTC it falls on the day before.
    let first_day = if ty == SqlType::Timestamptz { FIRST_DAY - 1 } else { FIRST_DAY };
    let days = days.filter(|days| *days >= first_day).ok_or_else(out_of_range)?;
    let local = days.checked_mul(DAY_MICROS).and_then(|d| d.checked_add(time)).filter(|at| !is_infinite(*at)).ok_or_else(out_of_range)?;
    if ty != SqlType::Timestamptz {
        return Ok(local);
    }
    let east = match east {
        Some(east) => east,
        None => {
            let unknown =
                || ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("time zone \"{}\" not recognized", time_context.zone()));
            Zone::parse(time_context.zone()).ok_or_else(unknown)?.offset_of_local(local)
        }
    };
    local.checked_sub(east * MICROS).filter(|at| *at >= FIRST_DAY * DAY_MICROS).ok_or_else(out_of_range)
}

/// Parses a `time` into microseconds since midnight.
pub(crate) fn parse_time(text: &str, time_context: &TimeContext<'_>) -> Result<i64, ValueError> {
    match iso_time(text.as_bytes()).filter(|_| !text.is_empty()) {
        Some(time) => Ok(time),
        None => read::read_time(text, time_context).map_err(|wrong| wrong.of(SqlType::Time, text)),
    }
}

/// Whether a number of days since 1970-01-01 is within the valid range of dates.
#[inline]
pub fn is_day(days: i64) -> bool {
    (FIRST_DAY..DAYS_END).contains(&days)
}

/// Parses a `timetz` into microseconds since midnight and seconds east of UTC. Without a zone, the offset is that of the session's zone on
/// the given date, or today.
pub(crate) fn parse_zoned_time(text: &str, time_context: &TimeContext<'_>) -> Result<(i64, i64), ValueError> {
    let (time, local, east) = read::read_zoned_time(text, time_context).map_err(|wrong| wrong.of(SqlType::Timetz, text))?;
    if let Some(east) = east {
        return Ok((time, east));
    }
    let unknown = || ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("time zone \"{}\" not recognized", time_context.zone()));
    let local = local.unwrap_or_else(|| time_context.today().saturating_mul(DAY_MICROS).saturating_add(time));
    Ok((time, Zone::parse(time_context.zone()).ok_or_else(unknown)?.offset_of_local(local)))
}

#[inline]
fn is_infinite(micros: i64) -> bool {
    micros == i64::MAX || micros == i64::MIN
}

/// Formats a date with chrono, as an independent reference for tests.
#[cfg(test)]
pub(crate) fn reference_date(days: i32) -> Option<String> {
    let date = chrono::NaiveDate::default().checked_add_signed(chrono::TimeDelta::days(i64::from(days)))?;
    Some(date.format("%Y-%m-%d").to_string())
}
