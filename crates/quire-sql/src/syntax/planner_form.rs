//! Statements, and the expressions of DEFAULT and CHECK, in the form that DataFusion's planner takes.

use datafusion::sql::sqlparser::ast::{Expr, SetExpr, Statement};

use crate::SqlError;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::normalize::rewrite;

/// Brings types and operators that the planner does not know to ones that it does.
pub(crate) fn prepare_expressions(mut statement: Statement) -> Result<Statement, SqlError> {
    rewrite(&mut statement, true)?;
    Ok(statement)
}

/// Likewise, for what an INSERT writes: a list of VALUES has the types of the table's columns.
pub(crate) fn prepare_source(mut statement: Statement) -> Result<Statement, SqlError> {
    let is_list = matches!(&statement, Statement::Query(query) if matches!(query.body.as_ref(), SetExpr::Values(_)));
    rewrite(&mut statement, !is_list)?;
    Ok(statement)
}

/// Likewise, as the planner takes it.
pub(crate) fn prepare_sql_expression(sql: &str) -> Result<Expr, SqlError> {
    let mut expr = parse_sql_expression(sql)?;
    // Places in that text are not places in the statement.
    rewrite(&mut expr, true).map_err(SqlError::without_place)?;
    Ok(expr)
}
