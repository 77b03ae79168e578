//! `lead(x, 1, y)`: y where there is no such row.
//!
//! The planner's functions take a constant only, and make it one of x's type: of a whole number's -1.4 becomes -1, and of a `numeric`'s 0
//! bytes that are no number. PostgreSQL has the type that both have in common, as CASE does, and any expression. So the row is asked for first.

use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};

use crate::syntax::casts::type_number;
use crate::syntax::expressions::{case, either, is_null};
use crate::syntax::identifiers::fold;

/// The call as CASE, if its third argument asks for that.
pub(crate) fn with_default(expr: &mut Expr) {
    let Expr::Function(call) = &*expr else { return };
    let is_shift = call.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| ["lead", "lag"].contains(&fold(name).as_str()));
    let Some([value, offset, FunctionArg::Unnamed(FunctionArgExpr::Expr(default))]) =
        arguments(call).filter(|_| is_shift && call.over.is_some())
    else {
        return;
    };
    if is_plain(default) {
        return;
    }
    let there = FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(Value::Boolean(true).into())));
    let is_there = Expr::IsNotNull(Box::new(with_arguments(call, vec![there, offset.clone()])));
    // No default stands in for a count that is NULL.
    let is_there = match offset {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(count)) => either(is_there, is_null(count.clone())),
        _ => is_there,
    };
    let mut value = value.clone();
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = &mut value {
        type_number(value);
    }
    let shifted = with_arguments(call, vec![value, offset.clone()]);
    *expr = case([(is_there, shifted)], Some(default.clone()));
}

fn arguments(call: &Function) -> Option<&[FunctionArg]> {
    match &call.args {
        FunctionArguments::List(list) => Some(&list.args),
        _ => None,
    }
}

fn with_arguments(call: &Function, arguments: Vec<FunctionArg>) -> Expr {
    let mut call = call.clone();
    if let FunctionArguments::List(list) = &mut call.args {
        list.args = arguments;
    }
    Expr::Function(call)
}

/// Whether Arrow's cast makes of it what PostgreSQL's does: NULL, or a truth.
fn is_plain(default: &Expr) -> bool {
    match default {
        Expr::Nested(inner) => is_plain(inner),
        Expr::Value(value) => matches!(value.value, Value::Null | Value::Boolean(_)),
        _ => false,
    }
}
