//! The functions, operators and aggregates of the extension `vector`.
//!
//! A kernel serves `vector`, `halfvec` and `sparsevec` alike, and reads the kind from the fields that lowering has fixed for the call. Its
//! name begins with `quire_`, because DataFusion has functions of arrays under some of pgvector's names.

use datafusion::logical_expr::ScalarUDF;

mod arguments;
pub(crate) mod distances;
mod elements;
mod totals;

pub(super) use totals::udafs;

pub(super) fn udfs() -> Vec<ScalarUDF> {
    [distances::udfs(), elements::udfs(), totals::udfs()].concat()
}

#[cfg(test)]
mod tests;
