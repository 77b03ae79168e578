//! The values of `quire.as_of`: earlier points of the database.

use arrow::array::AsArray;
use arrow::datatypes::{IntervalMonthDayNanoType, TimestampMicrosecondType};
use quire_client::PastPoint;
use quire_error::{SqlError, sqlstate};
use quire_types::{DatabaseId, LogTime, Lsn, SqlType};
use quire_values::{DAY_MICROS, TimeContext, parse_text, write_timestamp_in};

/// Before a number that is no time.
const LSN: &str = "lsn";

/// The "database" of the locks that stand for exported snapshots. No database has this id, so no function of SQL can take such a lock.
pub const SNAPSHOT_LOCKS: DatabaseId = DatabaseId(u32::MAX);

/// What the setting says, as it is kept: `lsn` and a number, or a time that is the same in every zone. Empty is now.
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

/// The point that a kept value stands for; `None` is now.
pub(crate) fn point(kept: &str) -> Option<PastPoint> {
    read(kept, &TimeContext::new("UTC", 0))
}

/// The point of a clause AS OF: a value of the setting, or a negative interval that counts from `now`, in microseconds since 1970.
pub fn of_clause(text: &str, time_context: &TimeContext<'_>, now: i64) -> Result<PastPoint, SqlError> {
    let ago = || {
        let interval = parse_text(SqlType::Interval, text, time_context).ok()?.as_primitive_opt::<IntervalMonthDayNanoType>()?.value(0);
        let days = i64::from(interval.months) * 30 + i64::from(interval.days);
        let micros = days.checked_mul(DAY_MICROS)?.checked_add(interval.nanoseconds / 1000).filter(|micros| *micros < 0)?;
        Some(PastPoint::Time(LogTime(u64::try_from(now + micros).ok()?)))
    };
    let invalid = || {
        SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid value for AS OF: \"{text}\""))
            .with_hint("Give a timestamp, a negative interval such as '-5 min', or 'lsn 48213'.")
    };
    read(text.trim(), time_context).or_else(ago).ok_or_else(invalid)
}

/// What `pg_export_snapshot` calls the point.
pub fn exported(lsn: Lsn) -> String {
    format!("{:08X}-{:08X}-1", lsn.0 >> 32, lsn.0 & u64::from(u32::MAX))
}

/// The LSN that such a name stands for; 22023 for another text.
pub fn imported(name: &str) -> Result<Lsn, SqlError> {
    let lsn = u64::from_str_radix(&name.strip_suffix("-1").unwrap_or_default().replace('-', ""), 16).ok().map(Lsn);
    lsn.filter(|lsn| exported(*lsn) == name).ok_or_else(|| invalid_snapshot(name))
}

/// 22023.
pub fn invalid_snapshot(name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid snapshot identifier: \"{name}\""))
}

/// The value of the setting for an LSN.
pub fn setting(lsn: Lsn) -> String {
    format!("{LSN} {lsn}")
}

fn read(text: &str, time_context: &TimeContext<'_>) -> Option<PastPoint> {
    if let Some(number) = text.get(..LSN.len()).filter(|word| word.eq_ignore_ascii_case(LSN)).map(|_| text[LSN.len()..].trim()) {
        return number.parse().ok().map(|lsn| PastPoint::Lsn(Lsn(lsn)));
    }
    let read = parse_text(SqlType::Timestamptz, text, time_context).ok()?;
    let at = read.as_primitive_opt::<TimestampMicrosecondType>()?.value(0);
    u64::try_from(at).ok().filter(|at| *at < i64::MAX as u64).map(|at| PastPoint::Time(LogTime(at)))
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
