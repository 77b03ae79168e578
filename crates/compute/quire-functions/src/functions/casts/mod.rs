//! Casts.

use datafusion::logical_expr::ScalarUDF;

pub(crate) mod cast;
mod growth;
pub(crate) mod kindred;
pub(crate) mod representations;
pub(crate) mod term;

pub use cast::{ASSIGN, CAST, cast_scalar, udf as cast_udf};
pub use growth::cast_row_bytes;
pub use representations::{BYTES_AS_CHARACTERS, CHAR_CODE, REPRESENT, WITH_MODIFIER, element_field};
pub use term::TERM;

/// Returns the scalar functions for casts and conversions.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![];
    all.extend([CAST, ASSIGN].map(cast::named));
    all.extend(representations::udfs());
    all.extend(term::udfs());
    all
}
