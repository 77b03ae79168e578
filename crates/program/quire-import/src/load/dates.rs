//! Reads dates and times as people write them: `2024-01-31`, `31.01.2024 18:00`, `Jan 31, 2024 6:00 PM`.

use chrono::{Month, NaiveDate, NaiveDateTime, NaiveTime, Weekday};
use clap::ValueEnum;

use super::numbers::are_digits;

/// The first year of the hundred-year window for two-digit years, as in PostgreSQL.
pub(super) const FIRST_YEAR: i32 = 1970;

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum DateOrder {
    Dmy,
    Mdy,
    Ymd,
}

impl DateOrder {
    pub(super) const ALL: [DateOrder; 3] = [DateOrder::Dmy, DateOrder::Mdy, DateOrder::Ymd];
}

/// A parsed date with an optional time of day. The order of day, month and year may still be undecided.
pub(super) struct Timestamp<'a> {
    parts: [&'a str; 3],
    pub(super) time: Option<NaiveTime>,
    /// The time zone as written: an offset, a name for UTC, or empty.
    pub(super) zone: &'a str,
}

impl<'a> Timestamp<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Timestamp<'a>> {
        let is_separator = |byte: &u8| matches!(byte, b'-' | b'/' | b'.' | b' ' | b',');
        let (first, rest) = take(text, u8::is_ascii_alphanumeric);
        let (separator, rest) = take(rest, is_separator);
        let (second, rest) = take(rest, u8::is_ascii_alphanumeric);
        let (second_separator, rest) = take(rest, is_separator);
        let (third, rest) = take(rest, u8::is_ascii_digit);
        let parts = [first, second, third];
        if are_digits(first) && are_digits(second) {
            // 1.2.10 is a version, and 3-1-10 a score.
            let is_full = parts.iter().any(|part| part.len() == 4) || parts.iter().all(|part| part.len() == 2);
            if separator != second_separator || !(separator == "/" || is_full && matches!(separator, "-" | "." | ". ")) {
                return None;
            }
        }
        if rest.is_empty() {
            return Some(Timestamp { parts, time: None, zone: "" });
        }
        let (time, zone) = time_and_rest(rest.strip_prefix(['T', ' ', ','])?.trim_start())?;
        is_zone(zone).then_some(Timestamp { parts, time: Some(time), zone })
    }

    /// Returns the date when its parts are read in the given order. An unambiguous format yields the same date for every order.
    pub(super) fn date(&self, order: DateOrder) -> Option<NaiveDate> {
        self.date_from(order, FIRST_YEAR)
    }

    pub(super) fn has_short_year(&self) -> bool {
        !self.parts.iter().any(|part| part.len() == 4 && are_digits(part))
    }

    /// Returns the date when its parts are read in the given order, with a two-digit year placed in the hundred years from `first_year` on.
    pub(super) fn date_from(&self, order: DateOrder, first_year: i32) -> Option<NaiveDate> {
        let [a, b, c] = self.parts;
        let (year, month, day) = match order {
            _ if a.starts_with(char::is_alphabetic) => (c, a, b),
            _ if a.len() == 4 && are_digits(a) => (a, b, c),
            DateOrder::Ymd if c.len() <= 2 => (a, b, c),
            _ if !are_digits(b) => (c, b, a),
            DateOrder::Dmy => (c, b, a),
            DateOrder::Mdy => (c, a, b),
            DateOrder::Ymd => return None,
        };
        let year = match (year.len(), year.parse::<i32>().ok()?) {
            (4, year @ 1..) => year,
            (2, year) => first_year + (year - first_year).rem_euclid(100),
            _ => return None,
        };
        let month = if month.eq_ignore_ascii_case("sept") { "sep" } else { month };
        let month = small_number(month).or_else(|| Some(month.parse::<Month>().ok()?.number_from_month()))?;
        let day = ["st", "nd", "rd", "th"].iter().find_map(|suffix| day.strip_suffix(suffix)).unwrap_or(day);
        NaiveDate::from_ymd_opt(year, month, small_number(day)?)
    }
}

/// Parses a timestamp with a zone that may have the name of a weekday or of the zone, such as `Wed, 31 Jan 2024 10:00:00 +0000` or
/// `2024-01-31 10:00 EST`. Returns the local time and the zone, unless the date depends on a date order or a century.
pub(super) fn with_names(text: &str) -> Option<(NaiveDateTime, &str)> {
    let text = text.split_once(", ").filter(|(day, _)| day.parse::<Weekday>().is_ok()).map_or(text, |(_, rest)| rest);
    let (local, zone) = text.rsplit_once(' ')?;
    let is_abbreviation = (3..=5).contains(&zone.len()) && zone.bytes().all(|byte| byte.is_ascii_uppercase());
    let is_place = zone.contains('/') && zone.bytes().all(|byte| byte.is_ascii_alphabetic() || b"/_-".contains(&byte));
    if zone.is_empty() || !(is_abbreviation || is_place || is_zone(zone)) {
        return None;
    }
    let timestamp = Timestamp::parse(local).filter(|timestamp| timestamp.zone.is_empty() && !timestamp.has_short_year())?;
    let mut dates = DateOrder::ALL.into_iter().filter_map(|order| timestamp.date(order));
    let (date, time) = (dates.next()?, timestamp.time?);
    dates.all(|other| other == date).then_some((date.and_time(time), zone))
}

/// Parses a time of day without a date. Rejects `3:45`, which could also be a duration or a score.
pub(super) fn time(text: &str) -> Option<NaiveTime> {
    time_and_rest(text).filter(|(_, rest)| rest.is_empty() && text.len() > 4).map(|(time, _)| time)
}

fn time_and_rest(text: &str) -> Option<(NaiveTime, &str)> {
    let (hour, rest) = take(text, u8::is_ascii_digit);
    let (minute, rest) = take(rest.strip_prefix(':')?, u8::is_ascii_digit);
    let (second, fraction, rest) = match rest.strip_prefix(':').map(|rest| take(rest, u8::is_ascii_digit)) {
        Some((second, rest)) => {
            let (fraction, rest) = rest.strip_prefix(['.', ',']).map_or(("0", rest), |rest| take(rest, u8::is_ascii_digit));
            (second, fraction, rest)
        }
        None => ("00", "0", rest),
    };
    if minute.len() != 2 || second.len() != 2 || fraction.len() > 9 {
        return None;
    }
    let (hour, rest) = match (small_number(hour)?, take(rest.trim_start(), u8::is_ascii_alphabetic)) {
        (hour @ 1..=12, ("AM" | "am", rest)) => (hour % 12, rest),
        (hour @ 1..=12, ("PM" | "pm", rest)) => (hour % 12 + 12, rest),
        (hour, _) => (hour, rest),
    };
    let nanoseconds = fraction.parse::<u32>().ok()? * 10_u32.pow(9 - fraction.len() as u32);
    Some((NaiveTime::from_hms_nano_opt(hour, small_number(minute)?, small_number(second)?, nanoseconds)?, rest.trim_start()))
}

fn is_zone(text: &str) -> bool {
    let Some((hours, minutes)) = text.strip_prefix(['+', '-']).and_then(|offset| offset.split_at_checked(2)) else {
        return matches!(text, "" | "Z" | "UTC" | "GMT");
    };
    let are_minutes = |text: &str| text.len() == 2 && matches!(small_number(text), Some(0..60));
    matches!(small_number(hours), Some(0..16)) && (minutes.is_empty() || are_minutes(minutes.strip_prefix(':').unwrap_or(minutes)))
}

fn small_number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|_| text.len() <= 2 && are_digits(text))
}

/// Splits a text after the leading ASCII characters that satisfy `test`.
fn take(text: &str, test: impl Fn(&u8) -> bool) -> (&str, &str) {
    text.split_at(text.bytes().take_while(test).count())
}
