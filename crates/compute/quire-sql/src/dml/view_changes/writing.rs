//! Runs the queries of a refresh and writes the view's rows. Old rows are deleted and not truncated, so that no reader has to wait.

use std::collections::BTreeMap;
use std::collections::hash_map::{Entry, HashMap};
use std::sync::Arc;

use arrow::array::{Array, AsArray};
use arrow::compute::filter_record_batch;
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use quire_binder::tree::Id;
use quire_client::View;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{RowSet, TableDef, TableId};

use crate::SqlError;
use crate::dml::batches::insert::insert_query;
use crate::dml::batches::row_sink::{finish_rows, row_sink};
use crate::dml::column_defaults::complete_rows;
use crate::dml::own_queries::{compose, compose_after, hold_rows, stage};
use crate::dml::view_changes::changed_rows::{RowsMark, signed_rows, table_at};
use crate::dml::view_changes::prepared::{PreparedView, Programs, few_rows};
use crate::dml::view_changes::queries::{self, GroupChanges, LEADING_COLUMNS};
use crate::dml::view_changes::shape::Shape;
use crate::dml::write_context::WriteContext;
use crate::planner::query;
use crate::program::prepared_query::{PreparedQuery, STAGED};
use crate::transaction::state::Transaction;

const WHAT: &str = "REFRESH MATERIALIZED VIEW";

/// How a refresh has computed the view's rows.
#[derive(Clone, Copy)]
pub(crate) enum Way {
    /// The changes were added to the view's counts and sums.
    Changes,
    /// The groups that changed rows touch were recomputed.
    Groups,
    /// The whole query was run, for this reason.
    Full(&'static str),
}

/// The snapshot at which a view equals its query.
pub(crate) struct Basis<'a> {
    pub(crate) view: &'a View,
    /// For each table, rows that have been purged since. The transaction's snapshot does not have them.
    pub(crate) purged: &'a BTreeMap<TableId, RowSet>,
}

/// Writes the changes that make a view equal to its query at the transaction's snapshot. Without a basis, for the given reason, all rows
/// are recomputed. Returns the way taken, and the mark that the view's table has after the commit. `cx` must act as the view's owner.
pub(crate) async fn bring_up_to_date(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    PreparedView { bound, shape, programs, .. }: &mut PreparedView,
    basis: Result<Basis<'_>, &'static str>,
    transaction: &mut Transaction,
) -> Result<(Way, RowsMark), SqlError> {
    let reason = match basis.and_then(|basis| Ok((basis, shape.as_ref().map_err(|reason| *reason)?))) {
        Ok((basis, shape)) => match Box::pin(changed_groups(cx, table, (shape, bound.last_id), programs, &basis, transaction)).await? {
            Ok([outdated, rows]) => {
                let deleted = delete(table, &outdated, transaction)?;
                let inserted = Box::pin(insert(cx, table, &rows, transaction)).await?;
                let way = if shape.sums.is_some() { Way::Changes } else { Way::Groups };
                return Ok((way, certify(table, deleted, inserted, transaction)?));
            }
            Err(reason) => reason,
        },
        Err(reason) => reason,
    };
    let outdated = compose(cx, |binder| Ok(queries::all_row_ids(binder, table)))?;
    let outdated = hold_rows(cx, outdated, transaction).await?;
    let deleted = delete(table, &outdated, transaction)?;
    let planned = query::plan(&cx.context, &cx.cell, bound.query.clone()).await?;
    let inserted = Box::pin(insert_query(cx, table, (0..table.columns.len()).collect(), planned, WHAT, transaction)).await?;
    Ok((Way::Full(reason), certify(table, deleted, inserted, transaction)?))
}

/// Computes the ids of the view's outdated rows, as a first column, and the rows that replace them. The inner error is the reason why all
/// rows must be recomputed.
async fn changed_groups(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    (shape, last_id): (&Shape, Id),
    programs: &mut Programs,
    basis: &Basis<'_>,
    transaction: &mut Transaction,
) -> Result<Result<[Vec<RecordBatch>; 2], &'static str>, SqlError> {
    let (now, mut terms, mut old_rows) = (transaction.view().clone(), Vec::<RecordBatch>::new(), HashMap::new());
    // From the right, so that `old_rows` has the old rows of the changed tables after the current one.
    for (relation, read) in shape.tables.iter().rev() {
        if RowsMark::of(basis.view, read.def.id) == RowsMark::of(&now, read.def.id) {
            continue;
        }
        let columns: Vec<usize> = (0..relation.columns.len()).filter(|at| shape.read.contains(&relation.columns[*at].id)).collect();
        let snapshots = [table_at(cx, read, basis.view).await?, table_at(cx, read, &now).await?];
        let rows = match Box::pin(signed_rows(cx, snapshots, basis.purged.get(&read.def.id), &columns)).await? {
            Ok(rows) if rows.is_empty() => continue,
            Ok(rows) => rows,
            Err(reason) => return Ok(Err(reason)),
        };
        let prepare = || {
            let term = compose_after(cx, last_id, |binder| Ok(queries::changes_of_table(binder, shape, relation.id, &old_rows)))?;
            Ok::<_, SqlError>(PreparedQuery::new(cx, term))
        };
        let term = match programs.terms.entry(relation.id) {
            _ if !old_rows.is_empty() => &prepare()?,
            Entry::Occupied(kept) => &*kept.into_mut(),
            Entry::Vacant(place) => &*place.insert(prepare()?),
        };
        terms.extend(few_rows(cx, term, &rows, transaction).await?.into_iter().filter(|rows| rows.num_rows() > 0));
        let old = table_at(cx, read, basis.view).await?;
        old_rows.insert(relation.id, cx.cell.ephemeral.add(Arc::new(old)));
    }
    if terms.is_empty() {
        return Ok(Ok([vec![], vec![]]));
    }
    let has_nulls: Vec<bool> =
        (0..shape.key_columns.len()).map(|at| terms.iter().any(|rows| rows.column(at).logical_null_count() > 0)).collect();
    let Some(sums) = &shape.sums else {
        let staged = stage(cx, &terms)?;
        let changes = GroupChanges { rows: staged.number, has_nulls };
        let [outdated, rows] = compose_after(cx, last_id, |binder| queries::recomputed_groups(binder, shape, table, &changes))?;
        return Ok(Ok([hold_rows(cx, outdated, transaction).await?, hold_rows(cx, rows, transaction).await?]));
    };
    let kept = match programs.added_sums.take() {
        Some(kept) if kept.0 == has_nulls => kept,
        _ => {
            let changes = GroupChanges { rows: STAGED, has_nulls };
            let query = compose_after(cx, last_id, |binder| queries::added_sums(binder, (shape, sums), (table, &now.catalog), &changes))?;
            (changes.has_nulls, PreparedQuery::new(cx, query))
        }
    };
    let (_, adding) = programs.added_sums.insert(kept);
    let added = few_rows(cx, adding, &terms, transaction).await?;
    if added.iter().any(|rows| rows.column(2).as_boolean().true_count() > 0) {
        return Ok(Err("a sum is or was NaN"));
    }
    let own: Vec<usize> = (LEADING_COLUMNS..LEADING_COLUMNS + table.columns.len()).collect();
    let existing = added.iter().map(|rows| filter_record_batch(&rows.project(&own)?, rows.column(1).as_boolean()));
    let existing = existing.collect::<Result<Vec<_>, _>>().map_err(arrow_error)?;
    Ok(Ok([added, existing]))
}

/// Deletes the rows whose ids are in the first column of `batches`, skipping NULL, and returns their number.
fn delete(table: &TableDef, batches: &[RecordBatch], transaction: &mut Transaction) -> Result<u64, SqlError> {
    let write = transaction.write(WHAT, table.id, table.version)?;
    write.footprint.give_up();
    write.delete(batches.iter().flat_map(|rows| rows.column(0).as_primitive::<Int64Type>().iter().flatten()).map(|id| id as u64))?;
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
