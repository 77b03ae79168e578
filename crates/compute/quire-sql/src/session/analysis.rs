//! Prepares statements: the binder finds the types of their parameters and results, and nothing is planned.

use std::sync::{Arc, LazyLock};

use quire_binder::{Options, Type};
use quire_syntax::identifiers::{fold, split};
use quire_syntax::marks::executed_in;
use quire_syntax::parse::ParsedStatement;
use quire_syntax::statements::Command;
use sqlparser::ast::Statement;

use crate::SqlError;
use crate::base::result::{OutputColumn, output_columns};
use crate::base::wire_type::WireType;
use crate::ddl::locks::lock_waits::is_of_rows;
use crate::dml::call_statement::{Procedure, call_in};
use crate::lower::environment::{LiteralContext, SessionEnvironment};
use crate::planner::binding::{Bind, BoundStatement};
use crate::planner::parameters::{Parameters, StatementOrigin};
use crate::session::connection::Session;
use crate::session::executable::Executable;
use crate::session::explain::statement;
use crate::session::prepared::{AnalysisKey, Prepared, ReusableStatement};
use crate::session::show;

impl Session {
    /// Prepares a client's statement: infers its parameter types and result columns. `given` are the parameter types that the client has
    /// specified. An unnamed statement runs at once, so its literals are evaluated when it runs.
    pub(crate) async fn analyse(&mut self, name: &str, parsed: Arc<ParsedStatement>, given: Vec<Type>) -> Result<Arc<Prepared>, SqlError> {
        if let Some(name) = parsed.command.sql().and_then(|statement| self.dormant_in(statement)) {
            self.revive(&name).await?;
        }
        if needs_binding(&parsed) {
            self.apply_settings();
            self.enter_scope().await?;
        }
        self.analyse_in_scope(name, parsed, given)
    }

    /// Infers a statement's parameter types and result columns in the session's current scope, without taking a snapshot. Reuses an earlier
    /// analysis of the same text if that is still valid.
    pub(crate) fn analyse_in_scope(&self, name: &str, parsed: Arc<ParsedStatement>, given: Vec<Type>) -> Result<Arc<Prepared>, SqlError> {
        static PREPARED: LazyLock<metrics::Counter> = LazyLock::new(|| metrics::counter!("quire_sql_descriptions_reused_total"));
        let (now, catalog) = (self.now(), self.statement.cell.catalog());
        let literals = || LiteralContext { planning: self.statement.in_force().planning.clone(), now };
        let sender = if name.is_empty() { StatementOrigin::Client } else { StatementOrigin::Prepared(literals()) };
        let exists = |ty: Type| {
            ty.is_builtin() || ty.definition(&catalog).is_some() || ty.element(&catalog).is_some() || ty.attributes(&catalog).is_some()
        };
        let known = |ty: Type| if exists(ty) && ty.sql_type(&catalog).is_some() { ty.plain() } else { Type::UNKNOWN };
        let given: Vec<Type> = given.into_iter().map(known).collect();
        let analysed =
            self.statement.binding_context().ok().map(|context| AnalysisKey { context, given: given.clone(), is_named: !name.is_empty() });
        let is_same =
            |known: &&Arc<Prepared>| Arc::ptr_eq(&known.statement.parsed, &parsed) && analysed.is_some() && known.analysed == analysed;
        let prepared = match self.texts.prepared.get(&parsed.source).filter(is_same) {
            Some(known) => known.clone(),
            None => Arc::new(self.described(parsed, Parameters::new(given, vec![], sender), analysed)?),
        };
        PREPARED.increment(1);
        Ok(prepared)
    }

    /// Binds a statement to find its parameter types and result columns.
    fn described(&self, parsed: Arc<ParsedStatement>, given: Parameters, analysed: Option<AnalysisKey>) -> Result<Prepared, SqlError> {
        let env = given.environment(&self.statement.cell);
        let mut columns = None;
        let bound = match (&parsed.command, call_in(&parsed)) {
            (Command::Sql(statement), _) if is_of_rows(statement) => {
                let bound = inferred(&env, &given, &mut |binder| given.bind_statement(binder, statement))?;
                columns = bound.statement.columns().map(|columns| output_columns(columns, &env.catalog));
                Some(bound)
            }
            (Command::Sql(statement), _) => {
                columns = self.utility_columns(statement)?;
                statement_within(statement).map(|inner| inferred(&env, &given, &mut |binder| binder.statement(&inner))).transpose()?
            }
            (_, Some(call)) => Some(inferred(&env, &given, &mut |binder| {
                let (procedure, arguments) = Procedure::bind(binder, call, &env.catalog)?;
                columns = procedure.columns;
                Ok(arguments)
            })?),
            (_, None) => None,
        };
        let types = match &bound {
            Some(BoundStatement { findings, .. }) => self.statement.allows_bound(findings).map(|()| findings.parameters.clone())?,
            None => with_text_for_unknown(&given.types),
        };
        let parameters = types.iter().map(|ty| WireType::new(*ty, &env.catalog)).collect();
        let statement = Arc::new(ReusableStatement::new(parsed, Parameters::new(types, vec![], given.sender)));
        // A tree in which types were inferred may contain parameters that were bound before their types were known. An error is ignored
        // here, because execution reports it again.
        if let Some(bound) = bound.filter(|bound| statement.is_of_rows && bound.findings.parameters == given.types)
            && let Ok(executable) = Executable::new(&self.statement, bound, &statement.parameters, &env)
        {
            statement.keep(executable);
        }
        Ok(Prepared {
            statement,
            parameters,
            columns,
            analysed: analysed.filter(|_| !env.has_timed_literal() && !env.has_inferred_columns()),
        })
    }

    fn utility_columns(&self, statement: &Statement) -> Result<Option<Arc<Vec<OutputColumn>>>, SqlError> {
        Ok(match statement {
            Statement::ShowVariable { variable } => Some(Arc::new(show::columns(variable))),
            Statement::Execute { name: Some(name), .. } => {
                self.statement_named(&split(name)?.1)?.and_then(|prepared| prepared.columns.clone())
            }
            Statement::Fetch { name, into: None, .. } => Some(self.cursor(&fold(name))?.columns.clone()),
            Statement::Explain { options, .. } => Some(Arc::new(statement::columns(options.as_deref())?)),
            _ => None,
        })
    }
}

/// Whether preparing a statement binds it, or a part of it.
pub(super) fn needs_binding(parsed: &ParsedStatement) -> bool {
    parsed.command.sql().is_some_and(|statement| is_of_rows(statement) || statement_within(statement).is_some())
        || call_in(parsed).is_some()
}

/// Binds a statement and infers the types of its parameters, which stay in the tree. Where PostgreSQL cannot determine a parameter's type,
/// Quire uses `text`.
pub(super) fn inferred(env: &SessionEnvironment<'_>, given: &Parameters, bind: Bind<'_>) -> Result<BoundStatement, SqlError> {
    let mut binder = given.binder(env, Options { expands: true, infers_parameters: true, ..Options::default() });
    let (statement, findings) = (bind(&mut binder)?, binder.finish());
    match findings.parameters.contains(&Type::UNKNOWN) {
        true => inferred(env, &Parameters::new(with_text_for_unknown(&findings.parameters), vec![], given.sender.clone()), bind),
        false => Ok(BoundStatement { statement, findings }),
    }
}

fn with_text_for_unknown(types: &[Type]) -> Vec<Type> {
    types.iter().map(|ty| if *ty == Type::UNKNOWN { Type::TEXT } else { *ty }).collect()
}

/// Returns the query or DML statement inside EXPLAIN, DECLARE or CREATE TABLE AS. Only that part of a utility statement can have
/// parameters.
fn statement_within(statement: &Statement) -> Option<Statement> {
    match statement {
        Statement::Explain { statement, .. } if is_of_rows(statement) => Some(Statement::clone(statement)),
        Statement::Explain { statement, .. } => statement_within(statement),
        Statement::Declare { stmts, .. } => stmts.last()?.for_query.clone().map(Statement::Query),
        Statement::CreateTable(create) => create.query.clone().filter(|query| executed_in(query).is_none()).map(Statement::Query),
        _ => None,
    }
}
