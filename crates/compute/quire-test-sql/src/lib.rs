//! Turns the SQL of unit tests into DataFusion plans, so that a test of an optimizer rule or an operator needs no server.
//!
//! DataFusion's own SQL front end is not compiled. With its feature `sql`, DataFusion's `Expr` contains sqlparser's syntax tree, and each
//! crate that clones, hashes or drops an `Expr` compiles that code again.
//!
//! Only tests use this crate. It knows the SQL that they write, follows DataFusion's rules for types, and returns an error for the rest.
#![forbid(unsafe_code)]

mod calls;
mod expr;
mod query;

use std::collections::HashMap;

use datafusion::common::{DFSchemaRef, DataFusionError, Result, not_impl_err};
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::{DataFrame, SessionContext};
use sqlparser::ast::Statement;
use sqlparser::dialect::GenericDialect;
use sqlparser::parser::Parser;

/// Adds SQL queries to a DataFusion session.
pub trait TestSql {
    /// Plans one query over the session's tables and functions, without optimizing the plan.
    fn query(&self, sql: &str) -> Result<DataFrame>;
}

impl TestSql for SessionContext {
    fn query(&self, sql: &str) -> Result<DataFrame> {
        let statements = Parser::parse_sql(&GenericDialect, sql).map_err(|error| DataFusionError::External(error.into()))?;
        let [Statement::Query(query)] = &statements[..] else { return not_impl_err!("not one query: {sql}") };
        let state = self.state();
        let plan = Scope { state: &state, ctes: HashMap::new(), schemas: vec![] }.query(query)?;
        Ok(DataFrame::new(state, plan))
    }
}

/// The tables, functions and columns that one part of a query can name.
#[derive(Clone)]
struct Scope<'a> {
    state: &'a SessionState,
    ctes: HashMap<String, LogicalPlan>,
    /// The columns of the FROM clauses that enclose the expression being planned, the innermost last.
    schemas: Vec<DFSchemaRef>,
}

impl Scope<'_> {
    /// Returns a nested name resolution scope that adds the columns of `schema`.
    fn over(&self, schema: DFSchemaRef) -> Self {
        let mut inner = self.clone();
        inner.schemas.push(schema);
        inner
    }
}
