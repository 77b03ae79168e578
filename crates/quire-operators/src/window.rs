//! Window functions over sorted rows, a column at a time.
//!
//! Rows are numbered as they come. A batch waits, uncopied, until the frames of its rows are complete (`frames`). Each function (`calls`)
//! keeps only the batches of its argument that later frames can reach (`arguments`), and an aggregate carries its state from one batch
//! to the next (`aggregates`).

mod aggregates;
mod arguments;
mod calls;
mod frames;
mod top;

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use arrow::datatypes::SchemaRef;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, RecordOutput};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode, SendableRecordBatchStream};
use futures::{TryStreamExt, stream};
use quire_types::bytes_of_rows;

use crate::sort::check_cancelled;
use crate::sort::keys::is_flat;
use aggregates::Accumulator;
use arguments::Argument;
use calls::{Call, Function, Ranking};
use frames::{Boundaries, Place};
pub use top::Top;

/// What runs in place of a `WindowAggExec` or a `BoundedWindowAggExec`.
#[derive(Clone, Debug)]
pub struct Window {
    schema: SchemaRef,
    partition_by: Vec<Arc<dyn PhysicalExpr>>,
    order_by: Vec<PhysicalSortExpr>,
    calls: Vec<Call>,
    sum_overflow: fn() -> DataFusionError,
}

impl Window {
    /// `None` unless the operator is a window over sorted rows, all of whose functions are supported.
    /// `sum_overflow` makes the error of a sum that outgrows 128 bits.
    pub fn of(operator: &dyn ExecutionPlan, sum_overflow: fn() -> DataFusionError) -> Option<Window> {
        let (functions, input, sorted_by) = match operator.downcast_ref::<BoundedWindowAggExec>() {
            Some(window) if window.input_order_mode != InputOrderMode::Sorted => return None,
            Some(window) => (window.window_expr(), window.input().schema(), window.partition_by_sort_keys()),
            None => {
                let window = operator.downcast_ref::<WindowAggExec>()?;
                (window.window_expr(), window.input().schema(), window.partition_by_sort_keys())
            }
        };
        let (partition_by, order_by) = functions.first().map(|first| (first.partition_by(), first.order_by()))?;
        let are_keys_supported = sorted_by.is_ok_and(|keys| keys.len() == partition_by.len())
            && functions.iter().all(|function| function.partition_by() == partition_by && function.order_by() == order_by)
            && partition_by.iter().chain(order_by.iter().map(|key| &key.expr)).all(|key| is_flat(key, &input));
        if !are_keys_supported {
            return None;
        }
        let calls = functions.iter().map(|function| Call::of(function.as_ref(), &input)).collect::<Option<_>>()?;
        Some(Window { schema: operator.schema(), partition_by: partition_by.to_vec(), order_by: order_by.to_vec(), calls, sum_overflow })
    }

    /// The rows of one partition of the operator's input, with the results of the functions.
    pub fn run(
        &self,
        input: SendableRecordBatchStream,
        partition: usize,
        context: Arc<TaskContext>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> SendableRecordBatchStream {
        let needs_peers = self.calls.iter().any(Call::needs_peers);
        let order_by = if needs_peers { self.order_by.iter().map(|key| key.expr.clone()).collect() } else { vec![] };
        let running = Running {
            window: self.clone(),
            input: Some(input),
            boundaries: Boundaries::new(self.partition_by.clone(), order_by),
            states: self.calls.iter().map(|_| State::default()).collect(),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            emitted: 0,
            batch_rows: context.session_config().batch_size(),
            reserved: MemoryConsumer::new(format!("Window[{partition}]")).register(context.memory_pool()),
            metrics: BaselineMetrics::new(metrics, partition),
        };
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), stream::try_unfold(running, Running::next_batch)))
    }
}

/// What a call carries from one batch to the next.
#[derive(Default)]
struct State {
    argument: Argument,
    accumulator: Accumulator,
    rank: usize,
}

struct Running {
    window: Window,
    /// `None` once the input has ended.
    input: Option<SendableRecordBatchStream>,
    boundaries: Boundaries,
    states: Vec<State>,
    /// The batches that are not emitted yet, each with the bytes that are counted for it.
    waiting: VecDeque<(RecordBatch, usize)>,
    waiting_bytes: usize,
    emitted: usize,
    batch_rows: usize,
    reserved: MemoryReservation,
    metrics: BaselineMetrics,
}

impl Running {
    async fn next_batch(mut self) -> Result<Option<(RecordBatch, Running)>> {
        loop {
            check_cancelled()?;
            let (mut states, mut columns) = (0, vec![0; self.window.schema.fields().len()]);
            for (call, state) in self.window.calls.iter().zip(&self.states) {
                states += state.accumulator.size();
                match call.argument.as_ref().and_then(|argument| argument.downcast_ref::<Column>()) {
                    // Calls over one column share its buffers.
                    Some(column) => columns[column.index()] = state.argument.size().max(columns[column.index()]),
                    None => states += state.argument.size(),
                }
            }
            states += columns.iter().sum::<usize>();
            self.reserved.try_resize(self.waiting_bytes + self.boundaries.size() + states)?;
            if let Some(batch) = self.take_ready() {
                let batch = self.with_results(&batch)?;
                return Ok(Some((batch, self)));
            }
            let Some(input) = &mut self.input else { return Ok(None) };
            match input.try_next().await? {
                Some(batch) if batch.num_rows() == 0 => {}
                Some(batch) => self.push(batch)?,
                None => self.input = None,
            }
        }
    }

    fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let _timer = self.metrics.elapsed_compute().timer();
        self.boundaries.push(&batch)?;
        for (call, state) in self.window.calls.iter().zip(&mut self.states) {
            if let Some(argument) = &call.argument {
                state.argument.push(argument.evaluate(&batch)?.into_array(batch.num_rows())?);
            }
        }
        let bytes = bytes_of_rows(&batch);
        self.waiting_bytes += bytes;
        self.waiting.push_back((batch, bytes));
        Ok(())
    }

    /// The next rows whose frames are complete.
    fn take_ready(&mut self) -> Option<RecordBatch> {
        let ready = self.window.calls.iter().map(|call| self.boundaries.complete_rows(call.frame)).min()?.saturating_sub(self.emitted);
        let (batch, bytes) = self.waiting.front_mut()?;
        if self.input.is_none() || ready >= batch.num_rows() {
            self.waiting_bytes -= *bytes;
            return self.waiting.pop_front().map(|(batch, _)| batch);
        }
        // The first rows do not wait for the rest of their batch, since a LIMIT may want no more. Later batches stay whole.
        if ready == 0 || self.emitted >= self.batch_rows {
            return None;
        }
        let first = batch.slice(0, ready);
        *batch = batch.slice(ready, batch.num_rows() - ready);
        Some(first)
    }

    fn with_results(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        let _timer = self.metrics.elapsed_compute().timer();
        let places = self.boundaries.places(self.emitted..self.emitted + batch.num_rows());
        self.emitted += batch.num_rows();
        let mut columns = batch.columns().to_vec();
        for (call, State { argument, accumulator, rank }) in self.window.calls.iter().zip(&mut self.states) {
            columns.push(match &call.function {
                Function::Ranking(ranking) => ranks(*ranking, &places, rank),
                Function::Value { is_first, default } => argument.pick(call.frame, &places, *is_first, default)?,
                Function::Aggregate(aggregate, ty) => {
                    accumulator.evaluate(*aggregate, ty, call.frame, &places, argument, self.window.sum_overflow)?
                }
            });
        }
        Ok(RecordBatch::try_new(self.window.schema.clone(), columns)?.record_output(&self.metrics))
    }
}

/// `rank` is the result of the previous row.
fn ranks(ranking: Ranking, places: &[Place], rank: &mut usize) -> ArrayRef {
    let mut ranks = Vec::with_capacity(places.len());
    for Place { row, partition, peers } in places {
        *rank = match ranking {
            Ranking::RowNumber => row - partition.start + 1,
            Ranking::Rank => peers.start - partition.start + 1,
            Ranking::DenseRank if *row == partition.start => 1,
            Ranking::DenseRank => *rank + usize::from(*row == peers.start),
        };
        ranks.push(*rank as u64);
    }
    Arc::new(UInt64Array::from(ranks))
}

#[cfg(test)]
mod tests;
