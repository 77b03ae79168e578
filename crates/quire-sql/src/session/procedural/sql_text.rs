//! SQL of a function: read once, with its variables as parameters.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{Expr, SelectItem, Statement};
use parking_lot::Mutex;
use quire_plpgsql::{Conflict, Error, Prepared, Scope, Sql, Value};

use crate::SqlError;
use crate::names::plpgsql_variables;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::session::prepared::Repeated;
use crate::session::procedural::bound_values::with_values;
use crate::session::procedural::compiled::Compiled;
use crate::session::procedural::errors::inner_in;
use crate::syntax::column_names::leading_select;
use crate::syntax::parse::{self, Parsed, TextSource};
use crate::syntax::pg_statement::{Command, PgStatement};
use crate::syntax::queries;
use crate::syntax::routines::RoutineStatement;
use crate::syntax::source_text::SourceText;

/// What stands before an expression, to make a query of it.
const SELECT: &str = "SELECT ";

/// Where a statement's text is, for errors. Futures hold this while a statement runs, and not its syntax tree: to prove for each that such a tree may
/// go to another thread takes the compiler seconds.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) source: SourceText,
    /// As the function has it.
    shown: Arc<str>,
    /// Characters that were put before that.
    put_before: usize,
}

impl Origin {
    /// An error of the statement, with its place in what the function has.
    pub(crate) fn error(&self, error: SqlError) -> Error {
        inner_in(error.located_in(&self.source), &self.shown, self.put_before)
    }
}

/// A statement of a function.
pub(crate) struct Text {
    parsed: Parsed,
    pub(crate) origin: Origin,
    /// As it was last compiled.
    compiled: Mutex<Option<Arc<Compiled>>>,
    pub(crate) repeated: Repeated,
}

impl Text {
    /// 42601 unless it is one statement.
    pub(crate) fn read(sql: &str, kind: Sql, from: TextSource) -> Result<Text, Error> {
        let put_before = if kind == Sql::Expression { SELECT.len() } else { 0 };
        let text = if kind == Sql::Expression { format!("{SELECT}{sql}") } else { sql.to_string() };
        let source = SourceText::from(Arc::<str>::from(text));
        let mut parsed = parse::split_from(&source, from).map_err(|error| inner_in(error.located_in(&source), sql, put_before))?;
        match (parsed.pop(), parsed.is_empty()) {
            (Some(parsed), true) => {
                let origin = Origin { source: parsed.source.clone(), shown: sql.into(), put_before };
                Ok(Text { parsed, origin, compiled: Mutex::default(), repeated: Repeated::default() })
            }
            (None, _) => Err(Error::syntax("missing SQL statement")),
            (Some(_), false) => Err(Error::syntax("cannot insert multiple commands into a prepared statement")),
        }
    }

    pub(crate) fn parsed(&self) -> &Parsed {
        &self.parsed
    }

    pub(crate) fn command(&self) -> &Command {
        &self.parsed.command
    }

    pub(crate) fn error(&self, error: SqlError) -> Error {
        self.origin.error(error)
    }

    /// The value of an expression that depends on nothing but these. `None` if it is to be run.
    pub(crate) fn computed(&self, statement: &StatementContext, values: &[Value]) -> Result<Option<Value>, Error> {
        let Command::Sql(query) = &self.parsed.command else { return Ok(None) };
        if self.origin.put_before == 0 {
            return Ok(None);
        }
        let known = self.compiled.lock().clone().filter(|compiled| compiled.is_for(values, statement));
        let compiled = known.unwrap_or_else(|| {
            let compiled = Arc::new(statement.compiled(query, values));
            *self.compiled.lock() = Some(compiled.clone());
            compiled
        });
        statement.compute(&compiled, values).map_err(|error| self.error(error))
    }

    /// The statement with these values, ready to run. 0A000 for what a function cannot run.
    pub(crate) fn bound(&self, values: &[Value]) -> Result<Command, Error> {
        match &self.parsed.command {
            Command::Pg(statement) => match statement.as_ref() {
                PgStatement::Routine(RoutineStatement::Call { call }) => {
                    with_values(as_query(call.clone()), values).and_then(called).map_err(|error| self.error(error))
                }
                _ => Ok(Command::Pg(statement.clone())),
            },
            Command::Sql(statement) => {
                check(statement)?;
                let bound = with_values(statement.as_ref().clone(), values).map_err(|error| self.error(error))?;
                Ok(Command::Sql(Box::new(bound)))
            }
        }
    }
}

/// What CALL calls, for what is done to statements.
fn as_query(call: Expr) -> Statement {
    Statement::Query(queries::select(vec![SelectItem::UnnamedExpr(call)], vec![], None))
}

/// The CALL again.
fn called(mut query: Statement) -> Result<Command, SqlError> {
    let item = match &mut query {
        Statement::Query(query) => leading_select(&mut query.body).and_then(|select| select.projection.pop()),
        _ => None,
    };
    match item {
        Some(SelectItem::UnnamedExpr(call) | SelectItem::ExprWithAlias { expr: call, .. }) => {
            Ok(Command::Pg(Arc::new(PgStatement::Routine(RoutineStatement::Call { call }))))
        }
        _ => Err(SqlError::internal("a CALL has got lost")),
    }
}

fn check(statement: &Statement) -> Result<(), Error> {
    match statement {
        Statement::StartTransaction { .. }
        | Statement::Commit { .. }
        | Statement::Rollback { .. }
        | Statement::Savepoint { .. }
        | Statement::ReleaseSavepoint { .. } => Err(Error::new("0A000", "unsupported transaction command in PL/pgSQL")),
        _ => Ok(()),
    }
}

impl StatementContext {
    /// Reads SQL of a function, and finds its variables.
    pub(crate) fn text_of(&self, sql: &str, kind: Sql, scope: &Scope, conflict: Conflict) -> Result<Prepared, Error> {
        let mut text = Text::read(sql, kind, TextSource::Stored)?;
        let (path, catalog) = (self.search_path(), self.cell.get().catalog);
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        let found = match &mut text.parsed.command {
            Command::Sql(statement) => plpgsql_variables::to_parameters(statement, &resolver, scope, conflict),
            Command::Pg(statement) => match statement.as_ref() {
                PgStatement::Routine(RoutineStatement::Call { call }) => {
                    let mut query = as_query(call.clone());
                    plpgsql_variables::to_parameters(&mut query, &resolver, scope, conflict).and_then(|found| {
                        text.parsed.command = called(query)?;
                        Ok(found)
                    })
                }
                _ => Ok(vec![]),
            },
        };
        let references = found.map_err(|error| text.error(error))?;
        Ok(Prepared { references, plan: Arc::new(text) })
    }
}
