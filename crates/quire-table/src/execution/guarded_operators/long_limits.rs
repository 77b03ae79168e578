//! `ORDER BY … LIMIT 1000000`, or an OFFSET as large: DataFusion keeps the rows that are first so far in memory however many they are, and fails
//! when there is none left. So all are sorted, which may spill, and counted then.
//!
//! Likewise with any limit that has come to a sort by arrays or rows after [`crate::planner::nested_comparisons`], which tells what goes wrong there.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;

/// So many rows are kept as they come.
const KEPT_MAX: usize = 100_000;

/// What runs for such a sort.
pub(super) fn of(operator: &dyn ExecutionPlan) -> Option<Arc<dyn ExecutionPlan>> {
    let sort = operator.downcast_ref::<SortExec>()?;
    let is_by_nested = || sort.expr().iter().any(|key| key.expr.data_type(&sort.input().schema()).is_ok_and(|ty| ty.is_nested()));
    let count = sort.fetch().filter(|count| *count > KEPT_MAX || is_by_nested())?;
    let all = SortExec::new(sort.expr().clone(), sort.input().clone()).with_preserve_partitioning(sort.preserve_partitioning());
    Some(Arc::new(LocalLimitExec::new(Arc::new(all), count)))
}
