//! Tells a scan below ORDER BY … LIMIT that only its first rows are wanted, which an index can find ([`quire_scan::FirstRows`]).

use std::sync::Arc;

use arrow::compute::SortOptions;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use quire_walk::Walk;

use crate::scan_exec::ScanExec;

/// The physical rule that lets scans below ORDER BY … LIMIT use an index. It must run after filter pushdown and after subplans have been
/// shared.
#[derive(Debug)]
pub struct IndexOrder;

impl PhysicalOptimizerRule for IndexOrder {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let changed = plan.transform_up(|node| {
            let Some((sort, rows)) = node.downcast_ref::<SortExec>().and_then(|sort| Some((sort, sort.fetch()?))) else {
                return Ok(Transformed::no(node));
            };
            let key = sort.expr().first();
            let Some(column) = key.expr.downcast_ref::<Column>() else { return Ok(Transformed::no(node)) };
            let input = with_first_rows(sort.input(), column.index(), key.options, rows)?;
            let is_changed = !Arc::ptr_eq(&input, sort.input());
            Ok(Transformed::new_transformed(replace_children_if_necessary(node, vec![input])?, is_changed))
        })?;
        Ok(changed.data)
    }

    fn name(&self) -> &str {
        "IndexOrder"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Tells the scans in a plan that only their first `rows` rows by `column` are wanted, wherever all their rows reach the top with that
/// column unchanged.
fn with_first_rows(plan: &Arc<dyn ExecutionPlan>, column: usize, options: SortOptions, rows: usize) -> Result<Arc<dyn ExecutionPlan>> {
    if let Some(scan) = plan.downcast_ref::<ScanExec>() {
        return Ok(scan.first_rows(column, options, rows).map_or_else(|| plan.clone(), |scan| Arc::new(scan) as _));
    }
    let passes_all = plan.is::<UnionExec>() || plan.is::<RepartitionExec>() || plan.is::<CoalescePartitionsExec>();
    let below = match plan.downcast_ref::<ProjectionExec>() {
        Some(projection) => projection.expr()[column].expr.downcast_ref::<Column>().map(Column::index),
        None => (passes_all && plan.fetch().is_none()).then_some(column),
    };
    let Some(column) = below else { return Ok(plan.clone()) };
    let children = plan.children().into_iter().map(|child| with_first_rows(child, column, options, rows));
    replace_children_if_necessary(plan.clone(), children.collect::<Result<_>>()?)
}
