//! The top rows of each group: under a filter `rank() <= k` or `row_number() <= k`, a row that `k` rows of its group beat needs no sorting.
//!
//! The window and the filter still run, so any row may be kept, and pruning stops when it lacks memory or drops few rows. DataFusion's
//! `PartitionedTopKExec` replaces the filter, so it must hold all groups, and it cannot spill.

use std::collections::BinaryHeap;

use arrow::array::{BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use foldhash::HashMap;
use futures::StreamExt;

use super::Window;
use super::calls::Function;
use super::rankings::Ranking;
use crate::sort::keys::Encoder;
use crate::sort::{check_cancelled, unshared};

/// The number of rows after which top-k pruning is judged again. It bounds the cost to some milliseconds where groups are small.
const TRIAL_ROWS: usize = 1 << 16;
/// Top-k pruning of a window's input stops if it drops fewer than one in this many rows of a trial period. The dropped share grows as the
/// groups fill.
const DROPPED_ONE_IN: usize = 8;
/// The divisor of the memory pool's size that caps top-k pruning over all partitions, since the sorts need the memory more.
const MEMORY_ONE_IN: usize = 32;
/// The approximate memory overhead of a group or key beyond its bytes, including the spare capacity of tables and heaps.
const OVERHEAD_BYTES: usize = 96;

/// A filter on a window's unsorted input that drops rows which cannot be among the top rows of their partition.
#[derive(Clone, Debug)]
pub(crate) struct TopRowsFilter {
    partition_by: Vec<PhysicalSortExpr>,
    order_by: Vec<PhysicalSortExpr>,
    count: usize,
}

impl TopRowsFilter {
    /// Creates the top-k filter for a window whose rows are needed only where `column` is at most `count`. Returns `None` unless that
    /// column is a rank or row number and all functions are rankings. Others may read the dropped rows, or fail on them.
    pub(crate) fn of(window: &Window, column: usize, count: usize) -> Option<TopRowsFilter> {
        let call = window.calls.get(column.checked_sub(window.schema.fields().len() - window.calls.len())?)?;
        let partition_by: Vec<_> = window.partition_by.iter().cloned().map(PhysicalSortExpr::new_default).collect();
        let can_prune = matches!(call.function, Function::Ranking(Ranking::RowNumber | Ranking::Rank))
            && window.calls.iter().all(|call| matches!(call.function, Function::Ranking(_)))
            && (1..TRIAL_ROWS).contains(&count)
            && !window.order_by.is_empty()
            && !partition_by.iter().chain(&window.order_by).any(|key| is_volatile(&key.expr));
        can_prune.then(|| TopRowsFilter { partition_by, order_by: window.order_by.clone(), count })
    }

    /// Filters a stream down to the rows that may be among the top rows of their partition, in input order.
    pub(crate) fn run(
        &self,
        input: SendableRecordBatchStream,
        partition: usize,
        context: &TaskContext,
        metrics: &ExecutionPlanMetricsSet,
    ) -> SendableRecordBatchStream {
        let pool_bytes = if let MemoryLimit::Finite(bytes) = context.memory_pool().memory_limit() { bytes } else { usize::MAX };
        let mut pruner = Some(Pruner {
            partition_by: Encoder::new(self.partition_by.clone()),
            order_by: Encoder::new(self.order_by.clone()),
            count: self.count,
            groups: HashMap::default(),
            best: vec![],
            tried: 0,
            dropped: 0,
            bytes_max: pool_bytes / MEMORY_ONE_IN / context.session_config().target_partitions().max(1),
            reserved: MemoryConsumer::new(format!("TopRows[{partition}]")).register(context.memory_pool()),
        });
        let (schema, time) = (input.schema(), MetricBuilder::new(metrics).elapsed_compute(partition));
        let (batch_rows, mut received) = (context.session_config().batch_size(), 0);
        let rows = input.map(move |batch| -> Result<RecordBatch> {
            let (batch, _timer) = (batch?, time.timer());
            received += batch.num_rows();
            // Less than a batch of rows is sorted as quickly as it is pruned.
            let Some(active) = pruner.as_mut().filter(|_| received >= batch_rows) else { return Ok(batch) };
            let Some(kept) = active.kept(&batch)? else {
                pruner = None;
                return Ok(batch);
            };
            unshared(filter_record_batch(&batch, &kept)?)
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, rows))
    }
}

struct Pruner {
    partition_by: Encoder,
    order_by: Encoder,
    count: usize,
    /// Maps each group's encoded key to its index in `best`.
    groups: HashMap<Vec<u8>, usize>,
    /// For each group, a heap of its `count` smallest sort keys.
    best: Vec<BinaryHeap<Vec<u8>>>,
    /// The number of rows seen since it was last judged whether top-k pruning drops enough rows.
    tried: usize,
    dropped: usize,
    bytes_max: usize,
    reserved: MemoryReservation,
}

impl Pruner {
    /// Returns a mask of the batch's rows that may still rank among the top rows of their window partition, or `None` if this pre-filtering
    /// should stop.
    fn kept(&mut self, batch: &RecordBatch) -> Result<Option<BooleanArray>> {
        check_cancelled()?;
        if self.tried >= TRIAL_ROWS && std::mem::take(&mut self.dropped) * DROPPED_ONE_IN < std::mem::take(&mut self.tried) {
            return Ok(None);
        }
        let (Some(group_keys), Some(keys)) = (self.partition_by.encode(batch)?, self.order_by.encode(batch)?) else { return Ok(None) };
        let (mut candidates, mut bytes) = (vec![], self.reserved.size());
        for row in 0..batch.num_rows() {
            let group = self.group(group_keys.get(row), &mut bytes);
            if self.offer(group, keys.get(row), &mut bytes) {
                candidates.push((row, group));
            }
            if bytes > self.bytes_max {
                return Ok(None);
            }
        }
        // Later rows of the batch may have beaten a candidate.
        let mut kept = vec![false; batch.num_rows()];
        for (row, group) in candidates {
            kept[row] = self.best[group].peek().is_some_and(|worst| keys.get(row) <= worst.as_slice());
        }
        let kept = BooleanArray::from(kept);
        self.tried += batch.num_rows();
        self.dropped += kept.false_count();
        Ok(self.reserved.try_resize(bytes).is_ok().then_some(kept))
    }

    fn group(&mut self, key: &[u8], bytes: &mut usize) -> usize {
        if let Some(group) = self.groups.get(key) {
            return *group;
        }
        *bytes += key.len() + OVERHEAD_BYTES;
        self.groups.insert(key.to_vec(), self.best.len());
        self.best.push(BinaryHeap::new());
        self.best.len() - 1
    }

    /// Offers a sort key to its group's heap, and returns whether it is among the best so far or ties with one of them.
    fn offer(&mut self, group: usize, key: &[u8], bytes: &mut usize) -> bool {
        let best = &mut self.best[group];
        if best.len() < self.count {
            *bytes += key.len() + OVERHEAD_BYTES;
            best.push(key.to_vec());
            return true;
        }
        let mut worst = best.peek_mut().expect("the count is at least one");
        let order = key.cmp(worst.as_slice());
        if order.is_lt() {
            let capacity = worst.capacity();
            worst.clear();
            worst.extend_from_slice(key);
            *bytes += worst.capacity() - capacity;
        }
        order.is_le()
    }
}
