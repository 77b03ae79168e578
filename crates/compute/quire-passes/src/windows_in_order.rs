//! Preserves the order of input rows in windows without ORDER BY: `row_number() OVER ()`, `lag(x) OVER (PARTITION BY k)`, `sum(x) OVER
//! (ROWS 1 PRECEDING)`.
//!
//! PostgreSQL takes the rows in the order of the subquery's ORDER BY. Here several partitions may have worked on them, so that order is
//! written into the window.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::{Sort as SortKey, WindowFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::Window;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, WindowFrameUnits};
use quire_optimizer::contains_node;
use quire_walk::PlanWalk;

use crate::aggregates_in_order::IN_ORDER;
use crate::sorted_rows::sorted;

/// The window functions, other than aggregates, whose result depends on a row's position. The ranking functions are not listed: without
/// ORDER BY all rows rank first.
const BY_PLACE: [&str; 4] = ["row_number", "lag", "lead", "ntile"];

/// Adds an explicit ORDER BY to each order-sensitive window function whose input is sorted.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| {
        Ok(matches!(node, LogicalPlan::Window(window) if window.window_expr.iter().any(depends_on_input_order)))
    })? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Window(window) if window.window_expr.iter().any(depends_on_input_order) => in_order(window),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

fn function(expr: &Expr) -> Option<&WindowFunction> {
    match expr {
        Expr::WindowFunction(function) => Some(function.as_ref()),
        Expr::Alias(alias) => function(&alias.expr),
        _ => None,
    }
}

/// Whether an expression is a window function without ORDER BY whose result depends on the order of its input.
fn depends_on_input_order(expr: &Expr) -> bool {
    function(expr).is_some_and(|function| {
        let (name, frame) = (function.fun.name(), &function.params.window_frame);
        let has_moving_frame =
            frame.units == WindowFrameUnits::Rows && !(frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded());
        function.params.order_by.is_empty() && (BY_PLACE.contains(&name) || IN_ORDER.contains(&name) || has_moving_frame)
    })
}

fn in_order(window: Window) -> Result<Transformed<LogicalPlan>> {
    let Some((input, keys)) = sorted(window.input.as_ref(), &mut 0)? else { return Ok(Transformed::no(LogicalPlan::Window(window))) };
    let names = NamePreserver::new_for_projection();
    let functions = window.window_expr.into_iter().map(|expr| match depends_on_input_order(&expr) {
        true => {
            let name = names.save(&expr);
            name.restore(with_order(expr.unalias(), &keys))
        }
        false => expr,
    });
    // A sort key that the subquery does not output has become an extra column.
    let columns = window.schema.columns().into_iter().map(Expr::Column);
    let plan = LogicalPlanBuilder::from(input).window(functions.collect::<Vec<_>>())?.project(columns.collect::<Vec<_>>())?.build()?;
    Ok(Transformed::yes(plan))
}

fn with_order(expr: Expr, keys: &[SortKey]) -> Expr {
    match expr {
        Expr::WindowFunction(mut function) => {
            function.params.order_by = keys.to_vec();
            Expr::WindowFunction(function)
        }
        other => other,
    }
}
