//! Makes merges of sorted partitions use all keys that the partitions are sorted by.
//!
//! DataFusion 55.2 (`SortPreservingMergeExec`) assumes that a merge's output has the full order of each partition, even if it merges by
//! only the first keys. So for `(… ORDER BY a LIMIT 10) ORDER BY a, b` it sorts the partitions by both, merges by `a`, and does not sort
//! again.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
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
    // A partition's order may lack the keys that are constant within the partition, as `max(x) OVER ()` is.
    let varying_keys = |order: &LexOrdering| -> Vec<PhysicalSortExpr> {
        known.eq_group().normalize_sort_exprs(order.clone()).filter(|key| known.is_expr_constant(&key.expr).is_none()).collect()
    };
    let extended_by = |order: &LexOrdering| {
        let mut keys = merge.expr().clone();
        keys.extend(order.iter().cloned());
        keys
    };
    let length = |order: &LexOrdering| known.normalize_sort_exprs(order.clone()).map_or(0, |order| order.len());
    let merged_keys = varying_keys(merge.expr());
    let extensions = known.oeq_class().iter().filter(|order| varying_keys(order).starts_with(&merged_keys)).map(extended_by);
    let keys = extensions.max_by_key(length).filter(|keys| length(keys) > length(merge.expr()))?;
    Some(Arc::new(SortPreservingMergeExec::new(keys, merge.input().clone()).with_fetch(node.fetch())))
}
