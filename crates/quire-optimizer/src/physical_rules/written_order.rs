//! DataFusion's last check of a plan, for rows that are sorted by a comparison: `ORDER BY length(name) > 3`.
//!
//! To learn whether rows have an order it works out the range of each part of a key. That of a function has no type, cannot be compared, and
//! the rows count as unsorted even behind a sort by this very key. Here an order holds if it is written as it is asked for.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::LexRequirement;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::sanity_checker::check_plan_sanity;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};

/// The rule, in the place of `SanityCheckPlan`.
#[derive(Debug)]
pub(super) struct WrittenOrder;

impl PhysicalOptimizerRule for WrittenOrder {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.apply(|node| match check_plan_sanity(node, &config.optimizer) {
            Err(error) if !error.message().contains("does not satisfy order requirements") || !has_its_orders(node)? => Err(error),
            _ => Ok(TreeNodeRecursion::Continue),
        })?;
        Ok(plan)
    }

    fn name(&self) -> &str {
        "SanityCheckPlan"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn has_its_orders(node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    for (input, wanted) in node.children().into_iter().zip(node.required_input_ordering()) {
        let Some(wanted) = wanted.map(|wanted| wanted.into_single()) else { continue };
        if !is_written(input, &wanted) && !input.equivalence_properties().ordering_satisfy_requirement(wanted)? {
            return Ok(false);
        }
    }
    Ok(true)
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
