//! Top-k aggregation: of groups that are sorted and limited, only as many are kept as the limit needs.
//!
//! DataFusion's `GroupedTopKAggregateStream` does that. Its rule `TopKAggregation` loses groups: it continues below the first grouping that
//! it finds, even past window functions, which need all rows, and it finds the sort column by name. This rule tracks the column by
//! position.

use std::sync::Arc;

use arrow::compute::SortOptions;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode, LimitOptions, topk_types_supported};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use quire_walk::Walk;

use super::is_less_known;

/// The highest limit for top-k aggregation. The operator allocates ten times its limit up front, does not account for that memory, and
/// cannot spill.
const GROUPS_MAX: usize = 10_000;

/// The physical rule that pushes the limit of a sort into the aggregation below it. It must run after sorts have their final positions.
#[derive(Debug)]
pub(super) struct LimitedGroups;

impl PhysicalOptimizerRule for LimitedGroups {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| Ok(limited(&node)?.map_or_else(|| Transformed::no(node), Transformed::yes))).data()
    }

    fn name(&self) -> &str {
        "LimitedGroups"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Pushes the limit of a single-column sort into the aggregation below it. Returns `None` if that does not apply to the node.
fn limited(node: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(sort) = node.downcast_ref::<SortExec>() else { return Ok(None) };
    let (Some(limit), [by]) = (sort.fetch().filter(|limit| *limit <= GROUPS_MAX), &sort.expr()[..]) else { return Ok(None) };
    let Some(column) = by.expr.downcast_ref::<Column>() else { return Ok(None) };
    let Some(input) = with_limit(sort.input(), column.index(), by.options, limit)? else { return Ok(None) };
    replace_children_if_necessary(node.clone(), vec![input]).map(Some)
}

/// Adds the limit to the aggregation at or below `node`, if its groups can be limited in the order of `column`.
fn with_limit(node: &Arc<dyn ExecutionPlan>, column: usize, order: SortOptions, limit: usize) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if let Some(groups) = node.downcast_ref::<AggregateExec>() {
        if !is_sorted_by(groups, column, order) {
            return Ok(None);
        }
        let limited: Arc<dyn ExecutionPlan> =
            Arc::new(groups.with_new_limit_options(Some(LimitOptions::new_with_order(limit, order.descending))));
        // The partial step has the same columns as the final step.
        return match groups.mode().input_mode() {
            AggregateInputMode::Raw => Ok(Some(limited)),
            AggregateInputMode::Partial => {
                let Some(input) = with_limit(groups.input(), column, order, limit)? else { return Ok(None) };
                replace_children_if_necessary(limited, vec![input]).map(Some)
            }
        };
    }
    let below = match node.downcast_ref::<ProjectionExec>() {
        Some(projection) => projection.expr()[column].expr.downcast_ref::<Column>().map(Column::index),
        None => gives_all(node).then_some(column),
    };
    let children = node.children();
    let (Some(below), [input]) = (below, &children[..]) else { return Ok(None) };
    let Some(input) = with_limit(input, below, order, limit)? else { return Ok(None) };
    replace_children_if_necessary(node.clone(), vec![input]).map(Some)
}

/// Whether the operator returns its input's rows and columns unchanged.
fn gives_all(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.is::<RepartitionExec>() || is_less_known(node.as_ref()) || (node.is::<CoalescePartitionsExec>() && node.fetch().is_none())
}

/// Whether top-k aggregation can order the groups by `column`. It must be their only key, or a `min` or `max` that is sorted in the
/// direction in which it changes.
fn is_sorted_by(groups: &AggregateExec, column: usize, order: SortOptions) -> bool {
    let [(key, _)] = groups.group_expr().expr() else { return false };
    let Ok(key_type) = key.data_type(&groups.input().schema()) else { return false };
    // The operator panics at a key that is NaN, which it does not find again.
    if key_type.is_floating() || groups.group_expr().has_grouping_set() || groups.filter_expr().iter().any(Option::is_some) {
        return false;
    }
    let [function] = groups.aggr_expr() else {
        return groups.aggr_expr().is_empty() && column == 0 && topk_types_supported(&key_type, &key_type);
    };
    let Some((value, descending)) = function.get_minmax_desc() else { return false };
    // A group's value is NULL until a non-null value arrives.
    let is_null_first = order.nulls_first && function.expressions().iter().any(|of| of.nullable(&groups.input_schema).unwrap_or(true));
    column == 1 && descending == order.descending && !is_null_first && topk_types_supported(&key_type, value.data_type())
}
