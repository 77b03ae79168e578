//! The functions of the extensions `ltree`, `fuzzystrmatch` and `tablefunc`.

use datafusion::logical_expr::ScalarUDF;

mod fuzzystrmatch;
mod ltree;
mod metaphone;
mod normal_rand;

/// The scalar functions of this folder.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    [ltree::udfs(), fuzzystrmatch::udfs(), vec![normal_rand::udf()]].concat()
}
