//! Estimates whether sharing a join costs more than it saves.
//!
//! A shared subplan serves all its consumers, so the runtime filters of the joins above cannot enter it. Separate copies would scan the
//! tables again, but join only the rows that their filters leave.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};
use quire_walk::Walk;

use crate::filter_paths::KeyFilter;
use crate::physical_rules::known_order::window_of;
use crate::rule::SCAN_WORK;

type Plan = Arc<dyn ExecutionPlan>;

/// The cost of one output row of a join: a lookup, and a copy of the columns of each side.
const JOINED_WORK: f64 = 3.0;
/// The number of rows that a filtered scan is assumed to read for each row that it returns. Its statistics cover only the output.
const READ_PER_ROW: f64 = 20.0;

/// The cost model for deciding which subplans of one plan to share.
pub(super) struct Costs {
    statistics: StatisticsContext,
    /// The least work that separate copies must save for a subplan not to be shared.
    saving_min: f64,
}

impl Costs {
    pub(super) fn new(batch_rows: usize) -> Costs {
        Costs { statistics: StatisticsContext::new(), saving_min: batch_rows as f64 }
    }

    /// Whether separate copies of a subplan are cheaper than sharing it. `places` has the runtime filters that reach each consumer.
    pub(super) fn is_cheaper_apart(&self, part: &Plan, places: &[Vec<KeyFilter<'_>>]) -> Result<bool> {
        if places.iter().all(Vec::is_empty) || !part.is::<HashJoinExec>() || part.exists(|node| Ok(may_depend_on_order(node)))? {
            return Ok(false);
        }
        let (mut shared, mut apart) = (self.work(part, &[])?, 0.0);
        for filters in places {
            // The joins above look up the rows that their filters would have dropped.
            shared += self.rows(part)? * (1.0 - self.selectivity(part, filters)?);
            apart += self.work(part, filters)?;
        }
        Ok(apart + self.saving_min < shared)
    }

    fn rows(&self, plan: &Plan) -> Result<f64> {
        Ok(self.statistics.compute(plan.as_ref(), &StatisticsArgs::new())?.num_rows.get_value().map_or(0.0, |rows| *rows as f64))
    }

    /// Estimates the fraction of a plan's rows that pass the most selective of the runtime filters.
    fn selectivity(&self, plan: &Plan, filters: &[KeyFilter<'_>]) -> Result<f64> {
        let statistics = self.statistics.compute(plan.as_ref(), &StatisticsArgs::new())?;
        let mut least = 1.0_f64;
        for filter in filters.iter().filter(|filter| reaches_leaf(plan, filter)) {
            let build = self.statistics.compute(filter.join.left().as_ref(), &StatisticsArgs::new())?;
            let values = filter.columns.iter().filter_map(|column| statistics.column_statistics.get(*column)?.distinct_count.get_value());
            if let (Some(keys), Some(values)) = (build.num_rows.get_value(), values.max()) {
                least = least.min(*keys as f64 / (*values as f64).max(1.0));
            }
        }
        Ok(least)
    }

    /// Estimates the work of one execution of a plan with these runtime filters, in the unit of [`SCAN_WORK`].
    fn work(&self, plan: &Plan, filters: &[KeyFilter<'_>]) -> Result<f64> {
        let inputs = plan.children();
        if inputs.is_empty() {
            let has_conditions = plan.apply_expressions(&mut |_| Ok(TreeNodeRecursion::Stop))? == TreeNodeRecursion::Stop;
            return Ok(self.rows(plan)? * SCAN_WORK * if has_conditions { READ_PER_ROW } else { 1.0 });
        }
        let mut work = if plan.is::<HashJoinExec>() { self.rows(plan)? * self.selectivity(plan, filters)? * JOINED_WORK } else { 0.0 };
        for (number, input) in inputs.into_iter().enumerate() {
            let below: Vec<KeyFilter<'_>> = filters.iter().filter_map(|filter| filter.below(plan, number, input)).collect();
            work += self.work(input, &below)?;
        }
        Ok(work)
    }
}

/// Whether two executions of an operator may return different rows. All references to a WITH query must see the same rows.
fn may_depend_on_order(node: &Plan) -> bool {
    node.fetch().is_some()
        || node.is::<GlobalLimitExec>()
        || node.is::<AggregateExec>()
        || node.is::<SortExec>()
        || window_of(node).is_some()
}

fn reaches_leaf(plan: &Plan, filter: &KeyFilter<'_>) -> bool {
    let inputs = plan.children();
    inputs.is_empty()
        || inputs
            .into_iter()
            .enumerate()
            .any(|(number, input)| filter.below(plan, number, input).is_some_and(|below| reaches_leaf(input, &below)))
}
