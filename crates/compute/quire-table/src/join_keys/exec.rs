//! The operator that collects the keys of a hash join's build side.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use futures::{StreamExt, stream};
use parking_lot::Mutex;

use crate::join_keys::JoinKey;

/// An operator that passes its input through unchanged, and collects the join keys in it.
pub(super) struct JoinKeysExec {
    input: Arc<dyn ExecutionPlan>,
    collected: Arc<CollectedKeys>,
    metrics: ExecutionPlanMetricsSet,
}

struct CollectedKeys {
    keys: Vec<JoinKey>,
    /// Whether each partition has been started.
    begun: Vec<AtomicBool>,
    memory: Mutex<Option<MemoryReservation>>,
}

impl JoinKeysExec {
    pub(super) fn new(input: Arc<dyn ExecutionPlan>, keys: Vec<JoinKey>) -> JoinKeysExec {
        let begun = (0..input.output_partitioning().partition_count()).map(|_| AtomicBool::new(false)).collect();
        let collected = Arc::new(CollectedKeys { keys, begun, memory: Mutex::default() });
        JoinKeysExec { input, collected, metrics: ExecutionPlanMetricsSet::new() }
    }
}

impl CollectedKeys {
    /// Records that a partition starts collecting join keys. A second start abandons the keys, since it may read other rows.
    fn begin(&self, partition: usize) {
        if self.begun.get(partition).is_none_or(|begun| begun.swap(true, Ordering::Relaxed)) {
            self.give_up();
        }
    }

    fn insert(&self, batch: &RecordBatch, context: &TaskContext) {
        for key in &self.keys {
            match key.build_key.evaluate(batch).and_then(|keys| keys.into_array(batch.num_rows())) {
                Ok(column) => key.keys.insert(&column, |bytes| self.has_memory(context, bytes)),
                // The join evaluates it, too, and reports the error.
                Err(_) => key.keys.give_up(),
            }
        }
    }

    fn has_memory(&self, context: &TaskContext, bytes: usize) -> bool {
        let mut memory = self.memory.lock();
        let reserved = memory.get_or_insert_with(|| MemoryConsumer::new("JoinKeys").register(context.memory_pool()));
        reserved.try_grow(bytes).is_ok()
    }

    fn end_of_part(&self) {
        self.keys.iter().for_each(|key| key.keys.end_of_part());
    }

    fn give_up(&self) {
        self.keys.iter().for_each(|key| key.keys.give_up());
    }
}

impl fmt::Debug for JoinKeysExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinKeysExec").field("keys", &self.collected.keys).field("input", &self.input).finish()
    }
}

impl DisplayAs for JoinKeysExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys: Vec<String> = self.collected.keys.iter().map(|key| key.build_key.to_string()).collect();
        write!(f, "JoinKeysExec: keys=[{}]", keys.join(", "))
    }
}

impl JoinKeysExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<JoinKeysExec> {
        Ok(JoinKeysExec { input, collected: self.collected.clone(), metrics: ExecutionPlanMetricsSet::new() })
    }
}

impl ExecutionPlan for JoinKeysExec {
    quire_optimizer::has_one_input!("JoinKeysExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        for key in &self.collected.keys {
            if f(&key.build_key)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    quire_optimizer::gives_every_row!();

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut rows = self.input.execute(partition, context.clone())?;
        let collected = self.collected.clone();
        collected.begin(partition);
        let given = MetricBuilder::new(&self.metrics).output_rows(partition);
        let mut ended = false;
        let passed = stream::poll_fn(move |task| {
            let next = rows.poll_next_unpin(task);
            match &next {
                Poll::Ready(Some(Ok(batch))) => {
                    given.add(batch.num_rows());
                    collected.insert(batch, &context);
                }
                Poll::Ready(Some(Err(_))) => collected.give_up(),
                Poll::Ready(None) if !ended => {
                    ended = true;
                    collected.end_of_part();
                }
                _ => {}
            }
            next
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), passed)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
