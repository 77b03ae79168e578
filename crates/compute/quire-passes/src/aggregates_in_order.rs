//! Preserves the order of input rows in `array_agg`, `string_agg` and similar aggregates that have no ORDER BY of their own.
//!
//! PostgreSQL takes the rows as they come: in the order of a subquery's ORDER BY, or of another source in quire-optimizer's
//! `ordered_sources`. Here several partitions work on the rows, so that order is written into the aggregate: by the keys of the sort below
//! it, or by a row number. Rows of tables have no order.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::expr::Sort as SortKey;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder};
use quire_optimizer::{contains_node, has_expression, is_once, is_ordered_source};
use quire_walk::PlanWalk;

use crate::correlation::subquery_of;
use crate::plan_nodes::{locks_rows, table_of};
use crate::sorted_rows::{PlanWithSortKeys, carried, passes_rows_on, sorted};

/// The registered aggregates whose result depends on the order of the rows.
pub const IN_ORDER: [&str; 5] = ["array_agg", "string_agg", "first_value", "last_value", "nth_value"];

/// Adds an explicit ORDER BY to each order-sensitive aggregate whose input has an order.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| {
        Ok(matches!(node, LogicalPlan::Aggregate(aggregate) if aggregate.aggr_expr.iter().any(takes_any_order)))
    })? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Aggregate(aggregate) if aggregate.aggr_expr.iter().any(takes_any_order) => in_order(aggregate),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// Returns the aggregate call that an expression consists of, ignoring aliases.
fn function(expr: &Expr) -> Option<&AggregateFunction> {
    match expr {
        Expr::AggregateFunction(function) => Some(function),
        Expr::Alias(alias) => function(&alias.expr),
        _ => None,
    }
}

/// Whether an expression is an order-sensitive aggregate without ORDER BY. DISTINCT aggregates do not count, since their values are sorted
/// anyway.
fn takes_any_order(expr: &Expr) -> bool {
    function(expr).is_some_and(|function| {
        IN_ORDER.contains(&function.func.name()) && function.params.order_by.is_empty() && !function.params.distinct
    })
}

fn in_order(aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
    let found = match sorted(&aggregate.input, &mut 0)? {
        None if has_order(&aggregate.input) => carried(&aggregate.input, &mut 0, numbered_before_subqueries)?,
        // Otherwise this aggregate would inherit another aggregate's order.
        None if aggregate.aggr_expr.iter().any(is_ordered) => Some(numbered(&aggregate.input)?),
        found => found,
    };
    let Some((input, keys)) = found else { return Ok(Transformed::no(LogicalPlan::Aggregate(aggregate))) };
    let aggr_expr = aggregate.aggr_expr.into_iter().map(|expr| {
        if !takes_any_order(&expr) {
            return Ok(expr);
        }
        let (relation, name) = expr.qualified_name();
        let ordered = expr.unalias();
        let Expr::AggregateFunction(mut function) = ordered else { return Ok(ordered) };
        function.params.order_by = keys.clone();
        Ok(Expr::AggregateFunction(function).alias_qualified(relation, name))
    });
    let aggr_expr = aggr_expr.collect::<Result<Vec<_>>>()?;
    Aggregate::try_new(Arc::new(input), aggregate.group_expr, aggr_expr).map(LogicalPlan::Aggregate).map(Transformed::yes)
}

fn is_ordered(expr: &Expr) -> bool {
    function(expr).is_some_and(|function| !function.params.order_by.is_empty())
}

/// Whether all rows of a plan come from ordered sources, through nodes that do not group them.
#[recursive::recursive]
fn has_order(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Subquery(lateral) => has_order(&lateral.subquery),
        LogicalPlan::Unnest(_) | LogicalPlan::Window(_) | LogicalPlan::Join(_) => plan.inputs().into_iter().all(has_order),
        _ if passes_rows_on(plan) || is_once(plan) || locks_rows(plan) => has_order(plan.inputs()[0]),
        // Only system catalogs are qualified with a schema.
        LogicalPlan::TableScan(scan) if scan.table_name.schema().is_some() || table_of(scan).is_some() => false,
        LogicalPlan::Union(union) if union.inputs.first().is_some_and(|first| scans_part_of_table(first)) => false,
        _ => is_ordered_source(plan),
    }
}

/// Whether a plan is one of the scans whose union is a table with partitions or children.
fn scans_part_of_table(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => scans_part_of_table(&projection.input),
        LogicalPlan::TableScan(scan) => table_of(scan).is_some_and(|table| table.is_one_of_several),
        _ => false,
    }
}

/// Numbers the rows of a logical plan node, unless they have passed a subquery. A subquery becomes a join, which may change their order.
fn numbered_before_subqueries(node: &LogicalPlan) -> Result<PlanWithSortKeys> {
    let mut below = node;
    // Below a limit, all rows of an endless recursion could be numbered.
    while passes_rows_on(below) && !matches!(below, LogicalPlan::Limit(_)) {
        if has_expression(below, |expr| subquery_of(expr).is_some())? {
            return Ok(None);
        }
        below = below.inputs()[0];
    }
    numbered(node).map(Some)
}

/// Adds a column that numbers a plan's rows in their current order. Returns the plan, and that column as a sort key.
fn numbered(plan: &LogicalPlan) -> Result<(LogicalPlan, Vec<SortKey>)> {
    let plan = LogicalPlanBuilder::from(plan.clone()).window([row_number()])?.build()?;
    let number = plan.schema().columns().pop().map(|column| Expr::Column(column).sort(true, false));
    Ok((plan, number.into_iter().collect()))
}
