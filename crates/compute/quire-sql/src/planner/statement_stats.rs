//! Collects a statement's execution statistics, for its log event.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use quire_node::work::Work;
use quire_table::scan_exec::SCAN_NAME;

use crate::planner::plan_node::PlanNode;

/// The execution statistics of a running statement. The plan's metrics are read for the log when the rows have been sent.
#[derive(Default)]
pub(crate) struct StatementStats {
    pub(crate) retries: u64,
    /// Whether the statement was parsed and has run, to its end or to an error.
    pub(crate) has_run: bool,
    pub(crate) plan: Option<Arc<dyn ExecutionPlan>>,
    /// The counts of rows, pages and bytes that the statement has read in row-by-row execution, outside DataFusion.
    pub(crate) scanned: Work,
    /// The plan nodes for EXPLAIN ANALYZE of a DML statement; set only while that runs. The first row program that uses an index adds its
    /// nodes.
    pub(crate) analyzed: Option<Vec<PlanNode>>,
}

impl StatementStats {
    /// Returns the statement's statistics so far, including the metrics of its plan's scans.
    pub(crate) fn figures(&self) -> Work {
        let mut work = Work { retries: self.retries, ..self.scanned };
        if let Some(plan) = &self.plan {
            add_scans(plan, &mut work);
        }
        work
    }
}

fn add_scans(plan: &Arc<dyn ExecutionPlan>, work: &mut Work) {
    if plan.name() == SCAN_NAME
        && let Some(metrics) = plan.metrics()
    {
        let read = |name: &str| metrics.sum_by_name(name).map_or(0, |v| v.as_usize() as u64);
        work.rows_scanned += read("rows_scanned");
        work.pages_memory += read("pages_memory");
        work.pages_disk += read("pages_disk");
        work.pages_remote += read("pages_remote");
        work.bytes_memory += read("bytes_memory");
        work.bytes_disk += read("bytes_disk");
        work.bytes_remote += read("bytes_remote");
    }
    plan.children().into_iter().for_each(|child| add_scans(child, work));
}
