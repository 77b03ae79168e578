//! `to_char`, `to_date`, `to_timestamp` and `to_number`: Postgres' patterns for dates, times and numbers.

use arrow::datatypes::DECIMAL128_MAX_PRECISION;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::RowValue;
use quire_values::datetime::is_day;

use super::calendar::{to_local, to_utc};
use crate::functions::base::column_builders::{Row, dates, timestamptzs};
use crate::functions::base::overloads::{Function, Kind, ResultType, each2, form};

mod pattern;

mod moment;

mod read;

mod number;

mod number_read;

use Kind::{Date, Exact, Float8, Int4, Int8, Interval, Numeric, Text, Timestamp, Timestamptz};

/// Parses a timestamp by a `to_timestamp` pattern. Returns the local time in microseconds, and the offset in seconds east of UTC if the
/// text has one.
pub(crate) fn read_moment(text: &str, pattern: &str) -> std::result::Result<(i64, Option<i64>), SqlError> {
    let read = read::moment(text, pattern)?;
    let micros = read.civil.micros().ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "timestamp out of range"))?;
    Ok((micros, read.offset))
}

/// Computes `to_char` of one value; `None` if the value must be left to the vectorized implementation.
pub(crate) fn of_value(value: &RowValue, ty: SqlType, pattern: &str, zone: &str) -> Option<String> {
    match (value, ty) {
        (RowValue::Int(at), SqlType::Timestamp) => moment::shown(moment::Moment::local(*at), pattern).ok()?,
        (RowValue::Int(at), SqlType::Timestamptz) => zoned(*at, pattern, zone).ok()?,
        (RowValue::Int(integer), SqlType::Int4 | SqlType::Int8) => number::of_integer(*integer, pattern).ok(),
        // A longer pattern may ask for more digits than a decimal has.
        (RowValue::Decimal(unscaled, scale), _) if pattern.len() <= usize::from(DECIMAL128_MAX_PRECISION) => {
            number::of_numeric(*unscaled, *scale, pattern).ok()
        }
        (RowValue::Float(float), SqlType::Float8) => number::of_float(*float, pattern).ok(),
        (_, SqlType::Interval) => moment::shown(moment::Moment::span(value.as_interval()?), pattern).ok()?,
        _ => None,
    }
}

fn zoned(at: i64, pattern: &str, zone: &str) -> Row<String> {
    moment::shown(moment::Moment::zoned(at, to_local(at, zone)?, zone), pattern)
}

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let text = ResultType::Is(Text);
    vec![
        Function::of(
            "to_char",
            Volatility::Stable,
            vec![
                form(&[Timestamp, Text], text, |call| {
                    call.texts(each2(call.micros(0), call.text(1), |at, pattern| moment::shown(moment::Moment::local(at), pattern)))
                }),
                form(&[Timestamptz, Text], text, |call| {
                    call.texts(each2(call.micros(0), call.text(1), |at, pattern| zoned(at, pattern, call.zone)))
                }),
                form(&[Interval, Text], text, |call| {
                    call.texts(each2(call.interval(0), call.text(1), |span, pattern| moment::shown(moment::Moment::span(span), pattern)))
                }),
                form(&[Int4, Text], text, |call| {
                    call.texts(each2(call.int4(0), call.text(1), |v, p| number::of_integer(v.into(), p).map(Some)))
                }),
                form(&[Int8, Text], text, |call| call.texts(each2(call.int8(0), call.text(1), |v, p| number::of_integer(v, p).map(Some)))),
                form(&[Numeric, Text], text, |call| {
                    let scale = call.numeric(0).scale();
                    call.texts(each2(call.numeric(0), call.text(1), |v, p| number::of_numeric(v, scale, p).map(Some)))
                }),
                form(&[Exact, Text], text, |call| call.texts(each2(call.exact(0), call.text(1), |v, p| number::of_exact(&v, p).map(Some)))),
                form(&[Float8, Text], text, |call| {
                    call.texts(each2(call.float8(0), call.text(1), |v, p| number::of_float(v, p).map(Some)))
                })
                .also_serving(&[Kind::Float4, Text]),
            ],
        ),
        Function::udf(
            "to_date",
            vec![form(&[Text, Text], ResultType::Is(Date), |call| {
                dates(each2(call.text(0), call.text(1), |text, pattern| {
                    let days = read::moment(text, pattern)?.civil.days();
                    let day = i32::try_from(days).ok().filter(|_| is_day(days));
                    day.map(Some).ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("date out of range: \"{text}\"")))
                }))
            })],
        ),
        Function::of(
            "to_timestamp",
            Volatility::Stable,
            vec![
                form(&[Text, Text], ResultType::Is(Timestamptz), |call| {
                    timestamptzs(each2(call.text(0), call.text(1), |text, pattern| timestamp(text, pattern, call.zone)))
                }),
                form(&[Float8], ResultType::Is(Timestamptz), super::timestamps::from_epoch),
            ],
        ),
        Function::udf(
            "to_number",
            vec![form(&[Text, Text], ResultType::Is(Exact), |call| {
                let read =
                    |text: &str, pattern: &str| if pattern.is_empty() { Ok(None) } else { number_read::read(text, pattern).map(Some) };
                call.exacts(each2(call.text(0), call.text(1), read))
            })],
        ),
    ]
}

fn timestamp(text: &str, pattern: &str, zone: &str) -> Row<i64> {
    let read = read::moment(text, pattern)?;
    let local = read.civil.micros().ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "timestamp out of range"))?;
    match read.offset {
        Some(seconds) => Ok(Some(local - seconds * super::calendar::SECOND)),
        None => to_utc(local, zone).map(Some),
    }
}
