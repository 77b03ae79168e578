//! Pushes a join's runtime filter to every scan with columns equal to its keys, and makes sure that it arrives in time.
//!
//! DataFusion pushes the filter only to the scan that the key comes from, and not past [barriers](crate::barrier). It also starts reading
//! all collected build sides when the query starts, so a scan in one of them ends before the filter of a join above is known. Here such a
//! build side waits until its own join is polled.

use std::fmt;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::config::ConfigOptions;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter_pushdown::{ChildFilterPushdownResult, ChildPushdownResult, FilterPushdownPhase};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary};
use futures::{TryStreamExt, stream};
use quire_walk::Walk;

use crate::OptimizerOptions;
use crate::filter_paths::{BUILD, KeyFilter, at_inputs};

type Plan = Arc<dyn ExecutionPlan>;

/// The physical rule that pushes joins' runtime filters to all scans of equal columns. It must run after joins have their filters and
/// barriers are removed.
#[derive(Debug)]
pub(super) struct EqualColumns;

impl PhysicalOptimizerRule for EqualColumns {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let is_off = config.extensions.get::<OptimizerOptions>().is_some_and(|options| !options.join_keys);
        if is_off || !plan.exists(|node| Ok(node.is::<HashJoinExec>()))? {
            return Ok(plan);
        }
        filtered(&plan, &[], config)
    }

    fn name(&self) -> &str {
        "EqualColumns"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn filtered<'a>(plan: &'a Plan, filters: &[KeyFilter<'a>], config: &ConfigOptions) -> Result<Plan> {
    // The steps of a recursion run joins without their runtime filters.
    if plan.is::<RecursiveQueryExec>() {
        return Ok(plan.clone());
    }
    let mut inputs: Vec<Plan> = vec![];
    for (number, (input, filters)) in at_inputs(plan, filters).into_iter().enumerate() {
        let mut input = filtered(input, &filters, config)?;
        let starts_at_once = number == BUILD && plan.is::<HashJoinExec>() && input.is::<CoalescePartitionsExec>();
        if starts_at_once && has_any(&input, &filters)? {
            input = Arc::new(DeferredExec { input });
        }
        inputs.push(input);
    }
    if inputs.is_empty() { filtered_leaf(plan, filters, config) } else { replace_children_if_necessary(plan.clone(), inputs) }
}

/// Offers a leaf the runtime filters that it does not have yet, and returns the updated leaf.
fn filtered_leaf(leaf: &Plan, filters: &[KeyFilter<'_>], config: &ConfigOptions) -> Result<Plan> {
    let schema = leaf.schema();
    let column = |position: &usize| Arc::new(Column::new(schema.field(*position).name(), *position)) as Arc<dyn PhysicalExpr>;
    let mut parent_filters = vec![];
    for KeyFilter { join, columns } in filters {
        if let Some(filter) = join.dynamic_expressions_produced().pop()
            && !evaluates(leaf, &filter)?
        {
            let filter = filter.with_new_children(columns.iter().map(column).collect())?;
            parent_filters.push(ChildFilterPushdownResult { filter, child_results: vec![] });
        }
    }
    if parent_filters.is_empty() || leaf.fetch().is_some() {
        return Ok(leaf.clone());
    }
    let offered = ChildPushdownResult { parent_filters, self_filters: vec![] };
    Ok(leaf.handle_child_pushdown_result(FilterPushdownPhase::Post, offered, config)?.updated_node.unwrap_or_else(|| leaf.clone()))
}

/// Whether some operator of the plan evaluates one of the filters.
fn has_any(plan: &Plan, filters: &[KeyFilter<'_>]) -> Result<bool> {
    for filter in filters.iter().flat_map(|filter| filter.join.dynamic_expressions_produced()) {
        if plan.exists(|node| evaluates(node, &filter))? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn evaluates(node: &Plan, filter: &Arc<dyn PhysicalExpr>) -> Result<bool> {
    let mut is_found = false;
    node.apply_expressions(&mut |expr| {
        is_found |= expr.expression_id() == filter.expression_id();
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(is_found)
}

/// An operator that delays the execution of its input until the first row is requested.
#[derive(Debug)]
struct DeferredExec {
    input: Plan,
}

impl DeferredExec {
    fn over(&self, input: Plan) -> Result<DeferredExec> {
        Ok(DeferredExec { input })
    }
}

impl DisplayAs for DeferredExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DeferredExec")
    }
}

impl ExecutionPlan for DeferredExec {
    crate::has_one_input!("DeferredExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    crate::gives_every_row!();

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.clone();
        let rows = stream::once(async move { input.execute(partition, context) }).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
