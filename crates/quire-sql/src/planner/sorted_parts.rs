//! `ORDER BY (status, id)`: a row with a part that has an order of its own, as enums, intervals and documents do, is sorted by its parts.
//!
//! Each of these then gets the key that it would have by itself.

use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::functions::core::expr_fn::get_field;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, SortExpr};
use quire_functions::functions::{has_twin_items, has_twins};
use quire_optimizer::{contains_node, varies};
use quire_types::{SqlType, is_range};
use quire_walk::PlanWalk;

use crate::planner::node_expressions::rewritten;

/// The plan as it was written, with such keys in its sorts, windows and aggregates.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Sort(_) | LogicalPlan::Window(_) | LogicalPlan::Aggregate(_))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Sort(mut sort) => {
            let is_changed = by_parts(&mut sort.expr, sort.input.schema());
            Ok(Transformed::new_transformed(LogicalPlan::Sort(sort), is_changed))
        }
        LogicalPlan::Window(_) | LogicalPlan::Aggregate(_) => rewritten(node, |mut call, inputs| {
            let is_changed = match &mut call {
                Expr::WindowFunction(window) => by_parts(&mut window.params.order_by, &inputs[0]),
                // With DISTINCT an order has to be by the arguments.
                Expr::AggregateFunction(call) => !call.params.distinct && by_parts(&mut call.params.order_by, &inputs[0]),
                _ => false,
            };
            Ok(Transformed::new_transformed(call, is_changed))
        }),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// Whether there is such a key.
fn by_parts(order: &mut Vec<SortExpr>, schema: &DFSchema) -> bool {
    let keys = order.len();
    for key in std::mem::take(order) {
        match key.expr.get_type(schema) {
            Ok(ty) if !varies(&key.expr) => add(key, &ty, order),
            _ => order.push(key),
        }
    }
    order.len() > keys
}

fn add(key: SortExpr, ty: &DataType, order: &mut Vec<SortExpr>) {
    match ty {
        DataType::Struct(parts) if !is_range(ty) && parts.iter().any(|part| has_own_order(part)) => {
            order.push(key.expr.clone().is_not_null().sort(key.nulls_first, false));
            for part in parts {
                // Within a row NULL is the greatest.
                add(get_field(key.expr.clone(), part.name().as_str()).sort(key.asc, !key.asc), part.data_type(), order);
            }
        }
        _ => order.push(key),
    }
}

fn has_own_order(part: &Field) -> bool {
    let has_one = |ty: SqlType| ty.has_own_order() || matches!(ty, SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Interval);
    match part.data_type() {
        ty if has_twins(ty) || has_twin_items(ty) => true,
        ty @ DataType::Struct(parts) if !is_range(ty) => parts.iter().any(|part| has_own_order(part)),
        _ => SqlType::of_field(part).is_some_and(|ty| has_one(ty.element().unwrap_or(ty))),
    }
}
