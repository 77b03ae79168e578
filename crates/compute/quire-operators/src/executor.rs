//! Tells whose operator runs a hash join, aggregation, sort or window of a finished plan, for EXPLAIN.

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};

use crate::grouping::aggregate_of;
use crate::guarded_operators::is_replaced;

/// Returns `Quire` or `DataFusion` for a hash join, aggregation, sort or window of a finished plan, and `None` for any other operator.
pub fn executor_of(operator: &dyn ExecutionPlan) -> Option<&'static str> {
    let is_quires = if aggregate_of(operator).is_some() {
        !operator.is::<AggregateExec>()
    } else if operator.is::<HashJoinExec>() || operator.is::<SortExec>() || is_window(operator) {
        is_replaced(operator)
    } else {
        return None;
    };
    Some(if is_quires { "Quire" } else { "DataFusion" })
}

fn is_window(operator: &dyn ExecutionPlan) -> bool {
    operator.is::<WindowAggExec>() || operator.is::<BoundedWindowAggExec>()
}
