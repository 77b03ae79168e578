//! Preserves the order of rows on their way to the client, a limit or a window, as PostgreSQL does. Examples are `SELECT upper(name) FROM
//! sorted_view`, and `SELECT random() FROM t ORDER BY name`, whose select list is computed after the sort.
//!
//! DataFusion spreads the batches of one partition over several for parallelism, and collects them in any order. It also removes a sort
//! below an operator that does not declare that it preserves order.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::Partitioning;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, replace_children_if_necessary};
use quire_walk::Walk;

use super::known_order::is_less_known;
use crate::barrier::with_order;
use crate::ordered_sources::is_ordered_operator;
use crate::security_barrier::GuardExec;
use crate::volatile_expressions::OnceExec;

type Plan = Arc<dyn ExecutionPlan>;

/// The physical rule that keeps sorts below `unnest` and security barriers. It must run before ordering requirements are enforced.
#[derive(Debug)]
pub(super) struct KeptSorts;

impl PhysicalOptimizerRule for KeptSorts {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let loses_order = |node: &Plan| node.is::<UnnestExec>() || node.is::<GuardExec>();
        if !plan.exists(|node| Ok(loses_order(node)))? {
            return Ok(plan);
        }
        let kept = |node: Plan| match loses_order(&node) {
            true => node.map_children(|input| with_order(input).map(Transformed::yes)),
            false => Ok(Transformed::no(node)),
        };
        plan.transform_up(kept).data()
    }

    fn name(&self) -> &str {
        "KeptSorts"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The physical rule that keeps ordered rows in a single partition. It must run after all repartitioning has been added.
#[derive(Debug)]
pub(super) struct KeptOrder;

impl PhysicalOptimizerRule for KeptOrder {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let within = |node: Plan| {
            if node.is::<GlobalLimitExec>() || node.is::<CoalescePartitionsExec>() && node.fetch().is_some() {
                undivided(node)
            } else if is_window(&node) && node.children()[0].is::<CoalescePartitionsExec>() {
                node.map_children(undivided)
            } else if config.execution.target_partitions == 1 && is_join(&node) {
                node.map_children(|input| Ok(gathered(input)))
            } else {
                Ok(Transformed::no(node))
            }
        };
        plan.transform_up(within).data().and_then(undivided).data()
    }

    fn name(&self) -> &str {
        "KeptOrder"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Gathers the queries of a union in their order, for a join in a plan of one partition. Above the join, they would arrive in any order.
fn gathered(input: Plan) -> Transformed<Plan> {
    if input.output_partitioning().partition_count() > 1 && input.output_ordering().is_none() {
        Transformed::yes(Arc::new(CoalescePartitionsExec::new(input)) as Plan)
    } else {
        Transformed::no(input)
    }
}

/// Removes the round-robin repartitioning between the plan's root and the operator that last ordered its rows.
fn undivided(plan: Plan) -> Result<Transformed<Plan>> {
    let is_dealt =
        plan.downcast_ref::<RepartitionExec>().is_some_and(|dealt| matches!(dealt.partitioning(), Partitioning::RoundRobinBatch(_)));
    if !is_dealt && !passes_rows_on(&plan) {
        return Ok(Transformed::no(plan));
    }
    let input = undivided(plan.children()[0].clone())?;
    if is_dealt && has_order(&input.data) {
        return Ok(Transformed::yes(input.data));
    }
    if !input.transformed {
        return Ok(Transformed::no(plan));
    }
    let mut inputs: Vec<Plan> = plan.children().into_iter().cloned().collect();
    inputs[0] = input.data;
    replace_children_if_necessary(plan, inputs).map(Transformed::yes)
}

/// Whether an operator preserves the order of a single-partition first input, and returns the same rows for any partitioning.
fn passes_rows_on(node: &Plan) -> bool {
    let goes_by_others = is_sort(node) || is_window(node) || node.is::<AggregateExec>() || node.is::<RepartitionExec>();
    let says_so = node.maintains_input_order() == [true] && !goes_by_others;
    says_so
        || node.is::<UnnestExec>()
        || node.is::<AsyncFuncExec>()
        || node.is::<CoalescePartitionsExec>()
        || node.is::<ScalarSubqueryExec>()
        || node.is::<GuardExec>()
        || node.is::<OnceExec>()
        || is_less_known(node.as_ref())
}

/// Whether the rows of an operator come from an ordered source.
fn has_order(plan: &Plan) -> bool {
    if passes_rows_on(plan) || is_window(plan) { has_order(plan.children()[0]) } else { is_ordered_operator(plan) }
}

fn is_sort(node: &Plan) -> bool {
    node.is::<SortExec>() || node.is::<SortPreservingMergeExec>()
}

fn is_join(node: &Plan) -> bool {
    node.is::<HashJoinExec>() || node.is::<NestedLoopJoinExec>() || node.is::<CrossJoinExec>()
}

fn is_window(node: &Plan) -> bool {
    node.is::<BoundedWindowAggExec>() || node.is::<WindowAggExec>()
}
