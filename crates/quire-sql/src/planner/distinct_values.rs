//! `array_agg(DISTINCT x)` and `sum(DISTINCT x)` of values that may be equal with different bytes: one of these is taken, as it is written.
//!
//! DataFusion goes by the bytes, also for their order. `count` is given keys instead, by the pass of each type. Rows are told apart
//! by the keys of their order.

use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_functions::functions::{array_agg_once, of_distinct, shows_digits};
use quire_optimizer::{contains_node, has_expression};
use quire_types::SqlType;
use quire_walk::PlanWalk;

use crate::planner::keyed_types::keyed_type;
use crate::planner::node_expressions::rewritten;
use crate::planner::operands::operand_field;

/// The optimized plan with such functions.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, has_one)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match has_one(&node)? {
        true => rewritten(node, |expr, inputs| Ok(by_values(expr, &inputs[0]))),
        false => Ok(Transformed::no(node)),
    })?;
    Ok(changed.data)
}

/// The plan as it was written, in which `array_agg` tells different rows, and arrays that have keys, by its ORDER BY: each pass gives that keys.
pub(crate) fn by_order(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_nested = |expr: &Expr, schema: &DFSchema| {
        let Expr::AggregateFunction(AggregateFunction { func, params }) = expr else { return false };
        let ([value], [key], true) = (params.args.as_slice(), params.order_by.as_slice(), params.distinct) else { return false };
        let has_parts = |field: FieldRef| SqlType::of_rows(&field).is_some() || keyed_type(&field).is_some_and(|ty| !ty.has_keys());
        func.name() == "array_agg" && key.expr == *value && operand_field(value, schema).is_ok_and(has_parts)
    };
    let has_nested = |node: &LogicalPlan| matches!(node, LogicalPlan::Aggregate(groups) if groups.aggr_expr.iter().any(|expr| is_nested(expr, groups.input.schema())));
    if !contains_node(&plan, |node| Ok(has_nested(node)))? {
        return Ok(plan);
    }
    let once = |expr: Expr, inputs: &[DFSchemaRef]| match expr {
        Expr::AggregateFunction(mut call) if is_nested(&expr, &inputs[0]) => {
            (call.func, call.params.distinct) = (array_agg_once(), false);
            Ok(Transformed::yes(Expr::AggregateFunction(call)))
        }
        other => Ok(Transformed::no(other)),
    };
    Ok(plan.transform_up_throughout(|node| if has_nested(&node) { rewritten(node, once) } else { Ok(Transformed::no(node)) })?.data)
}

fn has_one(node: &LogicalPlan) -> Result<bool> {
    let LogicalPlan::Aggregate(groups) = node else { return Ok(false) };
    has_expression(node, |expr| matches!(expr, Expr::AggregateFunction(call) if is_one(call, groups.input.schema())))
}

fn is_one(call: &AggregateFunction, schema: &DFSchema) -> bool {
    let ([value], true) = (call.params.args.as_slice(), call.params.distinct && call.func.name() != "count") else { return false };
    call.params.order_by.iter().all(|key| key.expr == *value)
        && operand_field(value, schema).is_ok_and(|field| {
            let ty = field.data_type();
            !matches!(ty, DataType::List(_)) && shows_digits(ty)
                || SqlType::of_field(&field).is_some_and(|ty| ty.has_keys() || ty == SqlType::Interval)
        })
}

fn by_values(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    match expr {
        Expr::AggregateFunction(mut call) if is_one(&call, schema) => {
            let order = std::mem::take(&mut call.params.order_by);
            let order = order.first().map(|key| SortOptions { descending: !key.asc, nulls_first: key.nulls_first });
            (call.func, call.params.distinct) = (of_distinct(call.func, order.unwrap_or_default()), false);
            Transformed::yes(Expr::AggregateFunction(call))
        }
        other => Transformed::no(other),
    }
}
