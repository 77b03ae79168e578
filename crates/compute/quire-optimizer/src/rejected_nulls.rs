//! Null rejection: the columns that cannot be NULL in a row for which a condition is true.

use datafusion::common::{Column, NullEquality};
use datafusion::logical_expr::{BinaryExpr, Expr, Join, Operator};
use quire_types::function_properties::{Properties, Property};

use crate::shape::{Input, resolve};

/// Returns the columns whose NULL makes a condition false or NULL.
pub(crate) fn rejected_by(condition: &Expr) -> Vec<&Column> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => [rejected_by(left), rejected_by(right)].concat(),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let by_right = rejected_by(right);
            rejected_by(left).into_iter().filter(|column| by_right.contains(column)).collect()
        }
        Expr::IsNotNull(value) | Expr::IsTrue(value) | Expr::IsFalse(value) => strict_in(value),
        value => strict_in(value),
    }
}

/// Returns the columns whose NULL makes an expression NULL.
fn strict_in(value: &Expr) -> Vec<&Column> {
    use Operator as Op;
    match value {
        Expr::Column(column) => vec![column],
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if op.is_numerical_operators() || matches!(op, Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq) =>
        {
            [strict_in(left), strict_in(right)].concat()
        }
        Expr::Not(operand) | Expr::Negative(operand) => strict_in(operand),
        Expr::Cast(cast) => strict_in(&cast.expr),
        Expr::Like(like) => strict_in(&like.expr),
        Expr::InList(among) if !among.list.is_empty() => strict_in(&among.expr),
        Expr::ScalarFunction(call) if call.func.is_strict() || Properties::of(call.name()).has(Property::Strict) => {
            call.args.iter().flat_map(strict_in).collect()
        }
        _ => vec![],
    }
}

/// Returns the positions of one input's columns that are not NULL in any match of a join.
pub(crate) fn rejected_in_matches(join: &Join, side: Input) -> Vec<usize> {
    // For NOT IN a NULL counts as a match.
    if join.null_aware {
        return vec![];
    }
    let mut columns: Vec<&Column> = join.filter.iter().flat_map(rejected_by).collect();
    if join.null_equality == NullEquality::NullEqualsNothing {
        columns.extend(join.on.iter().flat_map(|(left, right)| strict_in(if side == Input::Left { left } else { right })));
    }
    columns.into_iter().filter_map(|column| position_in(join, side, column)).collect()
}

/// Returns a column's position in one input of a join. Returns `None` if it is not there, or if the name could also mean a column of the
/// other input.
pub(crate) fn position_in(join: &Join, side: Input, column: &Column) -> Option<usize> {
    let (own, other) = if side == Input::Left { (&join.left, &join.right) } else { (&join.right, &join.left) };
    resolve(column, own.schema()).filter(|_| other.schema().maybe_index_of_column(column).is_none())
}
