//! Dispatches each statement to the code that runs it.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{ResetStatement, Statement};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_binder::{Type, tree};
use quire_kit::cancel;

use crate::SqlError;
use crate::base::result::ParamValue;
use crate::ddl::lock_waits::is_of_rows;
use crate::ddl::policies::changes_policies;
use crate::dml::copy_statement::copied_out;
use crate::dml::modifying_ctes::changes_rows;
use crate::dml::response::Response;
use crate::planner::binding::has_call;
use crate::planner::parameters::Parameters;
use crate::planner::plan_cache::Runnable;
use crate::planner::query;
use crate::session::connection::Session;
use crate::session::prepared::{Job, Prepared};
use crate::session::transaction_block::{Block, is_transaction_control, leaves_failure};
use crate::session::{explain, notifications, show};
use crate::syntax::access::AccessStatement;
use crate::syntax::copy::CopyStatement;
use crate::syntax::parse::Parsed;
use crate::syntax::pg_statement::{Command, PgStatement};
use crate::syntax::routines::RoutineStatement;
use crate::syntax::source_text::SourceText;
use crate::table::permits::Checked;
use crate::transaction::state::Transaction;

impl Session {
    /// Runs a statement. Its future, and those below, are boxed where they are made: what waits for them is compiled without all that they call.
    pub(crate) fn dispatch(&mut self, job: Job) -> BoxFuture<'_, Result<Response, SqlError>> {
        match job {
            Job::Ready { .. } => self.in_transaction(job),
            Job::Statement(parsed, parameters) => async move {
                let job = Job::Statement(parsed.clone(), parameters.clone());
                match &parsed.command {
                    Command::Sql(statement) => self.dispatched(statement, job).await,
                    Command::Pg(statement) => Box::pin(self.dispatched_pg(statement, parameters, job)).await,
                }
            }
            .boxed(),
        }
    }

    async fn dispatched(&mut self, statement: &Statement, job: Job) -> Result<Response, SqlError> {
        if matches!(self.block, Block::Failed) && !leaves_failure(statement) {
            return Err(SqlError::aborted_block());
        }
        self.check_alone(statement)?;
        if let Some(name) = self.dormant_in(statement) {
            self.revive(&name).await?;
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
            Statement::Set(set) => {
                Box::pin(self.check_set(set)).await?;
                self.set(set.clone())
            }
            Statement::Reset(ResetStatement { reset }) => self.reset(reset),
            Statement::Discard { object_type } => self.discard(object_type),
            Statement::Prepare { name, data_types, statement } => {
                Box::pin(self.prepare_named(name, data_types, Statement::clone(statement))).await
            }
            Statement::Execute { name: Some(name), parameters, immediate: false, .. } => {
                match self.executed_with_constants(name, parameters)? {
                    Some(executed) => self.dispatch(executed).await,
                    None => self.in_transaction(job).await,
                }
            }
            Statement::Deallocate { name, .. } => self.deallocate(name),
            Statement::Declare { stmts } if !self.is_in_block() && stmts.iter().all(|declare| declare.hold != Some(true)) => {
                Err(SqlError::new("25P01", "DECLARE CURSOR can only be used in transaction blocks"))
            }
            Statement::Fetch { name, direction, into: None, .. } => self.fetch(name, direction),
            Statement::Fetch { .. } => Err(SqlError::syntax("syntax error at or near \"INTO\"")),
            Statement::Close { cursor } => self.close_cursor(cursor),
            // Pools say it of every connection that they take back.
            Statement::UNLISTEN { .. } if matches!(self.block, Block::None) && self.statement.cell.inbox.channels().is_empty() => {
                Ok(Response::Complete("UNLISTEN".into()))
            }
            Statement::Lock(_) if !self.is_in_block() => Err(SqlError::new("25P01", "LOCK TABLE can only be used in transaction blocks")),
            Statement::ShowVariable { variable } => show::variable(self, variable),
            other => {
                let source = changes_policies(other).then(|| self.source.clone());
                let response = self.in_transaction(job).await?;
                source.iter().for_each(|source| self.note_rights(source));
                Ok(response)
            }
        }
    }

    /// For who looks up later who has allowed what.
    fn note_rights(&self, source: &SourceText) {
        tracing::info!(role = self.statement.options.user, statement = &**source, "roles or rights changed");
    }

    async fn dispatched_pg(&mut self, statement: &PgStatement, parameters: Arc<Parameters>, job: Job) -> Result<Response, SqlError> {
        if let PgStatement::TwoPhase { step, name } = statement {
            return self.two_phase(*step, name).await;
        }
        if matches!(self.block, Block::Failed) {
            return Err(SqlError::aborted_block());
        }
        if let PgStatement::Do(block) = statement {
            return self.run_do(block).await;
        }
        if let PgStatement::Routine(RoutineStatement::Call { call }) = statement {
            self.enter_scope().await?;
            if self.statement.bind_call(call, &parameters)?.0.may_end_transaction() {
                return self.run_call(call.clone(), parameters).await;
            }
        }
        match statement.alone() {
            Some(what) => self.check_outside(what)?,
            None => self.begin_shared().await?,
        }
        match statement {
            PgStatement::Move { cursor, direction } => return self.move_cursor(cursor, direction).await,
            PgStatement::Access(AccessStatement::Become { what, local, role, resets }) => {
                self.become_role(*what, *local, role.as_ref()).await?;
                return Ok(Response::Complete(if *resets { "RESET" } else { "SET" }.into()));
            }
            PgStatement::SetConstraints { .. } if !self.is_in_block() => {
                self.statement.notice("WARNING", "25P01", "SET CONSTRAINTS can only be used in transaction blocks");
                if matches!(self.block, Block::None) {
                    return Ok(Response::Complete("SET CONSTRAINTS".into()));
                }
            }
            _ => {}
        }
        let source = matches!(*statement, PgStatement::Access(_)).then(|| self.source.clone());
        let response = self.in_transaction(job).await?;
        source.iter().for_each(|source| self.note_rights(source));
        Ok(response)
    }

    pub(super) async fn step(&mut self, job: Job, transaction: &mut Transaction) -> Result<Response, SqlError> {
        self.statement.is_in_block = !matches!(self.block, Block::None);
        self.statement.cell.permits.replace(Checked::default());
        let began_on = transaction.view().clone();
        let mut done = self.run_step(job, transaction).await;
        if done.is_ok() && transaction.has_redefined() {
            done = Box::pin(self.statement.lock_redefined_tables(began_on, transaction)).await.and(done);
        }
        done.map_err(|error| self.statement.with_readable_values(error, transaction.catalog()))
    }

    async fn run_step(&mut self, job: Job, transaction: &mut Transaction) -> Result<Response, SqlError> {
        // Each way is boxed by itself: a statement that is ready would be slowed by copies of room for the others.
        match job {
            Job::Statement(parsed, parameters) => Box::pin(self.run_parsed(&parsed, parameters, transaction)).await,
            Job::Ready { prepared, parameters } => {
                self.statement.allow(&prepared.privileges, transaction).await?;
                self.statement.lock_used_tables(&prepared.privileges).await?;
                if let Some(ready) = &prepared.ready
                    && let Some(response) = self.statement.run_ready(ready, &parameters, transaction).await?
                {
                    return Ok(response);
                }
                Box::pin(self.run_unready(&prepared, &parameters, transaction)).await
            }
        }
    }

    async fn run_own(&mut self, statement: &PgStatement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        match statement {
            PgStatement::Copy(copy) if !copy.is_from => Box::pin(self.copy_to(copy, transaction)).await,
            PgStatement::Routine(RoutineStatement::Call { call }) => Box::pin(self.statement.call_procedure(call, transaction)).await,
            PgStatement::CreateSchema(made) => Box::pin(self.create_filled_schema(made, transaction)).await,
            other => Box::pin(self.statement.run_pg(other, transaction)).await,
        }
    }

    /// Falls back from the fast path to binding and planning, with a fresh snapshot.
    async fn run_unready(
        &mut self,
        prepared: &Prepared,
        values: &[ParamValue],
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        if transaction.is_at_hand() {
            transaction.refresh(self.snapshot().await?)?;
            self.statement.cell.set(transaction.scope());
        }
        self.run_parsed(&prepared.statement, Arc::new(prepared.with_values(values.to_vec())), transaction).await
    }

    async fn run_parsed(
        &mut self,
        parsed: &Parsed,
        parameters: Arc<Parameters>,
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        self.statement.cell.saying.lock().clear();
        let outer = std::mem::replace(&mut self.statement.parameters, parameters);
        let response = match &parsed.command {
            Command::Sql(statement) => self.run_statement(statement, transaction).await,
            Command::Pg(statement) => Box::pin(self.run_own(statement, transaction)).await,
        };
        self.statement.parameters = outer;
        response.inspect(|_| transaction.notifications.extend(self.statement.cell.saying.lock().drain(..)))
    }

    pub(super) async fn run_statement(&mut self, statement: &Statement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        match statement {
            _ if is_of_rows(statement) => Box::pin(self.run_rows_statement(statement, transaction)).await,
            Statement::Declare { stmts } => Box::pin(self.declare(stmts.clone(), transaction)).await,
            Statement::Explain { .. } | Statement::Execute { .. } => Box::pin(self.run_indirectly(statement.clone(), transaction)).await,
            _ => Box::pin(self.run_utility(statement.clone(), transaction)).await,
        }
    }

    /// SELECT, INSERT, UPDATE, DELETE and MERGE.
    async fn run_rows_statement(&mut self, statement: &Statement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let (bound, locks_rows) = self.statement.bind_and_admit(statement, transaction).await?;
        cancel::check()?;
        let has_effects = notifications::has_effects(&bound.statement);
        let response = if changes_rows(&bound.statement) {
            Box::pin(self.statement.run_change(bound.statement, transaction)).await?
        } else {
            if self.statement.is_in_block && has_call(&bound.statement, |name| name == "pg_export_snapshot") {
                Box::pin(self.export_snapshot(transaction)).await?;
            }
            self.select(bound.into_query()?, transaction).await?
        };
        match response {
            // A statement that locks rows answers when it has them all.
            Response::Rows(rows) if locks_rows => Box::pin(self.statement.all_locked(rows)).await.map(Response::Rows),
            response if has_effects => Box::pin(Session::with_effects(response)).await,
            response => Ok(response),
        }
    }

    /// EXPLAIN, EXECUTE, or both.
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
            Statement::Explain { .. } => explain::explain(self, statement, transaction).await,
            _ => self.run_rows_statement(&statement, transaction).await,
        }
    }

    async fn run_utility(&mut self, statement: Statement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let privileges = self.statement.authorize(&statement, transaction).await?;
        Box::pin(self.statement.lock_for_definition(&statement, transaction)).await?;
        self.statement.lock_used_tables(&privileges).await?;
        cancel::check()?;
        match statement {
            Statement::Lock(lock) => Box::pin(self.statement.lock_tables(&lock, transaction)).await,
            Statement::DropDomain(dropped) => Box::pin(self.statement.drop_domain(dropped, transaction)).await,
            Statement::CreateTable(create) => Box::pin(self.statement.create_table(create, transaction)).await,
            Statement::CreateIndex(create) => Box::pin(self.statement.create_index(create, transaction)).await,
            Statement::CreateView(create) if create.materialized => {
                Box::pin(self.statement.create_materialized_view(create, transaction)).await
            }
            Statement::CreateView(create) => self.statement.create_view(create, transaction).await,
            Statement::DropExtension(drop) => Box::pin(self.statement.drop_extensions(&drop, transaction)).await,
            Statement::CreateSchema { schema_name, if_not_exists, .. } => {
                self.statement.create_schema(&schema_name, if_not_exists, transaction)
            }
            Statement::Drop { object_type, if_exists, names, cascade, .. } => {
                Box::pin(self.statement.drop_objects(object_type, &names, if_exists, cascade, transaction)).await
            }
            Statement::CreateType { name, representation } => self.statement.create_type(&name, representation, transaction),
            Statement::AlterType(alter) => Box::pin(self.statement.alter_type(alter, transaction)).await,
            Statement::AlterTable(alter) => Box::pin(self.statement.alter_table(alter, transaction)).await,
            Statement::CreatePolicy(create) => self.statement.create_policy(create, transaction),
            Statement::AlterPolicy(alter) => self.statement.alter_policy(alter, transaction),
            Statement::DropPolicy(drop) => self.statement.drop_policy(&drop, transaction),
            Statement::LISTEN { .. } | Statement::UNLISTEN { .. } => Ok(self.listen(&statement, transaction)),
            Statement::NOTIFY { channel, payload } => self.notify(&channel, payload, transaction),
            Statement::Truncate(truncate) => Box::pin(self.statement.truncate_tables(&truncate, transaction)).await,
            other => {
                let text = other.to_string();
                let words: Vec<&str> = text.split_whitespace().take(2).collect();
                Err(SqlError::unsupported(words.join(" ")))
            }
        }
    }

    async fn copy_to(&mut self, copy: &CopyStatement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let options = self.statement.copy_options(copy)?;
        let statement = self.statement.copied(&copy.what, transaction)?;
        let progress = self.statement.copy_progress(&copy.what, transaction)?;
        match Box::pin(self.run_rows_statement(&statement, transaction)).await? {
            Response::Rows(rows) => copied_out(rows, options, progress, self.statement.statement_home()).map(Response::CopyOut),
            _ => Err(SqlError::new("0A000", "COPY query must have a RETURNING clause")),
        }
    }

    async fn select(&mut self, mut query: tree::Query, transaction: &mut Transaction) -> Result<Response, SqlError> {
        if let Some(rows) = self.statement.parameters.locked_rows_max.filter(|_| !query.locks.is_empty()) {
            query.limit.get_or_insert_with(|| tree::Expr::integer(i64::try_from(rows).unwrap_or(i64::MAX), Type::INT8));
        }
        if let Some(response) = self.statement.select_row(&query).await? {
            return Ok(response);
        }

        let Runnable { query, physical, origin } = Box::pin(self.statement.planned(query)).await?;
        let physical = Box::pin(self.statement.distributed(&query, &physical, origin)).await?.unwrap_or(physical);
        let served = self.statement.serve_calls(&query);
        let mut stream = query::run(&self.statement.context, &query, physical.clone())?;
        if let Some(served) = served {
            stream = self.statement.with_functions(served, stream, transaction).await?;
        }
        self.statement.work.plan = Some(physical);
        Ok(Response::Rows(self.statement.rows(query.columns, stream, "SELECT", true)))
    }
}
