//! pg_cron's schedules, and the times at which they are due. All times are whole seconds since 1970.

use chrono::DateTime;
use chrono_tz::Tz;
use croner::Cron;
use croner::parser::CronParser;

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
    pub(super) fn parse(text: &str) -> Option<Schedule> {
        let text = text.to_lowercase();
        let (pattern, needs_both_days) = match text.split_whitespace().collect::<Vec<_>>()[..] {
            [count, "second" | "seconds"] => {
                return count.parse::<i64>().ok().filter(|count| (1..60).contains(count)).map(Schedule::Interval);
            }
            ["@midnight"] => ("@daily".to_string(), false),
            [name] => (name.to_string(), false),
            // As in Vixie cron, either kind of day is enough unless one of them begins with a star.
            [minute, hour, day, month, weekday] => {
                (format!("{minute} {hour} {} {month} {weekday}", day.replace('$', "L")), day.starts_with('*') || weekday.starts_with('*'))
            }
            _ => return None,
        };
        let schedule = Schedule::Calendar(Box::new(CronParser::builder().dom_and_dow(needs_both_days).build().parse(&pattern).ok()?));
        schedule.after(0, Tz::GMT).map(|_| schedule)
    }

    /// Returns the first due time after the one that was `claimed`, leaving out those that are too late at `now`.
    pub(super) fn next(&self, claimed: i64, now: i64, zone: Tz) -> Option<i64> {
        let late_max = if matches!(self, Schedule::Interval(_)) { INTERVAL_LATE_SECONDS_MAX } else { CALENDAR_LATE_SECONDS_MAX };
        self.after(claimed.max(now - late_max - 1), zone)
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
            ("* * * * * *", "never"),
        ] {
            assert_eq!(next(text, START, Tz::GMT), due, "{text}");
        }
        assert_eq!(next("0 9 * * *", START, Tz::Europe__Berlin), "01-01 08:00:00");
    }

    #[test]
    fn late_runs_catch_up_and_older_ones_are_skipped() {
        assert_eq!(next("1 seconds", START + 10, Tz::GMT), "01-01 00:00:01");
        assert_eq!(next("1 seconds", START + 100, Tz::GMT), "01-01 00:01:10");
        assert_eq!(next("@hourly", START + 3600 + 300, Tz::GMT), "01-01 01:00:00");
        assert_eq!(next("@hourly", START + 3600 + 301, Tz::GMT), "01-01 02:00:00");
    }
}
