//! Decides which queries are large, and so wait for [admission](quire_node::admission).

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use quire_table::scan_exec::ScanExec;

/// The number of rows from which a query counts as large: about a row group. Fewer rows take a few milliseconds and megabytes.
const LARGE_ROWS: usize = 100_000;
/// A hash join with at most this many build rows passes its keys to the scan of its probe side, which then reads little else.
const KEYS_MAX: usize = 1_000;

/// Whether the plan is expected to pass many rows through any of its operators.
pub(super) fn is_large(plan: &Arc<dyn ExecutionPlan>) -> bool {
    most_rows(plan, usize::MAX) >= LARGE_ROWS
}

/// The planner's estimate of an operator's rows.
pub(crate) fn expected_rows(plan: &Arc<dyn ExecutionPlan>) -> Option<usize> {
    let statistics = StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new());
    statistics.ok().and_then(|statistics| statistics.num_rows.get_value().copied())
}

/// Estimates the largest number of rows that any operator of the plan returns, if at most `wanted` rows are taken from the plan.
fn most_rows(plan: &Arc<dyn ExecutionPlan>, wanted: usize) -> usize {
    let streams = plan.properties().emission_type == EmissionType::Incremental;
    let wanted = if streams { plan.fetch().map_or(wanted, |fetch| fetch.min(wanted)) } else { usize::MAX };
    match plan.children()[..] {
        [] => leaf_rows(plan, wanted),
        [kept, streamed] if plan.is::<CrossJoinExec>() || plan.is::<NestedLoopJoinExec>() => {
            let (kept, streamed) = (most_rows(kept, usize::MAX), most_rows(streamed, wanted));
            kept.max(streamed).max(kept.saturating_mul(streamed).min(wanted))
        }
        [kept, streamed] if plan.is::<HashJoinExec>() => match (most_rows(kept, usize::MAX), most_rows(streamed, wanted)) {
            (kept @ ..=KEYS_MAX, all @ LARGE_ROWS..) if takes_keys(streamed) => kept.max(expected_rows(plan).unwrap_or(all).min(all)),
            (kept, streamed) => kept.max(streamed),
        },
        ref inputs => inputs.iter().map(|input| most_rows(input, wanted)).max().unwrap_or(0),
    }
}

fn leaf_rows(leaf: &Arc<dyn ExecutionPlan>, wanted: usize) -> usize {
    if let Some(scan) = leaf.downcast_ref::<ScanExec>() {
        return scan.rows_expected().min(wanted);
    }
    let generator = leaf.downcast_ref::<LazyMemoryExec>().and_then(|lazy| lazy.generators().first());
    let Some(series) = generator.filter(|generator| generator.read().to_string() == "generate_series") else { return 0 };
    // A series has no statistics, so a copy of it is counted. An error in it is the query's to report.
    let (copy, mut rows) = (series.read().reset_state(), 0);
    while rows < wanted.min(LARGE_ROWS)
        && let Ok(Some(batch)) = copy.write().generate_next_batch()
    {
        rows += batch.num_rows();
    }
    rows.min(wanted)
}

/// Whether the plan reads a single scan that is filtered by the build-side keys of a hash join.
fn takes_keys(plan: &Arc<dyn ExecutionPlan>) -> bool {
    match plan.children()[..] {
        [input] => takes_keys(input),
        _ => plan.downcast_ref::<ScanExec>().is_some_and(ScanExec::has_join_keys),
    }
}
