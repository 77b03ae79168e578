//! pg_cron's schedules, and the times at which they are due. All times are whole seconds since 1970.

use chrono::{DateTime, Datelike, NaiveDate};
use chrono_tz::Tz;
use croner::parser::CronParser;
use croner::{Cron, Weekday};

/// How late a run of an interval schedule may start. This outlasts a failover or the loss of a node, and bounds the runs that catch up.
const INTERVAL_LATE_SECONDS_MAX: i64 = 30;
/// How late a run of a calendar schedule may start: long enough to start a node on a new machine.
const CALENDAR_LATE_SECONDS_MAX: i64 = 300;

/// The times at which a job is due.
pub(super) enum Schedule {
    /// Each multiple of this many seconds.
    Interval(i64),
    Calendar(Box<Cron>),
}

impl Schedule {
    /// Parses a schedule. Returns `None` if it is invalid, or names a day that never comes. `cron.check_schedule` tells users the syntax.
    /// As in pg_cron, words after a name or after the fifth field are ignored.
    pub(super) fn parse(text: &str) -> Option<Schedule> {
        let text = text.to_lowercase();
        let (pattern, needs_both_days) = match text.split_whitespace().collect::<Vec<_>>()[..] {
            [count, "second" | "seconds"] => {
                return count.parse::<i64>().ok().filter(|count| (1..60).contains(count)).map(Schedule::Interval);
            }
            ["@midnight", ..] => ("@daily".to_string(), false),
            [name, ..] if name.starts_with('@') => (name.to_string(), false),
            // As in Vixie cron, either kind of day is enough unless one of them begins with a star.
            [minute, hour, day, month, weekday, ..] => {
                (format!("{minute} {hour} {} {month} {weekday}", day.replace('$', "L")), day.starts_with('*') || weekday.starts_with('*'))
            }
            _ => return None,
        };
        let cron = CronParser::builder().dom_and_dow(needs_both_days).build().parse(&pattern).ok()?;
        has_a_day(&cron).then(|| Schedule::Calendar(Box::new(cron)))
    }

    /// Returns the first due time after the one that was `claimed`, leaving out those that are too late at `now`.
    pub(super) fn next(&self, claimed: i64, now: i64, zone: Tz) -> Option<i64> {
        let late_max = if matches!(self, Schedule::Interval(_)) { INTERVAL_LATE_SECONDS_MAX } else { CALENDAR_LATE_SECONDS_MAX };
        self.after(claimed.max(now - late_max - 1), zone)
    }

    /// Returns the time up to which due times are skipped after a run that has outlasted the interval. As in pg_cron, one run follows at
    /// once. Times have fractions here.
    pub(super) fn skipped_after(&self, seconds_run: f64, ended: f64) -> Option<i64> {
        match self {
            Schedule::Interval(seconds) if seconds_run >= *seconds as f64 => Some(ended as i64 - seconds),
            _ => None,
        }
    }

    fn after(&self, time: i64, zone: Tz) -> Option<i64> {
        match self {
            Schedule::Interval(seconds) => (time / seconds).checked_add(1)?.checked_mul(*seconds),
            Schedule::Calendar(cron) => {
                let time = DateTime::from_timestamp(time, 0)?.with_timezone(&zone);
                cron.find_next_occurrence(&time, false).ok().map(|next| next.timestamp())
            }
        }
    }
}

/// Whether any day matches a pattern. Without one, the library's search for the next time would go on for thousands of years.
fn has_a_day(cron: &Cron) -> bool {
    // In 28 years, each month has each of its lengths and begins on each day of the week.
    let years = 2000..2028;
    let months = (1..=12).filter(|month| cron.pattern.month_match(*month).is_ok_and(|matches| matches));
    let mut days = months
        .flat_map(|month| years.clone().flat_map(move |year| (1..=31).filter_map(move |day| NaiveDate::from_ymd_opt(year, month, day))));
    let weekday = |day: NaiveDate| Weekday::from_days_from_sunday(day.weekday().num_days_from_sunday());
    days.any(|day| cron.pattern.day_match(day.year(), day.month(), day.day(), weekday(day)).is_ok_and(|matches| matches))
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;
    use chrono_tz::Tz;

    use super::Schedule;

    /// Monday, 2024-01-01 00:00:00 UTC.
    const START: i64 = 1_704_067_200;

    fn next(text: &str, now: i64, zone: Tz) -> String {
        let due = Schedule::parse(text).and_then(|schedule| schedule.next(START, now, zone));
        due.and_then(|due| DateTime::from_timestamp(due, 0)).map_or_else(|| "never".into(), |due| due.format("%m-%d %T").to_string())
    }

    #[test]
    fn schedules_are_due_when_pg_cron_runs_them() {
        for (text, due) in [
            ("5 seconds", "01-01 00:00:05"),
            (" 1  SECOND", "01-01 00:00:01"),
            ("*/5 * * * *", "01-01 00:05:00"),
            ("@hourly", "01-01 01:00:00"),
            ("@midnight", "01-02 00:00:00"),
            ("0 12 $ feb *", "02-29 12:00:00"),
            ("0 0 * * 7", "01-07 00:00:00"),
            ("0 0 20 * fri", "01-05 00:00:00"),
            ("0 0 */2 * tue", "01-09 00:00:00"),
            ("0 0 30 2 *", "never"),
            ("60 seconds", "never"),
            ("0 0 31 2,4,jun */2", "never"),
            ("0 0 31 2 mon", "02-05 00:00:00"),
            ("*/5 * * * * *", "01-01 00:05:00"),
            ("@daily at last", "01-02 00:00:00"),
        ] {
            assert_eq!(next(text, START, Tz::GMT), due, "{text}");
        }
        assert_eq!(next("0 9 * * *", START, Tz::Europe__Berlin), "01-01 08:00:00");
    }

    #[test]
    fn schedules_that_are_never_due_are_not_searched() {
        for text in ["5 1 31 2 *", "0 0 30-31 feb */2", "0 0 31 4,6,9,11 *"] {
            assert!(Schedule::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn late_runs_catch_up_and_older_ones_are_skipped() {
        assert_eq!(next("1 seconds", START + 10, Tz::GMT), "01-01 00:00:01");
        assert_eq!(next("1 seconds", START + 100, Tz::GMT), "01-01 00:01:10");
        assert_eq!(next("@hourly", START + 3600 + 300, Tz::GMT), "01-01 01:00:00");
        assert_eq!(next("@hourly", START + 3600 + 301, Tz::GMT), "01-01 02:00:00");
    }
}
