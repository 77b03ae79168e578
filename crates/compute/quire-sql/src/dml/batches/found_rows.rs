//! Runs a change's query and returns its rows as batches: by a row program, by a plan, or in stages.

pub(super) mod deleted_rows;

use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use futures::stream::{self, StreamExt};
use quire_binder::StagedQuery;
use quire_binder::tree::Change;
use quire_operators::errors::datafusion_error;
use quire_types::bytes_of_rows;

use crate::SqlError;
use crate::dml::batches::change_queries::{change_query, delete_query};
use crate::dml::batches::found_rows::deleted_rows::{DeletedRows, needed_columns};
use crate::dml::batches::staged_rows::{StagedRows, staged_queries};
use crate::dml::query_rows::{BatchStream, planned_rows, program_rows};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The most batches of a planned query that are locked together, and the size from which no more are added. Each request for locks is a
/// round trip, which takes longer than finding the rows of one batch.
const JOINED_BATCHES_MAX: usize = 16;
const JOINED_BYTES_MAX: usize = 4 << 20;

/// The rows of the query of an UPDATE, a DELETE or a MERGE.
pub(crate) enum Batches {
    Stream(BatchStream),
    Staged(Box<StagedRows>),
    Deleted(Box<DeletedRows>),
}

impl Batches {
    pub(crate) fn is_staged(&self) -> bool {
        matches!(self, Batches::Staged(_))
    }

    pub(crate) async fn next(&mut self, cx: &mut StatementContext, transaction: &mut Transaction) -> Result<Option<RecordBatch>, SqlError> {
        match self {
            Batches::Stream(stream) => stream.next().await.transpose().map_err(datafusion_error),
            Batches::Staged(rows) => Box::pin(rows.next(cx, transaction)).await,
            Batches::Deleted(rows) => rows.next().await,
        }
    }
}

/// How far the query that finds a DML statement's rows has run, when the statement switches from writing single rows to writing Arrow
/// batches.
pub(crate) enum QueryProgress {
    NotRun,
    /// The rows of a DML statement cannot be computed one by one, so its query needs a DataFusion plan.
    NeedsPlan,
    /// The DML statement's query has already run and returned these rows.
    Rows(RecordBatch),
    /// The query has not run, and must run in stages, because the statement's functions read its table.
    Staged(Vec<StagedQuery>),
}

impl QueryProgress {
    pub(crate) fn is_staged(&self) -> bool {
        matches!(self, QueryProgress::Staged(_))
    }

    /// Divides a statement's query into stages if the query has not run yet and its functions need that.
    pub(crate) fn staged_if_needed(self, cx: &StatementContext, change: &Change) -> Result<QueryProgress, SqlError> {
        match self {
            QueryProgress::Rows(_) => Ok(self),
            _ => Ok(staged_queries(cx, change)?.map_or(self, QueryProgress::Staged)),
        }
    }
}

/// Returns the input rows of a DML statement, running its query without DataFusion if it has not run yet. Returns `None` if the query needs
/// a DataFusion plan or stages.
pub(super) async fn unplanned_rows(
    cx: &mut StatementContext,
    change: &Change,
    found: QueryProgress,
    transaction: &mut Transaction,
) -> Result<Option<RecordBatch>, SqlError> {
    match found {
        QueryProgress::NotRun => Box::pin(program_rows(cx, change_query(cx, change)?, transaction)).await,
        QueryProgress::NeedsPlan | QueryProgress::Staged(_) => Ok(None),
        QueryProgress::Rows(rows) => Ok(Some(rows)),
    }
}

/// Starts the query of an UPDATE, a DELETE or a MERGE.
pub(super) async fn find_rows(
    cx: &mut StatementContext,
    change: &Change,
    found: QueryProgress,
    transaction: &mut Transaction,
) -> Result<Batches, SqlError> {
    if let QueryProgress::Staged(queries) = found {
        return Ok(Batches::Staged(Box::new(StagedRows::of_queries(queries))));
    }
    if let Some(rows) = unplanned_rows(cx, change, found, transaction).await? {
        return Ok(Batches::Stream(stream::iter((rows.num_rows() > 0).then_some(Ok(rows))).boxed()));
    }
    let needed = needed_columns(cx, change, transaction)?;
    let query = match &needed {
        Some(positions) => delete_query(cx, change, positions)?,
        None => change_query(cx, change)?,
    };
    let found = joined(planned_rows(cx, query, transaction).await?);
    Ok(match needed {
        Some(positions) => Batches::Deleted(Box::new(DeletedRows::new(found, &change.table(), positions))),
        None => Batches::Stream(found),
    })
}

/// Concatenates consecutive batches.
fn joined(found: BatchStream) -> BatchStream {
    let next = |mut found: stream::Fuse<BatchStream>| async move {
        let mut batches: Vec<RecordBatch> = vec![];
        let mut bytes = 0;
        while batches.len() < JOINED_BATCHES_MAX && bytes < JOINED_BYTES_MAX {
            let Some(batch) = found.next().await.transpose()? else { break };
            bytes += bytes_of_rows(&batch);
            batches.push(batch);
        }
        let Some(first) = batches.first() else { return Ok(None) };
        Ok(Some((concat_batches(first.schema_ref(), &batches)?, found)))
    };
    stream::try_unfold(found.fuse(), next).boxed()
}
