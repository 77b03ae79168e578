//! Comparisons of a stored float or numeric with a constant, without the key that lowering gave the column.
//!
//! Equal values may have different bytes: `0` and `-0`, `1.5` and `1.50`. These bytes are neighbours in Arrow's order, so the bare column
//! is compared with the first or the last of them, and a scan can prune and search by it.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};
use quire_functions::functions::{CANONICAL, equal_to};
use quire_walk::Walk;

pub(crate) fn with_bare_columns(filter: Expr) -> Result<Expr> {
    Ok(filter.transform_up(|expr| Ok(bare(&expr).map_or(Transformed::no(expr), Transformed::yes)))?.data)
}

fn bare(condition: &Expr) -> Option<Expr> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match keyed_column(left) {
            Some(column) => compared(column, *op, right.as_literal()?),
            None => compared(keyed_column(right)?, op.swap()?, left.as_literal()?),
        },
        Expr::InList(InList { expr, list, negated }) => {
            let column = keyed_column(expr)?;
            let floats = list.iter().map(|item| equal_bytes(item.as_literal().filter(|item| item.data_type().is_floating())?));
            let mut floats = floats.collect::<Option<Vec<_>>>()?.concat();
            floats.dedup();
            Some(column.clone().in_list(floats, *negated))
        }
        _ => None,
    }
}

fn keyed_column(expr: &Expr) -> Option<&Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.args.first().filter(|argument| call.name() == CANONICAL && matches!(argument, Expr::Column(_)))
}

/// Returns the first and the last stored value, in Arrow's order, that equal a float or numeric constant.
fn equal_bytes(constant: &ScalarValue) -> Option<[Expr; 2]> {
    Some(match constant {
        ScalarValue::LargeBinary(Some(number)) => equal_to(number).map(|bytes| lit(ScalarValue::LargeBinary(Some(bytes)))),
        ScalarValue::Float32(Some(0.0)) => [lit(-0f32), lit(0f32)],
        ScalarValue::Float64(Some(0.0)) => [lit(-0f64), lit(0f64)],
        ScalarValue::Float32(_) | ScalarValue::Float64(_) => [lit(constant.clone()), lit(constant.clone())],
        _ => return None,
    })
}

fn compared(column: &Expr, op: Operator, constant: &ScalarValue) -> Option<Expr> {
    let [first, last] = equal_bytes(constant)?;
    let with = |op: Operator, bound: Expr| binary_expr(column.clone(), op, bound);
    Some(match op {
        Operator::Eq | Operator::NotEq if first == last => with(op, first),
        Operator::Eq | Operator::NotEq if constant.data_type().is_floating() => {
            column.clone().in_list(vec![last, first], op == Operator::NotEq)
        }
        Operator::Eq => with(Operator::GtEq, first).and(with(Operator::LtEq, last)),
        Operator::NotEq => with(Operator::Lt, first).or(with(Operator::Gt, last)),
        Operator::Lt | Operator::GtEq => with(op, first),
        Operator::Gt | Operator::LtEq => with(op, last),
        _ => return None,
    })
}
