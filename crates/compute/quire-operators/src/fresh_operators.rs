//! Copies physical operators without their run-time state, so that a plan can run again.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::has_same_children_properties;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions};

/// Returns a copy of an operator over the given inputs. The copy shares no run-time state with the original.
pub fn over(node: &Arc<dyn ExecutionPlan>, inputs: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return join.builder().with_new_children(inputs)?.reset_state().build_exec();
    }
    let properties = match has_same_children_properties(node.as_ref(), &inputs)? {
        true => ChildrenPropertiesMode::Keep,
        false => ChildrenPropertiesMode::Recompute,
    };
    let copy = node.clone().replace_children(inputs, ReplaceChildrenOptions::new(properties))?;
    // An aggregate's dynamic filter on its minimum and maximum would be shared with the copy.
    if let Some(aggregate) = copy.downcast_ref::<AggregateExec>().filter(|aggregate| !aggregate.dynamic_expressions_produced().is_empty()) {
        let copy = AggregateExec::try_new(
            *aggregate.mode(),
            aggregate.group_expr().clone(),
            aggregate.aggr_expr().to_vec(),
            aggregate.filter_expr().to_vec(),
            aggregate.input().clone(),
            aggregate.input_schema(),
        )?;
        return Ok(Arc::new(copy.with_limit_options(aggregate.limit_options())));
    }
    // So would a sort's dynamic filter and its metrics.
    if let Some(sort) = copy.downcast_ref::<SortExec>() {
        let copy = SortExec::new(sort.expr().clone(), sort.input().clone());
        return Ok(Arc::new(copy.with_preserve_partitioning(sort.preserve_partitioning()).with_fetch(sort.fetch())));
    }
    Ok(copy)
}
