//! Tells a [`LockRows`] node with SKIP LOCKED how many rows the limit above it takes.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::logical_plan::{FetchType, SkipType, Sort};
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use quire_optimizer::{contains_node, is_guard};
use quire_passes::correlation::plan_varies;
use quire_walk::{PlanWalk, Walk};

use crate::lower::query::lock_rows::LockRows;

/// With SKIP LOCKED and a limit, the number of rows that the sort keeps beyond the limit. If other transactions have locked more rows, the
/// query runs again without a limit.
const SPARE_ROWS: usize = 256;

/// Passes each limit of an optimized plan to the SKIP LOCKED node below it. For other locking nodes the optimizer has already pushed the
/// limit down.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(LockRows::of(node).is_some_and(LockRows::skips)))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        let LogicalPlan::Limit(limit) = &node else { return Ok(Transformed::no(node)) };
        match (limit.get_skip_type()?, limit.get_fetch_type()?) {
            (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) => {
                node.map_children(|input| pass_limit_down(input, skip.saturating_add(fetch)))
            }
            _ => Ok(Transformed::no(node)),
        }
    })?;
    Ok(changed.data)
}

/// Whether a node returns each input row exactly once, in the input's order.
fn gives_every_row(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_)) || is_guard(plan)
}

/// Tells the SKIP LOCKED node at the top of `plan`, if there is one, that only `enough` rows are needed.
fn pass_limit_down(plan: LogicalPlan, enough: usize) -> Result<Transformed<LogicalPlan>> {
    let Some(node) = LockRows::of(&plan).filter(|node| node.skips() && node.enough.is_none()) else {
        return if gives_every_row(&plan) { plan.map_children(|input| pass_limit_down(input, enough)) } else { Ok(Transformed::no(plan)) };
    };
    let mut node = LockRows { enough: Some(enough), ..node.clone() };
    if !plan_varies(&node.input)? {
        let rows = enough.saturating_add(SPARE_ROWS);
        let cut = first_rows(node.input.clone(), rows)?;
        node.uncut = Some((rows, std::mem::replace(&mut node.input, cut)));
    }
    Ok(Transformed::yes(node.into_plan()))
}

fn first_rows(plan: LogicalPlan, rows: usize) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Sort(sort) => Ok(LogicalPlan::Sort(Sort { fetch: Some(sort.fetch.map_or(rows, |own| own.min(rows))), ..sort })),
        plan if gives_every_row(&plan) => plan.map_children(|input| first_rows(input, rows).map(Transformed::yes)).map(|plan| plan.data),
        plan => LogicalPlanBuilder::from(plan).limit(0, Some(rows))?.build(),
    }
}
