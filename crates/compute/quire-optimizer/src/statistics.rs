//! The trait by which rules get the statistics of tables.

use std::fmt::Debug;
use std::sync::Arc;

use datafusion::common::Statistics;
use datafusion::logical_expr::{Expr, TableSource};

/// The source of table statistics for optimizer rules.
pub trait TableStatistics: Debug + Send + Sync {
    /// Returns a table's row count and each column's distinct count, null count, minimum and maximum, or `None` if nothing is known.
    fn of(&self, table: &dyn TableSource) -> Option<Arc<Statistics>>;

    /// Whether the table is known to have no row that satisfies all the conditions.
    fn excludes(&self, _table: &dyn TableSource, _conditions: &[Expr]) -> bool {
        false
    }
}
