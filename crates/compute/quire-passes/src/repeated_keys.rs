//! Removes duplicate grouping, ordering and partitioning keys, which arise when the optimizer simplifies two keys to the same expression.
//!
//! DataFusion counts such keys once in some places and twice in others. A duplicate affects neither grouping nor order, so it is dropped.

use std::collections::HashSet;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

/// Removes duplicate keys from the GROUP BY lists, aggregates and windows of a plan. The output columns stay the same.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, has_any)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|mut node| {
        if !has_any(&node)? {
            return Ok(Transformed::no(node));
        }
        if let LogicalPlan::Aggregate(aggregate) = &mut node {
            once(&mut aggregate.group_expr, |key| key);
        }
        let names = NamePreserver::new(&node);
        let changed = node.map_own_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(|expr| Ok(without_repeated(expr)))?;
            Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
        })?;
        Ok(Transformed::yes(changed.data))
    })?;
    Ok(changed.data)
}

fn has_any(node: &LogicalPlan) -> Result<bool> {
    match node {
        LogicalPlan::Aggregate(aggregate) if repeats(aggregate.group_expr.iter()) => Ok(true),
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => has_expression(node, has_repeated),
        _ => Ok(false),
    }
}

fn has_repeated(expr: &Expr) -> bool {
    match expr {
        Expr::AggregateFunction(call) => repeats(call.params.order_by.iter().map(|key| unnamed(&key.expr))),
        Expr::WindowFunction(window) => repeats(window.params.partition_by.iter()),
        _ => false,
    }
}

fn without_repeated(mut expr: Expr) -> Transformed<Expr> {
    let is_changed = has_repeated(&expr);
    match &mut expr {
        Expr::AggregateFunction(call) => once(&mut call.params.order_by, |key| unnamed(&key.expr)),
        Expr::WindowFunction(window) => once(&mut window.params.partition_by, |key| key),
        _ => {}
    }
    Transformed::new_transformed(expr, is_changed)
}

fn unnamed(key: &Expr) -> &Expr {
    if let Expr::Alias(alias) = key { unnamed(&alias.expr) } else { key }
}

fn repeats<'e>(mut keys: impl ExactSizeIterator<Item = &'e Expr>) -> bool {
    let mut seen = HashSet::new();
    keys.len() > 1 && keys.any(|key| !seen.insert(key))
}

fn once<T>(keys: &mut Vec<T>, expr_of: fn(&T) -> &Expr) {
    let mut seen = HashSet::new();
    keys.retain(|key| seen.insert(expr_of(key).clone()));
}
