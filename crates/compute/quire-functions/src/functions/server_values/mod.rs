//! The types of PostgreSQL's own administration whose values are held as text: positions in its log, and privileges.

use datafusion::logical_expr::ScalarUDF;

mod acl_items;
mod log_positions;

pub use log_positions::{LSN_KEY, lsn_key};

pub(super) fn udfs() -> Vec<ScalarUDF> {
    log_positions::udfs().into_iter().chain([acl_items::udf()]).collect()
}
