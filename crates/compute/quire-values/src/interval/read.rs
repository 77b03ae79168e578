//! Parses intervals: `1 year 2 mons 3 days 04:05:06.789`, `3 hours ago`, `1-2`, and the ISO 8601 forms, which begin with P.
//!
//! Each field is accumulated within the range that PostgreSQL uses for it, so the same inputs overflow.

use arrow::datatypes::IntervalMonthDayNano;
use quire_error::sqlstate;
use quire_types::SqlType;
use quire_types::interval::infinity;

use super::fields::{Fields, SeenUnits};
use crate::style::IntervalForm;
use crate::{TimeContext, ValueError, is_blank, trimmed};

mod iso;

pub(super) const SECOND: i64 = 1_000_000;
pub(super) const MINUTE: i64 = 60 * SECOND;
pub(super) const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const DAYS_PER_MONTH: f64 = 30.0;
/// The number of significant characters of a unit's name, so that `millenniums` matches `millennium`.
const WORD_CHARACTERS_MAX: usize = 10;

/// The reason why a text is not a valid interval.
#[derive(Clone, Copy, Debug, PartialEq)]
enum IntervalError {
    Syntax,
    TooLarge,
}

type Read<T> = Result<T, IntervalError>;

/// The unit of a number in an interval literal.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Unit {
    Micros(i64),
    Days(i32),
    /// A unit of this many years: year, decade, century or millennium.
    Years(i32),
    Months,
}

fn unit(word: &str) -> Option<Unit> {
    let word = word.get(..WORD_CHARACTERS_MAX).unwrap_or(word);
    Some(match word {
        "us" | "usec" | "usecs" | "usecond" | "useconds" | "microsecon" => Unit::Micros(1),
        "ms" | "msec" | "msecs" | "msecond" | "mseconds" | "millisecon" => Unit::Micros(1000),
        "s" | "sec" | "secs" | "second" | "seconds" => Unit::Micros(SECOND),
        "m" | "min" | "mins" | "minute" | "minutes" => Unit::Micros(MINUTE),
        "h" | "hr" | "hrs" | "hour" | "hours" => Unit::Micros(HOUR),
        "d" | "day" | "days" => Unit::Days(1),
        "w" | "week" | "weeks" => Unit::Days(7),
        "mon" | "mons" | "month" | "months" => Unit::Months,
        "y" | "yr" | "yrs" | "year" | "years" => Unit::Years(1),
        "dec" | "decs" | "decade" | "decades" => Unit::Years(10),
        "c" | "cent" | "century" | "centuries" => Unit::Years(100),
        "mil" | "mils" | "millennia" | "millennium" => Unit::Years(1000),
        _ => return None,
    })
}

/// The years, months, days and microseconds that the interval parser has accumulated.
#[derive(Clone, Copy, Default)]
struct Parts {
    years: i32,
    months: i32,
    days: i32,
    micros: i64,
}

impl Parts {
    /// Adds a quantity of a unit to the interval being parsed. Fractions of months become days, fractions of days become time, and
    /// fractions of years are rounded to months.
    fn add(&mut self, whole: i64, fraction: f64, unit: Unit) -> Read<()> {
        match unit {
            Unit::Micros(size) => {
                self.micros = whole.checked_mul(size).and_then(|micros| micros.checked_add(self.micros)).ok_or(IntervalError::TooLarge)?;
                self.add_micros(fraction * size as f64)
            }
            Unit::Days(size) => {
                add(&mut self.days, whole, size)?;
                match size {
                    1 => self.add_micros(fraction * DAY as f64),
                    size => self.add_days(fraction * f64::from(size)),
                }
            }
            Unit::Months => {
                add(&mut self.months, whole, 1)?;
                self.add_days(fraction * DAYS_PER_MONTH)
            }
            Unit::Years(size) => {
                add(&mut self.years, whole, size)?;
                add(&mut self.months, (fraction * f64::from(size) * 12.0).round_ties_even() as i64, 1)
            }
        }
    }

    fn add_days(&mut self, days: f64) -> Read<()> {
        add(&mut self.days, days.trunc() as i64, 1)?;
        self.add_micros(days.fract() * DAY as f64)
    }

    fn add_micros(&mut self, micros: f64) -> Read<()> {
        self.micros = self.micros.checked_add(micros.round() as i64).ok_or(IntervalError::TooLarge)?;
        Ok(())
    }

    fn each(self, change: impl Fn(i64) -> Option<i64>) -> Option<Parts> {
        let small = |part: i32| change(part.into()).and_then(|part| i32::try_from(part).ok());
        Some(Parts { years: small(self.years)?, months: small(self.months)?, days: small(self.days)?, micros: change(self.micros)? })
    }

    /// Converts the years, months, days and microseconds parsed so far to an interval. Returns `None` on overflow.
    fn finish(self) -> Option<IntervalMonthDayNano> {
        let months = self.years.checked_mul(12)?.checked_add(self.months)?;
        Some(IntervalMonthDayNano::new(months, self.days, self.micros.checked_mul(1000)?))
    }
}

fn add(part: &mut i32, count: i64, size: i32) -> Read<()> {
    let more = i32::try_from(count).ok().and_then(|count| count.checked_mul(size));
    *part = more.and_then(|more| part.checked_add(more)).ok_or(IntervalError::TooLarge)?;
    Ok(())
}

/// Parses `infinity` with an optional sign, and returns `None` for any other text.
fn infinite(text: &str) -> Option<IntervalMonthDayNano> {
    let word = text.strip_prefix(['+', '-']).map_or(text, trimmed);
    word.eq_ignore_ascii_case("infinity").then(|| infinity(!text.starts_with('-')))
}

/// Parses an interval literal. `fields` are those that the type names, as in `INTERVAL '1:30' MINUTE TO SECOND`, and give the unit of a
/// bare number.
pub(crate) fn parse_interval(
    text: &str,
    fields: Option<Fields>,
    time_context: &TimeContext<'_>,
) -> Result<IntervalMonthDayNano, ValueError> {
    if let Some(span) = infinite(trimmed(text)) {
        return Ok(span);
    }
    let by_standard = time_context.style().intervals == IntervalForm::SqlStandard;
    let parts = match words(trimmed(text)).and_then(|words| counted(&words, fields, by_standard)) {
        Err(IntervalError::Syntax) => iso::parts(trimmed(text)),
        read => read,
    };
    match parts {
        Ok(parts) => parts.finish().ok_or_else(|| ValueError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range")),
        Err(IntervalError::Syntax) => Err(ValueError::invalid(SqlType::Interval, text)),
        Err(IntervalError::TooLarge) => {
            Err(ValueError::new(sqlstate::INTERVAL_FIELD_OVERFLOW, format!("interval field value out of range: \"{text}\"")))
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// A token of an interval literal: a number with an optional fraction, or years and months with a hyphen between them.
    Number,
    /// A time with colons, such as `04:05:06`.
    Time,
    /// A token of an interval literal: a number or a time that begins with a sign.
    Signed,
    Letters,
}

/// Splits an interval literal into tokens. Other punctuation, such as a leading `@`, only separates tokens.
fn words(text: &str) -> Read<Vec<(Kind, String)>> {
    let text = text.to_ascii_lowercase();
    let mut words = vec![];
    let mut rest = text.as_str();
    while let Some(first) = rest.chars().next() {
        let taken = |is_part: fn(char) -> bool| rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        let (kind, end) = match first {
            '0'..='9' | '.' => {
                let end = taken(|c| c.is_ascii_digit() || matches!(c, '.' | ':' | '-'));
                (if rest[..end].contains(':') { Kind::Time } else { Kind::Number }, end)
            }
            'a'..='z' => (Kind::Letters, taken(|c| c.is_ascii_lowercase())),
            '+' | '-' => {
                let digits = rest[1..].trim_start_matches(is_blank);
                if !digits.starts_with(|c: char| c.is_ascii_digit()) {
                    return Err(IntervalError::Syntax);
                }
                let end = digits.find(|c: char| !(c.is_ascii_digit() || matches!(c, '.' | ':' | '-'))).unwrap_or(digits.len());
                words.push((Kind::Signed, format!("{first}{}", &digits[..end])));
                rest = &digits[end..];
                continue;
            }
            c if c.is_ascii_punctuation() || is_blank(c) => {
                rest = &rest[1..];
                continue;
            }
            _ => return Err(IntervalError::Syntax),
        };
        words.push((kind, rest[..end].to_string()));
        rest = &rest[end..];
    }
    Ok(words)
}

/// Sums the tokens of an interval literal. It reads from the right, since a unit follows its number.
fn counted(words: &[(Kind, String)], fields: Option<Fields>, by_standard: bool) -> Read<Parts> {
    let mut parts = Parts::default();
    let mut unit_behind = None;
    let mut given = SeenUnits::NONE;
    let mut is_ago = false;
    for (kind, word) in words.iter().rev() {
        let counts = match kind {
            Kind::Letters if word == "ago" => {
                is_ago = true;
                continue;
            }
            Kind::Letters => {
                unit_behind = Some(unit(word).ok_or(IntervalError::Syntax)?);
                continue;
            }
            Kind::Time => {
                parts.micros = clock(word, fields)?;
                unit_behind = Some(Unit::Days(1));
                SeenUnits::TIME
            }
            Kind::Signed if word.contains(':') => {
                let micros = clock(&word[1..], fields)?;
                parts.micros = if word.starts_with('-') { -micros } else { micros };
                unit_behind = Some(Unit::Days(1));
                SeenUnits::TIME
            }
            Kind::Number | Kind::Signed => {
                let unit = unit_behind.unwrap_or_else(|| fields.map_or(Unit::Micros(SECOND), |fields| fields.smallest_unit()));
                let (whole, fraction, unit) = number(word, unit)?;
                parts.add(whole, fraction, unit)?;
                // `1 2 hours` means a day and two hours.
                unit_behind = Some(if unit == Unit::Micros(HOUR) { Unit::Days(1) } else { unit });
                SeenUnits::by(unit, fraction != 0.0)
            }
        };
        if given.meets(counts) {
            return Err(IntervalError::Syntax);
        }
        given = given.and(counts);
    }
    if given == SeenUnits::NONE {
        return Err(IntervalError::Syntax);
    }
    // In the SQL standard style, a leading sign applies to all parts if it is the only sign.
    let signs = words.iter().filter(|(kind, _)| *kind == Kind::Signed).count();
    if by_standard && signs == 1 && words.first().is_some_and(|(kind, word)| *kind == Kind::Signed && word.starts_with('-')) {
        parts = parts.each(|part| Some(-part.checked_abs()?)).ok_or(IntervalError::TooLarge)?;
    }
    if is_ago { parts.each(i64::checked_neg).ok_or(IntervalError::TooLarge) } else { Ok(parts) }
}

/// Parses a number of an interval literal into its whole part, its fraction and its unit. `2-6` means years and months.
fn number(word: &str, unit: Unit) -> Read<(i64, f64, Unit)> {
    let (is_negative, digits) = match word.as_bytes()[0] {
        b'-' => (true, &word[1..]),
        b'+' => (false, &word[1..]),
        _ => (false, word),
    };
    let whole = |digits: &str| match digits {
        "" => Ok(0),
        digits if digits.bytes().all(|b| b.is_ascii_digit()) => {
            let sign = if is_negative { "-" } else { "" };
            format!("{sign}{digits}").parse::<i64>().map_err(|_| IntervalError::TooLarge)
        }
        _ => Err(IntervalError::Syntax),
    };
    if let Some((years, months)) = digits.split_once('-') {
        let months = whole(months).and_then(|months| if months.abs() < 12 { Ok(months) } else { Err(IntervalError::TooLarge) })?;
        let total = whole(years)?.checked_mul(12).and_then(|years| years.checked_add(months));
        return Ok((total.ok_or(IntervalError::TooLarge)?, 0.0, Unit::Months));
    }
    let (digits, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if digits.is_empty() && fraction.is_empty() || !fraction.bytes().all(|b| b.is_ascii_digit()) {
        return Err(IntervalError::Syntax);
    }
    let fraction: f64 = if fraction.is_empty() { 0.0 } else { format!("0.{fraction}").parse().map_err(|_| IntervalError::Syntax)? };
    Ok((whole(digits)?, if is_negative { -fraction } else { fraction }, unit))
}

/// Parses `hh:mm`, `hh:mm:ss.ffffff` or `mm:ss.ffffff` into microseconds.
fn clock(text: &str, fields: Option<Fields>) -> Read<i64> {
    let whole = |digits: &str| match digits.bytes().all(|b| b.is_ascii_digit()) {
        true if digits.is_empty() => Ok(0),
        true => digits.parse::<i64>().map_err(|_| IntervalError::TooLarge),
        false => Err(IntervalError::Syntax),
    };
    let (text, fraction) = text.split_once('.').map_or((text, None), |(text, fraction)| (text, Some(fraction)));
    let numbers: Vec<i64> = text.split(':').map(whole).collect::<Read<_>>()?;
    let is_minutes = fraction.is_some() || fields.is_some_and(|fields| fields.are_minutes_and_seconds());
    let (hours, minutes, seconds) = match numbers[..] {
        [minutes, seconds] if is_minutes => (0, minutes, seconds),
        [hours, minutes] => (hours, minutes, 0),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return Err(IntervalError::Syntax),
    };
    let micros = match fraction {
        None | Some("") => 0,
        Some(digits) if digits.bytes().all(|b| b.is_ascii_digit()) => {
            (format!("0.{digits}").parse::<f64>().map_err(|_| IntervalError::Syntax)? * SECOND as f64).round_ties_even() as i64
        }
        Some(_) => return Err(IntervalError::Syntax),
    };
    if minutes > 59 || seconds > 60 {
        return Err(IntervalError::TooLarge);
    }
    let hours = hours.checked_mul(HOUR).ok_or(IntervalError::TooLarge)?;
    hours.checked_add(minutes * MINUTE + seconds * SECOND + micros).ok_or(IntervalError::TooLarge)
}
