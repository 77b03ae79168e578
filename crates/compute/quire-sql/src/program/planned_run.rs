//! Runs a query through DataFusion, when no row program can run it.

use std::pin::{Pin, pin};
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{Fields, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::datasource::MemTable;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::{Either, select};
use futures::{StreamExt, TryStreamExt};
use quire_binder::tree::walk::{Node, NodeMut};
use quire_binder::tree::{Column, Function, Query, Source};
use quire_lake::PresumedFiles;
use quire_operators::errors::datafusion_error;
use quire_types::{SqlType, TableDef, TypeId};

use super::conditions::is_effect;
use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::base::wire_values::as_stored;
use crate::planner::plan_cache::Runnable;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::ephemeral_relations::EphemeralRelation;
use crate::transaction::state::Transaction;

/// The base number of the in-memory relations passed to a prepared query: `Source::Ephemeral(STAGED + i)` reads the `i`th of them.
pub(crate) const STAGED: u64 = 1 << 62;

/// Plans and starts a query without parameters through DataFusion. Volatile user-defined functions have run when this returns.
pub(super) async fn start(
    context: &mut StatementContext,
    transaction: &mut Transaction,
    mut bound: Query,
    staged: &[&[RecordBatch]],
) -> Result<SendableRecordBatchStream, SqlError> {
    let _relations = stage(context, &mut bound, staged)?;
    if let Some(tables) = repeatable_foreign_reads(&bound)
        && let Some(presumed) = context.cell.presume_files(tables)?
        && let Some(stream) = Box::pin(start_on_presumed(context, transaction, bound.clone(), presumed)).await?
    {
        return Ok(stream);
    }
    plan_and_start(context, transaction, bound).await
}

/// Returns the foreign tables of a query that has any, and that may be abandoned and run again because it has no side effects.
fn repeatable_foreign_reads(query: &Query) -> Option<Vec<Arc<TableDef>>> {
    let mut tables = vec![];
    let mut is_repeatable = true;
    query.walk(&mut |node| {
        match node {
            Node::Expr(expr) => is_repeatable &= !is_effect(expr),
            Node::Aggregate(aggregate) => is_repeatable &= !matches!(aggregate.call.function, Function::User(_)),
            Node::Query(query) => is_repeatable &= query.locks.is_empty(),
            Node::Relation(relation) => match &relation.source {
                Source::Table(table) if table.def.is_foreign() => tables.push(table.def.0.clone()),
                _ => {}
            },
        }
        is_repeatable
    });
    (is_repeatable && !tables.is_empty()).then_some(tables)
}

/// Runs a query while its foreign tables are listed. Returns `None` if their files are not the presumed ones.
async fn start_on_presumed(
    context: &mut StatementContext,
    transaction: &mut Transaction,
    bound: Query,
    presumed: PresumedFiles,
) -> Result<Option<SendableRecordBatchStream>, SqlError> {
    let stream = match Box::pin(plan_and_start(context, transaction, bound)).await {
        Ok(stream) => query::drive_on_workers(stream),
        Err(error) => return if presumed.confirm().await? { Err(error) } else { Ok(None) },
    };
    let schema = stream.schema();
    let mut stream = stream.peekable();
    let are_confirmed = match select(pin!(presumed.confirm()), Pin::new(&mut stream).peek()).await {
        Either::Left((are_confirmed, _)) => are_confirmed?,
        Either::Right((_, confirming)) => confirming.await?,
    };
    Ok(are_confirmed.then(|| Box::pin(RecordBatchStreamAdapter::new(schema, stream)) as SendableRecordBatchStream))
}

async fn plan_and_start(
    context: &mut StatementContext,
    transaction: &mut Transaction,
    bound: Query,
) -> Result<SendableRecordBatchStream, SqlError> {
    let Runnable { query, physical, origin } = Box::pin(context.planned(bound)).await?;
    let physical = Box::pin(context.distributed(&query, &physical, origin)).await?.unwrap_or(physical);
    let served = context.serve_calls(&query);
    let mut stream = query::run(&context.context, &query, physical.clone())?;
    if let Some(served) = served {
        stream = Box::pin(context.with_functions(served, stream, transaction)).await?;
    }
    context.work.plan = Some(physical);
    Ok(query::with_metadata(stream, &query))
}

/// Registers in-memory batches as ephemeral relations, and points the query at them.
fn stage(context: &StatementContext, query: &mut Query, staged: &[&[RecordBatch]]) -> Result<Vec<EphemeralRelation>, SqlError> {
    let relations = staged.iter().map(|batches| Ok(context.cell.ephemeral.add(Arc::new(table_of(batches).map_err(datafusion_error)?))));
    let relations = relations.collect::<Result<Vec<_>, SqlError>>()?;
    query.walk_mut(&mut |node| {
        if let NodeMut::Relation(relation) = node
            && let Source::Ephemeral(number) = &mut relation.source
            && let Some(rows) = number.checked_sub(STAGED).and_then(|place| relations.get(place as usize))
        {
            *number = rows.number;
        }
        !relations.is_empty()
    });
    Ok(relations)
}

/// Builds an in-memory table with uniquely named columns from batches that have the same types.
pub(crate) fn table_of(batches: &[RecordBatch]) -> datafusion::common::Result<MemTable> {
    let fields = batches.iter().take(1).flat_map(|first| first.schema_ref().fields().iter().enumerate());
    let fields: Fields =
        fields.map(|(place, field)| field.as_ref().clone().with_name(format!("column{place}")).with_nullable(true)).collect();
    let schema = Arc::new(Schema::new(fields));
    let renamed = |rows: &RecordBatch| {
        RecordBatch::try_new_with_options(
            schema.clone(),
            rows.columns().to_vec(),
            &RecordBatchOptions::new().with_row_count(Some(rows.num_rows())),
        )
    };
    MemTable::try_new(schema.clone(), vec![batches.iter().map(renamed).collect::<Result<_, _>>()?])
}

/// Collects up to `rows_max` rows from a stream. They count against the memory limit while they are collected.
pub(super) async fn collect(
    context: &StatementContext,
    stream: SendableRecordBatchStream,
    columns: &[Column],
    rows_max: usize,
) -> Result<ValueRows, SqlError> {
    let (catalog, held) = (context.cell.catalog(), &context.engine.held_rows);
    let types: Vec<SqlType> = columns.iter().map(|column| column.ty.sql_type(&catalog).unwrap_or(SqlType::Text)).collect();
    let (mut stream, mut rows, mut charge) = (query::drive_on_workers(stream), ValueRows::new(types.len()), None);
    while rows.len() < rows_max
        && let Some(batch) = stream.try_next().await.map_err(datafusion_error)?
    {
        let batch = held.count_next(rows.len(), batch.slice(0, batch.num_rows().min(rows_max - rows.len())))?;
        let columns = stored_columns(context, &batch, &types)?;
        (0..batch.num_rows())
            .for_each(|at| rows.push(columns.iter().zip(&types).map(|(column, ty)| RowValue::from_array(column, at, *ty))));
        drop(charge);
        charge = held.reserve(size_of_val(rows.values()))?;
    }
    Ok(rows)
}

/// Converts the leading columns of a batch to the storage types `types`. Anonymous records stay structs.
pub(super) fn stored_columns(context: &StatementContext, batch: &RecordBatch, types: &[SqlType]) -> Result<Vec<ArrayRef>, SqlError> {
    let stored = |(column, ty): (&ArrayRef, &SqlType)| {
        let stays = *column.data_type() == ty.arrow() || ty.element().unwrap_or(*ty) == SqlType::Composite(TypeId::RECORD);
        if stays { Ok(column.clone()) } else { as_stored(column, *ty, &context.statement_time_context()) }
    };
    batch.columns().iter().zip(types).map(stored).collect()
}
