//! The rows of a cloned table: it shares the segments of its source, and gets a copy of the rows that are not sealed yet.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, RecordBatch, RecordBatchOptions};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Field, Int64Type};
use quire_client::View;
use quire_error::sqlstate;
use quire_operators::errors::scan_error;
use quire_scan::ColumnSource;
use quire_table::indexes::unique_key::arrow_error;
use quire_table::permits::Permit;
use quire_types::{
    Catalog, KeyPart, Reg, RowId, RowIds, RowSet, SegmentMeta, Share, SharedSegment, SqlType, TableDef, TableId, TableView, bytes_of_rows,
    range_bytes, range_column,
};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::ddl::branching::renumbering::Renumbering;
use crate::ddl::branching::unattended::CopiedJobs;
use crate::dml::batches::new_segments::upload_rows;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The most bytes of rows that cloning copies through the commit's log entry, for all tables together: a third of a commit's limit. Further
/// rows are uploaded as segments.
const LOGGED_BYTES_MAX: usize = 16 << 20;
const WHAT: &str = "CREATE TABLE";

/// Fills the copies of the tables in `source` with the originals' rows. The caller must have checked the role's privileges.
pub(super) async fn clone_rows(
    cx: &StatementContext,
    source: &View,
    ids: &Renumbering,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (mut logged_bytes, mut shared) = (0, vec![]);
    for old in source.catalog.tables.values() {
        let Some(rows) = source.tables.get(&old.id).filter(|rows| rows.row_count() > 0) else { continue };
        let new = transaction.catalog().tables.get(&TableId(ids.get(old.id.0))).cloned();
        let new = new.ok_or_else(|| SqlError::internal("a clone has no definition"))?;
        let of_branch = (old.schema != new.schema).then_some(ids);
        let mut jobs = CopiedJobs::of(&new, transaction.catalog());
        let is_rewritten = jobs.is_some() || of_branch.is_some() && values_change(old, &new, &source.catalog)?;
        let mut converted = |batches: Vec<RecordBatch>| {
            let mut batches = renumbered(batches, &new, of_branch)?;
            if let Some(jobs) = &mut jobs {
                batches.iter_mut().try_for_each(|batch| jobs.stop(batch))?;
            }
            Ok::<_, SqlError>(batches)
        };
        if is_rewritten {
            for segment in cx.engine.source.rows(source, Permit::for_constraint(old)).await.map_err(scan_error)?.segments.iter() {
                let batches = rows_of_segment(cx, old, segment, &rows.deleted).await?;
                add_as_segments(cx, &new, converted(batches)?, transaction).await?;
            }
        } else if rows.segments.ids().next().is_some() {
            shared.push((old, new.clone(), rows));
        }
        let delta = TableView { delta: rows.delta.clone(), next_row_id: rows.next_row_id, ..TableView::default() };
        let runs = cx.engine.source.delta_runs(old, &delta, source.lsn).await.map_err(scan_error)?;
        let batches = runs.iter().map(|run| live(&run.rows(), run.first(), &rows.deleted)).collect::<Result<_, _>>()?;
        let batches = converted(batches)?;
        jobs.iter().for_each(|jobs| jobs.warn(cx));
        let bytes: usize = batches.iter().map(bytes_of_rows).sum();
        if logged_bytes + bytes > LOGGED_BYTES_MAX {
            add_as_segments(cx, &new, batches, transaction).await?;
            continue;
        }
        logged_bytes += bytes;
        batches.into_iter().try_for_each(|batch| transaction.write(WHAT, new.id, new.version)?.push(batch, None))?;
    }
    // Segments are shared last, so that compaction has little time to remove a named segment from its table.
    let now = cx.engine.client.snapshot().await.map_err(client_error)?;
    let dropped = transaction.dropped_tables();
    for (old, new, rows) in shared {
        let mut deleted = rows.deleted.clone();
        let in_delta =
            rows.delta.iter().flat_map(|batch| rows.deleted.iter_from(batch.first).take_while(|row| row.0 < batch.first.0 + batch.rows));
        deleted.remove(&in_delta.collect());
        let segments = shared_segments(cx, old, source, (!dropped.contains(&old.id)).then_some(now.as_ref())).await?;
        transaction.share(
            WHAT,
            &new,
            Share { from: old.id, as_of: source.lsn, segments, deleted, next_row_id: rows.next_row_id },
            source,
        )?;
    }
    Ok(())
}

/// Lists a table's segments for a clone: by id if the table still has the segment in `now`, otherwise with its full description. `now` is
/// `None` if the same commit drops the table.
async fn shared_segments(
    cx: &StatementContext,
    table: &TableDef,
    source: &View,
    now: Option<&View>,
) -> Result<Vec<SharedSegment>, SqlError> {
    let ids = |view: &View| view.tables.get(&table.id).into_iter().flat_map(|rows| rows.segments.ids()).collect::<Vec<_>>();
    let (wanted, kept) = (ids(source), now.into_iter().flat_map(ids).collect::<HashSet<_>>());
    if wanted.iter().all(|id| kept.contains(id)) {
        return Ok(wanted.into_iter().map(SharedSegment::Named).collect());
    }
    let rows = cx.engine.source.rows(source, Permit::for_constraint(table)).await.map_err(scan_error)?;
    let shared = |segment: &Arc<SegmentMeta>| {
        if kept.contains(&segment.id) { SharedSegment::Named(segment.id) } else { SharedSegment::Described(segment.clone()) }
    };
    Ok(rows.segments.iter().map(shared).collect())
}

async fn rows_of_segment(
    cx: &StatementContext,
    table: &TableDef,
    segment: &Arc<SegmentMeta>,
    deleted: &RowSet,
) -> Result<Vec<RecordBatch>, SqlError> {
    let (source, mut batches, mut first) = (&cx.engine.source, vec![], 0);
    for row_group in 0..segment.row_groups.len() {
        let mut columns = vec![];
        for column in &table.columns {
            let (page, ..) = source.column(segment, row_group, column).await.map_err(scan_error)?;
            columns.push(quire_segment::unpack(&page, &column.ty.arrow()).map_err(arrow_error)?);
        }
        let rows = RecordBatch::try_new(table.arrow_schema(), columns).map_err(arrow_error)?;
        batches.push(match segment.row_ids {
            RowIds::Base(base) => live(&rows, RowId(base.0 + first), deleted)?,
            RowIds::Column => {
                let ids = source.row_ids(segment, row_group).await.map_err(scan_error)?;
                let ids = quire_segment::unpack(&ids, &SqlType::Int8.arrow()).map_err(arrow_error)?;
                let kept = BooleanArray::new(deleted.absent_of(ids.as_primitive::<Int64Type>().values()).collect(), None);
                filter_record_batch(&rows, &kept).map_err(arrow_error)?
            }
        });
        first += rows.num_rows() as u64;
    }
    Ok(batches)
}

async fn add_as_segments(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    rows: VecDeque<RecordBatch>,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    for segment in upload_rows(table.clone(), rows.into(), &cx.engine.client, &cx.engine.held_rows).await? {
        transaction.write(WHAT, table.id, table.version)?.add_segment(segment);
    }
    Ok(())
}

/// Whether a copy in another database cannot share a table's segments. Values of `regclass` and similar types name other objects there, and
/// cached pages of user-defined ranges carry the id of their type.
fn values_change(old: &TableDef, new: &TableDef, source: &Catalog) -> Result<bool, SqlError> {
    if let Some(column) = old.columns.iter().find(|column| has_oids_within(column.ty, source)) {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot branch column \"{}\" of table \"{}\"", column.name, old.name),
        )
        .with_detail("Its composite type has an attribute of type regclass or of its kind."));
    }
    Ok(old.columns.iter().zip(&new.columns).any(|(old, new)| names_objects(old.ty) || old.ty.arrow() != new.ty.arrow()))
}

/// Fails with 0A000 if a table is partitioned by `regclass` or a similar type, whose bounds would name objects of the source database.
pub(crate) fn check_partition_key(table: &TableDef) -> Result<(), SqlError> {
    let has_oids = table.inheritance.key.iter().flat_map(|key| &key.parts).any(|key| match &key.part {
        KeyPart::Column(id) => table.columns.iter().any(|column| column.id == *id && names_objects(column.ty)),
        KeyPart::Expression { ty, .. } => names_objects(*ty),
    });
    if has_oids {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot branch table \"{}\"", table.name))
            .with_detail("Its partition key has the type regclass or one of its kind."));
    }
    Ok(())
}

fn names_objects(ty: SqlType) -> bool {
    matches!(ty.element().unwrap_or(ty), SqlType::Reg(of) if !matches!(of, Reg::Role | Reg::Config | Reg::Dictionary))
}

fn has_oids_within(ty: SqlType, catalog: &Catalog) -> bool {
    let SqlType::Composite(id) = ty.element().unwrap_or(ty) else { return false };
    catalog
        .attributes(id)
        .is_some_and(|parts| parts.iter().any(|part| !part.is_dropped && (names_objects(part.ty) || has_oids_within(part.ty, catalog))))
}

fn live(rows: &RecordBatch, first: RowId, deleted: &RowSet) -> Result<RecordBatch, SqlError> {
    let Some(kept) = deleted.absent(first, rows.num_rows()) else { return Ok(rows.clone()) };
    filter_record_batch(rows, &BooleanArray::new(kept, None)).map_err(arrow_error)
}

/// Converts a source table's rows for its copy. In a branch, object ids in the values are replaced by the new ids.
fn renumbered(batches: Vec<RecordBatch>, table: &TableDef, of_branch: Option<&Renumbering>) -> Result<VecDeque<RecordBatch>, SqlError> {
    let rows = |rows: RecordBatch| {
        let columns = rows
            .columns()
            .iter()
            .zip(&table.columns)
            .map(|(old, column)| of_branch.map_or_else(|| old.clone(), |ids| values(old, column.ty, ids)));
        let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
        RecordBatch::try_new_with_options(table.arrow_schema(), columns.collect(), &options).map_err(arrow_error)
    };
    batches.into_iter().filter(|rows| rows.num_rows() > 0).map(rows).collect()
}

fn values(old: &ArrayRef, ty: SqlType, ids: &Renumbering) -> ArrayRef {
    if let Some((lists, element)) = old.as_list_opt::<i32>().zip(ty.element()) {
        let field = Arc::new(Field::new_list_field(element.arrow(), true));
        return Arc::new(ListArray::new(field, lists.offsets().clone(), values(lists.values(), element, ids), lists.nulls().cloned()));
    }
    match range_bytes(old) {
        Some(ranges) => range_column(ty, ranges),
        None if names_objects(ty) => Arc::new(old.as_primitive::<Int64Type>().unary::<_, Int64Type>(|oid| ids.get(oid as u32).into())),
        None => old.clone(),
    }
}
