//! The top rows of each group: under a filter such as `rank() <= k`, a row that `k` rows of its group beat needs no sorting.
//!
//! The window and the filter still run, so any row may be kept: pruning passes over the groups that it has no memory for, and stops when it
//! drops few rows. DataFusion's `PartitionedTopKExec` replaces the filter, so it must hold all groups, and it cannot spill.

use arrow::array::{BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit};
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;

use super::Window;
use super::best_keys::BestKeys;
use super::calls::Function;
use super::rankings::Ranking;
use crate::sort::keys::Encoder;
use crate::sort::{check_cancelled, unshared};

/// The number of rows after which top-k pruning is judged again. It bounds the cost to some milliseconds where no rows can be dropped.
const TRIAL_ROWS: usize = 1 << 16;
/// Top-k pruning of a window's input pays if it drops one in this many rows of a trial period.
const DROPPED_ONE_IN: usize = 8;
/// The number of first rows that may all be of new groups, as they are if the groups take turns. They cost some milliseconds.
const GRACE_ROWS: usize = 4 * TRIAL_ROWS;
/// New groups are running out if their share of the rows is below one in this many, or falls by this part of itself in a trial period. It
/// falls that fast for up to four million groups in random order.
const NEW_GROUPS_ONE_IN: usize = 64;
/// The divisor of the memory pool's size that caps top-k pruning over all partitions, since the sorts need the memory more.
const MEMORY_ONE_IN: usize = 16;
/// The greatest `dense_rank` for which rows are pruned. Each row that is kept is compared with that many keys.
const DENSE_RANK_MAX: usize = 128;

/// A filter on a window's unsorted input that drops rows which cannot be among the top rows of their partition.
#[derive(Clone, Debug)]
pub(crate) struct TopRowsFilter {
    partition_by: Vec<PhysicalSortExpr>,
    order_by: Vec<PhysicalSortExpr>,
    ranking: Ranking,
    count: usize,
}

impl TopRowsFilter {
    /// Creates the top-k filter for a window whose rows are needed only where `column` is at most `count`. Returns `None` unless that
    /// column is a rank or row number and all functions are rankings. Others may read the dropped rows, or fail on them.
    pub(crate) fn of(window: &Window, column: usize, count: usize) -> Option<TopRowsFilter> {
        let call = window.calls.get(column.checked_sub(window.schema.fields().len() - window.calls.len())?)?;
        let partition_by: Vec<_> = window.partition_by.iter().cloned().map(PhysicalSortExpr::new_default).collect();
        let Function::Ranking(ranking) = call.function else { return None };
        let count_max = if matches!(ranking, Ranking::DenseRank) { DENSE_RANK_MAX } else { TRIAL_ROWS - 1 };
        let can_prune = window.calls.iter().all(|call| matches!(call.function, Function::Ranking(_)))
            && (1..=count_max).contains(&count)
            && !window.order_by.is_empty()
            && !partition_by.iter().chain(&window.order_by).any(|key| is_volatile(&key.expr));
        can_prune.then(|| TopRowsFilter { partition_by, order_by: window.order_by.clone(), ranking, count })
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
        let bytes_max = pool_bytes / MEMORY_ONE_IN / context.session_config().target_partitions().max(1);
        let reserved = MemoryConsumer::new(format!("TopRows[{partition}]")).register(context.memory_pool());
        let mut pruner = Some(Pruner {
            partition_by: Encoder::new(self.partition_by.clone()),
            order_by: Encoder::new(self.order_by.clone()),
            best: BestKeys::new(self.ranking, self.count, bytes_max, reserved),
            trial: Trial::default(),
            previous: Trial::default(),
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
    best: BestKeys,
    trial: Trial,
    previous: Trial,
}

/// The counts of a period of rows, by which top-k pruning is judged.
#[derive(Default)]
struct Trial {
    rows: usize,
    dropped: usize,
    /// The rows of groups that were not known yet.
    strangers: usize,
}

impl Pruner {
    /// Returns a mask of the batch's rows that may still rank among the top rows of their window partition, or `None` if this pre-filtering
    /// should stop.
    fn kept(&mut self, batch: &RecordBatch) -> Result<Option<BooleanArray>> {
        check_cancelled()?;
        if self.trial.rows >= TRIAL_ROWS {
            if self.trial.dropped * DROPPED_ONE_IN < self.trial.rows && !self.are_groups_filling() {
                return Ok(None);
            }
            self.previous = std::mem::take(&mut self.trial);
        }
        let Some(group_keys) = self.partition_by.encode(batch)? else { return Ok(None) };
        let Some(sort_keys) = self.order_by.encode(batch)? else { return Ok(None) };
        let verdict = self.best.offer_batch(&group_keys, &sort_keys);
        self.trial.rows += batch.num_rows();
        self.trial.dropped += verdict.kept.false_count();
        self.trial.strangers += verdict.strangers;
        Ok(Some(verdict.kept))
    }

    /// Whether the groups have too few rows to drop any yet, but are about to get more. In random order, a group that has had twice the
    /// rows that it keeps drops every other row.
    fn are_groups_filling(&self) -> bool {
        let Pruner { best, trial, previous, .. } = self;
        let are_new_groups_rare = trial.strangers * NEW_GROUPS_ONE_IN < trial.rows;
        let are_new_groups_rarer =
            trial.strangers * previous.rows * NEW_GROUPS_ONE_IN < previous.strangers * trial.rows * (NEW_GROUPS_ONE_IN - 1);
        best.row_count() < 2 * best.place_count() && (best.row_count() < GRACE_ROWS || are_new_groups_rare || are_new_groups_rarer)
    }
}
