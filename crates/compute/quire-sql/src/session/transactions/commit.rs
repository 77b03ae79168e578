//! Commits a session's transaction: runs the deferred checks, sends the commit to the log, and retries after rechecking keys.

use quire_client::{ClientError, StorageClient};
use quire_error::sqlstate::class::INTEGRITY_CONSTRAINT_VIOLATION;
use quire_kit::clock;
use quire_node::open_sessions::{OpenSession, Wait};
use quire_node::usage::{Meter, Usage};
use quire_operators::phases::{self, Phase};
use quire_types::Outcome;

use crate::SqlError;
use crate::base::errors::{client_error, outcome_error};
use crate::dml::batches::new_segments::FlushPoint;
use crate::dml::constraints::deferred_constraints::check_deferred;
use crate::dml::constraints::error_values::with_readable_values;
use crate::dml::constraints::rechecks::recheck_keys;
use crate::session::connection::Session;
use crate::transaction::state::Transaction;

/// The maximum number of times that a commit rechecks its keys after a conflict. A large load blocks other commits while it rechecks, so
/// only commits already in flight can overtake it.
const RECHECKS_MAX: usize = 8;

impl Session {
    pub(crate) async fn commit(&mut self, mut transaction: Transaction) -> Result<(), SqlError> {
        transaction.note_dropped_claims();
        if transaction.deferred.is_waiting() {
            let checked = Box::pin(self.check_deferred(&mut transaction)).await;
            checked.map_err(|error| with_readable_values(&self.statement, error, transaction.catalog()))?;
        }
        let said = std::mem::take(&mut transaction.said);
        let listens = if said.is_empty() { None } else { Some(Box::pin(self.begin_listening(said)).await?) };
        let committed = match transaction.has_changes() {
            true => Box::pin(self.commit_changes(transaction)).await,
            false => {
                transaction.locks().own_xid().inspect(|own| own.note_commit(false));
                self.keep_temporary(transaction.temp());
                Ok(())
            }
        };
        self.end_listening(listens, committed.is_ok());
        committed
    }

    /// Fires the deferred triggers and checks the deferred constraints. At READ COMMITTED this runs like a statement: on a new snapshot,
    /// and with a restart if a lock requires one.
    pub(super) async fn check_deferred(&mut self, transaction: &mut Transaction) -> Result<(), SqlError> {
        if transaction.is_repeatable() {
            return check_deferred(&mut self.statement, None, transaction).await;
        }
        let (locks, notices) = (transaction.locks().clone(), self.statement.notices.len());
        loop {
            transaction.refresh(self.snapshot().await?)?;
            self.statement.cell.set(transaction.scope());
            locks.begin_attempt(true);
            let before = transaction.clone();
            match check_deferred(&mut self.statement, None, transaction).await {
                Err(error) if locks.is_restart(&error) => *transaction = before,
                checked => return checked,
            }
            self.statement.notices.truncate(notices);
        }
    }

    async fn commit_changes(&mut self, mut transaction: Transaction) -> Result<(), SqlError> {
        let _phase = phases::enter(Phase::Commit);
        self.write_out(FlushPoint::Commit, &mut transaction).await?;
        let temp = transaction.temp();
        if self.advisory_locks.are_held() {
            // The advisory locks that protected the statement must still be held at the commit.
            Box::pin(self.advisory_locks.confirm()).await?;
        }
        if self.advisory_locks.guard_commits()
            && let Some(locks) = transaction.locks().owner()
        {
            Box::pin(self.advisory_locks.name_in_commit(locks)).await;
        }
        transaction.settle_sequences(&self.statement.cell.own_sequences().lock());
        let told = transaction.distinct_notifications();
        let mut rechecks = 0;
        loop {
            if let Some(ids) = &mut self.closing_ids
                && ids.is_due
                && self.procedural.depth == 0
                && transaction.locks().may_change_id()
            {
                transaction.id = ids.take();
            }
            let (client, commit, listed) = (&self.statement.engine.client, transaction.to_commit()?, &self.listed);
            let usage = Usage { bytes_written: commit.written_bytes(), ..Usage::default() };
            let began = clock::now();
            let turn = client.admit(&commit, move || listed.shared().waits_for(Wait::StorageAdmission)).await;
            let committing = self.cancel.committing();
            let undecided = self.advisory_locks.guard_undecided();
            let outcome = client.commit_holding(commit, transaction.locks().owner()).await;
            if !matches!(outcome, Err(ClientError::Unknown(_))) {
                undecided.settle();
            }
            let outcome = outcome.map_err(client_error)?;
            drop(turn);
            self.statement.engine.open_sessions.statements.note_commit(clock::since(began));
            if let Outcome::Committed(lsn) = outcome {
                self.statement.engine.open_sessions.meter.count(&self.listed, self.statement.cell.database(), usage);
                transaction.locks().own_xid().inspect(|own| own.note_commit(true));
                self.keep_temporary(temp);
                if !told.is_empty() {
                    Box::pin(self.await_own_notifications(&told, lsn)).await;
                }
                // A procedure goes on after its commit, and a background session has no client to answer.
                if self.procedural.depth == 0 && !self.listed.is_background {
                    committing.complete_statement();
                }
                return Ok(());
            }
            drop(committing);
            if matches!(outcome, Outcome::LacksLocks | Outcome::Expelled) && self.advisory_locks.are_held() {
                Box::pin(self.advisory_locks.confirm()).await?;
            }
            let conflict = outcome_error(&outcome, |id| transaction.catalog().tables.get(&id).cloned());
            let is_of_keys = matches!(outcome, Outcome::KeyConflict { .. } | Outcome::SnapshotTooOld);
            if !is_of_keys || rechecks == RECHECKS_MAX || !transaction.can_recheck() {
                return Err(conflict);
            }
            rechecks += 1;
            match Box::pin(recheck_keys(&mut self.statement, &mut transaction)).await {
                Ok(()) => {}
                // The transaction would have acted differently had it seen the other transaction's key.
                Err(error) if error.code.starts_with(INTEGRITY_CONSTRAINT_VIOLATION) && transaction.depends_on_absent_keys() => {
                    return Err(conflict);
                }
                Err(error) => return Err(with_readable_values(&self.statement, error, transaction.catalog())),
            }
        }
    }
}

/// Sends a small transaction's commit to the log, and returns the outcome. The written bytes count for the session `host`.
pub(crate) async fn send(
    client: &StorageClient,
    transaction: &Transaction,
    meter: &Meter,
    host: &OpenSession,
) -> Result<Outcome, SqlError> {
    let commit = transaction.to_commit()?;
    let usage = Usage { bytes_written: commit.written_bytes(), ..Usage::default() };
    let outcome = client.commit_holding(commit, transaction.locks().owner()).await.map_err(client_error)?;
    if outcome.committed().is_some() {
        meter.count(host, transaction.catalog().database, usage);
    }
    Ok(outcome)
}
