//! Replaces the tables that a logical plan scans.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_passes::table_of;
use quire_table::provider::QuireTable;
use quire_walk::PlanWalk;

use crate::planner::plan_cache::open;

/// Returns a copy of a generic plan with `values` for its placeholders, and with each table replaced by the table that `other` returns for
/// it, if any.
pub(super) fn with_tables(
    plan: &LogicalPlan,
    values: &[Expr],
    mut other: impl FnMut(&QuireTable) -> Option<Arc<QuireTable>>,
) -> Result<LogicalPlan> {
    let changed = plan.clone().transform_up_throughout(|node| {
        let node = if values.is_empty() { Transformed::no(node) } else { open::filled(node, values)? };
        node.transform_data(|node| {
            let LogicalPlan::TableScan(mut scan) = node else { return Ok(Transformed::no(node)) };
            let Some(other) = table_of(&scan).and_then(&mut other) else { return Ok(Transformed::no(LogicalPlan::TableScan(scan))) };
            scan.source = provider_as_source(other);
            Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
        })
    })?;
    Ok(changed.data)
}
