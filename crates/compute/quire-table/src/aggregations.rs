//! The rule that puts Quire's aggregations into a plan, and lets them read the packed columns of scans.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use quire_operators::{GroupingOptions, with_groupings, with_narrow_decimals};
use quire_optimizer::OptimizerOptions;

use super::long_batches::with_long_batches;
use super::scan_exec::packed_rows;

/// The physical rule that replaces DataFusion's aggregations with Quire's. It must follow the optimizer's rules, which know only
/// DataFusion's operators and expressions.
#[derive(Debug)]
pub struct Aggregations;

impl PhysicalOptimizerRule for Aggregations {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let options = config.extensions.get::<OptimizerOptions>().cloned().unwrap_or_default();
        let (direct, hashed, narrow) = (options.direct_grouping, options.hash_grouping, options.narrow_decimals);
        let plan = if direct && narrow { with_long_batches(plan)? } else { plan };
        let plan = if narrow { with_narrow_decimals(plan)? } else { plan };
        with_groupings(plan, GroupingOptions { direct, hashed, narrow, packed_rows })
    }

    fn name(&self) -> &str {
        "Aggregations"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
