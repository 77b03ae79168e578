//! Window functions over sorted rows, a column at a time.
//!
//! Rows are numbered as they come. A batch waits, uncopied, until the frames of its rows are complete (`frames`). Each function (`calls`)
//! keeps only the batches of its arguments that later frames can reach, and an aggregate carries its state from one batch to the next
//! (`aggregates`, `growing`). Waiting rows and arguments are in a `backlog`, which goes to files when memory is short.

mod aggregates;
mod backlog;
mod best_keys;
mod calls;
mod carried;
mod frames;
mod growing;
mod partitions;
mod rankings;
mod top;
mod values;

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, RecordOutput, SpillMetrics};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode, SendableRecordBatchStream};
use futures::{TryStreamExt, stream};

use crate::sort::check_cancelled;
use crate::sort::keys::is_flat;
use crate::spill::Spill;
use aggregates::Accumulator;
use backlog::Backlog;
use calls::{Call, Function};
pub(crate) use carried::Carried;
pub use carried::carried;
use frames::Boundaries;
use growing::GrowingFrame;
use partitions::ByPartition;
pub(crate) use top::TopRowsFilter;

/// The bytes of rows that a window operator keeps in memory whenever the memory pool grants them: a few batches, which is all that short
/// frames need.
const SHORT_BACKLOG_BYTES: usize = 16 << 20;
/// A window operator's buffered rows count as large, and so may be spilled, once they exceed the memory limit divided by this number. This
/// matters only in a small pool.
const SHORT_BACKLOG_ONE_IN: usize = 8;

/// Quire's window operator, which runs in place of a `WindowAggExec` or a `BoundedWindowAggExec`.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    schema: SchemaRef,
    partition_by: Vec<Arc<dyn PhysicalExpr>>,
    order_by: Vec<PhysicalSortExpr>,
    calls: Vec<Call>,
}

impl Window {
    /// Creates the replacement for a window operator over sorted rows, or returns `None`. A `BoundedWindowAggExec` with an unsupported call
    /// is not replaced, since it holds only the call's frame and the replacement would hold a partition.
    pub(crate) fn of(operator: &dyn ExecutionPlan) -> Option<Window> {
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
        let call = |function: &Arc<dyn WindowExpr>| {
            Call::of(function.as_ref(), &input).or_else(|| operator.is::<WindowAggExec>().then(|| Call::by_partition(function, &input)))
        };
        let calls = functions.iter().map(call).collect::<Option<_>>()?;
        Some(Window { schema: operator.schema(), partition_by: partition_by.to_vec(), order_by: order_by.to_vec(), calls })
    }

    /// Computes the window functions for one partition of the input, and appends their results to its rows.
    pub(crate) fn run(
        &self,
        input: SendableRecordBatchStream,
        partition: usize,
        context: Arc<TaskContext>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> SendableRecordBatchStream {
        let needs_peers = self.calls.iter().any(Call::needs_peers);
        let order_by = if needs_peers { self.order_by.iter().map(|key| key.expr.clone()).collect() } else { vec![] };
        let running = WindowRun {
            window: self.clone(),
            input: Some(input),
            boundaries: Boundaries::new(self.partition_by.clone(), order_by),
            states: self.calls.iter().map(|_| State::default()).collect(),
            waiting: Backlog::default(),
            emitted: 0,
            reserved: MemoryConsumer::new(format!("Window[{partition}]")).register(context.memory_pool()),
            spill: Spill::new(&context, SpillMetrics::new(metrics, partition)),
            has_spilled: false,
            context,
            metrics: BaselineMetrics::new(metrics, partition),
        };
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), stream::try_unfold(running, WindowRun::next_batch)))
    }
}

/// The state that a window function call carries from one batch to the next.
#[derive(Default)]
struct State {
    arguments: Backlog,
    accumulator: Accumulator,
    growing: GrowingFrame,
    by_partition: ByPartition,
    carried: Carried,
    rank: usize,
}

struct WindowRun {
    window: Window,
    /// The input stream, or `None` once it has ended.
    input: Option<SendableRecordBatchStream>,
    boundaries: Boundaries,
    states: Vec<State>,
    /// The input rows that have not been emitted yet.
    waiting: Backlog,
    emitted: usize,
    reserved: MemoryReservation,
    spill: Spill,
    has_spilled: bool,
    context: Arc<TaskContext>,
    metrics: BaselineMetrics,
}

impl WindowRun {
    async fn next_batch(mut self) -> Result<Option<(RecordBatch, WindowRun)>> {
        loop {
            check_cancelled()?;
            self.reserve_or_spill()?;
            if let Some(batch) = self.take_ready()? {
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

    /// Reserves memory for a window operator's buffered rows, or spills them. A large buffer leaves half of the pool to other operators,
    /// some of which cannot spill. After a spill the buffer stays small.
    fn reserve_or_spill(&mut self) -> Result<()> {
        let states = self.states.iter().map(|state| state.accumulator.size() + state.growing.size() + state.by_partition.size());
        let fixed = self.boundaries.size() + states.sum::<usize>();
        let backlog = self.waiting.bytes_in_memory() + self.states.iter().map(|state| state.arguments.bytes_in_memory()).sum::<usize>();
        let pool = self.context.memory_pool();
        let limit = if let MemoryLimit::Finite(limit) = pool.memory_limit() { limit } else { usize::MAX };
        let is_long = backlog > SHORT_BACKLOG_BYTES.min(limit / SHORT_BACKLOG_ONE_IN);
        let is_too_long = is_long && self.input.is_some() && (self.has_spilled || pool.reserved() > limit / 2);
        if !is_too_long && self.reserved.try_resize(fixed + backlog).is_ok() {
            return Ok(());
        }
        let _timer = self.metrics.elapsed_compute().timer();
        self.has_spilled = true;
        self.waiting.spill(&self.spill)?;
        for state in &mut self.states {
            state.arguments.spill(&self.spill)?;
        }
        self.reserved.try_resize(fixed)
    }

    fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let _timer = self.metrics.elapsed_compute().timer();
        self.boundaries.push(&batch)?;
        for (call, state) in self.window.calls.iter().zip(&mut self.states) {
            if let Some(arguments) = call.arguments(&batch)? {
                state.arguments.push(arguments);
            }
        }
        self.waiting.push(batch);
        Ok(())
    }

    /// Takes the next buffered rows whose window frames are complete.
    fn take_ready(&mut self) -> Result<Option<RecordBatch>> {
        let complete = self.window.calls.iter().map(|call| self.boundaries.complete_rows(call.frame)).min();
        let Some((complete, batch_end)) = complete.zip(self.waiting.first_end()) else { return Ok(None) };
        let end = if self.input.is_none() { batch_end } else { complete.min(batch_end) };
        // The first rows do not wait for the rest of their batch, since a LIMIT may want no more. Later batches stay whole.
        if end < batch_end && (end <= self.emitted || self.emitted >= self.context.session_config().batch_size()) {
            return Ok(None);
        }
        let batch = self.waiting.first_of(self.emitted..end)?;
        self.waiting.release_before(end, None);
        Ok(Some(batch))
    }

    fn with_results(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        let _timer = self.metrics.elapsed_compute().timer();
        let places = self.boundaries.places(self.emitted..self.emitted + batch.num_rows());
        self.emitted += batch.num_rows();
        let mut columns = batch.columns().to_vec();
        for (call, State { arguments, accumulator, growing, by_partition, carried, rank }) in self.window.calls.iter().zip(&mut self.states)
        {
            columns.push(match &call.function {
                Function::Ranking(ranking) => rankings::ranks(*ranking, &places, rank),
                Function::Share(share) => rankings::shares(*share, &places),
                Function::Value { pick, default } => values::picked(*pick, default, call.frame, &places, arguments)?,
                Function::Carried => carried.evaluate(&places, arguments)?,
                Function::Aggregate(aggregate, ty) => accumulator.evaluate(*aggregate, ty, call.frame, &places, arguments)?,
                Function::Growing(aggregate) => growing.evaluate(aggregate, call.frame, &places, arguments, &self.reserved)?,
                Function::ByPartition(call) => by_partition.evaluate(call.as_ref(), &places, arguments, &self.reserved)?,
            });
        }
        Ok(RecordBatch::try_new(self.window.schema.clone(), columns)?.record_output(&self.metrics))
    }
}

#[cfg(test)]
mod tests;
