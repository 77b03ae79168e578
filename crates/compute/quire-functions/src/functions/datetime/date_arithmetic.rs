//! Date arithmetic: `date + integer`, `date - integer`, `date - date`, and adding intervals to timestamps.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, TimestampMicrosecondArray};
use arrow::datatypes::TimestampMicrosecondType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::interval::{difference, is_infinite_span, negated, sum};

use super::calendar::{DAY, JULIAN_EPOCH, add_interval, clock_shift, is_infinite_date, out_of_range};
use crate::functions::base::column_builders::{Row, dates, int4s, intervals, times, timestamps};
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, each2, form};

use Kind::{Date, Int4, Int8, Interval, Time, Timestamp};

/// Name of the kernel for `date + integer`.
const LATER_DAY: &str = "quire_later_day";
/// Name of the kernel for `date - integer`.
const EARLIER_DAY: &str = "quire_earlier_day";

/// PostgreSQL's first date, in days since 1970. `END` is the day after its last date.
const FIRST: i64 = -JULIAN_EPOCH;
const END: i64 = 2_147_483_494 - JULIAN_EPOCH;

/// The largest timestamp for the fast path of adding intervals, about 146,000 years. Months and days are each bounded at 25,000 years, so
/// no sum leaves Arrow's calendar, which ends about 260,000 years from 1970.
const ORDINARY_MICROS_MAX: u64 = 1 << 62;
const ORDINARY_MONTHS_MAX: u32 = 300_000;
const ORDINARY_DAYS_MAX: u32 = 9_000_000;

pub(crate) fn operators() -> [ScalarUDF; 4] {
    [
        shifting::<false>("quire_moved"),
        shifting::<true>("quire_moved_back"),
        Function::udf(
            LATER_DAY,
            vec![
                form(&[Date, Int8], ResultType::Is(Date), |call| {
                    dates(each2(call.date(0), call.int8(1), |day, count| moved(day, Some(count))))
                })
                .also_serving(&[Date, Int4]),
            ],
        ),
        Function::udf(
            EARLIER_DAY,
            vec![
                form(&[Date, Int8], ResultType::Is(Date), |call| {
                    dates(each2(call.date(0), call.int8(1), |day, count| moved(day, count.checked_neg())))
                })
                .also_serving(&[Date, Int4]),
            ],
        ),
    ]
}

/// Returns the overload for `date - date`: the number of days between two dates.
pub(crate) fn between() -> Form {
    form(&[Date, Date], ResultType::Is(Int4), |call| {
        int4s(each2(call.date(0), call.date(1), |later, earlier| {
            if is_infinite_date(later) || is_infinite_date(earlier) {
                return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "cannot subtract infinite dates"));
            }
            later.checked_sub(earlier).map(Some).ok_or_else(|| out_of_range(SqlType::Date))
        }))
    })
}

#[inline]
pub(crate) fn moved(day: i32, count: Option<i64>) -> Row<i32> {
    if is_infinite_date(day) {
        return Ok(Some(day));
    }
    let moved = count.and_then(|count| i64::from(day).checked_add(count)).filter(|day| (FIRST..END).contains(day));
    moved.and_then(|day| i32::try_from(day).ok()).map(Some).ok_or_else(|| out_of_range(SqlType::Date))
}

/// Fast path for a column of timestamps without a zone, plus or minus a constant interval. Returns `None` for other arguments and for
/// extreme values, which are left to Arrow's kernel: it gives the same sums, but converts each row to a date and time.
fn moved_timestamps(args: &[ColumnarValue], is_back: bool) -> Option<ArrayRef> {
    let [ColumnarValue::Array(column), ColumnarValue::Scalar(ScalarValue::IntervalMonthDayNano(Some(span)))] = args else { return None };
    let moments = column.as_primitive_opt::<TimestampMicrosecondType>().filter(|moments| moments.timezone().is_none())?;
    let span = if is_back { negated(*span)? } else { *span };
    if span.months.unsigned_abs() > ORDINARY_MONTHS_MAX || span.days.unsigned_abs() > ORDINARY_DAYS_MAX || span.nanoseconds % 1000 != 0 {
        return None;
    }
    // Without months every value moves equally far.
    let distance = add_interval(0, span)?;
    let mut values = moments.values().to_vec();
    for value in &mut values {
        if value.unsigned_abs() > ORDINARY_MICROS_MAX {
            return None;
        }
        *value = if span.months == 0 { *value + distance } else { add_interval(*value, span)? };
    }
    Some(Arc::new(TimestampMicrosecondArray::new(values.into(), column.nulls().cloned())))
}

/// Builds the function that adds an interval to a value without a time zone, or subtracts it if `BACK`.
fn shifting<const BACK: bool>(name: &'static str) -> ScalarUDF {
    let forms = vec![
        form(&[Timestamp, Interval], ResultType::Is(Timestamp), |call| {
            timestamps(each2(call.micros(0), call.interval(1), |micros, span| {
                let span = if BACK { negated(span) } else { Some(span) };
                let is_valid =
                    |moved: &i64| *moved == micros || span.is_some_and(is_infinite_span) || (FIRST * DAY..i64::MAX).contains(moved);
                span.and_then(|span| add_interval(micros, span)).filter(is_valid).map(Some).ok_or_else(|| out_of_range(SqlType::Timestamp))
            }))
        })
        .also_serving(&[Date, Interval]),
        form(&[Time, Interval], ResultType::Is(Time), |call| {
            times(each2(call.time(0), call.interval(1), |time, span| Ok(Some((time + clock_shift(span, BACK)?).rem_euclid(DAY)))))
        }),
        form(&[Interval, Interval], ResultType::Is(Interval), |call| {
            intervals(each2(call.interval(0), call.interval(1), |left, right| {
                let result = if BACK { difference(left, right) } else { sum(left, right) };
                result.map(Some).ok_or_else(|| out_of_range(SqlType::Interval))
            }))
        }),
    ];
    Function::simplified(name, forms, |_, _| Ok(None), |args| Ok(moved_timestamps(&args.args, BACK).map(ColumnarValue::Array)))
}

#[cfg(test)]
mod tests {
    use arrow::compute::kernels::numeric::{add, sub};
    use proptest::prelude::*;

    use super::{Arc, ArrayRef, ColumnarValue, ScalarValue, TimestampMicrosecondArray, moved_timestamps};

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(63), ..ProptestConfig::default() })]

        #[test]
        fn timestamps_move_as_by_arrows_kernel(
            moments in prop::collection::vec(prop::option::weighted(0.9, -(1i64 << 62)..(1i64 << 62)), 1..40),
            months in prop::option::of(-300_000i32..300_000),
            days in -9_000_000i32..9_000_000,
            nanos in any::<i64>(),
            is_back in any::<bool>(),
        ) {
            let span = ScalarValue::new_interval_mdn(months.unwrap_or(0), days, nanos / 1000 * 1000);
            let spans = span.to_array_of_size(moments.len()).expect("a column");
            let moments: ArrayRef = Arc::new(TimestampMicrosecondArray::from(moments));
            let expected = if is_back { sub(&moments, &spans) } else { add(&moments, &spans) };
            let moved = moved_timestamps(&[ColumnarValue::Array(moments), ColumnarValue::Scalar(span)], is_back);
            assert_eq!(moved, Some(expected.expect("a sum within the calendar")));
        }
    }
}
