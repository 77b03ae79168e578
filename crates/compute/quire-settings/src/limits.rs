//! The values of a database's limits and expiry, as ALTER DATABASE takes them and SHOW prints them.
//!
//! No session can set these parameters. They are enforced from the catalog, never from a session's settings.

use quire_error::SqlError;
use quire_types::{EXPIRY_SETTING, LIMIT_SETTINGS, MEMORY_LIMIT_SETTING};
use quire_values::{TimeContext, write_timestamp_in};

use crate::as_of::{read_interval, read_time};
use crate::parameters::parameter;

/// The least memory limit. Below it, operators have no room to spill.
const MEMORY_BYTES_MIN: u64 = 32 << 20;
/// The latest expiry: the end of the year 9999, beyond which many clients cannot read a time.
const EXPIRY_MICROS_MAX: i64 = 253_402_300_799_999_999;

/// Returns the stored name of a limit, ignoring case.
pub fn limit_named(name: &str) -> Option<&'static str> {
    LIMIT_SETTINGS.into_iter().find(|limit| limit.eq_ignore_ascii_case(name))
}

/// Whether a name is that of a limit or of the expiry, ignoring case.
pub fn is_limit_or_expiry(name: &str) -> bool {
    limit_named(name).is_some() || name.eq_ignore_ascii_case(EXPIRY_SETTING)
}

/// Parses the value of a limit that [`limit_named`] has named; `None` is no limit. Fails with 22023.
pub fn parse_limit(name: &'static str, value: &str) -> Result<Option<u64>, SqlError> {
    let parameter = parameter(name).expect("each limit is a parameter");
    let number: u64 = parameter.check(value)?.parse().expect("a checked limit is a whole number");
    if name == MEMORY_LIMIT_SETTING && (1..MEMORY_BYTES_MIN).contains(&number) {
        return Err(parameter.invalid(value).with_hint(format!("The least limit is {}MB.", MEMORY_BYTES_MIN >> 20)));
    }
    Ok((number > 0).then_some(number))
}

/// Parses an expiry: a time, or `+` and an interval from `now`. Both `now` and the result are in microseconds since 1970. Fails with 22023
/// unless the expiry lies in the future.
pub fn parse_expiry(value: &str, time_context: &TimeContext<'_>, now: i64) -> Result<u64, SqlError> {
    // An interval needs its sign, because `2027` would otherwise be 2027 seconds.
    let at = match value.trim().strip_prefix('+') {
        Some(interval) => read_interval(interval, time_context).and_then(|micros| now.checked_add(micros)),
        None => read_time(value.trim(), time_context).and_then(|at| i64::try_from(at.0).ok()),
    };
    at.filter(|at| now < *at && *at <= EXPIRY_MICROS_MAX).and_then(|at| u64::try_from(at).ok()).ok_or_else(|| {
        let parameter = parameter(EXPIRY_SETTING).expect("the expiry is a parameter");
        parameter.invalid(value).with_hint("Give a time in the future, or an interval such as '+7 days'.")
    })
}

/// Returns a stored value as SHOW and `pg_db_role_setting` have it, which ALTER DATABASE accepts again.
pub fn shown(name: &str, value: &str) -> String {
    match value.parse::<i64>() {
        Ok(micros) if name == EXPIRY_SETTING => {
            let mut time = vec![];
            write_timestamp_in(micros, "UTC", &mut time);
            String::from_utf8_lossy(&time).into_owned()
        }
        _ => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use quire_types::{SIZE_LIMIT_SETTING, TIME_LIMIT_SETTING};
    use quire_values::DAY_MICROS;

    use super::*;

    /// 2027-01-01 00:00 UTC.
    const NOW: i64 = 1_798_761_600_000_000;

    #[test]
    fn a_limit_has_a_unit_and_zero_is_none() {
        for (name, value, expected) in [
            (SIZE_LIMIT_SETTING, "5GB", Ok(Some(5 << 30))),
            (SIZE_LIMIT_SETTING, "1MB", Ok(Some(1 << 20))),
            (SIZE_LIMIT_SETTING, "4096", Ok(Some(4096))),
            (SIZE_LIMIT_SETTING, "0", Ok(None)),
            (SIZE_LIMIT_SETTING, "-1", Err("22023")),
            (SIZE_LIMIT_SETTING, "5s", Err("22023")),
            (SIZE_LIMIT_SETTING, "1000TB", Err("22023")),
            (MEMORY_LIMIT_SETTING, "32MB", Ok(Some(32 << 20))),
            (MEMORY_LIMIT_SETTING, "1MB", Err("22023")),
            (MEMORY_LIMIT_SETTING, "0", Ok(None)),
            (TIME_LIMIT_SETTING, "1.5s", Ok(Some(1500))),
            (TIME_LIMIT_SETTING, "1MB", Err("22023")),
        ] {
            assert_eq!(parse_limit(name, value).map_err(|error| error.code), expected, "{name} = {value}");
        }
        assert_eq!(limit_named("Quire.Size_Limit"), Some(SIZE_LIMIT_SETTING));
        assert!(is_limit_or_expiry("Quire.Expires_At") && !is_limit_or_expiry("quire.iceberg"));
        assert_eq!(shown(SIZE_LIMIT_SETTING, "4096"), "4096");
    }

    #[test]
    fn an_expiry_lies_in_the_future_and_parses_again_as_it_is_shown() {
        let time_context = TimeContext::new("Europe/Berlin", NOW);
        let parse = |value: &str| parse_expiry(value, &time_context, NOW).map_err(|error| error.code);
        for (value, days) in [("+7 days", 7), (" + 1 month", 30), ("2027-01-03 01:00", 2), ("2027-02-01 00:00Z", 31)] {
            let at = (NOW + days * DAY_MICROS) as u64;
            assert_eq!(parse(value), Ok(at), "{value}");
            assert_eq!(parse(&shown(EXPIRY_SETTING, &at.to_string())), Ok(at), "{value}");
        }
        for value in ["2026-12-31", "2027-01-01 00:00Z", "+0 s", "+-1 day", "+9000 years", "+infinity", "infinity", "2027", "7 days", ""] {
            assert_eq!(parse(value), Err("22023"), "{value}");
        }
    }
}
