//! Checks the unique keys of rows that the transaction has already written.

use std::sync::Arc;

use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use quire_operators::key_memory::count_copies;
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_types::{LockMode, TableDef};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::dml::constraints::index_keys::unique_keys;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::key_locks::{KEY_LOCKS_MAX, KeyValues};
use crate::transaction::state::Transaction;

/// Checks that each of `keys` occurs in at most one row of the table, and registers the keys for the commit's conflict check. `name` names
/// the unique key. Fails with 23505.
pub(crate) async fn check_distinct(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    name: &str,
    keys: &[RecordBatch],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(key) = unique_keys(cx, table)?.into_iter().find(|key| key.name == name) else { return Ok(()) };
    let Some(first) = keys.first() else { return Ok(()) };
    let _copies = count_copies(keys.iter(), &cx.engine.held_rows.tallies);
    let keys = key.distinct(&concat_batches(&first.schema(), keys).map_err(arrow_error)?)?;
    let source = cx.engine.source.as_ref();
    let wanted = KeyValues { key: &key, values: keys.clone(), modes: &[LockMode::Insert] };
    transaction.scope().lock_values(table, &[wanted], KEY_LOCKS_MAX, source).await?;
    let rows = transaction.key_rows(table, source).await?;
    let counts = key.counted(&keys, &rows, source, 2).await?;
    if let Some(row) = counts.iter().position(|count| *count > 1) {
        if let Some(reads) = transaction.scope().reads_of(table.id) {
            // The transaction may continue from a savepoint, and now knows that a row has the key.
            reads.note_everything();
        }
        return Err(key.violation(table, key.describe(table, &keys, row, &cx.statement_time_context())));
    }
    if table.schema == TEMP_SCHEMA {
        return Ok(());
    }
    transaction.write("INSERT", table.id, table.version)?.claim_keys(&key, &keys, rows.lsn)
}

/// Returns for each key whether it exists in the table's newest rows, including the transaction's own.
pub(crate) async fn keys_present(
    cx: &StatementContext,
    parent: &Arc<TableDef>,
    key: &UniqueKey,
    wanted: &RecordBatch,
    transaction: &Transaction,
) -> Result<Vec<bool>, SqlError> {
    let source = cx.engine.source.as_ref();
    key.present(wanted, &transaction.key_rows(parent, source).await?, source).await
}
