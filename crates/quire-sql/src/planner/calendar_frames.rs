//! `ORDER BY at RANGE '1 day' PRECEDING`: frames over moments that DataFusion would get wrong are found by [`Framed`].
//!
//! DataFusion has Arrow move a key by the distance. That fails in the hour that a time zone skips or repeats, and the frame then takes in all rows
//! to the end; and it moves a date by whole days only. Two distances it compares by their months first, then by their days: it refuses
//! `'90 days' PRECEDING AND '1 month' PRECEDING`, and of a frame that does end before it begins it takes away rows that it never had.
//!
//! Other frames stay DataFusion's, which needs less of a partition at once.

use std::sync::Arc;

use arrow::datatypes::{DataType, IntervalMonthDayNano};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, WindowFrame, WindowFrameBound, WindowFunctionDefinition, WindowUDF, cast, lit,
};
use quire_functions::functions::{MOMENT_MINUS, MOMENT_PLUS, operator_call};
use quire_optimizer::contains_node;
use quire_types::SqlType;
use quire_walk::PlanWalk;

use crate::execution::framed::Framed;
use crate::planner::node_expressions::rewritten;

/// Of the functions that are no aggregates, those that look at their frame.
const OF_FRAMES: [&str; 3] = ["first_value", "last_value", "nth_value"];

/// The optimized plan with such frames as arguments of their functions.
pub(crate) fn apply(plan: LogicalPlan, zone: Option<&str>) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Window(_))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Window(_) => rewritten(node, |expr, inputs| framed(expr, &inputs[0], zone)),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// Whether it is such a frame, over a key of this type and in a session with this time zone.
pub(super) fn is_one(frame: &WindowFrame, key: &DataType, zone: Option<&str>) -> bool {
    let distances = [&frame.start_bound, &frame.end_bound].map(distance);
    let parts = |distance: IntervalMonthDayNano| [distance.months.into(), distance.days.into(), distance.nanoseconds];
    let is_local = matches!(key, DataType::Timestamp(_, Some(_))) && zone.is_some_and(|zone| zone != "UTC");
    let is_misread = |[months, days, nanos]: [i64; 3]| {
        months.min(days).min(nanos) < 0 || is_local && (months, days) != (0, 0) || *key == DataType::Date32 && nanos != 0
    };
    let is_in_order = match distances {
        [Some((true, far)), Some((true, near))] | [Some((false, near)), Some((false, far))] => {
            parts(near).into_iter().zip(parts(far)).all(|(near, far)| near <= far)
        }
        _ => true,
    };
    !is_in_order || distances.into_iter().flatten().any(|(_, distance)| is_misread(parts(distance)))
}

/// Whether a bound precedes its row, and by how long.
fn distance(bound: &WindowFrameBound) -> Option<(bool, IntervalMonthDayNano)> {
    match bound {
        WindowFrameBound::Preceding(ScalarValue::IntervalMonthDayNano(distance)) => Some((true, (*distance)?)),
        WindowFrameBound::Following(ScalarValue::IntervalMonthDayNano(distance)) => Some((false, (*distance)?)),
        _ => None,
    }
}

fn framed(expr: Expr, schema: &DFSchema, zone: Option<&str>) -> Result<Transformed<Expr>> {
    let Expr::WindowFunction(window) = &expr else { return Ok(Transformed::no(expr)) };
    let [order] = window.params.order_by.as_slice() else { return Ok(Transformed::no(expr)) };
    let (frame, ty) = (&window.params.window_frame, order.expr.get_type(schema)?);
    if !is_one(frame, &ty, zone) {
        return Ok(Transformed::no(expr));
    }
    let mut own = window.clone();
    own.params.window_frame = WindowFrame::new(None);
    if matches!(&window.fun, WindowFunctionDefinition::WindowUDF(function) if !OF_FRAMES.contains(&function.name())) {
        return Ok(Transformed::yes(Expr::WindowFunction(own)));
    }
    let key = if ty == DataType::Date32 { cast(order.expr.clone(), SqlType::Timestamp.arrow()) } else { order.expr.clone() };
    let bounds = [&frame.start_bound, &frame.end_bound];
    let [first, last] = bounds.map(|bound| {
        let Some((precedes, distance)) = distance(bound) else { return key.clone() };
        let distance = lit(ScalarValue::IntervalMonthDayNano(Some(distance)));
        match (matches!(ty, DataType::Timestamp(_, Some(_))), precedes == order.asc) {
            (true, is_earlier) => operator_call(if is_earlier { MOMENT_MINUS } else { MOMENT_PLUS }, vec![key.clone(), distance]),
            (false, true) => key.clone() - distance,
            (false, false) => key.clone() + distance,
        }
    });
    let counts = own.params.filter.take().map_or_else(|| lit(true), |filter| *filter);
    own.params.args.extend([counts, key, first, last]);
    let function = Framed::new(window.fun.clone(), expr.to_field(schema)?.1, order, bounds.map(WindowFrameBound::is_unbounded));
    own.fun = WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::new_from_impl(function)));
    Ok(Transformed::yes(Expr::WindowFunction(own)))
}
