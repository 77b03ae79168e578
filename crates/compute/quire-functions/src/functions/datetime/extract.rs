//! Parts of dates, times and intervals: `extract`, `date_part` and `date_trunc`.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Decimal128Array};
use arrow::compute::{max, min, take};
use arrow::datatypes::{DataType, Decimal128Type, Field, Float64Type, IntervalMonthDayNano, UInt32Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_error::SqlError;
use quire_types::SqlType;
use quire_values::datetime::Offsets;
use quire_values::exact::{Column, Exact as Number, ShortNumeric};
use quire_values::interval::is_infinite_span;
use quire_values::timetz::ZonedTime;

use super::calendar::{
    Civil, DAY, HOUR, JULIAN_EPOCH, SECOND, Unit, at_zone, day_of_week, days_in_month, is_infinite, is_infinite_date, out_of_range,
    unit_not_supported,
};
use crate::functions::base::column_builders::{Row, float8s, intervals, primitives, timestamps, timestamptzs};
use crate::functions::base::native::{Call, plain, sql_error};
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, constant_text, form, result_scale};
use crate::functions::base::prepared::PreparedTexts;

const DATE: &str = "date";
const TIME: &str = "time without time zone";
const TIMETZ: &str = "time with time zone";
const TIMESTAMP: &str = "timestamp without time zone";
const TIMESTAMPTZ: &str = "timestamp with time zone";
const INTERVAL: &str = "interval";

/// Returns the overloads of `extract` or `date_part`, which differ only in their result type.
fn part_forms(gives: ResultType, run: fn(&Call) -> Result<ArrayRef>) -> Vec<Form> {
    vec![
        form(&[Kind::Text, Kind::Date], gives, run),
        form(&[Kind::Text, Kind::Timestamp], gives, run),
        form(&[Kind::Text, Kind::Timestamptz], gives, run),
        form(&[Kind::Text, Kind::Time], gives, run),
        form(&[Kind::Text, Kind::Timetz], gives, run),
        form(&[Kind::Text, Kind::Interval], gives, run),
    ]
}

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "extract",
            part_forms(ResultType::By(numeric_part), |call| {
                if *call.returns.data_type() == DataType::LargeBinary { exact(call) } else { decimals(call) }
            }),
        ),
        Function::udf(FINITE_PART, part_forms(ResultType::By(|args| plain(DataType::Decimal128(31, constant_scale(args)))), decimals)),
        Function::udf("date_part", part_forms(ResultType::Is(Kind::Float8), float)),
        Function::udf(
            "date_trunc",
            vec![
                form(&[Kind::Text, Kind::Timestamp], ResultType::Is(Kind::Timestamp), |call| {
                    let moments = call.micros(1);
                    timestamps(with_units(call, TIMESTAMP, |unit, row| truncate(unit, moments.value(row), TIMESTAMP).map(Some)))
                }),
                form(&[Kind::Text, Kind::Timestamptz], ResultType::Is(Kind::Timestamptz), |call| {
                    let (moments, mut zone) = (call.micros(1), Offsets::of(call.zone));
                    timestamptzs(with_units(call, TIMESTAMPTZ, |unit, row| truncate_in(unit, moments.value(row), &mut zone).map(Some)))
                }),
                form(&[Kind::Text, Kind::Timestamptz, Kind::Text], ResultType::Is(Kind::Timestamptz), |call| {
                    let (moments, mut zones) = (call.micros(1), PreparedTexts::<Offsets>::new(call.text(2)));
                    timestamptzs(with_units(call, TIMESTAMPTZ, |unit, row| {
                        let zone = zones.at(row, |name| Ok(Offsets::of(at_zone(name))))?;
                        truncate_in(unit, moments.value(row), zone).map(Some)
                    }))
                }),
                form(&[Kind::Text, Kind::Interval], ResultType::Is(Kind::Interval), |call| {
                    let spans = call.interval(1);
                    intervals(with_units(call, INTERVAL, |unit, row| truncate_span(unit, spans.value(row)).map(Some)))
                }),
            ],
        ),
    ]
}

/// Name of the kernel for `extract` of a constant unit as a Decimal128, for comparisons. A number beyond all finite results stands for
/// infinity.
pub const FINITE_PART: &str = "quire_finite_part";

/// Field metadata key for numerics that all have one scale, so that equal values have equal bytes. Its value is the scale.
pub const FIELD_UNIFORM_SCALE: &str = "quire.uniform_scale";

/// The sentinel for an infinite result of `extract`, such as the year of an infinite timestamp.
const INFINITE: i128 = i128::MAX;
/// The decimal that stands for an infinite `extract` result: greater than anything it is compared with, with room for a few more fractional
/// digits.
const BEYOND_ALL: i128 = 10i128.pow(30);

/// Extracts from each row the date or time field that its unit names, in millionths. The value under a NULL is 0.
fn millionths(call: &Call) -> Result<Decimal128Array> {
    match call.arrays[1].data_type() {
        DataType::Date32 => {
            let days = call.date(1);
            parts(call, DATE, |unit, row| of_date(unit, days.value(row)))
        }
        DataType::Timestamp(_, None) => {
            let moments = call.micros(1);
            parts(call, TIMESTAMP, |unit, row| of_timestamp(unit, moments.value(row), None))
        }
        DataType::Timestamp(_, Some(_)) => {
            let (moments, mut zone) = (call.micros(1), Offsets::of(call.zone));
            parts(call, TIMESTAMPTZ, |unit, row| of_timestamp(unit, moments.value(row), Some(zone.local(moments.value(row))?)))
        }
        DataType::Time64(_) => {
            let times = call.time(1);
            parts(call, TIME, |unit, row| of_time(unit, times.value(row)))
        }
        DataType::Interval(_) => {
            let spans = call.interval(1);
            parts(call, INTERVAL, |unit, row| of_interval(unit, spans.value(row)))
        }
        _ => {
            let times = call.arrays[1].as_fixed_size_binary();
            parts(call, TIMETZ, |unit, row| of_zoned_time(unit, ZonedTime::of_bytes(times.value(row))))
        }
    }
}

fn parts(call: &Call, ty: &'static str, part: impl FnMut(NamedUnit, usize) -> Row<i128>) -> Result<Decimal128Array> {
    primitives::<Decimal128Type>(with_units(call, ty, part))
}

/// Converts an `extract` result in millionths to an unscaled numeric of `scale`. Nearly all results are whole and fit a machine word, where
/// the division compiles to a multiplication.
#[inline]
fn with_scale(part: i128, scale: u32) -> i128 {
    match (scale, i64::try_from(part)) {
        (0, Ok(part)) => i128::from(part / 1_000_000),
        (6.., _) => part,
        _ => part / 10i128.pow(6 - scale),
    }
}

/// Extracts the hours or minutes of finite timestamps without a time zone in one loop. Returns `None` for any other call. The unit must be
/// constant.
fn hours_or_minutes(call: &Call) -> Option<Decimal128Array> {
    if !matches!(call.arrays[1].data_type(), DataType::Timestamp(_, None)) {
        return None;
    }
    let (unit, moments) = (Unit::parse(call.text(0).iter().next()??)?, call.micros(1));
    match unit {
        Unit::Hour | Unit::Minute if moments.values().iter().any(|micros| is_infinite(*micros)) => None,
        Unit::Hour => Some(moments.unary(|micros| i128::from(micros.rem_euclid(DAY) / HOUR))),
        Unit::Minute => Some(moments.unary(|micros| i128::from(micros.rem_euclid(HOUR) / (60 * SECOND)))),
        _ => None,
    }
}

fn decimals(call: &Call) -> Result<ArrayRef> {
    if let Some(parts) = hours_or_minutes(call) {
        return Ok(Arc::new(parts.with_data_type(call.returns.data_type().clone())));
    }
    let scale = result_scale(call) as u32;
    let (_, parts, nulls) = millionths(call)?.into_parts();
    let mut parts: Vec<i128> = parts.into();
    for part in &mut parts {
        *part = match part.abs() {
            INFINITE => part.signum() * BEYOND_ALL,
            _ => with_scale(*part, scale),
        };
    }
    Ok(Arc::new(Decimal128Array::new(parts.into(), nulls).with_data_type(call.returns.data_type().clone())))
}

fn float(call: &Call) -> Result<ArrayRef> {
    if matches!(call.arrays[1].data_type(), DataType::Interval(_)) {
        return float_of_interval(call);
    }
    Ok(Arc::new(
        millionths(call)?.unary::<_, Float64Type>(|part| i64::try_from(part).map_or_else(|_| wide_float(part), |part| part as f64) / 1e6),
    ))
}

/// Converts a 128-bit `extract` result to a float. The processor has no instruction for that; if inlined, the slow conversion would run for
/// every row.
#[inline(never)]
fn wide_float(part: i128) -> f64 {
    if part.abs() == INFINITE { f64::INFINITY.copysign(part as f64) } else { part as f64 }
}

/// Computes `date_part` of intervals. The epoch is summed in double precision, as in PostgreSQL, which affects the last digit.
fn float_of_interval(call: &Call) -> Result<ArrayRef> {
    let part = |named: NamedUnit, span: IntervalMonthDayNano| match named.unit {
        _ if is_infinite_span(span) => Ok(of_interval(named, span)?.map(wide_float)),
        Unit::Epoch => {
            let days = [f64::from(span.months / 12) * 365.25, f64::from(span.months % 12) * 30.0, f64::from(span.days)];
            Ok(Some(days.iter().fold((span.nanoseconds / 1000) as f64 / 1e6, |seconds, days| seconds + days * 86_400.0)))
        }
        _ => Ok(of_interval(named, span)?.map(|part| part as f64 / 1e6)),
    };
    let spans = call.interval(1);
    float8s(with_units(call, INTERVAL, |unit, row| part(unit, spans.value(row))))
}

/// Builds a numeric column from whole `extract` results in a small range, such as years, encoding each number once. Returns `None` if the
/// range is too wide.
fn few_whole_numbers(parts: &Decimal128Array) -> Option<ArrayRef> {
    let whole = |part: i128| i64::try_from(part).ok().map(|part| part / 1_000_000);
    let (least, greatest) = (whole(min(parts)?)?, whole(max(parts)?)?);
    let count = usize::try_from(greatest - least + 1).ok().filter(|count| *count < parts.len() / 2)?;
    let mut numbers = Column::with_capacity(count);
    (least..=greatest).for_each(|number| numbers.push_short(ShortNumeric { unscaled: number.into(), scale: 0 }));
    let places = parts.unary::<_, UInt32Type>(|part| ((part as i64 / 1_000_000).clamp(least, greatest) - least) as u32);
    take(&numbers.finish(), &places, None).ok()
}

fn exact(call: &Call) -> Result<ArrayRef> {
    let is_date = is_date(call.fields[1].data_type());
    let parts = millionths(call)?;
    let is_whole = call.returns.metadata().get(FIELD_UNIFORM_SCALE).is_some_and(|scale| scale == "0");
    if is_whole && let Some(numbers) = few_whole_numbers(&parts) {
        return Ok(numbers);
    }
    let (mut column, mut scales) = (Column::with_capacity(call.rows), PreparedTexts::<u32>::new(call.text(0)));
    for (row, part) in parts.iter().enumerate() {
        match part {
            None => column.push_null(),
            Some(INFINITE) => column.push(&Number::Infinity).map_err(sql_error)?,
            Some(part) if part == -INFINITE => column.push(&Number::NegativeInfinity).map_err(sql_error)?,
            Some(part) => {
                let scale = *scales.at(row, |unit| Ok(digits(Unit::parse(unit), is_date))).map_err(sql_error)?;
                column.push_short(ShortNumeric { unscaled: with_scale(part, scale), scale: scale as usize });
            }
        }
    }
    Ok(column.finish())
}

/// Whether extracting this unit from an infinite timestamp yields infinity.
fn grows(unit: Unit) -> bool {
    matches!(unit, Unit::Year | Unit::Decade | Unit::Century | Unit::Millennium | Unit::Isoyear | Unit::Julian | Unit::Epoch)
}

/// Whether extracting this unit from an infinite interval yields infinity.
fn grows_in_span(unit: Unit) -> bool {
    matches!(unit, Unit::Hour | Unit::Day | Unit::Year | Unit::Decade | Unit::Century | Unit::Millennium | Unit::Epoch)
}

fn constant_scale(args: &ReturnFieldArgs) -> i8 {
    digits(constant_text(args, 0).and_then(Unit::parse), is_date(args.arg_fields[1].data_type())) as i8
}

/// Returns the result field of `extract`: a Decimal128 only if the unit is constant and the result finite, since that type has one scale
/// and no infinity.
fn numeric_part(args: &ReturnFieldArgs) -> Result<Field> {
    let Some(unit) = constant_text(args, 0).and_then(Unit::parse) else { return plain(DataType::LargeBinary) };
    let may_be_infinite = match args.arg_fields[1].data_type() {
        DataType::Date32 | DataType::Timestamp(..) => grows(unit),
        DataType::Interval(_) => grows_in_span(unit),
        _ => false,
    };
    if may_be_infinite {
        return Ok(
            plain(DataType::LargeBinary)?.with_metadata([(FIELD_UNIFORM_SCALE.to_string(), constant_scale(args).to_string())].into())
        );
    }
    // Every part other than the epoch fits into 32 bits.
    plain(DataType::Decimal128(if unit == Unit::Epoch { 22 } else { 10 }, constant_scale(args)))
}

fn is_date(ty: &DataType) -> bool {
    matches!(ty, DataType::Date32 | DataType::Date64)
}

/// Returns the number of fractional digits that PostgreSQL shows for `extract` of a unit.
fn digits(unit: Option<Unit>, of_date: bool) -> u32 {
    match unit {
        Some(Unit::Second) => 6,
        Some(Unit::Epoch | Unit::Julian) if !of_date => 6,
        Some(Unit::Milliseconds) => 3,
        _ => 0,
    }
}

/// A time unit with its name as the user wrote it, for error messages.
#[derive(Clone, Copy)]
pub(crate) struct NamedUnit<'a> {
    pub(crate) unit: Unit,
    pub(crate) text: &'a str,
}

/// Computes the rows of a strict function whose first argument names a time unit for values of the type `ty`.
fn with_units<T>(call: &Call, ty: &'static str, mut value: impl FnMut(NamedUnit, usize) -> Row<T>) -> impl Iterator<Item = Row<T>> {
    let mut units = PreparedTexts::<NamedUnit>::new(call.text(0));
    call.strict(move |row| value(*units.at(row, |text| Ok(NamedUnit { unit: Unit::named(text, ty)?, text }))?, row))
}

#[inline]
fn whole(value: i64) -> Row<i128> {
    Ok(Some(i128::from(value) * 1_000_000))
}

/// Extracts a calendar field, such as the year or week, from a day since 1970; `None` for other units.
#[inline(always)]
pub(crate) fn of_day(unit: Unit, days: i64) -> Option<i64> {
    let civil = Civil::of_day(days);
    let year = civil.year;
    Some(match unit {
        Unit::Day => civil.day,
        Unit::Month => civil.month,
        Unit::Quarter => (civil.month - 1) / 3 + 1,
        Unit::Week => civil.iso_week().1,
        // There is no year 0: before 1 comes 1 BC.
        Unit::Year => shown_year(year),
        Unit::Decade => year.div_euclid(10),
        Unit::Century => {
            if year > 0 {
                (year + 99) / 100
            } else {
                -((99 - (year - 1)) / 100)
            }
        }
        Unit::Millennium => {
            if year > 0 {
                (year + 999) / 1000
            } else {
                -((999 - (year - 1)) / 1000)
            }
        }
        Unit::Isoyear => shown_year(civil.iso_week().0),
        Unit::Dow => day_of_week(days),
        Unit::Isodow => (day_of_week(days) + 6) % 7 + 1,
        Unit::Doy => civil.day_of_year(),
        Unit::Julian => days + JULIAN_EPOCH,
        _ => return None,
    })
}

#[inline]
fn shown_year(year: i64) -> i64 {
    if year > 0 { year } else { year - 1 }
}

/// Extracts a time-of-day field from microseconds since midnight, in millionths; `None` for other units.
#[inline(always)]
fn of_clock(unit: Unit, time: i64) -> Option<i128> {
    Some(match unit {
        Unit::Microseconds => i128::from(time % (60 * SECOND)) * 1_000_000,
        Unit::Milliseconds => i128::from(time % (60 * SECOND)) * 1000,
        Unit::Second => i128::from(time % (60 * SECOND)),
        Unit::Minute => i128::from(time / (60 * SECOND) % 60) * 1_000_000,
        Unit::Hour => i128::from(time / HOUR) * 1_000_000,
        _ => return None,
    })
}

/// Extracts a field from an infinite timestamp: infinity for fields that grow with time, NULL for cyclic fields.
fn of_infinity(unit: Unit, is_future: bool) -> Option<i128> {
    grows(unit).then_some(if is_future { INFINITE } else { -INFINITE })
}

#[inline]
fn of_date(named: NamedUnit, days: i32) -> Row<i128> {
    let value = match of_day(named.unit, days.into()) {
        Some(value) => value,
        None if named.unit == Unit::Epoch => i64::from(days) * 86_400,
        None => return Err(unit_not_supported(named.text, DATE)),
    };
    if is_infinite_date(days) { Ok(of_infinity(named.unit, days > 0)) } else { whole(value) }
}

/// Extracts a field from a timestamp, in millionths. `zoned` is the local time if the timestamp has a time zone.
#[inline(always)]
fn of_timestamp(named: NamedUnit, micros: i64, zoned: Option<i64>) -> Row<i128> {
    if is_infinite(micros) {
        return Ok(of_infinity(named.unit, micros > 0));
    }
    let local = zoned.unwrap_or(micros);
    let (days, time) = (local.div_euclid(DAY), local.rem_euclid(DAY));
    if let Some(value) = of_clock(named.unit, time) {
        return Ok(Some(value));
    }
    let offset = (local - micros) / SECOND;
    match named.unit {
        Unit::Epoch => Ok(Some(i128::from(micros))),
        Unit::Julian => Ok(Some(i128::from((days + JULIAN_EPOCH) * 1_000_000 + time * 1_000_000 / DAY))),
        Unit::Timezone if zoned.is_some() => whole(offset),
        Unit::TimezoneHour if zoned.is_some() => whole(offset / 3600),
        Unit::TimezoneMinute if zoned.is_some() => whole(offset / 60 % 60),
        unit => match of_day(unit, days) {
            Some(value) => whole(value),
            None => Err(unit_not_supported(named.text, if zoned.is_some() { TIMESTAMPTZ } else { TIMESTAMP })),
        },
    }
}

fn of_time(named: NamedUnit, time: i64) -> Row<i128> {
    match named.unit {
        Unit::Epoch => Ok(Some(i128::from(time))),
        unit => of_clock(unit, time).map(Some).ok_or_else(|| unit_not_supported(named.text, TIME)),
    }
}

fn of_zoned_time(named: NamedUnit, at: ZonedTime) -> Row<i128> {
    let east = -i64::from(at.west);
    match named.unit {
        Unit::Epoch => Ok(Some(at.utc().into())),
        Unit::Timezone => whole(east),
        Unit::TimezoneHour => whole(east / 3600),
        Unit::TimezoneMinute => whole(east / 60 % 60),
        unit => of_clock(unit, at.time).map(Some).ok_or_else(|| unit_not_supported(named.text, TIMETZ)),
    }
}

fn of_interval(named: NamedUnit, span: IntervalMonthDayNano) -> Row<i128> {
    // An interval lacks the same units whether it is finite or not.
    let part = of_finite_interval(named, span)?;
    if is_infinite_span(span) { Ok(grows_in_span(named.unit).then_some(INFINITE * i128::from(span.months.signum()))) } else { Ok(part) }
}

fn of_finite_interval(named: NamedUnit, span: IntervalMonthDayNano) -> Row<i128> {
    let (months, days, time) = (i64::from(span.months), i64::from(span.days), span.nanoseconds / 1000);
    let years = months / 12;
    match named.unit {
        Unit::Day => whole(days),
        Unit::Month => whole(months % 12),
        Unit::Quarter => whole(months % 12 / 3 + 1),
        Unit::Year => whole(years),
        Unit::Decade => whole(years / 10),
        Unit::Century => whole(years / 100),
        Unit::Millennium => whole(years / 1000),
        // A year of 365.25 days, a month of 30.
        Unit::Epoch => {
            let quarters = i128::from(years) * 1461 + i128::from(months % 12) * 120 + i128::from(days) * 4;
            Ok(Some(quarters * 21_600 * 1_000_000 + i128::from(time)))
        }
        unit => of_clock(unit, time).map(Some).ok_or_else(|| unit_not_supported(named.text, INTERVAL)),
    }
}

#[inline(always)]
pub(crate) fn truncate(named: NamedUnit, micros: i64, ty: &str) -> std::result::Result<i64, SqlError> {
    // Each arm divides by a constant, which compiles to a multiplication.
    let excess = match named.unit {
        Unit::Microseconds => 0,
        Unit::Milliseconds => micros.rem_euclid(1000),
        Unit::Second => micros.rem_euclid(SECOND),
        Unit::Minute => micros.rem_euclid(60 * SECOND),
        Unit::Hour => micros.rem_euclid(HOUR),
        Unit::Day => micros.rem_euclid(DAY),
        unit => {
            let days = micros.div_euclid(DAY);
            let Some(first) = first_day(unit, days) else { return Err(unit_not_supported(named.text, ty)) };
            (days - first) * DAY + micros.rem_euclid(DAY)
        }
    };
    if is_infinite(micros) { Ok(micros) } else { micros.checked_sub(excess).ok_or_else(|| out_of_range(SqlType::Timestamp)) }
}

/// Returns the first day of the week, month or longer period that contains a day; `None` for other units.
fn first_day(unit: Unit, days: i64) -> Option<i64> {
    let Civil { year, month, day, .. } = Civil::of_day(days);
    // 2001 began the century, and 2000 the decade.
    let (year, month) = match unit {
        Unit::Week => return Some(days - (day_of_week(days) + 6) % 7),
        Unit::Month => return Some(days - day + 1),
        Unit::Quarter => (year, (month - 1) / 3 * 3 + 1),
        Unit::Year => (year, 1),
        Unit::Decade => (year.div_euclid(10) * 10, 1),
        Unit::Century => ((year - 1).div_euclid(100) * 100 + 1, 1),
        Unit::Millennium => ((year - 1).div_euclid(1000) * 1000 + 1, 1),
        _ => return None,
    };
    Some(Civil { year, month, day: 1, time: 0 }.days())
}

/// Returns the length in microseconds of a time unit that divides a day evenly; `None` for other units.
#[inline]
fn clock_size(unit: Unit) -> Option<i64> {
    Some(match unit {
        Unit::Microseconds => 1,
        Unit::Milliseconds => 1000,
        Unit::Second => SECOND,
        Unit::Minute => 60 * SECOND,
        Unit::Hour => HOUR,
        _ => return None,
    })
}

#[inline(always)]
pub(crate) fn truncate_in(named: NamedUnit, micros: i64, zone: &mut Offsets) -> std::result::Result<i64, SqlError> {
    let local = zone.local(micros)?;
    let cut = truncate(named, local, TIMESTAMPTZ)?;
    // Within a day the offset stays, also in the hour that comes twice.
    if clock_size(named.unit).is_some() { Ok(micros - (local - cut)) } else { zone.utc(cut) }
}

fn truncate_span(named: NamedUnit, span: IntervalMonthDayNano) -> std::result::Result<IntervalMonthDayNano, SqlError> {
    let months = |size: i32| IntervalMonthDayNano::new(span.months / size * size, 0, 0);
    let truncated = match named.unit {
        Unit::Millennium => months(12_000),
        Unit::Century => months(1200),
        Unit::Decade => months(120),
        Unit::Year => months(12),
        Unit::Quarter => months(3),
        Unit::Month => months(1),
        Unit::Day => IntervalMonthDayNano::new(span.months, span.days, 0),
        Unit::Week => {
            return Err(unit_not_supported(named.text, INTERVAL).with_detail("Months usually have fractional weeks."));
        }
        unit => match clock_size(unit) {
            Some(size) => IntervalMonthDayNano::new(span.months, span.days, span.nanoseconds / (size * 1000) * (size * 1000)),
            None => return Err(unit_not_supported(named.text, INTERVAL)),
        },
    };
    Ok(if is_infinite_span(span) { span } else { truncated })
}

/// Computes `age`: the difference between two local timestamps in calendar months, days and time.
pub(crate) fn age(later: i64, earlier: i64) -> Option<IntervalMonthDayNano> {
    let (a, b) = (Civil::of(later), Civil::of(earlier));
    let negative = later < earlier;
    let (mut years, mut months, mut days, mut time) = (a.year - b.year, a.month - b.month, a.day - b.day, a.time - b.time);
    if negative {
        (years, months, days, time) = (-years, -months, -days, -time);
    }
    if time < 0 {
        time += DAY;
        days -= 1;
    }
    while days < 0 {
        // The month that is borrowed is that of the earlier moment.
        let month = if negative { a } else { b };
        days += days_in_month(month.year, month.month);
        months -= 1;
    }
    while months < 0 {
        months += 12;
        years -= 1;
    }
    let sign = if negative { -1 } else { 1 };
    let months = i32::try_from(sign * (years * 12 + months)).ok()?;
    Some(IntervalMonthDayNano::new(months, (sign * days) as i32, (sign * time).checked_mul(1000)?))
}
