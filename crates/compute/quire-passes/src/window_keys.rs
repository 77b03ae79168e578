//! Rewrites the PARTITION BY keys that DataFusion cannot handle.
//!
//! Constant keys, as in `sum(1) OVER (PARTITION BY (SELECT 1))`, are removed. They partition nothing, and DataFusion fails if no column is
//! left to read, or if the input's order does not include them. Computed keys become columns: if DataFusion knows two columns to be equal,
//! it sorts by the key with the other column substituted, and then does not recognize the key. Nor does it recognize that rows are sorted
//! by a comparison.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Window};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

/// Removes constant PARTITION BY keys from an optimized plan, and turns computed keys into columns.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Window(_))))? {
        return Ok(plan);
    }
    let plan = without_constants(plan)?;
    if !contains_node(&plan, has_computed_key)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Window(window) if has_computed_key(&LogicalPlan::Window(window.clone()))? => by_columns(window).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

fn is_computed(key: &Expr) -> bool {
    !matches!(key, Expr::Column(_))
}

fn has_computed_key(node: &LogicalPlan) -> Result<bool> {
    let is_one = |expr: &Expr| matches!(expr, Expr::WindowFunction(window) if window.params.partition_by.iter().any(is_computed));
    Ok(matches!(node, LogicalPlan::Window(_)) && has_expression(node, is_one)?)
}

fn by_columns(window: Window) -> Result<LogicalPlan> {
    let Window { input, window_expr, schema } = window;
    let column = |at: usize| Column::new_unqualified(format!("quire:partition{at}"));
    let (mut keys, names) = (vec![], NamePreserver::new_for_projection());
    let mut functions = vec![];
    for function in window_expr {
        let name = names.save(&function);
        let changed = function.transform_up(|expr| {
            let Expr::WindowFunction(mut window) = expr else { return Ok(Transformed::no(expr)) };
            for key in window.params.partition_by.iter_mut().filter(|key| is_computed(key)) {
                let at = keys.iter().position(|known| known == key).unwrap_or(keys.len());
                let computed = std::mem::replace(key, Expr::Column(column(at)));
                keys.extend((at == keys.len()).then_some(computed));
            }
            Ok(Transformed::yes(Expr::WindowFunction(window)))
        })?;
        functions.push(name.restore(changed.data));
    }
    let keys = keys.into_iter().enumerate().map(|(at, key)| key.alias(column(at).name));
    let below = Projection::try_new(input.schema().columns().into_iter().map(Expr::Column).chain(keys).collect(), input)?;
    let window = LogicalPlan::Window(Window::try_new(functions, Arc::new(LogicalPlan::Projection(below)))?);
    Projection::try_new(schema.columns().into_iter().map(Expr::Column).collect(), Arc::new(window)).map(LogicalPlan::Projection)
}

fn without_constants(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_constant = |expr: &Expr| {
        expr.exists(|expr| Ok(matches!(expr, Expr::WindowFunction(window) if window.params.partition_by.iter().any(is_literal))))
    };
    let mut is_found = false;
    plan.apply_throughout(|node| {
        if let LogicalPlan::Window(window) = node {
            for expr in &window.window_expr {
                is_found |= has_constant(expr)?;
            }
        }
        Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if !is_found {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        if !matches!(node, LogicalPlan::Window(_)) {
            return Ok(Transformed::no(node));
        }
        let names = NamePreserver::new_for_projection();
        node.map_own_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(|expr| match expr {
                Expr::WindowFunction(mut window) if window.params.partition_by.iter().any(is_literal) => {
                    window.params.partition_by.retain(|key| !is_literal(key));
                    Ok(Transformed::yes(Expr::WindowFunction(window)))
                }
                other => Ok(Transformed::no(other)),
            })?;
            Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
        })
    })?;
    Ok(changed.data)
}

fn is_literal(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(..))
}
