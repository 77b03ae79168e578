//! Allows only those kinds of runtime filters that lose no rows. An operator tightens such a filter while it runs, for the scans below it.
//!
//! DataFusion's runtime filters lose rows in three cases:
//!
//! - The filter of ungrouped `min` and `max` passes a row that beats one of them. It omits those over expressions and those that have seen
//!   only NULL so far, whose rows are then not read.
//! - The filter of a limited sort or a join is rewritten into a scan's columns key by key, from the inside. A key that contains another
//!   (`ORDER BY coalesce(a, b), b`) is then not recognized, and reads columns at their positions above. A rewritten sort key may also be
//!   mistaken for another (`ORDER BY b, a IS NULL`, where the scan has `b` at the position of `a`).
//! - The filter of a join on arrays or rows has bounds in which NULL is the greatest item, but compares as if it were the least.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use quire_walk::Walk;

use super::PhysicalRule;

/// A wrapper around DataFusion's runtime filter pushdown that disables each kind of filter that could lose rows in this plan.
#[derive(Debug)]
pub(super) struct RunningFilters(pub(super) PhysicalRule);

impl PhysicalOptimizerRule for RunningFilters {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let has = |is_it: fn(&dyn ExecutionPlan) -> bool| plan.exists(|node| Ok(is_it(node.as_ref())));
        let (of_extremes, of_sorts, of_joins) =
            (has(has_unlike_extremes)?, has(sorts_by_computed_key)?, has(joins_by_nested_keys)? || has(joins_by_arrays)?);
        if !(of_extremes || of_sorts || of_joins) {
            return self.0.optimize(plan, config);
        }
        let mut config = config.clone();
        config.optimizer.enable_aggregate_dynamic_filter_pushdown &= !of_extremes;
        config.optimizer.enable_topk_dynamic_filter_pushdown &= !of_sorts;
        config.optimizer.enable_join_dynamic_filter_pushdown &= !of_joins;
        self.0.optimize(plan, &config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// Whether the operator is an ungrouped aggregate of only `min` and `max` calls that do not all have the same argument and filter.
fn has_unlike_extremes(node: &dyn ExecutionPlan) -> bool {
    let Some(all) = node.downcast_ref::<AggregateExec>().filter(|all| all.group_expr().is_empty()) else { return false };
    let values = || all.aggr_expr().iter().map(|function| function.expressions()).zip(all.filter_expr());
    all.aggr_expr().iter().all(|function| matches!(function.fun().name(), "min" | "max"))
        && values().zip(values().skip(1)).any(|(a, b)| a != b)
}

fn sorts_by_computed_key(node: &dyn ExecutionPlan) -> bool {
    let Some(sort) = node.downcast_ref::<SortExec>() else { return false };
    sort.fetch().is_some() && sort.expr().len() > 1 && sort.expr().iter().any(|key| !key.expr.is::<Column>())
}

fn joins_by_nested_keys(node: &dyn ExecutionPlan) -> bool {
    node.downcast_ref::<HashJoinExec>().is_some_and(|join| are_nested(join.on().iter().map(|(_, probed)| probed).collect()))
}

fn joins_by_arrays(node: &dyn ExecutionPlan) -> bool {
    let Some(join) = node.downcast_ref::<HashJoinExec>() else { return false };
    join.on().iter().any(|(_, probed)| probed.data_type(&join.right().schema()).is_ok_and(|ty| ty.is_nested()))
}

/// Whether one of the keys is a subexpression of another.
fn are_nested(keys: Vec<&Arc<dyn PhysicalExpr>>) -> bool {
    fn has_key(expr: &Arc<dyn PhysicalExpr>, keys: &[&Arc<dyn PhysicalExpr>]) -> bool {
        expr.children().into_iter().any(|part| keys.contains(&part) || has_key(part, keys))
    }
    keys.len() > 1 && keys.iter().any(|key| !key.is::<Column>() && has_key(key, &keys))
}
