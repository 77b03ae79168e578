//! The locks of INSERT … ON CONFLICT. The statement locks the keys of its new rows and looks at the table's newest rows. For each new row
//! it then keeps the key's lock if it inserts the row, the lock on the conflicting row if it updates that, or no lock.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::Array;
use arrow::record_batch::RecordBatch;
use quire_table::indexes::unique_key::UniqueKey;
use quire_types::{LockMode, LockName, TableDef};
use roaring::RoaringTreemap;

use crate::SqlError;
use crate::dml::constraints::unique_keys::keys_present;
use crate::dml::rules::on_conflict::LOCKS_MAX;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::key_locks::{KeyValues, key_names};
use crate::transaction::locks::row_locks::row_key;
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::state::Transaction;

/// The most new rows for which ON CONFLICT DO UPDATE requests the locks on possibly conflicting rows together with the key locks. This
/// saves a round trip and a restart of the statement.
const AHEAD_ROWS_MAX: usize = 64;

/// The locks that INSERT … ON CONFLICT takes on the unique keys of its new rows.
pub(crate) struct UpsertLocks {
    /// The lock name of each arbiter key of the new rows, with the row's position.
    names: Vec<(u64, LockName)>,
    /// The key locks that the statement has newly taken for insertion.
    new: Vec<LockName>,
}

pub(super) async fn lock_arbiters(
    cx: &StatementContext,
    (table, keys): (&Arc<TableDef>, &[Arc<UniqueKey>]),
    rows: &RecordBatch,
    updates: bool,
    transaction: &Transaction,
) -> Result<UpsertLocks, SqlError> {
    let (scope, mut names, mut wanted) = (cx.cell.get(), vec![], vec![]);
    for key in keys.iter().filter(|_| scope.locks_keys(table.id, rows.num_rows(), LOCKS_MAX)) {
        let values = key.of_new(rows)?;
        let is_complete = |row: &usize| values.columns().iter().all(|column| column.is_valid(*row));
        let of_key: Vec<(usize, LockName)> =
            key_names(table.id, key, &values)?.into_iter().enumerate().filter(|(row, _)| is_complete(row)).collect();
        let locks_rows = updates && row_key(table) == Some(key.ordinal) && rows.num_rows() <= AHEAD_ROWS_MAX;
        // An existing row that the transaction has locked cannot disappear.
        if locks_rows
            && of_key.iter().all(|(_, name)| scope.locks.holds(*name, LockMode::Update))
            && !keys_present(cx, table, key, &key.distinct(&key.columns(rows)?)?, transaction).await?.contains(&false)
        {
            continue;
        }
        names.extend(of_key.into_iter().map(|(row, name)| (row as u64, name)));
        let modes: &[LockMode] = if locks_rows { &[LockMode::Update, LockMode::Insert] } else { &[LockMode::Insert] };
        wanted.push(KeyValues { key, values: key.columns(rows)?, modes });
    }
    let new = scope.lock_values(table, &wanted, LOCKS_MAX, &cx.engine.source).await?;
    let (to_insert, to_update): (Vec<_>, Vec<_>) = new.into_iter().partition(|lock| lock.mode == LockMode::Insert);
    scope.locks.note_ahead(to_update.into_iter().map(|lock| (lock.name, lock.mode)));
    Ok(UpsertLocks { names, new: to_insert.into_iter().map(|lock| lock.name).collect() })
}

impl UpsertLocks {
    /// Releases the key locks of the new rows at the positions `met`, which conflict and are not inserted.
    pub(super) fn release_conflicting(&self, met: &RoaringTreemap, locks: &Locks) {
        if !met.is_empty() {
            let inserted: HashSet<LockName> = self.names.iter().filter(|(row, _)| !met.contains(*row)).map(|(_, name)| *name).collect();
            locks.release(self.new.iter().filter(|name| !inserted.contains(name)).map(|name| (*name, LockMode::Insert)).collect());
        }
    }
}
