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

    /// Tests a condition on a sample of the table's rows, if one is at hand. The condition reads only the column at this position.
    fn sample(&self, _table: &dyn TableSource, _column: usize, _condition: &Expr) -> Option<Sample> {
        None
    }
}

/// The result of testing a condition on some rows of a table.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// The number of rows that were tested.
    pub rows: usize,
    /// The number of those for which the condition is true.
    pub passed: usize,
}
