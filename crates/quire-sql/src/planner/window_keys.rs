//! Keys of windows that DataFusion fails at.
//!
//! Constant ones of PARTITION BY, as in `sum(1) OVER (PARTITION BY (SELECT 1))`, are removed. They divide nothing, and it fails if no column is left to read,
//! or if rows come in an order that has no place for them. Computed ones become columns: where it knows columns to be equal, it
//! sorts by the key with the other column in it, and then does not know it again; nor does it know that rows are sorted by a comparison.
//!
//! A RANGE without a distance is the same as GROUPS, which it becomes over the types that the planner has no RANGE for: times, bytes, networks.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, Projection, Volatility, Window, WindowFrame, WindowFrameBound, WindowFrameUnits,
};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::rewritten;

/// The optimized plan without such keys.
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

/// The plan with GROUPS for such frames. Types are not resolved in it yet.
pub(super) fn by_peers(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Window(_))))? {
        return Ok(plan);
    }
    let has_ranges = |ty: &DataType| {
        ty.is_numeric()
            || ty.is_string()
            || matches!(ty, DataType::Null | DataType::Boolean | DataType::List(_) | DataType::Date32 | DataType::Timestamp(..))
    };
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Window(_) => rewritten(node, |expr, inputs| {
            let Expr::WindowFunction(mut window) = expr else { return Ok(Transformed::no(expr)) };
            let is_other = window.params.order_by.first().is_some_and(|key| key.expr.get_type(&inputs[0]).is_ok_and(|ty| !has_ranges(&ty)));
            let frame = &mut window.params.window_frame;
            let is_changed = is_other && frame.units == WindowFrameUnits::Range;
            if is_changed {
                *frame = WindowFrame::new_bounds(WindowFrameUnits::Groups, frame.start_bound.clone(), frame.end_bound.clone());
            }
            Ok(Transformed::new_transformed(Expr::WindowFunction(window), is_changed))
        }),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// Whether a frame begins or ends so far from its row.
pub(super) fn has_distance(frame: &WindowFrame) -> bool {
    [&frame.start_bound, &frame.end_bound].into_iter().any(|bound| *bound != WindowFrameBound::CurrentRow && !bound.is_unbounded())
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

/// What a session answers the same for all rows, though another time it may be something else.
const OF_SESSION: [&str; 4] = ["quire_current_user", "quire_session_user", "current_database", "current_schema"];

/// The keys that may differ between rows.
pub(super) fn dividing(keys: Vec<Expr>) -> Result<Vec<Expr>> {
    let mut dividing = vec![];
    for key in keys {
        if key.exists(|expr| Ok(may_differ(expr)))? {
            dividing.push(key);
        }
    }
    Ok(dividing)
}

/// What may be an error instead stays, too.
fn may_differ(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(..) | Expr::Cast(_) => false,
        Expr::ScalarFunction(call) if OF_SESSION.contains(&call.name()) => false,
        Expr::ScalarFunction(call) => !call.args.is_empty() || call.func.signature().volatility == Volatility::Volatile,
        Expr::ScalarSubquery(subquery) => {
            !subquery.outer_ref_columns.is_empty() || subquery.subquery.max_rows().is_none_or(|rows| rows > 1)
        }
        _ => true,
    }
}
