//! Runs statements in transactions: the block's, or one of their own that is tried again when it loses to another.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::Statement;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::View;
use quire_types::{Catalog, Isolation, TEMPLATE_DATABASE};

use crate::SqlError;
use crate::base::errors::{client_error, is_retryable};
use crate::dml::new_segments::Before;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::prepared::Job;
use crate::session::transaction_block::Block;
use crate::syntax::pg_statement::PgStatement;
use crate::transaction::state::Transaction;

/// Fresh snapshots that a single statement is tried on before its client is told of the conflict. Locks leave few conflicts: deadlocks,
/// and those of definitions, of the higher isolation levels, and of a log below level 7.
const ATTEMPTS_MAX: usize = 100;

impl Session {
    /// Runs a statement in the open block, or in a transaction of its own that is retried while it loses to others.
    pub(super) fn in_transaction(&mut self, job: Job) -> BoxFuture<'_, Result<Response, SqlError>> {
        self.run_in_transaction(job).boxed()
    }

    async fn run_in_transaction(&mut self, job: Job) -> Result<Response, SqlError> {
        if matches!(self.block, Block::Failed) {
            return Err(SqlError::aborted_block());
        }
        self.begin_shared().await?;
        match std::mem::replace(&mut self.block, Block::Failed) {
            Block::Open(mut transaction) => {
                let response = self.run_in_block(&job, &mut transaction).await?;
                self.block = Block::Open(transaction);
                Ok(response)
            }
            block => {
                self.block = block;
                self.run_alone(job).await
            }
        }
    }

    async fn run_in_block(&mut self, job: &Job, transaction: &mut Transaction) -> Result<Response, SqlError> {
        self.write_out(Before::Statement, transaction).await?;
        let outer_may_restart = transaction.may_restart;
        transaction.may_restart = !transaction.is_repeatable() || !transaction.queried;
        if transaction.may_restart {
            let rows = if transaction.is_repeatable() || transaction.read_only { None } else { self.named_rows(job, Some(transaction)) };
            let locked = self.lock_ahead(rows.as_ref(), transaction.locks()).await?;
            if transaction.is_within_statement {
                if let Some(newest) = transaction.locks().newest(transaction.view().lsn) {
                    transaction.refresh(self.statement.of_database(&newest)?)?;
                }
            } else if let Some(view) = locked {
                transaction.refresh(view)?;
            } else if let Some(view) = self.view_at_hand(job, transaction) {
                transaction.borrow(view)?;
            } else {
                transaction.refresh(self.snapshot_at(transaction.as_of).await?)?;
            }
            // As in PostgreSQL, a transaction can lock its tables before it takes its snapshot.
            transaction.queried |= !matches!(job.sql(), Some(Statement::Lock(_)));
        }
        let response = self.attempts(job, transaction).await?;
        transaction.may_restart = outer_may_restart;
        if !transaction.is_within_statement && transaction.reads_to_certify().is_some() {
            Box::pin(transaction.check_reads(&self.statement.engine.client, &self.statement.engine.source)).await?;
        }
        Ok(response)
    }

    fn view_at_hand(&self, job: &Job, transaction: &Transaction) -> Option<Arc<View>> {
        let Job::Ready { prepared, parameters } = job else { return None };
        let ready = prepared.ready.as_ref().filter(|_| transaction.queried && transaction.as_of.is_none())?;
        self.statement.view_at_hand(ready, parameters, transaction)
    }

    async fn run_alone(&mut self, job: Job) -> Result<Response, SqlError> {
        let set = self.statement.in_force();
        let locks_ahead = set.isolation == Isolation::ReadCommitted && !set.read_only && set.as_of.is_none();
        let rows = if locks_ahead { self.named_rows(&job, None) } else { None };
        let advisory = self.advisory_locks.attempt();
        let announced = rows.as_ref().map(|rows| self.statement.engine.hosts.announce(&rows.names));
        if let Some(rows) = rows.as_ref().filter(|_| announced.as_ref().is_some_and(|announced| announced.is_contended))
            && self.may_join(&job)
            && let Some(response) = Box::pin(self.jointly(&job, rows)).await?
        {
            return Ok(response);
        }
        let mut early = match &job {
            Job::Ready { prepared, .. } if set.as_of.is_none() => {
                prepared.ready.as_ref().and_then(|ready| self.statement.early_view(ready))
            }
            Job::Ready { .. } | Job::Statement(..) => None,
        };
        let mut attempt = 1;
        loop {
            self.advisory_locks.undo(advisory);
            let (locks, is_early) = (self.locker.begin(), early.is_some());
            let view = match early.take() {
                Some(view) => view,
                None => match self.lock_ahead(rows.as_ref(), &locks.0).await {
                    Ok(Some(view)) => view,
                    Ok(None) => self.snapshot_at(set.as_of).await?,
                    Err(error) if self.may_retry(&error) && attempt < ATTEMPTS_MAX => {
                        attempt += 1;
                        self.statement.work.retries += 1;
                        continue;
                    }
                    Err(error) => return Err(error),
                },
            };
            let mut transaction = self.new_transaction(view.clone()).with_locks(locks);
            transaction.may_restart = true;
            if is_early {
                transaction.borrow(view)?;
                transaction.locks().leave_keys_to_commit();
            }
            // COPY FROM STDIN commits when its data has come: it cannot be run again from here.
            let streams = matches!(job.pg(), Some(PgStatement::Copy(copy)) if copy.is_in());
            let result = match self.attempts(&job, &mut transaction).await {
                Ok(Response::CopyIn(copy)) => return Ok(Response::CopyIn(Box::new(copy.owning(transaction)))),
                Ok(response) => self.commit(transaction).await.map(|()| response),
                Err(error) => Err(error),
            };
            // Its functions may have left some open.
            self.end_cursors(result.is_ok());
            match result {
                Err(error) if is_early && !matches!(error.code, "08007" | "53100" | "58030" | "55P03" | "40P01") => {
                    tracing::debug!(%error, "statement failed on the latest snapshot, trying again on a fresh one");
                    self.statement.notices.clear();
                }
                Err(error) if self.may_retry(&error) && attempt < ATTEMPTS_MAX && !streams => {
                    tracing::debug!(attempt, %error, "statement lost to another transaction, trying again on a fresh snapshot");
                    self.statement.notices.clear();
                    attempt += 1;
                    self.statement.work.retries += 1;
                }
                result => return result,
            }
        }
    }

    /// Whether a statement that is a transaction of its own may run again after this error. The victim of a deadlock may, because its locks
    /// are released. Advisory locks may outlast the transaction, so a session that holds one would close the same cycle again.
    pub(super) fn may_retry(&self, error: &SqlError) -> bool {
        is_retryable(error) || error.code == "40P01" && !self.advisory_locks.are_held()
    }

    /// Makes segments of the rows of many small statements. A function's session does not: the statement that has called the function
    /// may hold ids of those rows.
    pub(super) async fn write_out(&self, before: Before, transaction: &mut Transaction) -> Result<(), SqlError> {
        if self.statement.depth == 0 && transaction.has_rows_to_write_out(before) {
            Box::pin(transaction.write_out(before, &self.statement.engine.client)).await?;
        }
        Ok(())
    }

    pub(crate) async fn snapshot(&self) -> Result<Arc<View>, SqlError> {
        let view = self.statement.engine.client.snapshot().await.map_err(client_error)?;
        self.statement.of_database(&view)
    }

    /// Puts the statement to be analysed into the scope it will run in (or one like it).
    pub(crate) async fn enter_scope(&mut self) -> Result<(), SqlError> {
        match &mut self.block {
            Block::Open(transaction) if !transaction.is_within_statement && (!transaction.is_repeatable() || !transaction.queried) => {
                let as_of = transaction.as_of;
                let view = self.snapshot_at(as_of).await?;
                let Block::Open(transaction) = &mut self.block else { unreachable!("just matched") };
                transaction.refresh(view)?;
                self.statement.cell.set(transaction.scope());
            }
            Block::Open(transaction) => self.statement.cell.set(transaction.scope()),
            Block::None | Block::Failed => {
                let view = self.snapshot_at(self.statement.in_force().as_of).await?;
                let transaction = self.new_transaction(view);
                self.statement.cell.set(transaction.scope());
            }
        }
        Ok(())
    }

    /// Lets an expression that runs without a statement see the open transaction's definitions, settings and time.
    pub(crate) fn enter_open_transaction(&mut self) {
        self.apply_settings();
        let (Block::Open(transaction), cell) = (&self.block, &self.statement.cell) else { return };
        let catalog: &Catalog = transaction.catalog();
        match cell.with(|scope| std::ptr::eq(&*scope.catalog, catalog)) {
            true => cell.moments.begin_transaction(transaction.began()),
            false => cell.set(transaction.scope()),
        }
    }

    pub(crate) fn new_transaction(&self, view: Arc<View>) -> Transaction {
        let set = self.statement.in_force();
        let mut transaction =
            Transaction::begin(view, set.isolation, set.read_only, self.statement.cell.moments.statement()).with_temp(&self.temp);
        (transaction.uncommitted, transaction.deferrable) = (set.uncommitted, set.deferrable);
        transaction.read_as_of(set.as_of);
        transaction.roles_only = self.statement.cell.database() == TEMPLATE_DATABASE.0;
        transaction
    }
}
