//! The root operator of a task. It hides the task's operators from the library, turns their errors into [`Failure`]s, and reports their
//! metrics.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricValue, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion_distributed::TaskMetrics;
use futures::StreamExt;
use quire_error::SqlError;
use quire_operators::{aggregate_of, executor_of};
use quire_types::{bytes_of_rows, compact};
use serde::{Deserialize, Serialize};

use crate::errors::Failure;
use crate::{Arc, Expr, Node, Plan};

/// The label of the only metric of a distributed query's task. The metric's value is the task's report to the coordinator.
const REPORT: &str = "quire_report";

/// The metrics that a task reports to its coordinator.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
    /// The metrics of the task's operators, from the top down.
    pub(crate) operators: Vec<OperatorReport>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct OperatorReport {
    /// The operator's name, as [`kind`] returns it.
    pub(crate) kind: String,
    /// Whose operator has run, as [`executor_of`] says. A node of an earlier release leaves the field out.
    pub(crate) executor: Option<String>,
    pub(crate) rows: Option<usize>,
    pub(crate) nanoseconds: usize,
    pub(crate) spilled_bytes: usize,
    /// A scan's counters that are not zero.
    pub(crate) counts: Vec<(String, usize)>,
}

/// Returns an operator's name. For an aggregation that Quire has replaced with its own operator, this is the name of DataFusion's original.
pub(crate) fn kind(plan: &dyn ExecutionPlan) -> &str {
    aggregate_of(plan).map_or(plan.name(), |aggregate| aggregate.name())
}

impl Report {
    /// Extracts a task's report for the coordinator from the metrics that `datafusion-distributed` delivered.
    pub(crate) fn among(metrics: &TaskMetrics) -> Option<Report> {
        let mut labels = metrics.pre_order_plan_metrics.iter().flat_map(MetricsSet::iter).flat_map(|metric| metric.labels());
        serde_json::from_str(labels.find(|label| label.name() == REPORT)?.value()).ok()
    }

    fn add(&mut self, plan: &Plan) {
        let metrics = plan.metrics().unwrap_or_default();
        let counts = metrics.iter().filter(|_| plan.children().is_empty()).filter_map(|metric| match metric.value() {
            MetricValue::Count { name, count } if count.value() > 0 => Some((name.to_string(), count.value())),
            _ => None,
        });
        self.operators.push(OperatorReport {
            kind: kind(plan.as_ref()).to_string(),
            executor: executor_of(plan.as_ref()).map(str::to_string),
            rows: metrics.output_rows(),
            nanoseconds: metrics.elapsed_compute().unwrap_or(0),
            spilled_bytes: metrics.spilled_bytes().unwrap_or(0),
            counts: counts.collect(),
        });
        plan.children().into_iter().for_each(|input| self.add(input));
    }
}

pub(crate) struct TaskExec {
    plan: Plan,
    node: Arc<Node>,
    /// The number of rows and of bytes that the task has returned.
    given: Arc<[AtomicU64; 2]>,
    is_broadcast: bool,
}

impl TaskExec {
    pub(crate) fn over(plan: Plan, node: Arc<Node>) -> Plan {
        Arc::new(TaskExec { plan, node, given: Arc::default(), is_broadcast: false })
    }

    /// Creates the root operator of a task whose rows are broadcast to every node.
    pub(crate) fn of_broadcast(plan: Plan, node: Arc<Node>) -> Plan {
        Arc::new(TaskExec { plan, node, given: Arc::default(), is_broadcast: true })
    }

    pub(crate) fn plan(&self) -> &Plan {
        &self.plan
    }
}

/// Compacts a batch for a broadcast and checks that it fits in memory. `datafusion-distributed` keeps a broadcast's batches until the query
/// ends, counts their whole buffers, and ignores the memory limit.
fn to_broadcast(mut batch: RecordBatch, room: &MemoryReservation) -> Result<RecordBatch> {
    // A slice of a page, or of all groups of an aggregate.
    if batch.get_array_memory_size() > 2 * bytes_of_rows(&batch) {
        batch = compact(&take_record_batch(&batch, &UInt32Array::from_iter_values(0..batch.num_rows() as u32))?)?;
    }
    room.try_grow(batch.get_array_memory_size())?;
    room.free();
    Ok(batch)
}

fn failure(node: &Node, error: DataFusionError) -> DataFusionError {
    Failure::of(&error).unwrap_or_else(|| node.host.sql_error(error).into()).into()
}

impl fmt::Debug for TaskExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.plan.fmt(f)
    }
}

impl DisplayAs for TaskExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for TaskExec {
    fn name(&self) -> &str {
        "TaskExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.plan.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![]
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (node, given) = (self.node.clone(), self.given.clone());
        let room = self.is_broadcast.then(|| MemoryConsumer::new("broadcast").register(context.memory_pool()));
        let rows = self.plan.execute(partition, context).map_err(|error| failure(&node, error))?.map(move |next| match &room {
            Some(room) => to_broadcast(next?, room),
            None => next,
        });
        // The library would take a panic for the end of the rows.
        let rows = AssertUnwindSafe(rows).catch_unwind().map(move |next| match next {
            Ok(Ok(batch)) => {
                given[0].fetch_add(batch.num_rows() as u64, Ordering::Relaxed);
                given[1].fetch_add(bytes_of_rows(&batch) as u64, Ordering::Relaxed);
                Ok(batch)
            }
            Ok(Err(error)) => Err(failure(&node, error)),
            Err(_) => Err(Failure::from(SqlError::internal("a task of the query has panicked")).into()),
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let [rows, bytes] = self.given.each_ref().map(|count| count.load(Ordering::Relaxed));
        let (mut report, set) = (Report { rows, bytes, operators: vec![] }, ExecutionPlanMetricsSet::new());
        report.add(&self.plan);
        let report = serde_json::to_string(&report).expect("a report is plain data");
        MetricBuilder::new(&set).with_new_label(REPORT, report).global_counter(REPORT);
        Some(set.clone_inner())
    }
}
