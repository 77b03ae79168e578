//! Arithmetic on intervals that Arrow does not have.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Decimal128Array, IntervalMonthDayNanoArray};
use arrow::datatypes::{DataType, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::interval::{comparison_key, product, quotient};

use crate::functions::base::native::sql_error;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

use Kind::{Float8, Interval};

pub(crate) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

pub(crate) fn udfs() -> [ScalarUDF; 3] {
    let interval = ResultType::Is(Interval);
    [
        Function::udf(
            "quire_interval_multiply",
            vec![form(&[Interval, Float8], interval, |call| each(&call.arrays[0], &call.arrays[1], product))],
        ),
        Function::udf("quire_interval_divide", vec![form(&[Interval, Float8], interval, |call| divide(&call.arrays[0], &call.arrays[1]))]),
        Function::udf(
            "quire_interval_negate",
            vec![form(&[Interval], interval, |call| {
                let ones: ArrayRef = Arc::new(arrow::array::Float64Array::from(vec![-1.0; call.arrays[0].len()]));
                each(&call.arrays[0], &ones, product)
            })],
        ),
    ]
}

/// Returns the length of each interval, as its comparison key.
pub(crate) fn lengths(spans: &ArrayRef) -> Result<ArrayRef> {
    let lengths = spans.as_primitive::<IntervalMonthDayNanoType>().iter().map(|v| v.map(comparison_key));
    let lengths: Decimal128Array = lengths.collect();
    Ok(Arc::new(lengths.with_precision_and_scale(38, 0)?))
}

pub(crate) fn divide(spans: &ArrayRef, numbers: &ArrayRef) -> Result<ArrayRef> {
    let zero = numbers.as_primitive::<Float64Type>().iter().zip(spans.as_primitive::<IntervalMonthDayNanoType>());
    if zero.flat_map(|(n, s)| n.zip(s)).any(|(n, _)| n == 0.0) {
        return Err(sql_error(SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero")));
    }
    each(spans, numbers, quotient)
}

fn each(spans: &ArrayRef, numbers: &ArrayRef, one: impl Fn(IntervalMonthDayNano, f64) -> Option<IntervalMonthDayNano>) -> Result<ArrayRef> {
    let pairs = spans.as_primitive::<IntervalMonthDayNanoType>().iter().zip(numbers.as_primitive::<Float64Type>());
    let out = pairs.map(|(span, number)| match span.zip(number) {
        Some((span, number)) => {
            let value = one(span, number);
            value.map(Some).ok_or_else(|| sql_error(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range")))
        }
        None => Ok(None),
    });
    let out: IntervalMonthDayNanoArray = out.collect::<Result<Vec<_>>>()?.into();
    Ok(Arc::new(out))
}
