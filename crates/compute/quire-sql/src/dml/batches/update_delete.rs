//! UPDATE and DELETE for batches: a query finds the rows and computes their new versions, and the transaction records both.

use std::sync::Arc;

use quire_binder::tree::{Change, CheckKind, Source};
use quire_types::LockMode;

use crate::SqlError;
use crate::dml::batches::change_queries::joined_columns;
use crate::dml::batches::change_start::{WriteIntent, WriteMode, begin_change};
use crate::dml::batches::changed_rows::{ChangedRows, changed_columns, row_ids, table_rows};
use crate::dml::batches::changed_views::change_instead;
use crate::dml::batches::found_rows::{Batches, QueryProgress, find_rows};
use crate::dml::batches::newer_versions::{NewerVersions, find_newer_versions, lock_batch};
use crate::dml::batches::table_change::{before_change, end_change, table_change, write_changed};
use crate::dml::change_kinds::assignments;
use crate::dml::constraints::row_checks::enforce_checks;
use crate::dml::new_ids::{NewIds, is_positioned};
use crate::dml::returning::{ChangeOutcome, with_joined};
use crate::dml::triggers::firing::filter_rows;
use crate::dml::write_context::WriteContext;
use crate::transaction::pending_write::slices;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// Runs an UPDATE or DELETE on one table's own rows. For a partition or child table, `whole` is the write mode of the enclosing statement.
pub(crate) async fn change_rows(
    cx: &mut WriteContext,
    change: Arc<Change>,
    found: QueryProgress,
    whole: Option<WriteMode>,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let found = Box::pin(find_rows(cx, &change, found, transaction)).await?;
    let set = assignments(&change).map(|set| set.columns.as_slice());
    if let Source::View(..) = change.target.source {
        return Box::pin(change_instead(cx, &change, set, found, transaction)).await;
    }
    change_found(cx, &change, set, found, whole, transaction).await
}

/// Updates the columns `set` of the found rows, or deletes the rows if `set` is `None`. Each found row has the row id, the table's columns
/// and the new values. A DELETE may have NULLs in the columns that it [does not need](super::found_rows::deleted_rows).
async fn change_found(
    cx: &mut WriteContext,
    statement: &Arc<Change>,
    set: Option<&[usize]>,
    mut found: Batches,
    whole: Option<WriteMode>,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let (table, follows_rows) = (&statement.table(), statement.views.is_empty() && !transaction.is_repeatable());
    let queried = whole.as_ref().and_then(|mode| mode.queried.clone()).unwrap_or_else(|| statement.clone());
    let joined = joined_columns(&queried).len();
    let mut newer = follows_rows.then(|| NewerVersions::new(queried, cx.cell.get()));
    let (what, operation) = if set.is_some() { ("UPDATE", Operation::Update) } else { ("DELETE", Operation::Delete) };
    let (parts, operations) = (std::slice::from_ref(table), [operation]);
    let intent = WriteIntent {
        what,
        table,
        parts,
        operations: &operations,
        set: set.unwrap_or_default(),
        finds_rows: true,
        is_staged: found.is_staged(),
    };
    let begun = begin_change(cx, &intent, whole, transaction).await?;
    let mut change = table_change(cx, &intent, begun, transaction).await?;
    let changed = set.map(|set| changed_columns(cx, table, set));
    let schema = table.arrow_schema_nullable();
    let (mut count, mut shown) = (0, vec![]);
    change.locks_as_found = true;
    // A trigger's row could be taken for the new version of a row that has left the partition.
    let is_followed = is_positioned(statement) && !(change.has_triggers() && change.mode().moves_within.is_some());
    let (new_ids, mut under_cursor) = (NewIds::from_now(table.id, transaction), None);
    loop {
        let Some(batch) = found.next(cx, transaction).await? else {
            let Some(newer) = &mut newer else { break };
            let Some(again) = Box::pin(find_newer_versions(cx, change.target(), newer, transaction)).await? else { break };
            found = again;
            continue;
        };
        let mode = changed.as_ref().map_or(LockMode::Delete, |changed| changed.lock_mode(&batch));
        let batch = lock_batch(cx, change.target(), (batch, mode), newer.as_mut(), transaction).await?;
        for batch in slices(batch, change.rows_at_once()) {
            let mut batch = filter_rows(&batch, &change.take_each(&row_ids(&batch, 0), operation, transaction)?)?;
            if batch.num_rows() == 0 {
                continue;
            }
            let before = table_rows(&schema, batch.columns()[1..=table.columns.len()].to_vec())?;
            let after = changed.as_ref().map(|changed| changed.replaced(&batch)).transpose()?;
            let (rows, stays) = before_change(cx, &mut change, ChangedRows { ids: row_ids(&batch, 0), before, after }, transaction).await?;
            if let Some(stays) = stays {
                batch = filter_rows(&batch, &stays)?;
            }
            if let Some(after) = &rows.after {
                enforce_checks(cx, statement, CheckKind::Updated, after).await?;
            }
            under_cursor = under_cursor.or(rows.ids.first().copied().filter(|_| is_followed));
            let rows = write_changed(cx, &mut change, rows, transaction).await?;
            if rows.num_rows() == 0 {
                continue;
            }
            count += rows.num_rows() as u64;

            enforce_checks(cx, statement, CheckKind::View, &rows).await?;
            if statement.returning.is_some() {
                cx.engine.held_rows.push(&mut shown, with_joined(&rows, &batch, joined)?)?;
            }
        }
    }
    end_change(cx, change, &operations, transaction).await?;
    if let Some(id) = under_cursor {
        new_ids.record_successor(id, set.is_some(), transaction);
    }
    Ok(ChangeOutcome { rows: shown, ..ChangeOutcome::rows(what, count) })
}
