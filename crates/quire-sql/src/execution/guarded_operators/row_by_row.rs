//! Select lists in which one function tells what another has done: `SELECT nextval('s'), currval('s') FROM t`.
//!
//! DataFusion's `ProjectionExec` computes one column of a batch after the other, in several partitions at once. These are computed for one
//! row after the other, and for one batch at a time.

use std::fmt;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use futures::TryStreamExt;
use quire_kit::cancel;
use quire_walk::Walk;
use tokio::sync::Mutex;

/// Functions that do something, and those that tell of it.
const TELLING: [(&[&str], &[&str]); 3] = [
    (&["nextval", "setval"], &["currval", "lastval"]),
    (&["set_config"], &["current_setting"]),
    (&["pg_sleep"], &["clock_timestamp", "timeofday"]),
];

/// What runs for an operator that is such a list.
pub(super) fn of(operator: &dyn ExecutionPlan) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(list) = operator.downcast_ref::<ProjectionExec>() else { return Ok(None) };
    for (doing, telling) in TELLING {
        if calls(list, telling)? && calls(list, doing)? {
            return Ok(Some(Arc::new(RowByRowExec { input: list.input().clone(), list: Arc::new(list.clone()), turn: Arc::default() })));
        }
    }
    Ok(None)
}

fn calls(list: &ProjectionExec, names: &[&str]) -> Result<bool> {
    for ProjectionExpr { expr, .. } in list.expr() {
        if expr.exists(|expr| Ok(expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| names.contains(&call.name()))))? {
            return Ok(true);
        }
    }
    Ok(false)
}

#[derive(Debug)]
struct RowByRowExec {
    input: Arc<dyn ExecutionPlan>,
    list: Arc<ProjectionExec>,
    /// The partition that has it computes.
    turn: Arc<Mutex<()>>,
}

impl RowByRowExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<RowByRowExec> {
        Ok(RowByRowExec { input, list: self.list.clone(), turn: Arc::default() })
    }
}

impl DisplayAs for RowByRowExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.list.fmt_as(format, f)
    }
}

impl ExecutionPlan for RowByRowExec {
    quire_optimizer::has_one_input!("RowByRowExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.list.properties()
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.list.apply_expressions(f)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (list, turn) = (self.list.clone(), self.turn.clone());
        let rows = self.input.execute(partition, context)?.and_then(move |batch| {
            let (list, turn) = (list.clone(), turn.clone());
            async move {
                let _turn = turn.lock().await;
                let rows = (0..batch.num_rows()).map(|row| computed(&list, &batch.slice(row, 1))).collect::<Result<Vec<_>>>()?;
                Ok(concat_batches(&list.schema(), &rows)?)
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

fn computed(list: &ProjectionExec, row: &RecordBatch) -> Result<RecordBatch> {
    cancel::check().map_err(|cancelled| DataFusionError::External(Box::new(cancelled)))?;
    let values = list.expr().iter().map(|item| item.expr.evaluate(row)?.into_array(1)).collect::<Result<Vec<ArrayRef>>>()?;
    Ok(RecordBatch::try_new(list.schema(), values)?)
}
