//! Streaming aggregation over a table that is sorted by a group key.
//!
//! DataFusion groups in two steps: each partition groups what it reads, and the results are repartitioned by a hash of the keys and grouped
//! again. For millions of groups, that takes two hash tables that fit no cache. If a scan can return its rows in key order, with all rows
//! of one key in one partition, a group is final as soon as the next key arrives. That takes one step and almost no hash table.
//! The rows may pass inner joins on the way, as the probe side, whose order and partitions such a join keeps.
//!
//! The rows are the same, but they are partitioned differently. Where a node above may rely on hash partitioning, the rows are
//! repartitioned again, above HAVING, which usually leaves few groups. This module lists the nodes that do not rely on it, and assumes that
//! all others do.

#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use datafusion::common::{JoinType, Result};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::expressions::{Column, UnKnownColumn};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, InputOrderMode, Partitioning, replace_children_if_necessary};

use crate::{OptimizerOptions, is_less_known};

/// A callback that rewrites a scan to return its rows in ascending order of an output column, in as many partitions, with equal values in
/// one partition. It returns `None` if the scan cannot do so.
pub type LeafInOrder = Arc<dyn Fn(&dyn ExecutionPlan, usize) -> Result<Option<Arc<dyn ExecutionPlan>>> + Send + Sync>;

/// The fewest estimated groups for streaming aggregation. With fewer, hash tables stay in a core's caches and order gains nothing.
const GROUPS_MIN: usize = 100_000;
/// The fewest estimated groups of joined rows for streaming aggregation, if there are at most two rows for each. A partial step then
/// reduces nothing, and nearly every row would be inserted into two hash tables.
const UNREDUCED_GROUPS_MIN: usize = 16_384;

/// The physical rule that replaces a two-step hash aggregation by a streaming one over a sorted scan. It must run once plans have their
/// final shape.
pub(crate) struct OrderedGrouping {
    leaf_in_order: LeafInOrder,
}

impl OrderedGrouping {
    pub(crate) fn new(leaf_in_order: LeafInOrder) -> OrderedGrouping {
        OrderedGrouping { leaf_in_order }
    }
}

impl fmt::Debug for OrderedGrouping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OrderedGrouping")
    }
}

impl PhysicalOptimizerRule for OrderedGrouping {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        if config.extensions.get::<OptimizerOptions>().is_some_and(|options| !options.ordered_grouping) {
            return Ok(plan);
        }
        // The consumer of the whole plan does not rely on its partitioning.
        self.rewrite(&plan, false)
    }

    fn name(&self) -> &str {
        "OrderedGrouping"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

impl OrderedGrouping {
    /// Rewrites the plan's eligible aggregations to stream. `relied_on` is true if a node above may rely on how the plan's rows are
    /// partitioned.
    fn rewrite(&self, plan: &Arc<dyn ExecutionPlan>, relied_on: bool) -> Result<Arc<dyn ExecutionPlan>> {
        if plan.children().is_empty() {
            return Ok(plan.clone());
        }
        let new = match self.grouped_in_order(plan)? {
            Some(grouped) => grouped,
            None => {
                let relied_on = relies_on_input(plan, relied_on);
                let inputs = plan.children().into_iter().map(|input| self.rewrite(input, relied_on));
                replace_children_if_necessary(plan.clone(), inputs.collect::<Result<Vec<_>>>()?)?
            }
        };
        let (before, after) = (plan.output_partitioning(), new.output_partitioning());
        if Arc::ptr_eq(plan, &new) || !relied_on || !is_known(before) || before == after {
            return Ok(new);
        }
        Ok(Arc::new(RepartitionExec::try_new(new, before.clone())?))
    }

    /// Rewrites a two-step aggregation as one step over a sorted scan. Returns `None` for other nodes, and if that is impossible or does
    /// not pay off.
    fn grouped_in_order(&self, plan: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(partial) = two_steps(plan) else { return Ok(None) };
        let is_joined = !reads_leaf(partial.input());
        // Joined rows must have one key. With several they would be only partly sorted, and go to DataFusion's slower operator.
        let may_pay = if is_joined { partial.group_expr().expr().len() == 1 } else { expected_rows(plan)? >= GROUPS_MIN };
        if !may_pay {
            return Ok(None);
        }
        for (key, _) in partial.group_expr().expr() {
            // An expression over the column will not do: rows with one value of it may be in two partitions.
            let Some(column) = key.downcast_ref::<Column>() else { continue };
            let Some(input) = self.in_order(partial.input(), column.index())? else { continue };
            // The statistics of joins are costly, so they are asked for last.
            if is_joined && !has_many_groups(plan, partial.input())? {
                return Ok(None);
            }
            let grouped = AggregateExec::try_new(
                AggregateMode::SinglePartitioned,
                partial.group_expr().clone(),
                partial.aggr_expr().to_vec(),
                partial.filter_expr().to_vec(),
                input,
                partial.input_schema(),
            )?;
            let partitions = |plan: &dyn ExecutionPlan| plan.properties().partitioning.partition_count();
            let as_before = grouped.schema() == plan.schema() && partitions(&grouped) == partitions(plan.as_ref());
            if as_before && *grouped.input_order_mode() != InputOrderMode::Linear {
                return Ok(Some(Arc::new(grouped)));
            }
        }
        Ok(None)
    }

    /// Rebuilds a chain of operators over a scan that is sorted by the given output column, if the scan supports that.
    fn in_order(&self, plan: &Arc<dyn ExecutionPlan>, column: usize) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            let Some(column) = column_of_probe(join, column) else { return Ok(None) };
            let Some(probe) = self.in_order(join.right(), column)? else { return Ok(None) };
            return replace_children_if_necessary(plan.clone(), vec![self.rewrite(join.left(), true)?, probe]).map(Some);
        }
        let children = plan.children();
        let [input] = children[..] else {
            return if children.is_empty() { (self.leaf_in_order)(plan.as_ref(), column) } else { Ok(None) };
        };
        let Some(column) = column_of_input(plan, column) else { return Ok(None) };
        let Some(input) = self.in_order(input, column)? else { return Ok(None) };
        replace_children_if_necessary(plan.clone(), vec![input]).map(Some)
    }
}

/// Returns a plan's estimated row count, or 0 if it has none.
fn expected_rows(plan: &Arc<dyn ExecutionPlan>) -> Result<usize> {
    Ok(StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new())?.num_rows.get_value().copied().unwrap_or(0))
}

/// Whether an aggregation of joined rows has enough groups to gain by their order.
fn has_many_groups(aggregation: &Arc<dyn ExecutionPlan>, input: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let groups = expected_rows(aggregation)?;
    Ok(groups >= GROUPS_MIN || groups >= UNREDUCED_GROUPS_MIN && expected_rows(input)? <= 2 * groups)
}

/// Returns the probe column that is a join's output `column`, if the join keeps the order and the partitions of its probe side.
fn column_of_probe(join: &HashJoinExec, column: usize) -> Option<usize> {
    let keeps_order = *join.join_type() == JoinType::Inner && *join.partition_mode() == PartitionMode::CollectLeft;
    let column = match &join.projection {
        Some(kept) => *kept.get(column)?,
        None => column,
    };
    column.checked_sub(join.left().schema().fields().len()).filter(|_| keeps_order && join.fetch().is_none())
}

/// Whether the partitioning is a hash of columns that all still exist, so that a node above can refer to it.
fn is_known(partitioning: &Partitioning) -> bool {
    matches!(partitioning, Partitioning::Hash(keys, _) if keys.iter().all(|key| !key.is::<UnKnownColumn>()))
}

/// Returns the partial step of a two-step aggregation whose final step is `plan`, if a single step can replace both.
fn two_steps(plan: &Arc<dyn ExecutionPlan>) -> Option<&AggregateExec> {
    let last = plan.downcast_ref::<AggregateExec>().filter(|last| *last.mode() == AggregateMode::FinalPartitioned)?;
    let partial = last.input().downcast_ref::<RepartitionExec>()?.input().downcast_ref::<AggregateExec>()?;
    let (first, second) = (partial.group_expr(), last.group_expr());
    let same = *partial.mode() == AggregateMode::Partial
        && first.is_single()
        && second.is_single()
        && first.output_exprs() == second.input_exprs()
        && partial.aggr_expr() == last.aggr_expr();
    // A limit drops groups, and an aggregate with its own ORDER BY depends on the order of arrival.
    let plain = partial.limit_options().is_none()
        && last.limit_options().is_none()
        && partial.aggr_expr().iter().all(|function| function.order_bys().is_empty());
    (same && plain).then_some(partial)
}

/// Whether an operator streams its input's rows in order, at most filtering or projecting them.
fn passes_on(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<FilterExec>() || plan.is::<ProjectionExec>() || plan.is::<CooperativeExec>() || is_less_known(plan.as_ref())
}

/// Whether the plan is a leaf with only filters and projections above it.
fn reads_leaf(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.children().into_iter().all(|input| passes_on(plan) && reads_leaf(input))
}

/// Returns the input column that a filter or projection passes through unchanged as its output `column`.
fn column_of_input(plan: &Arc<dyn ExecutionPlan>, column: usize) -> Option<usize> {
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return projection.expr().get(column)?.expr.downcast_ref::<Column>().map(Column::index);
    }
    let kept = plan.downcast_ref::<FilterExec>().and_then(|filter| filter.projection().as_ref());
    match kept {
        Some(kept) => kept.get(column).copied(),
        None => passes_on(plan).then_some(column),
    }
}

/// Whether an operator, or a node above it, may rely on how its inputs' rows are partitioned.
fn relies_on_input(plan: &Arc<dyn ExecutionPlan>, relied_on: bool) -> bool {
    // These operators repartition their input.
    if plan.is::<RepartitionExec>() || plan.is::<CoalescePartitionsExec>() || plan.is::<SortPreservingMergeExec>() {
        return false;
    }
    // Rows can be repartitioned above the operator, where they may be fewer, unless that destroys an order.
    if passes_on(plan) && plan.output_ordering().is_none() {
        return false;
    }
    let is_partial = plan.downcast_ref::<AggregateExec>().is_some_and(|aggregate| *aggregate.mode() == AggregateMode::Partial);
    match passes_on(plan) || plan.is::<SortExec>() || is_partial {
        // These take each partition as it is.
        true => relied_on,
        false => true,
    }
}
