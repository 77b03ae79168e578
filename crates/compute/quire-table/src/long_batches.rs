//! Longer batches for a scan whose integers are only summed or counted.
//!
//! Such a sum takes less time for a batch of the usual size than the operators take to hand the batch over. It also makes no
//! intermediate columns, which longer batches would push out of a core's cache.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use quire_operators::only_adds_constants;
use quire_walk::Walk;

use crate::scan_exec::ScanExec;

/// How many batches of the usual size make a long batch. A long batch of `bigint` values then takes 512 KiB.
const BATCHES_PER_LONG: usize = 8;

/// Gives long batches to the scans of a plan whose integers are only summed or counted, without groups.
pub(crate) fn with_long_batches(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let changed = plan.transform_up(|node| {
        let longer = if node.downcast_ref::<AggregateExec>().is_some_and(only_sums) { over_long_scan(&node)? } else { None };
        Ok(longer.map_or(Transformed::no(node), Transformed::yes))
    });
    Ok(changed?.data)
}

fn only_sums(aggregate: &AggregateExec) -> bool {
    let is_plain = |function: &AggregateFunctionExpr| {
        matches!(function.fun().name(), "sum" | "count")
            && !function.is_distinct()
            && function.order_bys().is_empty()
            && function.expressions().iter().all(only_adds_constants)
    };
    aggregate.group_expr().is_true_no_grouping()
        && aggregate.mode().input_mode() == AggregateInputMode::Raw
        && aggregate.filter_expr().iter().all(Option::is_none)
        && aggregate.aggr_expr().iter().all(|function| is_plain(function))
}

/// Returns a copy of an operator with one input that reads long batches, or `None` if the input is not a suitable scan, possibly below
/// projections that only add constants.
fn over_long_scan(plan: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let input = plan.children()[0];
    let is_light = |projection: &ProjectionExec| projection.expr().iter().all(|column| only_adds_constants(&column.expr));
    let longer = match input.downcast_ref::<ScanExec>() {
        Some(scan) => scan.with_longer_batches(BATCHES_PER_LONG).map(|scan| Arc::new(scan) as Arc<dyn ExecutionPlan>),
        None if input.downcast_ref::<ProjectionExec>().is_some_and(is_light) => over_long_scan(input)?,
        None => None,
    };
    longer.map(|input| replace_children_if_necessary(plan.clone(), vec![input])).transpose()
}
