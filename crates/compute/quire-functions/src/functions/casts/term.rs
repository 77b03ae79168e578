//! `quire_term(x)`: `x` in the field that a recursive query pins for both of its terms. The optimizer does not see through it.

use datafusion::logical_expr::ScalarUDF;

use super::representations::PINNED;
use crate::functions::base::overloads::{Function, Kind, form};

/// Name of the identity function that gives both terms of a recursive query the same field.
pub const TERM: &str = "quire_term";

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![Function::udf(TERM, vec![form(&[Kind::Any], PINNED, |call| Ok(call.arrays[0].clone()))])]
}
