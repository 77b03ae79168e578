//! Lets a hash join finish although some of its partitions are never read.
//!
//! The partitions of DataFusion's hash join wait for each other until all have reported their build side to the join's dynamic filter. A
//! partition reports only if it is polled, and an operator above may never poll it: a partitioned join, for example, skips each probe
//! partition whose build side is empty. Here the first read of any partition starts a task for each, which polls it until the filter is
//! complete and then hands it to its reader.

use std::fmt;
use std::sync::{Arc, LazyLock};

use arrow::record_batch::RecordBatch;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::DynamicFilterPhysicalExpr;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use futures::stream::BoxStream;
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quire_walk::Walk;
use tokio::sync::oneshot;

type Batches = BoxStream<'static, Result<RecordBatch>>;

/// Returns a hash join that starts all its partitions at once, if they wait for each other. Other operators are returned unchanged.
pub(super) fn starting_together(operator: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let Some(filter) = awaited_filter(operator.as_ref())? else { return Ok(operator) };
    Ok(Arc::new(AllPartitionsExec { input: operator, filter, outputs: Mutex::default() }))
}

/// Returns the dynamic filter for which the partitions of a hash join wait. They do not wait for one that no operator evaluates.
fn awaited_filter(operator: &dyn ExecutionPlan) -> Result<Option<Arc<DynamicFilterPhysicalExpr>>> {
    let Some(join) = operator.downcast_ref::<HashJoinExec>().filter(|join| join.properties().partitioning.partition_count() > 1) else {
        return Ok(None);
    };
    let Some(filter) = join.dynamic_expressions_produced().pop() else { return Ok(None) };
    let (id, mut is_evaluated) = (filter.expression_id(), false);
    join.right().exists(|node| {
        node.apply_expressions(&mut |expr| {
            is_evaluated |= expr.exists(|part| Ok(part.expression_id() == id))?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(is_evaluated)
    })?;
    if !is_evaluated {
        return Ok(None);
    }
    Arc::downcast::<DynamicFilterPhysicalExpr>(filter).map(Some).map_err(|_| internal_datafusion_err!("a join's filter is not dynamic"))
}

/// Returns the batches of each partition. The tasks start when the first output is read, and stop when all outputs are dropped.
fn outputs_of(partitions: Vec<SendableRecordBatchStream>, filter: &Arc<DynamicFilterPhysicalExpr>) -> Vec<Batches> {
    let (mut starts, mut receivers) = (vec![], vec![]);
    for rows in partitions {
        let ((sender, receiver), filter) = (oneshot::channel(), filter.clone());
        // Sending fails if the reader has dropped the partition, and then nobody needs its rows.
        starts.push(async move { drop(sender.send(after_report(rows, filter).await)) });
        receivers.push(receiver);
    }
    let tasks = Arc::new(LazyLock::new(move || starts.into_iter().map(SpawnedTask::spawn).collect::<Vec<_>>()));
    let output = |receiver: oneshot::Receiver<Result<Batches>>| {
        let tasks = tasks.clone();
        let rows = async move {
            LazyLock::force(&tasks);
            receiver.await.map_err(|_| internal_datafusion_err!("the task that starts a partition of a join has failed"))?
        };
        rows.try_flatten_stream().boxed()
    };
    receivers.into_iter().map(output).collect()
}

/// Polls a partition of a join until the filter is complete, and returns all its batches. A partition that fails is dropped here, which
/// tells the others not to wait for it.
async fn after_report(rows: SendableRecordBatchStream, filter: Arc<DynamicFilterPhysicalExpr>) -> Result<Batches> {
    let mut rows = rows.fuse();
    let first = tokio::select! {
        biased;
        () = filter.wait_complete() => None,
        // The partition that reports last goes on to probe within the same poll.
        first = rows.try_next() => first?,
    };
    Ok(stream::iter(first.map(Ok)).chain(rows).boxed())
}

struct AllPartitionsExec {
    /// The hash join.
    input: Arc<dyn ExecutionPlan>,
    filter: Arc<DynamicFilterPhysicalExpr>,
    /// The partitions that no reader has taken yet. The first reader executes all of them.
    outputs: Mutex<Vec<Option<Batches>>>,
}

impl AllPartitionsExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<AllPartitionsExec> {
        Ok(AllPartitionsExec { input, filter: self.filter.clone(), outputs: Mutex::default() })
    }
}

impl fmt::Debug for AllPartitionsExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.input.fmt(f)
    }
}

impl DisplayAs for AllPartitionsExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.input.fmt_as(format, f)
    }
}

impl ExecutionPlan for AllPartitionsExec {
    quire_optimizer::has_one_input!("AllPartitionsExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut outputs = self.outputs.lock();
        if outputs.is_empty() {
            let partitions = (0..self.properties().partitioning.partition_count()).map(|each| self.input.execute(each, context.clone()));
            outputs.extend(outputs_of(partitions.collect::<Result<_>>()?, &self.filter).into_iter().map(Some));
        }
        let rows = outputs.get_mut(partition).and_then(Option::take);
        let rows = rows.ok_or_else(|| internal_datafusion_err!("partition {partition} of a join is executed twice"))?;
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.input.metrics()
    }
}
