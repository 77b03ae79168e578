//! Runs a query and returns its rows as batches: by a row program if possible, otherwise by a plan.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::error::DataFusionError;
use futures::stream::{self, BoxStream, StreamExt};
use quire_binder::Type;
use quire_binder::tree::{Column, Query};
use quire_types::{Catalog, SqlType};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::dml::own_queries::batch_of;
use crate::planner::parameters::is_anonymous;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::{Inputs, PreparedQuery};
use crate::transaction::state::Transaction;

pub(crate) type BatchStream = BoxStream<'static, Result<RecordBatch, DataFusionError>>;

/// Returns the storage type of each column, or `None` if a column's type is known only after planning.
pub(super) fn stored_types(columns: &[Column], catalog: &Catalog) -> Option<Vec<SqlType>> {
    columns.iter().map(|column| column.ty.sql_type(catalog).filter(|_| !is_anonymous(column.ty) && column.ty != Type::UNKNOWN)).collect()
}

/// Converts rows of values to one Arrow batch with the given column types.
pub(super) fn as_batch(rows: &ValueRows, types: impl IntoIterator<Item = SqlType>) -> Result<RecordBatch, SqlError> {
    let column =
        |(at, ty): (usize, SqlType)| Ok((Arc::new(ty.field("value", true)), RowValue::array_of(rows.iter().map(|row| &row[at]), ty)?));
    batch_of(types.into_iter().enumerate().map(column).collect::<Result<_, SqlError>>()?, rows.len())
}

/// Runs a query without parameters in the interpreter for small queries, as a row program. Returns `None` if the query needs a DataFusion
/// plan.
pub(super) async fn program_rows(
    cx: &mut StatementContext,
    query: Query,
    transaction: &mut Transaction,
) -> Result<Option<RecordBatch>, SqlError> {
    let Some(types) = stored_types(&query.columns, transaction.catalog()) else { return Ok(None) };
    let query = Box::new(PreparedQuery::new(cx, query));
    let rows = Box::pin(query.try_values(cx, transaction, Inputs { parameters: &[], rows_max: None, staged: &[] })).await?;
    rows.map(|rows| as_batch(&rows, types)).transpose()
}

/// Starts a query without parameters as a DataFusion plan.
pub(super) async fn planned_rows(cx: &mut StatementContext, query: Query, transaction: &mut Transaction) -> Result<BatchStream, SqlError> {
    let planned = query::plan(&cx.context, &cx.cell, query).await?;
    let (plan, rows) = cx.start(&planned, transaction).await?;
    cx.work.plan = Some(plan);
    Ok(rows.boxed())
}

/// Starts a query without parameters, as a row program if possible.
pub(super) async fn start_query(cx: &mut StatementContext, query: Query, transaction: &mut Transaction) -> Result<BatchStream, SqlError> {
    match Box::pin(program_rows(cx, query.clone(), transaction)).await? {
        Some(rows) => Ok(stream::iter([Ok(rows)]).boxed()),
        None => Box::pin(planned_rows(cx, query, transaction)).await,
    }
}
