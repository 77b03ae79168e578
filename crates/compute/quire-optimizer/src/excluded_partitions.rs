//! Prunes the scans of tables, mostly partitions, that a query's predicates exclude.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{EmptyRelation, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::TableStatistics;

/// The rule that replaces a scan by an empty relation if its pushed-down filters exclude every row of the table.
#[derive(Debug)]
pub(crate) struct ExcludedTables(pub(crate) Arc<dyn TableStatistics>);

impl OptimizerRule for ExcludedTables {
    fn name(&self) -> &str {
        "excluded_tables"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match &plan {
            LogicalPlan::TableScan(scan) if !scan.filters.is_empty() && self.0.excludes(scan.source.as_ref(), &scan.filters) => {
                let schema = scan.projected_schema.clone();
                Ok(Transformed::yes(LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema })))
            }
            _ => Ok(Transformed::no(plan)),
        }
    }
}
