//! `CASE WHEN kind = 'user' THEN (SELECT name FROM users WHERE id = reference::int) END`: a subquery that may fail, for rows that do not choose it.
//!
//! DataFusion makes a join of it, for all rows. A call is made only for those that choose it.

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_optimizer::{contains_node, has_expression, may_fail};
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::expr_has_subquery;
use crate::planner::not_decorrelated::is_correlated;
use crate::planner::per_row_subqueries::{State, as_call, calls_below};

/// The plan, whose types are resolved, with calls for the subqueries of such a CASE.
pub(super) fn apply(plan: LogicalPlan, state: &State) -> Result<Transformed<LogicalPlan>> {
    if !contains_node(&plan, has_choice)? {
        return Ok(Transformed::no(plan));
    }
    plan.transform_up_throughout(|node| {
        if !has_choice(&node)? {
            return Ok(Transformed::no(node));
        }
        let (names, around) = (NamePreserver::new(&node), node.inputs()[0].schema().clone());
        let called = |expr: Expr| match is_choice(&expr, &around) {
            true => {
                expr.transform_up(|expr| as_call(expr, state)).map(|called| Transformed::new(called.data, true, TreeNodeRecursion::Jump))
            }
            false => Ok(Transformed::no(expr)),
        };
        let changed = node.map_own_expressions(|expr| {
            let name = names.save(&expr);
            Ok(expr.transform_down(called)?.update_data(|expr| name.restore(expr)))
        })?;
        match changed.data.recompute_schema()? {
            LogicalPlan::Filter(filter) => calls_below(filter).map(Transformed::yes),
            other => Ok(Transformed::yes(other)),
        }
    })
}

fn has_choice(node: &LogicalPlan) -> Result<bool> {
    let is_one = |expr: &Expr| is_choice(expr, node.inputs()[0].schema());
    match node {
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) => has_expression(node, is_one),
        // Nothing waits for a call among the keys of groups.
        LogicalPlan::Aggregate(groups) if !groups.group_expr.iter().any(|key| expr_has_subquery(key, &|_| true)) => {
            has_expression(node, is_one)
        }
        _ => Ok(false),
    }
}

fn is_choice(expr: &Expr, around: &DFSchema) -> bool {
    let Expr::Case(case) = expr else { return false };
    let fails = |node: &LogicalPlan| Ok(node.expressions().iter().any(may_fail));
    let mut values = case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
    values.any(|value| {
        expr_has_subquery(value, &|subquery| is_correlated(subquery, around) && subquery.subquery.exists(fails).unwrap_or(true))
    })
}
