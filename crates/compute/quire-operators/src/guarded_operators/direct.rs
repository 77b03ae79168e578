//! Quire's sorts and windows, which run in place of DataFusion's under `quire.direct_windows`.

use std::fmt;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream};

use super::changed_input::with_inputs;
use super::long_limits;
use crate::sort::Sort;
use crate::window::{TopRowsFilter, Window};

/// Whether Quire's sorts and windows may replace DataFusion's.
#[derive(Clone)]
pub(super) enum ReplacementMode {
    Off,
    /// Quire's own sort and window operators replace DataFusion's. A sort, or the exchange below it, may have a filter that drops input
    /// rows early: see `top_rows`.
    On(Option<TopRowsFilter>),
}

/// Returns Quire's own operator to run in place of a DataFusion sort or window, if Quire has one for it. An exchange with a
/// filter for the top rows is returned over its filtered input.
pub(super) fn of(operator: &Arc<dyn ExecutionPlan>, direct: &ReplacementMode) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let ReplacementMode::On(top) = direct else { return Ok(None) };
    if let Some(limit) = long_limits::of(operator.as_ref()) {
        let sort = of(limit.children()[0], direct)?;
        return sort.map(|sort| with_inputs(&limit, vec![sort])).transpose();
    }
    if let (Some(top), Some(exchange)) = (top, operator.downcast_ref::<RepartitionExec>()) {
        let (input, properties) = (exchange.input().clone(), exchange.input().properties().clone());
        let filtered: Arc<dyn ExecutionPlan> =
            Arc::new(DirectExec { input, properties, kernel: Kernel::TopRows(top.clone()), metrics: ExecutionPlanMetricsSet::new() });
        return with_inputs(operator, vec![filtered]).map(Some);
    }
    let kernel = match (Sort::of(operator.as_ref())?, Window::of(operator.as_ref())) {
        (Some(sort), _) => Kernel::Sort(sort, top.clone()),
        (_, Some(window)) => Kernel::Window(window),
        (None, None) => return Ok(None),
    };
    let (input, properties) = (operator.children()[0].clone(), operator.properties().clone());
    Ok(Some(Arc::new(DirectExec { input, properties, kernel, metrics: ExecutionPlanMetricsSet::new() })))
}

/// Whether an operator is Quire's sort or window as [`of`] returns it: alone, or below the limit that `long_limits` has taken from a sort.
pub(super) fn is_sort_or_window(operator: &Arc<dyn ExecutionPlan>) -> bool {
    operator.downcast_ref::<LocalLimitExec>().map_or(operator, LocalLimitExec::input).is::<DirectExec>()
}

#[derive(Clone, Debug)]
enum Kernel {
    Sort(Sort, Option<TopRowsFilter>),
    TopRows(TopRowsFilter),
    Window(Window),
}

#[derive(Clone, Debug)]
struct DirectExec {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
    kernel: Kernel,
    metrics: ExecutionPlanMetricsSet,
}

impl DirectExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<DirectExec> {
        Ok(DirectExec { input, metrics: ExecutionPlanMetricsSet::new(), ..self.clone() })
    }
}

impl DisplayAs for DirectExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for DirectExec {
    quire_optimizer::has_one_input!("DirectExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (rows, metrics) = (self.input.execute(partition, context.clone())?, &self.metrics);
        Ok(match &self.kernel {
            Kernel::Sort(sort, Some(top)) => sort.run(top.run(rows, partition, &context, metrics), partition, context, metrics),
            Kernel::Sort(sort, None) => sort.run(rows, partition, context, metrics),
            Kernel::TopRows(top) => top.run(rows, partition, &context, metrics),
            Kernel::Window(window) => window.run(rows, partition, context, metrics),
        })
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
