//! Parses dates and times in every format that PostgreSQL accepts, by its rules ("Date/Time Input" and appendix B of its manual).

use super::fields::{DATE, DAY, ERA, Fields, HALF_DAY, HOUR, MINUTE, MONTH, SECOND, SPECIAL, SUMMER, TIME, WEEKDAY, YEAR, ZONE, leading};
use super::parts::{Kind, parts};
use super::words::{Label, Word, word};
use super::zones::Zone;
use super::{DAY_MICROS, DateTimeError, MICROS, TimeContext, civil_from_days};

/// The Julian day of 1970-01-01.
const JULIAN_EPOCH: i64 = 2_440_588;

/// The result of parsing a date or timestamp literal: a date and time, or a special value.
#[derive(Debug, PartialEq)]
pub(super) enum ParsedDateTime {
    Moment(Moment),
    Epoch,
    Infinity,
    MinusInfinity,
}

/// A parsed date and time of day, with an optional UTC offset.
#[derive(Debug, PartialEq)]
pub(super) struct Moment {
    /// The date in days since 1970-01-01. `None` if the year is out of range.
    pub(super) days: Option<i64>,
    /// The time of day in microseconds since midnight.
    pub(super) time: i64,
    /// The offset in seconds east of UTC, if the text specifies a zone.
    pub(super) east: Option<i64>,
}

/// Parses a date with an optional time and zone, or a special value such as `infinity`.
pub(super) fn read_moment(text: &str, time_context: &TimeContext<'_>) -> Result<ParsedDateTime, DateTimeError> {
    let mut reader = Reader::new(time_context, false);
    reader.read(text)?;
    if let Some(special) = reader.special.take() {
        return Ok(special);
    }
    if !reader.fields.has(DATE) {
        return Err(DateTimeError::Format);
    }
    let (days, time) = (reader.fields.days(), reader.fields.time());
    let local = days.and_then(|days| days.checked_mul(DAY_MICROS)?.checked_add(time));
    Ok(ParsedDateTime::Moment(Moment { days, time, east: reader.offset(local)? }))
}

/// Parses a time of day into microseconds since midnight. A date and a zone in the text are ignored.
pub(super) fn read_time(text: &str, time_context: &TimeContext<'_>) -> Result<i64, DateTimeError> {
    read_zoned_time(text, time_context).map(|(time, ..)| time)
}

/// Parses a time of day. Returns microseconds since midnight, the local timestamp if the text has a date, and the seconds east of UTC if it
/// has a zone.
pub(super) fn read_zoned_time(text: &str, time_context: &TimeContext<'_>) -> Result<(i64, Option<i64>, Option<i64>), DateTimeError> {
    let mut reader = Reader::new(time_context, true);
    reader.read(text)?;
    let fields = &reader.fields;
    let time = fields.time();
    if fields.hour > 24 || fields.minute > 59 || fields.second > 60 || time > DAY_MICROS {
        return Err(DateTimeError::Field);
    }
    // The offset of a zone with daylight saving time depends on the date.
    if !fields.has(TIME) || matches!(reader.zone, Some(Zone::Named(_) | Zone::WithDst(_))) && !fields.has(DATE) {
        return Err(DateTimeError::Format);
    }
    let days = if fields.has(DATE) { fields.days() } else { None };
    let local = days.and_then(|days| days.checked_mul(DAY_MICROS)?.checked_add(time));
    Ok((time, local, reader.offset(local)?))
}

struct Reader<'a, 'b> {
    time_context: &'b TimeContext<'a>,
    /// Whether only a time of day is being parsed, so that numbers are times and not dates.
    time_only: bool,
    fields: Fields,
    /// The date or time field that the literal's next number belongs to, if a letter such as `y` or `T` has announced it.
    label: Option<Label>,
    afternoon: Option<bool>,
    zone: Option<Zone>,
    special: Option<ParsedDateTime>,
}

impl<'a, 'b> Reader<'a, 'b> {
    fn new(time_context: &'b TimeContext<'a>, time_only: bool) -> Reader<'a, 'b> {
        let fields = Fields { order: time_context.style().order, ..Fields::default() };
        Reader { time_context, time_only, fields, label: None, afternoon: None, zone: None, special: None }
    }

    fn read(&mut self, text: &str) -> Result<(), DateTimeError> {
        let parts = parts(text).ok_or(DateTimeError::Format)?;
        let kinds: Vec<Kind> = parts.iter().map(|(kind, _)| *kind).collect();
        for (i, (kind, part)) in parts.iter().enumerate() {
            let said = match kind {
                Kind::Date => self.date(part, &kinds, i)?,
                Kind::Time => {
                    if self.label.take().is_some_and(|label| label != Label::Time) {
                        return Err(DateTimeError::Format);
                    }
                    self.fields.read_time(part)?;
                    let fields = &self.fields;
                    if fields.hour > 24 || fields.hour == 24 && (fields.minute, fields.second, fields.micros) != (0, 0, 0) {
                        return Err(DateTimeError::Field);
                    }
                    TIME
                }
                Kind::Offset => {
                    self.zone = Some(Zone::East(read_offset(part)?));
                    ZONE
                }
                Kind::Number => self.number(part, &kinds, i)?,
                Kind::Word => self.word(part, &kinds, i)?,
            };
            self.fields.see(said)?;
        }
        if self.label.is_some() {
            return Err(DateTimeError::Format);
        }
        self.fields.settle_date()?;
        if let Some(afternoon) = self.afternoon {
            match self.fields.hour {
                13.. => return Err(DateTimeError::Field),
                12 if !afternoon => self.fields.hour = 0,
                0..12 if afternoon => self.fields.hour += 12,
                _ => {}
            }
        }
        Ok(())
    }

    /// Parses a token of the kind `Date`. After the date, such a token is a zone name or a time with an offset: `America/New_York`,
    /// `040506-08`.
    fn date(&mut self, text: &str, kinds: &[Kind], i: usize) -> Result<u32, DateTimeError> {
        if self.label == Some(Label::Julian) {
            self.label = None;
            let (day, rest) = leading(text)?;
            self.julian_day(day);
            self.zone = Some(Zone::East(read_offset(rest)?));
            return Ok(DATE | TIME | ZONE);
        }
        let is_date = if self.time_only {
            i == 0 && kinds.len() > 1 && (kinds.last() == Some(&Kind::Date) || kinds[1] == Kind::Time)
        } else {
            self.label.is_none() && !self.fields.has(MONTH | DAY)
        };
        if is_date {
            return self.fields.read_date(text);
        }
        if !text.starts_with(|c: char| c.is_ascii_digit()) && self.label.is_none() {
            self.zone = Some(Zone::named(text).ok_or_else(|| DateTimeError::Zone(text.to_string()))?);
            return Ok(ZONE);
        }
        if self.label.take().is_some_and(|label| label != Label::Time) || self.fields.has(TIME) {
            return Err(DateTimeError::Format);
        }
        let (time, zone) = text.split_at(text.find('-').ok_or(DateTimeError::Format)?);
        self.zone = Some(Zone::East(read_offset(zone)?));
        Ok(self.fields.read_joined(time, self.time_only)? | ZONE)
    }

    fn number(&mut self, text: &str, kinds: &[Kind], i: usize) -> Result<u32, DateTimeError> {
        if let Some(label) = self.label.take() {
            return self.labelled(label, text);
        }
        let point = text.find('.');
        if self.time_only {
            return match point {
                Some(_) if i == 0 && kinds.len() > 1 && kinds.last() == Some(&Kind::Date) => self.fields.read_date(text),
                Some(0..=2) => Err(DateTimeError::Format),
                _ => self.fields.read_joined(text, true),
            };
        }
        match point {
            Some(_) if self.fields.seen & DATE == 0 => self.fields.read_date(text),
            Some(3..) => self.fields.read_joined(text, false),
            // Six digits or more are a date or a time, and a year only behind both.
            _ if text.len() >= 6 && (self.fields.seen & DATE == 0 || self.fields.seen & TIME == 0) => self.fields.read_joined(text, false),
            _ => self.fields.read_number(text),
        }
    }

    /// Parses a number that follows a label letter, as in `y2001m02d04`, `J2451187` or `T040506`.
    fn labelled(&mut self, label: Label, text: &str) -> Result<u32, DateTimeError> {
        let (value, rest) = leading(text)?;
        let may_have_fraction = matches!(label, Label::Julian | Label::Time | Label::Second);
        if !(rest.is_empty() || may_have_fraction && rest.starts_with('.')) {
            return Err(DateTimeError::Format);
        }
        let fields = &mut self.fields;
        let (part, field) = match label {
            Label::Year => (YEAR, &mut fields.year),
            // `m` stands for both month and minute.
            Label::Month if fields.has(MONTH | HOUR) => (MINUTE, &mut fields.minute),
            Label::Month => (MONTH, &mut fields.month),
            Label::Day => (DAY, &mut fields.day),
            Label::Hour => (HOUR, &mut fields.hour),
            Label::Minute => (MINUTE, &mut fields.minute),
            Label::Second => {
                let seconds: f64 = text.parse().map_err(|_| DateTimeError::Format)?;
                fields.micros = (seconds.fract() * 1e6).round_ties_even() as i64;
                (SECOND, &mut fields.second)
            }
            Label::Julian => {
                self.julian_day(value);
                if rest.is_empty() {
                    return Ok(DATE);
                }
                let part_of_day: f64 = rest.parse().map_err(|_| DateTimeError::Format)?;
                self.time_of_day((part_of_day * DAY_MICROS as f64) as i64);
                return Ok(DATE | TIME);
            }
            Label::Time => {
                let said = fields.read_joined(text, true)?;
                return if said == TIME { Ok(said) } else { Err(DateTimeError::Format) };
            }
            Label::Other => return Err(DateTimeError::Format),
        };
        *field = value;
        Ok(part)
    }

    fn word(&mut self, text: &str, kinds: &[Kind], i: usize) -> Result<u32, DateTimeError> {
        if let Some(zone) = Zone::abbreviated(text) {
            self.zone = Some(zone);
            return Ok(ZONE);
        }
        let Some(word) = word(text) else {
            self.zone = Some(Zone::named(text).ok_or(DateTimeError::Format)?);
            return Ok(ZONE);
        };
        Ok(match word {
            Word::Filler => 0,
            Word::Month(month) => {
                // The number before it was the day.
                let fields = &mut self.fields;
                let was_day = fields.has(MONTH) && !fields.named_month && !fields.has(DAY) && (1..=31).contains(&fields.month);
                if was_day {
                    fields.day = fields.month;
                }
                (fields.month, fields.named_month) = (month, true);
                if was_day { DAY } else { MONTH }
            }
            Word::Weekday => WEEKDAY,
            Word::Morning | Word::Afternoon => {
                self.afternoon = Some(word == Word::Afternoon);
                HALF_DAY
            }
            Word::AfterChrist | Word::BeforeChrist => {
                self.fields.before_christ = word == Word::BeforeChrist;
                ERA
            }
            Word::Now => {
                let (now, local) = (self.time_context.now(), self.time_context.local_now());
                self.time_of_day(local.rem_euclid(DAY_MICROS));
                if self.time_only {
                    return Ok(TIME);
                }
                self.day(local.div_euclid(DAY_MICROS));
                self.zone = Some(Zone::East((local - now) / MICROS));
                DATE | TIME | ZONE
            }
            Word::Zulu => {
                self.time_of_day(0);
                self.zone = Some(Zone::East(0));
                TIME | ZONE
            }
            Word::Label(Label::Time) => {
                let is_followed = matches!(kinds.get(i + 1), Some(Kind::Number | Kind::Time | Kind::Date));
                if !is_followed || !self.time_only && !self.fields.has(DATE) {
                    return Err(DateTimeError::Format);
                }
                self.label = Some(Label::Time);
                0
            }
            Word::Label(label) => {
                if self.label.replace(label).is_some() {
                    return Err(DateTimeError::Format);
                }
                0
            }
            Word::Summer => SUMMER,
            _ if self.time_only => return Err(DateTimeError::Format),
            Word::Day(from_today) => {
                self.day(self.time_context.today() + from_today);
                DATE
            }
            Word::Epoch | Word::Infinity | Word::MinusInfinity => {
                self.special = Some(match word {
                    Word::Epoch => ParsedDateTime::Epoch,
                    Word::Infinity => ParsedDateTime::Infinity,
                    _ => ParsedDateTime::MinusInfinity,
                });
                SPECIAL
            }
        })
    }

    /// Sets the date fields from days since 1970-01-01. The year needs no further adjustment.
    fn day(&mut self, days: i64) {
        let (year, month, day) = civil_from_days(days);
        (self.fields.year, self.fields.month, self.fields.day) = (year, month.into(), day.into());
        self.fields.julian = true;
    }

    fn julian_day(&mut self, day: i64) {
        self.day(day - JULIAN_EPOCH);
    }

    fn time_of_day(&mut self, micros: i64) {
        let seconds = micros / MICROS;
        (self.fields.hour, self.fields.minute, self.fields.second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
        self.fields.micros = micros % MICROS;
    }

    /// Returns the parsed zone's offset at the local time `local`, in seconds east of UTC. Returns `None` if the text has no zone.
    fn offset(&self, local: Option<i64>) -> Result<Option<i64>, DateTimeError> {
        let summer = self.fields.has(SUMMER);
        match self.zone {
            None if summer => Err(DateTimeError::Format),
            None => Ok(None),
            Some(Zone::Named(_) | Zone::WithDst(_)) if summer => Err(DateTimeError::Format),
            Some(zone) => Ok(Some(zone.offset_of_local(local.unwrap_or(0)) + if summer { 3600 } else { 0 })),
        }
    }
}

/// Parses a UTC offset such as `-08`, `+0530` or `-08:00:00` into seconds east of UTC.
fn read_offset(text: &str) -> Result<i64, DateTimeError> {
    let digits = text.strip_prefix(['+', '-']).ok_or(DateTimeError::Format)?;
    let number = |text| leading(text).map_err(|_| DateTimeError::Offset);
    let (mut hours, mut rest) = number(digits)?;
    let (mut minutes, mut seconds) = (0, 0);
    if let Some(after) = rest.strip_prefix(':') {
        (minutes, rest) = number(after)?;
        if let Some(after) = rest.strip_prefix(':') {
            (seconds, rest) = number(after)?;
        }
    } else if rest.is_empty() && digits.len() > 2 {
        (hours, minutes) = (hours / 100, hours % 100);
    }
    if hours > 15 || minutes > 59 || seconds > 59 {
        return Err(DateTimeError::Offset);
    }
    if !rest.is_empty() {
        return Err(DateTimeError::Format);
    }
    let offset = hours * 3600 + minutes * 60 + seconds;
    Ok(if text.starts_with('-') { -offset } else { offset })
}
