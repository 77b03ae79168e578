//! Hands a sort with a limit over to DataFusion's heap of the top rows.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};

use super::Sort;

/// Sorts a stream that has already started with DataFusion's sort. Its metrics are added to `metrics`.
pub(super) fn sorted(
    rows: SendableRecordBatchStream,
    Sort { order, limit, .. }: Sort,
    context: Arc<TaskContext>,
    metrics: &ExecutionPlanMetricsSet,
) -> Result<SendableRecordBatchStream> {
    let sort = SortExec::new(order, crate::given_rows::given_rows(rows)?).with_fetch(limit);
    let rows = sort.execute(0, context)?;
    for metric in sort.metrics().unwrap_or_default() {
        metrics.register(metric);
    }
    Ok(rows)
}
