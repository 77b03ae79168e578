//! `min` and `max` of arrays whose items have an order of their own, as enums and documents do: by [their keys](super::comparison_keys).
//!
//! In the plan as it was written: the optimizer may make two steps of an aggregate, of which the second would not know the type.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{AggregateUDF, Expr, LogicalPlan, WindowFunctionDefinition};
use quire_functions::functions::{compared_key, extreme_by_key, over_frames};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::PlanWalk;

use crate::planner::compared_operands::is_extreme;
use crate::planner::keyed_types::ordered_type;
use crate::planner::node_expressions::rewritten;
use crate::planner::operands::operand_field;

pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, has_one)? {
        return Ok(plan);
    }
    // What is above hears of the type.
    let changed = plan.transform_up_throughout(|node| match has_one(&node)? {
        true => rewritten(node, |expr, inputs| Ok(by_key(expr, &inputs[0]))),
        false => node.recompute_schema().map(Transformed::yes),
    })?;
    Ok(changed.data)
}

fn has_one(node: &LogicalPlan) -> Result<bool> {
    match node {
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => has_expression(node, |expr| keyed(expr, node.inputs()[0].schema()).is_some()),
        _ => Ok(false),
    }
}

/// The function in the place of such a call's, and its second argument.
fn keyed(call: &Expr, schema: &DFSchema) -> Option<(Arc<AggregateUDF>, Expr)> {
    let (function, arguments) = match call {
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
        _ => return None,
    };
    let value = arguments.first().filter(|_| is_extreme(function))?;
    let ty = ordered_type(operand_field(value, schema).ok()?.as_ref()).filter(|ty| ty.element().is_some())?;
    Some((extreme_by_key(function == "max"), compared_key(value.clone(), ty)))
}

fn by_key(mut call: Expr, schema: &DFSchema) -> Transformed<Expr> {
    match (keyed(&call, schema), &mut call) {
        (Some((function, key)), Expr::AggregateFunction(call)) => {
            (call.func, call.params.distinct) = (function, false);
            call.params.args.push(key);
        }
        (Some((function, key)), Expr::WindowFunction(call)) => {
            call.fun = WindowFunctionDefinition::AggregateUDF(over_frames(function));
            call.params.args.push(key);
        }
        _ => return Transformed::no(call),
    }
    Transformed::yes(call)
}
