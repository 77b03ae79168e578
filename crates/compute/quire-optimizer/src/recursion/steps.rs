//! Runs the steps of a recursive query until one produces no new rows.

use std::sync::Arc;

use arrow::compute::{BatchCoalescer, concat_batches};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use futures::StreamExt;
use quire_types::bytes_of_rows;

use super::EqualBy;
use super::plan::PlannedTerm;
use super::rows::RowTerm;
use super::seen::SeenRows;

/// The rows per output batch, as in other operators.
pub(super) const BATCH_ROWS: usize = 8192;
/// The most batches that a recursive term produces before it yields to other tasks and flushes its buffered output. They take a few
/// milliseconds.
const BATCHES_AT_ONCE: usize = 256;
/// The average batch size below which the batches of a recursive query's iteration are concatenated. A selective term would otherwise
/// process as many small batches in every later iteration.
const SMALL_BATCH_ROWS: usize = BATCH_ROWS / 8;
/// The granularity of a recursion's memory accounting, so that it is not updated for each row.
pub(super) const MEMORY_STEP_BYTES: usize = 1 << 20;

/// The state of one execution of a recursive query.
pub(super) struct Steps {
    schema: SchemaRef,
    /// The stream of the non-recursive term, until it is exhausted.
    first: Option<SendableRecordBatchStream>,
    term: Term,
    seen: Option<SeenRows>,
    /// The batches that the current iteration of a recursive query has produced so far.
    given: Vec<RecordBatch>,
    given_bytes: usize,
    /// The size of the rows that the current iteration of a recursive query reads.
    read_bytes: usize,
    memory: MemoryReservation,
    /// The output buffer of a recursive query, in which the rows of small iterations are coalesced into one batch.
    out: BatchCoalescer,
    /// An error to return after the rows produced before it, so that a consumer that needs only those rows does not see it.
    error: Option<DataFusionError>,
    is_done: bool,
}

/// How the recursive term is evaluated.
enum Term {
    Rows(RowTerm, PlannedTerm),
    Planned(PlannedTerm),
}

impl Steps {
    pub(super) fn new(query: &RecursiveQueryExec, equal_by: EqualBy, context: Arc<TaskContext>) -> Result<Steps> {
        let schema = query.properties().eq_properties.schema().clone();
        let planned = PlannedTerm::new(query, &schema, context.clone())?;
        let term = match RowTerm::of(query.recursive_term(), query.name(), &schema)? {
            Some(rows) => Term::Rows(rows, planned),
            None => Term::Planned(planned),
        };
        let memory = MemoryConsumer::new("Recursion").register(context.memory_pool());
        let seen = query.is_distinct().then(|| SeenRows::new(&schema, equal_by, &memory)).transpose()?;
        Ok(Steps {
            first: Some(query.static_term().execute(0, context)?),
            term,
            seen,
            given: vec![],
            given_bytes: 0,
            read_bytes: 0,
            memory,
            out: BatchCoalescer::new(schema.clone(), BATCH_ROWS).with_biggest_coalesce_batch_size(Some(BATCH_ROWS / 2)),
            schema,
            error: None,
            is_done: false,
        })
    }

    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(first) = &mut self.first {
            match first.next().await.transpose()? {
                Some(batch) => {
                    let batch = self.take_in(batch)?;
                    if batch.num_rows() > 0 {
                        return Ok(Some(batch));
                    }
                }
                None => self.first = None,
            }
        }
        while !self.out.has_completed_batch() && !self.is_done {
            if let Err(error) = self.go_on().await {
                self.error = Some(error);
                self.is_done = true;
            }
            if !self.out.has_completed_batch() {
                self.out.finish_buffered_batch()?;
            }
            if !self.out.has_completed_batch() && !self.is_done {
                tokio::task::yield_now().await;
            }
        }
        match (self.out.next_completed_batch(), self.error.take()) {
            (Some(batch), error) => {
                self.error = error;
                Ok(Some(batch))
            }
            (None, Some(error)) => Err(error),
            (None, None) => Ok(None),
        }
    }

    /// Advances the recursion by a bounded number of batches.
    async fn go_on(&mut self) -> Result<()> {
        for _ in 0..BATCHES_AT_ONCE {
            match self.term.next().await? {
                Some(batch) => {
                    let batch = self.take_in(batch)?;
                    if batch.num_rows() > 0 {
                        self.out.push_batch(batch)?;
                    }
                    // A batch from real operators is costly enough to return after each.
                    if self.out.has_completed_batch() || matches!(self.term, Term::Planned(_)) {
                        return Ok(());
                    }
                }
                None if self.given.is_empty() => {
                    self.is_done = true;
                    return Ok(());
                }
                None => {
                    let rows = self.step()?;
                    self.term.begin(rows).await?;
                }
            }
        }
        Ok(())
    }

    /// Removes duplicates from a batch if the recursive query is a UNION, and records the remaining rows for the next iteration.
    fn take_in(&mut self, mut batch: RecordBatch) -> Result<RecordBatch> {
        if let Some(seen) = &mut self.seen {
            batch = seen.new_rows(&self.schema, batch)?;
        }
        if batch.num_rows() > 0 {
            self.given_bytes += bytes_of_rows(&batch);
            self.given.push(batch.clone());
            self.count_memory()?;
        }
        Ok(batch)
    }

    fn count_memory(&mut self) -> Result<()> {
        let bytes = (self.given_bytes + self.read_bytes).next_multiple_of(MEMORY_STEP_BYTES);
        if bytes == self.memory.size() { Ok(()) } else { self.memory.try_resize(bytes) }
    }

    /// Takes the rows of a recursive query's finished iteration as the input of the next.
    fn step(&mut self) -> Result<Vec<RecordBatch>> {
        let mut given = std::mem::take(&mut self.given);
        self.read_bytes = std::mem::take(&mut self.given_bytes);
        let rows: usize = given.iter().map(RecordBatch::num_rows).sum();
        if given.len() > 1 && rows < given.len() * SMALL_BATCH_ROWS {
            given = vec![concat_batches(&self.schema, &given)?];
            self.read_bytes = bytes_of_rows(&given[0]);
        }
        self.count_memory()?;
        Ok(given)
    }
}

impl Term {
    /// Begins the next iteration of a recursive query, which reads `rows`.
    async fn begin(&mut self, rows: Vec<RecordBatch>) -> Result<()> {
        if let Term::Rows(term, planned) = self {
            match term.begin(rows.clone(), planned.context()).await {
                Ok(()) => return Ok(()),
                // DataFusion's operators can work with less memory.
                Err(error) if matches!(error.find_root(), DataFusionError::ResourcesExhausted(_)) => *self = Term::Planned(planned.clone()),
                Err(error) => return Err(error),
            }
        }
        match self {
            Term::Planned(term) => term.begin(rows),
            Term::Rows(..) => Ok(()),
        }
    }

    /// Returns the next batch of a recursive query's current iteration.
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        match self {
            Term::Rows(term, _) => term.next(),
            Term::Planned(term) => term.next().await,
        }
    }
}
