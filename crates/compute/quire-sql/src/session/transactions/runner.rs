//! Runs statements in the open transaction block, or in an autocommit transaction that is retried after a conflict.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::{PastPoint, View};
use quire_error::sqlstate;
use quire_syntax::statements::PgStatement;
use quire_syntax::statements::routines::RoutineStatement;
use quire_types::{Catalog, Isolation, Lsn, TEMPLATE_DATABASE};
use sqlparser::ast::Statement;

use crate::SqlError;
use crate::base::errors::{client_error, is_retryable};
use crate::dml::batches::new_segments::{FlushPoint, flush_to_segments};
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::executable::Executable;
use crate::session::prepared::Job;
use crate::session::transactions::attempts::may_come_from_old_view;
use crate::session::transactions::transaction_block::{Block, ImplicitTransaction};
use crate::transaction::state::Transaction;

/// The maximum number of attempts, each on a new snapshot, before an autocommit statement reports a conflict to its client. Locks leave few
/// conflicts: deadlocks, and those of definitions, of the higher isolation levels, and of a log below feature level 7.
const ATTEMPTS_MAX: usize = 100;

fn creates_routine(job: Job<'_>) -> bool {
    matches!(job.pg(), Some(PgStatement::Routine(RoutineStatement::Create(_))))
}

impl Session {
    /// Runs a statement in the open transaction block, or else in its own transaction, which is retried after a conflict. `expected` is the
    /// bound form that the statement [will probably have](crate::session::forecast), if the caller has one.
    pub(crate) fn in_transaction<'a>(
        &'a mut self,
        job: Job<'a>,
        expected: Option<Arc<Executable>>,
    ) -> BoxFuture<'a, Result<Response, SqlError>> {
        let is_within_statement = matches!(&self.block, Block::Open(transaction) if transaction.is_within_statement);
        match self.block {
            Block::None if self.shared.is_none() => self.run_alone(job, expected).boxed(),
            _ => self.run_in_block(job, expected, is_within_statement).boxed(),
        }
    }

    async fn run_in_block(
        &mut self,
        job: Job<'_>,
        mut expected: Option<Arc<Executable>>,
        is_within_statement: bool,
    ) -> Result<Response, SqlError> {
        if !is_within_statement {
            self.begin_shared().await?;
            expected = self.forecast(job, expected);
        }
        let Block::Open(mut transaction) = std::mem::replace(&mut self.block, Block::Failed) else { return Err(SqlError::aborted_block()) };
        self.write_out(FlushPoint::Statement, &mut transaction).await?;
        let outer_may_restart = transaction.may_restart;
        transaction.may_restart = !transaction.is_repeatable() || !transaction.queried;
        if transaction.may_restart {
            if !is_within_statement {
                self.take_view(job, expected.as_deref(), &mut transaction).await?;
            } else if let Some(newest) = transaction.locks().newest(transaction.view().lsn) {
                transaction.refresh(self.statement.of_database(&newest)?)?;
            }
            // As in PostgreSQL, a transaction can lock its tables before it takes its snapshot.
            transaction.queried |= job.statement.is_of_rows || !matches!(job.sql(), Some(Statement::Lock(_)));
        }
        transaction.note_dropped_claims();
        let response = self.attempts(job, &mut transaction).await?;
        transaction.note_dropped_claims();
        transaction.count_memory(&self.statement.engine.held_rows.tallies);
        transaction.may_restart = outer_may_restart;
        if !is_within_statement && creates_routine(job) && self.shared == Some(ImplicitTransaction::QueryString) {
            self.routine_snapshot = Some(transaction.view().clone());
        }
        if !is_within_statement && transaction.reads_to_certify().is_some() {
            Box::pin(transaction.check_reads(&self.statement.engine.client)).await?;
        }
        self.block = Block::Open(transaction);
        Ok(response)
    }

    /// Sets a transaction block's read view for its next statement, with at most one request to the leader.
    async fn take_view(&mut self, job: Job<'_>, expected: Option<&Executable>, transaction: &mut Transaction) -> Result<(), SqlError> {
        // The client sent both statements before that snapshot was taken, and creating a routine waits for nobody.
        let is_recent = self.routine_snapshot.take().is_some_and(|view| Arc::ptr_eq(&view, transaction.view()));
        if is_recent && transaction.queried && creates_routine(job) {
            // The statement may be on a thread that serves other connections.
            tokio::task::yield_now().await;
            return Ok(());
        }
        if let Some(expected) = expected.filter(|_| !transaction.is_repeatable() && !transaction.read_only) {
            let (rows, locks) = (expected.named_rows(&self.statement, job.values), transaction.locks());
            if let Some(view) = self.lock_ahead(rows.as_ref().filter(|_| expected.locks_ahead()), locks).await? {
                return transaction.refresh(view);
            }
            if transaction.queried && rows.is_some_and(|rows| expected.reads_only_held(&rows, transaction)) {
                let newest = locks.newest(transaction.view().lsn).map(|newest| self.statement.of_database(&newest)).transpose()?;
                return transaction.borrow(newest.unwrap_or_else(|| transaction.view().clone()));
            }
            let is_first = !transaction.queried && self.parse_snapshot.is_none() && locks.newest(Lsn(0)).is_none();
            if (transaction.queried || is_first)
                && expected.inserts_values()
                && let Some(view) = self.view_for_inserts()
            {
                transaction.borrow(view)?;
                transaction.lacks_snapshot = is_first;
                return Ok(());
            }
        }
        let view = self.statement_snapshot(transaction.as_of).await?;
        transaction.refresh(view)
    }

    /// Returns the cached read view on which an INSERT of values may run. That of a standby does not do: it may have been promoted since.
    fn view_for_inserts(&self) -> Option<Arc<View>> {
        self.statement.latest_view().filter(|view| view.standby_at.is_none())
    }

    /// Returns a snapshot that was taken after the client sent the current statement, reusing that of the Parse message if possible.
    async fn statement_snapshot(&mut self, point: Option<PastPoint>) -> Result<Arc<View>, SqlError> {
        match self.parse_snapshot.take() {
            Some(view) => Ok(view),
            None => self.snapshot_at(point).await,
        }
    }

    async fn run_alone(&mut self, job: Job<'_>, expected: Option<Arc<Executable>>) -> Result<Response, SqlError> {
        let set = self.statement.in_force();
        let change = self.forecast(job, expected).filter(|expected| expected.change().is_some() && !set.read_only && set.as_of.is_none());
        let locks_ahead = change.as_ref().filter(|_| set.isolation == Isolation::ReadCommitted);
        let rows = locks_ahead.and_then(|change| change.named_rows(&self.statement, job.values));
        let advisory = self.advisory_locks.attempt();
        let announced = rows.as_ref().map(|rows| self.statement.engine.hosts.announce(&rows.names));
        if let Some(rows) = rows.as_ref().filter(|_| announced.as_ref().is_some_and(|announced| announced.is_contended))
            && change.as_ref().is_some_and(|change| self.may_join(change))
            && let Some(response) = Box::pin(self.run_jointly(job, rows)).await?
        {
            return Ok(response);
        }
        let inserts_values = change.is_some_and(|change| change.inserts_values()) && set.isolation != Isolation::Serializable;
        let mut early = inserts_values.then(|| self.view_for_inserts()).flatten();
        let mut attempt = 1;
        let file_writes = self.locker.file_writes();
        loop {
            self.advisory_locks.undo(advisory);
            let (locks, is_early) = (self.locker.begin(), early.is_some());
            let view = match early.take() {
                Some(view) => view,
                None => match self.lock_ahead(rows.as_ref(), &locks.0).await {
                    Ok(Some(view)) => view,
                    Ok(None) => self.statement_snapshot(set.as_of).await?,
                    Err(error) if self.may_retry(&error) && attempt < ATTEMPTS_MAX => {
                        attempt += 1;
                        self.statement.work.retries += 1;
                        continue;
                    }
                    Err(error) => return Err(error),
                },
            };
            let mut transaction = self.new_transaction(view.clone()).with_locks(locks);
            (transaction.may_restart, self.parse_snapshot) = (true, None);
            if is_early {
                transaction.borrow(view)?;
                transaction.locks().defer_key_locks();
            }
            // COPY FROM STDIN commits when its data has come: it cannot be run again from here.
            let streams = matches!(job.pg(), Some(PgStatement::Copy(copy)) if copy.is_in());
            let result = match self.attempts(job, &mut transaction).await {
                Ok(Response::CopyIn(copy)) => return Ok(Response::CopyIn(Box::new(copy.owning(transaction)))),
                Ok(response) => self.commit(transaction).await.map(|()| response),
                Err(error) => Err(error),
            };
            // The statement's functions may have left cursors open.
            self.end_cursors(result.is_ok());
            match result {
                result if self.locker.file_writes() != file_writes => return result,
                Err(error) if is_early && may_come_from_old_view(&error) => {
                    tracing::debug!(sqlstate = error.code, "statement failed on the latest snapshot, trying again on a fresh one");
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

    /// Whether an autocommit statement may be retried after this error. A deadlock victim may, because its locks are released. Advisory
    /// locks may outlast the transaction, so a session that holds one would deadlock again.
    pub(crate) fn may_retry(&self, error: &SqlError) -> bool {
        is_retryable(error) || error.code == sqlstate::DEADLOCK_DETECTED && !self.advisory_locks.are_held()
    }

    /// Writes the rows that many small statements have buffered in the transaction to segments. A function's nested session does not,
    /// because the calling statement may hold ids of those rows.
    pub(super) async fn write_out(&self, before: FlushPoint, transaction: &mut Transaction) -> Result<(), SqlError> {
        if self.statement.depth > 0 {
            return Ok(());
        }
        transaction.limit_listed_keys();
        let tables = transaction.tables_above(before.limits());
        if !tables.is_empty() {
            let engine = &self.statement.engine;
            Box::pin(flush_to_segments(transaction, &tables, &engine.client, &engine.held_rows)).await?;
            transaction.count_rows(&engine.held_rows.tallies);
        }
        Ok(())
    }

    pub(crate) async fn snapshot(&self) -> Result<Arc<View>, SqlError> {
        let view = self.statement.engine.client.snapshot().await.map_err(client_error)?;
        self.statement.of_database(&view)
    }

    /// Takes a snapshot if the last one is of a standby, for a statement that takes none but must know of a promotion.
    pub(crate) async fn learn_promotion(&self) -> Result<(), SqlError> {
        let is_standby = self.statement.settings.lock().is_standby();
        if is_standby {
            Box::pin(self.statement.engine.newest_view()).await?;
        }
        Ok(())
    }

    /// Gives the session the catalog and read view that the next statement will run on, or equivalent ones, for analysing that statement.
    /// Takes a snapshot if needed.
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
        transaction.roles_only = self.statement.cell.database() == TEMPLATE_DATABASE.0 && !self.statement.options.is_bookkeeping();
        transaction
    }
}
