//! An in-memory sort: it encodes the keys as bytes (`keys`), sorts the row numbers once (`order`), and gathers each row once. Ties keep
//! their input order.
//!
//! If memory is denied, DataFusion's `SortExec` gets the buffered rows and the rest, and spills. It returns ties in any order. It also
//! takes over a sort with a limit once there are many more rows than the limit.

pub(crate) mod keys;
mod order;
mod spilling;

use std::sync::Arc;

use arrow::array::{Array, RecordBatch, RecordBatchOptions};
use arrow::compute::interleave;
use arrow::datatypes::SchemaRef;
use datafusion::common::utils::memory::{RecordBatchMemoryCounter, get_record_batch_memory_size};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, RecordOutput};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, SendableRecordBatchStream};
use futures::{StreamExt, TryStreamExt, stream};
use quire_types::{bytes_of_rows, compact};

use keys::{Encoder, Keys};
use order::{Entry, PIECE_ROWS_MAX, PIECES_MAX, SORTED_AT_ONCE_MAX, Sorter};

/// The least limit at which Quire's sort runs. Below it, DataFusion's heap of the top rows takes negligible time.
const LIMIT_MIN: usize = 256;
/// The most rows that are sorted for each row of a limit. A row that enters DataFusion's heap costs as much as sorting about ten, but the
/// rows that do not enter it cost almost nothing.
const ROWS_PER_KEPT_MAX: usize = 16;

/// Quire's in-memory sort, which runs in place of a `SortExec`.
#[derive(Clone, Debug)]
pub(crate) struct Sort {
    order: LexOrdering,
    limit: Option<usize>,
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
        Ok(is_supported.then(|| Sort { order: order.clone(), limit }))
    }

    /// Sorts one partition of the operator's input.
    pub(crate) fn run(
        &self,
        input: SendableRecordBatchStream,
        partition: usize,
        context: Arc<TaskContext>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> SendableRecordBatchStream {
        let held = BufferedRows {
            schema: input.schema(),
            encoder: Encoder::new(self.order.to_vec()),
            rows_allowed: self.limit.map_or(usize::MAX, |limit| limit.saturating_mul(ROWS_PER_KEPT_MAX)),
            batches: vec![],
            pieces: vec![],
            origins: vec![],
            buffers: RecordBatchMemoryCounter::new(),
            reserved: MemoryConsumer::new(format!("Sort[{partition}]")).with_can_spill(true).register(context.memory_pool()),
            headroom: MemoryConsumer::new(format!("SortHeadroom[{partition}]")).register(context.memory_pool()),
            metrics: BaselineMetrics::new(metrics, partition),
        };
        let schema = input.schema();
        let rows = stream::once(sorted(held, input, self.clone(), context, metrics.clone()));
        Box::pin(RecordBatchStreamAdapter::new(schema, rows.try_flatten()))
    }
}

async fn sorted(
    mut held: BufferedRows,
    mut input: SendableRecordBatchStream,
    sort: Sort,
    context: Arc<TaskContext>,
    metrics: ExecutionPlanMetricsSet,
) -> Result<SendableRecordBatchStream> {
    while let Some(batch) = input.try_next().await? {
        if batch.num_rows() > 0 && !held.push(batch, &context)? {
            let (schema, batches) = (input.schema(), std::mem::take(&mut held.batches));
            drop(held);
            let all = RecordBatchStreamAdapter::new(schema, stream::iter(batches).map(Ok).chain(input));
            return spilling::sorted(Box::pin(all), sort, context, &metrics);
        }
    }
    drop(input);
    let mut timer = held.metrics.elapsed_compute().timer();
    let mut sorter = Sorter::new(std::mem::take(&mut held.pieces), SORTED_AT_ONCE_MAX)?;
    while !sorter.advance()? {
        timer.stop();
        tokio::task::yield_now().await;
        timer.restart();
    }
    let mut entries = sorter.into_entries();
    entries.truncate(sort.limit.unwrap_or(usize::MAX));
    entries.shrink_to_fit();
    timer.done();
    Ok(held.into_rows(entries, context.session_config().batch_size()))
}

/// The rows that a sort has buffered, with their encoded keys and memory reservations.
struct BufferedRows {
    schema: SchemaRef,
    encoder: Encoder,
    /// How many more rows may be buffered before DataFusion's sort takes over.
    rows_allowed: usize,
    batches: Vec<RecordBatch>,
    /// The encoded sort keys of the batches. A long batch has several chunks.
    pieces: Vec<Keys>,
    /// The batch and row at which each chunk of encoded sort keys begins.
    origins: Vec<(usize, usize)>,
    buffers: RecordBatchMemoryCounter,
    reserved: MemoryReservation,
    /// The memory reserved so that DataFusion's spilling sort can take over. If it is not needed, this covers the sorter's scratch space.
    headroom: MemoryReservation,
    metrics: BaselineMetrics,
}

impl BufferedRows {
    /// Buffers a batch, and returns whether the rows can still be sorted in memory.
    fn push(&mut self, batch: RecordBatch, context: &TaskContext) -> Result<bool> {
        let _timer = self.metrics.elapsed_compute().timer();
        self.batches.push(batch.clone());
        let Some(rows_allowed) = self.rows_allowed.checked_sub(batch.num_rows()) else { return Ok(false) };
        self.rows_allowed = rows_allowed;
        let headroom = context.session_config().options().execution.sort_spill_reservation_bytes;
        // DataFusion counts a batch twice. As much is reserved here, so that its sort can take over all batches at once.
        // The second half has room for keys and entries.
        let mut spare = self.buffers.count_batch(&batch);
        if self.headroom.try_resize(headroom).is_err() || self.reserved.try_grow(2 * spare).is_err() {
            return Ok(false);
        }
        for start in (0..batch.num_rows()).step_by(PIECE_ROWS_MAX) {
            check_cancelled()?;
            let rows = PIECE_ROWS_MAX.min(batch.num_rows() - start);
            let Some(keys) = self.encoder.encode(&batch.slice(start, rows))? else { return Ok(false) };
            let bytes = keys.size() + rows * size_of::<Entry>();
            if self.pieces.len() == PIECES_MAX || self.reserved.try_grow(bytes.saturating_sub(spare)).is_err() {
                return Ok(false);
            }
            spare = spare.saturating_sub(bytes);
            self.pieces.push(keys);
            self.origins.push((self.batches.len() - 1, start));
        }
        Ok(true)
    }

    fn into_rows(self, entries: Vec<Entry>, batch_rows: usize) -> SendableRecordBatchStream {
        self.headroom.free();
        self.reserved.resize(self.buffers.memory_usage() + size_of_val(entries.as_slice()));
        let schema = self.schema.clone();
        let mut numbers: Vec<Option<usize>> = vec![None; self.batches.len()];
        let batches = stream::iter((0..entries.len()).step_by(batch_rows)).map(move |start| -> Result<RecordBatch> {
            let _timer = self.metrics.elapsed_compute().timer();
            let batch = self.gather(&entries[start..entries.len().min(start + batch_rows)], &mut numbers)?;
            let batch = if entries.len() > batch_rows { unshared(batch)? } else { batch };
            Ok(batch.record_output(&self.metrics))
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, batches))
    }

    /// Copies the rows of some entries into a batch. `numbers` is scratch space with a `None` for each buffered batch, and is left so.
    fn gather(&self, entries: &[Entry], numbers: &mut [Option<usize>]) -> Result<RecordBatch> {
        // `interleave` looks at each array that it is given. Were it given all batches, time would grow with the square of their number.
        let (mut rows, mut used) = (Vec::with_capacity(entries.len()), Vec::<usize>::new());
        for entry in entries {
            let (piece, row) = order::position(*entry);
            let (batch, start) = self.origins[piece];
            let number = *numbers[batch].get_or_insert_with(|| {
                used.push(batch);
                used.len() - 1
            });
            rows.push((number, start + row));
        }
        for batch in &used {
            numbers[*batch] = None;
        }
        let mut columns = Vec::with_capacity(self.schema.fields().len());
        for column in 0..self.schema.fields().len() {
            let parts: Vec<&dyn Array> = used.iter().map(|batch| self.batches[*batch].column(column).as_ref()).collect();
            columns.push(interleave(&parts, &rows)?);
        }
        // A single batch keeps its own fields, as in DataFusion's sort.
        let schema = if let [only] = self.batches.as_slice() { only.schema() } else { self.schema.clone() };
        Ok(RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(rows.len())))?)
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
