//! Removes sorts in subqueries whose order the outer query does not keep.
//!
//! Rows that are only projected, filtered, unnested or limited stay in that order, as in PostgreSQL. Grouping, joining or sorting them again destroys
//! it, so the inner sort would be work for nothing.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;
use quire_optimizer::is_guard;
use quire_walk::Walk;

use crate::plan_nodes::locks_rows;

/// Removes the sorts whose order cannot affect the plan's result.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_sort = |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Sort(_)));
    let below = match &plan {
        LogicalPlan::Sort(sort) => sort.input.as_ref(),
        other => other,
    };
    if !below.exists(is_sort)? {
        return Ok(plan);
    }
    seen(plan, true).map(|plan| plan.data)
}

/// Removes the top-level ORDER BY from the query of an EXISTS. The sort would compute all rows where one is enough.
pub(crate) fn unsorted(query: LogicalPlan) -> Result<LogicalPlan> {
    match query {
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => Ok(sort.input.as_ref().clone()),
        LogicalPlan::Projection(_) => query.map_children(|input| unsorted(input).map(Transformed::yes)).map(|query| query.data),
        other => Ok(other),
    }
}

fn seen(plan: LogicalPlan, is_seen: bool) -> Result<Transformed<LogicalPlan>> {
    if let LogicalPlan::Sort(sort) = &plan
        && !is_seen
        && sort.fetch.is_none()
    {
        return seen(sort.input.as_ref().clone(), false).map(|input| Transformed::yes(input.data));
    }
    let sees = match &plan {
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Unnest(_) => is_seen,
        LogicalPlan::Limit(_) | LogicalPlan::Window(_) => true,
        // Lowering sorts on both sides of set-returning targets, so that each row's items keep their order.
        LogicalPlan::Sort(sort) => matches!(sort.input.as_ref(), LogicalPlan::Unnest(_)),
        // Rows are locked in their order.
        other => locks_rows(other) || is_seen && is_guard(other),
    };
    plan.map_children(|input| seen(input, sees))
}
