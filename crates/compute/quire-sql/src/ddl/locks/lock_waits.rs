//! How a DDL statement waits for its locks: in the queue, in either order at a foreign key, or without blocking writers for long.

use std::time::Duration;

use quire_client::{IfLocked, WantedLock};
use quire_error::sqlstate;
use quire_syntax::statements::PgStatement;
use quire_types::{LockMode, LockName, TableId};
use sqlparser::ast::Statement;

use crate::SqlError;
use crate::ddl::locks::lock_modes::{self, DefinitionLocks};
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::table_locks::Stage;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// The first timeout of a DDL lock request that backs off: the length of a few short transactions. Each retry doubles it.
const FIRST_PATIENCE: Duration = Duration::from_millis(50);

/// Whether a statement is a query, INSERT, UPDATE, DELETE or MERGE. These change no definition, and so need no table lock above ROW
/// EXCLUSIVE.
pub(crate) fn is_of_rows(statement: &Statement) -> bool {
    matches!(statement, Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_))
}

/// Takes the table locks of a DDL statement before it runs. The statement restarts if the locks bring a newer read view.
pub(crate) async fn lock_for_definition(cx: &StatementContext, statement: &Statement, transaction: &Transaction) -> Result<(), SqlError> {
    let path = cx.search_path();
    let locks = lock_modes::of_statement(statement, &cx.resolver(transaction, &path));
    take_definition_locks(cx, locks, transaction).await
}

/// Takes the table locks like [`lock_for_definition`], for a DDL statement that sqlparser does not know.
pub(crate) async fn lock_for_pg(cx: &StatementContext, statement: &PgStatement, transaction: &Transaction) -> Result<(), SqlError> {
    let path = cx.search_path();
    let locks = lock_modes::of_pg(statement, &cx.resolver(transaction, &path));
    take_definition_locks(cx, locks, transaction).await
}

async fn take_definition_locks(cx: &StatementContext, locks: DefinitionLocks, transaction: &Transaction) -> Result<(), SqlError> {
    let DefinitionLocks { tables, linked, wants, yields } = locks;
    // A statement that is going to fail takes no locks. It reports the error itself.
    if tables.is_empty() && linked.is_empty() || transaction.only_reads() || yields && cx.is_in_block || cx.allows(&wants).is_err() {
        return Ok(());
    }
    let scope = transaction.scope();
    let (own, others) = (missing_table_locks(&scope, &tables), missing_table_locks(&scope, &linked));
    let Some(first) = own.first().copied().filter(|_| yields || !others.is_empty()) else {
        return scope.lock_tables(&[tables, linked].concat(), IfLocked::Wait, Stage::Beginning).await;
    };
    match yields {
        true => lock_beside_writers(cx, &scope, &[tables, linked].concat()).await?,
        false => lock_in_either_order(cx, &scope, own, others).await?,
    }
    // Below level 7 of the log nothing is held.
    match scope.may_restart && scope.locks.holds(first.name, first.mode) && scope.locks.newest(scope.view.lsn).is_some() {
        true => Err(scope.altered(first.name.table().unwrap_or_default())),
        false => Ok(()),
    }
}

/// Locks tables without making others queue behind the request while a long transaction is in its way. It waits for the present
/// holders first, and then queues for a short time only.
pub(crate) async fn lock_beside_writers(cx: &StatementContext, scope: &Scope, tables: &[(TableId, LockMode)]) -> Result<(), SqlError> {
    let (wanted, mut patience) = (missing_table_locks(scope, tables), FIRST_PATIENCE);
    loop {
        scope.locks.take(&wanted, IfLocked::Outwait, scope.view.lsn).await?;
        if lock_within(cx, scope, &wanted, patience).await? {
            return Ok(());
        }
        patience = patience.saturating_mul(2);
    }
}

/// Locks the tables at both ends of foreign keys. A writer that holds the second end and asks for the first would deadlock with the
/// statement. So the statement releases its locks before deadlock detection starts, and tries the other order. In the end it waits as
/// PostgreSQL does.
async fn lock_in_either_order(
    cx: &StatementContext,
    scope: &Scope,
    mut first: Vec<WantedLock>,
    mut second: Vec<WantedLock>,
) -> Result<(), SqlError> {
    let mut patience = FIRST_PATIENCE;
    while patience < cx.in_force().deadlock_timeout / 2 {
        scope.locks.take(&first, IfLocked::Wait, scope.view.lsn).await?;
        if lock_within(cx, scope, &second, patience).await? {
            return Ok(());
        }
        release(scope, &first);
        (first, second, patience) = (second, first, patience * 2);
    }
    scope.locks.take(&[first, second].concat(), IfLocked::Wait, scope.view.lsn).await.map(|_| ())
}

/// Takes all the wanted locks, or returns false without any if a wait exceeds `patience`. Fails with 55P03 only for `lock_timeout`.
async fn lock_within(cx: &StatementContext, scope: &Scope, wanted: &[WantedLock], patience: Duration) -> Result<bool, SqlError> {
    match scope.locks.take_within(wanted, patience).await {
        Err(error) if error.code == sqlstate::LOCK_NOT_AVAILABLE && cx.in_force().lock_timeout.is_none_or(|timeout| timeout > patience) => {
            release(scope, wanted);
            Ok(false)
        }
        taken => taken.map(|_| true),
    }
}

/// Returns the requests for the table locks that the transaction needs and does not hold yet.
pub(crate) fn missing_table_locks(scope: &Scope, tables: &[(TableId, LockMode)]) -> Vec<WantedLock> {
    let missing = tables.iter().filter(|(id, mode)| scope.is_shared(*id) && !scope.locks.holds(LockName::Table(*id), *mode));
    missing.map(|(id, mode)| WantedLock::new(LockName::Table(*id), *mode)).collect()
}

pub(crate) fn release(scope: &Scope, locks: &[WantedLock]) {
    scope.locks.release(locks.iter().map(|lock| (lock.name, lock.mode)).collect());
}
