//! Names of time zones: those of the tz database, and zones as POSIX writes them, in which west is positive (`<-05>+05`, `UTC+3`).

use arrow::array::AsArray;
use arrow::datatypes::IntervalMonthDayNanoType;
use quire_types::SqlType;
use quire_values::{TimeContext, is_posix_zone, parse_text};

/// The largest offset of a time zone: just under a week, as in PostgreSQL.
const OFFSET_SECONDS_MAX: f64 = 7.0 * 24.0 * 3600.0 - 1.0;

/// Normalizes a time zone as `SHOW timezone` prints it: a name in the tz database's spelling, a POSIX zone in upper case, and hours or an
/// interval east of UTC in POSIX form. Returns `None` for an unknown zone.
pub(crate) fn named(value: &str) -> Option<String> {
    if let Some(seconds) = value.parse::<f64>().ok().map(|hours| hours * 3600.0).or_else(|| interval_seconds(value)) {
        return of_offset(seconds);
    }
    let found = chrono_tz::TZ_VARIANTS.iter().find(|tz| tz.name().eq_ignore_ascii_case(value));
    found.map(|tz| tz.name().to_string()).or_else(|| Some(value.to_ascii_uppercase()).filter(|zone| is_posix_zone(zone)))
}

/// Parses a value such as `interval '2 hours'` to seconds. The interval may have neither months nor days.
fn interval_seconds(value: &str) -> Option<f64> {
    let (word, quoted) = value.split_once('\'')?;
    let text = quoted.strip_suffix('\'').filter(|_| word.trim_end().eq_ignore_ascii_case("interval"))?;
    let span = parse_text(SqlType::Interval, text, &TimeContext::unknown()).ok()?.as_primitive::<IntervalMonthDayNanoType>().value(0);
    (span.months == 0 && span.days == 0).then_some((span.nanoseconds / 1_000_000_000) as f64)
}

fn of_offset(seconds_east: f64) -> Option<String> {
    let seconds = Some(seconds_east.abs().round()).filter(|seconds| *seconds <= OFFSET_SECONDS_MAX)? as i64;
    let (east, west) = if seconds_east < 0.0 && seconds > 0 { ('-', '+') } else { ('+', '-') };
    let digits = match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (hours, 0, 0) => format!("{hours:02}"),
        (hours, minutes, 0) => format!("{hours:02}:{minutes:02}"),
        (hours, minutes, seconds) => format!("{hours:02}:{minutes:02}:{seconds:02}"),
    };
    Some(format!("<{east}{digits}>{west}{digits}"))
}

/// Other names of UTC. They are replaced by `UTC`, so that plans are better and can be shared.
const UTC: [&str; 7] = ["Etc/UCT", "Etc/UTC", "Etc/Universal", "Etc/Zulu", "UCT", "Universal", "Zulu"];

/// Converts a zone that [`named`] has normalized to the form that Arrow types carry. Only Quire's functions understand the POSIX form.
pub(crate) fn arrow_name(zone: &str) -> String {
    match zone {
        _ if UTC.contains(&zone) => "UTC".to_string(),
        // Without a name the functions would count the offset east.
        _ if zone.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-')) => format!("<>{zone}"),
        _ => zone.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::{arrow_name, named};

    #[test]
    fn zones_are_shown_as_postgres_shows_them() {
        for (value, shown, arrow) in [
            ("utc", "UTC", "UTC"),
            ("europe/berlin", "Europe/Berlin", "Europe/Berlin"),
            ("-5", "<-05>+05", "<-05>+05"),
            ("5.5", "<+05:30>-05:30", "<+05:30>-05:30"),
            ("interval '1 hour 2 min 3 sec'", "<+01:02:03>-01:02:03", "<+01:02:03>-01:02:03"),
            ("utc+3", "UTC+3", "UTC+3"),
            ("+02:00", "+02:00", "<>+02:00"),
            ("etc/utc", "Etc/UTC", "UTC"),
            ("Etc/GMT+3", "Etc/GMT+3", "Etc/GMT+3"),
            ("EST5EDT", "EST5EDT", "EST5EDT"),
        ] {
            let zone = named(value).unwrap_or_default();
            assert_eq!((zone.as_str(), arrow_name(&zone).as_str()), (shown, arrow), "{value}");
        }
        for value in ["EDT", "z", "200", "Mars/Olympus", "", "UTC+"] {
            assert_eq!(named(value), None, "{value}");
        }
    }
}
