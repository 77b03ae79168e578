//! Decides whether a query runs on all compute nodes of its group, according to `quire.distribute`.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use datafusion::prelude::SessionContext;
use quire_client::Peer;
use quire_distributed::{CutOutcome, Node};
use quire_lake::text_files::is_text_scan;
use quire_operators::aggregate_of;
use quire_operators::errors::datafusion_error;
use quire_optimizer::{OptimizerOptions, contains_expression, is_fence, is_guard, is_once, is_shared};
use quire_passes::per_row_subqueries::{self, reads_catalog};
use quire_passes::table_of;
use quire_settings::settings::Distribute;
use quire_types::ROW_GROUP_ROWS;
use quire_types::function_properties::{Properties, Property};
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::planner::distributed::distribution_cost::{is_faster_distributed, is_small};
use crate::planner::distributed::task_host::Cutting;
use crate::planner::plan_cache::Origin;
use crate::planner::query::{self, Query};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

type Plan = Arc<dyn ExecutionPlan>;

/// With `quire.distribute = auto`, the minimum number of rows in a table for the query stage that scans it to use other nodes.
const TABLE_ROWS_MIN: u64 = 2 * ROW_GROUP_ROWS as u64;

/// Why a query runs on its session's node alone.
pub(crate) enum Local {
    /// Distribution of queries is turned off, or this compute node is the only one in its group.
    Alone,
    /// The query reads too few rows to be distributed. This is the usual case, which EXPLAIN mentions only with VERBOSE.
    Small,
    Because(String),
}

impl Local {
    /// Returns the reason that EXPLAIN shows for not distributing the query, if any.
    pub(crate) fn reason(self, is_verbose: bool) -> Option<String> {
        match self {
            Local::Alone => None,
            Local::Small => is_verbose.then(|| "it reads too few rows".into()),
            Local::Because(reason) => Some(reason),
        }
    }
}

impl StatementContext {
    /// Plans a query for all compute nodes of this node's group, given its single-node plan. The inner `Err` says why the query stays on
    /// this node.
    pub(crate) async fn distributed(&self, query: &Query, local: &Plan, origin: Origin) -> Result<Result<Plan, Local>, SqlError> {
        let mode = self.in_force().distribute;
        if mode == Distribute::Off || !self.engine.tasks.has_team() {
            return Ok(Err(Local::Alone));
        }
        if mode == Distribute::Auto && is_small(local) {
            return Ok(Err(Local::Small));
        }
        let because = |reason: &str| Ok(Err(Local::Because(reason.to_string())));
        if let Some(reason) = obstacle(&query.plan).map_err(datafusion_error)? {
            return because(reason);
        }
        if shares_unstable_part(local, false) {
            return because("it reads a subquery twice whose result depends on the order of rows");
        }
        if self.cell.point().is_some() {
            return because("it reads an earlier point");
        }
        let team = self.engine.tasks.team();
        if team.len() == 1 {
            return because("the other nodes have just failed a query");
        }
        if mode == Distribute::Auto && team.iter().any(|node| node.load.queued > 0) {
            return because("queries wait for admission in this group");
        }
        let partitions = self.in_force().planning.target_partitions.unwrap_or(self.engine.target_partitions);
        if mode == Distribute::Auto && !is_faster_distributed(local, team.len(), partitions) {
            return because("several nodes are not expected to be faster");
        }
        let (node, context, logical) = (self.engine.tasks.clone(), self.context.clone(), (query.plan.clone(), origin));
        let cutting = cut(node, context, logical, local.clone(), team, if mode == Distribute::Auto { TABLE_ROWS_MIN } else { 1 });
        match query::spawn_planning(Box::pin(cutting)).await.map_err(datafusion_error)? {
            CutOutcome::Distributed(plan) => Ok(Ok(plan)),
            CutOutcome::Local(Some(obstacle)) => because(&format!("{obstacle} runs only on the session's node")),
            CutOutcome::Local(None) => because("too few of its rows are in segments"),
        }
    }

    /// Plans and starts a query: on all nodes of the group if that is expected to be faster, otherwise as [`StatementContext::start`] does.
    pub(crate) async fn start_distributed(
        &mut self,
        query: &Query,
        transaction: &mut Transaction,
    ) -> Result<(Plan, SendableRecordBatchStream), SqlError> {
        if !self.engine.tasks.has_team() || obstacle(&query.plan).map_err(datafusion_error)?.is_some() {
            return self.start(query, transaction).await;
        }
        let (local, optimized) = query::physical(&self.context, query).await?;
        let plan = Box::pin(self.distributed(query, &local, Origin::New(optimized.map(Box::new)))).await?.unwrap_or(local);
        Ok((plan.clone(), query::drive_on_workers(query::run(&self.context, query, plan)?)))
    }
}

/// Returns the reason why a query cannot be distributed, if any. A query that fails on several nodes is retried on one, so it must have no
/// side effects.
fn obstacle(plan: &LogicalPlan) -> Result<Option<&'static str>> {
    const VOLATILE: &str = "it calls a volatile function";
    let mut found = None;
    plan.apply_throughout(|node| {
        found = match node {
            LogicalPlan::RecursiveQuery(_) => Some("it is recursive"),
            LogicalPlan::TableScan(scan) if is_text_scan(scan) => Some("it reads CSV or JSON files"),
            LogicalPlan::Extension(_) if is_once(node) => Some(VOLATILE),
            LogicalPlan::Extension(_) if !is_guard(node) && !is_fence(node) => Some("it locks rows"),
            LogicalPlan::TableScan(scan) if table_of(scan).is_some_and(|table| table.reads.is_some()) => Some("it is SERIALIZABLE"),
            _ => None,
        };
        Ok(if found.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    let is_volatile = contains_expression(plan, Expr::is_volatile_node)? || crate::planner::function_service::calls_functions(plan);
    Ok(found.or(is_volatile.then_some(VOLATILE)).or(reads_catalog(plan)?.then_some("it reads a system catalog")))
}

/// Whether the plan reads a part in several places whose rows may differ from one computation to the next. One node computes such a part
/// once. Several nodes would compute it for each place, and `total = (SELECT max(total) …)` could be true of no row.
fn shares_unstable_part(plan: &Plan, is_in_shared: bool) -> bool {
    let is_in_shared = is_in_shared || is_shared(plan.as_ref());
    is_in_shared && depends_on_order(plan) || plan.children().into_iter().any(|input| shares_unstable_part(input, is_in_shared))
}

/// Whether the order of an operator's input can affect which rows or values it returns.
fn depends_on_order(operator: &Plan) -> bool {
    let mut calls = aggregate_of(operator.as_ref()).into_iter().flat_map(AggregateExec::aggr_expr);
    let are_exact = calls.all(|call| match call.fun().name() {
        "sum" => !call.field().data_type().is_floating(),
        name => Properties::of(name).has(Property::IgnoresOrder),
    });
    !are_exact || operator.fetch().is_some() || operator.is::<GlobalLimitExec>() || operator.name().ends_with("WindowAggExec")
}

async fn cut(
    node: Arc<Node>,
    context: SessionContext,
    (logical, origin): (LogicalPlan, Origin),
    local: Plan,
    team: Vec<Peer>,
    rows_min: u64,
) -> Result<CutOutcome> {
    let mut config = context.copied_config();
    let options = config.options_mut();
    options.extensions.insert(Cutting::default());
    // A plan with one partition has no exchange to cut at.
    options.execution.target_partitions = options.execution.target_partitions.max(2);
    node.limit_broadcasts(if let Origin::New(Some(optimized)) = &origin { optimized.as_ref() } else { &logical }, options)?;
    // A build side runs in a stage of its own, which the filters of other joins do not reach.
    if let Some(rules) = options.extensions.get_mut::<OptimizerOptions>() {
        rules.filtered_builds = false;
    }
    let state = || {
        let mut state = context.state();
        *state.config_mut() = config.clone();
        state
    };
    let plan = match origin {
        Origin::Cached(again) => Box::pin(again.operators_to_cut(&logical, config.options(), &state)).await?,
        Origin::New(Some(optimized)) => per_row_subqueries::of_optimized(&state(), &optimized).await?,
        Origin::New(None) => Box::pin(per_row_subqueries::physical_plan(&state(), &logical, &context.state_weak_ref())).await?.0,
    };
    node.cut(plan, local, team, rows_min, &config).await
}
