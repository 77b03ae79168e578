//! Enforces foreign keys after a statement has written its rows, and runs CASCADE, SET NULL and SET DEFAULT for removed referenced keys. An
//! action is a statement of its own, so it may recurse into this module. `foreign_keys` has the checks and the locks.

use std::sync::Arc;

use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use futures::future::BoxFuture;
use quire_binder::tree::Source;
use quire_settings::definer::Definition;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ColumnId, ConstraintKind, LockMode, ReferentialAction, TableDef};

use crate::SqlError;
use crate::dml::batches::changed_rows::row_ids;
use crate::dml::batches::found_rows::QueryProgress;
use crate::dml::batches::update_delete::change_rows;
use crate::dml::constraints::exclusions::enforce_exclusion;
use crate::dml::constraints::foreign_keys::{check_new_references, check_not_referenced, newest_scope, parent_key};
use crate::dml::constraints::key_effects::{IncomingKeys, KeyEffects, RemovedKeys, removed_referenced_keys};
use crate::dml::constraints::referencing_rows::{PREPARED_KEYS_MAX, StagedKeys, stage_keys};
use crate::dml::constraints::unique_keys::keys_present;
use crate::dml::own_queries::{compose, redirecting};
use crate::dml::rows::row_change::RowChange;
use crate::dml::rows::row_run::RowOutcome;
use crate::dml::rules::foreign_key::KeyAction;
use crate::dml::table_cache::prepared_for;
use crate::dml::triggers::firing::{FIRE_DEFERRED, triggers};
use crate::dml::triggers::trigger_access::{TableAccess, table_access};
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::{Inputs, STAGED};
use crate::transaction::access::identity::ActingAs;
use crate::transaction::deferred_checks::PendingKeys;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// Enforces exclusion constraints and foreign keys for rows that a statement has already added to the transaction.
///
/// A referential action may call this function recursively. The boxed future cuts the cycle in the compiler's proof that the future is
/// `Send`.
pub(crate) fn enforce_foreign_keys<'a>(
    cx: &'a mut WriteContext,
    table: &'a Arc<TableDef>,
    effects: KeyEffects,
    what: &'a str,
    transaction: &'a mut Transaction,
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(enforce(cx, table, effects, what, transaction))
}

async fn enforce(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    effects: KeyEffects,
    what: &str,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let KeyEffects { outgoing, incoming, excluding, memory: _memory, rows_may_move: _ } = effects;
    for excluding in excluding {
        enforce_exclusion(cx, table, excluding, what, transaction).await?;
    }
    for incoming in incoming {
        for updated in [false, true] {
            let Some(gone) = removed_referenced_keys(&incoming, updated, &cx.engine.held_rows.tallies)? else { continue };
            enforce_removed_keys(cx, table, &incoming, &gone, what, transaction).await?;
        }
    }
    for outgoing in outgoing.into_iter().filter(|o| !o.pointed.is_empty()) {
        check_new_references(cx, table, outgoing, what, transaction).await?;
    }
    Ok(())
}

/// Applies the action of each foreign key that references removed keys: deletes or updates the referencing rows, or fails with 23503.
async fn enforce_removed_keys(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    incoming: &IncomingKeys,
    gone: &RemovedKeys,
    what: &str,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (key, wanted) = parent_key(table, &incoming.columns, &gone.keys, &cx.statement_time_context())?;
    let pointing = cx.engine.references.to(table.id, transaction.catalog());
    let scope = transaction.scope();
    for child in pointing.iter().flat_map(|(child, _)| scope.catalog.descendants(child)) {
        scope.lock_table(child.id, LockMode::RowShare).await?;
    }
    // Every later search for referencing rows uses this view or a newer one.
    let checked_at = scope.newest_view([table.id])?.lsn;
    drop(scope);
    transaction.write(what, table.id, table.version)?.claim_keys(&key, &wanted, checked_at)?;
    let mut is_deferred = false;
    let pointing: Vec<_> = pointing
        .into_iter()
        .filter_map(|(child, constraint)| match &constraint.kind {
            ConstraintKind::ForeignKey { columns, referenced, .. } if *referenced == incoming.columns => {
                let action = KeyAction::of(&constraint, gone.updated)?;
                if action.can_be_deferred() && transaction.deferred.is_deferred(child.id, &constraint) {
                    transaction.deferred.gone(child.id, &constraint.name, gone.keys.clone());
                    is_deferred = true;
                    return None;
                }
                transaction.note_checked(
                    child.id,
                    &constraint.name,
                    PendingKeys { gone: vec![gone.keys.clone()], ..PendingKeys::default() },
                );
                Some((child, constraint.name.clone(), columns.clone(), action))
            }
            _ => None,
        })
        .collect();
    if is_deferred {
        cx.cell.check_unrestricted(FIRE_DEFERRED)?;
    }
    for (child, name, _, action) in &pointing {
        if action.kind == ReferentialAction::Restrict {
            check_not_referenced(cx, (table, &incoming.columns), &gone.keys, (child, name), transaction).await?;
        }
    }
    for (child, _, columns, action) in &pointing {
        if !action.changes_rows() {
            continue;
        }
        if needs_action_per_key(cx, child, action, gone, transaction)? {
            Box::pin(apply_action_per_key(cx, child, columns, action, gone, transaction)).await?;
        } else {
            Box::pin(apply_action(cx, child, columns, action, gone, transaction)).await?;
        }
    }
    if pointing.iter().any(|(.., action)| action.may_leave_references()) {
        // Another row may have the key by now.
        let there = keys_present(cx, table, &key, &wanted, transaction).await?;
        let missing: BooleanArray = there.iter().map(|there| Some(!there)).collect();
        let missing = filter_record_batch(&gone.keys, &missing).map_err(arrow_error)?;
        if missing.num_rows() > 0 {
            for (child, name, _, action) in &pointing {
                if action.may_leave_references() {
                    check_not_referenced(cx, (table, &incoming.columns), &missing, (child, name), transaction).await?;
                }
            }
        }
    }
    Ok(())
}

/// Whether a referential action runs as one statement per key, as in PostgreSQL. This matters if the child's BEFORE triggers access tables:
/// they get the rows in the order of their parents, and may change the rows of a later parent. Swapped keys must be handled in one
/// statement, or a row would be updated twice.
fn needs_action_per_key(
    cx: &StatementContext,
    child: &Arc<TableDef>,
    action: &KeyAction,
    gone: &RemovedKeys,
    transaction: &Transaction,
) -> Result<bool, SqlError> {
    let set: Vec<usize> = action.set.iter().filter_map(|id| child.columns.iter().position(|c| c.id == *id)).collect();
    let Some(triggers) = triggers(cx, child, &set, transaction)?.filter(|_| gone.keys.num_rows() > 1) else { return Ok(false) };
    let operation = if action.kind == ReferentialAction::Cascade && !gone.updated { Operation::Delete } else { Operation::Update };
    Ok(table_access(&triggers.before_row(&[operation]), transaction.catalog()) >= TableAccess::Reads && !gone.has_reused_key()?)
}

/// Runs a referential action once for each referenced key, then once for all other keys, for which a trigger may have added rows.
async fn apply_action_per_key(
    cx: &mut WriteContext,
    child: &Arc<TableDef>,
    columns: &[ColumnId],
    action: &KeyAction,
    gone: &RemovedKeys,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    cx.cell.set(newest_scope(child, transaction)?);
    let count = gone.keys.num_rows();
    let staged = stage_keys(cx, child, columns, &gone.keys, None)?;
    let query = compose(cx, |binder| staged.referenced(binder))?;
    let mut is_unused = vec![true; count];
    for found in cx.all_rows(query).await? {
        row_ids(&found, 0).into_iter().for_each(|row| is_unused[row as usize] = false);
    }
    for row in (0..count).filter(|row| !is_unused[*row]) {
        Box::pin(apply_action(cx, child, columns, action, &gone.row(row), transaction)).await?;
    }
    if is_unused.contains(&true) {
        Box::pin(apply_action(cx, child, columns, action, &gone.chosen(&is_unused.into())?, transaction)).await?;
    }
    Ok(())
}

/// Runs CASCADE, SET NULL or SET DEFAULT as a separate statement on the referencing table, as that table's owner.
async fn apply_action(
    cx: &mut WriteContext,
    child: &Arc<TableDef>,
    columns: &[ColumnId],
    action: &KeyAction,
    gone: &RemovedKeys,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    cx.cell.set(newest_scope(child, transaction)?);
    cx.cell.permits.add_owned(child.id);
    let staged = stage_keys(cx, child, columns, &gone.keys, gone.after.as_ref())?;
    let definer = cx.cell.definer_of(Definition::Table(child), transaction.catalog())?;
    if definer.is_caller(cx.cell.identity()?.current) {
        return Box::pin(run_action(cx, staged, action, transaction)).await;
    }
    let _as_owner = ActingAs::owner_in_action(&cx.cell, &definer);
    Box::pin(run_action(cx, staged, action, transaction)).await
}

/// Runs a foreign key's referential action for the rows that reference the deleted or updated keys.
pub(super) async fn run_action(
    cx: &mut WriteContext,
    mut keys: StagedKeys,
    action: &KeyAction,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (mut found, _pin) = (QueryProgress::NotRun, transaction.pin_ids(Some(keys.child.id)));
    if let Some(listed) = keys.listed.take_if(|listed| listed.num_rows() <= PREPARED_KEYS_MAX) {
        let prepared = prepared_for(
            cx,
            &keys.child,
            |cached| &mut cached.key_actions,
            &format!("{} {action:?}", keys.shape()),
            || {
                let mut change = compose(cx, |binder| keys.action(binder, action))?;
                change.walk_mut(&mut redirecting(&Source::Ephemeral(keys.rows.number), &Source::Ephemeral(STAGED)));
                Ok(RowChange::new(cx, &change))
            },
        )?;
        if let Some(change) = prepared.as_ref() {
            match Box::pin(change.run(cx, transaction, Inputs { parameters: &[], rows_max: None, staged: &[&keys.batches] })).await? {
                RowOutcome::Done(..) => return Ok(()),
                RowOutcome::UseBatchWriter(left) => found = left,
            }
        }
        keys.listed = Some(listed);
    }
    let change = Arc::new(compose(cx, |binder| keys.action(binder, action))?);
    Box::pin(change_rows(cx, change, found, None, transaction)).await.map(drop)
}
