//! `date_add` and `date_subtract` with a time zone, in which the months and days of the interval are counted.

use arrow::array::ArrayRef;
use arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_types::SqlType;
use quire_values::datetime::Offsets;
use quire_values::interval::negated;

use super::calendar::{add_interval_in, at_zone, out_of_range, to_local};
use crate::functions::base::column_builders::timestamptzs;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Interval, Text, Timestamptz};
use crate::functions::base::overloads::{Function, ResultType, form};

pub(super) fn udfs() -> [ScalarUDF; 2] {
    let takes = &[Timestamptz, Interval, Text];
    [
        Function::udf("date_add", vec![form(takes, ResultType::Is(Timestamptz), |call| moved(call, Some))]),
        Function::udf("date_subtract", vec![form(takes, ResultType::Is(Timestamptz), |call| moved(call, negated))]),
    ]
}

fn moved(call: &Call, signed: fn(IntervalMonthDayNano) -> Option<IntervalMonthDayNano>) -> Result<ArrayRef> {
    let (mut last, mut offsets) = (None, Offsets::of("UTC"));
    timestamptzs(call.strict(|row| {
        let written = call.text(2).value(row);
        if last != Some(written) {
            let zone = at_zone(written);
            // An unknown zone is an error even if the interval has no days.
            to_local(0, &zone)?;
            (last, offsets) = (Some(written), Offsets::of(zone));
        }
        let span = signed(call.interval(1).value(row)).ok_or_else(|| out_of_range(SqlType::Interval))?;
        add_interval_in(call.micros(0).value(row), span, &mut offsets).map(Some)
    }))
}
