//! An operator that passes its input's stream through a function. It appears only in the operators that run, never in a plan that is shown.

use std::fmt;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions, SendableRecordBatchStream,
};

use crate::task_context::of_parts;

type Change = dyn Fn(usize, SendableRecordBatchStream) -> SendableRecordBatchStream + Send + Sync;

/// Wraps an input so that each partition's number and stream pass through `change`, which must keep the order of rows.
pub(super) fn changed(
    input: &Arc<dyn ExecutionPlan>,
    change: impl Fn(usize, SendableRecordBatchStream) -> SendableRecordBatchStream + Send + Sync + 'static,
) -> Arc<dyn ExecutionPlan> {
    Arc::new(ChangedExec { input: input.clone(), change: Arc::new(change) })
}

/// Returns a task context that limits an operator's batches to `rows` rows. Inputs wrapped by [`changed`] still run with `context`.
pub(super) fn in_batches_of(rows: usize, context: Arc<TaskContext>) -> Arc<TaskContext> {
    let config = context.session_config().clone().with_batch_size(rows.min(context.session_config().batch_size()));
    of_parts(context.session_id(), context.runtime_env(), config.with_extension(context))
}

/// Returns the operator over new inputs, which must have the same properties as its old inputs.
pub(super) fn with_inputs(operator: &Arc<dyn ExecutionPlan>, inputs: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
    operator.clone().replace_children(inputs, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))
}

struct ChangedExec {
    input: Arc<dyn ExecutionPlan>,
    change: Arc<Change>,
}

impl ChangedExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<ChangedExec> {
        Ok(ChangedExec { input, change: self.change.clone() })
    }
}

impl fmt::Debug for ChangedExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.input.fmt(f)
    }
}

impl DisplayAs for ChangedExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.input.fmt_as(format, f)
    }
}

impl ExecutionPlan for ChangedExec {
    quire_optimizer::has_one_input!("ChangedExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let context = context.session_config().get_extension::<TaskContext>().unwrap_or(context);
        Ok((self.change)(partition, self.input.execute(partition, context)?))
    }
}
