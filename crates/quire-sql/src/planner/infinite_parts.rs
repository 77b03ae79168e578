//! Parts of moments that are infinite, as `extract(year FROM date 'infinity')` is.
//!
//! `extract` gives numbers of 128 bits, which have no infinity, and refuses to give one. Where its result goes on into something that has room for it,
//! or is only compared, another function takes its place.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr::{InList, ScalarFunction};
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, LogicalPlan, cast};
use quire_functions::functions::{CAST, COMPARED_PART, EXACT_PART, FLOAT_PART, part_by};
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::rewritten;

/// The plan with such functions. Its types are resolved.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut is_found = false;
    plan.apply_throughout(|node| {
        node.apply_own_expressions(|expr| {
            is_found |= expr.exists(|expr| Ok(is_part(expr)))?;
            Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    })?;
    if !is_found {
        return Ok(plan);
    }
    plan.transform_up_throughout(|node| rewritten(node, |expr, _| Ok(planned(expr)))).map(|changed| changed.data)
}

/// Likewise an expression by itself.
pub(super) fn apply_to(expr: Expr) -> Result<Expr> {
    Ok(expr.transform_up(|expr| Ok(planned(expr)))?.data)
}

/// Whether an expression is such a part.
fn is_part(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.name() == "extract")
}

/// An expression over parts that knows what to do with an infinite one.
fn planned(expr: Expr) -> Transformed<Expr> {
    match &expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.supports_propagation() => match (compared(left), compared(right)) {
            (None, None) => Transformed::no(expr),
            (one, other) => {
                let (left, right) = (one.unwrap_or_else(|| left.as_ref().clone()), other.unwrap_or_else(|| right.as_ref().clone()));
                Transformed::yes(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), *op, Box::new(right))))
            }
        },
        Expr::InList(InList { expr: part, list, negated }) => match compared(part) {
            Some(part) => Transformed::yes(Expr::InList(InList::new(Box::new(part), list.clone(), *negated))),
            None => Transformed::no(expr),
        },
        Expr::Cast(Cast { expr: part, field }) if *field.data_type() == DataType::Float64 => match part_by(FLOAT_PART, part) {
            Some(part) => Transformed::yes(part),
            None => Transformed::no(expr),
        },
        Expr::ScalarFunction(ScalarFunction { func, args }) if args.first().is_some_and(is_part) => match func.name() {
            "quire_exact" => part_by(EXACT_PART, &args[0]).map_or_else(|| Transformed::no(expr.clone()), Transformed::yes),
            CAST if !is_whole(args.get(1)) => {
                let mut args = args.clone();
                args[0] = part_by(EXACT_PART, &args[0]).unwrap_or_default();
                Transformed::yes(Expr::ScalarFunction(ScalarFunction::new_udf(func.clone(), args)))
            }
            _ => Transformed::no(expr),
        },
        _ => Transformed::no(expr),
    }
}

/// A part as it is compared, maybe with more digits after the point.
fn compared(expr: &Expr) -> Option<Expr> {
    match expr {
        Expr::Cast(Cast { expr, field }) if matches!(field.data_type(), DataType::Decimal128(..)) => {
            Some(cast(compared(expr)?, field.data_type().clone()))
        }
        part => part_by(COMPARED_PART, part),
    }
}

/// Whether a cast is to a type of whole numbers, which have no infinity either.
fn is_whole(name: Option<&Expr>) -> bool {
    let Some(Expr::Literal(name, _)) = name else { return true };
    let ty = name.try_as_str().flatten().and_then(SqlType::parse_name);
    matches!(ty, None | Some(SqlType::Int2 | SqlType::Int4 | SqlType::Int8))
}
