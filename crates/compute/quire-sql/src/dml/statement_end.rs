//! The work after a statement has written all its rows: key checks, referential actions and AFTER triggers.
//!
//! A statement that writes to one table does this work immediately. A statement with several parts (partitions, the changes of a WITH)
//! queues it until the last part is written, so that constraints and triggers see the whole statement.

use std::sync::Arc;

use parking_lot::Mutex;
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::new_segments::is_crowded;
use crate::dml::batches::table_writer::{FinishedWrite, TableWriter};
use crate::dml::constraints::key_effects::KeyEffects;
use crate::dml::constraints::referential_actions::enforce_foreign_keys;
use crate::dml::constraints::unique_keys::check_distinct;
use crate::dml::triggers::firing::{Triggers, fire_after};
use crate::dml::write_context::{EndQueue, UncheckedKeys, WriteContext};
use crate::planner::statement_context::StatementContext;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// Owns the queue of constraint checks and AFTER triggers of a running statement that writes in several parts, such as partitions or WITH
/// queries. Empty if an enclosing statement owns the queue.
#[must_use]
pub(crate) struct Parts(Option<Arc<Mutex<EndQueue>>>);

/// Starts queuing constraint checks and AFTER triggers until [`end_parts`], for a statement that writes several partitions or has
/// data-modifying WITH queries.
pub(crate) fn begin_parts(cx: &mut WriteContext) -> Parts {
    if end_queue(cx).is_some() {
        return Parts(None);
    }
    let queue: Arc<Mutex<EndQueue>> = Arc::default();
    cx.end_queue = Some(Arc::downgrade(&queue));
    Parts(Some(queue))
}

fn end_queue(cx: &WriteContext) -> Option<Arc<Mutex<EndQueue>>> {
    cx.end_queue.as_ref()?.upgrade()
}

/// Runs the key checks, referential actions and AFTER triggers that a statement has queued while it wrote several partitions or ran
/// data-modifying WITH queries.
pub(crate) async fn end_parts(cx: &mut WriteContext, parts: Parts, transaction: &mut Transaction) -> Result<(), SqlError> {
    let Some(queue) = parts.0 else { return Ok(()) };
    cx.end_queue = None;
    let EndQueue { unique_keys, foreign_keys, triggers } = std::mem::take(&mut *queue.lock());
    // EXPLAIN ANALYZE shows the statement's plan, not that of a foreign key's action.
    let plan = cx.work.plan.take();
    for (table, keys) in unique_keys.into_values() {
        check_unique_keys(cx, &table, keys, transaction).await?;
    }
    // An action may delete or change the new rows of another part, so their references are checked after all actions.
    let mut references = vec![];
    for (table, mut effects, what) in foreign_keys {
        effects.may_be_outdated();
        let outgoing =
            KeyEffects { outgoing: std::mem::take(&mut effects.outgoing), memory: effects.memory.clone(), ..KeyEffects::default() };
        enforce_foreign_keys(cx, &table, effects, &what, transaction).await?;
        references.push((table, outgoing, what));
    }
    for (table, effects, what) in references {
        enforce_foreign_keys(cx, &table, effects, &what, transaction).await?;
    }
    for (triggers, operations) in triggers {
        Box::pin(fire_after(cx, triggers, &operations, transaction)).await?;
    }
    cx.work.plan = plan;
    Ok(())
}

/// Checks the unique keys of rows that are already in the transaction, or queues the check until the statement has written all its tables.
/// Fails with 23505.
pub(crate) async fn end_unique_keys(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    keys: UncheckedKeys,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(queue) = end_queue(cx) else { return check_unique_keys(cx, table, keys, transaction).await };
    let mut queue = queue.lock();
    let (_, queued) = queue.unique_keys.entry(table.id).or_insert_with(|| (table.clone(), UncheckedKeys::new()));
    keys.into_iter().for_each(|(name, keys)| queued.entry(name).or_default().extend(keys));
    Ok(())
}

async fn check_unique_keys(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    keys: UncheckedKeys,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    for (name, keys) in keys {
        if table.constraints.iter().any(|constraint| constraint.name == name && transaction.deferred.is_deferred(table.id, constraint)) {
            transaction.deferred.added(table.id, &name, keys);
        } else {
            Box::pin(check_distinct(cx, table, &name, &keys, transaction)).await?;
        }
    }
    Ok(())
}

/// Enforces foreign keys and exclusion constraints for rows that are already in the transaction, or queues that until the statement has
/// written all its tables.
pub(crate) async fn end_foreign_keys(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    effects: KeyEffects,
    what: &str,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    if effects.is_empty() {
        return Ok(());
    }
    let Some(queue) = end_queue(cx) else { return enforce_foreign_keys(cx, table, effects, what, transaction).await };
    queue.lock().foreign_keys.push((table.clone(), effects, what.to_string()));
    Ok(())
}

/// Fires the AFTER ROW and AFTER STATEMENT triggers, or queues them until the statement has written all its tables.
pub(crate) async fn end_triggers(
    cx: &mut WriteContext,
    triggers: Option<Triggers>,
    operations: &[Operation],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(triggers) = triggers else { return Ok(()) };
    let Some(queue) = end_queue(cx) else { return Box::pin(fire_after(cx, triggers, operations, transaction)).await };
    queue.lock().triggers.push((triggers, operations.to_vec()));
    Ok(())
}

/// Finishes a writer, adds its rows to the transaction and enforces foreign keys. Returns the number of new rows.
pub(crate) async fn finish_write(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    mut writer: TableWriter,
    what: &str,
    transaction: &mut Transaction,
) -> Result<u64, SqlError> {
    if is_crowded(transaction, table.id, writer.waiting_bytes()) {
        Box::pin(writer.write_waiting()).await?;
    }
    let removed = writer.removed();
    let FinishedWrite { write, rows, effects, waiting } = writer.finish().await?;
    cx.engine.source.usage.written(cx.cell.database(), table.id, rows, removed);
    *transaction.write(what, table.id, table.version)? = write;
    for (key, keys) in waiting {
        transaction.deferred.added(table.id, &key, keys);
    }
    end_foreign_keys(cx, table, effects, what, transaction).await?;
    Ok(rows)
}
