//! The hashes that `approx_count_distinct` counts.
//!
//! DataFusion's HyperLogLog refuses floats, and keeps kilobytes for each group of Booleans or small integers. Over hashes it serves all
//! types.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array};
use datafusion::common::Result;
use datafusion::common::hash_utils::{HLL_RANDOM_STATE, create_hashes};
use datafusion::logical_expr::ScalarUDF;

use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};
use crate::functions::comparison::canonical::as_compared;

/// Name of the kernel that maps a comparison key to a `bigint` hash, which is the same on all nodes, and NULL to NULL.
pub const VALUE_HASH: &str = "quire_value_hash";

pub(super) fn udf() -> ScalarUDF {
    Function::udf(VALUE_HASH, vec![form(&[Kind::Any], ResultType::Is(Kind::Int8), hash_keys)])
}

fn hash_keys(call: &Call) -> Result<ArrayRef> {
    let keys = as_compared(&call.arrays[0])?;
    let mut hashes = vec![0_u64; keys.len()];
    create_hashes([&keys], &HLL_RANDOM_STATE, &mut hashes)?;
    let hashes: Vec<i64> = hashes.into_iter().map(u64::cast_signed).collect();
    Ok(Arc::new(Int64Array::new(hashes.into(), call.arrays[0].logical_nulls())))
}
