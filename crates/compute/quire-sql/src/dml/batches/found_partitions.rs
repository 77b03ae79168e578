//! Finds the rows that an UPDATE, DELETE or MERGE changes in all partitions of a table by one query, and splits them by partition.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, UInt32Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::tree::{Change, Query};
use quire_operators::errors::datafusion_error;
use quire_scan::OWN_SEGMENT_ROWS;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{LockMode, SqlType, TableDef, bytes_of_rows};

use crate::SqlError;
use crate::base::wire_values::as_stored;
use crate::dml::batches::change_queries::change_query_with_tables;
use crate::dml::batches::changed_rows::{row_ids, table_rows};
use crate::dml::batches::found_rows::QueryProgress;
use crate::dml::batches::varying_queries::{count_nodes, varies};
use crate::dml::new_ids::is_positioned;
use crate::dml::own_queries::{batch_of, columns_of};
use crate::dml::query_rows::program_rows;
use crate::lower::query::PLACE_BITS;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::row_handles::locking_key;
use crate::transaction::locks::row_locks::{FoundKeys, FoundRows};
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// The most bytes of found rows that a statement holds for all its partitions. With more, the rows are worth a query for each partition,
/// whose result is streamed.
const FOUND_BYTES_MAX: usize = 16 << 20;

/// Converts the id of a row in a scan of a partitioned table to its id in its partition.
#[inline]
pub(crate) fn id_in_partition(id: i64) -> i64 {
    if (id as u64) < OWN_SEGMENT_ROWS { id & ((1 << PLACE_BITS) - 1) } else { id }
}

/// Returns the partitions in which a statement finds rows, each with the result that the statement's query would have on it alone. Returns
/// `None`, without any side effect, if each partition or child needs a query of its own.
pub(super) async fn find_in_partitions(
    cx: &mut StatementContext,
    change: &Change,
    progress: &QueryProgress,
    transaction: &mut Transaction,
) -> Result<Option<Vec<(Arc<TableDef>, RecordBatch)>>, SqlError> {
    let table = change.table();
    // A child by INHERITS may have columns that its parent's query does not read.
    if !table.is_partitioned() || is_positioned(change) || progress.is_staged() {
        return Ok(None);
    }
    let query = change_query_with_tables(cx, change)?;
    let Some(found) = Box::pin(bounded_rows(cx, query, progress, transaction)).await? else { return Ok(None) };
    let oids = as_stored(found.column(found.num_columns() - 1), SqlType::Oid, &cx.statement_time_context())?;
    let mut places: HashMap<i64, Vec<u32>> = HashMap::new();
    for (oid, place) in oids.as_primitive::<Int64Type>().values().iter().zip(0..) {
        places.entry(*oid).or_default().push(place);
    }
    let mut parts = vec![];
    for part in cx.cell.catalog().with_rows(&table) {
        let Some(places) = places.remove(&i64::from(part.id.0)) else { continue };
        let rows = take_record_batch(&found, &UInt32Array::from(places)).map_err(arrow_error)?;
        let rows = as_found_in(cx, &rows, &table, &part)?;
        parts.push((part, rows));
    }
    if places.is_empty() { Ok(Some(parts)) } else { Err(SqlError::internal("a row was found outside the partitions of its table")) }
}

/// Runs a query to completion, unless its result is too large. Only a row program runs a query with side effects, because it does not give
/// up after one.
async fn bounded_rows(
    cx: &mut StatementContext,
    query: Query,
    progress: &QueryProgress,
    transaction: &mut Transaction,
) -> Result<Option<RecordBatch>, SqlError> {
    let needs_plan = matches!(progress, QueryProgress::NeedsPlan);
    let found = if needs_plan { None } else { Box::pin(program_rows(cx, query.clone(), transaction)).await? };
    if found.is_some() || count_nodes(&|visit| query.walk(visit), &varies) > 0 {
        return Ok(found);
    }
    let planned = query::plan(&cx.context, &cx.cell, query).await?;
    let (plan, mut stream) = Box::pin(cx.start(&planned, transaction)).await?;
    let (mut batches, mut bytes) = (Vec::<RecordBatch>::new(), 0);
    while let Some(batch) = stream.next().await {
        let batch = batch.map_err(datafusion_error)?;
        bytes += bytes_of_rows(&batch);
        if bytes > FOUND_BYTES_MAX {
            return Ok(None);
        }
        batches.push(batch);
    }
    cx.work.plan = Some(plan);
    let schema = batches.first().map_or_else(|| stream.schema(), RecordBatch::schema);
    concat_batches(&schema, &batches).map(Some).map_err(arrow_error)
}

/// Gives rows that were found through `table` the ids and the order of columns that they have in `part`, and drops their `tableoid`.
fn as_found_in(cx: &StatementContext, rows: &RecordBatch, table: &TableDef, part: &TableDef) -> Result<RecordBatch, SqlError> {
    let ids: ArrayRef = Arc::new(rows.column(0).as_primitive::<Int64Type>().unary::<_, Int64Type>(id_in_partition));
    let (mut columns, time_context) = (vec![(Arc::new(SqlType::Int8.field("id", true)), ids)], cx.statement_time_context());
    for column in &part.columns {
        let lacks = || SqlError::internal(format!("table \"{}\" has a column that its parent lacks", part.name));
        let values = rows.column(1 + table.column_index(&column.name).ok_or_else(lacks)?);
        columns.push((Arc::new(column.ty.field("value", true)), as_stored(values, column.ty, &time_context)?));
    }
    columns.extend(columns_of(rows).take(rows.num_columns() - 1).skip(1 + table.columns.len()));
    batch_of(columns, rows.num_rows())
}

/// Requests the locks on the found rows of all partitions together, which saves each partition's writer a round trip.
pub(super) async fn lock_ahead(scope: &Scope, found: &[(Arc<TableDef>, RecordBatch)], mode: LockMode) -> Result<(), SqlError> {
    let mut ids_and_keys = vec![];
    for (part, rows) in found {
        scope.lock_table(part.id, LockMode::RowExclusive).await?;
        ids_and_keys.push((row_ids(rows, 0), locking_key(part)?));
    }
    let mut tables = vec![];
    for ((table, rows), (ids, key)) in found.iter().zip(&ids_and_keys) {
        let rows = table_rows(&table.arrow_schema_nullable(), rows.columns()[1..=table.columns.len()].to_vec())?;
        tables.push((FoundRows { table, ids, keys: FoundKeys::of(key.as_ref(), &rows)? }, mode));
    }
    scope.lock_rows_ahead(&tables).await
}
