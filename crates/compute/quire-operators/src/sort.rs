//! A sort that encodes the keys as bytes (`keys`), sorts the row numbers once (`order`), and copies the rows in that order (`gather`). Ties keep their input
//! order.
//!
//! Whenever memory is denied, the buffered rows are sorted and spilled, and these `runs` are merged in the end. DataFusion's `heap` takes
//! over a sort with a limit once there are many more rows than the limit. It returns ties in any order.

mod gather;
mod heap;
pub(crate) mod keys;
mod order;
mod runs;

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::utils::memory::{RecordBatchMemoryCounter, get_record_batch_memory_size};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, RecordOutput, SpillMetrics, Time};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, SendableRecordBatchStream};
use futures::{StreamExt, TryStreamExt, stream};
use quire_types::{bytes_of_rows, compact};

use gather::Gatherer;
use keys::{Encoder, Keys};
use order::{Entry, PIECE_ROWS_MAX, PIECES_MAX, SORTED_AT_ONCE_MAX, Sorter};
use runs::{RUN_BATCH_BYTES, Runs};

use crate::allowance::allowance;
use crate::spill::Spill;

/// The least limit at which Quire's sort runs. Below it, DataFusion's heap of the top rows takes negligible time.
const LIMIT_MIN: usize = 256;
/// The most rows that are sorted for each row of a limit. A row that enters DataFusion's heap costs as much as sorting about ten, but the
/// rows that do not enter it cost almost nothing.
const ROWS_PER_KEPT_MAX: usize = 16;
/// The size in bytes up to which sorted rows of average width make one batch.
const BATCH_BYTES_MAX: usize = 16 << 20;

/// Quire's sort, which runs in place of a `SortExec`.
#[derive(Clone, Debug)]
pub(crate) struct Sort {
    order: LexOrdering,
    limit: Option<usize>,
    partitions: usize,
}

impl Sort {
    /// Creates the replacement for a `SortExec`. Returns `None` for other operators, for a sort by arrays or rows, and if the input is
    /// already sorted. A sort with a limit is replaced only if the limit is not small and the input reads all its rows before it returns
    /// any. Otherwise a scan below may gain from the runtime filter of DataFusion's sort.
    pub(crate) fn of(operator: &dyn ExecutionPlan) -> Result<Option<Sort>> {
        let Some(sort) = operator.downcast_ref::<SortExec>() else { return Ok(None) };
        let (order, input, limit) = (sort.expr(), sort.input(), sort.fetch());
        let is_supported = limit.is_none_or(|limit| limit >= LIMIT_MIN && input.pipeline_behavior() == EmissionType::Final)
            && order.iter().all(|key| keys::is_flat(&key.expr, &input.schema()))
            && !input.equivalence_properties().ordering_satisfy(order.clone())?;
        Ok(is_supported.then(|| Sort { order: order.clone(), limit, partitions: operator.properties().partitioning.partition_count() }))
    }

    /// Creates a sort of all rows of so many partitions, by keys that are neither arrays nor rows.
    pub(crate) fn by(order: LexOrdering, partitions: usize) -> Sort {
        Sort { order, limit: None, partitions }
    }

    /// Sorts one partition of the operator's input.
    pub(crate) fn run(
        &self,
        input: SendableRecordBatchStream,
        partition: usize,
        context: Arc<TaskContext>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> SendableRecordBatchStream {
        let schema = input.schema();
        let rows = stream::once(self.clone().sorted(input, partition, context, metrics.clone()));
        Box::pin(RecordBatchStreamAdapter::new(schema, rows.try_flatten()))
    }

    async fn sorted(
        self,
        mut input: SendableRecordBatchStream,
        partition: usize,
        context: Arc<TaskContext>,
        metrics: ExecutionPlanMetricsSet,
    ) -> Result<SendableRecordBatchStream> {
        let schema = input.schema();
        let baseline = BaselineMetrics::new(&metrics, partition);
        let batch_rows = context.session_config().batch_size();
        let reservation = || allowance("Sort", &context, self.partitions);
        let buffer = || BufferedRows::new(schema.clone(), reservation(), baseline.elapsed_compute().clone());
        let mut held = buffer();
        let mut encoder = Encoder::new(self.order.to_vec());
        let mut runs: Option<Runs> = None;
        let rows_max = self.limit.map_or(usize::MAX, |limit| limit.saturating_mul(ROWS_PER_KEPT_MAX));
        while let Some(batch) = input.try_next().await? {
            if runs.is_none() && held.rows + batch.num_rows() > rows_max {
                let all = stream::iter(std::mem::take(&mut held.batches)).chain(stream::iter([batch])).map(Ok).chain(input);
                return heap::sorted(Box::pin(RecordBatchStreamAdapter::new(schema, all)), self, context, &metrics);
            }
            let mut rest = vec![batch];
            while let Some((piece, keys)) = next_piece(&mut rest, &mut encoder, &held.time)? {
                if held.push(piece, keys) {
                    continue;
                }
                let runs = runs.get_or_insert_with(|| {
                    let spill = Spill::new(&context, SpillMetrics::new(&metrics, partition));
                    Runs { sort: self.clone(), schema: schema.clone(), spill, runs: vec![] }
                });
                std::mem::replace(&mut held, buffer()).spill(runs, batch_rows).await?;
            }
        }
        drop(input);
        let rows = match runs {
            None => held.sorted(self.limit, BATCH_BYTES_MAX, batch_rows, true).await?,
            Some(mut runs) => {
                held.spill(&mut runs, batch_rows).await?;
                runs.merged(reservation(), batch_rows).await?
            }
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows.map_ok(move |batch| batch.record_output(&baseline)))))
    }
}

/// Takes as many rows from a stack of batches as make one chunk of sort keys, and encodes these keys.
fn next_piece(rest: &mut Vec<RecordBatch>, encoder: &mut Encoder, time: &Time) -> Result<Option<(RecordBatch, Keys)>> {
    let _timer = time.timer();
    while let Some(batch) = rest.pop() {
        check_cancelled()?;
        let rows = batch.num_rows();
        if rows == 0 {
            continue;
        }
        if rows <= PIECE_ROWS_MAX
            && let Some(keys) = encoder.encode(&batch)?
        {
            return Ok(Some((batch, keys)));
        }
        let first = if rows > PIECE_ROWS_MAX { PIECE_ROWS_MAX } else { rows / 2 };
        rest.extend([batch.slice(first, rows - first), batch.slice(0, first)]);
    }
    Ok(None)
}

/// The rows that a sort has buffered, with their encoded keys and their memory.
struct BufferedRows {
    schema: SchemaRef,
    batches: Vec<RecordBatch>,
    /// The encoded sort keys of each batch.
    pieces: Vec<Keys>,
    rows: usize,
    buffers: RecordBatchMemoryCounter,
    reserved: MemoryReservation,
    time: Time,
}

impl BufferedRows {
    fn new(schema: SchemaRef, reserved: MemoryReservation, time: Time) -> BufferedRows {
        BufferedRows { schema, batches: vec![], pieces: vec![], rows: 0, buffers: RecordBatchMemoryCounter::new(), reserved, time }
    }

    /// Buffers a batch, and returns whether there is room for more.
    fn push(&mut self, batch: RecordBatch, keys: Keys) -> bool {
        // Sorting needs scratch space for up to as many entries.
        let entries = batch.num_rows() * if self.rows < SORTED_AT_ONCE_MAX { 2 } else { 1 };
        let bytes = self.buffers.count_batch(&batch) + keys.size() + entries * size_of::<Entry>();
        self.rows += batch.num_rows();
        self.batches.push(batch);
        self.pieces.push(keys);
        self.reserved.try_grow(bytes).is_ok() && self.pieces.len() < PIECES_MAX
    }

    /// Writes the rows, if there are any, as a sorted run.
    async fn spill(self, runs: &mut Runs, batch_rows: usize) -> Result<()> {
        let mut rows = self.sorted(runs.sort.limit, RUN_BATCH_BYTES, batch_rows, false).await?;
        let mut run = vec![];
        while let Some(batch) = rows.try_next().await? {
            run.push(runs.spill.write(&batch)?);
            tokio::task::yield_now().await;
        }
        runs.runs.extend((!run.is_empty()).then_some(run));
        Ok(())
    }

    /// Sorts the rows, and streams the first `limit` of them. With `compacts`, no batch keeps the texts of all rows alive.
    async fn sorted(
        mut self,
        limit: Option<usize>,
        batch_bytes: usize,
        batch_rows: usize,
        compacts: bool,
    ) -> Result<SendableRecordBatchStream> {
        let time = self.time.clone();
        let mut timer = time.timer();
        let mut sorter = Sorter::new(std::mem::take(&mut self.pieces), SORTED_AT_ONCE_MAX)?;
        while !sorter.advance()? {
            timer.stop();
            tokio::task::yield_now().await;
            timer.restart();
        }
        let mut entries = sorter.into_entries();
        entries.truncate(limit.unwrap_or(usize::MAX));
        entries.shrink_to_fit();
        let row_bytes = self.batches.iter().map(bytes_of_rows).sum::<usize>() / self.rows.max(1);
        let batch_rows = (batch_bytes / row_bytes.max(1)).clamp(1, batch_rows);
        let compacts = compacts && entries.len() > batch_rows;
        let schema = self.schema.clone();
        let mut gatherer = Gatherer::new(schema.clone(), std::mem::take(&mut self.batches), entries, batch_rows);
        self.reserved.resize(self.buffers.memory_usage() + gatherer.size());
        let batches = std::iter::from_fn(move || {
            // The stream owns the whole of `self`, and so keeps the reservation.
            let rows = &self;
            let _timer = rows.time.timer();
            gatherer.next_batch().transpose().map(|batch| if compacts { unshared(batch?) } else { batch })
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(batches))))
    }
}

/// Compacts a batch whose rows use less than half of their string buffers. An operator above would otherwise count those buffers with each
/// batch.
pub(crate) fn unshared(batch: RecordBatch) -> Result<RecordBatch> {
    Ok(if 2 * bytes_of_rows(&batch) < get_record_batch_memory_size(&batch) { compact(&batch)? } else { batch })
}

pub(crate) fn check_cancelled() -> Result<()> {
    quire_kit::cancel::check().map_err(|cancelled| DataFusionError::External(Box::new(cancelled)))
}

#[cfg(test)]
pub(crate) mod tests;
