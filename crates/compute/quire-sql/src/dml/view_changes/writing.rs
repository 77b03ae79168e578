//! Writes the rows of a refreshed view. Old rows are deleted and not truncated, so that no reader has to wait.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_binder::tree::HiddenColumn;
use quire_types::TableDef;
use quire_views::{INTERVAL_TOO_LONG, Way};

use crate::SqlError;
use crate::dml::batches::insert::insert_query;
use crate::dml::batches::row_sink::{finish_rows, row_sink};
use crate::dml::column_defaults::complete_rows;
use crate::dml::own_queries::{compose, hold_rows, select, stored_rows};
use crate::dml::view_changes::changed_rows::{Basis, RowsMark};
use crate::dml::view_changes::differences::{Difference, difference, row_ids};
use crate::dml::view_changes::kept::Kept;
use crate::dml::view_changes::prepared::PreparedView;
use crate::dml::view_changes::steps::Refresh;
use crate::dml::write_context::WriteContext;
use crate::planner::query;
use crate::transaction::state::Transaction;

const WHAT: &str = "REFRESH MATERIALIZED VIEW";

/// Writes the changes that make a view equal to its query at the transaction's snapshot, and brings `kept` there. Without a basis, for the
/// given reason, all rows are recomputed. Returns the way taken, and the mark that the view's table has after the commit. `cx` must act as
/// the view's owner.
pub(crate) async fn bring_up_to_date(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    PreparedView { bound, shape, programs, .. }: &mut PreparedView,
    basis: Result<Basis<'_>, &'static str>,
    kept: &mut Kept,
    transaction: &mut Transaction,
) -> Result<(Way, RowsMark), SqlError> {
    let found = match (&*shape, basis) {
        (Ok(shape), Ok(basis)) => {
            let mut refresh = Refresh { cx, transaction, table, shape, last_id: bound.last_id, programs };
            Box::pin(difference(&mut refresh, kept, &basis)).await?
        }
        (&Err(reason), _) | (_, Err(reason)) => Err(reason),
    };
    let reason = match found {
        Ok(Difference { way, outdated, new_rows }) => {
            kept.count_memory(&cx.engine.held_rows);
            let deleted = delete(table, &mut outdated.into_iter(), transaction)?;
            let inserted = Box::pin(insert(cx, table, &new_rows, transaction)).await?;
            return Ok((way, certify(table, deleted, inserted, transaction)?));
        }
        Err(reason) => reason,
    };
    *kept = Kept::default();
    let mut known_rows = None;
    if let Ok(shape) = &*shape
        && reason != INTERVAL_TOO_LONG
    {
        let mut refresh = Refresh { cx, transaction, table, shape, last_id: bound.last_id, programs };
        known_rows = Box::pin(kept.load(&mut refresh)).await?;
        kept.count_memory(&cx.engine.held_rows);
    }
    let outdated = compose(cx, |binder| {
        let stored = stored_rows(binder, table);
        Ok(select(binder, vec![stored.hidden(HiddenColumn::RowId)], vec![stored], None))
    })?;
    let outdated = hold_rows(cx, outdated, transaction).await?;
    let deleted = delete(table, &mut row_ids(&outdated), transaction)?;
    let inserted = match known_rows {
        Some(rows) => Box::pin(insert(cx, table, &[rows], transaction)).await?,
        None => {
            let planned = query::plan(&cx.context, &cx.cell, bound.query.clone()).await?;
            Box::pin(insert_query(cx, table, (0..table.columns.len()).collect(), planned, WHAT, transaction)).await?
        }
    };
    Ok((Way::Full(reason), certify(table, deleted, inserted, transaction)?))
}

/// Deletes the rows with these ids, and returns their number.
fn delete(table: &TableDef, ids: &mut dyn Iterator<Item = u64>, transaction: &mut Transaction) -> Result<u64, SqlError> {
    let write = transaction.write(WHAT, table.id, table.version)?;
    write.footprint.give_up();
    write.delete(ids)?;
    Ok(write.own.deleted.len())
}

async fn insert(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    rows: &[RecordBatch],
    transaction: &mut Transaction,
) -> Result<u64, SqlError> {
    let targets: Vec<usize> = (0..table.columns.len()).collect();
    let mut sink = row_sink(cx, table, WHAT, transaction).await?;
    for batch in rows {
        if batch.num_rows() > 0 {
            let completed = complete_rows(cx, table, &targets, batch).await?;
            sink.push(cx, completed, transaction).await?;
        }
    }
    finish_rows(cx, sink, transaction).await
}

/// Makes the log reject the commit if another transaction has written the view since the snapshot. Returns the view's new mark.
fn certify(table: &TableDef, deleted: u64, inserted: u64, transaction: &mut Transaction) -> Result<RowsMark, SqlError> {
    let (before, lsn) = (RowsMark::of(transaction.view(), table.id), transaction.view().lsn);
    if deleted + inserted > 0 {
        let write = transaction.write(WHAT, table.id, table.version)?;
        (write.unwritten, write.table_checked_at) = (true, Some(lsn));
    }
    Ok(before.after(deleted, inserted))
}
