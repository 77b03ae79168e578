//! Which statements run in [joint transactions](crate::transaction::joint), and what each does there.

use std::ops::ControlFlow;
use std::time::Duration;

use datafusion::sql::sqlparser::ast::{Expr, Statement};
use futures::FutureExt;
use quire_kit::clock;
use quire_types::{Isolation, Outcome};
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::base::errors::{client_error, is_retryable};
use crate::dml::prepared_point::says_now;
use crate::dml::response::Response;
use crate::dml::triggers::has_triggers;
use crate::session::connection::Session;
use crate::session::prepared::Job;
use crate::transaction::joint::{Guest, Host, Part, Verdict};
use crate::transaction::open_sessions::Wait;
use crate::transaction::row_queue::{ChangedRows, WAIT_MAX};
use crate::transaction::state::Transaction;

/// For all guests together: a cancel cannot take back what has run.
const GUESTS_TIME_MAX: Duration = Duration::from_millis(100);

impl Session {
    /// Whether a statement outside a block has to wait for its rows, and is likely to do nothing but change them.
    pub(super) fn may_join(&self, job: &Job, changed: &ChangedRows) -> bool {
        if !self.statement.engine.turns.is_taken(changed) {
            return false;
        }
        let set = self.statement.in_force();
        let is_usual = set.isolation == Isolation::ReadCommitted && !set.read_only && set.as_of.is_none();
        let is_patient = set.lock_timeout.is_none_or(|limit| limit >= WAIT_MAX);
        let has_its_own = self.temp.schema.is_some() || self.advisory_locks.are_held();
        let is_plain_table = self.statement.latest_view().is_some_and(|view| {
            view.catalog.tables.get(&changed.table).is_some_and(|table| table.stands_alone() && !has_triggers(table, &view.catalog))
        });
        let is_plain_job = match job {
            Job::Statement(statement) => computes_little(statement),
            Job::Ready { .. } => true,
            Job::Pg(_) => false,
        };
        is_usual && is_patient && !has_its_own && is_plain_table && is_plain_job
    }

    /// Runs it together with others. `None` when nothing has come of that: it is to run alone.
    pub(super) async fn jointly(&mut self, job: &Job, changed: &ChangedRows) -> Result<Option<Response>, SqlError> {
        let done = match self.statement.engine.hosts.join(changed.rows()) {
            Part::Host(host) => self.as_host(host, job, changed).await,
            Part::Guest(guest) => self.as_guest(guest, job).await,
        };
        self.end_cursors(matches!(done, Ok(Some(_))));
        if matches!(done, Ok(None)) {
            self.statement.notices.clear();
        }
        done
    }

    async fn as_host(&mut self, mut host: Host, job: &Job, changed: &ChangedRows) -> Result<Option<Response>, SqlError> {
        let _turns = self.turns(Some(changed), |_| false).await?;
        host.close();
        let mut transaction = self.new_transaction(self.snapshot().await?);
        self.statement.cell.set(transaction.scope());
        let response = match self.step(job.clone(), &mut transaction).await {
            Err(error) if is_retryable(&error) => return Ok(None),
            done => done?,
        };
        if !self.can_be_joined(&transaction) {
            drop(host);
            return match self.commit(transaction).await {
                Err(error) if is_retryable(&error) => Ok(None),
                committed => committed.map(|()| Some(response)),
            };
        }
        let (transaction, guests) = host.pass_round(transaction, clock::sleep(GUESTS_TIME_MAX)).await;
        let client = self.statement.engine.client.clone();
        let verdict = match transaction.has_changes() {
            true => transaction.into_commit().map(|commit| async move { client.commit(commit).await }.boxed())?,
            false => std::future::ready(Ok(Outcome::Committed(transaction.view().lsn))).boxed(),
        };
        let (verdict, _committing) = (verdict.shared(), self.cancel.committing());
        for guest in guests {
            // Its client may have left.
            let _gone = guest.send(verdict.clone());
        }
        if_committed(verdict, response).await
    }

    async fn as_guest(&mut self, guest: Guest, job: &Job) -> Result<Option<Response>, SqlError> {
        metrics::counter!("quire_sql_turns_waited_total").increment(1);
        let waiting = self.listed.shared().waits_for(Wait::Row);
        let Some(mut offer) = guest.offer().await else { return Ok(None) };
        drop(waiting);
        offer.transaction.begin_at(self.statement.cell.moments.statement());
        self.statement.cell.set(offer.transaction.scope());
        let response = match self.step(job.clone(), &mut offer.transaction).await {
            Ok(response) if self.can_be_joined(&offer.transaction) => response,
            Ok(_) => return Ok(None),
            Err(error) if error.code == "57014" => return Err(error),
            Err(error) => {
                tracing::debug!(%error, "statement failed on rows that are not committed, trying again alone");
                return Ok(None);
            }
        };
        let _committing = self.cancel.committing();
        let Some(verdict) = offer.give_back().await else { return Ok(None) };
        let done = if_committed(verdict, response).await?;
        metrics::counter!("quire_sql_joint_statements_total").increment(done.is_some().into());
        Ok(done)
    }

    /// After the statement has run: a default, a check or a policy may call anything.
    fn can_be_joined(&self, transaction: &Transaction) -> bool {
        transaction.changes_few_rows_only() && !self.advisory_locks.are_held()
    }
}

/// Why the log has refused them all, each learns by itself: it may be for another's rights.
async fn if_committed(verdict: Verdict, response: Response) -> Result<Option<Response>, SqlError> {
    Ok(verdict.await.map_err(client_error)?.committed().map(|_| response))
}

/// No subquery, and no call that could take long or do anything.
fn computes_little(statement: &Statement) -> bool {
    const CHOICES: [&str; 4] = ["coalesce", "nullif", "greatest", "least"];
    let is_little = |expr: &Expr| match expr {
        Expr::Function(call) => says_now(&expr.to_string()) || CHOICES.iter().any(|name| call.name.to_string().eq_ignore_ascii_case(name)),
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => false,
        _ => true,
    };
    visit_expressions(statement, |expr| if is_little(expr) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }).is_continue()
}
