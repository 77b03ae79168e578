//! Plans that DataFusion makes and then refuses to run.
//!
//! - Of groups without functions a limit says how many are enough (`SELECT DISTINCT … LIMIT 3`). It is put in before sorts are; when the rows come in
//!   an order then, the operator asks for that of the limit.
//! - Rows without columns (`row_number() OVER (ORDER BY random())` of a whole table) cannot be sorted. They are in any order already.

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

/// The rule. It must run when orders stay what they are, and are no longer checked.
#[derive(Debug)]
pub(super) struct Refused;

impl PhysicalOptimizerRule for Refused {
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

/// What runs instead of the operator; `None` where it runs itself.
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
