//! A session's prepared statements, shared by SQL's PREPARE and the extended protocol's Parse.

use std::sync::Arc;

use quire_binder::tree::{self, CastContext};
use quire_binder::{Binder, Clause, Options, Type};
use quire_error::sqlstate;
use quire_node::open_sessions;
use quire_syntax::identifiers::fold;
use quire_syntax::marks::{executed_in, with_executed};
use quire_syntax::parse::{self, ParsedStatement, TextSource};
use quire_syntax::statements::Command;
use quire_values::TimeContext;
use sqlparser::ast::{self, CreateTable, DataType, Expr, Ident, Statement};

use crate::SqlError;
use crate::base::constants;
use crate::base::row_value::RowValue;
use crate::ddl::locks::lock_waits::is_of_rows;
use crate::dml::response::Response;
use crate::lower::environment::SessionEnvironment;
use crate::planner::binding::select_values;
use crate::planner::parameters::Parameters;
use crate::session::connection::Session;
use crate::session::prepared::{Prepared, Request, prepared_in};
use crate::transaction::named_statements::ListedStatement;
use crate::transaction::state::Transaction;

/// The maximum number of prepared statements in a session. It bounds memory, and is far more than any driver keeps.
const STATEMENTS_MAX: usize = 100_000;

impl Session {
    /// Returns the prepared statement with this name. Fails with 26000 if there is none.
    pub fn statement_named(&self, name: &str) -> Result<Option<Arc<Prepared>>, SqlError> {
        let missing = || {
            let shown = if name.is_empty() { "unnamed prepared statement".into() } else { format!("prepared statement \"{name}\"") };
            SqlError::new(sqlstate::INVALID_SQL_STATEMENT_NAME, format!("{shown} does not exist"))
        };
        self.statements.get(name).cloned().ok_or_else(missing)
    }

    /// Checks that a prepared statement with this name may be created. Fails with 42P05 if it exists (the unnamed statement is replaced),
    /// and with 53400 if there are too many.
    pub fn check_statement_name(&self, name: &str) -> Result<(), SqlError> {
        if !name.is_empty() && (self.statements.contains_key(name) || self.is_dormant(name)) {
            return Err(SqlError::new(sqlstate::DUPLICATE_PREPARED_STATEMENT, format!("prepared statement \"{name}\" already exists")));
        }
        if self.statements.len() + self.dormant_names().len() >= STATEMENTS_MAX {
            return Err(SqlError::new(
                sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
                format!("a session has at most {STATEMENTS_MAX} prepared statements"),
            ));
        }
        Ok(())
    }

    /// Stores a prepared statement under a name that was already checked. `sent` has the Parse message's text and type oids, which are
    /// needed if the session can move to another compute node.
    pub fn store_statement(&mut self, name: String, prepared: Option<Arc<Prepared>>, sent: Option<(String, Vec<u32>)>) {
        self.note_prepared(&name, prepared.as_deref(), sent);
        self.keep(name, prepared, false);
    }

    fn keep(&mut self, name: String, prepared: Option<Arc<Prepared>>, is_by_sql: bool) {
        if !name.is_empty() {
            self.forbid_reuse();
        }
        if let Some(prepared) = prepared.as_ref().filter(|_| !name.is_empty()) {
            let (text, parameters) = (prepared.statement.parsed.source.clone(), prepared.parameters.clone());
            let listed = ListedStatement { text, parameters, is_by_sql, made: open_sessions::now() };
            self.statement.cell.listed.statements.lock().insert(name.clone(), listed);
        }
        self.statements.insert(name, prepared);
    }

    /// Closes all prepared statements of the session.
    pub(crate) fn close_statements(&mut self) {
        for name in self.statements.keys().chain(self.dormant_names()).cloned().collect::<Vec<_>>() {
            self.note_closed(&name);
        }
        self.statements.clear();
        self.statement.cell.listed.statements.lock().clear();
    }

    /// Closes a prepared statement, if it exists.
    pub fn close_statement(&mut self, name: &str) {
        self.note_closed(name);
        self.statements.remove(name);
        if !name.is_empty() {
            self.statement.cell.listed.statements.lock().remove(name);
        }
    }

    /// Runs `PREPARE name (types) AS statement`.
    pub(crate) async fn prepare_named(&mut self, name: &Ident, types: &[DataType], statement: Statement) -> Result<Response, SqlError> {
        let name = fold(name);
        self.check_statement_name(&name)?;
        if !is_of_rows(&statement) {
            return Err(SqlError::syntax("only SELECT, INSERT, UPDATE, DELETE and MERGE can be prepared"));
        }
        self.enter_scope().await?;

        let statement = ParsedStatement { command: Command::Sql(Box::new(statement)), source: self.source.clone() };
        let prepared = self.analyse_in_scope(&name, Arc::new(statement), self.parameter_types(types)?)?;
        self.note_prepared(&name, Some(&prepared), None);
        self.keep(name, Some(prepared), true);
        Ok(Response::Complete("PREPARE".into()))
    }

    /// Whether this is a function's session, and the name is not that of a statement which a function has prepared in it.
    fn is_left_to_client(&self, name: &str) -> bool {
        self.statement.cell.listed.statements_of_client.is_some() && !self.statements.contains_key(name)
    }

    /// Analyses a prepared statement of the client again from its text, for a function that executes it.
    fn statement_of_client(&self, name: &str) -> Result<Option<Arc<Prepared>>, SqlError> {
        let Some(all) = &self.statement.cell.listed.statements_of_client else { return self.statement_named(name) };
        let listed = all.lock().get(name).map(|listed| (listed.text.clone(), listed.is_by_sql, listed.parameters.clone()));
        let Some((text, is_by_sql, parameters)) = listed else { return self.statement_named(name) };
        let mut statements = parse::split_body(&text, &self.statement.cell.catalog(), TextSource::User)?;
        let parsed = if is_by_sql { Some(prepared_in(statements, name)?.0) } else { statements.pop() };
        let types: Vec<Type> = parameters.iter().map(|ty| ty.bound).collect();
        parsed.map(|parsed| self.analyse_in_scope(name, Arc::new(parsed), types)).transpose()
    }

    /// Returns the prepared statement that an EXECUTE names, and checks that it has `given` parameters.
    fn statement_to_execute(&self, name: &ast::ObjectName, given: usize) -> Result<Arc<Prepared>, SqlError> {
        let (_, name) = quire_syntax::identifiers::split(name)?;
        let found = if self.is_left_to_client(&name) { self.statement_of_client(&name) } else { self.statement_named(&name) };
        let Some(prepared) = found? else { return Err(SqlError::syntax("the prepared statement is empty")) };
        let wanted = prepared.parameters.len();
        if given != wanted {
            return Err(SqlError::syntax(format!("wrong number of parameters for prepared statement \"{name}\""))
                .with_detail(format!("Expected {wanted} parameters but got {given}.")));
        }
        Ok(prepared)
    }

    /// Converts an EXECUTE whose arguments are all plain constants to a request like those of the protocol, since such arguments need no
    /// snapshot. Returns `None` for other arguments.
    pub(crate) fn constant_execute_request(&self, name: &ast::ObjectName, given: &[Expr]) -> Result<Option<Request>, SqlError> {
        // The client's statement is analysed in the transaction's scope.
        if self.is_left_to_client(&quire_syntax::identifiers::split(name)?.1) {
            return Ok(None);
        }
        let (prepared, env) = (self.statement_to_execute(name, given.len())?, SessionEnvironment::new(&self.statement.cell));
        let mut binder = Binder::new(&env, Options::default(), vec![]);
        // An invalid argument is reported later, when the arguments are evaluated.
        let values = given.iter().zip(&prepared.parameters).map(|(expr, ty)| {
            let value = binder.expr_in(expr, Clause::ExecuteParameter).ok().filter(|_| ty.bound.is_builtin())?;
            let value = binder.coerce(value, ty.bound, CastContext::Assignment).ok()??;
            let value = if ty.bound.is_number() { value.without_implicit_casts() } else { &value };
            let constant = value.as_constant().filter(|_| value.ty.is(ty.bound) || value.ty.is_integer())?;
            constants::to_value(constant, ty.stored(), &TimeContext::unknown()).ok().map(|array| ty.value_of(&array))
        });
        let values: Option<Vec<RowValue>> = values.collect();
        Ok(values.filter(|_| !env.has_transient_literal()).map(|values| Request::new(&prepared, values)))
    }

    /// Evaluates the arguments of an EXECUTE, makes them the parameters of the current statement, and returns the prepared statement.
    pub(crate) async fn executed(
        &mut self,
        name: &ast::ObjectName,
        given: &[Expr],
        transaction: &mut Transaction,
    ) -> Result<Statement, SqlError> {
        let prepared = self.statement_to_execute(name, given.len())?;
        self.statement.fetch_rights(transaction).await?;
        let arguments = self.statement.bind_with(&self.statement.parameters, &mut |binder| bind_arguments(binder, &prepared, given))?;
        let values = self.statement.evaluate_arguments(arguments, transaction).await?;
        self.statement.parameters = Arc::new(Parameters { values, ..prepared.statement.parameters.clone() });
        self.statement.cell.set(transaction.scope());
        let statement = prepared.statement.parsed.command.sql().filter(|statement| is_of_rows(statement));
        statement.cloned().ok_or_else(|| SqlError::unsupported("EXECUTE of a utility statement with computed arguments"))
    }

    /// Returns a CREATE TABLE with the prepared query in the place of its EXECUTE, if it has one. The arguments become the parameters of the
    /// current statement.
    pub(crate) async fn with_prepared_query(&mut self, create: &CreateTable, transaction: &mut Transaction) -> Result<Statement, SqlError> {
        let mut made = create.clone();
        if let Some(query) = create.query.as_deref()
            && let Some((name, arguments)) = executed_in(query)
        {
            let Statement::Query(prepared) = self.executed(&name, arguments, transaction).await? else {
                return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "prepared statement is not a SELECT"));
            };
            made.query = Some(with_executed(query, prepared));
        }
        Ok(Statement::CreateTable(made))
    }

    /// Resolves the parameter types listed in a PREPARE, in the current scope.
    pub(super) fn parameter_types(&self, types: &[DataType]) -> Result<Vec<Type>, SqlError> {
        let (catalog, path) = (self.statement.cell.catalog(), self.statement.search_path());
        types.iter().map(|ty| Type::named(ty, &catalog, &path)).collect()
    }

    /// Runs DEALLOCATE name or DEALLOCATE ALL.
    pub(crate) fn deallocate(&mut self, name: &Ident) -> Result<Response, SqlError> {
        if name.quote_style.is_none() && fold(name) == "all" {
            self.close_statements();
            return Ok(Response::Complete("DEALLOCATE ALL".into()));
        }
        let name = fold(name);
        if !self.is_dormant(&name) {
            self.statement_named(&name)?;
        }
        self.close_statement(&name);
        Ok(Response::Complete("DEALLOCATE".into()))
    }
}

/// Binds the arguments of an EXECUTE as `SELECT arguments`, each cast to its parameter's type.
fn bind_arguments(binder: &mut Binder<'_>, prepared: &Prepared, given: &[Expr]) -> Result<tree::Statement, SqlError> {
    let mut values = vec![];
    for (expr, parameter) in given.iter().zip(&prepared.parameters) {
        let mut value = binder.expr_in(expr, Clause::ExecuteParameter)?;
        binder.apply_collations(&mut value)?;
        let (ty, at) = (value.ty, value.at);
        let Some(value) = binder.coerce_assigned(value, parameter.bound)? else {
            let (number, ty, expected) = (values.len() + 1, binder.shown(ty), binder.shown(parameter.bound));
            let error = at.error(
                sqlstate::DATATYPE_MISMATCH,
                format!("parameter ${number} of type {ty} cannot be coerced to the expected type {expected}"),
            );
            return Err(error.with_hint("You will need to rewrite or cast the expression."));
        };
        values.push(value);
    }
    Ok(select_values(binder, values))
}
