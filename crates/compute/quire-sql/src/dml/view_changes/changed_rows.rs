//! Reads the rows by which two snapshots of a table differ.
//!
//! Row ids are never reused. So the inserted rows are those from the old snapshot's next row id on, and the deleted rows are among those
//! that the new snapshot marks as deleted or that storage has purged meanwhile. The tables' row counts prove that none was missed.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, UInt64Array};
use arrow::compute::take;
use arrow::record_batch::RecordBatch;
use futures::future::try_join_all;
use quire_binder::tree;
use quire_client::{StorageClient, View};
use quire_error::sqlstate;
use quire_operators::errors::{datafusion_error, scan_error};
use quire_scan::OwnRows;
use quire_table::indexes::unique_key::arrow_error;
use quire_table::permits::Purpose;
use quire_table::provider::QuireTable;
use quire_types::{Lsn, RowId, RowSet, SqlType, TableDef, TableId};
use quire_views::JoinedTable;

use crate::SqlError;
use crate::dml::own_queries::{batch_of, with_integers};
use crate::planner::statement_context::StatementContext;

/// The most inserted and deleted rows of one table from which a view is refreshed. They are held in memory, and joining more of them is
/// seldom faster than running the whole query.
const CHANGED_ROWS_MAX: u64 = 100_000;
/// The most deleted or inserted rows that are read before they count against the memory limit.
const STEP_ROWS: usize = 4096;
pub(super) const TOO_MANY_ROWS: &str = "too many rows have changed";

/// The snapshot at which a view equals its query.
pub(crate) struct Basis<'a> {
    pub(crate) view: &'a View,
    /// For each table, rows that have been purged since. The transaction's snapshot does not have them.
    pub(crate) purged: &'a BTreeMap<TableId, RowSet>,
}

/// A table's next row id and its number of rows. Two snapshots of a table with equal marks have the same rows.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RowsMark {
    next_row_id: RowId,
    pub(super) rows: u64,
}

impl RowsMark {
    pub(crate) fn of(view: &View, table: TableId) -> RowsMark {
        view.tables.get(&table).map(|rows| RowsMark { next_row_id: rows.next_row_id, rows: rows.row_count() }).unwrap_or_default()
    }

    /// Returns the table's mark after a commit that deletes and inserts so many rows.
    pub(super) fn after(self, deleted: u64, inserted: u64) -> RowsMark {
        RowsMark { next_row_id: RowId(self.next_row_id.0 + inserted), rows: (self.rows + inserted).saturating_sub(deleted) }
    }

    /// Returns how many rows were inserted, and how many deleted, since an earlier mark, in one sum.
    fn changes_since(self, old: RowsMark) -> u64 {
        let inserted = self.next_row_id.0.saturating_sub(old.next_row_id.0);
        inserted + (old.rows + inserted).saturating_sub(self.rows)
    }
}

/// Returns the deleted rows of a table that the node has seen purged, if it has followed the log since `lsn`.
pub(crate) fn purged_rows(client: &StorageClient, table: TableId, lsn: Lsn) -> RowSet {
    let [mut newer, older] = client.purged_since(table, lsn).unwrap_or_default();
    newer.add(&older);
    newer
}

/// Reads the rows that were deleted from or inserted into a table and its partitions since the basis: the columns that the view reads, and
/// the sign -1 or 1. The inner error is the reason why the changes are of no use.
pub(super) async fn table_changes(
    cx: &StatementContext,
    joined: &JoinedTable,
    basis: &Basis<'_>,
    now: &View,
) -> Result<Result<Vec<RecordBatch>, &'static str>, SqlError> {
    let mut count = 0;
    let mut reads = vec![];
    for part in joined.parts(&now.catalog) {
        let marks = [basis.view, now].map(|view| RowsMark::of(view, part.id));
        if marks[0] != marks[1] {
            count += marks[1].changes_since(marks[0]);
            reads.push(signed_rows(cx, joined, part, basis, now));
        }
    }
    if count > CHANGED_ROWS_MAX {
        return Ok(Err(TOO_MANY_ROWS));
    }
    let parts: Result<Vec<Vec<RecordBatch>>, &'static str> = try_join_all(reads).await?.into_iter().collect();
    Ok(parts.map(|parts| parts.concat()))
}

/// Opens a table or one of its partitions at a snapshot, with the statement's permit.
async fn table_at(cx: &StatementContext, joined: &JoinedTable, part: &Arc<TableDef>, view: &View) -> Result<QuireTable, SqlError> {
    let purpose = if joined.table.purpose == tree::Purpose::Select { Purpose::Select } else { Purpose::Find };
    let permit = cx.cell.permits.table(part, purpose, &cx.cell.catalog())?;
    let rows = cx.cell.source().rows(view, permit).await.map_err(scan_error)?;
    Ok(QuireTable::new(part.clone(), rows, view.lsn, OwnRows::default(), cx.cell.source().clone()))
}

/// Reads the share of one table with rows in [`table_changes`].
async fn signed_rows(
    cx: &StatementContext,
    joined: &JoinedTable,
    part: Arc<TableDef>,
    basis: &Basis<'_>,
    now: &View,
) -> Result<Result<Vec<RecordBatch>, &'static str>, SqlError> {
    let columns = &joined.positions_in(&part).ok_or_else(|| SqlError::internal("a partition lacks a column of its table"))?;
    let old = table_at(cx, joined, &part, basis.view).await?;
    let new = table_at(cx, joined, &part, now).await?;
    let (first_new, old_rows, new_rows) = (old.view.next_row_id, old.view.row_count(), new.view.row_count());
    let mut gone = new.view.deleted.clone();
    basis.purged.get(&part.id).into_iter().for_each(|purged| gone.add(purged));
    gone.remove(&old.view.deleted);
    let added = new.view.next_row_id.0.saturating_sub(first_new.0);
    let gone: Vec<u64> = gone.iter().take_while(|id| *id < first_new).take(CHANGED_ROWS_MAX as usize + 1).map(|id| id.0).collect();
    if gone.len() as u64 + added > CHANGED_ROWS_MAX {
        return Ok(Err(TOO_MANY_ROWS));
    }
    let come: Vec<u64> = (first_new.0..first_new.0 + added).filter(|id| !new.view.deleted.contains(RowId(*id))).collect();
    let mut rows = vec![];
    let [mut deleted, mut inserted] = [0; 2];
    let count_of = |batches: &[RecordBatch]| batches.iter().map(|rows| rows.num_rows() as u64).sum::<u64>();
    for step in 0..come.len().max(gone.len()).div_ceil(STEP_ROWS) {
        let [come, gone] = [&come, &gone].map(|ids| ids.chunks(STEP_ROWS).nth(step).unwrap_or_default());
        // The new rows come from storage, and the old ones are read meanwhile.
        let (come, gone) = futures::try_join!(read(&new, columns, come, 1), read(&old, columns, gone, -1))?;
        deleted += count_of(&gone);
        inserted += count_of(&come);
        match gone.into_iter().chain(come).try_for_each(|batch| cx.engine.held_rows.push(&mut rows, batch)) {
            Err(error) if error.code == sqlstate::OUT_OF_MEMORY => return Ok(Err("the changed rows do not fit into memory")),
            pushed => pushed?,
        }
    }
    Ok(if old_rows + inserted == new_rows + deleted { Ok(rows) } else { Err("the node has not seen all deleted rows") })
}

/// Reads those rows with the ascending `ids` that a table has, each with `sign`.
async fn read(table: &QuireTable, columns: &[usize], ids: &[u64], sign: i64) -> Result<Vec<RecordBatch>, SqlError> {
    let mut parts = quire_changes::rows_in_segments(table, columns, ids).await?;
    for (first, batch) in table.delta().await.map_err(datafusion_error)? {
        let [start, end] = [first.0, first.0 + batch.num_rows() as u64].map(|bound| ids.partition_point(|id| *id < bound));
        if start < end {
            let positions: UInt64Array = ids[start..end].iter().map(|id| id - first.0).collect();
            let taken = columns.iter().map(|at| take(batch.column(*at), &positions, None).map_err(arrow_error));
            parts.push((end - start, taken.collect::<Result<_, _>>()?));
        }
    }
    let schema = table.def.arrow_schema();
    let signed = |(count, values): (usize, Vec<ArrayRef>)| {
        let batch = batch_of(columns.iter().map(|at| schema.fields()[*at].clone()).zip(values).collect(), count)?;
        with_integers(&batch, SqlType::Int8, vec![sign; count])
    };
    parts.into_iter().map(signed).collect()
}
