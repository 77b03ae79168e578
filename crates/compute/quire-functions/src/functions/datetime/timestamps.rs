//! Functions that make, move and compare dates, times and intervals.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::datetime::{Offsets, unknown_zone};
use quire_values::interval::{infinity, is_infinite_span, negated};

use super::calendar::{
    Civil, DAY, add_interval, add_interval_in, at_zone, days_in_month, is_infinite, is_infinite_date, out_of_range, to_local, to_utc,
};
use super::date_arithmetic;
use super::extract::age;
use super::zoned_times;
use crate::functions::base::column_builders::{Row, bools, dates, int8s, intervals, times, timestamps, timestamptzs};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, each3, form};
use crate::functions::base::prepared::PreparedTexts;

use Kind::{Date, Float8, Int4, Interval, Text, Time, Timestamp, Timestamptz};

/// Name of the kernel for `timestamptz + interval`. Days and months are added in the session's time zone, where their lengths vary.
const MOMENT_PLUS: &str = "quire_moment_plus";
/// Name of the kernel for `timestamptz - interval`.
const MOMENT_MINUS: &str = "quire_moment_minus";

/// Name of the kernel for `timestamp - timestamp` and `date - date`.
const SUBTRACT: &str = "quire_timestamp_subtract";

/// Name of the function behind `(a, b) OVERLAPS (c, d)`.
pub const OVERLAPS: &str = "overlaps";

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    [ages(), makers(), zones(), predicates(), overlaps()].into_iter().flatten().collect()
}

/// Returns the kernels of `timestamp - timestamp`, `date + time` and `timestamptz ± interval`.
pub(crate) fn operators() -> [ScalarUDF; 4] {
    let moved = |name, run| Function::of(name, Volatility::Stable, vec![form(&[Timestamptz, Interval], ResultType::Is(Timestamptz), run)]);
    let plus = moved(MOMENT_PLUS, |call| moved_moments(call, false));
    let minus = moved(MOMENT_MINUS, |call| moved_moments(call, true));
    let subtract = Function::udf(
        SUBTRACT,
        vec![
            form(&[Timestamp, Timestamp], ResultType::Is(Interval), |call| intervals(each2(call.micros(0), call.micros(1), between))),
            form(&[Timestamptz, Timestamptz], ResultType::Is(Interval), |call| intervals(each2(call.micros(0), call.micros(1), between))),
            date_arithmetic::between(),
        ],
    );
    let at_time = Function::udf(
        "quire_at_time",
        vec![
            zoned_times::on_day(),
            form(&[Date, Time], ResultType::Is(Timestamp), |call| {
                timestamps(each2(call.date(0), call.time(1), |days, time| {
                    if is_infinite_date(days) {
                        return Ok(Some(if days > 0 { i64::MAX } else { i64::MIN }));
                    }
                    let at = i64::from(days).checked_mul(DAY).and_then(|d| d.checked_add(time));
                    at.map(Some).ok_or_else(|| out_of_range(SqlType::Timestamp))
                }))
            }),
        ],
    );
    [subtract, at_time, plus, minus]
}

fn moved_moments(call: &Call, is_back: bool) -> Result<ArrayRef> {
    let (moments, spans, mut zone) = (call.micros(0), call.interval(1), Offsets::of(call.zone));
    timestamptzs(call.strict(|row| {
        let span = if is_back { negated(spans.value(row)) } else { Some(spans.value(row)) };
        let span = span.ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range"))?;
        Ok(Some(add_interval_in(moments.value(row), span, &mut zone)?))
    }))
}

#[inline]
pub(crate) fn between(later: i64, earlier: i64) -> Row<IntervalMonthDayNano> {
    if is_infinite(later) || is_infinite(earlier) {
        return infinitely_apart(later, earlier);
    }
    let micros = later.checked_sub(earlier).ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range"))?;
    Ok(Some(days_and_time(micros)))
}

/// Returns the difference of two timestamps of which at least one is infinite.
fn infinitely_apart(later: i64, earlier: i64) -> Row<IntervalMonthDayNano> {
    if later == earlier { Err(out_of_range(SqlType::Interval)) } else { Ok(Some(infinity(later > earlier))) }
}

fn days_and_time(micros: i64) -> IntervalMonthDayNano {
    // For any difference of two timestamps the days fit in 32 bits, and the nanoseconds of less than a day in 64.
    IntervalMonthDayNano::new(0, (micros / DAY) as i32, micros % DAY * 1000)
}

/// Returns midnight of the transaction's day in the session's time zone, in microseconds.
fn today(call: &Call) -> i64 {
    call.time_context.today() * DAY
}

fn counted(later: i64, earlier: i64) -> Row<IntervalMonthDayNano> {
    if is_infinite(later) || is_infinite(earlier) {
        return infinitely_apart(later, earlier);
    }
    age(later, earlier).map(Some).ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range"))
}

fn ages() -> Vec<ScalarUDF> {
    vec![
        Function::of(
            "age",
            Volatility::Stable,
            vec![
                form(&[Timestamp, Timestamp], ResultType::Is(Interval), |call| intervals(each2(call.micros(0), call.micros(1), counted))),
                form(&[Timestamptz, Timestamptz], ResultType::Is(Interval), |call| {
                    let local = |a, b| counted(to_local(a, call.zone)?, to_local(b, call.zone)?);
                    intervals(each2(call.micros(0), call.micros(1), local))
                }),
                form(&[Timestamp], ResultType::Is(Interval), |call| intervals(each1(call.micros(0), |at| counted(today(call), at)))),
                form(&[Timestamptz], ResultType::Is(Interval), |call| {
                    intervals(each1(call.micros(0), |at| counted(today(call), to_local(at, call.zone)?)))
                }),
            ],
        ),
        Function::udf("justify_days", vec![form(&[Interval], ResultType::Is(Interval), |call| justified(call, justify_days))]),
        Function::udf("justify_hours", vec![form(&[Interval], ResultType::Is(Interval), |call| justified(call, justify_hours))]),
        Function::udf("justify_interval", vec![form(&[Interval], ResultType::Is(Interval), |call| justified(call, justify_interval))]),
        Function::udf(
            "date_bin",
            vec![
                form(&[Interval, Timestamp, Timestamp], ResultType::Is(Timestamp), |call| {
                    timestamps(each3(call.interval(0), call.micros(1), call.micros(2), bin))
                }),
                form(&[Interval, Timestamptz, Timestamptz], ResultType::Is(Timestamptz), |call| {
                    timestamptzs(each3(call.interval(0), call.micros(1), call.micros(2), bin))
                }),
            ],
        ),
    ]
}

type Justify = fn(i128, i128, i128) -> (i128, i128, i128);

fn justified(call: &Call, by: Justify) -> Result<ArrayRef> {
    intervals(each1(call.interval(0), |span| {
        if is_infinite_span(span) {
            return Ok(Some(span));
        }
        let (months, days, micros) = by(span.months.into(), span.days.into(), i128::from(span.nanoseconds) / 1000);
        let range = || SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range");
        let fit = |v: i128| i32::try_from(v).map_err(|_| range());
        Ok(Some(IntervalMonthDayNano::new(fit(months)?, fit(days)?, i64::try_from(micros * 1000).map_err(|_| range())?)))
    }))
}

/// Carries whole units of `size` from `low` to `high`, and then gives both the same sign.
fn carry(high: i128, low: i128, size: i128) -> (i128, i128) {
    let (mut high, mut low) = (high + low / size, low % size);
    if high > 0 && low < 0 {
        (high, low) = (high - 1, low + size);
    } else if high < 0 && low > 0 {
        (high, low) = (high + 1, low - size);
    }
    (high, low)
}

fn justify_days(months: i128, days: i128, micros: i128) -> (i128, i128, i128) {
    let (months, days) = carry(months, days, 30);
    (months, days, micros)
}

fn justify_hours(months: i128, days: i128, micros: i128) -> (i128, i128, i128) {
    let (days, micros) = carry(days, micros, DAY.into());
    (months, days, micros)
}

fn justify_interval(months: i128, days: i128, micros: i128) -> (i128, i128, i128) {
    let day = i128::from(DAY);
    let (mut days, mut micros) = (days + micros / day, micros % day);
    let mut months = months + days / 30;
    days %= 30;
    if months > 0 && (days < 0 || days == 0 && micros < 0) {
        (months, days) = (months - 1, days + 30);
    } else if months < 0 && (days > 0 || days == 0 && micros > 0) {
        (months, days) = (months + 1, days - 30);
    }
    if days > 0 && micros < 0 {
        (days, micros) = (days - 1, micros + day);
    } else if days < 0 && micros > 0 {
        (days, micros) = (days + 1, micros - day);
    }
    (months, days, micros)
}

#[inline]
fn bin(stride: IntervalMonthDayNano, source: i64, origin: i64) -> Row<i64> {
    if is_infinite(source) {
        return Ok(Some(source));
    }
    if is_infinite(origin) {
        return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "origin out of range"));
    }
    if is_infinite_span(stride) {
        return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "timestamps cannot be binned into infinite intervals"));
    }
    if stride.months != 0 {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "timestamps cannot be binned into intervals containing months or years",
        ));
    }
    let size = i64::from(stride.days).checked_mul(DAY).and_then(|d| d.checked_add(stride.nanoseconds / 1000));
    let size = size.ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range"))?;
    if size <= 0 {
        return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "stride must be greater than zero"));
    }
    let since = source.checked_sub(origin).ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range"))?;
    Ok(Some(source - since.rem_euclid(size)))
}

fn date_of(year: i32, month: i32, day: i32) -> std::result::Result<Civil, SqlError> {
    // -1 is 1 BC, which the calendar counts as 0.
    let counted = i64::from(if year < 0 { year + 1 } else { year });
    let (month_, day_) = (i64::from(month), i64::from(day));
    let valid = year != 0 && (1..=12).contains(&month_) && day_ >= 1 && day_ <= days_in_month(counted, month_);
    if !valid || !(-4712..=5_874_897).contains(&counted) {
        return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("date field value out of range: {year}-{month:02}-{day:02}")));
    }
    Ok(Civil { year: counted, month: month_, day: day_, time: 0 })
}

fn time_of(hour: i32, minute: i32, second: f64) -> std::result::Result<i64, SqlError> {
    let micros = (second * 1e6).round_ties_even();
    let valid = (0..=24).contains(&hour) && (0..60).contains(&minute) && (0.0..=60e6).contains(&micros);
    let total = (i64::from(hour) * 60 + i64::from(minute)) * 60_000_000 + micros as i64;
    if !valid || total > DAY {
        let shown = if second.fract() == 0.0 { format!("{second:02}") } else { second.to_string() };
        return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("time field value out of range: {hour}:{minute:02}:{shown}")));
    }
    Ok(total)
}

/// Builds each row's local timestamp from the first six arguments: year, month, day, hour, minute and second.
fn moments<'a>(call: &'a Call<'a>) -> impl Iterator<Item = Row<i64>> + 'a {
    (0..call.rows).map(|row| {
        if call.arrays.iter().any(|a| a.is_null(row)) {
            return Ok(None);
        }
        let int = |i: usize| call.int4(i).value(row);
        let mut civil = date_of(int(0), int(1), int(2))?;
        civil.time = time_of(int(3), int(4), call.float8(5).value(row))?;
        civil.micros().map(Some).ok_or_else(|| out_of_range(SqlType::Timestamp))
    })
}

fn makers() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "make_date",
            vec![form(&[Int4, Int4, Int4], ResultType::Is(Date), |call| {
                dates(each3(call.int4(0), call.int4(1), call.int4(2), |y, m, d| Ok(Some(date_of(y, m, d)?.days() as i32))))
            })],
        ),
        Function::udf(
            "make_time",
            vec![form(&[Int4, Int4, Float8], ResultType::Is(Time), |call| {
                times(each3(call.int4(0), call.int4(1), call.float8(2), |h, m, s| time_of(h, m, s).map(Some)))
            })],
        ),
        Function::udf(
            "make_timestamp",
            vec![form(&[Int4, Int4, Int4, Int4, Int4, Float8], ResultType::Is(Timestamp), |call| timestamps(moments(call)))],
        ),
        Function::of(
            "make_timestamptz",
            Volatility::Stable,
            vec![
                form(&[Int4, Int4, Int4, Int4, Int4, Float8], ResultType::Is(Timestamptz), |call| {
                    timestamptzs(moments(call).map(|row| row?.map(|local| to_utc(local, call.zone)).transpose()))
                }),
                form(&[Int4, Int4, Int4, Int4, Int4, Float8, Text], ResultType::Is(Timestamptz), |call| {
                    let zoned = moments(call).zip(call.text(6));
                    timestamptzs(zoned.map(|(row, zone)| row?.zip(zone).map(|(local, zone)| to_utc(local, zone)).transpose()))
                }),
            ],
        ),
        Function::udf("make_interval", vec![form(&[Int4, Int4, Int4, Int4, Int4, Int4, Float8], ResultType::Is(Interval), make_interval)]),
    ]
}

/// Computes `make_interval` from years, months, weeks, days, hours, minutes and seconds.
fn make_interval(call: &Call) -> Result<ArrayRef> {
    intervals((0..call.rows).map(|row| {
        if call.arrays.iter().any(|a| a.is_null(row)) {
            return Ok(None);
        }
        let range = || SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range");
        let int = |i: usize| if i < call.arrays.len() { i64::from(call.int4(i).value(row)) } else { 0 };
        let seconds = if call.arrays.len() > 6 { call.float8(6).value(row) } else { 0.0 };
        let nanos = (seconds * 1e6).round_ties_even() * 1e3;
        if !nanos.is_finite() || nanos.abs() > 9e18 {
            return Err(range());
        }
        let clock = (int(4) * 3600 + int(5) * 60).checked_mul(1_000_000_000).and_then(|n| n.checked_add(nanos as i64));
        let fit = |v: i64| i32::try_from(v).map_err(|_| range());
        Ok(Some(IntervalMonthDayNano::new(fit(int(0) * 12 + int(1))?, fit(int(2) * 7 + int(3))?, clock.ok_or_else(range)?)))
    }))
}

/// Converts an interval to a time zone offset east of UTC, in microseconds. Fails if it has months or days.
pub(crate) fn span_zone(span: IntervalMonthDayNano) -> std::result::Result<i64, SqlError> {
    if is_infinite_span(span) {
        let sign = if span.months < 0 { "-" } else { "" };
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("interval time zone \"{sign}infinity\" must be finite")));
    }
    if span.months != 0 || span.days != 0 {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "interval time zone must not include months or days"));
    }
    Ok(span.nanoseconds / 1000)
}

fn zones() -> Vec<ScalarUDF> {
    vec![Function::udf(
        "timezone",
        vec![
            form(&[Text, Timestamptz], ResultType::Is(Timestamp), |call| timestamps(at_time_zone(call, Offsets::checked_local))),
            form(&[Text, Timestamp], ResultType::Is(Timestamptz), |call| timestamptzs(at_time_zone(call, Offsets::checked_utc))),
            form(&[Interval, Timestamptz], ResultType::Is(Timestamp), |call| {
                timestamps(each2(call.interval(0), call.micros(1), |span, at| {
                    let moved = at.checked_add(span_zone(span)?);
                    moved.map(Some).ok_or_else(|| out_of_range(SqlType::Timestamp))
                }))
            }),
            form(&[Interval, Timestamp], ResultType::Is(Timestamptz), |call| {
                timestamptzs(each2(call.interval(0), call.micros(1), |span, at| {
                    let moved = at.checked_sub(span_zone(span)?);
                    moved.map(Some).ok_or_else(|| out_of_range(SqlType::Timestamp))
                }))
            }),
            zoned_times::in_zone(),
            zoned_times::in_offset(),
        ],
    )]
}

/// Computes AT TIME ZONE: converts the second argument to or from the zone that the first names. An error quotes the zone as it was
/// written.
fn at_time_zone(call: &Call, convert: fn(&mut Offsets<'static>, i64) -> Option<i64>) -> impl Iterator<Item = Row<i64>> {
    let (names, moments) = (call.text(0), call.micros(1));
    let mut zones = PreparedTexts::<Offsets>::new(names);
    call.strict(move |row| {
        let zone = zones.at(row, |name| Ok(Offsets::of(at_zone(name))))?;
        convert(zone, moments.value(row)).map(Some).ok_or_else(|| unknown_zone(names.value(row)))
    })
}

fn predicates() -> Vec<ScalarUDF> {
    vec![Function::udf(
        "isfinite",
        vec![
            form(&[Date], ResultType::Is(Kind::Bool), |call| bools(each1(call.date(0), |days| Ok(Some(!is_infinite_date(days)))))),
            form(&[Timestamptz], ResultType::Is(Kind::Bool), |call| bools(each1(call.micros(0), |at| Ok(Some(!is_infinite(at)))))),
            form(&[Timestamp], ResultType::Is(Kind::Bool), |call| bools(each1(call.micros(0), |at| Ok(Some(!is_infinite(at)))))),
            form(&[Interval], ResultType::Is(Kind::Bool), |call| bools(each1(call.interval(0), |span| Ok(Some(!is_infinite_span(span)))))),
        ],
    )]
}

/// Computes `to_timestamp(double precision)`: converts seconds since 1970 to `timestamptz`.
pub(crate) fn from_epoch(call: &Call) -> Result<ArrayRef> {
    timestamptzs(each1(call.float8(0), |seconds| {
        if seconds.is_infinite() {
            return Ok(Some(if seconds > 0.0 { i64::MAX } else { i64::MIN }));
        }
        let micros = (seconds * 1e6).round_ties_even();
        if micros.is_nan() {
            return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "timestamp cannot be NaN"));
        }
        if micros.abs() > 9.2e18 {
            return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("timestamp out of range: \"{seconds}\"")));
        }
        Ok(Some(micros as i64))
    }))
}

/// Returns the function for `(a, b) OVERLAPS (c, d)`, where a period's end may be given as an interval.
fn overlaps() -> Vec<ScalarUDF> {
    macro_rules! all {
        ($kind:ident, $run:ident) => {
            [
                form(&[$kind, $kind, $kind, $kind], ResultType::Is(Kind::Bool), $run),
                form(&[$kind, Interval, $kind, Interval], ResultType::Is(Kind::Bool), $run),
                form(&[$kind, $kind, $kind, Interval], ResultType::Is(Kind::Bool), $run),
                form(&[$kind, Interval, $kind, $kind], ResultType::Is(Kind::Bool), $run),
            ]
        };
    }
    let moments = all!(Timestamp, periods_overlap).into_iter().chain(all!(Timestamptz, periods_overlap));
    let times = form(&[Time, Time, Time, Time], ResultType::Is(Kind::Bool), periods_overlap);
    vec![Function::udf(OVERLAPS, moments.chain([times, zoned_times::overlapping()]).collect())]
}

fn periods_overlap(call: &Call) -> Result<ArrayRef> {
    bools((0..call.rows).map(|row| Ok(overlap(period(call, 0, row)?, period(call, 2, row)?))))
}

/// Returns the kernels that compute the earlier and the later end of a period of OVERLAPS in microseconds, by which a join searches. A
/// period with one NULL counts as its other end: it is only known to overlap periods around that end. No plan contains these kernels, so
/// they are not registered.
pub fn period_edges() -> [ScalarUDF; 2] {
    const PERIODS: [&[Kind]; 5] =
        [&[Timestamp, Timestamp], &[Timestamp, Interval], &[Timestamptz, Timestamptz], &[Timestamptz, Interval], &[Time, Time]];
    fn kernel(name: &'static str, run: fn(&Call) -> Result<ArrayRef>) -> ScalarUDF {
        Function::udf(name, PERIODS.map(|takes| form(takes, ResultType::Is(Kind::Int8), run)).into())
    }
    fn edges(call: &Call, pick: fn(i64, i64) -> i64) -> Result<ArrayRef> {
        int8s((0..call.rows).map(|row| period(call, 0, row).map(|(one, other)| one.into_iter().chain(other).reduce(pick))))
    }
    [kernel("quire_period_start", |call| edges(call, i64::min)), kernel("quire_period_end", |call| edges(call, i64::max))]
}

/// Reads the period that the argument `first` and the next one give in a row.
fn period(call: &Call, first: usize, row: usize) -> std::result::Result<Period, SqlError> {
    let ty = call.arrays[first].data_type();
    let value = |i: usize| if matches!(ty, DataType::Time64(_)) { call.time(i).value(row) } else { call.micros(i).value(row) };
    let at = |i: usize| call.arrays[i].is_valid(row).then(|| value(i));
    let start = at(first);
    let Some(spans) = call.arrays[first + 1].as_primitive_opt::<IntervalMonthDayNanoType>() else { return Ok((start, at(first + 1))) };
    let Some(from) = start.filter(|_| spans.is_valid(row)) else { return Ok((start, None)) };
    let end = match ty {
        DataType::Timestamp(_, Some(_)) => add_interval_in(from, spans.value(row), &mut Offsets::of(call.zone))?,
        _ => add_interval(from, spans.value(row)).ok_or_else(|| out_of_range(SqlType::Timestamp))?,
    };
    Ok((start, Some(end)))
}

pub(crate) type Period = (Option<i64>, Option<i64>);

/// Whether two periods overlap. A period's ends may come in either order, and a NULL end yields NULL only if it could change the result.
pub(crate) fn overlap(one: Period, other: Period) -> Option<bool> {
    let ordered = |(a, b): Period| match (a, b) {
        (None, None) => None,
        (None, Some(only)) | (Some(only), None) => Some((only, None)),
        (Some(a), Some(b)) => Some((a.min(b), Some(a.max(b)))),
    };
    let ((start_1, end_1), (start_2, end_2)) = (ordered(one)?, ordered(other)?);
    // The later start must come before the earlier period's end.
    let before = |end: Option<i64>, start: i64, other_end: Option<i64>| match end {
        Some(end) if start < end => Some(true),
        // A period with a NULL end may extend further.
        Some(_) => other_end.map(|_| false),
        None => None,
    };
    match start_1.cmp(&start_2) {
        std::cmp::Ordering::Greater => before(end_2, start_1, end_1),
        std::cmp::Ordering::Less => before(end_1, start_2, end_2),
        std::cmp::Ordering::Equal => end_1.and(end_2).map(|_| true),
    }
}
