//! The functions of the extensions `ltree`, `fuzzystrmatch` and `tablefunc`.

use datafusion::logical_expr::ScalarUDF;

mod fuzzystrmatch;
mod ltree;
mod metaphone;
mod normal_rand;

/// Returns the scalar functions of `ltree`, `fuzzystrmatch` and `tablefunc`.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    [ltree::udfs(), fuzzystrmatch::udfs(), vec![normal_rand::udf()]].concat()
}
