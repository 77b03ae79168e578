//! Foreign key checks: the keys that new rows reference must exist, and a removed key must no longer be referenced.
//!
//! New references lock their keys FOR KEY SHARE, so a statement that removes such a key waits. Both sides look at the newest rows.
//!
//! The commit certifies both sides by one claim. A commit with new references lists the referenced keys as read; a commit that removes keys
//! lists them as written. Without the locks, the second commit conflicts with the first one's claim.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use quire_client::IfLocked;
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_types::{ColumnId, ConstraintKind, LockMode, Lsn, TableDef, TableId};
use quire_values::TimeContext;

use crate::SqlError;
use crate::dml::batches::changed_rows::{row_ids, table_rows};
use crate::dml::constraints::foreign_key_values::as_values_of;
use crate::dml::constraints::index_keys::unique_keys;
use crate::dml::constraints::key_effects::{OutgoingKeys, distinct_of_all};
use crate::dml::constraints::referencing_rows::{first_referenced, stage_keys};
use crate::dml::own_queries::{compose, id_and_columns, own_rows, select};
use crate::dml::rules::foreign_key::{missing_referenced_key, referenced_view, still_referenced};
use crate::dml::triggers::firing::FIRE_DEFERRED;
use crate::dml::write_context::WriteContext;
use crate::names::inherited::holders;
use crate::planner::statement_context::StatementContext;
use crate::transaction::deferred_checks::PendingKeys;
use crate::transaction::locks::key_locks::{KEY_LOCKS_MAX, KeyValues};
use crate::transaction::locks::row_locks::{FoundKeys, FoundRows, concurrent, row_key};
use crate::transaction::row_keys::has_same_rows;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// Checks that the keys which new rows reference exist, and keeps them from being removed until the commit. A deferred foreign key only
/// records the keys.
pub(super) async fn check_new_references(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    outgoing: OutgoingKeys,
    what: &str,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let constraint = &table.constraints[outgoing.constraint];
    let ConstraintKind::ForeignKey { references, referenced, columns, .. } = &constraint.kind else { return Ok(()) };
    if transaction.deferred.is_deferred(table.id, constraint) {
        cx.cell.check_unrestricted(FIRE_DEFERRED)?;
        transaction.deferred.pointed(table.id, &constraint.name, outgoing.pointed);
        return Ok(());
    }
    let parent = referenced_table(*references, transaction)?;
    let keys = distinct_of_all(&outgoing.pointed, &cx.engine.held_rows.tallies)?;
    let there = hold_referenced_keys(cx, (&parent, referenced), &keys, what, transaction).await?;
    transaction.note_checked(table.id, &constraint.name, PendingKeys { pointed: vec![keys.clone()], ..PendingKeys::default() });
    let Some(first) = there.iter().position(|there| !there) else { return Ok(()) };
    let mut key = keys.slice(first, 1);
    if outgoing.may_be_outdated && find_referenced_key(cx, table, columns, &key, transaction).await?.is_none() {
        let missing: BooleanArray = there.iter().map(|there| Some(!there)).collect();
        let missing = filter_record_batch(&keys, &missing).map_err(arrow_error)?;
        let Some(other) = find_referenced_key(cx, table, columns, &missing, transaction).await? else { return Ok(()) };
        key = other;
    }
    Err(missing_referenced_key((table, columns, &constraint.name), &parent, &key, &cx.statement_time_context())?)
}

/// Returns for each foreign key value whether it exists in the referenced table or its partitions. Existing keys are locked and checked
/// again at commit, so they remain until then.
pub(crate) async fn hold_referenced_keys(
    cx: &StatementContext,
    (parent, referenced): (&Arc<TableDef>, &[ColumnId]),
    keys: &RecordBatch,
    what: &str,
    transaction: &mut Transaction,
) -> Result<Vec<bool>, SqlError> {
    let mut found = vec![false; keys.num_rows()];
    for (holder, columns) in holders(transaction.catalog(), parent, referenced) {
        let (key, wanted) = parent_key(&holder, &columns, keys, &cx.statement_time_context())?;
        let (there, checked_at) = lock_referenced(cx, &holder, &key, &wanted, transaction).await?;
        if there.contains(&true) {
            let kept = filter_record_batch(&wanted, &BooleanArray::from(there.clone())).map_err(arrow_error)?;
            transaction.write(what, holder.id, holder.version)?.read_keys(&key, &kept, checked_at)?;
        }
        found.iter_mut().zip(there).for_each(|(found, there)| *found |= there);
    }
    Ok(found)
}

/// Locks the wanted keys that exist in a table FOR KEY SHARE. Returns which keys exist, and the LSN of the read view that was checked.
///
/// A transaction with one snapshot references only rows that it can see, as in PostgreSQL, and fails with 40001 if such a row was removed
/// since.
async fn lock_referenced(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    key: &UniqueKey,
    wanted: &RecordBatch,
    transaction: &Transaction,
) -> Result<(Vec<bool>, Lsn), SqlError> {
    let (scope, source) = (transaction.scope(), cx.engine.source.as_ref());
    scope.lock_table(table.id, LockMode::RowShare).await?;
    let seen = referenced_view(&scope, || scope.newest_view([table.id]))?;
    let was_there = key.present(wanted, &transaction.key_rows_in(&seen, table, source).await?, source).await?;
    let found = filter_record_batch(wanted, &BooleanArray::from(was_there.clone())).map_err(arrow_error)?;
    scope.lock_values(table, &[KeyValues { key, values: found, modes: &[LockMode::ForKeyShare] }], KEY_LOCKS_MAX, source).await?;
    let newest = scope.newest_view([table.id])?;
    if has_same_rows(&seen, &newest, table.id) {
        return Ok((was_there, newest.lsn));
    }
    let is_there = key.present(wanted, &transaction.key_rows_in(&newest, table, source).await?, source).await?;
    let stays: Vec<bool> = was_there.iter().zip(is_there).map(|(was, is)| *was && is).collect();
    if scope.is_repeatable && stays != was_there { Err(concurrent("update")) } else { Ok((stays, newest.lsn)) }
}

pub(crate) fn referenced_table(id: TableId, transaction: &Transaction) -> Result<Arc<TableDef>, SqlError> {
    let found = transaction.catalog().tables.get(&id).cloned();
    found.ok_or_else(|| SqlError::internal("the table that a foreign key references is gone"))
}

/// Fails with 23503 if a row of the referencing table `child` references one of the keys.
pub(crate) async fn check_not_referenced(
    cx: &mut WriteContext,
    (table, referenced): (&Arc<TableDef>, &[ColumnId]),
    keys: &RecordBatch,
    (child, name): (&Arc<TableDef>, &String),
    transaction: &Transaction,
) -> Result<(), SqlError> {
    // The statement may have changed the child's definition, so it is looked up again.
    let Some(child) = transaction.catalog().tables.get(&child.id).cloned() else { return Ok(()) };
    let Some(constraint) = child.constraints.iter().find(|c| c.name == *name) else { return Ok(()) };
    let ConstraintKind::ForeignKey { columns, .. } = &constraint.kind else { return Ok(()) };
    let row = loop {
        let Some(row) = find_referenced_key(cx, &child, columns, keys, transaction).await? else { return Ok(()) };
        if Box::pin(lock_referencing(cx, &child, columns, &row, transaction)).await? {
            break row;
        }
    };
    Err(still_referenced((table, referenced), (&child, name), &row, &cx.statement_time_context())?)
}

/// Locks a row that references the key FOR KEY SHARE, as PostgreSQL does before it reports the row, because another transaction may be
/// deleting it. Returns false if the row has changed since the snapshot in which it was found.
async fn lock_referencing(
    cx: &mut StatementContext,
    child: &Arc<TableDef>,
    columns: &[ColumnId],
    key: &RecordBatch,
    transaction: &Transaction,
) -> Result<bool, SqlError> {
    let scope = cx.cell.get();

    for (table, columns) in holders(transaction.catalog(), child, columns) {
        let staged = stage_keys(cx, &table, &columns, key, None)?;
        cx.cell.permits.add_owned(table.id);
        let query = compose(cx, |binder| {
            let rows = own_rows(binder, &table);
            let joined = staged.joined_with(binder, &rows)?;
            Ok(select(binder, id_and_columns(&rows), vec![rows, joined.keys], Some(joined.condition)))
        })?;
        let Some(found) = Box::pin(cx.first_row(query)).await? else { continue };
        let (ids, row) = (row_ids(&found, 0), table_rows(&table.arrow_schema_nullable(), found.columns()[1..].to_vec())?);
        let own_key = unique_keys(cx, &table)?.into_iter().find(|key| Some(key.ordinal) == row_key(&table));
        let keys = FoundKeys::of(own_key.as_ref(), &row)?;
        let found = FoundRows { table: &table, ids: &ids, keys };
        return Ok(scope.lock_or_find_changed(&found, LockMode::ForKeyShare, IfLocked::Wait, &cx.engine.source).await?.is_empty());
    }
    Ok(true)
}

/// Returns one of `keys` that a row of `child` references, looking at the newest rows and the transaction's own.
pub(crate) async fn find_referenced_key(
    cx: &mut WriteContext,
    child: &Arc<TableDef>,
    columns: &[ColumnId],
    keys: &RecordBatch,
    transaction: &Transaction,
) -> Result<Option<RecordBatch>, SqlError> {
    cx.cell.set(newest_scope(child, transaction)?);
    let staged = stage_keys(cx, child, columns, keys, None)?;
    Ok(Box::pin(first_referenced(cx, staged)).await?.map(|row| keys.slice(row, 1)))
}

/// Returns the data that the transaction sees, advanced to the newest committed rows of the referencing table `child`.
pub(super) fn newest_scope(child: &Arc<TableDef>, transaction: &Transaction) -> Result<Scope, SqlError> {
    transaction.scope().at_newest(transaction.catalog().with_rows(child).iter().map(|table| table.id))
}

/// Returns the unique key that a foreign key references, and `keys` converted to that key's column order and types.
pub(super) fn parent_key(
    parent: &TableDef,
    referenced: &[ColumnId],
    keys: &RecordBatch,
    time_context: &TimeContext<'_>,
) -> Result<(UniqueKey, RecordBatch), SqlError> {
    let gone = || SqlError::internal("the key that a foreign key references is gone");
    let (ordinal, columns) = parent.key_over(referenced).ok_or_else(gone)?;
    let key = UniqueKey::of(parent)?.into_iter().find(|k| k.ordinal == ordinal).ok_or_else(gone)?;
    let mut arrays: Vec<ArrayRef> = vec![];
    let mut fields = vec![];
    for id in columns {
        let at = referenced.iter().position(|r| r == id).ok_or_else(gone)?;
        let column = parent.column(*id).ok_or_else(gone)?;
        arrays.push(as_values_of(column, (keys.column(at), keys.schema_ref().field(at)), time_context)?);
        fields.push(Field::new(&column.name, column.ty.arrow(), true));
    }
    let wanted = RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).map_err(arrow_error)?;
    Ok((key, wanted))
}
