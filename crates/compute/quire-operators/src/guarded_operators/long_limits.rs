//! Replaces a sort that has a large limit with a full sort and a separate limit.
//!
//! For `ORDER BY … LIMIT 1000000`, or as large an OFFSET, DataFusion keeps the top rows in memory however many they are, and fails when
//! memory runs out. A full sort can spill.
//!
//! A sort by arrays or composite values is replaced whatever its limit. DataFusion drops the rows that come after its last
//! top row by a comparison in which the nulls within a value are the least.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;

/// The largest limit for which a sort keeps its top rows in memory instead of sorting all rows.
const KEPT_MAX: usize = 100_000;

/// Returns a full sort below a limit, to replace a sort with a large limit or with nested keys.
pub(super) fn of(operator: &dyn ExecutionPlan) -> Option<Arc<dyn ExecutionPlan>> {
    let sort = operator.downcast_ref::<SortExec>()?;
    let is_by_nested = || sort.expr().iter().any(|key| key.expr.data_type(&sort.input().schema()).is_ok_and(|ty| ty.is_nested()));
    let count = sort.fetch().filter(|count| *count > KEPT_MAX || is_by_nested())?;
    let all = SortExec::new(sort.expr().clone(), sort.input().clone()).with_preserve_partitioning(sort.preserve_partitioning());
    Some(Arc::new(LocalLimitExec::new(Arc::new(all), count)))
}
