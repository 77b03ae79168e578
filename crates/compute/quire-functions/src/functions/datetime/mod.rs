//! Dates, times and intervals.

use datafusion::logical_expr::ScalarUDF;

pub(crate) mod calendar;
pub(crate) mod clock;
pub(crate) mod date_arithmetic;
pub(crate) mod extract;
pub(crate) mod intervals;
pub(crate) mod series;
mod time_buckets;
pub(crate) mod timestamps;
pub(crate) mod to_char;
mod zoned_addition;
pub(crate) mod zoned_times;

pub use clock::register_time_functions;
pub use extract::{FIELD_UNIFORM_SCALE, FINITE_PART};
pub use series::{SERIES_ARRAY, series_rows, series_table};
pub use timestamps::{OVERLAPS, period_edges};

/// Returns the scalar functions of dates, times and intervals.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![];
    all.extend(timestamps::operators());
    all.extend(date_arithmetic::operators());
    all.extend(intervals::udfs());

    all.extend(zoned_times::operators());
    all.push(series::udf());
    all.extend(clock::udfs());
    all.extend(timestamps::udfs());
    all.extend(zoned_addition::udfs());
    all.push(time_buckets::udf());
    all.extend(extract::udfs());
    all.extend(to_char::udfs());
    all
}
