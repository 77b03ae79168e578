//! `WITH … AS MATERIALIZED` and `OFFSET 0`: conditions from outside stay outside, unless they cannot fail.
//!
//! That is how a query keeps `k::int > 1` from rows that a join within it leaves out. DataFusion 55.2 ignores the one, and removes the other
//! (`EliminateLimit`).

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::logical_plan::SkipType;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use quire_optimizer::{contains_node, guarded};
use quire_walk::PlanWalk;

use crate::planner::outer_references::outer_references;

/// The plan with a guard above each named query that skips no rows: `syntax` has written MATERIALIZED so.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, is_fenced)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        if !is_fenced(&node)? {
            return Ok(Transformed::no(node));
        }
        // The planner asks a subquery's top node what it selects.
        let columns = node.schema().columns().into_iter().map(Expr::Column);
        LogicalPlanBuilder::from(guarded(node)).project(columns)?.build().map(Transformed::yes)
    })?;
    Ok(changed.data)
}

/// One that reads the row around it is to become a join, and the planner has to see into it.
fn is_fenced(node: &LogicalPlan) -> Result<bool> {
    let LogicalPlan::SubqueryAlias(named) = node else { return Ok(false) };
    let mut query = named.input.as_ref();
    // Its columns may have been given names.
    while let LogicalPlan::Projection(list) = query {
        query = &list.input;
    }
    let LogicalPlan::Limit(limit) = query else { return Ok(false) };
    Ok(limit.fetch.is_none() && matches!(limit.get_skip_type()?, SkipType::Literal(0)) && outer_references(node)?.is_empty())
}
