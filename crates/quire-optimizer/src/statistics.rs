//! The trait by which rules get the statistics of tables.

use std::fmt::Debug;
use std::sync::Arc;

use datafusion::common::Statistics;
use datafusion::logical_expr::{Expr, TableSource};

/// Where rules learn what a table holds.
pub trait TableStatistics: Debug + Send + Sync {
    /// Rows, and for each column of the table's schema distinct values, NULLs, least and greatest value; `None` for a table of which
    /// nothing is known.
    fn of(&self, table: &dyn TableSource) -> Option<Arc<Statistics>>;

    /// Whether it is known that the table has no row for which all of these are true.
    fn excludes(&self, _table: &dyn TableSource, _conditions: &[Expr]) -> bool {
        false
    }
}
