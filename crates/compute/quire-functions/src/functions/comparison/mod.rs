//! Equality and order of values.

use datafusion::logical_expr::ScalarUDF;

mod bounds;
pub(crate) mod canonical;
pub(crate) mod citext;
pub(crate) mod coalesce;
pub(crate) mod enums;
pub(crate) mod keys;
mod row_sets;

pub use bounds::{CEILING_BOUND, DAYS_OFF, EXACT_BOUND, FLOOR_BOUND};
pub use canonical::{CANONICAL, as_compared};
pub use coalesce::coalesce_as_case;

pub use keys::{ELEMENT_KEYS, KEY, collation_keys, equal_by};
pub use row_sets::{SET_COLUMNS_MAX, among_rows};

/// Returns the scalar functions for comparing and ordering values.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![canonical::udf()];
    all.extend(keys::udfs());
    all.extend(bounds::udfs());
    all.extend(coalesce::udfs());
    all.extend(enums::udfs());
    all.extend(citext::udfs());
    all
}
