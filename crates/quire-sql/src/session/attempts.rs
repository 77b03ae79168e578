//! One statement in its transaction: the rows that it locks before it runs, and its restarts.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{Insert, Statement};
use quire_binder::tree;
use quire_client::{IfLocked, View, WantedLock};
use quire_types::{LockMode, LockName, Lsn};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::dml::named_rows::NamedRows;
use crate::dml::response::Response;
use crate::dml::triggers::has_triggers;
use crate::session::connection::Session;
use crate::session::prepared::Job;
use crate::transaction::locks::Locks;
use crate::transaction::state::Transaction;

/// A statement that changes many rows has them all after a restart or two, unless new rows keep coming that are changed at once. After so
/// many restarts it keeps the table's other writers out until it has ended.
const LARGE_RESTARTS_MAX: usize = 4;

impl Session {
    /// The rows that a statement at READ COMMITTED names by their keys, if nothing else decides whether it changes them.
    pub(super) fn named_rows(&self, job: &Job, transaction: Option<&Transaction>) -> Option<NamedRows> {
        let rows = match job {
            Job::Ready { prepared, parameters } => prepared.ready.as_ref()?.named_rows(parameters),
            Job::Statement(..) => NamedRows::of(&self.previewed_change(job)?),
        }?;
        let view = self.statement.engine.client.latest_view()?;
        let table = view.catalog.tables.get(&rows.table)?;
        // The name may mean a table that only this session knows.
        let may_be_hidden = match transaction {
            Some(transaction) => transaction.defines() || transaction.catalog().schemas.contains_key(&TEMP_SCHEMA),
            None => self.temp.schema.is_some(),
        };
        let is_plain = table.stands_alone() && !table.row_security.enabled && !has_triggers(table, &view.catalog);
        // Whoever may not change rows does not hold up those who may.
        (is_plain && !may_be_hidden && self.statement.may_change(rows.table)).then_some(rows)
    }

    /// An UPDATE, a DELETE or an upsert that may name its rows, bound by the definitions that were known last.
    pub(super) fn previewed_change(&self, job: &Job) -> Option<tree::Statement> {
        let Job::Statement(_, parameters) = job else { return None };
        let change = job
            .sql()
            .filter(|sql| matches!(sql, Statement::Update(_) | Statement::Delete(_) | Statement::Insert(Insert { on: Some(_), .. })))?;
        self.statement.preview(change, parameters, self.statement.latest_view()?.catalog.clone())
    }

    /// Locks such rows with the request for the statement's snapshot, and gives that snapshot if there was a request.
    pub(super) async fn lock_ahead(&self, rows: Option<&NamedRows>, locks: &Locks) -> Result<Option<Arc<View>>, SqlError> {
        let Some(rows) = rows else { return Ok(None) };
        let taken = locks.take(&wanted_ahead(rows, locks), IfLocked::WaitAhead, Lsn(u64::MAX)).await?;
        locks.newest(Lsn(0)).filter(|_| taken.has_asked).map(|view| self.statement.of_database(&view)).transpose()
    }

    /// Runs a statement, and again on a newer view whenever its locks ask for that.
    pub(super) async fn attempts(&mut self, job: &Job, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let (locks, notices) = (transaction.locks().clone(), self.statement.notices.len());
        let advisory = self.advisory_locks.attempt();
        let (mut restarts, mut escalated) = (0, vec![]);
        // Functions that only read run beside the statement that calls them, and share its locks.
        let is_alone = transaction.may_restart || !transaction.read_only;
        let may_restart = transaction.may_restart;
        loop {
            self.statement.cell.set(transaction.scope());
            let has_nothing_to_undo = |ready| self.statement.waits_before_writing(ready);
            let needs_copy = may_restart && !matches!(job, Job::Ready { prepared, .. } if prepared.ready.iter().any(has_nothing_to_undo));
            let before = needs_copy.then(|| Box::new(transaction.clone()));
            if is_alone {
                locks.begin_attempt(restarts == 0 && !transaction.is_within_statement);
            }
            match self.step(job.clone(), transaction).await {
                Err(error) if may_restart && locks.is_restart(&error) => before.into_iter().for_each(|before| *transaction = *before),
                done if !is_alone => return done,
                done => {
                    locks.begin_attempt(false);
                    locks.release(escalated);
                    return done.inspect(|_| locks.end_statement());
                }
            }
            restarts += 1;
            metrics::counter!("quire_sql_statement_restarts_total").increment(1);
            self.statement.notices.truncate(notices);
            self.advisory_locks.undo(advisory);
            self.statement.astray.clear();
            if restarts % LARGE_RESTARTS_MAX == 0
                && !transaction.is_within_statement
                && let Some(table) = locks.release_large()
            {
                let lock = (LockName::Table(table), LockMode::ShareRowExclusive);
                escalated.extend((!locks.holds(lock.0, lock.1)).then_some(lock));
                locks.take(&[WantedLock::new(lock.0, lock.1)], IfLocked::Wait, Lsn(0)).await?;
            }
            // A view that was at hand is no snapshot, and a cached table lock brings none.
            let view = match locks.newest(transaction.view().lsn).filter(|_| !transaction.is_at_hand()) {
                Some(newest) => self.statement.of_database(&newest)?,
                None => self.snapshot().await?,
            };
            transaction.refresh(view)?;
        }
    }
}

/// The table's lock and the rows'. The transaction takes note of those that are new, to release them if the rows are not there.
pub(super) fn wanted_ahead(rows: &NamedRows, locks: &Locks) -> Vec<WantedLock> {
    let new = rows.names.iter().filter(|name| !locks.holds(**name, rows.mode)).map(|name| (*name, rows.mode));
    let new: Vec<_> = new.collect();
    locks.note_ahead(new.iter().copied());
    std::iter::once((LockName::Table(rows.table), LockMode::RowExclusive))
        .chain(new)
        .map(|(name, mode)| WantedLock::new(name, mode))
        .collect()
}
