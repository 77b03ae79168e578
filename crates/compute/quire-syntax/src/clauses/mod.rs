//! Rejects the clauses that sqlparser accepts and Quire does not implement.
//!
//! sqlparser parses many dialects into one syntax tree, and the code that runs a statement looks only at the fields that it needs. This
//! check runs once, right after parsing, and names every field and every variant. An upgrade of sqlparser that adds a field does not
//! compile until the field is handled here, and a new variant is rejected. `tests/tidy` keeps rest patterns and accepting catch-all arms
//! out of this folder.
//!
//! A field bound to `_` is implemented, is rejected by the code that runs the statement, or is only a choice of spelling.
//!
//! The syntax of other databases fails with 42601, as in PostgreSQL. PostgreSQL's own syntax fails with 0A000. The check does not change
//! the tree.

mod changes;
mod expressions;
mod queries;
mod statements;
mod stored;
mod tables;
mod tokens;

use std::fmt::Display;
use std::ops::ControlFlow;

use quire_error::SqlError;
use sqlparser::ast::{CheckConstraint, ColumnDef, DataType, Expr, Query, Select, Statement, TableFactor, Visitor};

use crate::walk::Visit;

pub(crate) use stored::check_stored;
pub(crate) use tokens::{check_ordinality, check_tokens};

/// Rejects the clauses that Quire does not implement, anywhere in a statement or expression.
pub(crate) fn check(tree: &impl Visit) -> Result<(), SqlError> {
    tree.visit(&mut Checker).break_value().map_or(Ok(()), Err)
}

/// Rejects unsupported clauses in the type and constraints of a domain, which are parsed as a column.
pub(crate) fn check_column(column: &ColumnDef) -> Result<(), SqlError> {
    tables::domain(column)?;
    column.options.iter().filter_map(|option| tables::expression_of(&option.option)).try_for_each(check)
}

/// Rejects unsupported clauses in a CHECK constraint that is added to a domain.
pub(crate) fn check_condition(condition: &CheckConstraint) -> Result<(), SqlError> {
    tables::check(condition).and_then(|()| check(&condition.expr))
}

/// Rejects the modifiers of a data type that Quire does not implement.
pub(crate) fn check_type(ty: &DataType) -> Result<(), SqlError> {
    expressions::data_type(ty)
}

struct Checker;

impl Visitor for Checker {
    type Break = SqlError;

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<Self::Break> {
        flow(statements::statement(statement))
    }

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Self::Break> {
        flow(queries::query(query))
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Self::Break> {
        flow(queries::select(select))
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Self::Break> {
        flow(queries::table_factor(factor))
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Self::Break> {
        flow(expressions::expression(expr))
    }
}

fn flow(checked: Result<(), SqlError>) -> ControlFlow<SqlError> {
    checked.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

/// Fails with 42601 for the first clause that is present. Each entry has a clause's presence and the word that the error names.
fn refuse(clauses: &[(bool, &str)]) -> Result<(), SqlError> {
    clauses.iter().find(|(is_present, _)| *is_present).map_or(Ok(()), |(_, word)| Err(syntax_error(word)))
}

/// Returns the syntax error 42601 that names the first word of a clause.
fn syntax_error(clause: impl Display) -> SqlError {
    let text = clause.to_string();
    SqlError::syntax(format!("syntax error at or near \"{}\"", text.split_whitespace().next().unwrap_or_default()))
}
