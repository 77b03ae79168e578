//! Replaces DataFusion's final plan check, for rows that are sorted by a comparison: `ORDER BY length(name) > 3`.
//!
//! To verify an order, DataFusion computes the value range of each part of a key. A function's range has no type and cannot be compared, so
//! the rows count as unsorted even after a sort by this very key. Here an order holds if its expressions match the requirement literally.
//!
//! DataFusion also drops a sort by a constant, and then forgets that it is constant. So inputs that are not known to have their required
//! order are sorted here, and those not known to be partitioned by an operator's keys are repartitioned.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::{Distribution, LexRequirement, Partitioning};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::sanity_checker::check_plan_sanity;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use quire_walk::Walk;

/// The physical rule that replaces `SanityCheckPlan`. It adds missing sorts and repartitioning instead of rejecting the plan.
#[derive(Debug)]
pub(super) struct WrittenOrder;

impl PhysicalOptimizerRule for WrittenOrder {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let checked = plan.transform_up(|node| match check_plan_sanity(&node, &config.optimizer) {
            Ok(()) => Ok(Transformed::no(node)),
            Err(error) if error.message().contains("does not satisfy order requirements") => with_its_orders(node),
            Err(error) if error.message().contains("does not satisfy distribution requirements") => divided(node).ok_or(error)?,
            Err(error) => Err(error),
        })?;
        Ok(checked.data)
    }

    fn name(&self) -> &str {
        "SanityCheckPlan"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Hash-partitions an operator's input by the keys that it requires. Returns `None` if it has several inputs or requires no keys.
fn divided(node: Arc<dyn ExecutionPlan>) -> Option<Result<Transformed<Arc<dyn ExecutionPlan>>>> {
    let wanted = node.input_distribution_requirements();
    let wanted: Vec<&Distribution> = wanted.per_child_distributions().collect();
    let [Distribution::KeyPartitioned(keys)] = wanted.as_slice() else { return None };
    let changed = node.map_children(|input| {
        let parts = Partitioning::Hash(keys.clone(), input.output_partitioning().partition_count());
        let divided: Arc<dyn ExecutionPlan> = Arc::new(RepartitionExec::try_new(input, parts)?.with_preserve_order());
        Ok(Transformed::yes(divided))
    });
    Some(changed.and_then(|node| node.transform_data(with_its_orders)))
}

fn with_its_orders(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let mut orders = node.required_input_ordering().into_iter();
    node.map_children(|input| {
        let Some(wanted) = orders.next().flatten().map(|wanted| wanted.into_single()) else { return Ok(Transformed::no(input)) };
        if is_written(&input, &wanted) || input.equivalence_properties().ordering_satisfy_requirement(wanted.clone())? {
            return Ok(Transformed::no(input));
        }
        let sorted: Arc<dyn ExecutionPlan> = Arc::new(SortExec::new(wanted.into(), input).with_preserve_partitioning(true));
        Ok(Transformed::yes(sorted))
    })
}

fn is_written(input: &Arc<dyn ExecutionPlan>, wanted: &LexRequirement) -> bool {
    let known = input.equivalence_properties();
    let Some(wanted) = known.normalize_sort_requirements(wanted.clone()) else { return true };
    known.oeq_class().iter().filter_map(|order| known.normalize_sort_exprs(order.clone())).any(|order| {
        let mut pairs = order.iter().zip(wanted.iter());
        order.len() >= wanted.len()
            && pairs.all(|(key, wanted)| key.expr.eq(&wanted.expr) && wanted.options.is_none_or(|options| options == key.options))
    })
}
