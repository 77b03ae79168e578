//! Counts in quotes, as drivers write them that put every value into the text: `left(name, '3')`. Functions of ours read such literals; these are
//! DataFusion's.

use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};

use crate::syntax::casts::integer;
use crate::syntax::identifiers::fold;

/// Takes the quotes off what a call counts by.
pub(super) fn unquote(expr: &mut Expr) {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr else { return };
    let at = match name.0.last().and_then(|part| part.as_ident()).map(fold).as_deref() {
        Some("ntile") => 0,
        Some("left" | "right" | "lag" | "lead" | "nth_value") => 1,
        _ => return,
    };
    if let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(count))) = list.args.get_mut(at)
        && let Expr::Value(value) = count
        && let Value::SingleQuotedString(text) = &value.value
        && let Ok(number) = text.trim().parse::<i32>()
    {
        *count = integer(&number.to_string());
    }
}
