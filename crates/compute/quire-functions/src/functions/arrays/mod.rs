//! Array functions and operators.

use datafusion::logical_expr::ScalarUDF;

mod constant_sets;
pub(crate) mod items;
pub(crate) mod joining;
pub(crate) mod making;
pub(crate) mod measures;
mod ordering;
pub(crate) mod pairs;

pub(crate) mod assignment;
pub(crate) mod printing;
pub(crate) mod search;
pub(crate) mod subscripts;

pub use constant_sets::with_in_lists;
pub use making::{ARRAY, ELEMENTS, STACKED};

/// Returns the scalar functions of arrays.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![];
    all.extend(search::operators());
    all.extend(making::operators());

    all.extend(subscripts::udfs());
    all.extend(measures::udfs());
    all.extend(search::udfs());
    all.extend(printing::udfs());
    all.extend(making::udfs());
    all.extend(joining::udfs());
    all.extend(ordering::udfs());
    all.extend(assignment::udfs());
    all
}
