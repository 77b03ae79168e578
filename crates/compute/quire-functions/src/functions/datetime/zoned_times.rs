//! Functions and operators of times with a zone.

use arrow::array::AsArray;
use datafusion::logical_expr::ScalarUDF;
use quire_types::SqlType;
use quire_values::datetime::{Zone, unknown_zone};
use quire_values::timetz::{ZonedTime, zoned_times};

use super::calendar::{DAY, SECOND, at_zone, clock_shift, is_infinite_date, out_of_range};
use super::timestamps::{overlap, span_zone};
use crate::functions::base::column_builders::{bools, timestamptzs};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, each2, form};

use Kind::{Date, Interval, Text, Timestamptz, Timetz};

/// Iterates over the `timetz` values of an argument.
fn zoned<'a>(call: &'a Call, argument: usize) -> impl Iterator<Item = Option<ZonedTime>> + 'a {
    call.arrays[argument].as_fixed_size_binary().iter().map(|bytes| bytes.map(ZonedTime::of_bytes))
}

fn collected(
    rows: impl Iterator<Item = crate::functions::base::column_builders::Row<ZonedTime>>,
) -> datafusion::common::Result<arrow::array::ArrayRef> {
    let times = crate::functions::base::column_builders::wanted(rows).collect::<Result<Vec<_>, _>>().map_err(sql_error)?;
    Ok(zoned_times(times.into_iter()))
}

/// Returns the kernels of `timetz + interval` and `timetz - interval`. Only the interval's time part counts.
pub(crate) fn operators() -> [ScalarUDF; 2] {
    [
        Function::udf("quire_timetz_plus", vec![form(&[Timetz, Interval], ResultType::Is(Timetz), |call| moved(call, false))]),
        Function::udf("quire_timetz_minus", vec![form(&[Timetz, Interval], ResultType::Is(Timetz), |call| moved(call, true))]),
    ]
}

fn moved(call: &Call, is_back: bool) -> datafusion::common::Result<arrow::array::ArrayRef> {
    collected(each2(zoned(call, 0), call.interval(1), |at, span| Ok(Some(at.plus(clock_shift(span, is_back)?)))))
}

/// Returns the overload for `date + timetz`, which yields a `timestamptz`.
pub(crate) fn on_day() -> Form {
    form(&[Date, Timetz], ResultType::Is(Timestamptz), |call| {
        timestamptzs(each2(call.date(0), zoned(call, 1), |days, at| {
            if is_infinite_date(days) {
                return Ok(Some(if days > 0 { i64::MAX } else { i64::MIN }));
            }
            let moment = i64::from(days).checked_mul(DAY).and_then(|day| day.checked_add(at.utc()));
            moment.map(Some).ok_or_else(|| out_of_range(SqlType::Timestamp))
        }))
    })
}

/// Returns the overload for `timezone(zone, timetz)`, which uses the zone's offset on the current day.
pub(crate) fn in_zone() -> Form {
    form(&[Text, Timetz], ResultType::Is(Timetz), |call| {
        let today = call.time_context.today() * DAY;
        collected(each2(call.text(0), zoned(call, 1), |zone, at| {
            let known = Zone::parse(&at_zone(zone)).ok_or_else(|| unknown_zone(zone))?;
            Ok(Some(at.in_zone(-(known.offset_at(today + at.utc()) as i32))))
        }))
    })
}

pub(crate) fn in_offset() -> Form {
    form(&[Interval, Timetz], ResultType::Is(Timetz), |call| {
        collected(each2(call.interval(0), zoned(call, 1), |span, at| Ok(Some(at.in_zone(-((span_zone(span)? / SECOND) as i32))))))
    })
}

pub(crate) fn overlapping() -> Form {
    form(&[Timetz, Timetz, Timetz, Timetz], ResultType::Is(Kind::Bool), |call| {
        let at = |argument: usize| zoned(call, argument).map(|at| at.map(ZonedTime::utc));
        let periods = at(0).zip(at(1)).zip(at(2).zip(at(3)));
        bools(periods.map(|(one, other)| Ok(overlap(one, other))))
    })
}
