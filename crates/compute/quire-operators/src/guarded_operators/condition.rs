//! Adds a cancellation check to the condition of a nested loop join.
//!
//! Such a join goes through all pairs of rows, and neither returns nor yields while no pair matches. Only its condition is called all the
//! time.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{NestedLoopJoinExec, NestedLoopJoinExecBuilder};
use quire_kit::cancel;

/// Returns a copy of the join whose condition checks for cancellation, or `None` if the join has no condition.
pub(super) fn attended(join: &NestedLoopJoinExec) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(filter) = join.filter() else { return Ok(None) };
    let condition = Arc::new(Condition(filter.expression().clone()));
    let filter = JoinFilter::new(condition, filter.column_indices().to_vec(), filter.schema().clone());
    let copy = NestedLoopJoinExecBuilder::new(join.left().clone(), join.right().clone(), *join.join_type());
    Ok(Some(Arc::new(copy.with_filter(Some(filter)).with_projection_ref(join.projection().clone()).build()?)))
}

/// Returns a join's condition without the wrapper that checks for cancellation.
pub fn within(condition: &Arc<dyn PhysicalExpr>) -> &Arc<dyn PhysicalExpr> {
    condition.downcast_ref::<Condition>().map_or(condition, |attended| &attended.0)
}

#[derive(Debug, Eq)]
struct Condition(Arc<dyn PhysicalExpr>);

impl PartialEq for Condition {
    fn eq(&self, other: &Self) -> bool {
        self.0.eq(&other.0)
    }
}

impl Hash for Condition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PhysicalExpr for Condition {
    fn data_type(&self, schema: &Schema) -> Result<DataType> {
        self.0.data_type(schema)
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.0.nullable(schema)
    }

    fn return_field(&self, schema: &Schema) -> Result<FieldRef> {
        self.0.return_field(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        cancel::check().map_err(|cancelled| DataFusionError::External(Box::new(cancelled)))?;
        self.0.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        self.0.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(Condition(self.0.clone().with_new_children(children)?)))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_sql(f)
    }
}
