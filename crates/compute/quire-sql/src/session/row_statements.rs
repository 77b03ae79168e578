//! Runs SELECT, INSERT, UPDATE, DELETE and MERGE in the scope of their snapshot.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_binder::Findings;
use quire_client::IfLocked;
use quire_kit::cancel;
use quire_syntax::parse;
use sqlparser::ast::Statement;

use crate::SqlError;
use crate::base::result::ValueResult;
use crate::base::row_value::RowValue;
use crate::dml::response::Response;
use crate::lower::environment::SessionEnvironment;
use crate::planner::parameters::Parameters;
use crate::program::prepared_query::QueryRows;
use crate::session::connection::Session;
use crate::session::executable::{Body, Executable};
use crate::session::prepared::{Job, ReusableStatement};
use crate::transaction::locks::table_locks::Stage;
use crate::transaction::state::Transaction;

impl Session {
    pub(super) async fn run_rows_job(&mut self, job: Job<'_>, transaction: &mut Transaction) -> Result<Response, SqlError> {
        self.statement.fetch_rights(transaction).await?;
        let executable = match job.statement.executable(&self.statement) {
            Some(executable) => executable,
            None => Box::pin(self.prepare_to_run(job.statement, transaction)).await?,
        };
        let executable = executable.for_values(&self.statement, job.values);
        self.run_executable(&executable, job.values, job.rows_max, transaction).await
    }

    /// Runs the query or the DML statement within a utility statement, with the parameters of that utility statement.
    pub(super) fn run_inner_statement<'a>(
        &'a mut self,
        statement: &'a Statement,
        transaction: &'a mut Transaction,
    ) -> BoxFuture<'a, Result<Response, SqlError>> {
        async move {
            let (bound, _) = self.statement.bind_and_admit(statement, transaction).await?;
            let executable =
                Executable::new(&self.statement, bound, &Parameters::default(), &SessionEnvironment::new(&self.statement.cell))?;
            let executable = Arc::new(executable).for_values(&self.statement, &[]);
            self.run_executable(&executable, &[], None, transaction).await
        }
        .boxed()
    }

    async fn prepare_to_run(&self, statement: &ReusableStatement, transaction: &mut Transaction) -> Result<Arc<Executable>, SqlError> {
        // Only the speculatively prepared executable can run without a snapshot.
        if transaction.is_at_hand() && !transaction.is_within_statement {
            transaction.refresh(self.snapshot().await?)?;
            self.statement.cell.set(transaction.scope());
        }
        let as_sent = if statement.is_template { parse::split(&self.source)?.pop().map(ReusableStatement::of) } else { None };
        let (statement, mut reached) = (as_sent.as_ref().unwrap_or(statement), Findings::default());
        let sql = statement.parsed.command.sql().ok_or_else(|| SqlError::internal("a utility statement has no executable"))?;
        match Executable::bind(&self.statement, sql, &statement.parameters, &mut reached) {
            Ok(executable) => Ok(statement.keep(executable)),
            Err(error) => self.statement.wait_for_definitions(&reached).await.and(Err(error)),
        }
    }

    async fn run_executable(
        &mut self,
        executable: &Executable,
        values: &[RowValue],
        rows_max: Option<usize>,
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        self.statement.grant_permits(&executable.authorization, transaction);
        let locks_rows = self.statement.begin_locking(&executable.findings, &executable.paths, transaction).await?;
        if !executable.table_locks.is_empty() {
            self.statement.cell.get().lock_tables(&executable.table_locks, IfLocked::Wait, Stage::Beginning).await?;
        }
        cancel::check()?;
        if executable.exports_snapshot && self.statement.is_in_block {
            Box::pin(self.export_snapshot(transaction)).await?;
        }
        let resolved = (!executable.named_parameters.is_empty()).then(|| executable.resolve_names(&self.statement, values)).transpose()?;
        let (cx, values) = (&mut self.statement, resolved.as_deref().unwrap_or(values));
        let mut rows = match &executable.body {
            Body::Query { query, columns, .. } => match query.run(cx, transaction, values, rows_max).await? {
                QueryRows::Values(rows) => return Ok(Response::Values(ValueResult { columns: columns.clone(), rows, tag: "SELECT" })),
                QueryRows::Stream(stream) => cx.rows(columns.clone(), stream, "SELECT", true),
            },
            Body::Change(change) => match change.run(cx, transaction, values).await? {
                Response::Rows(rows) => rows,
                complete => return Ok(complete),
            },
            Body::Routed(_) => return Err(SqlError::internal("a statement runs without its partition")),
        };
        // A statement that locks rows, or has side effects while it produces them, responds only when it has all rows.
        if locks_rows || executable.has_effects {
            rows = Box::pin(cx.collect_locked_rows(rows)).await?;
        }
        Ok(Response::Rows(rows))
    }
}
