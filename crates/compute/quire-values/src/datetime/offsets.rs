//! Converts many values between UTC and the local time of one zone.
//!
//! The zone's name is parsed once. Neighbouring rows often fall on the same day, so the offset of the last day is cached.

use std::borrow::Cow;

use chrono_tz::Tz;
use quire_error::{SqlError, sqlstate};

use super::zones::Zone;
use super::{DAY_MICROS, MICROS, is_infinite};

pub struct Offsets<'a> {
    name: Cow<'a, str>,
    /// The parsed time zone. `None` for an unknown name, which is an error only once a finite value is converted.
    zone: Option<Zone>,
    utc_day: LastDay,
    local_day: LastDay,
}

impl<'a> Offsets<'a> {
    pub fn of(name: impl Into<Cow<'a, str>>) -> Offsets<'a> {
        let name: Cow<'a, str> = name.into();
        let zone = match Zone::parse(&name) {
            Some(Zone::Named(Tz::UTC | Tz::Etc__UTC | Tz::GMT)) => Some(Zone::East(0)),
            zone => zone,
        };
        Offsets { name, zone, utc_day: LastDay::Unknown, local_day: LastDay::Unknown }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Converts a UTC timestamp to local time. Returns `None` for an unknown zone or on overflow.
    #[inline]
    pub fn checked_local(&mut self, micros: i64) -> Option<i64> {
        if is_infinite(micros) {
            return Some(micros);
        }
        micros.checked_add(self.utc_day.offset(self.zone.as_ref()?, micros, Zone::offset_at) * MICROS)
    }

    /// Converts a local timestamp to UTC. Returns `None` for an unknown zone or on overflow.
    #[inline]
    pub fn checked_utc(&mut self, micros: i64) -> Option<i64> {
        if is_infinite(micros) {
            return Some(micros);
        }
        micros.checked_sub(self.local_day.offset(self.zone.as_ref()?, micros, Zone::offset_of_local) * MICROS)
    }

    /// Converts a UTC timestamp to local time. Fails with 22023 where [`Offsets::checked_local`] returns `None`.
    #[inline(always)]
    pub fn local(&mut self, micros: i64) -> Result<i64, SqlError> {
        self.checked_local(micros).ok_or_else(|| unknown_zone(self.name()))
    }

    /// Converts a local timestamp to UTC. Fails with 22023 where [`Offsets::checked_utc`] returns `None`.
    #[inline(always)]
    pub fn utc(&mut self, micros: i64) -> Result<i64, SqlError> {
        self.checked_utc(micros).ok_or_else(|| unknown_zone(self.name()))
    }
}

/// Creates the error for a time zone name that is not recognized (22023).
pub fn unknown_zone(zone: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("time zone \"{zone}\" not recognized"))
}

/// A cache of the UTC offset for the day of the last converted value.
#[derive(Clone, Copy)]
enum LastDay {
    Unknown,
    /// Only one converted timestamp has fallen on this day so far, so the UTC offsets at the day's start and end have not been looked up.
    Seen(i64),
    /// A day and its UTC offset in seconds. The offset is `None` if it changes during that day.
    Checked(i64, Option<i64>),
}

impl LastDay {
    #[inline]
    fn offset(&mut self, zone: &Zone, micros: i64, look_up: fn(Zone, i64) -> i64) -> i64 {
        match zone {
            Zone::East(seconds) => *seconds,
            Zone::Named(_) => self.cached(zone, micros, look_up),
            // A rule in POSIX form may change the clocks and change them back within a day. No zone of the tz database does.
            Zone::WithDst(_) => look_up(*zone, micros),
        }
    }

    fn cached(&mut self, zone: &Zone, micros: i64, look_up: fn(Zone, i64) -> i64) -> i64 {
        let day = micros.div_euclid(DAY_MICROS);
        match *self {
            LastDay::Checked(last, _) if last == day => {}
            LastDay::Seen(last) if last == day => {
                let start = day.saturating_mul(DAY_MICROS);
                let (first, end) = (look_up(*zone, start), look_up(*zone, start.saturating_add(DAY_MICROS - 1)));
                *self = LastDay::Checked(day, (first == end).then_some(first));
            }
            _ => *self = LastDay::Seen(day),
        }
        if let LastDay::Checked(_, Some(seconds)) = *self { seconds } else { look_up(*zone, micros) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{DAY_MICROS, MICROS, days_from_civil, local_to_utc, utc_to_local};
    use super::Offsets;

    #[test]
    fn a_run_of_values_converts_like_each_by_itself() {
        for (zone, year, month, day) in [
            ("UTC", 1970, 1, 1),
            ("+05:30", 1970, 1, 1),
            ("Europe/Berlin", 2024, 3, 31),
            ("Europe/Berlin", 2024, 10, 27),
            ("Europe/Berlin", 2150, 3, 29),
            ("America/Sao_Paulo", 2017, 10, 15),
            ("America/Sao_Paulo", 2018, 2, 18),
            ("America/New_York", 1883, 11, 18),
            ("Pacific/Apia", 2011, 12, 30),
            ("AAA3BBB,J100/2,J100/12", 2023, 4, 10),
            ("Nowhere", 2000, 1, 1),
        ] {
            let mut offsets = Offsets::of(zone);
            let half_hours = (-200..200).map(|step: i64| days_from_civil(year, month, day) * DAY_MICROS + step * 1800 * MICROS);
            for at in
                half_hours.flat_map(|at| [at - 1, at]).chain([i64::MIN, i64::MIN + 1, i64::MIN + 2, i64::MAX - 2, i64::MAX - 1, i64::MAX])
            {
                assert_eq!(offsets.checked_local(at), utc_to_local(at, zone), "{zone} {at}");
                assert_eq!(offsets.checked_utc(at), local_to_utc(at, zone), "{zone} {at}");
            }
        }
    }
}
