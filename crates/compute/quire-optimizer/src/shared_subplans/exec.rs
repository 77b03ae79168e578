//! The operator at each use of a shared subplan.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{TryStreamExt, stream};
use parking_lot::Mutex;

use super::run::{Reader, Run};

/// The state that all consumers of one shared subplan have in common.
pub(super) struct Shared {
    id: usize,
    consumers: AtomicUsize,
    run: Mutex<Option<Arc<Run>>>,
}

impl Shared {
    pub(super) fn new(id: usize) -> Shared {
        Shared { id, consumers: AtomicUsize::new(0), run: Mutex::default() }
    }

    /// Returns the execution from which a consumer reads a partition. The first consumer starts one. So does a consumer that has read its
    /// partition before, which means that the plan is executed again.
    fn join(&self, exec: &SharedExec, partition: usize, context: &Arc<TaskContext>) -> Arc<Run> {
        let mut run = self.run.lock();
        if let Some(run) = &*run
            && run.begin(exec.consumer, partition)
        {
            return run.clone();
        }
        let consumers = self.consumers.load(Ordering::Relaxed);
        let new = Arc::new(Run::new(self.id, consumers, exec.consumer, &exec.input, context, &exec.metrics));
        assert!(new.begin(exec.consumer, partition), "a new run has no readers");
        *run = Some(new.clone());
        new
    }
}

/// The operator for one consumer of a shared subplan.
///
/// Each consumer has the subplan as its input, so that rules treat it normally, but only one executes it. No filters are pushed into it,
/// because a filter belongs to one consumer and the rows are for all.
pub(super) struct SharedExec {
    shared: Arc<Shared>,
    /// This consumer's index among the consumers of the shared subplan.
    consumer: usize,
    input: Arc<dyn ExecutionPlan>,
    metrics: ExecutionPlanMetricsSet,
}

impl SharedExec {
    /// Registers a new consumer of a shared subplan. All consumers must be created before the plan runs.
    pub(super) fn new(shared: Arc<Shared>, input: Arc<dyn ExecutionPlan>) -> SharedExec {
        let consumer = shared.consumers.fetch_add(1, Ordering::Relaxed);
        SharedExec { shared, consumer, input, metrics: ExecutionPlanMetricsSet::new() }
    }
}

impl fmt::Debug for SharedExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedExec").field("id", &self.shared.id).field("input", &self.input).finish_non_exhaustive()
    }
}

impl DisplayAs for SharedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedExec: id={}", self.shared.id)
    }
}

impl SharedExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<SharedExec> {
        let metrics = ExecutionPlanMetricsSet::new();
        Ok(SharedExec { shared: self.shared.clone(), consumer: self.consumer, input, metrics })
    }
}

impl ExecutionPlan for SharedExec {
    crate::has_one_input!("SharedExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }

    /// Returns the unshared input, for a caller that executes the plan repeatedly. Shared rows belong to one execution of the whole plan.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.input.clone())
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    crate::gives_every_row!();

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let run = self.shared.join(self, partition, &context);
        let reused = MetricBuilder::new(&self.metrics).counter("reused", partition);
        reused.add(usize::from(run.owner != self.consumer));
        let rows = MetricBuilder::new(&self.metrics).output_rows(partition);
        let reader = Reader::new(run, self.consumer, partition);
        let batches = stream::try_unfold(reader, |mut reader| async move {
            let batch = reader.next().await?;
            Ok::<_, DataFusionError>(batch.map(|batch| (batch, reader)))
        });
        let batches = batches.inspect_ok(move |batch| rows.add(batch.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
