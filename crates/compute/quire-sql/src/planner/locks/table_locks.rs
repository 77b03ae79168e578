//! Takes a statement's table locks. Before it runs, a statement locks the relations that it needs privileges on. A statement that turns out
//! to have changed the definition of another table locks that table afterwards.

use std::sync::Arc;

use foldhash::HashSet;
use quire_binder::Privilege;
use quire_client::{IfLocked, View};
use quire_types::{Catalog, LockMode, Rights, RightsTarget, TableId};

use crate::SqlError;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::table_locks::Stage;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// The way from a table that a statement names to the one partition that the statement needs.
pub(crate) struct PartitionPath {
    /// The partition's ancestors, from the named table down.
    pub(crate) above: Vec<TableId>,
    pub(crate) partition: TableId,
}

/// Returns the relation that a statement uses in place of the one that it names, and adds the locks on the tables in between. Those come
/// first, as in DDL.
pub(crate) fn add_path(paths: &[PartitionPath], named: TableId, mode: LockMode, tables: &mut Vec<(TableId, LockMode)>) -> TableId {
    let Some(path) = paths.iter().find(|path| path.above[0] == named) else { return named };
    tables.extend(path.above.iter().map(|id| (*id, mode)));
    path.partition
}

impl StatementContext {
    /// Locks the relations that a statement reads or whose rows it changes.
    pub(crate) async fn lock_used_tables(&self, privileges: &[Privilege]) -> Result<(), SqlError> {
        let scope = self.cell.get();
        scope.lock_tables(&used_tables(privileges, &[], &scope.catalog), IfLocked::Wait, Stage::Beginning).await
    }

    /// Locks the tables that the statement has redefined, emptied or checked as a whole, as far as it does not hold them yet. If another
    /// transaction has changed such a table since the statement's snapshot, the statement is restarted.
    pub(crate) async fn lock_redefined_tables(&self, began_on: Arc<View>, transaction: &mut Transaction) -> Result<(), SqlError> {
        let scope = Scope { view: began_on, ..transaction.scope() };
        for (table, mode, reads_rows) in transaction.take_redefined(scope.view.lsn) {
            scope.lock_table(table, mode).await?;
            let Some(newest) = scope.locks.newest(scope.view.lsn).filter(|_| scope.may_restart && scope.is_shared(table)) else { continue };
            let version = |view: &View| view.catalog.tables.get(&table).map(|table| table.version);
            let rows = |view: &View| view.tables.get(&table).map(Arc::as_ptr);
            if version(&newest) != version(&scope.view) || reads_rows && rows(&newest) != rows(&scope.view) {
                return Err(scope.altered(table));
            }
        }
        Ok(())
    }
}

/// Returns the table locks needed for the relations that a statement reads or modifies.
pub(crate) fn used_tables(privileges: &[Privilege], paths: &[PartitionPath], catalog: &Catalog) -> Vec<(TableId, LockMode)> {
    let mut tables = vec![];
    // The stronger mode comes first, and makes the weaker one needless.
    for (rights, mode) in
        [(Rights::INSERT | Rights::UPDATE | Rights::DELETE, LockMode::RowExclusive), (Rights::SELECT, LockMode::AccessShare)]
    {
        for privilege in privileges {
            if let Privilege { on: RightsTarget::Relation(id), any_of, .. } = privilege
                && !(*any_of & rights).is_empty()
            {
                let id = add_path(paths, *id, mode, &mut tables);
                // An INSERT locks a partition when a row goes there.
                add_relation(catalog, (id, mode), *any_of != Rights::INSERT, &mut tables);
            }
        }
    }
    // The lock for writing covers what the statement reads of the same table.
    let written: HashSet<TableId> = tables.iter().filter(|(_, mode)| *mode == LockMode::RowExclusive).map(|(id, _)| *id).collect();
    tables.retain(|(id, mode)| *mode != LockMode::AccessShare || !written.contains(id));
    tables
}

/// Adds a relation to the locks in `tables`, along with the relations that it reads if it is a view, and optionally its descendants.
pub(crate) fn add_relation(
    catalog: &Catalog,
    (id, mode): (TableId, LockMode),
    with_descendants: bool,
    tables: &mut Vec<(TableId, LockMode)>,
) {
    if tables.iter().any(|(known, held)| *known == id && held.covers(mode)) && !with_descendants {
        return;
    }
    match (catalog.tables.get(&id), catalog.views.get(&id)) {
        (Some(table), _) if with_descendants && !table.has_only_own_rows() => {
            tables.extend(catalog.descendants(table).iter().map(|below| (below.id, mode)))
        }
        (Some(_), _) => tables.push((id, mode)),
        // Views do not read each other in a cycle, but many may read the same one.
        (None, Some(view)) if !tables.contains(&(id, mode)) => {
            tables.push((id, mode));
            let below = if mode.is_weak() { LockMode::AccessShare } else { mode };
            view.reads.iter().for_each(|read| add_relation(catalog, (read.id, below), true, tables));
        }
        (None, _) => {}
    }
}
