//! Parse analysis: the types of a prepared statement's parameters and results.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::Statement;
use quire_types::SqlType;

use crate::SqlError;
use crate::base::result::{OutputColumn, WireType};
use crate::dml::prepared_point::Ready;
use crate::planner::locking_clauses::{has_locks, without_locks};
use crate::planner::plan_cache::descriptions::Description;
use crate::planner::query;
use crate::session::connection::Session;
use crate::session::prepared::Prepared;
use crate::session::{explain, parameter_types, show};
use crate::syntax::identifiers::{fold, split};
use crate::syntax::modifying_ctes::changes_within;
use crate::syntax::parse::Parsed;
use crate::syntax::pg_statement::{Command, PgStatement};
use crate::syntax::routines::RoutineStatement;
use crate::syntax::{bound_parameters, void_arguments};

impl Session {
    /// Analyses a statement that will have that name. One without a name is run at once: what it says of `now` is of then.
    pub(crate) async fn analyse(&mut self, name: &str, parsed: Parsed, parameters: &[Option<WireType>]) -> Result<Prepared, SqlError> {
        if let Some(name) = parsed.command.sql().and_then(|statement| self.dormant_in(statement)) {
            self.revive(&name).await?;
        }
        if let Command::Pg(statement) = &parsed.command
            && let PgStatement::Routine(RoutineStatement::Call { call }) = statement.as_ref()
        {
            self.enter_scope().await?;
            let (parameters, columns) = self.statement.described_call(call, &self.known_types(parameters))?;
            return Ok(Prepared { statement: parsed, parameters, columns, ready: None, is_brief: false, wants: vec![] });
        }
        if matches!(&parsed.command, Command::Sql(statement) if !matches!(statement.as_ref(), Statement::Prepare { .. })) {
            self.enter_scope().await?;
        }
        Box::pin(self.analyse_in_scope(name, parsed, parameters)).await
    }

    /// Likewise, in the scope that the session is in.
    pub(crate) async fn analyse_in_scope(
        &mut self,
        name: &str,
        mut parsed: Parsed,
        parameters: &[Option<WireType>],
    ) -> Result<Prepared, SqlError> {
        let statement = match &mut parsed.command {
            // The $n of a PREPARE are those of the statement within.
            Command::Sql(statement) if !matches!(statement.as_ref(), Statement::Prepare { .. }) => statement,
            Command::Pg(_) | Command::Sql(_) => {
                return Ok(Prepared { statement: parsed, parameters: vec![], columns: None, ready: None, is_brief: false, wants: vec![] });
            }
        };
        let mut parameters = self.known_types(parameters);
        void_arguments::leave_out(statement, &mut parameters);
        let parameters = &parameters;
        if !name.is_empty() {
            self.statement.settle(statement, &self.home())?;
        }
        let mut resolved = self.statement.resolve(bound_parameters::with_row_types(statement.as_ref().clone(), parameters))?;
        // Its columns tell something, too.
        let wants = self.statement.wants(&resolved)?;
        self.statement.allows(&wants)?;
        let locks = has_locks(&resolved);
        without_locks(&mut resolved);
        let description = self.description(&resolved, parameters).await?;
        let Description { parameters, columns } = description.as_ref();
        let ready = if locks { None } else { Ready::of(&self.statement, &resolved, parameters, columns.as_ref()) };
        let is_brief = ready.is_some() && self.is_brief(&parsed);
        Ok(Prepared { statement: parsed, parameters: parameters.clone(), columns: columns.clone(), ready, is_brief, wants })
    }

    /// What a statement takes and gives. Its names are resolved; `given` are the types that the client fixed.
    async fn description(&mut self, statement: &Statement, given: &[Option<WireType>]) -> Result<Arc<Description>, SqlError> {
        let asked = self.statement.to_describe(statement, given);
        if let Some(known) = asked.as_ref().and_then(|asked| self.statement.described(asked)) {
            return Ok(known);
        }
        self.go_where_statements_run().await;
        let (parameters, refused) = Box::pin(parameter_types::parameter_types(self, statement, given)).await?;
        let columns = Box::pin(self.result_columns(statement, &parameters)).await;
        // That parameters are texts then is not the user's fault, but the constant is.
        let columns = columns.map_err(|error| refused.unwrap_or(error))?;
        let description = Arc::new(Description { parameters, columns });
        if let Some(asked) = asked {
            self.statement.keep_description(asked, &description);
        }
        Ok(description)
    }

    /// Types that a client says by their oids, where there are such.
    fn known_types(&self, given: &[Option<WireType>]) -> Vec<Option<WireType>> {
        let types = self.statement.cell.types.get();
        // The door takes all of them for enums.
        let known = |ty: WireType| match ty {
            WireType::Scalar(SqlType::Enum(id)) => types.get(id).map(|ty| WireType::of(ty.sql_type())),
            WireType::Array(SqlType::Enum(id)) => types.get(id).map(|ty| WireType::of(ty.sql_type().array())),
            ty => Some(ty),
        };
        given.iter().map(|ty| ty.and_then(known)).collect()
    }

    async fn result_columns(&self, statement: &Statement, parameters: &[WireType]) -> Result<Option<Arc<Vec<OutputColumn>>>, SqlError> {
        Ok(match statement {
            Statement::Query(query) if !changes_within(query).is_empty() => {
                let Statement::Query(query) = bound_parameters::with_nulls(statement.clone(), parameters) else { return Ok(None) };
                Box::pin(self.statement.columns_within(&query)).await?
            }
            Statement::Query(_) => {
                let nulls = bound_parameters::with_nulls(statement.clone(), parameters);
                Some(query::plan_shown(&self.statement.context, nulls).await?.columns)
            }
            Statement::Insert(insert) => match self.statement.insert_returning(insert)? {
                Some(returning) => Some(self.statement.returning_columns(returning, parameters).await?),
                None => None,
            },
            Statement::Update(update) => {
                Box::pin(self.statement.change_columns(self.statement.plan_update(update.clone())?, parameters)).await?
            }
            Statement::Delete(delete) => {
                Box::pin(self.statement.change_columns(self.statement.plan_delete(delete.clone())?, parameters)).await?
            }
            Statement::ShowVariable { variable } => Some(Arc::new(show::columns(variable))),
            Statement::Execute { name: Some(name), .. } => {
                self.statement_named(&split(name)?.1)?.and_then(|prepared| prepared.columns.clone())
            }
            Statement::Fetch { name, into: None, .. } => Some(self.cursor(&fold(name))?.columns.clone()),
            Statement::Explain { options, .. } => Some(Arc::new(explain::columns(options.as_deref())?)),
            _ => None,
        })
    }
}
