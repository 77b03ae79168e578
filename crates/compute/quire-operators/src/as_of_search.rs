//! An ASOF join without a key, by a search. As a window it would have one partition, and so run on one processor.
//!
//! Only the right rows are sorted, into a `timeline`, in which each partition of the left side looks its rows up. If the right rows do not
//! fit in memory, both sides are sorted and merged as for the window (`merged`). quire-optimizer `as_of_joins` shows the window's plan.

mod merged;
mod timeline;

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result, ScalarValue, internal_datafusion_err};
use datafusion::config::ConfigOptions;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_expr::{AcrossPartitions, EquivalenceProperties, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec, WindowUDFExpr};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties, SendableRecordBatchStream,
};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quire_optimizer::{CARRIED, LEFT_SIDE, OptimizerOptions, RIGHT_SIDE};
use quire_walk::Walk;

use timeline::RightRows;

type Plan = Arc<dyn ExecutionPlan>;

/// The physical rule that replaces the window of an ASOF join without a key. It must run before sorts are added, and before any rule relies
/// on the window's order.
#[derive(Debug)]
pub struct AsOfSearches;

impl PhysicalOptimizerRule for AsOfSearches {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        if config.extensions.get::<OptimizerOptions>().is_some_and(|options| !options.direct_windows) {
            return Ok(plan);
        }
        let replaced = |node: Plan| Ok(search_for(&node)?.map_or_else(|| Transformed::no(node), Transformed::yes));
        Ok(plan.transform_up(replaced)?.data)
    }

    fn name(&self) -> &str {
        "AsOfSearches"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Returns the arguments of a call of the function that carries a right row's value.
fn carrying_arguments(function: &Arc<dyn WindowExpr>) -> Option<&[Arc<dyn PhysicalExpr>]> {
    let call = function.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()?;
    (call.fun().name() == CARRIED).then(|| call.args())
}

fn search_for(window: &Plan) -> Result<Option<Plan>> {
    let bounded = window.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr);
    let Some(functions) = bounded.or_else(|| window.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr)) else {
        return Ok(None);
    };
    let Some(join) = Join::of(functions, window.schema()) else { return Ok(None) };
    let Some(union) = window.children()[0].downcast_ref::<UnionExec>() else { return Ok(None) };
    let time_type = join.time.expr.data_type(&union.schema())?;
    if !time_type.is_signed_integer() && !matches!(time_type, DataType::Date32 | DataType::Time64(_) | DataType::Timestamp(..)) {
        return Ok(None);
    }
    let branches = |side: i16| -> Vec<Plan> {
        let has_side = |branch: &&Plan| {
            let column: Arc<dyn PhysicalExpr> = Arc::new(Column::new(branch.schema().field(join.side).name(), join.side));
            branch.equivalence_properties().is_expr_constant(&column)
                == Some(AcrossPartitions::Uniform(Some(ScalarValue::Int16(Some(side)))))
        };
        union.inputs().iter().filter(has_side).cloned().collect()
    };
    let left = branches(LEFT_SIDE);
    let right = branches(RIGHT_SIDE);
    if left.is_empty() || right.is_empty() || left.len() + right.len() < union.inputs().len() {
        return Ok(None);
    }
    Ok(Some(Arc::new(AsOfSearchExec::new(Arc::new(join), UnionExec::try_new(left)?, UnionExec::try_new(right)?))))
}

/// What an ASOF join without a key computes. Both sides have the columns of the union, in the same places.
#[derive(Debug)]
struct Join {
    /// The union's columns, followed by the carried values.
    schema: SchemaRef,
    /// The order in which a left row's partner is the last right row before it.
    time: PhysicalSortExpr,
    /// The order of the two sides at equal times.
    by_side: PhysicalSortExpr,
    /// The position of the column that tells the side of a row.
    side: usize,
    values: Vec<Arc<dyn PhysicalExpr>>,
}

impl Join {
    fn of(functions: &[Arc<dyn WindowExpr>], schema: SchemaRef) -> Option<Join> {
        let [time, by_side] = functions.first()?.order_by() else { return None };
        let mut values = vec![];
        for function in functions {
            let [value, side] = carrying_arguments(function)? else { return None };
            if !function.partition_by().is_empty() || function.order_by() != functions[0].order_by() || !by_side.expr.eq(side) {
                return None;
            }
            values.push(value.clone());
        }
        let side = by_side.expr.downcast_ref::<Column>()?.index();
        Some(Join { schema, time: time.clone(), by_side: by_side.clone(), side, values })
    }

    /// Whether a right row is the partner of a left row with the same time.
    fn takes_equal_times(&self) -> bool {
        self.by_side.options.descending == (RIGHT_SIDE > LEFT_SIDE)
    }

    fn values_of(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        self.values.iter().map(|value| value.evaluate(rows)?.into_array(rows.num_rows())).collect()
    }

    fn joined(&self, rows: &RecordBatch, values: Vec<ArrayRef>) -> Result<RecordBatch> {
        Ok(RecordBatch::try_new(self.schema.clone(), [rows.columns(), &values].concat())?)
    }
}

/// The operator that returns the left rows of an ASOF join without a key, each with its partner's values.
struct AsOfSearchExec {
    join: Arc<Join>,
    left: Plan,
    right: Plan,
    properties: Arc<PlanProperties>,
    /// The reading of the right side, which the first partition starts and all await.
    right_rows: Mutex<Option<Shared<BoxFuture<'static, Result<Arc<RightRows>, Arc<DataFusionError>>>>>>,
    metrics: ExecutionPlanMetricsSet,
}

impl AsOfSearchExec {
    fn new(join: Arc<Join>, left: Plan, right: Plan) -> AsOfSearchExec {
        let partitioning = Partitioning::UnknownPartitioning(left.output_partitioning().partition_count());
        let properties =
            PlanProperties::new(EquivalenceProperties::new(join.schema.clone()), partitioning, EmissionType::Final, Boundedness::Bounded);
        AsOfSearchExec {
            join,
            left,
            right,
            properties: Arc::new(properties),
            right_rows: Mutex::default(),
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }
}

impl fmt::Debug for AsOfSearchExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.join.fmt(f)
    }
}

impl DisplayAs for AsOfSearchExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values: Vec<String> = self.join.values.iter().map(ToString::to_string).collect();
        write!(f, "{}: order=[{}, {}], values=[{}]", self.name(), self.join.time, self.join.by_side, values.join(", "))
    }
}

impl ExecutionPlan for AsOfSearchExec {
    fn name(&self) -> &str {
        "AsOfSearchExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.left, &self.right]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let [left, right] = children.try_into().map_err(|_| internal_datafusion_err!("an ASOF join has two inputs"))?;
        Ok(Arc::new(AsOfSearchExec::new(self.join.clone(), left, right)))
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let read =
            || RightRows::read(self.join.clone(), self.right.clone(), context.clone()).map(|rows| rows.map(Arc::new).map_err(Arc::new));
        let right_rows = self.right_rows.lock().get_or_insert_with(|| read().boxed().shared()).clone();
        let join = self.join.clone();
        let left = self.left.clone();
        let metrics = self.metrics.clone();
        let rows = stream::once(async move {
            let right_rows = right_rows.await.map_err(DataFusionError::Shared)?;
            let baseline = BaselineMetrics::new(&metrics, partition);
            let rows = match right_rows.as_ref() {
                RightRows::Sorted(timeline) => {
                    let timeline = timeline.clone();
                    let time = baseline.elapsed_compute().clone();
                    let joined = move |rows: Result<RecordBatch>| {
                        let _timer = time.timer();
                        let rows = rows?;
                        join.joined(&rows, timeline.partners(&join, &rows)?)
                    };
                    left.execute(partition, context)?.map(joined).boxed()
                }
                RightRows::TooMany(right) if partition == 0 => {
                    let right = std::mem::take(&mut *right.lock());
                    merged::joined(join, &left, right, &context, &metrics)?
                }
                RightRows::TooMany(_) => stream::empty().boxed(),
            };
            Ok::<_, DataFusionError>(rows.map_ok(move |rows| rows.record_output(&baseline)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
