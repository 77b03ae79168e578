//! Decides which statements run in [joint transactions](crate::transaction::joint), and runs them there as host or guest.

use std::sync::LazyLock;
use std::time::Duration;

use futures::FutureExt;
use quire_client::IfLocked;
use quire_error::sqlstate;
use quire_kit::clock;
use quire_node::cancel::CommitInProgress;
use quire_node::open_sessions::Wait;
use quire_operators::phases::{self, Phase};
use quire_types::Outcome;

use crate::SqlError;
use crate::base::errors::{is_retryable, outcome_error};
use crate::dml::prepared_change::PreparedChange;
use crate::dml::response::Response;
use crate::dml::rows::named_rows::NamedRows;
use crate::session::connection::Session;
use crate::session::executable::Executable;
use crate::session::prepared::Job;
use crate::session::transactions::attempts::wanted_ahead;
use crate::session::transactions::commit::send;
use crate::transaction::joint::{Host, Part, SharedOutcome, WAIT_MAX, WaitingStatement};
use crate::transaction::state::Transaction;

/// The total time for which a shared autocommit transaction runs other sessions' statements before it commits without the rest. It is short
/// because a cancel cannot undo what has already run.
const GUESTS_TIME_MAX: Duration = Duration::from_millis(100);

static TURNS_WAITED: LazyLock<metrics::Counter> = LazyLock::new(|| metrics::counter!("quire_sql_turns_waited_total"));
static JOINT_STATEMENTS: LazyLock<metrics::Counter> = LazyLock::new(|| metrics::counter!("quire_sql_joint_statements_total"));

impl Session {
    /// Whether an autocommit statement that addresses rows by key may share one transaction with other sessions' statements, because it
    /// will likely do nothing but change those rows.
    pub(super) fn may_join(&self, expected: &Executable) -> bool {
        let is_patient = self.statement.in_force().lock_timeout.is_none_or(|limit| limit >= WAIT_MAX);
        // The transaction of another session lacks this session's temporary tables.
        is_patient
            && !self.advisory_locks.guard_commits()
            && self.temp.schema.is_none()
            && expected.change().is_some_and(PreparedChange::may_join)
    }

    /// Runs an autocommit statement in one transaction with other sessions' statements that change the same rows. Returns `None` if the
    /// statement had no effect and must run alone.
    pub(super) async fn run_jointly(&mut self, job: Job<'_>, rows: &NamedRows) -> Result<Option<Response>, SqlError> {
        let done = match self.statement.engine.hosts.join(&rows.names) {
            Part::Host(host) => self.as_host(host, job, rows).await,
            Part::Guest(guest) => self.as_guest(guest, job).await,
        };
        self.end_cursors(matches!(done, Ok(Some(_))));
        if matches!(done, Ok(None)) {
            self.statement.notices.clear();
        }
        done
    }

    async fn as_host(&mut self, mut host: Host, job: Job<'_>, rows: &NamedRows) -> Result<Option<Response>, SqlError> {
        let locks = self.locker.begin();
        match locks.0.take_before_snapshot(&wanted_ahead(rows, &locks.0), IfLocked::WaitAhead).await {
            Err(error) if self.may_retry(&error) => return Ok(None),
            taken => drop(taken?),
        }
        host.close();
        let mut transaction = self.new_transaction(self.snapshot().await?).with_locks(locks);
        self.statement.cell.set(transaction.scope());
        let response = match self.step(job, &mut transaction).await {
            Err(error) if self.may_retry(&error) => return Ok(None),
            done => done?,
        };
        if !self.can_be_joined(&transaction) {
            drop(host);
            return match self.commit(transaction).await {
                Err(error) if is_retryable(&error) => Ok(None),
                committed => committed.map(|()| Some(response)),
            };
        }
        let (transaction, guests) = host.run_guests(transaction, clock::sleep(GUESTS_TIME_MAX)).await;
        let (client, node, began) = (self.statement.engine.client.clone(), self.statement.engine.open_sessions.clone(), clock::now());
        let listed = self.listed.shared();
        let verdict = match transaction.has_changes() {
            true => async move {
                let sent = send(&client, &transaction, &node.meter, &listed).await;
                sent.inspect(|_| node.statements.note_commit(clock::since(began)))
            }
            .boxed(),
            false => std::future::ready(Ok(Outcome::Committed(transaction.view().lsn))).boxed(),
        };
        let (verdict, committing) = (verdict.shared(), self.cancel.committing());
        for guest in guests {
            // The guest's client may have disconnected.
            let _gone = guest.send(verdict.clone());
        }
        if_committed(verdict, committing, response).await
    }

    async fn as_guest(&mut self, guest: WaitingStatement, job: Job<'_>) -> Result<Option<Response>, SqlError> {
        TURNS_WAITED.increment(1);
        let incarnation = self.locker.incarnation();
        let waiting = self.listed.shared().waits_for(Wait::Row);
        let Some(mut offer) = guest.offer().await else { return Ok(None) };
        drop(waiting);
        if offer.transaction.locks().incarnation() != incarnation {
            return Ok(None);
        }
        offer.transaction.begin_at(self.statement.cell.moments.statement());
        self.statement.cell.set(offer.transaction.scope());
        let response = match self.step(job, &mut offer.transaction).await {
            Ok(response) if self.can_be_joined(&offer.transaction) => response,
            Ok(_) => return Ok(None),
            Err(error) if error.code == sqlstate::QUERY_CANCELED => return Err(error),
            Err(error) => {
                tracing::debug!(sqlstate = error.code, "statement failed on rows that are not committed, trying again alone");
                return Ok(None);
            }
        };
        let committing = self.cancel.committing();
        let Some(verdict) = offer.give_back().await else { return Ok(None) };
        let done = if_committed(verdict, committing, response).await?;
        JOINT_STATEMENTS.increment(done.is_some().into());
        Ok(done)
    }

    /// Whether other sessions' autocommit statements can still run in this transaction and share its commit. This is checked after a
    /// statement, since a default, a check or a policy may have called any function.
    fn can_be_joined(&self, transaction: &Transaction) -> bool {
        let has_xid = transaction.locks().own_xid().is_some_and(|own| own.get().is_some());
        transaction.changes_few_rows_only() && !self.advisory_locks.are_held() && !has_xid
    }
}

/// Returns the response if the transaction that several sessions' autocommit statements share has committed. Otherwise returns `None`, and
/// each statement finds its own error by running alone, because the rejection may concern another session's privileges.
async fn if_committed(verdict: SharedOutcome, committing: CommitInProgress, response: Response) -> Result<Option<Response>, SqlError> {
    let _phase = phases::enter(Phase::Commit);
    match verdict.await? {
        Outcome::Expelled => Err(outcome_error(&Outcome::Expelled, |_| None)),
        Outcome::Committed(_) => {
            committing.complete_statement();
            Ok(Some(response))
        }
        _ => Ok(None),
    }
}
