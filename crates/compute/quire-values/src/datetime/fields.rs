//! The fields of a date and time that have been parsed so far, and the rules that assign the next number to a field.
//!
//! As in PostgreSQL, position decides: a leading number of more than two digits is the year, and otherwise `datestyle` gives the order.

use super::words::{Word, word};
use super::{DateTimeError, civil_from_days, days_from_civil, days_in_month};
use crate::style::DateOrder;

/// The flag for the year in the bit set of the parsed fields of a date literal. No field may occur twice.
pub(super) const YEAR: u32 = 1;
pub(super) const MONTH: u32 = 1 << 1;
pub(super) const DAY: u32 = 1 << 2;
pub(super) const DATE: u32 = YEAR | MONTH | DAY;
pub(super) const HOUR: u32 = 1 << 3;
pub(super) const MINUTE: u32 = 1 << 4;
pub(super) const SECOND: u32 = 1 << 5;
pub(super) const TIME: u32 = HOUR | MINUTE | SECOND;
pub(super) const ZONE: u32 = 1 << 6;
pub(super) const SUMMER: u32 = 1 << 7;
pub(super) const DAY_OF_YEAR: u32 = 1 << 8;
pub(super) const WEEKDAY: u32 = 1 << 9;
pub(super) const HALF_DAY: u32 = 1 << 10;
pub(super) const ERA: u32 = 1 << 11;
pub(super) const SPECIAL: u32 = 1 << 12;

/// The fields of a date and time during parsing, and how they were written.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) seen: u32,
    pub(super) order: DateOrder,
    pub(super) year: i64,
    pub(super) month: i64,
    pub(super) day: i64,
    pub(super) day_of_year: i64,
    pub(super) hour: i64,
    pub(super) minute: i64,
    pub(super) second: i64,
    pub(super) micros: i64,
    /// Whether the year was written with one or two digits.
    pub(super) short_year: bool,
    pub(super) named_month: bool,
    /// Whether the parsed date was computed from a day number, so that its year needs no adjustment.
    pub(super) julian: bool,
    pub(super) before_christ: bool,
}

/// Splits a text into its leading number and the rest.
pub(super) fn leading(text: &str) -> Result<(i64, &str), DateTimeError> {
    let end = text.bytes().take_while(u8::is_ascii_digit).count();
    let number = if end == 0 { 0 } else { text[..end].parse::<i32>().map_err(|_| DateTimeError::Field)? };
    Ok((number.into(), &text[end..]))
}

/// Parses a fraction of a second such as `.25` into microseconds.
fn fraction(text: &str) -> Result<i64, DateTimeError> {
    if text == "." {
        return Ok(0);
    }
    let seconds: f64 = text.parse().map_err(|_| DateTimeError::Format)?;
    Ok((seconds * 1e6).round_ties_even() as i64)
}

impl Fields {
    /// Records that these date or time fields have been parsed. Fails if one of them was already seen.
    pub(super) fn see(&mut self, parts: u32) -> Result<(), DateTimeError> {
        if self.seen & parts != 0 {
            return Err(DateTimeError::Format);
        }
        self.seen |= parts;
        Ok(())
    }

    pub(super) fn has(&self, parts: u32) -> bool {
        self.seen & parts == parts
    }

    /// Parses a date such as `1/8/1999` or `08-jan-99`. Returns the flags of the fields that it set.
    pub(super) fn read_date(&mut self, text: &str) -> Result<u32, DateTimeError> {
        let before = self.seen;
        let mut numbers = vec![];
        let mut rest = text;
        while !rest.is_empty() {
            rest = rest.trim_start_matches(|c: char| !c.is_ascii_alphanumeric());
            let is_number = rest.starts_with(|c: char| c.is_ascii_digit());
            let end = rest.find(|c: char| c.is_ascii_digit() != is_number || !c.is_ascii_alphanumeric()).unwrap_or(rest.len());
            let (part, after) = rest.split_at(end);
            if is_number {
                numbers.push(part);
            } else {
                let Some(Word::Month(month)) = word(part) else { return Err(DateTimeError::Format) };
                self.see(MONTH)?;
                (self.month, self.named_month) = (month, true);
            }
            // Any single character is a separator.
            rest = after.get(1..).unwrap_or_default();
        }
        for number in numbers {
            let parts = self.read_number(number)?;
            self.see(parts)?;
        }
        if self.seen & !(DAY_OF_YEAR | ZONE) != DATE {
            return Err(DateTimeError::Format);
        }
        let said = self.seen & !before;
        self.seen = before;
        Ok(said)
    }

    /// Assigns a lone number to the year, month or day of a date being parsed, depending on the fields already seen. Returns the flags of
    /// the fields that it set.
    pub(super) fn read_number(&mut self, text: &str) -> Result<u32, DateTimeError> {
        let (value, rest) = leading(text)?;
        let digits = text.len() - rest.len();
        if digits == 0 {
            return Err(DateTimeError::Format);
        }
        if rest.starts_with('.') {
            // More than two digits before a point are a time: 040506.789
            if digits > 2 {
                return self.read_joined(text, true);
            }
            self.micros = fraction(rest)?;
        } else if !rest.is_empty() {
            return Err(DateTimeError::Format);
        }
        if text.len() == 3 && self.seen & DATE == YEAR && (1..=366).contains(&value) {
            self.day_of_year = value;
            return Ok(DAY_OF_YEAR | MONTH | DAY);
        }
        let is_year = text.len() >= 3 || self.order == DateOrder::Ymd;
        let part = match self.seen & DATE {
            0 if is_year => YEAR,
            0 if self.order == DateOrder::Dmy => DAY,
            0 => MONTH,
            YEAR => MONTH,
            MONTH if self.named_month && is_year => YEAR,
            MONTH => DAY,
            parts if parts == YEAR | MONTH => {
                if self.named_month && text.len() >= 3 && self.short_year {
                    // In 08-Jan-1999 with year-first order, the supposed year turns out to be the day.
                    self.day = self.year;
                    self.year = value;
                    self.short_year = false;
                    return Ok(DAY);
                }
                DAY
            }
            DAY => MONTH,
            parts if parts == MONTH | DAY => YEAR,
            DATE => return self.read_joined(text, false),
            _ => return Err(DateTimeError::Format),
        };
        match part {
            YEAR => (self.year, self.short_year) = (value, text.len() <= 2),
            MONTH => self.month = value,
            _ => self.day = value,
        }
        Ok(part)
    }

    /// Parses a date or time without separators: `19990108`, `990108`, `040506`, `0405`, `040506.789`. After a date, the digits are a time.
    pub(super) fn read_joined(&mut self, text: &str, has_date: bool) -> Result<u32, DateTimeError> {
        let (digits, point) = text.find('.').map_or((text, ""), |at| text.split_at(at));
        if !digits.bytes().all(|b| b.is_ascii_digit()) {
            return Err(DateTimeError::Format);
        }
        let number = |part: &str| part.parse::<i64>().unwrap_or(i64::MAX);
        if !point.is_empty() {
            self.micros = fraction(point)?;
        } else if !has_date && !self.has(DATE) && digits.len() >= 6 {
            let (rest, day) = digits.split_at(digits.len() - 2);
            let (year, month) = rest.split_at(rest.len() - 2);
            (self.year, self.month, self.day) = (number(year), number(month), number(day));
            self.short_year |= year.len() == 2;
            return Ok(DATE);
        }
        if !self.has(TIME) && matches!(digits.len(), 4 | 6) {
            let (hour, rest) = digits.split_at(2);
            let (minute, second) = rest.split_at(2);
            (self.hour, self.minute) = (number(hour), number(minute));
            self.second = if second.is_empty() { 0 } else { number(second) };
            return Ok(TIME);
        }
        Err(DateTimeError::Format)
    }

    /// Parses a time with colons, such as `04:05` or `04:05:06.789`. `05:06.789` means minutes and seconds.
    pub(super) fn read_time(&mut self, text: &str) -> Result<(), DateTimeError> {
        let (first, rest) = leading(text)?;
        let (second, rest) = leading(rest.strip_prefix(':').ok_or(DateTimeError::Format)?)?;
        (self.hour, self.minute, self.second) = (first, second, 0);
        if rest.starts_with('.') {
            (self.hour, self.minute, self.second) = (0, first, second);
            self.micros = fraction(rest)?;
        } else if let Some(rest) = rest.strip_prefix(':') {
            let (seconds, rest) = leading(rest)?;
            self.second = seconds;
            match rest {
                "" => self.micros = 0,
                rest if rest.starts_with('.') => self.micros = fraction(rest)?,
                _ => return Err(DateTimeError::Format),
            }
        } else if rest.is_empty() {
            self.micros = 0;
        } else {
            return Err(DateTimeError::Format);
        }
        if self.minute > 59 || self.second > 60 { Err(DateTimeError::Field) } else { Ok(()) }
    }

    /// Validates the parsed date, and resolves BC years, two-digit years and the day of the year.
    pub(super) fn settle_date(&mut self) -> Result<(), DateTimeError> {
        if self.has(YEAR) && !self.julian {
            if self.before_christ {
                if self.year <= 0 {
                    return Err(DateTimeError::Field);
                }
                self.year = 1 - self.year;
            } else if self.short_year {
                self.year += if self.year < 70 { 2000 } else { 1900 };
            } else if self.year <= 0 {
                return Err(DateTimeError::Field);
            }
        }
        if self.has(DAY_OF_YEAR) {
            let (year, month, day) = civil_from_days(days_from_civil(self.year, 1, 1) + self.day_of_year - 1);
            (self.year, self.month, self.day) = (year, month.into(), day.into());
        }
        if self.has(MONTH) && !(1..=12).contains(&self.month) || self.has(DAY) && !(1..=31).contains(&self.day) {
            return Err(DateTimeError::MonthOrDay);
        }
        if self.has(DATE) && self.day > days_in_month(self.year, self.month as u32).into() {
            return Err(DateTimeError::Field);
        }
        Ok(())
    }

    /// Returns the parsed date in days since 1970-01-01, or `None` if the year is out of range.
    pub(super) fn days(&self) -> Option<i64> {
        let known = (-10_000..=6_000_000).contains(&self.year);
        known.then(|| days_from_civil(self.year, self.month as u32, self.day as u32))
    }

    /// Returns the parsed time in microseconds since midnight.
    pub(super) fn time(&self) -> i64 {
        ((self.hour * 60 + self.minute) * 60 + self.second) * super::MICROS + self.micros
    }
}
