//! Begins and ends transaction blocks and implicit transactions.
//!
//! A query string of several statements is one implicit transaction, and so are the statements of the extended protocol up to Sync. BEGIN
//! turns it into a block, including the earlier statements. COMMIT and ROLLBACK end it, and the statements after them share the next one.

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_syntax::marks;
use quire_syntax::parse::ParsedStatement;
use quire_types::Isolation;
use sqlparser::ast::{DiscardObject, Statement, TransactionAccessMode, TransactionIsolationLevel, TransactionMode};

use crate::SqlError;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::moving::lost_transaction;
use crate::session::transactions::as_of::AS_OF;
use crate::session::transactions::transaction_block::{Block, ImplicitTransaction};
use crate::transaction::state::Transaction;

/// A BEGIN without modes, or a COMMIT without AND CHAIN. These two take a fast path that avoids the large future of the other utility
/// statements.
#[derive(Clone, Copy)]
pub(crate) enum Control {
    Begin,
    Commit,
}

impl Session {
    /// Recognizes a plain BEGIN or COMMIT that can take the fast path. Returns `None` in a failed block.
    pub(crate) fn plain_control(&self, statement: &ParsedStatement) -> Option<Control> {
        let control = match statement.command.sql()? {
            Statement::StartTransaction { modes, begin: true, .. } if modes.is_empty() => Control::Begin,
            Statement::Commit { chain: false, .. } => Control::Commit,
            _ => return None,
        };
        (!matches!(self.block, Block::Failed)).then_some(control)
    }

    pub(crate) fn control(&mut self, control: Control) -> BoxFuture<'_, Result<Response, SqlError>> {
        match control {
            Control::Begin => self.begin(&[], "BEGIN").boxed(),
            Control::Commit => self.end(true, false).boxed(),
        }
    }

    /// Makes the following statements share an implicit transaction, unless they are in a block or control the transaction themselves.
    pub fn begin_implicit(&mut self, shared: ImplicitTransaction) {
        self.shared = Some(shared);
    }

    /// Ends the implicit transaction of [`Session::begin_implicit`]: commits, or rolls back if a statement failed. A block started by BEGIN
    /// stays open.
    pub fn end_implicit(&mut self) -> BoxFuture<'_, Result<(), SqlError>> {
        async move {
            (self.shared, self.parse_snapshot) = (None, None);
            self.routine_snapshot = None;
            if self.implicit {
                // The commit fires deferred triggers, which must not escape the database's time limit.
                let finished = match self.time_limit {
                    Some(limit) => {
                        let lifetime = self.cancel.renew(Some(limit));
                        let finished = lifetime.run(self.finish(true)).await;
                        finished.inspect_err(|_| self.fail())
                    }
                    None => self.finish(true).await,
                };
                self.settle_advisory_locks().await;
                finished?;
            }
            Ok(())
        }
        .boxed()
    }

    /// Opens the implicit transaction, if statements are to share one and it has not begun yet.
    pub(crate) async fn begin_shared(&mut self) -> Result<(), SqlError> {
        if self.shared.is_some() && matches!(self.block, Block::None) {
            let transaction = self.next_transaction().await?;
            self.open_block(transaction);
            self.implicit = true;
        }
        Ok(())
    }

    /// Whether commands that require a transaction block are allowed. As in PostgreSQL, a query string of several statements counts as a
    /// block, and a pipeline does not.
    pub(crate) fn is_in_block(&self) -> bool {
        let is_of_pipeline = self.implicit && self.shared == Some(ImplicitTransaction::Pipeline);
        !matches!(self.block, Block::None) && !is_of_pipeline
    }

    /// Fails with 25001 if the statement cannot run inside a transaction and one is open.
    pub(crate) fn check_alone(&self, statement: &Statement) -> Result<(), SqlError> {
        match statement {
            Statement::Discard { object_type: DiscardObject::ALL } => self.check_outside("DISCARD ALL"),
            _ => Ok(()),
        }
    }

    pub(crate) fn check_outside(&self, what: &str) -> Result<(), SqlError> {
        if self.is_in_block() || self.shared == Some(ImplicitTransaction::QueryString) {
            return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, format!("{what} cannot run inside a transaction block")));
        }
        match self.block {
            Block::None => Ok(()),
            Block::Open(_) | Block::Failed => {
                Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, format!("{what} cannot be executed within a pipeline")))
            }
        }
    }

    /// Runs BEGIN or START TRANSACTION.
    pub(crate) async fn begin(&mut self, modes: &[TransactionMode], tag: &str) -> Result<Response, SqlError> {
        self.check_modes(modes)?;
        if matches!(self.block, Block::None) {
            let mut transaction = self.next_transaction().await?;
            // Rejected modes must not leave a block open.
            apply_modes(&mut transaction, modes, false)?;
            self.open_block(transaction);
            return Ok(Response::Complete(tag.into()));
        }
        if !self.implicit {
            self.statement.notice("WARNING", sqlstate::ACTIVE_SQL_TRANSACTION, "there is already a transaction in progress");
        }
        if let Block::Open(transaction) = &mut self.block {
            apply_modes(transaction, modes, !self.savepoints.is_empty())?;
        }
        self.implicit = false;
        Ok(Response::Complete(tag.into()))
    }

    /// Creates a transaction on the last known read view. Its first statement takes a snapshot.
    pub(crate) async fn next_transaction(&self) -> Result<Transaction, SqlError> {
        let view = match self.statement.engine.client.known_view() {
            // PL/pgSQL binds expressions before any statement. If the database is gone, the first statement says so.
            Some(view) => self.statement.of_database(&view).unwrap_or(view),
            None => Box::pin(self.snapshot()).await?,
        };
        Ok(self.new_transaction(view).with_locks(self.locker.begin()))
    }

    pub(crate) fn open_block(&mut self, transaction: Transaction) {
        (self.implicit, self.chained) = (false, None);
        self.block = Block::Open(Box::new(transaction));
        self.settings_before_block = Some(self.statement.settings.lock().clone());
        self.time_transaction();
    }

    pub(crate) fn set_modes(&mut self, modes: &[TransactionMode]) -> Result<(), SqlError> {
        if !self.is_in_block() {
            self.statement.notice("WARNING", sqlstate::NO_ACTIVE_SQL_TRANSACTION, "SET TRANSACTION can only be used in transaction blocks");
        }
        self.check_modes(modes)?;
        match &mut self.block {
            Block::Open(transaction) => apply_modes(transaction, modes, !self.savepoints.is_empty()),
            Block::None | Block::Failed => Ok(()),
        }
    }

    /// Fails with 0A000 if one of the modes is READ WRITE and the database is a standby.
    fn check_modes(&self, modes: &[TransactionMode]) -> Result<(), SqlError> {
        let read_write = TransactionMode::AccessMode(TransactionAccessMode::ReadWrite);
        if modes.contains(&read_write) { self.statement.settings.lock().check_read_write() } else { Ok(()) }
    }

    /// Runs COMMIT or ROLLBACK, optionally with AND CHAIN.
    pub(crate) async fn end(&mut self, commit: bool, chain: bool) -> Result<Response, SqlError> {
        if self.implicit || matches!(self.block, Block::None) {
            if chain {
                let word = if commit { "COMMIT" } else { "ROLLBACK" };
                return Err(SqlError::new(
                    sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                    format!("{word} AND CHAIN can only be used in transaction blocks"),
                ));
            }
            self.statement.notice("WARNING", sqlstate::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress");
        }
        let modes = match &self.block {
            Block::Open(transaction) => Some(transaction.modes()),
            // A failure after a savepoint aborts only the subtransaction, so the transaction keeps its modes. Without a savepoint, the
            // modes that were set are lost.
            Block::Failed if !self.savepoints.is_empty() => self.statement.settings.lock().modes().cloned(),
            Block::Failed => self.chained.clone(),
            Block::None => None,
        };
        let tag = if self.finish(commit).await? { "COMMIT" } else { "ROLLBACK" };
        if self.take_lost_flag() && commit {
            return Err(lost_transaction());
        }
        if chain {
            let mut transaction = self.next_transaction().await?;
            if let Some(modes) = &modes {
                transaction.take_modes(modes);
                transaction.read_only |= transaction.as_of.is_some();
            }
            self.open_block(transaction);
            self.chained = modes;
        }
        Ok(Response::Complete(tag.into()))
    }

    /// Commits or rolls back the open transaction, if any; a failed one is always rolled back. Returns whether a commit was requested and
    /// succeeded.
    pub(crate) fn finish(&mut self, commit: bool) -> BoxFuture<'_, Result<bool, SqlError>> {
        self.finished(commit).boxed()
    }

    async fn finished(&mut self, commit: bool) -> Result<bool, SqlError> {
        self.implicit = false;
        self.savepoints.clear();
        let committed = match std::mem::replace(&mut self.block, Block::None) {
            Block::None => return Ok(commit),
            Block::Open(transaction) if commit => self.commit(*transaction).await.map(|()| true),
            Block::Open(_) | Block::Failed => Ok(false),
        };
        self.listed.limit_transaction(None);
        self.listed.counts.count_transaction(matches!(committed, Ok(true)));
        self.end_cursors(matches!(committed, Ok(true)));
        // The reply is awaited only after the statement: a cancel while waiting here would wrongly report that nothing was committed.
        self.advisory_locks.roll_back(0);
        match committed {
            Ok(true) => {
                self.statement.settings.lock().end_local();
                self.apply_settings();
            }
            Ok(false) | Err(_) => self.restore_settings(),
        }
        self.settings_before_block = None;
        committed
    }

    /// Cleans up after a transaction whose end was interrupted: closes its cursors and restores the settings.
    pub(crate) fn clean_up_interrupted_end(&mut self) {
        self.end_cursors(false);
        self.restore_settings();
    }

    fn restore_settings(&mut self) {
        if let Some(before) = self.settings_before_block.take() {
            self.statement.settings.lock().restore(before);
            self.apply_settings();
        }
    }
}

/// Changes a transaction's modes. Most must be set before the first query, because earlier reads cannot be certified afterwards.
fn apply_modes(transaction: &mut Transaction, modes: &[TransactionMode], in_savepoint: bool) -> Result<(), SqlError> {
    let too_late = |message: &str| Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
    for mode in modes {
        match mode {
            _ if let Some(deferrable) = marks::deferrable(mode, modes) => transaction.deferrable = deferrable,
            TransactionMode::IsolationLevel(level) => {
                let is_uncommitted = *level == TransactionIsolationLevel::ReadUncommitted;
                let level = match level {
                    TransactionIsolationLevel::Serializable => Isolation::Serializable,
                    TransactionIsolationLevel::RepeatableRead => Isolation::RepeatableRead,
                    _ => Isolation::ReadCommitted,
                };
                if level != transaction.isolation && in_savepoint {
                    return too_late("SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction");
                }
                if level != transaction.isolation && transaction.queried {
                    return too_late("SET TRANSACTION ISOLATION LEVEL must be called before any query");
                }
                transaction.isolation = level;
                transaction.uncommitted = is_uncommitted;
            }
            TransactionMode::AccessMode(mode) => {
                let read_only = *mode == TransactionAccessMode::ReadOnly;
                if !read_only && transaction.reads_history {
                    return Err(SqlError::new(
                        sqlstate::READ_ONLY_SQL_TRANSACTION,
                        format!("cannot set transaction read-write mode while {AS_OF} is set"),
                    ));
                }
                if transaction.read_only && !read_only && in_savepoint {
                    return too_late("cannot set transaction read-write mode inside a read-only transaction");
                }
                if transaction.read_only && !read_only && transaction.queried {
                    return too_late("transaction read-write mode must be set before any query");
                }
                transaction.read_only = read_only;
            }
        }
    }
    Ok(())
}
