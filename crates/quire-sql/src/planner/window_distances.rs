//! `ORDER BY n RANGE 1.495 PRECEDING`: how far a frame reaches over numbers.
//!
//! DataFusion makes the distance one of the key's type, which rounds it or has no room for it, and a bound that overflows takes in all rows on
//! its side, also those with NULL. So the key gets a type that holds both the distance and every bound.

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, WindowFrame, WindowFrameBound, WindowFrameUnits, cast};
use quire_functions::functions::sql_error;
use quire_optimizer::contains_node;
use quire_types::SqlType;
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::planner::node_expressions::rewritten;

/// The plan, whose types are not resolved yet, with such keys.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Window(_))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Window(_) => rewritten(node, |expr, inputs| widened(expr, &inputs[0])),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

fn widened(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let Expr::WindowFunction(mut window) = expr else { return Ok(Transformed::no(expr)) };
    let distances = distances(&window.params.window_frame);
    let mut is_changed = false;
    if let ([key], false) = (window.params.order_by.as_mut_slice(), distances.is_empty()) {
        let ty = roomy(&key.expr.get_type(schema)?, &distances)?;
        is_changed = ty.map(|ty| key.expr = cast(key.expr.clone(), ty)).is_some();
    }
    Ok(Transformed::new_transformed(Expr::WindowFunction(window), is_changed))
}

/// Those of a RANGE, as they are written.
fn distances(frame: &WindowFrame) -> Vec<&str> {
    let bounds = [&frame.start_bound, &frame.end_bound].into_iter().filter(|_| frame.units == WindowFrameUnits::Range);
    let written = bounds.filter_map(|bound| match bound {
        WindowFrameBound::Preceding(distance) | WindowFrameBound::Following(distance) => distance.try_as_str().flatten(),
        WindowFrameBound::CurrentRow => None,
    });
    written.collect()
}

/// The type that a key needs, if it is not its own.
fn roomy(key: &DataType, distances: &[&str]) -> Result<Option<DataType>> {
    let digits = |distance: &&str| distance.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let digits = distances.iter().map(digits).max().unwrap_or(0);
    let is_near = distances.iter().all(|distance| distance.parse::<i32>().is_ok());
    let numeric = |scale: i8| DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale);
    Ok(match key {
        _ if key.is_integer() && digits > 0 => {
            let name = SqlType::of_arrow(key).map_or_else(|| key.to_string(), SqlType::unbounded_name);
            let message = format!("RANGE with offset PRECEDING/FOLLOWING is not supported for column type {name} and offset type numeric");
            return Err(sql_error(SqlError::new("0A000", message)));
        }
        DataType::Int16 | DataType::Int32 if is_near => Some(DataType::Int64),
        DataType::Int16 | DataType::Int32 | DataType::Int64 if !is_near => Some(numeric(0)),
        DataType::Decimal128(precision, scale) => {
            let more = digits.saturating_sub(usize::from(scale.unsigned_abs())).min(usize::from(DECIMAL128_MAX_PRECISION - precision));
            Some(numeric(scale + more as i8)).filter(|ty| ty != key)
        }
        _ => None,
    })
}
