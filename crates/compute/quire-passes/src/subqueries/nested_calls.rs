//! Moves nested per-row subquery calls, as in `(SELECT …) IN (SELECT …)`, into a projection below. DataFusion awaits only the outermost of
//! such calls. Calls in aggregates move too: there DataFusion returns the first call's value for all of them.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use quire_optimizer::{contains_node, has_expression, once};
use quire_walk::{PlanWalk, Walk};

/// Moves subquery calls that are nested in other calls or in aggregates into a projection below.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, has_nested)? {
        return Ok(plan);
    }
    let mut count = 0;
    // Top-down, since the new projection may have nested calls itself.
    let changed = plan.transform_down_throughout(|node| match has_nested(&node)? {
        true => with_inner_below(node, &mut count).map(Transformed::yes),
        false => Ok(Transformed::no(node)),
    })?;
    Ok(changed.data)
}

fn is_call(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.as_async().is_some())
}

fn has_nested(node: &LogicalPlan) -> Result<bool> {
    let has_call = |expr: &Expr| expr.exists(|expr| Ok(is_call(expr))).unwrap_or(false);
    let is_nested = |expr: &Expr| matches!(expr, Expr::ScalarFunction(call) if is_call(expr) && call.args.iter().any(has_call));
    match node {
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) => has_expression(node, is_nested),
        LogicalPlan::Aggregate(aggregate) => Ok(aggregate.aggr_expr.iter().any(has_call)),
        _ => Ok(false),
    }
}

fn with_inner_below(node: LogicalPlan, count: &mut usize) -> Result<LogicalPlan> {
    let (given, input) = (node.schema().columns(), node.inputs()[0].clone());
    let mut below: Vec<Expr> = input.schema().columns().into_iter().map(Expr::Column).collect();
    let mut as_column = |expr: Expr| {
        if !is_call(&expr) {
            return Ok(Transformed::no(expr));
        }
        *count += 1;
        let name = format!("quire:within{count}");
        below.push(expr.alias(name.as_str()));
        Ok(Transformed::new(Expr::Column(Column::new_unqualified(name)), true, TreeNodeRecursion::Jump))
    };
    let names = NamePreserver::new(&node);
    let mut exprs = vec![];
    for expr in node.expressions() {
        let name = names.save(&expr);
        let changed = expr.transform_down(|expr| match is_call(&expr) {
            true if matches!(node, LogicalPlan::Aggregate(_)) => as_column(expr),
            true => Ok(Transformed::yes(expr.map_children(|argument| argument.transform_down(&mut as_column))?.data)),
            false => Ok(Transformed::no(expr)),
        })?;
        exprs.push(if changed.transformed { name.restore(changed.data) } else { changed.data });
    }
    let width = input.schema().fields().len();
    let input = LogicalPlanBuilder::from(Arc::new(input)).project(below)?.build()?;
    // Keep the optimizer from inlining the calls again.
    let called = input.schema().columns().split_off(width);
    let input = once(input, called);
    match node.with_new_exprs(exprs, vec![input])? {
        filter @ LogicalPlan::Filter(_) => LogicalPlanBuilder::from(filter).project(given.into_iter().map(Expr::Column))?.build(),
        other => Ok(other),
    }
}
