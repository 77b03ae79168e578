//! Cuts a plan into stages. The library finds the boundaries; this file decides which operators may run on all nodes, and divides the
//! scans.

use std::fmt;
use std::sync::OnceLock;

use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, internal_err};
use datafusion::config::ConfigOptions;
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::memory_pool::MemoryLimit;
use datafusion::execution::{SendableRecordBatchStream, SessionStateBuilder, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties, replace_children_if_necessary,
};
use datafusion::prelude::SessionConfig;
use datafusion_distributed::{
    BroadcastExec, DesiredTaskCountEvent, DesiredTaskCountEventResponse, DesiredTaskCountHandler, DistributedExec, DistributedExt,
    DistributedLeafExec, NetworkBoundaryExt, NetworkCoalesceExec, ScaleUpLeafNodeEvent, ScaleUpLeafNodeEventResponse,
    ScaleUpLeafNodeHandler, SessionStateBuilderExt, Stage,
};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::Peer;
use quire_operators::wide_rows::stored_bytes;
use quire_walk::Walk;

use crate::coordinator::{CoordinatorExec, Progress, Query};
use crate::semi_joins::{PartialJoinExec, with_partial_joins};
use crate::work::library_config;
use crate::{Arc, Expr, Node, Plan, expected_rows, owners};

/// The most estimated groups that are merged on the coordinator, which saves a stage.
const FEW_GROUPS: usize = 1024;
/// The most rows of a join's side that is broadcast to all nodes. The other side then stays where it is, and its scans get the join's keys.
const BROADCAST_ROWS_MAX: usize = 2_000_000;
const BROADCAST_BYTES_MAX: usize = 128 << 20;
/// A broadcast is expected to take at most the memory for queries divided by this number. Its rows stay in memory until the query ends, a
/// query may have several, and estimates are rough.
const BROADCASTS_IN_MEMORY: usize = 16;
/// The bytes that a row is taken to have apart from its wide columns, if some of its columns have no fixed size.
const NARROW_ROW_BYTES: usize = 64;

/// The result of cutting a plan into distributed stages.
pub enum CutOutcome {
    /// The plan is distributed, and this operator runs it on the query's nodes.
    Distributed(Plan),
    /// The plan stays on one node, because no stage would have more than one task. Holds the first operator or function that cannot run
    /// remotely, if that is the cause.
    Local(Option<String>),
}

impl Node {
    /// Sets the sizes below which the planner shares a hash join's build side among all partitions. Such a side is broadcast, and a larger
    /// one is shuffled, which can spill. The planner knows only the number of rows that have texts, so these count as the widest of `plan`.
    pub fn limit_broadcasts(&self, plan: &LogicalPlan, options: &mut ConfigOptions) -> Result<()> {
        let memory_bytes = if let MemoryLimit::Finite(bytes) = self.runtime.memory_pool.memory_limit() { bytes } else { usize::MAX };
        let bytes_max = BROADCAST_BYTES_MAX.min(memory_bytes / BROADCASTS_IN_MEMORY);
        let row_bytes = NARROW_ROW_BYTES + stored_bytes(plan)?;
        options.optimizer.hash_join_single_partition_threshold = bytes_max;
        options.optimizer.hash_join_single_partition_threshold_rows = BROADCAST_ROWS_MAX.min(bytes_max / row_bytes);
        Ok(())
    }

    /// Splits a plan into the stages of a distributed query on the nodes in `team`. The plan must have at least two partitions, and must
    /// not yet have passed the optimizer rules that run for each execution. `local` is the same query planned for this node alone. A scan
    /// of fewer than `rows_min` rows does not make its stage use all nodes.
    pub async fn cut(
        self: &Arc<Self>,
        plan: Plan,
        local: Plan,
        team: Vec<Peer>,
        rows_min: u64,
        config: &SessionConfig,
    ) -> Result<CutOutcome> {
        // DataFusion encodes limits in 32 bits, and the library copies them into the stages below.
        let limit = |operator: &Plan| {
            let skipped = operator.downcast_ref::<GlobalLimitExec>().map_or(0, GlobalLimitExec::skip);
            operator.fetch().map_or(0, |fetch| fetch.saturating_add(skipped))
        };
        if plan.exists(|operator| Ok(u32::try_from(limit(operator)).is_err()))? {
            return Ok(CutOutcome::Local(Some("so large a limit".into())));
        }
        let names = team.iter().map(|peer| peer.name.clone()).collect();
        let tasks = Tasks { node: self.clone(), names, rows_min, obstacle: Arc::default() };
        let mut library = library_config();
        library.max_tasks_per_stage = team.len();
        let config = (config.clone())
            .with_distributed_option_extension(library)
            .with_distributed_desired_task_count_handler(tasks.clone())
            .with_distributed_scale_up_leaf_node_handler(tasks.clone());
        let mut cutter = Cutter { node: self, config, stages: 0, ids: vec![], coalesced: vec![] };
        let stages = cutter.with_subqueries(plan).await?;
        if cutter.ids.is_empty() {
            return Ok(CutOutcome::Local(tasks.obstacle.get().cloned()));
        }
        let query = Query {
            node: self.clone(),
            team,
            stages,
            ids: cutter.ids,
            coalesced: cutter.coalesced,
            local,
            progress: Arc::new(Progress::up_to(cutter.stages)),
        };
        Ok(CutOutcome::Distributed(Arc::new(CoordinatorExec(Arc::new(query)))))
    }
}

struct Cutter<'a> {
    node: &'a Node,
    config: SessionConfig,
    /// The number of stages that the distributed plan has been given so far.
    stages: usize,
    /// The ids of the query's plans that use other nodes.
    ids: Vec<u128>,
    coalesced: Vec<usize>,
}

impl Cutter<'_> {
    /// Splits a plan into distributed stages, treating each of its scalar subqueries as a separate query. The subqueries run first, and
    /// their values are sent as constants.
    fn with_subqueries(&mut self, plan: Plan) -> BoxFuture<'_, Result<Plan>> {
        async move {
            let mut waiting = vec![];
            let plan = without_subqueries(&plan, &mut waiting)?;
            let mut subqueries = vec![];
            for operator in &waiting {
                let mut own = vec![];
                for subquery in operator.children().into_iter().skip(1).cloned().collect::<Vec<_>>() {
                    own.push(self.with_subqueries(subquery).await?);
                }
                subqueries.push(own);
            }
            let staged = self.staged(plan).await?;
            let around = |input, (operator, own): (Plan, Vec<Plan>)| replace_children_if_necessary(operator, [vec![input], own].concat());
            waiting.into_iter().zip(subqueries).rev().try_fold(staged, around)
        }
        .boxed()
    }

    /// Cuts one plan into numbered stages for distributed execution. The last stage is a task too, so that the optimizer rules that run
    /// before each execution treat all operators alike.
    async fn staged(&mut self, plan: Plan) -> Result<Plan> {
        let plan = with_partial_joins(with_pins(&plan, true)?)?;
        let plan = if plan.output_partitioning().partition_count() > 1 { Arc::new(CoalescePartitionsExec::new(plan)) } else { plan };
        let state = SessionStateBuilder::new().with_config(self.config.clone()).with_runtime_env(self.node.runtime.clone());
        let state = state.with_query_planner(Arc::new(PrebuiltPlanner(plan))).with_distributed_planner().build();
        let cut = state.query_planner().create_physical_plan(&LogicalPlan::default(), &state).await?;
        let last = if cut.is::<DistributedExec>() { cut.children()[0].clone() } else { cut };
        let mut id = None;
        let numbered = (Arc::new(NetworkCoalesceExec::try_new(last, 1, 1)?) as Plan).transform_up(|operator| {
            if operator.is::<CoalescePartitionsExec>() && operator.fetch().is_none() {
                self.coalesced.extend(operator.children()[0].as_network_boundary().map(|boundary| boundary.input_stage().num()));
            }
            let Some(boundary) = operator.as_network_boundary() else { return Ok(Transformed::no(operator)) };
            let Stage::Local(mut stage) = boundary.input_stage().clone() else { return internal_err!("a stage has been sent already") };
            self.stages += 1;
            (stage.query_id, stage.num) = (*id.get_or_insert(stage.query_id), self.stages);
            Ok(Transformed::yes(boundary.with_input_stage(Stage::Local(stage))? as Plan))
        })?;
        self.ids.extend(id.map(|id| id.as_u128()).filter(|id| *id != 0));
        Ok(Arc::new(DistributedExec::new(numbered.data)))
    }
}

/// Removes the operators that wait for scalar subqueries from a plan, and appends them to `waiting` from the top down.
fn without_subqueries(plan: &Plan, waiting: &mut Vec<Plan>) -> Result<Plan> {
    if let Some(operator) = plan.downcast_ref::<ScalarSubqueryExec>() {
        waiting.push(plan.clone());
        return without_subqueries(operator.input(), waiting);
    }
    let inputs = plan.children().into_iter().map(|input| without_subqueries(input, waiting)).collect::<Result<_>>()?;
    replace_children_if_necessary(plan.clone(), inputs)
}

/// Marks each UNION ALL whose row order is observable to run on the query's coordinator, since only a single node returns the branches in
/// order. `is_ordered` says whether the order of `plan`'s rows is observable.
fn with_pins(plan: &Plan, is_ordered: bool) -> Result<Plan> {
    let inputs = plan.children();
    let streams = inputs.len() == 1 && !(plan.is::<AggregateExec>() || plan.is::<SortExec>() || plan.is::<RepartitionExec>());
    // An operator over one partition, such as a window or an aggregate in one step, may show the order in which it got its rows.
    let has_one_input = inputs.len() == 1 && inputs[0].output_partitioning().partition_count() == 1;
    let keeps_order = is_ordered && (streams || plan.is::<UnionExec>()) || has_one_input;
    let inputs = inputs.into_iter().map(|input| with_pins(input, keeps_order)).collect::<Result<_>>()?;
    let input = replace_children_if_necessary(plan.clone(), inputs)?;
    Ok(if is_ordered && plan.is::<UnionExec>() { Arc::new(OrderedUnionExec { input }) } else { input })
}

/// Returns the plan inside an operator that was needed only to split a distributed query into stages, or `None` for any other operator. A
/// broadcast counts as such: within a stage it has one reader, and would buffer its rows in vain.
pub(crate) fn unwrap_cut_operator(operator: &Plan) -> Option<&Plan> {
    let is_passed = operator.is::<OrderedUnionExec>() || operator.is::<BroadcastExec>();
    operator.downcast_ref::<PartialJoinExec>().map(|partial| &partial.0).or_else(|| is_passed.then(|| operator.children()[0]))
}

/// Removes from a stage's plan the operators that were needed only for cutting stages.
pub(crate) fn as_it_runs(plan: Plan) -> Result<Plan> {
    Ok(plan.transform_up(|operator| Ok(unwrap_cut_operator(&operator).cloned().map_or(Transformed::no(operator), Transformed::yes)))?.data)
}

/// A pass-through operator above a UNION ALL whose row order matters. It may not run on other nodes, so its stage of a distributed query
/// stays on the coordinator.
#[derive(Debug)]
struct OrderedUnionExec {
    input: Plan,
}

impl OrderedUnionExec {
    fn over(&self, input: Plan) -> Result<OrderedUnionExec> {
        Ok(OrderedUnionExec { input })
    }
}

impl DisplayAs for OrderedUnionExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for OrderedUnionExec {
    quire_optimizer::has_one_input!("OrderedUnionExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    quire_optimizer::gives_every_row!();

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}

/// A query planner that returns a prebuilt physical plan, because `datafusion-distributed` cuts only plans that come from a planner into
/// stages.
#[derive(Debug)]
struct PrebuiltPlanner(Plan);

#[async_trait]
impl QueryPlanner for PrebuiltPlanner {
    async fn create_physical_plan(&self, _: &LogicalPlan, _: &dyn Session) -> Result<Plan> {
        Ok(self.0.clone())
    }
}

/// The handler that tells `datafusion-distributed` how many tasks an operator may have, and which row groups each reads.
#[derive(Clone)]
struct Tasks {
    node: Arc<Node>,
    names: Vec<String>,
    rows_min: u64,
    obstacle: Arc<OnceLock<String>>,
}

impl Tasks {
    fn count(&self, plan: &Plan) -> Result<DesiredTaskCountEventResponse> {
        let scan = self.node.host.scan_rows(plan.as_ref());
        if let Some(obstacle) = self.node.functions.obstacle(plan, scan.as_ref().map(|scan| scan.schema.as_ref()))? {
            self.obstacle.get_or_init(|| obstacle);
            return Ok(DesiredTaskCountEventResponse::maximum(1));
        }
        let merges = plan.downcast_ref::<AggregateExec>().is_some_and(|groups| *groups.mode() == AggregateMode::FinalPartitioned);
        if merges && expected_rows(plan).is_some_and(|groups| groups <= FEW_GROUPS) {
            return Ok(DesiredTaskCountEventResponse::maximum(1));
        }
        let rows: u64 = scan.iter().flat_map(|scan| &scan.row_groups).map(|group| u64::from(group.rows)).sum();
        Ok(DesiredTaskCountEventResponse::desired(if rows >= self.rows_min.max(1) { self.names.len() } else { 1 }))
    }

    fn divided(&self, scan: &Plan, row_groups: &[crate::RowGroup], tasks: usize) -> Result<Plan> {
        let shares = owners::shares(row_groups, &self.names[..tasks]);
        let shares = shares.iter().enumerate().map(|(task, share)| self.node.host.share(scan.as_ref(), share, task == 0));
        Ok(Arc::new(DistributedLeafExec::try_new(scan.clone(), shares.collect::<Result<Vec<_>>>()?)?))
    }
}

#[async_trait]
impl DesiredTaskCountHandler for Tasks {
    async fn handle(&self, event: DesiredTaskCountEvent<'_>) -> Option<Result<DesiredTaskCountEventResponse>> {
        Some(self.count(event.plan))
    }
}

impl ScaleUpLeafNodeHandler for Tasks {
    fn handle(&self, event: ScaleUpLeafNodeEvent<'_>) -> Option<Result<ScaleUpLeafNodeEventResponse>> {
        let scan = self.node.host.scan_rows(event.plan.as_ref()).filter(|_| event.task_count > 1)?;
        Some(self.divided(event.plan, &scan.row_groups, event.task_count).map(ScaleUpLeafNodeEventResponse::new))
    }
}
