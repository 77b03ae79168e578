//! Dispatches each statement to the code that runs it.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_kit::cancel;
use quire_node::logged_text::without_secrets;
use quire_syntax::source_text::SourceText;
use quire_syntax::statements::access::AccessStatement;
use quire_syntax::statements::copy::CopyStatement;
use quire_syntax::statements::foreign::ForeignStatement;
use quire_syntax::statements::routines::RoutineStatement;
use quire_syntax::statements::{Command, PgStatement};
use sqlparser::ast::{ResetStatement, Statement};

use crate::SqlError;
use crate::base::builtin::PG_CRON;
use crate::ddl::access::policies::{alter_policy, changes_policies, create_policy, drop_policy};
use crate::ddl::dropping::drops::drop_objects;
use crate::ddl::dropping::object_dependents::check_temporary_functions_unused;
use crate::ddl::fired_events::{end_ddl, has_event_triggers, start_ddl};
use crate::ddl::indexes::index_statements::create_index;
use crate::ddl::locks::lock_table::lock_tables;
use crate::ddl::locks::lock_waits::lock_for_definition;
use crate::ddl::materialized_views::create_materialized_view;
use crate::ddl::pg_statements::run_pg;
use crate::ddl::relations::{create_schema, create_table, create_view};
use crate::ddl::tables::alter_table::alter_table;
use crate::ddl::tables::column_types::learn_level;
use crate::ddl::tables::truncate::truncate_tables;
use crate::ddl::types::user_types::{alter_type, create_type};
use crate::dml::call_statement::{bind_call, call_in, call_procedure};
use crate::dml::constraints::error_values::with_readable_values;
use crate::dml::copy_statement::{copy_options, copy_out_stream, copy_progress, copy_to_statement};
use crate::dml::prepared_change::require_locks;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::explain::statement;
use crate::session::prepared::Job;
use crate::session::show;
use crate::session::transactions::transaction_block::{Block, is_commit_or_rollback, is_transaction_control};
use crate::transaction::state::Transaction;

impl Session {
    /// Runs a statement of any kind. This future and those below it are boxed where they are created, so that code which awaits them is
    /// compiled without everything they call.
    pub(crate) fn dispatch<'a>(&'a mut self, job: Job<'a>) -> BoxFuture<'a, Result<Response, SqlError>> {
        match &job.statement.parsed.command {
            _ if job.statement.is_of_rows => self.in_transaction(job, None),
            Command::Sql(statement) => self.dispatched(statement, job).boxed(),
            Command::Pg(statement) => self.dispatched_pg(statement, job).boxed(),
        }
    }

    /// Runs a statement of a function in the open transaction.
    pub(crate) fn run_nested<'a>(&'a mut self, job: Job<'a>) -> BoxFuture<'a, Result<Response, SqlError>> {
        self.apply_settings();
        if job.statement.is_of_rows { self.in_transaction(job, None) } else { self.run_nested_utility(job).boxed() }
    }

    /// Runs a utility statement inside a function. First takes the locks that earlier statements only recorded to save round trips, because
    /// the statement may take long or have effects that a restart does not undo.
    async fn run_nested_utility(&mut self, job: Job<'_>) -> Result<Response, SqlError> {
        if let Some(action) = job.sql().and_then(session_state_change) {
            self.statement.cell.check_unrestricted(action)?;
        }
        let can_be_undone = matches!(job.sql(), Some(Statement::NOTIFY { .. })) || call_in(&job.statement.parsed).is_some();
        if let Block::Open(transaction) = &self.block
            && !can_be_undone
            && transaction.locks().end_postponing()
        {
            Box::pin(require_locks(&self.statement, transaction.locks())).await?;
        }
        let outer = std::mem::replace(&mut self.source, job.statement.parsed.source.clone());
        let response = self.dispatch(job).await;
        self.source = outer;
        response
    }

    async fn dispatched(&mut self, statement: &Statement, job: Job<'_>) -> Result<Response, SqlError> {
        if matches!(self.block, Block::Failed) && !is_commit_or_rollback(statement) {
            return Err(SqlError::aborted_block());
        }
        self.check_alone(statement)?;
        if let Some(name) = self.dormant_in(statement) {
            self.revive(&name).await?;
        }
        if matches!(statement, Statement::StartTransaction { .. } | Statement::Set(_)) {
            self.learn_promotion().await?;
        }
        if !is_transaction_control(statement) {
            self.begin_shared().await?;
        }
        match statement {
            Statement::StartTransaction { modes, begin, .. } => self.begin(modes, if *begin { "BEGIN" } else { "START TRANSACTION" }).await,
            Statement::Commit { chain, .. } => self.end(true, *chain).await,
            Statement::Rollback { savepoint: None, chain } => self.end(false, *chain).await,
            Statement::Rollback { savepoint: Some(name), .. } => self.rollback_to(name),
            Statement::Savepoint { name } => self.savepoint(name).await,
            Statement::ReleaseSavepoint { name } => self.release(name),
            Statement::Set(set) => Box::pin(self.run_set(set)).await,
            Statement::Reset(ResetStatement { reset }) => Box::pin(self.reset(reset)).await,
            Statement::Discard { object_type } => self.discard(object_type),
            Statement::Prepare { name, data_types, statement } => {
                Box::pin(self.prepare_named(name, data_types, Statement::clone(statement))).await
            }
            Statement::Execute { name: Some(name), parameters, immediate: false, .. } => {
                match self.constant_execute_request(name, parameters)? {
                    Some(executed) => self.dispatch(Job::new(&executed.statement, &executed.values)).await,
                    None => self.in_transaction(job, None).await,
                }
            }
            Statement::Deallocate { name, .. } => self.deallocate(name),
            Statement::Declare { stmts, .. } if !self.is_in_block() && stmts.iter().all(|declare| declare.hold != Some(true)) => {
                Err(SqlError::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, "DECLARE CURSOR can only be used in transaction blocks"))
            }
            Statement::Fetch { name, direction, into: None, .. } => self.fetch(name, direction),
            Statement::Fetch { .. } => Err(SqlError::syntax("syntax error at or near \"INTO\"")),
            Statement::Close { cursor } => self.close_cursor(cursor),
            // Connection pools send UNLISTEN for every connection that is returned to them.
            Statement::UNLISTEN { .. } if matches!(self.block, Block::None) && self.statement.cell.inbox.channels().is_empty() => {
                Ok(Response::Complete("UNLISTEN".into()))
            }
            Statement::Lock(_) if !self.is_in_block() => {
                Err(SqlError::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, "LOCK TABLE can only be used in transaction blocks"))
            }
            Statement::ShowVariable { variable } => {
                if show::tells_of_standby(variable) {
                    Box::pin(self.statement.engine.newest_view()).await?;
                }
                show::variable(self, variable)
            }
            other => {
                let source = changes_policies(other).then(|| self.source.clone());
                let response = self.in_transaction(job, None).await?;
                source.iter().for_each(|source| self.log_privilege_change(source));
                Ok(response)
            }
        }
    }

    /// Writes an audit record of a statement that changed roles, privileges or policies.
    fn log_privilege_change(&self, source: &SourceText) {
        tracing::info!(role = self.statement.options.user, statement = without_secrets(source), "roles or rights changed");
    }

    async fn dispatched_pg(&mut self, statement: &PgStatement, job: Job<'_>) -> Result<Response, SqlError> {
        if let PgStatement::TwoPhase { step, name } = statement {
            return self.two_phase(*step, name).await;
        }
        if matches!(self.block, Block::Failed) {
            return Err(SqlError::aborted_block());
        }
        if let PgStatement::Do(block) = statement {
            self.learn_promotion().await?;
            return self.run_do(block).await;
        }
        if let PgStatement::Routine(RoutineStatement::Call { call }) = statement {
            self.enter_scope().await?;
            let parameters = Arc::new(job.statement.parameters.with_values(job.values, &self.statement.cell.catalog())?);
            if bind_call(&self.statement, call, &parameters)?.0.may_end_transaction() {
                return self.run_call(call.clone(), parameters).await;
            }
        }
        match statement.non_transactional_name() {
            Some(what) => self.check_outside(what)?,
            None => self.begin_shared().await?,
        }
        match statement {
            PgStatement::Move { cursor, direction } => return self.move_cursor(cursor, direction).await,
            PgStatement::Access(AccessStatement::SetIdentity { what, local, role, resets }) => {
                self.set_role(*what, *local, role.as_ref()).await?;
                return Ok(Response::Complete(if *resets { "RESET" } else { "SET" }.into()));
            }
            PgStatement::SetConstraints { .. } if !self.is_in_block() => {
                self.statement.notice(
                    "WARNING",
                    sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                    "SET CONSTRAINTS can only be used in transaction blocks",
                );
                if matches!(self.block, Block::None) {
                    return Ok(Response::Complete("SET CONSTRAINTS".into()));
                }
            }
            _ => {}
        }
        // A server opens its location to the roles that may use it.
        let opens_location =
            matches!(statement, PgStatement::Foreign(ForeignStatement::CreateServer(_) | ForeignStatement::AlterServer { .. }));
        let source = (opens_location || matches!(statement, PgStatement::Access(_))).then(|| self.source.clone());
        let response = self.in_transaction(job, None).await?;
        source.iter().for_each(|source| self.log_privilege_change(source));
        Ok(response)
    }

    pub(super) async fn step(&mut self, job: Job<'_>, transaction: &mut Transaction) -> Result<Response, SqlError> {
        self.statement.is_in_block = !matches!(self.block, Block::None);
        self.statement.cell.pending_notifications.lock().clear();
        *self.statement.cell.pending_messages.lock() = None;
        let began_on = transaction.view().clone();
        let mut done = match job.statement.is_of_rows {
            true => self.run_rows_job(job, transaction).await,
            false => Box::pin(self.run_utility_job(job, transaction)).await,
        };
        if done.is_ok() {
            transaction.notifications.extend(self.statement.cell.pending_notifications.lock().drain(..));
        }
        let messages = self.statement.cell.pending_messages.lock().take();
        if let Some(messages) = messages {
            let emitted = Box::pin(self.emit_messages(messages, done.is_ok(), transaction)).await;
            done = done.and_then(|response| emitted.map(|()| response));
        }
        for warning in std::mem::take(&mut transaction.stream_warnings) {
            self.statement.notice("WARNING", sqlstate::WARNING, warning);
        }
        if done.is_ok() && transaction.has_redefined() {
            done = Box::pin(self.statement.lock_redefined_tables(began_on, transaction)).await.and(done);
        }
        done.map_err(|error| with_readable_values(&self.statement, error, transaction.catalog()))
    }

    async fn run_own(&mut self, statement: &PgStatement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        match statement {
            PgStatement::Copy(copy) if let Some(address) = copy.address() => Box::pin(self.copy_files(copy, address, transaction)).await,
            PgStatement::Copy(copy) if !copy.is_from => Box::pin(self.copy_to(copy, transaction)).await,
            PgStatement::Routine(RoutineStatement::Call { call }) => Box::pin(call_procedure(&mut self.statement, call, transaction)).await,
            PgStatement::CreateSchema(made) => Box::pin(self.create_filled_schema(made, transaction)).await,
            PgStatement::Extension(change) if change.name == PG_CRON => Box::pin(self.change_pg_cron(change, transaction)).await,
            other => Box::pin(run_pg(&mut self.statement, other, transaction)).await,
        }
    }

    async fn run_utility_job(&mut self, job: Job<'_>, transaction: &mut Transaction) -> Result<Response, SqlError> {
        self.statement.cell.permits.replace(&Arc::default());
        let mut started = None;
        if has_event_triggers(transaction.catalog()) {
            started = Box::pin(start_ddl(&mut self.statement, &job.statement.parsed.command, transaction)).await?;
            self.apply_settings();
        }
        let parameters = Arc::new(job.statement.parameters.with_values(job.values, transaction.catalog())?);
        let outer = std::mem::replace(&mut self.statement.parameters, parameters);
        let catalog = transaction.catalog().clone();
        let response = match &job.statement.parsed.command {
            Command::Sql(statement) => self.run_statement(statement, transaction).await,
            Command::Pg(statement) => Box::pin(self.run_own(statement, transaction)).await,
        };
        self.statement.parameters = outer;
        if response.is_ok() && !Arc::ptr_eq(&catalog, transaction.catalog()) {
            check_temporary_functions_unused(transaction.catalog())?;
        }
        if let Some(started) = started
            && response.is_ok()
        {
            Box::pin(end_ddl(&mut self.statement, started, transaction)).await?;
        }
        response
    }

    pub(super) async fn run_statement(&mut self, statement: &Statement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        match statement {
            Statement::Declare { stmts, .. } => Box::pin(self.declare(stmts.clone(), transaction)).await,
            Statement::Explain { .. } | Statement::Execute { .. } => Box::pin(self.run_indirectly(statement.clone(), transaction)).await,
            Statement::CreateTable(create) => {
                let create = Box::pin(self.with_prepared_query(create, transaction)).await?;
                Box::pin(self.run_utility(create, transaction)).await
            }
            _ => Box::pin(self.run_utility(statement.clone(), transaction)).await,
        }
    }

    /// Runs EXPLAIN, EXECUTE or EXPLAIN EXECUTE.
    async fn run_indirectly(&mut self, mut statement: Statement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let inner = match &mut statement {
            Statement::Explain { statement, .. } => statement.as_mut(),
            other => other,
        };
        match inner {
            Statement::Execute { name: Some(name), parameters, .. } => *inner = self.executed(name, parameters, transaction).await?,
            _ => self.statement.fetch_rights(transaction).await?,
        }
        match statement {
            Statement::Explain { .. } => statement::explain(self, statement, transaction).await,
            _ => self.run_inner_statement(&statement, transaction).await,
        }
    }

    async fn run_utility(&mut self, statement: Statement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let privileges = self.statement.authorize(&statement, transaction).await?;
        Box::pin(lock_for_definition(&self.statement, &statement, transaction)).await?;
        self.statement.lock_used_tables(&privileges).await?;
        cancel::check()?;
        if !matches!(statement, Statement::Lock(_) | Statement::LISTEN { .. } | Statement::UNLISTEN { .. } | Statement::NOTIFY { .. }) {
            learn_level(&self.statement.cell).await?;
        }
        match statement {
            Statement::Lock(lock) => Box::pin(lock_tables(&mut self.statement, &lock, transaction)).await,
            Statement::CreateTable(create) => Box::pin(create_table(&mut self.statement, create, transaction)).await,
            Statement::CreateIndex(create) => Box::pin(create_index(&mut self.statement, create, transaction)).await,
            Statement::CreateView(create) if create.materialized => {
                Box::pin(create_materialized_view(&mut self.statement, create, transaction)).await
            }
            Statement::CreateView(create) => create_view(&mut self.statement, create, transaction).await,
            Statement::DropExtension(drop) => Box::pin(self.drop_extensions(&drop, transaction)).await,
            Statement::CreateSchema { schema_name, if_not_exists, .. } => {
                create_schema(&mut self.statement, &schema_name, if_not_exists, transaction)
            }
            Statement::Drop { object_type, if_exists, names, cascade, .. } => {
                Box::pin(drop_objects(&mut self.statement, object_type, &names, if_exists, cascade, transaction)).await
            }
            Statement::CreateType { name, representation } => create_type(&mut self.statement, &name, representation, transaction),
            Statement::AlterType(alter) => Box::pin(alter_type(&mut self.statement, alter, transaction)).await,
            Statement::AlterTable(alter) => Box::pin(alter_table(&mut self.statement, alter, transaction)).await,
            Statement::CreatePolicy(create) => create_policy(&mut self.statement, create, transaction),
            Statement::AlterPolicy(alter) => alter_policy(&mut self.statement, alter, transaction),
            Statement::DropPolicy(drop) => drop_policy(&mut self.statement, &drop, transaction),
            Statement::LISTEN { .. } | Statement::UNLISTEN { .. } => Ok(self.listen(&statement, transaction)),
            Statement::NOTIFY { channel, payload } => self.notify(&channel, payload, transaction),
            Statement::Truncate(truncate) => Box::pin(truncate_tables(&mut self.statement, &truncate, transaction)).await,
            other => {
                let text = other.to_string();
                let words: Vec<&str> = text.split_whitespace().take(2).collect();
                Err(SqlError::unsupported(words.join(" ")))
            }
        }
    }

    async fn copy_to(&mut self, copy: &CopyStatement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let options = copy_options(&self.statement, copy)?;
        let statement = copy_to_statement(&self.statement, &copy.what, transaction)?;
        let progress = copy_progress(&self.statement, &copy.what, transaction)?;
        let response = self.run_inner_statement(&statement, transaction).await?;
        let rows = self.copied_rows(response)?;
        copy_out_stream(rows, options, progress, self.statement.statement_time_context()).map(Response::CopyOut)
    }
}

/// Describes how a statement changes session state, worded for the error that forbids it in a security-restricted operation. Returns `None`
/// for other statements.
fn session_state_change(statement: &Statement) -> Option<&'static str> {
    Some(match statement {
        Statement::Prepare { .. } => "execute PREPARE",
        Statement::Deallocate { .. } => "execute DEALLOCATE",
        Statement::Discard { .. } => "execute DISCARD",
        Statement::LISTEN { .. } => "execute LISTEN",
        Statement::UNLISTEN { .. } => "execute UNLISTEN",
        Statement::Close { .. } => "execute CLOSE",
        Statement::Declare { stmts, .. } if stmts.iter().any(|declare| declare.hold == Some(true)) => "create a cursor WITH HOLD",
        _ => return None,
    })
}
