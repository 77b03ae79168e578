//! Makes merges of sorted partitions use all keys that the partitions are sorted by.
//!
//! DataFusion 55.2 (`SortPreservingMergeExec`) assumes that a merge's output has the full order of each partition, even if it merges by
//! only the first keys. So for `(… ORDER BY a LIMIT 10) ORDER BY a, b` it sorts the partitions by both, merges by `a`, and does not sort
//! again.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use quire_walk::Walk;

/// Extends each merge in a plan to all keys that its input is sorted by. Ordering requirements must already be enforced.
pub(super) fn completed(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| Ok(by_all_keys(node.as_ref()).map_or_else(|| Transformed::no(node), Transformed::yes))).data()
}

/// Rebuilds a sort-preserving merge to compare further keys, if its input is sorted by more keys than the merge uses. Returns `None`
/// otherwise, and for other operators.
fn by_all_keys(node: &dyn ExecutionPlan) -> Option<Arc<dyn ExecutionPlan>> {
    let merge = node.downcast_ref::<SortPreservingMergeExec>()?;
    let known = merge.input().equivalence_properties();
    let begins_with = |order: &LexOrdering, start: &LexOrdering| known.requirements_compatible(order.clone().into(), start.clone().into());
    let longer = known.oeq_class().iter().filter(|order| begins_with(order, merge.expr()) && !begins_with(merge.expr(), order));
    let keys = longer.max_by_key(|order| order.len())?;
    Some(Arc::new(SortPreservingMergeExec::new(keys.clone(), merge.input().clone()).with_fetch(node.fetch())))
}
