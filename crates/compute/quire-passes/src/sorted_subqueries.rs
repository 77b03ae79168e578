//! Makes the ORDER BY of a subquery or view hold for the query around it: `SELECT … FROM (SELECT … ORDER BY made LIMIT 10) page LEFT JOIN
//! …`.
//!
//! PostgreSQL processes such rows one by one, and applications rely on that. Joins here do not preserve order, and subqueries in a select
//! list or a condition become joins, so the rows are sorted again after them. DISTINCT ON also takes the first row of each group in that
//! order.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Distinct, DistinctOn, Expr, LogicalPlan, LogicalPlanBuilder, Sort};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

use crate::correlation::{outer_references, subquery_of};
use crate::sorted_rows::{passes_rows_on, sorted};

/// Restores the order of sorted subqueries for a plan's result, its limits and its DISTINCT ON.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Sort(_))))? {
        return Ok(plan);
    }
    let added = &mut 0;
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Limit(_) => node.map_children(|input| sorted_again(input, added)),
        LogicalPlan::Distinct(Distinct::On(distinct)) => first_in_order(distinct, added),
        other => Ok(Transformed::no(other)),
    })?;
    sorted_again(changed.data, added).map(|plan| plan.data)
}

fn sorted_again(plan: LogicalPlan, added: &mut usize) -> Result<Transformed<LogicalPlan>> {
    let found = if loses_order(&plan)? { sorted(&plan, added)? } else { None };
    let Some((input, keys)) = found else { return Ok(Transformed::no(plan)) };
    // A correlated plan must keep its shape, so that it can become a join.
    if !outer_references(&plan)?.is_empty() {
        return Ok(Transformed::no(plan));
    }
    let sort = LogicalPlan::Sort(Sort { expr: keys, input: Arc::new(input), fetch: None });
    LogicalPlanBuilder::from(sort).project(plan.schema().columns().into_iter().map(Expr::Column))?.build().map(Transformed::yes)
}

/// Whether a plan's rows have passed through a join or a subquery since they were last sorted or limited.
fn loses_order(plan: &LogicalPlan) -> Result<bool> {
    Ok(match plan {
        LogicalPlan::Join(_) => true,
        LogicalPlan::Limit(_) => false,
        _ => passes_rows_on(plan) && (has_expression(plan, |expr| subquery_of(expr).is_some())? || loses_order(plan.inputs()[0])?),
    })
}

fn first_in_order(mut distinct: DistinctOn, added: &mut usize) -> Result<Transformed<LogicalPlan>> {
    let says_which = distinct.sort_expr.as_ref().is_some_and(|order| order.len() > distinct.on_expr.len());
    let found = if says_which { None } else { sorted(&distinct.input, added)? };
    let is_changed = found.is_some();
    if let Some((input, keys)) = found {
        let ascending = || distinct.on_expr.iter().map(|key| key.clone().sort(true, false)).collect();
        distinct.sort_expr.get_or_insert_with(ascending).extend(keys);
        distinct.input = Arc::new(input);
    }
    Ok(Transformed::new_transformed(LogicalPlan::Distinct(Distinct::On(distinct)), is_changed))
}
