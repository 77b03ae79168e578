//! Returns the rows of UNION ALL query by query, as PostgreSQL does: programs rely on a row of totals being the last.
//!
//! DataFusion's `CoalescePartitionsExec` returns batches as they arrive. Here all partitions also run at once, since those of a join wait
//! for each other, and each may run a few batches ahead.

use std::fmt;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::common::spawn_buffered;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties, SendableRecordBatchStream, execute_stream,
};
use futures::{StreamExt, stream};

/// The most batches that a partition of a union buffers while earlier partitions are read.
const AHEAD_MAX: usize = 2;

/// Executes a plan and returns the rows of all its partitions, with the queries of a union in their order.
pub fn execute(plan: Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
    let Some(queries) = queries_of(&plan) else { return execute_stream(plan, context) };
    let mut partitions = 0..;
    let mut started = vec![];
    for count in queries {
        let own = partitions.by_ref().take(count).map(|partition| Ok(spawn_buffered(plan.execute(partition, context.clone())?, AHEAD_MAX)));
        started.push(stream::select_all(own.collect::<Result<Vec<_>>>()?));
    }
    Ok(Box::pin(RecordBatchStreamAdapter::new(plan.schema(), stream::iter(started).flatten())))
}

/// Returns the number of partitions of each query of a union, if the plan's partitions are those of a union.
fn queries_of(plan: &Arc<dyn ExecutionPlan>) -> Option<Vec<usize>> {
    let count = |plan: &Arc<dyn ExecutionPlan>| plan.output_partitioning().partition_count();
    if plan.is::<UnionExec>() {
        return Some(plan.children().into_iter().flat_map(|query| queries_of(query).unwrap_or_else(|| vec![count(query)])).collect());
    }
    let input = match plan.children()[..] {
        [input] => input,
        // The others are its subqueries.
        [input, ..] if plan.is::<ScalarSubqueryExec>() => input,
        _ => return None,
    };
    if count(plan) > 1 && count(plan) == count(input) && !plan.is::<RepartitionExec>() { queries_of(input) } else { None }
}

/// Returns an order-preserving replacement for an operator that coalesces the partitions of a union.
pub(super) fn of(operator: &dyn ExecutionPlan) -> Option<Arc<dyn ExecutionPlan>> {
    let input = operator.downcast_ref::<CoalescePartitionsExec>()?.input();
    queries_of(input)?;
    let rows = Arc::new(InOrderExec { input: input.clone(), properties: operator.properties().clone() });
    Some(Arc::new(GlobalLimitExec::new(rows, 0, operator.fetch())))
}

#[derive(Debug)]
struct InOrderExec {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl InOrderExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<InOrderExec> {
        Ok(InOrderExec { input, properties: self.properties.clone() })
    }
}

impl DisplayAs for InOrderExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for InOrderExec {
    quire_optimizer::has_one_input!("InOrderExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        execute(self.input.clone(), context)
    }
}
