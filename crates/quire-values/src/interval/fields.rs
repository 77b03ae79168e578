//! Which parts an interval has: those that its type names, as in `DAY TO MINUTE`, and those that a text has counted already.

use super::read::{HOUR, MINUTE, SECOND, Unit, parse_interval};
use crate::interval_text::write_interval;
use crate::style::IntervalForm;
use crate::{TimeContext, ValueError};

/// The fields that a type can name, the largest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}

/// `DAY TO MINUTE`; of a single field both are that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fields {
    pub first: Field,
    pub last: Field,
}

impl Fields {
    /// What a number without a unit counts.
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

/// A text read as an interval of these fields, written back without what they have no room for. `digits` are those of a second's fraction.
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

/// Half a unit goes away from zero.
fn rounded(micros: i64, digits: Option<u32>) -> i64 {
    let unit = digits.map_or(1, |digits| 10_i64.pow(6 - digits.min(6)));
    (micros + unit / 2 * micros.signum()) / unit * unit
}

/// What a text has counted: no part may come twice.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Counted(u16);

impl Counted {
    pub(super) const NONE: Counted = Counted(0);
    const SECONDS: Counted = Counted(0b111);
    /// Hours, minutes, and seconds with their fractions.
    pub(super) const TIME: Counted = Counted(0b11111);

    pub(super) fn by(unit: Unit, has_fraction: bool) -> Counted {
        let place = match unit {
            Unit::Micros(SECOND) if has_fraction => return Counted::SECONDS,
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
        Counted(1 << place)
    }

    pub(super) fn meets(self, other: Counted) -> bool {
        self.0 & other.0 != 0
    }

    pub(super) fn and(self, other: Counted) -> Counted {
        Counted(self.0 | other.0)
    }
}
