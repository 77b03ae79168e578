//! Comparisons of arrays and rows that DataFusion makes by itself, in which the NULLs within a value are the least: they go by bytes instead.
//!
//! A sort with a limit (`ORDER BY (due, id) LIMIT 20`) leaves out rows that come after the last of those that it has. And `tags > ALL (SELECT …)`
//! becomes a plain comparison.

use arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, binary_expr};
use quire_optimizer::{contains_node, ordered_bytes};
use quire_walk::PlanWalk;

use crate::planner::node_expressions::rewritten;

/// The optimized plan with such keys and comparisons.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_arrays = |node: &LogicalPlan| node.schema().fields().iter().any(|field| matches!(field.data_type(), DataType::List(_)));
    if !contains_node(&plan, |node| Ok(has_arrays(node) || is_limited_by_nested(node)))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|mut node| {
        if is_limited_by_nested(&node)
            && let LogicalPlan::Sort(sort) = &mut node
        {
            for key in sort.expr.iter_mut().filter(|key| is_nested(&key.expr, sort.input.schema())) {
                key.expr = bytes(std::mem::take(&mut key.expr));
            }
            return Ok(Transformed::yes(node));
        }
        let schema = merge_schema(&node.inputs());
        rewritten(node, |expr, _| Ok(compared(expr, &schema)))
    })?;
    Ok(changed.data)
}

fn bytes(value: Expr) -> Expr {
    ordered_bytes().call(vec![value])
}

fn is_nested(value: &Expr, schema: &DFSchema) -> bool {
    value.get_type(schema).is_ok_and(|ty| ty.is_nested())
}

fn is_limited_by_nested(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Sort(sort) if sort.fetch.is_some() && sort.expr.iter().any(|key| is_nested(&key.expr, sort.input.schema())))
}

fn compared(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_array = |value: &Expr| matches!(value.get_type(schema), Ok(DataType::List(_)));
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq), right })
            if is_array(&left) && is_array(&right) =>
        {
            Transformed::yes(binary_expr(bytes(*left), op, bytes(*right)))
        }
        other => Transformed::no(other),
    }
}
