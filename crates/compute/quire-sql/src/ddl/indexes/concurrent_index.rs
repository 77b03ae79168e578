//! The last phase of CREATE UNIQUE INDEX CONCURRENTLY. The rows of the statement's snapshot were checked while other transactions kept
//! writing. Writers are blocked only while their last rows are checked, and during the commit.

use std::sync::Arc;

use quire_client::IfLocked;
use quire_types::{LockMode, LockName, Lsn, RowId, TableDef, TableId};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::ddl::locks::lock_waits::{lock_beside_writers, missing_table_locks};
use crate::ddl::tables::altered_rows::as_alteration;
use crate::dml::constraints::rechecks::check_newer_rows;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Checks the rows committed after the snapshot against a new unique index, and leaves the table locked against writers. Fails with 23505.
pub(super) async fn catch_up_with_writers(cx: &mut StatementContext, id: TableId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let (scope, locks) = (transaction.scope(), [(id, LockMode::ShareRowExclusive)]);
    let (Some(table), Some(rows)) = (scope.catalog.tables.get(&id), scope.view.tables.get(&id)) else { return Ok(()) };
    // Without locks the log refuses the commit if the table is written meanwhile, and the statement runs again.
    if !scope.locks.holds(LockName::Table(id), LockMode::ShareUpdateExclusive) {
        return Ok(());
    }
    scope.locks.lock_no_more_keys();
    scope.locks.take(&missing_table_locks(&scope, &locks), IfLocked::Outwait, scope.view.lsn).await?;
    scope.locks.note_view(cx.engine.client.snapshot().await.map_err(client_error)?);
    let (unchecked, _) = check_rows_from(cx, table, rows.next_row_id, transaction).await?;
    lock_beside_writers(cx, &scope, &locks).await?;
    let (_, checked_at) = check_rows_from(cx, table, unchecked, transaction).await?;
    transaction.write("CREATE INDEX", id, table.version)?.table_checked_at = Some(checked_at);
    cx.cell.set(transaction.scope());
    Ok(())
}

/// Checks a new unique index against the rows with ids of at least `from`, in the newest snapshot. Returns that snapshot's next row id and
/// its LSN.
async fn check_rows_from(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    from: RowId,
    transaction: &Transaction,
) -> Result<(RowId, Lsn), SqlError> {
    let view = transaction.scope().newest_view([table.id])?;
    let next = view.tables.get(&table.id).map_or(from, |rows| rows.next_row_id);
    if next > from {
        check_newer_rows(cx, table, from, &mut transaction.clone()).await.map_err(|error| as_alteration(error, table))?;
    }
    Ok((next, view.lsn))
}
