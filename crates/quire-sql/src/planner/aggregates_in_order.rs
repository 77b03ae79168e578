//! The order of rows in `array_agg`, `string_agg` and the like without an ORDER BY of their own.
//!
//! PostgreSQL takes the rows as they come: in the order of a subquery's ORDER BY, or of VALUES, `unnest` and `generate_series`. Here
//! several partitions work on the rows, so that order is written into the aggregate: by the keys of the sort below it, or by a row number.
//! Rows of tables have no order.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::expr::Sort as SortKey;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder};
use quire_optimizer::contains_node;
use quire_walk::{PlanWalk, Walk};

use crate::lower::kernels::IN_ORDER;
use crate::planner::plan_cache::plan_tables::table_of;
use crate::planner::sorted_rows::sorted;

/// The plan with such orders written out.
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

/// The aggregate that an expression is, under whatever name.
fn function(expr: &Expr) -> Option<&AggregateFunction> {
    match expr {
        Expr::AggregateFunction(function) => Some(function),
        Expr::Alias(alias) => function(&alias.expr),
        _ => None,
    }
}

/// Whether it goes by the order of its rows, and says none. Different values come sorted in any case.
fn takes_any_order(expr: &Expr) -> bool {
    function(expr).is_some_and(|function| {
        IN_ORDER.contains(&function.func.name()) && function.params.order_by.is_empty() && !function.params.distinct
    })
}

fn in_order(aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
    let (input, keys) = match sorted(aggregate.input.as_ref(), &mut 0)? {
        Some(sorted) => sorted,
        // Another aggregate's order would be this one's, too.
        None if has_tables(&aggregate.input)? && !aggregate.aggr_expr.iter().any(is_ordered) => {
            return Ok(Transformed::no(LogicalPlan::Aggregate(aggregate)));
        }
        None => numbered(aggregate.input.as_ref())?,
    };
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

/// Whether the plan reads a table or a catalog.
fn has_tables(plan: &LogicalPlan) -> Result<bool> {
    plan.exists(|node| Ok(matches!(node, LogicalPlan::TableScan(scan) if scan.table_name.schema().is_some() || table_of(scan).is_some())))
}

/// The rows with their numbers, in the order in which they come.
fn numbered(plan: &LogicalPlan) -> Result<(LogicalPlan, Vec<SortKey>)> {
    let plan = LogicalPlanBuilder::from(plan.clone()).window([row_number()])?.build()?;
    let number = plan.schema().columns().pop().map(|column| Expr::Column(column).sort(true, false));
    Ok((plan, number.into_iter().collect()))
}
