//! Formats intervals in the styles of `intervalstyle`.

use arrow::datatypes::IntervalMonthDayNano;
use quire_types::interval::is_infinite_span;

use crate::datetime::{write_fraction, write_time};
use crate::style::IntervalForm;

const SECOND: i64 = 1_000_000;

/// An interval split into fields for output. Years and months share one sign, and so do the time fields.
struct Parts {
    years: i64,
    months: i64,
    days: i64,
    hours: i64,
    minutes: i64,
    /// The seconds and their fraction, in microseconds.
    micros: i64,
}

pub(crate) fn write_interval(value: IntervalMonthDayNano, form: IntervalForm, out: &mut Vec<u8>) {
    if is_infinite_span(value) {
        out.extend_from_slice(if value.months > 0 { "infinity" } else { "-infinity" }.as_bytes());
        return;
    }
    let (months, time) = (i64::from(value.months), value.nanoseconds / 1000);
    let parts = Parts {
        years: months / 12,
        months: months % 12,
        days: value.days.into(),
        hours: time / (3600 * SECOND),
        minutes: time / (60 * SECOND) % 60,
        micros: time % (60 * SECOND),
    };
    match form {
        IntervalForm::Postgres => postgres(&parts, time, out),
        IntervalForm::PostgresVerbose => verbose(&parts, out),
        IntervalForm::SqlStandard => sql_standard(&parts, months, time, out),
        IntervalForm::Iso8601 => iso_8601(&parts, time, out),
    }
}

/// Appends an interval in the style `postgres`: `1 year 2 mons -3 days +04:05:06`.
fn postgres(parts: &Parts, time: i64, out: &mut Vec<u8>) {
    let mut negative_before = false;
    let mut any = false;
    for (count, unit) in [(parts.years, "year"), (parts.months, "mon"), (parts.days, "day")] {
        if count == 0 {
            continue;
        }
        let (space, sign) = (if any { " " } else { "" }, if negative_before && count > 0 { "+" } else { "" });
        out.extend_from_slice(format!("{space}{sign}{count} {unit}{}", if count == 1 { "" } else { "s" }).as_bytes());
        negative_before = count < 0;
        any = true;
    }
    if time != 0 || !any {
        if any {
            out.push(b' ');
        }
        if time < 0 {
            out.push(b'-');
        } else if negative_before {
            out.push(b'+');
        }
        write_time(time.abs(), out);
    }
}

/// Appends an interval in the style `postgres_verbose`: `@ 1 year 2 mons 3 days 4 hours 5 mins 6 secs ago`. The sign of the first field
/// decides on `ago`.
fn verbose(parts: &Parts, out: &mut Vec<u8>) {
    out.push(b'@');
    let mut ago = None;
    let units = [(parts.years, "year"), (parts.months, "mon"), (parts.days, "day"), (parts.hours, "hour"), (parts.minutes, "min")];
    for (count, unit) in units.into_iter().filter(|(count, _)| *count != 0) {
        let count = if *ago.get_or_insert(count < 0) { -count } else { count };
        out.extend_from_slice(format!(" {count} {unit}{}", if count == 1 { "" } else { "s" }).as_bytes());
    }
    if parts.micros != 0 {
        let micros = if *ago.get_or_insert(parts.micros < 0) { -parts.micros } else { parts.micros };
        out.extend_from_slice(if micros < 0 { b" -" } else { b" " });
        write_seconds(micros, out);
        out.extend_from_slice(if micros.abs() == SECOND { b" sec" } else { b" secs" });
    }
    match ago {
        None => out.extend_from_slice(b" 0"),
        Some(true) => out.extend_from_slice(b" ago"),
        Some(false) => {}
    }
}

/// Appends an interval in the style `sql_standard`: `1-2` or `3 4:05:06`, or `+1-2 -3 +4:05:06` where the standard has no form.
fn sql_standard(parts: &Parts, months: i64, time: i64, out: &mut Vec<u8>) {
    let groups = [months, parts.days, time];
    let (negative, positive) = (groups.iter().any(|g| *g < 0), groups.iter().any(|g| *g > 0));
    if !negative && !positive {
        return out.push(b'0');
    }
    let is_standard = !(negative && positive) && (months == 0 || parts.days == 0 && time == 0);
    let years = format!("{}-{}", parts.years.abs(), parts.months.abs());
    let clock = |out: &mut Vec<u8>| {
        out.extend_from_slice(format!("{}:{:02}:", parts.hours.abs(), parts.minutes.abs()).as_bytes());
        let micros = parts.micros.abs();
        out.extend_from_slice(format!("{:02}", micros / SECOND).as_bytes());
        write_fraction(micros % SECOND, out);
    };
    if !is_standard {
        let sign = |group: i64| if group < 0 { '-' } else { '+' };
        out.extend_from_slice(format!("{}{years} {}{} {}", sign(months), sign(parts.days), parts.days.abs(), sign(time)).as_bytes());
        return clock(out);
    }
    if negative {
        out.push(b'-');
    }
    if months != 0 {
        return out.extend_from_slice(years.as_bytes());
    }
    if parts.days != 0 {
        out.extend_from_slice(format!("{} ", parts.days.abs()).as_bytes());
    }
    clock(out);
}

/// Appends an interval in the style `iso_8601`: `P1Y2M3DT4H5M6S`.
fn iso_8601(parts: &Parts, time: i64, out: &mut Vec<u8>) {
    let write = |counts: &[(i64, char)], out: &mut Vec<u8>| {
        for (count, unit) in counts.iter().filter(|(count, _)| *count != 0) {
            out.extend_from_slice(format!("{count}{unit}").as_bytes());
        }
    };
    out.push(b'P');
    write(&[(parts.years, 'Y'), (parts.months, 'M'), (parts.days, 'D')], out);
    if time != 0 {
        out.push(b'T');
        write(&[(parts.hours, 'H'), (parts.minutes, 'M')], out);
        if parts.micros != 0 {
            out.extend_from_slice(if parts.micros < 0 { b"-" } else { b"" });
            write_seconds(parts.micros, out);
            out.push(b'S');
        }
    } else if out.ends_with(b"P") {
        out.extend_from_slice(b"T0S");
    }
}

/// Appends the absolute value of microseconds as seconds, with a fraction if it is not zero.
fn write_seconds(micros: i64, out: &mut Vec<u8>) {
    out.extend_from_slice((micros.abs() / SECOND).to_string().as_bytes());
    write_fraction(micros.abs() % SECOND, out);
}
