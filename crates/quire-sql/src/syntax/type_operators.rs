//! Operators that no user can write. By them an expression asks the planner, which knows the types of operands, for what depends on these
//! ([`crate::planner::pg_operators`]).

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Value};

use crate::syntax::casts::integer_literal;
use crate::syntax::expressions::{nested, null, taken};
use crate::syntax::identifiers::fold;

/// The operator by which `operators` makes an integer of a literal when it plans it, so that a function knows the constant from then on;
/// a cast would only become one when the plan is simplified.
pub(crate) const INTEGER: [&str; 2] = ["quire", "int4"];

/// The operator by which `operators` is asked what CASE gives, when its results have types.
pub(crate) const CHOSEN: [&str; 2] = ["quire", "chosen"];

/// The operator by which `operators` is asked for an array without a note of whose its items are.
pub(crate) const UNNOTED: [&str; 2] = ["quire", "unnoted"];

/// The operator by which `operators` is asked whether what `unnest` takes is a multirange: the planner makes rows of arrays.
pub(crate) const UNNESTED: [&str; 2] = ["quire", "unnested"];

/// What `unnest` takes, as an array.
pub(crate) fn unnested(expr: &mut Expr) {
    if !matches!(expr, Expr::Array(_)) {
        let op = BinaryOperator::PGCustomBinaryOperator(UNNESTED.map(str::to_string).to_vec());
        *expr = Expr::BinaryOp { left: Box::new(nested(taken(expr))), op, right: Box::new(null()) };
    }
}

/// The operator by which `operators` is asked for the type of what `unnest` gives.
pub(crate) const ITEMS: [&str; 2] = ["quire", "items"];

/// Whether it is a call of `unnest`.
pub(crate) fn is_unnest(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if call.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| fold(name) == "unnest"))
}

/// A call of `unnest` with the type of its array's items.
pub(crate) fn type_items(expr: &mut Expr) {
    if is_unnest(expr) {
        let op = BinaryOperator::PGCustomBinaryOperator(ITEMS.map(str::to_string).to_vec());
        *expr = Expr::BinaryOp { left: Box::new(taken(expr)), op, right: Box::new(null()) };
    }
}

/// The operator by which `operators` is asked what `sum` adds up, when that has a type: of `real` the sum is `real`.
pub(crate) const SUMMED: [&str; 2] = ["quire", "summed"];
/// Likewise behind that of `avg`.
pub(crate) const AVERAGED: [&str; 2] = ["quire", "averaged"];

/// The operator by which `operators` is asked whether an ordered-set aggregate can do without sorting its values.
pub(crate) const RANKED: [&str; 2] = ["quire", "ranked"];

/// Puts that question around the call that such an aggregate is rewritten as.
pub(crate) fn ranked(call: Expr) -> Expr {
    let op = BinaryOperator::PGCustomBinaryOperator(RANKED.map(str::to_string).to_vec());
    nested(Expr::BinaryOp { left: Box::new(call), op, right: Box::new(null()) })
}

/// An integer literal among a function's arguments is an integer when it fits.
pub(crate) fn type_argument(expr: &mut Expr) {
    if integer_literal(expr).is_some() {
        let number = Box::new(nested(taken(expr)));
        let op = BinaryOperator::PGCustomBinaryOperator(INTEGER.map(str::to_string).to_vec());
        *expr = Expr::BinaryOp { left: number, op, right: Box::new(Expr::Value(Value::Number("0".into(), false).into())) };
    }
}
