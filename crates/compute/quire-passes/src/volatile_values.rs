//! Computes a volatile value, such as `random()`, once for each row, however often its column is read.
//!
//! Some of DataFusion's rules replace a column by the expression behind it. A node above each projection with volatile expressions stops
//! them: [`quire_optimizer::once`].

use crate::correlation::plan_varies;

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{LogicalPlan, Projection};
use quire_optimizer::{is_once, once, varies};
use quire_walk::{PlanWalk, Walk};

/// Ensures that each volatile expression of a projection is computed once for each row.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if plan_varies(&plan)? { held(plan, false).map(|held| held.data) } else { Ok(plan) }
}

/// Puts an optimizer barrier (a `once` node) above each projection whose volatile columns are read. `is_read` means that a node above uses
/// the plan's columns and does not just pass them on.
fn held(plan: LogicalPlan, is_read: bool) -> Result<Transformed<LogicalPlan>> {
    let is_held = is_once(&plan);
    let reads = match &plan {
        _ if is_held => false,
        LogicalPlan::Limit(_) | LogicalPlan::SubqueryAlias(_) => is_read,
        // The planner turns correlated subqueries into joins, and has to see their select lists.
        LogicalPlan::Subquery(subquery) => subquery.outer_ref_columns.is_empty(),
        _ => true,
    };
    let plan = plan.map_own_subqueries(|query| held(query, false))?;
    let plan = plan.transform_sibling(|plan| plan.map_children(|input| held(input, reads)))?;
    let plan = plan.transform_data(with_projection)?;
    plan.transform_data(|plan| {
        let varying = if is_read && !is_held { varying_columns(&plan) } else { vec![] };
        Ok(if varying.is_empty() { Transformed::no(plan) } else { Transformed::yes(once(plan, varying)) })
    })
}

/// The volatile columns of a projection.
fn varying_columns(plan: &LogicalPlan) -> Vec<Column> {
    let LogicalPlan::Projection(list) = plan else { return vec![] };
    list.schema.columns().into_iter().zip(&list.expr).filter(|(_, expr)| varies(expr)).map(|(column, _)| column).collect()
}

/// Puts a projection on top of a subquery that ends in an optimizer barrier (a `once` node), since DataFusion looks for the column of an IN
/// subquery in a projection.
fn with_projection(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Subquery(query) if ends_held(&query.subquery) => {
            let list = Projection::new_from_schema(query.subquery.clone(), query.subquery.schema().clone());
            Ok(Transformed::yes(LogicalPlan::Subquery(query.with_plan(Arc::new(LogicalPlan::Projection(list))))))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Whether a plan has an optimizer barrier (a `once` node) with no projection above it.
fn ends_held(plan: &LogicalPlan) -> bool {
    match plan.inputs().as_slice() {
        _ if matches!(plan, LogicalPlan::Projection(_)) => false,
        inputs => is_once(plan) || inputs.iter().any(|input| ends_held(input)),
    }
}
