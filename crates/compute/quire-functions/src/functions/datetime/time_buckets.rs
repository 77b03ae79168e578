//! `time_bucket`: the start of the period of a given width in which a date or timestamp lies, with DuckDB's answers.
//!
//! No form reads the session's time zone. A `timestamptz` counts in UTC, unless the call names a zone.

use arrow::array::ArrayRef;
use arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::datetime::Offsets;
use quire_values::interval::{is_infinite_span, negated};

use super::calendar::{Civil, DAY, JULIAN_EPOCH, add_interval, at_zone, is_infinite, is_infinite_date, out_of_range};
use crate::functions::base::column_builders::{Row, dates, timestamps, timestamptzs};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Date, Interval, Text, Timestamp, Timestamptz};
use crate::functions::base::overloads::ResultType::Is;
use crate::functions::base::overloads::{Function, each2, each3, form};
use crate::functions::base::prepared::PreparedTexts;

/// The default origin, 2000-01-03. Weeks begin on that Monday. Buckets of months read only its month, and so begin in January.
const ORIGIN: i64 = 10_959 * DAY;
/// The earliest timestamp, which is the start of the first Julian day.
const FIRST_MOMENT: i64 = -JULIAN_EPOCH * DAY;

pub(super) fn udf() -> ScalarUDF {
    let forms = vec![
        form(&[Interval, Timestamp], Is(Timestamp), |call| timestamps(each2(call.interval(0), call.micros(1), bucket))),
        form(&[Interval, Timestamptz], Is(Timestamptz), |call| timestamptzs(each2(call.interval(0), call.micros(1), bucket))),
        form(&[Interval, Date], Is(Date), |call| {
            dates(each2(call.interval(0), call.date(1), |width, day| Ok(bucket(width, midnight_of(day)?)?.map(day_of))))
        }),
        form(&[Interval, Timestamp, Timestamp], Is(Timestamp), |call| {
            timestamps(each3(call.interval(0), call.micros(1), call.micros(2), bucket_from))
        }),
        form(&[Interval, Timestamptz, Timestamptz], Is(Timestamptz), |call| {
            timestamptzs(each3(call.interval(0), call.micros(1), call.micros(2), bucket_from))
        }),
        form(&[Interval, Date, Date], Is(Date), |call| {
            dates(each3(call.interval(0), call.date(1), call.date(2), |width, day, origin| {
                Ok(bucket_from(width, midnight_of(day)?, midnight_of(origin)?)?.map(day_of))
            }))
        }),
        form(&[Interval, Timestamp, Interval], Is(Timestamp), |call| {
            timestamps(each3(call.interval(0), call.micros(1), call.interval(2), shifted_bucket))
        }),
        form(&[Interval, Timestamptz, Interval], Is(Timestamptz), |call| {
            timestamptzs(each3(call.interval(0), call.micros(1), call.interval(2), shifted_bucket))
        }),
        form(&[Interval, Date, Interval], Is(Date), |call| {
            dates(each3(call.interval(0), call.date(1), call.interval(2), |width, day, offset| {
                Ok(shifted_bucket(width, midnight_of(day)?, offset)?.map(day_of))
            }))
        }),
        form(&[Interval, Timestamptz, Text], Is(Timestamptz), buckets_in_zones),
    ];
    Function::udf("quire_time_bucket", forms)
}

/// The width of a bucket, which is positive.
#[derive(Clone, Copy)]
enum Width {
    Micros(i64),
    Months(i64),
}

impl Width {
    #[inline]
    fn of(span: IntervalMonthDayNano) -> Result<Width, SqlError> {
        if is_infinite_span(span) {
            return Err(bad_width(sqlstate::DATETIME_FIELD_OVERFLOW, "must be finite"));
        }
        let micros = i64::from(span.days).checked_mul(DAY).and_then(|days| days.checked_add(span.nanoseconds / 1000));
        match micros {
            _ if span.months != 0 && (span.days != 0 || span.nanoseconds != 0) => {
                Err(bad_width(sqlstate::FEATURE_NOT_SUPPORTED, "cannot mix months or years with days or time"))
            }
            _ if span.months > 0 => Ok(Width::Months(span.months.into())),
            Some(micros) if micros > 0 => Ok(Width::Micros(micros)),
            Some(_) => Err(bad_width(sqlstate::INVALID_PARAMETER_VALUE, "must be greater than zero")),
            None => Err(out_of_range(SqlType::Interval)),
        }
    }

    /// Returns the start of a finite moment's bucket, if one bucket starts at `origin`, or for months in its month. `None` is an overflow.
    #[inline]
    fn start_of(self, moment: i64, origin: i64) -> Option<i64> {
        match self {
            Width::Micros(micros) => moment.checked_sub(moment.checked_sub(origin)?.rem_euclid(micros)),
            Width::Months(months) => {
                let month = month_of(moment);
                let first = month - (month - month_of(origin)).rem_euclid(months);
                Civil { year: first.div_euclid(12), month: first.rem_euclid(12) + 1, day: 1, time: 0 }.micros()
            }
        }
    }
}

#[cold]
fn bad_width(code: &'static str, problem: &str) -> SqlError {
    SqlError::new(code, format!("the width of a time bucket {problem}"))
}

/// Counts the months from the year 0 to a moment.
fn month_of(moment: i64) -> i64 {
    let civil = Civil::of(moment);
    civil.year * 12 + civil.month - 1
}

fn midnight_of(day: i32) -> Result<i64, SqlError> {
    if is_infinite_date(day) {
        return Ok(if day > 0 { i64::MAX } else { i64::MIN });
    }
    i64::from(day).checked_mul(DAY).ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp"))
}

fn day_of(moment: i64) -> i32 {
    match moment {
        i64::MAX => i32::MAX,
        i64::MIN => i32::MIN,
        // The days of every finite timestamp fit in 32 bits.
        _ => moment.div_euclid(DAY) as i32,
    }
}

/// Fails with 22008 unless the start of a bucket is a finite timestamp.
#[inline]
fn checked(start: Option<i64>) -> Row<i64> {
    match start {
        Some(moment) if (FIRST_MOMENT..i64::MAX).contains(&moment) => Ok(start),
        _ => Err(out_of_range(SqlType::Timestamp)),
    }
}

#[inline]
fn bucket(width: IntervalMonthDayNano, moment: i64) -> Row<i64> {
    bucket_from(width, moment, ORIGIN)
}

#[inline]
fn bucket_from(width: IntervalMonthDayNano, moment: i64, origin: i64) -> Row<i64> {
    let width = Width::of(width)?;
    if is_infinite(origin) {
        return Ok(None);
    }
    if is_infinite(moment) { Ok(Some(moment)) } else { checked(width.start_of(moment, origin)) }
}

fn shifted_bucket(width: IntervalMonthDayNano, moment: i64, offset: IntervalMonthDayNano) -> Row<i64> {
    let width = Width::of(width)?;
    if is_infinite(moment) {
        return Ok(Some(moment));
    }
    let earlier = negated(offset).and_then(|back| add_interval(moment, back)).filter(|earlier| !is_infinite(*earlier));
    let start = earlier.and_then(|earlier| width.start_of(earlier, ORIGIN));
    checked(start.and_then(|start| add_interval(start, offset)))
}

/// A time zone in which buckets are counted.
struct BucketZone {
    offsets: Offsets<'static>,
    /// The moment at which the zone's clocks showed [`ORIGIN`].
    origin: i64,
}

impl BucketZone {
    fn named(name: &str) -> Result<BucketZone, SqlError> {
        let mut offsets = Offsets::of(at_zone(name));
        let origin = offsets.utc(ORIGIN)?;
        Ok(BucketZone { offsets, origin })
    }

    /// Returns the start of a moment's bucket. Days and months follow the zone's calendar, and hours are elapsed time, so that an hour
    /// which the clocks repeat is two buckets.
    fn bucket(&mut self, span: IntervalMonthDayNano, moment: i64) -> Row<i64> {
        if span.months == 0 && span.days == 0 {
            return bucket_from(span, moment, self.origin);
        }
        let width = Width::of(span)?;
        if span.nanoseconds != 0 {
            return Err(bad_width(sqlstate::FEATURE_NOT_SUPPORTED, "cannot mix days with time if a time zone is given"));
        }
        if is_infinite(moment) {
            return Ok(Some(moment));
        }
        let start = self.offsets.checked_local(moment).and_then(|local| width.start_of(local, ORIGIN));
        checked(start.and_then(|start| self.offsets.checked_utc(start)))
    }
}

fn buckets_in_zones(call: &Call) -> Result<ArrayRef> {
    let widths = call.interval(0);
    let moments = call.micros(1);
    let mut zones = PreparedTexts::<BucketZone>::new(call.text(2));
    timestamptzs(call.strict(|row| zones.at(row, BucketZone::named)?.bucket(widths.value(row), moments.value(row))))
}
