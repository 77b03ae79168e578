//! Eager aggregation (Yan and Larson 1995): rows are grouped below a join, so that the join and the final grouping see fewer of them.
//!
//! Each aggregate call is split into a partial call and one that merges its results ([`split`]). The partial calls move down through
//! joins, filters, projections and aliases, to the side that has their arguments ([`partial`]). Every input of a join on that way is a
//! candidate, and the estimates choose one or none ([`cost`]). The final grouping is left out if each of its groups has one row ([`unique`]).
//!
//! # Why no answer changes
//!
//! The partial aggregate groups by every column that the operators above it read. So these operators cannot tell the rows of one partial
//! group apart: they drop all of them or none, repeat them equally often, and put them into the same final groups. The partial aggregate
//! also sees rows that a join drops, so it computes nothing that can fail ([`infallible`]).

mod cost;
pub(crate) mod infallible;
mod partial;
pub(crate) mod split;
#[cfg(test)]
mod tests;
mod totals;
mod unique;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use datafusion::physical_plan::aggregates::AggregateExec;
use quire_walk::{PlanWalk, Walk};

use crate::estimated_plan::EstimatedPlan;
use crate::rule::{contains, enabled};
use crate::{Estimator, TableStatistics, with_true_dependencies};
use cost::CostAbove;
use partial::Partial;
use split::{DeferredCalls, Split};
pub(crate) use totals::TotalsOfGroups;

/// The fewest input batches for which splitting an aggregate into two groupings repays planning and starting the second.
const BATCHES_MIN: f64 = 4.0;

/// Returns the smallest estimated row count for which an aggregate is split into two steps.
pub(crate) fn rows_min(config: &dyn OptimizerConfig) -> f64 {
    BATCHES_MIN * config.options().execution.batch_size.get() as f64
}

/// Whether the operator is a partial aggregate made by eager aggregation. Such an aggregate relies on the runtime filters of the joins
/// above it, which a shared subplan does not get.
pub(crate) fn is_partial(aggregate: &AggregateExec) -> bool {
    aggregate.aggr_expr().iter().any(|call| split::is_state(call.name()))
}

/// The rule that pushes partial aggregates below joins. `SET quire.eager_aggregation` switches it.
#[derive(Debug)]
pub(crate) struct EagerAggregation {
    estimator: Estimator,
}

impl OptimizerRule for EagerAggregation {
    fn name(&self) -> &str {
        "eager_aggregation"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let is_candidate = |node: &LogicalPlan| matches!(node, LogicalPlan::Aggregate(aggregate) if reaches_join(&aggregate.input));
        if !contains(&plan, is_candidate) || !enabled(config, |options| options.eager_aggregation) {
            return Ok(Transformed::no(plan));
        }
        // A rewritten aggregate hands its schema to a projection, where no later rule would look for an untrue dependency.
        self.visit(with_true_dependencies(plan)?, false, rows_min(config))
    }
}

impl EagerAggregation {
    pub(crate) fn new(tables: Arc<dyn TableStatistics>) -> EagerAggregation {
        EagerAggregation { estimator: Estimator::new(tables) }
    }

    /// Rewrites the plan's aggregates, inputs first. `is_limited` says that a LIMIT reads only the plan's first rows.
    fn visit(&self, plan: LogicalPlan, is_limited: bool, rows_min: f64) -> Result<Transformed<LogicalPlan>> {
        let limits_input = match &plan {
            LogicalPlan::Limit(limit) => limit.fetch.is_some(),
            LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => is_limited,
            _ => false,
        };
        let below = plan.map_own_uncorrelated(|query| self.visit(query, false, rows_min))?;
        let below = below.transform_sibling(|plan| plan.map_children(|input| self.visit(input, limits_input, rows_min)))?;
        let rewritten = match &below.data {
            // A limited DISTINCT stops early, whereas a partial aggregate reads all its rows.
            LogicalPlan::Aggregate(aggregate) if is_limited && aggregate.aggr_expr.is_empty() => None,
            LogicalPlan::Aggregate(aggregate) if reaches_join(&aggregate.input) => self.rewritten(aggregate, rows_min)?,
            _ => None,
        };
        Ok(rewritten.map_or(below, Transformed::yes))
    }

    /// Splits an aggregate into a partial aggregate below a join and a final one, if that is estimated to pay off.
    fn rewritten(&self, aggregate: &Aggregate, rows_min: f64) -> Result<Option<LogicalPlan>> {
        let input = EstimatedPlan::new(&aggregate.input, &self.estimator);
        if input.rows_max < rows_min {
            return Ok(None);
        }
        let Some(calls) = split::calls(aggregate)? else { return Ok(None) };
        let schema = aggregate.input.schema();
        let keys = grouping_set_to_exprlist(&aggregate.group_expr)?;
        let above = CostAbove::new(&keys, &aggregate.aggr_expr, &input, rows_min)?;
        let mut splits: Vec<Split> = vec![];
        for late in DeferredCalls::ALL {
            let split = Split::new(&calls, late, schema)?;
            if !splits.contains(&split) {
                splits.push(split);
            }
        }
        let mut candidates: Vec<(&Split, Candidate<'_>)> = vec![];
        for split in &splits {
            let partial = Partial::new(&keys, split, schema);
            candidates.extend(best_place(&input, &partial, &above)?.map(|place| (split, place)));
        }
        let Some((split, place)) = candidates.into_iter().max_by(|a, b| a.1.gain.total_cmp(&b.1.gain)) else { return Ok(None) };
        let mut plan = place.partial.aggregate(place.input)?;
        for (node, side, partial) in &place.path {
            plan = partial.rebuilt(node, *side, plan)?;
        }
        let has_sets = matches!(aggregate.group_expr.as_slice(), [Expr::GroupingSet(_)]);
        // Without the final grouping, such a filter would take up HAVING, also for groups that a join above it drops.
        let has_filter = place.path.iter().any(|(node, ..)| matches!(node, LogicalPlan::Filter(_)));
        let merged = match !has_sets && !has_filter && split.only_merges() && unique::is_key(&keys, &plan) {
            true => split.ungrouped(plan, &keys)?,
            false => split.grouped(plan, aggregate.group_expr.clone())?,
        };
        split.finished(merged, aggregate).map(Some)
    }
}

fn reaches_join(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Join(_) => true,
        LogicalPlan::Projection(projection) => reaches_join(&projection.input),
        LogicalPlan::Filter(filter) => reaches_join(&filter.input),
        LogicalPlan::SubqueryAlias(alias) => reaches_join(&alias.input),
        _ => false,
    }
}

/// A candidate position for a partial aggregate: an input of a join, with the estimated gain.
struct Candidate<'a> {
    /// The estimated nanoseconds saved by placing a partial aggregate at this position in the plan.
    gain: f64,
    input: &'a LogicalPlan,
    partial: Partial,
    /// The plan nodes above a partial aggregate's candidate position, lowest first. Each comes with the index of the input that leads
    /// there, and the partial aggregate in terms of its columns.
    path: Vec<(&'a LogicalPlan, usize, Partial)>,
}

/// Finds the position below `node` where the partial aggregate gains most.
fn best_place<'a>(node: &EstimatedPlan<'a>, partial: &Partial, above: &CostAbove) -> Result<Option<Candidate<'a>>> {
    let mut places: Vec<(usize, Candidate<'a>)> = vec![];
    for (side, input) in node.inputs.iter().enumerate() {
        if input.rows_max < above.rows_min {
            continue;
        }
        let Some(below) = partial.below(node.plan, side)? else { continue };
        if let LogicalPlan::Join(join) = node.plan {
            let above = above.with_join(join, node, side, partial);
            places.extend(best_place(input, &below, &above)?.map(|place| (side, place)));
            if let Some(gain) = above.gain(&below, input)? {
                places.push((side, Candidate { gain, input: input.plan, partial: below, path: vec![] }));
            }
        } else {
            places.extend(best_place(input, &below, above)?.map(|place| (side, place)));
        }
    }
    Ok(places.into_iter().max_by(|a, b| a.1.gain.total_cmp(&b.1.gain)).map(|(side, mut place)| {
        place.path.push((node.plan, side, partial.clone()));
        place
    }))
}
