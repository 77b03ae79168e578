//! Repairs plans that DataFusion builds and then refuses to run.
//!
//! - A limit on an aggregation without functions (`SELECT DISTINCT … LIMIT 3`) is added before sorts are placed. If the input then turns
//!   out to be ordered, the operator demands an order for the limit.
//! - Rows without columns (`row_number() OVER (ORDER BY random())` over a whole table) cannot be sorted. Any order will do for them.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use quire_walk::Walk;

/// The physical rule that replaces operators which DataFusion would refuse to run. It must run after orders are final and have been
/// checked.
#[derive(Debug)]
pub(super) struct ReplaceUnsupported;

impl PhysicalOptimizerRule for ReplaceUnsupported {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(accepted(node).is_some()))? {
            return Ok(plan);
        }
        plan.transform_up(|node| Ok(accepted(&node).map_or_else(|| Transformed::no(node), Transformed::yes))).data()
    }

    fn name(&self) -> &str {
        "Refused"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Returns a runnable replacement for an operator that DataFusion would refuse, or `None` if the operator runs as it is.
fn accepted(node: &Arc<dyn ExecutionPlan>) -> Option<Arc<dyn ExecutionPlan>> {
    if let Some(groups) = node.downcast_ref::<AggregateExec>() {
        let is_refused =
            groups.limit_options().is_some_and(|limit| limit.descending().is_none()) && !groups.is_unordered_unfiltered_group_by_distinct();
        return is_refused.then(|| Arc::new(groups.with_new_limit_options(None)) as Arc<dyn ExecutionPlan>);
    }
    if !node.schema().fields().is_empty() {
        return None;
    }
    if let Some(sort) = node.downcast_ref::<SortExec>() {
        let input = sort.input().clone();
        return Some(match sort.fetch() {
            Some(limit) => Arc::new(LocalLimitExec::new(input, limit)),
            None => input,
        });
    }
    let merge = node.downcast_ref::<SortPreservingMergeExec>()?;
    Some(Arc::new(CoalescePartitionsExec::new(merge.input().clone()).with_fetch(merge.fetch())))
}
