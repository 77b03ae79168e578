//! `ORDER BY … LIMIT 1000000`, or an OFFSET as large: DataFusion keeps the rows that are first so far in memory however many they are, and fails
//! when there is none left. So all are sorted, which may spill, and counted then.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;

/// So many rows are kept as they come.
const KEPT_MAX: usize = 100_000;

/// What runs for such a sort.
pub(super) fn of(operator: &dyn ExecutionPlan) -> Option<Arc<dyn ExecutionPlan>> {
    let sort = operator.downcast_ref::<SortExec>()?;
    let count = sort.fetch().filter(|count| *count > KEPT_MAX)?;
    let all = SortExec::new(sort.expr().clone(), sort.input().clone()).with_preserve_partitioning(sort.preserve_partitioning());
    Some(Arc::new(LocalLimitExec::new(Arc::new(all), count)))
}
