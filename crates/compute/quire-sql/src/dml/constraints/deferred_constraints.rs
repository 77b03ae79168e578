//! DEFERRABLE constraints: the checks at the end of the transaction or at SET CONSTRAINTS.
//!
//! For a foreign key, a statement records the keys that its new rows reference and the referenced keys that it removed. At the end, a key
//! is a violation only if it is then both missing and referenced, so the transaction may repair it in between. For a unique key, a
//! statement records the keys of its new rows, and at the end no two rows may share one. The keys are then claimed for the commit, as a
//! statement claims immediate keys, so that no other transaction commits the same key.

use std::sync::Arc;

use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use quire_client::{IfLocked, WantedLock};
use quire_error::sqlstate;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ConstraintKind, LockMode, TableDef};

use crate::SqlError;
use crate::dml::constraints::exclusions::check_exclusion_of_earlier_rows;
use crate::dml::constraints::foreign_keys::{
    check_not_referenced, find_referenced_key, hold_referenced_keys, parent_key, referenced_table,
};
use crate::dml::constraints::key_effects::distinct_of_all;
use crate::dml::constraints::unique_keys::check_distinct;
use crate::dml::rules::foreign_key::missing_referenced_key;
use crate::dml::triggers::firing::fire_deferred;
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::deferred_checks::{Key, PendingKeys};
use crate::transaction::locks::key_locks::{KEY_LOCKS_MAX, key_names};
use crate::transaction::state::Transaction;

/// The most values of deferred foreign keys that are locked in advance, in one request. With more values, the checks take longer than a
/// round trip for their locks, so little would be saved.
const AHEAD_KEYS_MAX: usize = 256;

/// Fires the deferred triggers and runs the deferred checks of the constraints `keys`, or of all constraints if `keys` is `None`.
pub(crate) async fn check_deferred(cx: &mut WriteContext, keys: Option<&[Key]>, transaction: &mut Transaction) -> Result<(), SqlError> {
    loop {
        // A trigger's changes may queue further triggers.
        let fired = transaction.deferred.take_pending_triggers(keys);
        if fired.is_empty() {
            break;
        }
        for (trigger, events) in fired {
            fire_deferred(cx, &trigger, &events, transaction).await?;
        }
    }
    let due: Vec<(Key, PendingKeys)> = transaction.deferred.take(keys).into_iter().collect();
    if due.len() > 1 {
        Box::pin(lock_referenced_ahead(cx, &due, transaction)).await?;
    }
    for (constraint, waiting) in due {
        check_deferred_keys(cx, &constraint, waiting.clone(), transaction).await?;
        let of_table =
            transaction.catalog().tables.get(&constraint.0).and_then(|table| table.constraints.iter().find(|c| c.name == constraint.1));
        if of_table.is_some_and(|def| matches!(def.kind, ConstraintKind::ForeignKey { .. })) {
            transaction.note_checked(constraint.0, &constraint.1, waiting);
        }
    }
    Ok(())
}

/// Locks the keys that several foreign keys reference in one request, which spares each check a round trip.
async fn lock_referenced_ahead(cx: &StatementContext, due: &[(Key, PendingKeys)], transaction: &Transaction) -> Result<(), SqlError> {
    let (scope, time_context, mut wanted) = (transaction.scope(), cx.statement_time_context(), vec![]);
    for ((table, name), waiting) in due {
        let kind = scope.catalog.tables.get(table).and_then(|table| table.constraints.iter().find(|c| c.name == *name)).map(|c| &c.kind);
        let Some(ConstraintKind::ForeignKey { references, referenced, .. }) = kind else { continue };
        let (parent, rows) =
            (referenced_table(*references, transaction)?, waiting.pointed.iter().map(RecordBatch::num_rows).sum::<usize>());
        if parent.is_partitioned() || wanted.len() + rows > AHEAD_KEYS_MAX || !scope.locks_keys(parent.id, rows, KEY_LOCKS_MAX) {
            continue;
        }
        scope.lock_table(parent.id, LockMode::RowShare).await?;
        for keys in &waiting.pointed {
            let (key, values) = parent_key(&parent, referenced, keys, &time_context)?;
            wanted.extend(key_names(parent.id, &key, &values)?.into_iter().map(|name| WantedLock::new(name, LockMode::ForKeyShare)));
        }
    }
    scope.locks.take(&wanted, IfLocked::WaitAhead, scope.view.lsn).await.map(drop)
}

/// Checks one deferred constraint against the keys that were recorded for it.
pub(super) async fn check_deferred_keys(
    cx: &mut WriteContext,
    (table, name): &Key,
    waiting: PendingKeys,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    // A table or constraint that was dropped meanwhile needs no check.
    let Some(child) = transaction.catalog().tables.get(table).cloned() else { return Ok(()) };
    let Some(constraint) = child.constraints.iter().find(|c| c.name == *name) else { return Ok(()) };
    if constraint.kind.unique_columns().is_some() {
        return check_distinct(cx, &child, name, &waiting.added, transaction).await;
    }
    if constraint.kind.exclusion().is_some() {
        return check_exclusion_of_earlier_rows(cx, &child, constraint, &waiting.added, transaction).await;
    }
    let ConstraintKind::ForeignKey { columns, references, referenced, .. } = &constraint.kind else { return Ok(()) };
    let parent = referenced_table(*references, transaction)?;
    for (keys, gone) in [(waiting.pointed, false), (waiting.gone, true)] {
        if keys.is_empty() {
            continue;
        }
        let keys = distinct_of_all(&keys, &cx.engine.held_rows.tallies)?;
        let there = hold_referenced_keys(cx, (&parent, referenced), &keys, "INSERT", transaction).await?;
        let missing: BooleanArray = there.iter().map(|there| Some(!there)).collect();
        let missing = filter_record_batch(&keys, &missing).map_err(arrow_error)?;
        if gone && missing.num_rows() > 0 {
            check_not_referenced(cx, (&parent, referenced), &missing, (&child, name), transaction).await?;
        }
        if !gone
            && missing.num_rows() > 0
            && let Some(row) = find_referenced_key(cx, &child, columns, &missing, transaction).await?
        {
            return Err(missing_referenced_key((&child, columns, name), &parent, &row, &cx.statement_time_context())?);
        }
    }
    Ok(())
}

/// Fails with 55006 if a table has pending deferred triggers or checks. Its definition must not change then, because recorded keys have the
/// columns' types. A unique key counts only if it has a duplicate now, as in PostgreSQL.
pub(crate) async fn check_no_pending_events(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let pending =
        || SqlError::new(sqlstate::OBJECT_IN_USE, format!("cannot ALTER TABLE \"{}\" because it has pending trigger events", table.name));
    if transaction.deferred.has_pending_triggers(table.id) {
        return Err(pending());
    }
    for constraint in &table.constraints {
        let key = (table.id, constraint.name.clone());
        let Some(waiting) = transaction.deferred.waiting.remove(&key) else { continue };
        if constraint.kind.unique_columns().is_none() {
            return Err(pending());
        }
        match check_distinct(cx, table, &constraint.name, &waiting.added, transaction).await {
            Err(error) if error.code == sqlstate::UNIQUE_VIOLATION => return Err(pending()),
            checked => checked?,
        }
    }
    Ok(())
}
