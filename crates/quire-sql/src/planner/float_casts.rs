//! `price = 123456789.98765433`: where a numeric meets a float, it becomes the float that is nearest to it.
//!
//! The planner's cast rounds a numeric of more than 15 digits twice, and so may miss the float whose digits a client has written. Ours does not.

use arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan};
use quire_optimizer::contains_expression;
use quire_types::SqlType;
use quire_walk::PlanWalk;

use crate::planner::node_expressions::rewritten;
use crate::planner::time_zone_casts::{casted, columns_of};

/// A float holds every whole number of so many digits.
const DIGITS_MAX: u8 = 15;

/// The plan, whose types are resolved, with our casts for such ones.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_expression(&plan, |expr| operand(expr).is_some())? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        rewritten(node, |expr, inputs| match operand(&expr) {
            Some(_) => Ok(nearest(expr, &columns_of(inputs)?)),
            None => Ok(Transformed::no(expr)),
        })
    })?;
    Ok(changed.data)
}

/// Likewise one node of an expression over these columns.
pub(super) fn nearest(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_long = |number: &&Expr| matches!(number.get_type(schema), Ok(DataType::Decimal128(digits, _)) if digits > DIGITS_MAX);
    match operand(&expr).filter(is_long) {
        Some(number) => Transformed::yes(casted(number.clone(), &SqlType::Float8.name())),
        None => Transformed::no(expr),
    }
}

fn operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Cast(Cast { expr, field }) if *field.data_type() == DataType::Float64 => Some(expr),
        _ => None,
    }
}
