//! The ORDER BY of a subquery or view holds for the query around it: `SELECT … FROM (SELECT … ORDER BY made LIMIT 10) page LEFT JOIN …`.
//!
//! PostgreSQL goes through such rows one by one, and programs count on it. Joins do not here, and subqueries in a select list or a condition
//! become joins: behind them the rows are sorted again. And DISTINCT ON takes the first of each group in that order.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Distinct, DistinctOn, Expr, LogicalPlan, LogicalPlanBuilder, Sort};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

use crate::lower::query::correlation::{outer_references, subquery_of};
use crate::planner::passes::sorted_rows::{passes_rows_on, sorted};

/// The plan with such orders written out, for its result and its limits.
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
    // What reads the row around it may become a join by its shape.
    if !outer_references(&plan)?.is_empty() {
        return Ok(Transformed::no(plan));
    }
    let sort = LogicalPlan::Sort(Sort { expr: keys, input: Arc::new(input), fetch: None });
    LogicalPlanBuilder::from(sort).project(plan.schema().columns().into_iter().map(Expr::Column))?.build().map(Transformed::yes)
}

/// Whether its rows have passed a join or a subquery since they were last sorted or limited.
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
