//! `ORDER BY tags DESC NULLS LAST`: NULLS FIRST and LAST say where a value that is NULL stands, not the NULLs in arrays and rows.
//!
//! Those are greater than any value. Arrow puts them where the value's own are, so where these are to be the least they get a key of their own.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, SortExpr};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

/// The plan with such keys in its sorts, windows and aggregates. Its columns stay as they are.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, has_any)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|mut node| {
        if !has_any(&node)? {
            return Ok(Transformed::no(node));
        }
        let schema = node.inputs()[0].schema().clone();
        if let LogicalPlan::Sort(sort) = &mut node {
            nulls_apart(&mut sort.expr, &schema);
            return Ok(Transformed::yes(node));
        }
        let names = NamePreserver::new(&node);
        node.map_own_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(|expr| Ok(in_call(expr, &schema)))?;
            Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
        })
    })?;
    Ok(changed.data)
}

fn has_any(node: &LogicalPlan) -> Result<bool> {
    let has_one = |order: &[SortExpr]| order.iter().any(|key| is_misplaced(key, node.inputs()[0].schema()));
    match node {
        LogicalPlan::Sort(sort) => Ok(has_one(&sort.expr)),
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => has_expression(node, |expr| has_one(order_of(expr))),
        _ => Ok(false),
    }
}

/// With DISTINCT an aggregate can have no other key than its argument.
fn order_of(call: &Expr) -> &[SortExpr] {
    match call {
        Expr::AggregateFunction(call) if !call.params.distinct => &call.params.order_by,
        Expr::WindowFunction(window) => &window.params.order_by,
        _ => &[],
    }
}

fn is_misplaced(key: &SortExpr, schema: &DFSchema) -> bool {
    key.asc == key.nulls_first && key.expr.get_type(schema).is_ok_and(|ty| ty.is_nested())
}

fn in_call(mut call: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_changed = order_of(&call).iter().any(|key| is_misplaced(key, schema));
    match &mut call {
        Expr::AggregateFunction(call) if is_changed => nulls_apart(&mut call.params.order_by, schema),
        Expr::WindowFunction(window) if is_changed => nulls_apart(&mut window.params.order_by, schema),
        _ => {}
    }
    Transformed::new_transformed(call, is_changed)
}

fn nulls_apart(order: &mut Vec<SortExpr>, schema: &DFSchema) {
    for key in std::mem::take(order) {
        match is_misplaced(&key, schema) {
            true => order.extend([key.expr.clone().is_not_null().sort(key.asc, false), key.expr.sort(key.asc, !key.asc)]),
            false => order.push(key),
        }
    }
}
