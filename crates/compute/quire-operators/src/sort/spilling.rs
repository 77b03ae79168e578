//! Falls back to DataFusion's spilling sort for a stream that has already started.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};

use super::Sort;

/// Sorts a stream with DataFusion's sort, which spills or, with a limit, keeps only the top rows. Its metrics are added to `metrics`.
pub(super) fn sorted(
    rows: SendableRecordBatchStream,
    Sort { order, limit }: Sort,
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
