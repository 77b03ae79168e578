//! `time with time zone`. A value is stored as 12 bytes that sort as in PostgreSQL: by the time in UTC, and then by the zone, from east to
//! west.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, FixedSizeBinaryBuilder, Time64MicrosecondArray};
use arrow::datatypes::{Time64MicrosecondType, TimestampMicrosecondType};
use quire_error::sqlstate;
use quire_types::TIMETZ_BYTES;

use crate::ValueError;
use crate::binary::exactly;
use crate::datetime::{DAY_MICROS, MICROS, TimeContext, Zone, parse_zoned_time, write_offset, write_time};

/// The valid offsets of a `timetz` in seconds west of UTC: less than 16 hours either way.
const WEST: std::ops::RangeInclusive<i32> = -57_599..=57_599;
/// The sign bit, which is flipped in the stored form so that negative numbers sort first.
const SIGN: i64 = i64::MIN;

/// A `timetz`: a time of day with a UTC offset.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ZonedTime {
    /// The local time of day, in microseconds since midnight.
    pub time: i64,
    /// The zone's offset in seconds west of UTC.
    pub west: i32,
}

impl ZonedTime {
    #[inline]
    pub fn to_bytes(self) -> [u8; TIMETZ_BYTES as usize] {
        let mut out = [0; TIMETZ_BYTES as usize];
        out[..8].copy_from_slice(&(self.utc() ^ SIGN).to_be_bytes());
        out[8..].copy_from_slice(&(self.west ^ i32::MIN).to_be_bytes());
        out
    }

    #[inline]
    pub fn of_bytes(bytes: &[u8]) -> ZonedTime {
        let (utc, west) = bytes.split_first_chunk::<8>().unwrap_or((&[0; 8], &[]));
        let utc = i64::from_be_bytes(*utc) ^ SIGN;
        let west = west.first_chunk::<4>().map_or(0, |west| i32::from_be_bytes(*west) ^ i32::MIN);
        ZonedTime { time: utc - i64::from(west) * MICROS, west }
    }

    /// Returns the time in microseconds since midnight UTC, which may be negative or exceed a day.
    #[inline]
    pub fn utc(self) -> i64 {
        self.time + i64::from(self.west) * MICROS
    }

    /// Converts the time to the zone that is `west` seconds west of UTC.
    pub fn in_zone(self, west: i32) -> ZonedTime {
        ZonedTime { time: (self.utc() - i64::from(west) * MICROS).rem_euclid(DAY_MICROS), west }
    }

    /// Adds microseconds to the time, wrapping around at midnight.
    pub fn plus(self, micros: i64) -> ZonedTime {
        ZonedTime { time: (self.time + micros % DAY_MICROS).rem_euclid(DAY_MICROS), ..self }
    }

    /// Appends the `timetz` as text. A POSIX zone such as `PST+106` can exceed the range of numeric offsets. Such a zone is written in
    /// POSIX form, which counts westwards, so that the text can be parsed again.
    pub fn write(self, out: &mut Vec<u8>) {
        write_time(self.time, out);
        if WEST.contains(&self.west) {
            write_offset(-i64::from(self.west), out);
        } else {
            out.extend_from_slice(b" UTC");
            write_offset(i64::from(self.west), out);
        }
    }
}

pub(crate) fn read(text: &str, time_context: &TimeContext<'_>) -> Result<ZonedTime, ValueError> {
    let (time, east) = parse_zoned_time(text, time_context)?;
    Ok(ZonedTime { time, west: -(east as i32) })
}

pub(crate) fn write_binary(bytes: &[u8], out: &mut Vec<u8>) {
    let ZonedTime { time, west } = ZonedTime::of_bytes(bytes);
    out.extend_from_slice(&time.to_be_bytes());
    out.extend_from_slice(&west.to_be_bytes());
}

pub(crate) fn read_binary(bytes: &[u8]) -> Result<ZonedTime, ValueError> {
    let [a, b, c, d, e, f, g, h, west @ ..] = exactly::<12>(bytes)?;
    let (time, west) = (i64::from_be_bytes([a, b, c, d, e, f, g, h]), i32::from_be_bytes(west));
    if !(0..=DAY_MICROS).contains(&time) {
        return Err(ValueError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "time out of range"));
    }
    if !WEST.contains(&west) {
        return Err(ValueError::new(sqlstate::INVALID_TIME_ZONE_DISPLACEMENT_VALUE, "time zone displacement out of range"));
    }
    Ok(ZonedTime { time, west })
}

/// Builds a `timetz` column from values.
pub fn zoned_times(times: impl Iterator<Item = Option<ZonedTime>>) -> ArrayRef {
    let mut out = FixedSizeBinaryBuilder::new(TIMETZ_BYTES);
    for time in times {
        match time {
            Some(time) => out.append_value(time.to_bytes()).expect("a time has as many bytes as its type"),
            None => out.append_null(),
        }
    }
    Arc::new(out.finish())
}

/// Casts `time` or `timestamptz` values to `timetz` in the session's zone. A `time` gets today's offset.
pub(crate) fn from_others(array: &ArrayRef, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let unknown = || ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("time zone \"{}\" not recognized", time_context.zone()));
    let zone = Zone::parse(time_context.zone()).ok_or_else(unknown)?;
    if let Some(times) = array.as_primitive_opt::<Time64MicrosecondType>() {
        let today = time_context.today().saturating_mul(DAY_MICROS);
        let zoned = |time: i64| ZonedTime { time, west: -(zone.offset_of_local(today.saturating_add(time)) as i32) };
        return Ok(zoned_times(times.iter().map(|time| time.map(zoned))));
    }
    let zoned = |moment: i64| {
        let east = zone.offset_at(moment);
        ZonedTime { time: moment.saturating_add(east * MICROS).rem_euclid(DAY_MICROS), west: -(east as i32) }
    };
    let is_finite = |moment: &i64| !matches!(*moment, i64::MIN | i64::MAX);
    let moments = array.as_primitive::<TimestampMicrosecondType>();
    Ok(zoned_times(moments.iter().map(|moment| moment.filter(is_finite).map(zoned))))
}

/// Casts `timetz` values to `time` by dropping the zone.
pub(crate) fn to_times(array: &ArrayRef) -> ArrayRef {
    let times = array.as_fixed_size_binary().iter().map(|bytes| bytes.map(|bytes| ZonedTime::of_bytes(bytes).time));
    Arc::new(times.collect::<Time64MicrosecondArray>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_sort_by_what_is_earlier() {
        let time_context = TimeContext::new("UTC", 0);
        let bytes = |text: &str| read(text, &time_context).expect(text).to_bytes();
        let sorted = ["00:30+15", "12:00+01", "11:00+00", "11:30+00", "12:00-01", "24:00-15:59:59"];
        for pair in sorted.windows(2) {
            assert!(bytes(pair[0]) < bytes(pair[1]), "{pair:?}");
        }
        for text in sorted {
            let time = ZonedTime::of_bytes(&bytes(text));
            let (mut shown, mut binary) = (vec![], vec![]);
            time.write(&mut shown);
            write_binary(&time.to_bytes(), &mut binary);
            assert_eq!(read_binary(&binary), Ok(time));
            assert_eq!(read(&String::from_utf8_lossy(&shown), &time_context), Ok(time));
        }
    }
}
