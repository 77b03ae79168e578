//! Records and values of composite types.

use datafusion::logical_expr::ScalarUDF;

pub(crate) mod records;
pub(crate) mod subqueries;

pub use records::{ATTRIBUTE, PART_TEXT, RECORD, SET_ATTRIBUTE};

pub use crate::functions::json::input_texts::input_text;
pub use subqueries::{ONLY_VALUE, first_row, only_value, present};

/// Returns the scalar functions of records and composite values.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    records::udfs()
}
