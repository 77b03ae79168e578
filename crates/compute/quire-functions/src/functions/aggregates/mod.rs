//! Aggregate functions, except the sums of numbers.

use datafusion::logical_expr::ScalarUDF;

pub(crate) mod approximate_quantile;
pub(crate) mod array_agg;
pub(crate) mod bits;
mod distinct_count;
pub(crate) mod distinct_rows;
pub(crate) mod extremes_by_key;
pub(crate) mod first_value;
pub(crate) mod float_extremes;
pub(crate) mod gathered_in_order;
mod hypothetical;
pub(crate) mod string_agg;
mod value_hashes;
mod window_counts;

pub(crate) mod interval_sums;
pub(crate) mod moving_frames;
pub(crate) mod ordered_set_aggregates;
mod ranking;
pub(crate) mod regression;
pub(crate) mod selection;
pub(crate) mod variance;

pub use approximate_quantile::APPROXIMATE_QUANTILE;
pub use array_agg::{array_agg_once, array_agg_unordered, ranked_values};
pub use distinct_count::distinct_count;
pub use extremes_by_key::extreme_by_key;
pub use first_value::first_value;
pub use float_extremes::float_extreme;
pub use interval_sums::{INTERVAL_ADDEND, INTERVAL_AVERAGE, INTERVAL_INFINITY, INTERVAL_SUM};
pub use ranking::{Picker, Ranking};
pub use value_hashes::VALUE_HASH;
pub use window_counts::with_any_count;

pub use distinct_rows::{of_distinct, of_distinct_intervals};
pub use moving_frames::over_frames;

/// Returns the scalar functions that prepare the input of aggregates or finish their results.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![value_hashes::udf()];
    all.extend(interval_sums::udfs());
    all.extend(hypothetical::udfs());
    all.extend(ordered_set_aggregates::of_unsorted());
    all.extend(ordered_set_aggregates::udfs());
    all
}
