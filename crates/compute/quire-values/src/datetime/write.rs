//! Formats dates and times in the styles of `datestyle`.

use super::zones::{Zone, abbreviation_at, write_offset};
use super::{DATE_INFINITY, DATE_MINUS_INFINITY, DAY_MICROS, MICROS, civil_from_days, is_infinite};
use crate::style::{DateForm, DateOrder, Style};

const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
/// The abbreviated weekday names, starting with the weekday of 1970-01-01.
const WEEKDAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];

/// The length to which PostgreSQL truncates a zone's abbreviation.
const ABBREVIATION_MAX: usize = 10;

pub(super) fn two_digits(value: i64, out: &mut Vec<u8>) {
    out.push(b'0' + (value / 10 % 10) as u8);
    out.push(b'0' + (value % 10) as u8);
}

/// A calendar date prepared for output. Years before 1 count backwards from 1 BC.
struct CivilDate {
    year: i64,
    month: i64,
    day: i64,
    before_christ: bool,
}

impl CivilDate {
    fn of(days: i64) -> CivilDate {
        let (year, month, day) = civil_from_days(days);
        let before_christ = year <= 0;
        CivilDate { year: if before_christ { 1 - year } else { year }, month: month.into(), day: day.into(), before_christ }
    }

    fn write_year(&self, out: &mut Vec<u8>) {
        if self.year < 10_000 {
            two_digits(self.year / 100, out);
            two_digits(self.year % 100, out);
        } else {
            out.extend_from_slice(self.year.to_string().as_bytes());
        }
    }

    /// Appends the date in the format that `datestyle` selects, without the suffix BC.
    fn write(&self, style: Style, out: &mut Vec<u8>) {
        let (separator, day_first) = match style.dates {
            DateForm::Iso => {
                self.write_year(out);
                out.push(b'-');
                two_digits(self.month, out);
                out.push(b'-');
                return two_digits(self.day, out);
            }
            DateForm::Sql => (b'/', style.order == DateOrder::Dmy),
            DateForm::Postgres => (b'-', style.order == DateOrder::Dmy),
            DateForm::German => (b'.', true),
        };
        let (first, second) = if day_first { (self.day, self.month) } else { (self.month, self.day) };
        two_digits(first, out);
        out.push(separator);
        two_digits(second, out);
        out.push(separator);
        self.write_year(out);
    }

    fn write_era(&self, out: &mut Vec<u8>) {
        if self.before_christ {
            out.extend_from_slice(b" BC");
        }
    }
}

pub fn write_date(days: i32, style: Style, out: &mut Vec<u8>) {
    match days {
        DATE_INFINITY => return out.extend_from_slice(b"infinity"),
        DATE_MINUS_INFINITY => return out.extend_from_slice(b"-infinity"),
        _ => {}
    }
    let shown = CivilDate::of(days.into());
    shown.write(style, out);
    shown.write_era(out);
}

/// Appends a time as `hh:mm:ss`, with a fraction if it is not zero.
pub fn write_time(micros: i64, out: &mut Vec<u8>) {
    let seconds = micros / MICROS;
    if seconds >= 100 * 3600 {
        out.extend_from_slice((seconds / 3600).to_string().as_bytes());
    } else {
        two_digits(seconds / 3600, out);
    }
    out.push(b':');
    two_digits(seconds / 60 % 60, out);
    out.push(b':');
    two_digits(seconds % 60, out);
    write_fraction(micros % MICROS, out);
}

/// Appends a fraction of a second such as `.5`, without trailing zeros. Appends nothing for zero.
pub(crate) fn write_fraction(mut micros: i64, out: &mut Vec<u8>) {
    if micros > 0 {
        out.push(b'.');
        let mut place = MICROS / 10;
        while micros > 0 {
            out.push(b'0' + (micros / place) as u8);
            micros %= place;
            place /= 10;
        }
    }
}

/// Appends a `timestamptz` as local time in a zone, in the default style.
pub fn write_timestamp_in(micros: i64, zone: &str, out: &mut Vec<u8>) {
    write_timestamp(micros, Some(zone), Style::default(), out);
}

/// Appends a `timestamp`, or a `timestamptz` as local time if `zone` is given.
pub fn write_timestamp(micros: i64, zone: Option<&str>, style: Style, out: &mut Vec<u8>) {
    if is_infinite(micros) {
        return out.extend_from_slice(if micros > 0 { b"infinity" } else { b"-infinity" });
    }
    // Most values are shown in UTC, which needs no zone lookup.
    let zone = zone.map(|name| (name, if name == "UTC" { 0 } else { offset_in(name, micros) }));
    let local = zone.map_or(micros, |(_, offset)| micros.saturating_add(offset * MICROS));
    let days = local.div_euclid(DAY_MICROS);
    let shown = CivilDate::of(days);
    if style.dates == DateForm::Postgres {
        let (month, day) = (MONTHS[shown.month as usize - 1], format!("{:02}", shown.day));
        let (first, second) = if style.order == DateOrder::Dmy { (day.as_str(), month) } else { (month, day.as_str()) };
        let weekday = WEEKDAYS[days.rem_euclid(7) as usize];
        out.extend_from_slice(format!("{weekday} {first} {second} ").as_bytes());
        write_time(local.rem_euclid(DAY_MICROS), out);
        out.push(b' ');
        shown.write_year(out);
    } else {
        shown.write(style, out);
        out.push(b' ');
        write_time(local.rem_euclid(DAY_MICROS), out);
    }
    match zone {
        Some((_, offset)) if style.dates == DateForm::Iso => write_offset(offset, out),
        Some((zone, _)) => {
            out.push(b' ');
            out.extend(abbreviation_at(zone, micros).chars().take(ABBREVIATION_MAX).collect::<String>().bytes());
        }
        None => {}
    }
    shown.write_era(out);
}

/// Returns a zone's offset at a UTC timestamp, in seconds east of UTC. Returns 0 for an unknown zone.
fn offset_in(name: &str, micros: i64) -> i64 {
    Zone::parse(name).map_or(0, |zone| zone.offset_at(micros))
}
