//! A distributed plan as EXPLAIN and profiles show it: operators with their metrics summed over all tasks, and stages with the metrics of
//! each node.

use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, Statistics, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary};
use datafusion_distributed::{DistributedExec, DistributedLeafExec, NetworkBoundaryExt, NetworkBroadcastExec, NetworkShuffleExec, Stage};
use quire_operators::executor_of;
use serde::Serialize;

use crate::coordinator::{CoordinatorExec, Query};
use crate::cut::unwrap_cut_operator;
use crate::task::{OperatorReport, Report, kind};
use crate::work::without_head;
use crate::{Arc, Expr, Plan};

/// Returns a distributed plan with its stages and metrics, for display only. Any other plan is returned unchanged.
pub fn shown_plan(plan: &Plan) -> Plan {
    let Some(CoordinatorExec(query)) = plan.downcast_ref() else { return plan.clone() };
    if query.progress.has_run_locally.load(Ordering::Relaxed) {
        return query.local.clone();
    }
    let reports = query.progress.reports.lock().clone();
    PlanAnnotator { query, reports: &reports }.operator(&query.stages, &mut UnmatchedReports::new()).unwrap_or_else(|error| {
        tracing::warn!(%error, "the stages of a plan cannot be shown");
        plan.clone()
    })
}

/// Returns whose operator runs a hash join, aggregation, sort or window of a [`shown_plan`]: `Quire` or `DataFusion`, or both if the tasks
/// of a stage have differed. Returns `None` for any other operator, and in a distributed plan that has not run.
pub fn shown_executor(operator: &dyn ExecutionPlan) -> Option<String> {
    let Some(measured) = (operator as &dyn Any).downcast_ref::<MeasuredExec>() else { return executor_of(operator).map(str::to_string) };
    measured.executors.iter().cloned().reduce(|one, other| format!("{one} and {other}"))
}

/// The metrics of one node's task in a stage.
#[derive(Clone, Debug, Serialize)]
pub struct TaskFigures {
    /// The name of the node that ran the task.
    pub node: String,
    /// The number of rows that the task returned.
    pub rows: u64,
    /// The processor time of the task's operators, in milliseconds.
    pub ms: f64,
    /// The size of the rows that the task returned.
    pub bytes: u64,
}

/// The operator metrics that a distributed stage's tasks reported and that are not yet matched to an operator of the plan, by operator kind
/// and then by task. The next report is last.
type UnmatchedReports<'a> = HashMap<&'a str, Vec<Vec<&'a OperatorReport>>>;

struct PlanAnnotator<'a> {
    query: &'a Query,
    reports: &'a HashMap<(usize, usize), Report>,
}

impl<'a> PlanAnnotator<'a> {
    /// Attaches the summed metrics of a distributed query's tasks to an operator and its inputs. Metrics are matched by operator kind and
    /// order: the rules applied at each execution add and wrap operators, but keep the order of those of one kind.
    fn operator(&self, plan: &Plan, unmatched: &mut UnmatchedReports<'a>) -> Result<Plan> {
        if let Some(inner) = unwrap_cut_operator(plan).or_else(|| plan.is::<DistributedExec>().then(|| plan.children()[0])) {
            return self.operator(inner, unmatched);
        }
        if let Some(boundary) = plan.as_network_boundary() {
            return self.stage(plan, boundary.input_stage());
        }
        let plan = plan.downcast_ref::<DistributedLeafExec>().map_or(plan, DistributedLeafExec::original);
        let reports: Vec<_> = unmatched.get_mut(kind(plan.as_ref())).into_iter().flatten().filter_map(Vec::pop).collect();
        let executors = reports.iter().filter_map(|report| report.executor.clone()).collect();
        let metrics = summed(reports.into_iter());
        let inputs = plan.children().into_iter().map(|input| self.operator(input, unmatched)).collect::<Result<_>>()?;
        Ok(Arc::new(MeasuredExec { operator: replace_children_if_necessary(plan.clone(), inputs)?, metrics, executors }))
    }

    fn stage(&self, boundary: &Plan, stage: &Stage) -> Result<Plan> {
        let Some(plan) = stage.local_plan() else { return internal_err!("a stage has no plan") };
        let (team, mut unmatched, mut tasks) = (&self.query.team[..stage.task_count()], UnmatchedReports::new(), vec![]);
        for (task, peer) in team.iter().enumerate() {
            let Some(Report { rows, bytes, operators }) = self.reports.get(&(stage.num(), task)) else { continue };
            for operator in operators.iter().rev() {
                unmatched.entry(&operator.kind).or_insert_with(|| vec![vec![]; team.len()])[task].push(operator);
            }
            let nanoseconds: usize = operators.iter().map(|operator| operator.nanoseconds).sum();
            tasks.push(TaskFigures { node: peer.name.clone(), rows: *rows, ms: nanoseconds as f64 / 1e6, bytes: *bytes });
        }
        let input = self.operator(without_head(plan), &mut unmatched)?;
        let exchange = match () {
            () if boundary.is::<NetworkShuffleExec>() => "Shuffle",
            () if boundary.is::<NetworkBroadcastExec>() => "Broadcast",
            () => "Gather",
        };
        let nodes = team.iter().map(|peer| peer.name.clone()).collect();
        Ok(Arc::new(StageExec { exchange, number: stage.num(), nodes, tasks, input, properties: boundary.properties().clone() }))
    }
}

fn summed<'a>(reports: impl Iterator<Item = &'a OperatorReport>) -> MetricsSet {
    let set = ExecutionPlanMetricsSet::new();
    for (task, report) in reports.enumerate() {
        let new = || MetricBuilder::new(&set);
        report.rows.into_iter().for_each(|rows| new().output_rows(task).add(rows));
        new().elapsed_compute(task).add_duration(Duration::from_nanos(report.nanoseconds as u64));
        if report.spilled_bytes > 0 {
            new().spilled_bytes(task).add(report.spilled_bytes);
        }
        report.counts.iter().for_each(|(name, count)| new().counter(name.clone(), task).add(*count));
    }
    set.clone_inner()
}

/// A display-only operator for one stage of a distributed plan, with the stage's operators as its input.
#[derive(Clone, Debug)]
pub struct StageExec {
    /// How the stage's rows reach the next stage: `Gather`, `Broadcast` or `Shuffle`.
    pub exchange: &'static str,
    /// The stage's number, which is higher than those of the stages that it reads.
    pub number: usize,
    /// The names of the nodes that run the stage.
    pub nodes: Vec<String>,
    /// The metrics of each of the stage's tasks. Empty before the stage has run.
    pub tasks: Vec<TaskFigures>,
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl StageExec {
    fn over(&self, input: Plan) -> Result<StageExec> {
        Ok(StageExec { input, ..self.clone() })
    }
}

impl DisplayAs for StageExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StageExec: stage={}, exchange={}, nodes=[{}]", self.number, self.exchange, self.nodes.join(", "))?;
        self.tasks.iter().try_for_each(|task| write!(f, ", {}=[rows={}, ms={:.3}, bytes={}]", task.node, task.rows, task.ms, task.bytes))
    }
}

impl ExecutionPlan for StageExec {
    quire_optimizer::has_one_input!("StageExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn child_stats_requests(&self, _: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(None)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(inputs[0].clone())
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        internal_err!("a plan that is shown does not run")
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let set = ExecutionPlanMetricsSet::new();
        self.tasks.iter().enumerate().for_each(|(at, task)| MetricBuilder::new(&set).output_rows(at).add(task.rows as usize));
        Some(set.clone_inner())
    }
}

/// A display-only wrapper that gives an operator the metrics of its copies in all tasks. It downcasts to the wrapped operator.
#[derive(Debug)]
struct MeasuredExec {
    operator: Plan,
    metrics: MetricsSet,
    /// Whose operators the tasks have run. Empty before the run, since each node chooses when it starts its task.
    executors: BTreeSet<String>,
}

impl DisplayAs for MeasuredExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.operator.fmt_as(format, f)
    }
}

impl ExecutionPlan for MeasuredExec {
    fn name(&self) -> &str {
        self.operator.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.operator.as_ref())
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.operator.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.operator.children()
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(MeasuredExec {
            operator: replace_children_if_necessary(self.operator.clone(), inputs)?,
            metrics: self.metrics.clone(),
            executors: self.executors.clone(),
        }))
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.operator.apply_expressions(f)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.operator.child_stats_requests(partition)
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.operator.statistics_from_inputs(inputs, args)
    }

    fn fetch(&self) -> Option<usize> {
        self.operator.fetch()
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        internal_err!("a plan that is shown does not run")
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone())
    }
}
