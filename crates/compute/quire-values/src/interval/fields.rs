//! The fields of an interval: those that a type names, as in `DAY TO MINUTE`, and those that the parser has already seen.

use super::read::{HOUR, MINUTE, SECOND, Unit, parse_interval};
use crate::interval_text::write_interval;
use crate::style::IntervalForm;
use crate::{TimeContext, ValueError};

/// A field that an interval type can name, from the largest to the smallest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}

/// The range of fields of an interval type, such as `DAY TO MINUTE`. For a single field, `first` equals `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fields {
    pub first: Field,
    pub last: Field,
}

impl Fields {
    /// Returns the unit of a number without one in an interval literal: the type's smallest field.
    pub(super) fn smallest_unit(self) -> Unit {
        match self.last {
            Field::Year => Unit::Years(1),
            Field::Month => Unit::Months,
            Field::Day => Unit::Days(1),
            Field::Hour => Unit::Micros(HOUR),
            Field::Minute => Unit::Micros(MINUTE),
            Field::Second => Unit::Micros(SECOND),
        }
    }

    pub(super) fn are_minutes_and_seconds(self) -> bool {
        self == Fields { first: Field::Minute, last: Field::Second }
    }
}

/// Parses an interval literal for a type with these fields, drops the smaller fields, and formats the result. `digits` is the precision of
/// the seconds.
pub fn interval_within(text: &str, fields: Option<Fields>, digits: Option<u32>) -> Result<String, ValueError> {
    let mut value = parse_interval(text, fields, &TimeContext::unknown())?;
    let micros = value.nanoseconds / 1000;
    let (months, days, micros) = match fields.map(|fields| fields.last) {
        Some(Field::Year) => (value.months / 12 * 12, 0, 0),
        Some(Field::Month) => (value.months, 0, 0),
        Some(Field::Day) => (value.months, value.days, 0),
        Some(Field::Hour) => (value.months, value.days, micros / HOUR * HOUR),
        Some(Field::Minute) => (value.months, value.days, micros / MINUTE * MINUTE),
        Some(Field::Second) | None => (value.months, value.days, rounded(micros, digits)),
    };
    (value.months, value.days, value.nanoseconds) = (months, days, micros * 1000);
    let mut out = vec![];
    write_interval(value, IntervalForm::Postgres, &mut out);
    Ok(String::from_utf8_lossy(&out).into_owned())
}

/// Rounds microseconds to `digits` fractional digits of a second, half away from zero.
fn rounded(micros: i64, digits: Option<u32>) -> i64 {
    let unit = digits.map_or(1, |digits| 10_i64.pow(6 - digits.min(6)));
    (micros + unit / 2 * micros.signum()) / unit * unit
}

/// The set of units that an interval literal has used so far. No unit may occur twice.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct SeenUnits(u16);

impl SeenUnits {
    pub(super) const NONE: SeenUnits = SeenUnits(0);
    const SECONDS: SeenUnits = SeenUnits(0b111);
    /// The units of a time such as `04:05:06.7`: hours, minutes, seconds and their fractions.
    pub(super) const TIME: SeenUnits = SeenUnits(0b11111);

    pub(super) fn by(unit: Unit, has_fraction: bool) -> SeenUnits {
        let place = match unit {
            Unit::Micros(SECOND) if has_fraction => return SeenUnits::SECONDS,
            Unit::Micros(1) => 0,
            Unit::Micros(1000) => 1,
            Unit::Micros(SECOND) => 2,
            Unit::Micros(MINUTE) => 3,
            Unit::Micros(_) => 4,
            Unit::Days(1) => 5,
            Unit::Days(_) => 6,
            Unit::Months => 7,
            Unit::Years(1) => 8,
            Unit::Years(10) => 9,
            Unit::Years(100) => 10,
            Unit::Years(_) => 11,
        };
        SeenUnits(1 << place)
    }

    pub(super) fn meets(self, other: SeenUnits) -> bool {
        self.0 & other.0 != 0
    }

    pub(super) fn and(self, other: SeenUnits) -> SeenUnits {
        SeenUnits(self.0 | other.0)
    }
}
