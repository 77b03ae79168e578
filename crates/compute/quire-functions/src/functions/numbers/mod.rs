//! Integers, floats, numerics and money.

use datafusion::logical_expr::ScalarUDF;

pub(crate) mod arithmetic;
pub(crate) mod checked_sums;
mod decimals;
pub(crate) mod exact;
pub(crate) mod exact_sum;
pub(crate) mod float_sums;
pub(crate) mod math;
pub(crate) mod money;
mod money_words;
pub(crate) mod precise;
pub(crate) mod random;
mod special_functions;
pub(crate) mod trigonometry;
pub(crate) mod unary_signs;

pub use checked_sums::sum_overflow;
pub use decimals::{HALF_DIGITS, HALVES, QUOTIENT_SCALE, WITH_SCALE, narrowest};
pub use exact::{equal_to, exact_array, exact_key};
pub use exact_sum::sum;

/// Returns the scalar functions of numbers and money.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![];
    all.extend(arithmetic::udfs());
    all.extend(exact::operators());
    all.extend(unary_signs::udfs());
    all.extend(math::operators());
    all.extend(math::udfs());
    all.extend(precise::udfs());
    all.extend(trigonometry::udfs());
    all.extend(special_functions::udfs());
    all.extend(random::udfs());
    all.extend(money::operators());
    all.push(money_words::udf());
    all.extend(decimals::udfs());
    all
}
