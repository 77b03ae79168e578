//! Runs statements in transactions: the block's, or one of their own that is tried again when it loses to another.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::View;
use quire_types::{Isolation, TEMPLATE_DATABASE};

use crate::SqlError;
use crate::base::errors::{client_error, is_retryable, outcome_error};
use crate::dml::new_segments::Before;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::prepared::Job;
use crate::session::transaction_block::Block;
use crate::syntax::pg_statement::PgStatement;
use crate::transaction::open_sessions::Wait;
use crate::transaction::row_queue::{ChangedRows, RowKey, Turn};
use crate::transaction::state::Transaction;

/// Fresh snapshots that a single statement is tried on before its client is told of the conflict. From the second on it has its turn with the table:
/// only other nodes and transactions in blocks can still come first.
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
        if let Block::Open(_) = &self.block {
            let Block::Open(mut transaction) = std::mem::replace(&mut self.block, Block::Failed) else { unreachable!("just matched") };
            self.write_out(Before::Statement, &mut transaction).await?;
            if transaction.isolation == Isolation::ReadCommitted || !transaction.queried {
                let turns = self.turns(self.to_change(&job).as_ref(), |row| transaction.has_turn(row)).await?;
                turns.into_iter().for_each(|turn| transaction.keep_turn(turn));
                let at_hand = match &job {
                    Job::Ready { prepared, parameters } if transaction.queried && transaction.as_of.is_none() => {
                        prepared.ready.as_ref().and_then(|ready| self.statement.view_at_hand(ready, parameters, &transaction))
                    }
                    _ => None,
                };
                match at_hand {
                    Some(view) => transaction.borrow(view)?,
                    None => transaction.refresh(self.snapshot_at(transaction.as_of).await?)?,
                }
                transaction.queried = true;
            }
            self.statement.cell.set(transaction.scope());
            let response = self.step(job, &mut transaction).await?;
            self.block = Block::Open(transaction);
            return Ok(response);
        }
        let changed = self.to_change(&job);
        if let Some(changed) = changed.as_ref().filter(|changed| self.may_join(&job, changed))
            && let Some(response) = Box::pin(self.jointly(&job, changed)).await?
        {
            return Ok(response);
        }
        let _turns = self.turns(changed.as_ref(), |_| false).await?;
        let mut table_turn = None;
        let as_of = self.statement.in_force().as_of;
        let mut early = match &job {
            Job::Ready { prepared, .. } if as_of.is_none() => prepared.ready.as_ref().and_then(|ready| self.statement.early_view(ready)),
            Job::Ready { .. } | Job::Statement(_) | Job::Pg(_) => None,
        };
        let mut attempt = 1;
        loop {
            let is_early = early.is_some();
            let view = match early.take() {
                Some(view) => view,
                None => self.snapshot_at(as_of).await?,
            };
            let mut transaction = self.new_transaction(view.clone());
            if is_early {
                transaction.borrow(view)?;
            }
            self.statement.cell.set(transaction.scope());
            // COPY FROM STDIN commits when its data has come: it cannot be run again from here.
            let streams = matches!(&job, Job::Pg(statement) if matches!(statement.as_ref(), PgStatement::Copy(copy) if copy.is_in()));
            let result = match self.step(job.clone(), &mut transaction).await {
                Ok(Response::CopyIn(copy)) => return Ok(Response::CopyIn(Box::new(copy.owning(transaction)))),
                Ok(response) => self.commit(transaction).await.map(|()| response),
                Err(error) => Err(error),
            };
            // Its functions may have left some open.
            self.end_cursors(result.is_ok());
            match result {
                Err(error) if is_early && !matches!(error.code, "08007" | "53100" | "58030") => {
                    tracing::debug!(%error, "statement failed on the latest snapshot, trying again on a fresh one");
                    self.statement.notices.clear();
                }
                Err(error) if is_retryable(&error) && attempt < ATTEMPTS_MAX && !streams => {
                    tracing::debug!(attempt, %error, "statement lost to another transaction, trying again on a fresh snapshot");
                    self.statement.notices.clear();
                    if table_turn.is_none()
                        && let Some(table) = self.to_change(&job).map(|changed| changed.table)
                    {
                        table_turn = self.statement.engine.turns.with_table(table, self.statement.in_force().lock_timeout).await?;
                    }
                    attempt += 1;
                    self.statement.work.retries += 1;
                }
                result => return result,
            }
        }
    }

    /// Makes segments of the rows of many small statements. A function's session does not: the statement that has called the function
    /// may hold ids of those rows.
    pub(super) async fn write_out(&self, before: Before, transaction: &mut Transaction) -> Result<(), SqlError> {
        if self.statement.depth == 0 && transaction.has_rows_to_write_out(before) {
            Box::pin(transaction.write_out(before, &self.statement.engine.client)).await?;
        }
        Ok(())
    }

    /// What a job changes, as far as it tells before it runs.
    fn to_change(&self, job: &Job) -> Option<ChangedRows> {
        let changed = match job {
            Job::Ready { prepared, parameters } => prepared.ready.as_ref()?.changed_row(parameters),
            Job::Statement(statement) => self.statement.changed_rows(statement),
            Job::Pg(_) => None,
        };
        // Whoever may not change rows does not hold up those who may.
        changed.filter(|changed| self.statement.may_change(changed.table))
    }

    /// The turns with the rows that it changes, but for those that the transaction has. To be had before its snapshot.
    pub(super) async fn turns(&self, changed: Option<&ChangedRows>, has: impl Fn(RowKey) -> bool) -> Result<Vec<Turn>, SqlError> {
        match changed {
            Some(changed) => {
                let _waiting = self.listed.shared().waits_for(Wait::Row);
                self.statement.engine.turns.with(changed, has, self.statement.in_force().lock_timeout).await
            }
            None => Ok(vec![]),
        }
    }

    pub(crate) async fn snapshot(&self) -> Result<Arc<View>, SqlError> {
        let view = self.statement.engine.client.snapshot().await.map_err(client_error)?;
        self.statement.of_database(&view)
    }

    /// Puts the statement to be analysed into the scope it will run in (or one like it).
    pub(crate) async fn enter_scope(&mut self) -> Result<(), SqlError> {
        match &mut self.block {
            Block::Open(transaction) if transaction.isolation == Isolation::ReadCommitted || !transaction.queried => {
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

    pub(crate) fn new_transaction(&self, view: Arc<View>) -> Transaction {
        let set = self.statement.in_force();
        let mut transaction =
            Transaction::begin(view, set.isolation, set.read_only, self.statement.cell.moments.statement()).with_temp(&self.temp);
        (transaction.uncommitted, transaction.deferrable) = (set.uncommitted, set.deferrable);
        transaction.read_as_of(set.as_of);
        transaction.roles_only = self.statement.cell.database() == TEMPLATE_DATABASE.0;
        transaction
    }

    pub(crate) async fn commit(&mut self, mut transaction: Transaction) -> Result<(), SqlError> {
        if transaction.deferred.is_waiting() {
            let checked = Box::pin(self.statement.check_deferred(None, &mut transaction)).await;
            checked.map_err(|error| self.statement.with_readable_values(error, transaction.catalog()))?;
        }
        let said = std::mem::take(&mut transaction.said);
        let listens = if said.is_empty() { None } else { Some(Box::pin(self.begin_listening(said)).await?) };
        let committed = match transaction.has_changes() {
            true => Box::pin(self.commit_changes(transaction)).await,
            false => {
                self.temp = transaction.temp();
                Ok(())
            }
        };
        self.end_listening(listens, committed.is_ok());
        committed
    }

    async fn commit_changes(&mut self, mut transaction: Transaction) -> Result<(), SqlError> {
        self.write_out(Before::Commit, &mut transaction).await?;
        let temp = transaction.temp();
        if self.advisory_locks.are_held() {
            // What they guarded while the statement ran, they must still guard.
            Box::pin(self.confirm_advisory_locks()).await?;
        }
        let catalog = transaction.catalog().clone();
        let _turns = transaction.turns();
        transaction.settle_sequences(&self.statement.cell.own_sequences().lock());
        let told = transaction.tell();
        let commit = transaction.into_commit()?;
        let _committing = self.cancel.committing();
        let outcome = self.statement.engine.client.commit(commit).await.map_err(client_error)?;
        match outcome.committed() {
            Some(lsn) => {
                self.temp = temp;
                if !told.is_empty() {
                    Box::pin(self.hear_own(&told, lsn)).await;
                }
                Ok(())
            }
            None => Err(outcome_error(&outcome, |id| catalog.tables.get(&id).cloned())),
        }
    }
}
