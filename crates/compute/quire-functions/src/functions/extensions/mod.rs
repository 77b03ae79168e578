//! The functions of the extensions `ltree`, `fuzzystrmatch` and `tablefunc`, and the ciphers of `pgcrypto`.

use datafusion::logical_expr::ScalarUDF;

mod fuzzystrmatch;
mod ltree;
mod metaphone;
mod normal_rand;
mod pgcrypto;

/// Returns the scalar functions of `ltree`, `fuzzystrmatch` and `tablefunc`, and the ciphers of `pgcrypto`.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    [ltree::udfs(), fuzzystrmatch::udfs(), pgcrypto::udfs(), vec![normal_rand::udf()]].concat()
}
