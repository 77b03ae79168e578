//! Recognizes Quire's own nodes in a logical plan.

use datafusion::datasource::DefaultTableSource;
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::logical_plan::TableScan;
use quire_table::provider::QuireTable;

/// The name of the plan node that locks rows. The node belongs to a transaction, so quire-sql defines it.
pub const LOCK_ROWS: &str = "LockRows";

/// Whether a plan node locks the rows of its input.
pub(crate) fn locks_rows(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Extension(extension) if extension.node.name() == LOCK_ROWS)
}

/// Returns the table that a scan reads, unless it reads a system catalog or another source of rows.
pub fn table_of(scan: &TableScan) -> Option<&QuireTable> {
    scan.source.downcast_ref::<DefaultTableSource>()?.table_provider.downcast_ref::<QuireTable>()
}
