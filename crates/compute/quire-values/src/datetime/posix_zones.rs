//! Time zones in POSIX notation: `EST5`, `<+03>-3`, `CET-1CEST,M3.5.0,M10.5.0/3`. Their offsets count west of UTC.

use super::{DAY_MICROS, MICROS, civil_from_days, days_from_civil};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// The maximum hours of a POSIX zone's offset: less than a week, as in PostgreSQL.
const HOURS_MAX: i64 = 167;
/// The daylight saving rules for a POSIX zone that gives none: those of the United States.
const DEFAULT_RULES: &str = ",M3.2.0,M11.1.0";

/// A parsed POSIX time zone, with its abbreviations.
pub(super) struct PosixZone<'t> {
    /// The abbreviation of the zone's standard time, which may be empty.
    pub(super) name: &'t str,
    /// Seconds east of UTC in standard time.
    pub(super) east: i64,
    pub(super) summer: Option<(&'t str, DstRules)>,
}

/// A zone's standard and daylight saving offsets, in seconds east of UTC, and the yearly transitions between them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DstRules {
    standard: i64,
    summer: i64,
    start: Change,
    end: Change,
}

/// A yearly daylight saving transition: a day, and seconds after midnight in the local time before the transition.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Change {
    day: Day,
    seconds: i64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Day {
    /// A transition day written `J60`: the day of the year from 1, not counting February 29.
    Julian(i64),
    /// A transition day written `59`: the day of the year from 0.
    OfYear(i64),
    /// A transition day written `M3.5.0`: month, week and weekday. Week 5 is the last one, and weekday 0 is Sunday.
    OfMonth { month: u32, week: i64, weekday: i64 },
}

impl<'t> PosixZone<'t> {
    pub(super) fn parse(text: &'t str) -> Option<PosixZone<'t>> {
        let mut reader = Reader(text);
        let (name, east) = (reader.name()?, -reader.seconds()?);
        if reader.0.is_empty() {
            return Some(PosixZone { name, east, summer: None });
        }
        let summer_name = reader.name().filter(|name| !name.is_empty())?;
        let summer = if reader.0.is_empty() || reader.0.starts_with(',') { east + HOUR } else { -reader.seconds()? };
        if reader.0.is_empty() {
            reader = Reader(DEFAULT_RULES);
        }
        let seasons = DstRules { standard: east, summer, start: reader.change()?, end: reader.change()? };
        reader.0.is_empty().then_some(PosixZone { name, east, summer: Some((summer_name, seasons)) })
    }

    /// Returns the zone's abbreviation at a UTC timestamp.
    pub(super) fn name_at(&self, utc: i64) -> &'t str {
        self.summer.filter(|(_, seasons)| seasons.is_summer(utc)).map_or(self.name, |(name, _)| name)
    }
}

impl DstRules {
    fn is_summer(self, utc: i64) -> bool {
        let (year, ..) = civil_from_days(utc.saturating_add(self.standard * MICROS).div_euclid(DAY_MICROS));
        let (start, end) = (self.start.local(year) - self.standard, self.end.local(year) - self.summer);
        let now = utc.div_euclid(MICROS);
        // In the southern hemisphere a year begins in summer.
        if start <= end { (start..end).contains(&now) } else { !(end..start).contains(&now) }
    }

    pub(super) fn offset_at(self, utc: i64) -> i64 {
        if self.is_summer(utc) { self.summer } else { self.standard }
    }

    /// Returns the UTC offset at a local time. As in PostgreSQL, an ambiguous or skipped time gets the smaller offset.
    pub(super) fn offset_of_local(self, local: i64) -> i64 {
        let fits = |offset: i64| self.offset_at(local.saturating_sub(offset * MICROS)) == offset;
        let (smaller, larger) = (self.standard.min(self.summer), self.standard.max(self.summer));
        if fits(larger) && !fits(smaller) { larger } else { smaller }
    }
}

impl Change {
    /// Returns the local time of a daylight saving transition in a year, in seconds since 1970.
    fn local(self, year: i64) -> i64 {
        let day = match self.day {
            Day::Julian(day @ 60..) => days_from_civil(year, 3, 1) + day - 60,
            Day::Julian(day) => days_from_civil(year, 1, 1) + day - 1,
            Day::OfYear(day) => days_from_civil(year, 1, 1) + day,
            Day::OfMonth { month, week, weekday } => {
                let first = days_from_civil(year, month, 1);
                // January 1, 1970 was a Thursday.
                let day = first + (weekday - (first + 4)).rem_euclid(7) + 7 * (week - 1);
                if civil_from_days(day).1 == month { day } else { day - 7 }
            }
        };
        day * DAY + self.seconds
    }
}

/// A parser for POSIX time zones, which holds the remaining text.
struct Reader<'t>(&'t str);

impl<'t> Reader<'t> {
    fn take(&mut self, mark: char) -> bool {
        let rest = self.0.strip_prefix(mark);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn name(&mut self) -> Option<&'t str> {
        let ends_name = |c: char| c.is_ascii_digit() || matches!(c, ',' | '+' | '-');
        let (name, rest) = match self.0.strip_prefix('<') {
            Some(quoted) => quoted.split_once('>')?,
            None => self.0.split_at(self.0.find(ends_name).unwrap_or(self.0.len())),
        };
        self.0 = rest;
        Some(name)
    }

    fn number(&mut self, least: i64, most: i64) -> Option<i64> {
        let (digits, rest) = self.0.split_at(self.0.bytes().take_while(u8::is_ascii_digit).count());
        self.0 = rest;
        digits.parse().ok().filter(|number| (least..=most).contains(number))
    }

    /// Parses an offset or a time such as `-3`, `+5:30` or `1:02:03` into seconds.
    fn seconds(&mut self) -> Option<i64> {
        let is_negative = !self.take('+') && self.take('-');
        let mut seconds = self.number(0, HOURS_MAX)? * HOUR;
        if self.take(':') {
            seconds += self.number(0, 59)? * 60;
            if self.take(':') {
                seconds += self.number(0, 60)?;
            }
        }
        Some(if is_negative { -seconds } else { seconds })
    }

    /// Parses a daylight saving transition such as `,M10.5.0/3`.
    fn change(&mut self) -> Option<Change> {
        self.take(',').then_some(())?;
        let day = if self.take('J') {
            Day::Julian(self.number(1, 365)?)
        } else if self.take('M') {
            let month = self.number(1, 12).filter(|_| self.take('.'))? as u32;
            let week = self.number(1, 5).filter(|_| self.take('.'))?;
            Day::OfMonth { month, week, weekday: self.number(0, 6)? }
        } else {
            Day::OfYear(self.number(0, 365)?)
        };
        Some(Change { day, seconds: if self.take('/') { self.seconds()? } else { 2 * HOUR } })
    }
}
