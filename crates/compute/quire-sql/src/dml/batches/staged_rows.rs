//! The rows of a statement whose volatile functions read the table that it changes.
//!
//! Such a function sees the rows that its statement has written so far. So the statement writes row by row, and each row's functions run
//! only when the writer asks for that row.

use arrow::record_batch::RecordBatch;
use futures::stream::{self, StreamExt};
use quire_binder::StagedQuery;
use quire_binder::tree::{Change, Query, TableReaders};
use quire_kit::cancel;
use quire_operators::errors::datafusion_error;
use quire_types::SqlType;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::wire_values::as_stored;
use crate::dml::batches::change_queries::change_query;
use crate::dml::own_queries::compose_after;
use crate::dml::query_rows::{BatchStream, as_batch, start_query, stored_types};
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::PreparedQuery;
use crate::transaction::pending_write::slices;
use crate::transaction::state::Transaction;

/// Returns a statement's query in stages, or `None` if no function could tell whether the statement writes its rows together.
pub(crate) fn staged_queries(cx: &StatementContext, change: &Change) -> Result<Option<Vec<StagedQuery>>, SqlError> {
    let catalog = cx.cell.catalog();
    let readers = TableReaders::of_change(change, &catalog);
    if readers.is_empty() {
        return Ok(None);
    }
    let query = change_query(cx, change)?;
    let last_id = query.columns.iter().map(|column| column.id).fold(change.next_id, Ord::max);
    let queries = compose_after(cx, last_id, |binder| Ok(binder.in_stages(query.clone(), &readers)))?;
    let has_types = |query: &Query| stored_types(&query.columns, &catalog).is_some();
    let can_run = queries.iter().all(|part| has_types(&part.source) && part.stages.iter().all(has_types));
    if can_run && queries.iter().flat_map(|part| &part.stages).any(|stage| readers.are_called(&|visit| stage.walk(visit))) {
        return Ok(Some(queries));
    }
    Ok(readers.are_in_definition.then(|| vec![StagedQuery::undivided(query)]))
}

/// Yields rows one at a time, and runs a row's stages when the row is asked for.
pub(crate) struct StagedRows {
    /// The queries that have not started yet.
    queries: std::vec::IntoIter<StagedQuery>,
    source: BatchStream,
    /// The remaining rows of the source's current batch.
    rows: Box<dyn Iterator<Item = RecordBatch> + Send>,
    source_types: Vec<SqlType>,
    /// The stages of the running query, each with the types of its result.
    stages: Vec<(PreparedQuery, Vec<SqlType>)>,
}

impl StagedRows {
    pub(crate) fn of_queries(queries: Vec<StagedQuery>) -> StagedRows {
        StagedRows { queries: queries.into_iter(), ..StagedRows::of_batches(vec![]) }
    }

    pub(crate) fn of_batches(batches: Vec<RecordBatch>) -> StagedRows {
        StagedRows {
            queries: vec![].into_iter(),
            source: stream::iter(batches.into_iter().map(Ok)).boxed(),
            rows: Box::new(std::iter::empty()),
            source_types: vec![],
            stages: vec![],
        }
    }

    pub(crate) async fn next(&mut self, cx: &mut StatementContext, transaction: &mut Transaction) -> Result<Option<RecordBatch>, SqlError> {
        loop {
            cancel::check()?;
            if let Some(row) = self.rows.next() {
                if let Some(row) = self.after_stages(cx, row, transaction).await? {
                    return Ok(Some(row));
                }
            } else if let Some(batch) = self.source.next().await {
                self.rows = Box::new(slices(batch.map_err(datafusion_error)?, 1));
            } else if let Some(StagedQuery { source, stages }) = self.queries.next() {
                let catalog = cx.cell.catalog();
                let types = |query: &Query| stored_types(&query.columns, &catalog).unwrap_or_default();
                self.source_types = types(&source);
                self.stages = stages.iter().map(|stage| (PreparedQuery::new(cx, stage.clone()), types(stage))).collect();
                self.source = Box::pin(start_query(cx, source, transaction)).await?;
            } else {
                self.source = stream::empty().boxed();
                return Ok(None);
            }
        }
    }

    /// Takes one row of the source through the stages. Returns `None` if the condition of a stage rejects the row.
    async fn after_stages(
        &mut self,
        cx: &mut StatementContext,
        row: RecordBatch,
        transaction: &mut Transaction,
    ) -> Result<Option<RecordBatch>, SqlError> {
        let stages = self.stages.as_slice();
        let Some(((last, types), earlier)) = stages.split_last() else { return Ok(Some(row)) };
        let mut values = vec![];
        for (column, ty) in row.columns().iter().zip(&self.source_types) {
            values.push(RowValue::from_array(&as_stored(column, *ty, &cx.statement_time_context())?, 0, *ty));
        }
        for (stage, _) in earlier {
            let result = Box::pin(stage.values(cx, transaction, &values, None)).await?;
            if result.is_empty() {
                return Ok(None);
            }
            values = result.into_values();
        }
        let result = Box::pin(last.values(cx, transaction, &values, None)).await?;
        (!result.is_empty()).then(|| as_batch(&result, types.iter().copied())).transpose()
    }
}
