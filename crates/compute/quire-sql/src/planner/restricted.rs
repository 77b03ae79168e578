//! Security-restricted operations: a statement runs an owner's definitions with the owner's privileges, and they leave no state in the
//! session.
//!
//! An operation has a context of its own, with the settings of its `Definer` and without the session's cursors. So nothing has to be
//! restored afterwards, and a query that outlives a failed operation still runs as the owner. The functions that the operation calls
//! share its settings, which tell them what to reject: see `ScopeCell::check_unrestricted`.

use std::future::ready;
use std::sync::Arc;

use arrow::array::ArrayRef;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_settings::definer::{Definer, Definition};
use quire_types::TableDef;

use crate::SqlError;
use crate::names::user_function::{FunctionCall, ReadOnlyRunner};
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

impl StatementContext {
    /// Creates the context for a security-restricted operation that runs as a table's owner, in the current scope.
    pub(crate) fn as_owner_of(&self, table: &TableDef, transaction: &Transaction) -> Result<Box<StatementContext>, SqlError> {
        self.restricted_to(&self.cell.definer_of(Definition::Table(table), transaction.catalog())?)
    }

    /// Like [`StatementContext::as_owner_of`], but returns `None` if the definition may run in this context, because it is the owner's.
    pub(crate) fn as_other_owner(&self, of: Definition<'_>, transaction: &Transaction) -> Result<Option<Box<StatementContext>>, SqlError> {
        let definer = self.cell.definer_of(of, transaction.catalog())?;
        if definer.is_caller(self.cell.identity()?.current) { Ok(None) } else { self.restricted_to(&definer).map(Some) }
    }

    /// Creates the context for a security-restricted operation that runs the statement's own text, in the current scope.
    pub(crate) fn restricted(&self) -> Result<Box<StatementContext>, SqlError> {
        self.restricted_to(&self.cell.as_caller(|caller| Definer::of_new(&self.cell.catalog(), caller))?)
    }

    /// Creates the context for a security-restricted operation of a definer, in the current scope.
    pub(crate) fn restricted_to(&self, definer: &Definer) -> Result<Box<StatementContext>, SqlError> {
        let (settings, owner) = self.settings.lock().restricted(definer);
        let acting = if definer.is_caller(self.cell.identity()?.current) { *self.cell.acting.lock() } else { Some(owner) };
        let mut operation = self.engine.nested_sessions.restricted_context(self, Arc::new(Mutex::new(settings)))?;
        (operation.parameters, operation.is_in_block) = (self.parameters.clone(), self.is_in_block);
        *operation.cell.acting.lock() = acting;
        operation.cell.set(self.cell.get());
        operation.cell.set_newest_catalog(self.cell.newest_catalog());
        Ok(operation)
    }

    /// Returns a copy of the current scope in which calls of user-defined functions fail, for expressions that are compiled only to
    /// validate them. The compiler folds constants, and must not run a function that may belong to another role.
    pub(crate) fn scope_without_calls(&self) -> ScopeCell {
        let cell = ScopeCell::new(self.engine.source.clone(), self.engine.lake.clone()).of_session(self.settings.clone(), &self.options);
        let cell = cell.in_database(self.cell.database());
        cell.set(self.cell.get());
        cell.set_state(self.context.state_weak_ref());
        cell.calls.set_read_only_runner(Arc::new(NoCalls));
        cell
    }

    /// Takes over the notices, notifications, logical messages and costs of a security-restricted operation that has ended, whether it has
    /// succeeded or not.
    pub(crate) fn end_restricted(&mut self, operation: &mut StatementContext) {
        self.notices.append(&mut operation.notices);
        self.notices.extend(operation.settings.lock().take_notices());
        self.cell.pending_notifications.lock().append(&mut operation.cell.pending_notifications.lock());
        if let Some(messages) = operation.cell.pending_messages.lock().take() {
            self.cell.pending_messages.lock().get_or_insert_default().append(messages);
        }
        self.work.plan = operation.work.plan.take().or(self.work.plan.take());
    }
}

/// A function runner that rejects every call of a user-defined function.
struct NoCalls;

impl ReadOnlyRunner for NoCalls {
    fn call(self: Arc<Self>, _: FunctionCall) -> BoxFuture<'static, Result<ArrayRef, SqlError>> {
        ready(Err(SqlError::internal("a definition that is only compiled calls no function"))).boxed()
    }
}
