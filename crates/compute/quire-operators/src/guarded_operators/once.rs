//! Ensures that a nested loop join reads its buffered side only once.
//!
//! When that side does not fit in memory, DataFusion 55.2 executes it again, which scans and exchanges do not support. The statement then
//! fails as out of memory.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream};

use super::changed_input::with_inputs;

/// Returns a nested loop join that fails rather than read its left side twice. Other operators are returned unchanged.
pub(super) fn asking_once(operator: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let Some(join) = operator.downcast_ref::<NestedLoopJoinExec>() else { return Ok(operator) };
    let sides: Vec<Arc<dyn ExecutionPlan>> = vec![Arc::new(OnceExec::new(join.left().clone())), join.right().clone()];
    with_inputs(&operator, sides)
}

#[derive(Debug)]
struct OnceExec {
    input: Arc<dyn ExecutionPlan>,
    was_asked: AtomicBool,
}

impl OnceExec {
    fn new(input: Arc<dyn ExecutionPlan>) -> OnceExec {
        OnceExec { input, was_asked: AtomicBool::new(false) }
    }

    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<OnceExec> {
        Ok(OnceExec::new(input))
    }
}

impl DisplayAs for OnceExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.input.fmt_as(format, f)
    }
}

impl ExecutionPlan for OnceExec {
    quire_optimizer::has_one_input!("OnceExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if self.was_asked.swap(true, Ordering::Relaxed) {
            return Err(DataFusionError::ResourcesExhausted("a join keeps rows in memory that do not fit".into()));
        }
        self.input.execute(partition, context)
    }
}
