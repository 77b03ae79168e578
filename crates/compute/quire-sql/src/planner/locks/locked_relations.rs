//! The checks and locks of a statement with locking clauses before it runs, and the buffering of its result.

use futures::{StreamExt, TryStreamExt, stream};
use quire_binder::{Findings, LockedRelation};
use quire_client::IfLocked;
use quire_kit::threads;
use quire_operators::phases;
use quire_types::LockMode;

use crate::SqlError;
use crate::base::result::Rows;

use crate::planner::locks::table_locks::{PartitionPath, add_path, add_relation};
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::table_locks::Stage;
use crate::transaction::state::Transaction;
use crate::transaction::temporary_tables::is_temporary_relation;

impl StatementContext {
    /// Checks that a statement may lock the rows that its locking clauses name, and takes ROW SHARE on their tables. Returns whether it
    /// locks any rows.
    pub(crate) async fn begin_locking(
        &self,
        findings: &Findings,
        paths: &[PartitionPath],
        transaction: &mut Transaction,
    ) -> Result<bool, SqlError> {
        if findings.locked.is_empty() {
            return Ok(false);
        }
        let (scope, mut tables) = (self.cell.get(), vec![]);
        let user = self.cell.identity()?.current;
        for &LockedRelation { id, lock, role } in &findings.locked {
            if !is_temporary_relation(id, &scope.catalog) {
                transaction.check_writable(&format!("SELECT FOR {}", lock.strength()))?;
            }
            self.require_to_lock(id, role.unwrap_or(user), transaction)?;
            let id = add_path(paths, id, LockMode::RowShare, &mut tables);
            add_relation(&scope.catalog, (id, LockMode::RowShare), true, &mut tables);
        }
        scope.lock_tables(&tables, IfLocked::Wait, Stage::Beginning).await?;
        Ok(true)
    }

    /// Buffers the result of a locking query until all rows are locked: the statement may have to restart, and its transaction may end with
    /// it.
    pub(crate) async fn collect_locked_rows(&self, mut rows: Rows) -> Result<Rows, SqlError> {
        if rows.run.is_at_hand {
            return Ok(rows);
        }
        let (mut coming, mut batches) = (Box::pin(threads::stream_on_workers("query", phases::carried(rows.stream))), vec![]);
        while let Some(batch) = coming.try_next().await? {
            self.engine.held_rows.push(&mut batches, batch)?;
        }
        rows.stream = stream::iter(batches.into_iter().map(Ok)).boxed();
        Ok(rows)
    }
}
