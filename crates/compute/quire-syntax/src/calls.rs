//! Takes function calls in the syntax tree apart.

use quire_error::SqlError;
use sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments};

use crate::identifiers::{is_named, syntax_error};

/// Returns the arguments of an expression if it is a call of the unqualified name `function`.
pub fn arguments_of<'e>(expr: &'e Expr, function: &str) -> Option<&'e [FunctionArg]> {
    match expr {
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) if is_named(name, function) => Some(&list.args),
        _ => None,
    }
}

pub fn plain_argument(argument: &FunctionArg) -> Option<&Expr> {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument { Some(expr) } else { None }
}

pub fn plain_arguments(arguments: &[FunctionArg]) -> Result<Vec<&Expr>, SqlError> {
    arguments.iter().map(|argument| plain_argument(argument).ok_or_else(|| syntax_error(argument))).collect()
}
