//! `quire_term(x)`: `x` in the field that a recursive query pins for both of its terms. The optimizer does not see through it.

use datafusion::logical_expr::ScalarUDF;

use super::representations::PINNED;
use crate::functions::base::overloads::{Function, Kind, form};

/// The function's name.
pub const TERM: &str = "quire_term";

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![Function::udf(TERM, vec![form(&[Kind::Any], PINNED, |call| Ok(call.arrays[0].clone()))])]
}
