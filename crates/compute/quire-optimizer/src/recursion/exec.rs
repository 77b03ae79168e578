//! The physical operator of a recursive query.

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, PlanProperties, replace_children_if_necessary};
use futures::stream;

use super::steps::Steps;
use super::{EqualBy, WorkColumns, readers};

/// Quire's operator for WITH RECURSIVE. It wraps DataFusion's operator and replaces only its execution.
pub(super) struct RecursionExec {
    query: Arc<RecursiveQueryExec>,
    equal_by: EqualBy,
    metrics: ExecutionPlanMetricsSet,
}

impl RecursionExec {
    /// Wraps DataFusion's recursive query operator. Returns `None` for other operators, and if the columns that the recursive term reads
    /// from the work table cannot be matched to the query's.
    pub(super) fn of(node: &Arc<dyn ExecutionPlan>, equal_by: EqualBy) -> Option<RecursionExec> {
        let query = node.downcast_ref::<RecursiveQueryExec>()?;
        let mut found = vec![];
        readers(query.recursive_term(), query.name(), &mut found);
        let schema = query.properties().eq_properties.schema();
        found.into_iter().all(|work| WorkColumns::of(work, schema).is_some()).then(|| RecursionExec::new(query.clone(), equal_by))
    }

    fn new(query: RecursiveQueryExec, equal_by: EqualBy) -> RecursionExec {
        RecursionExec { query: Arc::new(query), equal_by, metrics: ExecutionPlanMetricsSet::new() }
    }
}

impl fmt::Debug for RecursionExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.query.fmt(f)
    }
}

impl DisplayAs for RecursionExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.query.fmt_as(format, f)
    }
}

impl ExecutionPlan for RecursionExec {
    fn name(&self) -> &str {
        "RecursiveQueryExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.query.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.query.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let query = replace_children_if_necessary(self.query.clone(), children)?;
        let query = query.downcast_ref::<RecursiveQueryExec>();
        let query = query.ok_or_else(|| DataFusionError::Internal("an operator with other children is another operator".into()))?;
        Ok(Arc::new(RecursionExec::new(query.clone(), self.equal_by)))
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![false, false]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false, false]
    }

    fn required_input_distribution(&self) -> Vec<Distribution> {
        vec![Distribution::SinglePartition, Distribution::SinglePartition]
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if partition != 0 {
            return Err(DataFusionError::Internal(format!("a recursion has one partition, not {partition}")));
        }
        let rows = MetricBuilder::new(&self.metrics).output_rows(partition);
        let steps = Steps::new(&self.query, self.equal_by, context)?;
        let batches = stream::try_unfold(steps, move |mut steps| {
            let rows = rows.clone();
            async move {
                let batch = steps.next().await?;
                rows.add(batch.as_ref().map_or(0, |batch| batch.num_rows()));
                Ok::<_, DataFusionError>(batch.map(|batch| (batch, steps)))
            }
        });
        Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches))))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
