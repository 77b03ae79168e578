//! The values of `quire.as_of`: earlier points of the database.

use arrow::array::AsArray;
use arrow::datatypes::{IntervalMonthDayNanoType, TimestampMicrosecondType};
use quire_client::PastPoint;
use quire_error::{SqlError, sqlstate};
use quire_types::{DatabaseId, LogTime, Lsn, SqlType};
use quire_values::{DAY_MICROS, TimeContext, parse_text, write_timestamp_in};

/// The word that marks a value of `quire.as_of` as an LSN and not a time.
const LSN: &str = "lsn";

/// The database id of the locks that stand for exported snapshots. No database has this id, so no SQL function can take such a lock.
pub const SNAPSHOT_LOCKS: DatabaseId = DatabaseId(u32::MAX);

/// Normalizes a value of `quire.as_of` to `lsn` and a number, or a time in UTC. The empty string means now. Returns `None` if the value is
/// invalid.
pub(crate) fn normalized(text: &str, time_context: &TimeContext<'_>) -> Option<String> {
    let text = text.trim();
    if text.is_empty() {
        return Some(String::new());
    }
    match read(text, time_context)? {
        PastPoint::Lsn(lsn) => Some(setting(lsn)),
        PastPoint::Time(at) => {
            let mut time = vec![];
            write_timestamp_in(i64::try_from(at.0).ok()?, "UTC", &mut time);
            String::from_utf8(time).ok()
        }
    }
}

/// Returns the earlier time or LSN that a normalized value of `quire.as_of` stands for, or `None` for now.
pub(crate) fn point(kept: &str) -> Option<PastPoint> {
    read(kept, &TimeContext::new("UTC", 0))
}

/// Parses the argument of AS OF: a value of `quire.as_of`, or a negative interval relative to `now`, which is in microseconds since 1970.
pub fn of_clause(text: &str, time_context: &TimeContext<'_>, now: i64) -> Result<PastPoint, SqlError> {
    let ago = || {
        let micros = read_interval(text, time_context).filter(|micros| *micros < 0)?;
        Some(PastPoint::Time(LogTime(u64::try_from(now + micros).ok()?)))
    };
    let invalid = || {
        SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid value for AS OF: \"{text}\""))
            .with_hint("Give a timestamp, a negative interval such as '-5 min', or 'lsn 48213'.")
    };
    read(text.trim(), time_context).or_else(ago).ok_or_else(invalid)
}

/// Returns the snapshot identifier that `pg_export_snapshot` gives an LSN.
pub fn exported(lsn: Lsn) -> String {
    format!("{:08X}-{:08X}-1", lsn.0 >> 32, lsn.0 & u64::from(u32::MAX))
}

/// Parses an exported snapshot identifier to its LSN. Fails with 22023 for any other text.
pub fn imported(name: &str) -> Result<Lsn, SqlError> {
    let lsn = u64::from_str_radix(&name.strip_suffix("-1").unwrap_or_default().replace('-', ""), 16).ok().map(Lsn);
    lsn.filter(|lsn| exported(*lsn) == name).ok_or_else(|| invalid_snapshot(name))
}

/// Builds the error 22023 for an invalid snapshot identifier.
pub fn invalid_snapshot(name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid snapshot identifier: \"{name}\""))
}

/// Returns the value of the parameter `quire.as_of` that makes a session read the database as of an LSN.
pub fn setting(lsn: Lsn) -> String {
    format!("{LSN} {lsn}")
}

fn read(text: &str, time_context: &TimeContext<'_>) -> Option<PastPoint> {
    if let Some(number) = text.get(..LSN.len()).filter(|word| word.eq_ignore_ascii_case(LSN)).map(|_| text[LSN.len()..].trim()) {
        return number.parse().ok().map(|lsn| PastPoint::Lsn(Lsn(lsn)));
    }
    read_time(text, time_context).map(PastPoint::Time)
}

/// Parses a finite time that is not before 1970.
pub(crate) fn read_time(text: &str, time_context: &TimeContext<'_>) -> Option<LogTime> {
    let read = parse_text(SqlType::Timestamptz, text, time_context).ok()?;
    let at = read.as_primitive_opt::<TimestampMicrosecondType>()?.value(0);
    u64::try_from(at).ok().filter(|at| *at < i64::MAX as u64).map(LogTime)
}

/// Parses an interval to microseconds, with 30 days for a month.
pub(crate) fn read_interval(text: &str, time_context: &TimeContext<'_>) -> Option<i64> {
    let interval = parse_text(SqlType::Interval, text, time_context).ok()?.as_primitive_opt::<IntervalMonthDayNanoType>()?.value(0);
    let days = i64::from(interval.months) * 30 + i64::from(interval.days);
    days.checked_mul(DAY_MICROS)?.checked_add(interval.nanoseconds / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_is_a_time_or_an_lsn() {
        let time_context = TimeContext::new("Europe/Berlin", 0);
        for (said, kept) in [
            ("", Some("")),
            ("lsn 123", Some("lsn 123")),
            (" LSN  7 ", Some("lsn 7")),
            ("2026-12-01 10:00", Some("2026-12-01 09:00:00+00")),
            ("2026-12-01 10:00:00.5Z", Some("2026-12-01 10:00:00.5+00")),
            ("lsn", None),
            ("lsn -1", None),
            ("soon", None),
            ("infinity", None),
            ("1969-12-31", None),
        ] {
            let found = normalized(said, &time_context);
            assert_eq!(found.as_deref(), kept, "{said}");
            // As it is kept it means the same wherever it is read.
            assert_eq!(
                found.map(|kept| (normalized(&kept, &time_context), point(&kept))),
                kept.map(|kept| (Some(kept.into()), read(said.trim(), &time_context)))
            );
        }
    }
}
