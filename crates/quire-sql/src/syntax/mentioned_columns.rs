//! The columns that an expression mentions.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr};
use quire_types::{ColumnId, TableDef};
use quire_walk::visit_expressions;

use crate::syntax::column_names::is_column;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::identifiers::fold;

/// The columns of a table that the text of one of its CHECKs mentions.
pub(crate) fn check_columns(table: &TableDef, sql: &str) -> Vec<ColumnId> {
    let names = parse_sql_expression(sql).map(|expr| mentioned_columns(&expr)).unwrap_or_default();
    table.columns.iter().filter(|c| names.contains(&c.name)).map(|c| c.id).collect()
}

/// Column names that an expression mentions.
pub(crate) fn mentioned_columns(expr: &Expr) -> Vec<String> {
    let mut names = vec![];
    let _: ControlFlow<()> = visit_expressions(expr, |e| {
        if let Expr::Identifier(ident) = e {
            let name = fold(ident);
            if !names.contains(&name) {
                names.push(name);
            }
        }
        ControlFlow::Continue(())
    });
    names
}

/// Whether an expression mentions any.
pub(crate) fn names_column(expr: &Expr) -> bool {
    visit_expressions(expr, |expr| if is_column(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

/// Whether an argument of a function in FROM does, which then reads the relations before it.
pub(crate) fn argument_names_column(argument: &FunctionArg) -> bool {
    matches!(argument, FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) if names_column(expr))
}
