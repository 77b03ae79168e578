//! Runs one statement in its transaction: locks rows in advance, and restarts the statement when its locks require it.

use std::sync::{Arc, LazyLock};

use futures::future::BoxFuture;
use quire_client::{IfLocked, View, WantedLock};
use quire_error::sqlstate;
use quire_types::{LockMode, LockName, Lsn};
use smallvec::SmallVec;
use sqlparser::ast::Statement;

use crate::SqlError;
use crate::base::errors::is_given_up;
use crate::dml::prepared_change::settle_locks;
use crate::dml::response::Response;
use crate::dml::rows::named_rows::NamedRows;
use crate::session::connection::Session;
use crate::session::prepared::Job;
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::state::Transaction;

/// The number of restarts after which a statement that changes many rows locks out the table's other writers until it ends. One or two
/// restarts suffice, unless new rows keep arriving that are changed at once.
const LARGE_RESTARTS_MAX: usize = 4;

static RESTARTS: LazyLock<metrics::Counter> = LazyLock::new(|| metrics::counter!("quire_sql_statement_restarts_total"));

impl Session {
    /// Locks the rows that a statement addresses by key, and gets its snapshot in the same request to the leader. Returns the snapshot if a
    /// request was needed, unless it is of a standby: a grant need not tell of a promotion.
    pub(super) async fn lock_ahead(&self, rows: Option<&NamedRows>, locks: &Locks) -> Result<Option<Arc<View>>, SqlError> {
        let Some(rows) = rows else { return Ok(None) };
        let taken = locks.take(&wanted_ahead(rows, locks), IfLocked::WaitAhead, Lsn(u64::MAX)).await?;
        let granted = locks.newest(Lsn(0)).filter(|view| taken.has_asked && view.standby_at.is_none());
        granted.map(|view| self.statement.of_database(&view)).transpose()
    }

    /// Runs a statement, and restarts it whenever its locks require that. In the first attempt, the functions that it calls defer their
    /// lock requests to the statement's end.
    pub(crate) async fn attempts(&mut self, job: Job<'_>, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let (may_restart, is_outermost) = (transaction.may_restart, !transaction.is_within_statement);
        // Functions that only read run beside the statement that calls them, and share its locks.
        let is_alone = may_restart || !transaction.read_only;
        let (locks, notices, advisory) = (transaction.locks().clone(), self.statement.notices.len(), self.advisory_locks.attempt());
        let (mut restarts, mut escalated) = (0, vec![]);
        let file_writes = locks.file_writes();
        loop {
            self.statement.cell.set(transaction.scope());
            let is_first = restarts == 0 && is_outermost;
            let postpones = is_first && self.may_postpone(job, transaction);
            // A function may be unwound between two calls of `set_config`.
            let settings = postpones.then(|| Box::new(self.statement.settings.lock().clone()));
            let before = (may_restart || postpones).then(|| transaction.clone());
            if is_alone {
                locks.begin_attempt(is_first);
            }
            if postpones {
                locks.allow_postponing();
            }
            let done = self.step(job, transaction).await;
            let has_lost = postpones && locks.end_postponing() && !Box::pin(settle_locks(&self.statement, &locks)).await?;
            let is_outdated = transaction.lacks_snapshot && !self.confirm_view(transaction, done.as_ref().err()).await?;
            let runs_again = has_lost
                || is_outdated
                || may_restart
                    && done
                        .as_ref()
                        .is_err_and(|error| locks.is_restart(error) || is_first && transaction.is_at_hand() && may_be_outdated(error));
            let has_left_files = done.is_err() && locks.file_writes() != file_writes;
            let Some(before) = before.filter(|_| runs_again && !has_left_files) else {
                if is_alone {
                    locks.begin_attempt(false);
                    locks.release(escalated);
                }
                if is_outermost && done.is_ok() {
                    locks.end_statement();
                }
                return done;
            };
            drop(done);
            (*transaction, restarts) = (before, restarts + 1);
            RESTARTS.increment(1);
            self.statement.notices.truncate(notices);
            self.advisory_locks.undo(advisory);
            if let Some(settings) = settings {
                self.statement.settings.lock().restore(*settings);
            }
            if may_restart {
                let escalates = restarts % LARGE_RESTARTS_MAX == 0 && (is_outermost || self.statement.depth == 0);
                escalated.extend(Box::pin(self.move_to_newer_view(transaction, escalates)).await?);
            }
        }
    }

    /// Whether the result of a block's first statement stands, although the statement has run on a cached read view of any age. The view
    /// that came with the statement's locks tells, and otherwise a snapshot.
    fn confirm_view<'a>(&'a self, transaction: &'a mut Transaction, error: Option<&SqlError>) -> BoxFuture<'a, Result<bool, SqlError>> {
        let is_final = error.map(|error| !may_come_from_old_view(error));
        Box::pin(async move {
            if let Some(is_final) = is_final {
                return Ok(is_final);
            }
            let view = match transaction.locks().newest(Lsn(0)) {
                Some(newest) => self.statement.of_database(&newest)?,
                None => self.snapshot().await?,
            };
            let has_same_definitions = Arc::ptr_eq(&view.catalog, &transaction.view().catalog);
            if has_same_definitions {
                transaction.refresh(view)?;
            }
            Ok(has_same_definitions)
        })
    }

    /// Whether a statement's locks may be postponed to its end: it comes from the client, can be undone, and may call functions that write.
    fn may_postpone(&self, job: Job<'_>, transaction: &Transaction) -> bool {
        (job.statement.is_of_rows || matches!(job.sql(), Some(Statement::Execute { .. })))
            && self.statement.depth + self.procedural.depth == 0
            && !transaction.read_only
            && !transaction.catalog().functions.0.is_empty()
            && !job.statement.executable(&self.statement).is_some_and(|known| known.for_values(&self.statement, job.values).is_brief())
    }

    /// Moves a transaction to a newer read view for a restart. Returns the table lock that was taken for the rest of the statement, if any.
    async fn move_to_newer_view(&self, transaction: &mut Transaction, escalates: bool) -> Result<Option<(LockName, LockMode)>, SqlError> {
        let (locks, mut escalated) = (transaction.locks(), None);
        if escalates && let Some(table) = locks.release_large() {
            let (name, mode) = (LockName::Table(table), LockMode::ShareRowExclusive);
            escalated = (!locks.holds(name, mode)).then_some((name, mode));
            locks.take(&[WantedLock::new(name, mode)], IfLocked::Wait, Lsn(0)).await?;
        }
        // A borrowed view is not a snapshot, and a cached table lock does not bring a new view.
        let view = match locks.newest(transaction.view().lsn).filter(|_| !transaction.is_at_hand()) {
            Some(newest) => self.statement.of_database(&newest)?,
            None => self.snapshot().await?,
        };
        transaction.refresh(view).map(|()| escalated)
    }
}

/// Whether an error may be caused by definitions that have changed since the read view. Types, unlike tables, have no locks.
fn may_be_outdated(error: &SqlError) -> bool {
    error.code.starts_with(sqlstate::class::DATA_EXCEPTION)
        || error.code.starts_with(sqlstate::class::SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION)
        || matches!(error.code, sqlstate::NOT_NULL_VIOLATION | sqlstate::CHECK_VIOLATION)
}

/// Whether a statement that has failed on a cached read view of any age may succeed on a snapshot.
pub(super) fn may_come_from_old_view(error: &SqlError) -> bool {
    use sqlstate::{DEADLOCK_DETECTED, DISK_FULL, IO_ERROR, LOCK_NOT_AVAILABLE, TRANSACTION_RESOLUTION_UNKNOWN};
    !is_given_up(error)
        && ![TRANSACTION_RESOLUTION_UNKNOWN, DISK_FULL, IO_ERROR, LOCK_NOT_AVAILABLE, DEADLOCK_DETECTED].contains(&error.code)
}

/// Returns the table lock and row locks to request before a statement runs. The transaction records the new row locks, to release them if
/// the rows do not exist.
pub(super) fn wanted_ahead(rows: &NamedRows, locks: &Locks) -> SmallVec<WantedLock, 2> {
    let new = rows.names.iter().filter(|name| !locks.holds(**name, rows.mode)).map(|name| (*name, rows.mode));
    let new: SmallVec<_, 1> = new.collect();
    locks.note_ahead(new.iter().copied());
    let tables = rows.above.iter().chain([&rows.table]).map(|table| (LockName::Table(*table), rows.table_mode()));
    tables.chain(new).map(|(name, mode)| WantedLock::new(name, mode)).collect()
}
