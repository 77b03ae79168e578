//! Joins without an equality that holds for all their rows: `t.at BETWEEN p.begin AND p.end`, `t.id = ANY (p.ids)`, `t.id = p.a OR t.id =
//! p.b`, `t.during && p.during`.
//!
//! DataFusion's nested loop tries all pairs. Here one side is sorted, each row of the other side searches it for candidates (`search`), and
//! the condition is evaluated only for these pairs. As in the nested loop, the left side is buffered. If the right side is the sorted one,
//! it is sorted in parts of as many rows as the left side has.
//!
//! A semi, anti or mark join only asks whether each row of one side has a partner. It runs here whatever its condition is, and a row that
//! has found one takes no further part.

mod intervals;
mod maxima;
mod pairs;
mod search;
mod skips;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use arrow::compute::concat_batches;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result, internal_err};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::joins::utils::build_join_schema;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties, ReplaceChildrenOptions,
    SendableRecordBatchStream,
};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use pairs::{BuildSide, Join, JoinPartition, room_for, tested_side};
use parking_lot::Mutex;
use quire_optimizer::OptimizerOptions;
use search::Search;

use crate::guarded_operators::copied_arrays::joins_gathered;

/// Up to this many rows, a join compares all pairs, which is faster than searching.
const FEW_ROWS_MAX: usize = 32;

/// Returns a join that sorts one side and binary-searches it, to replace a nested loop join, if the condition allows a search or
/// the join only asks for a partner.
pub(crate) fn of(operator: &Arc<dyn ExecutionPlan>) -> Option<Arc<dyn ExecutionPlan>> {
    let nested = operator.downcast_ref::<NestedLoopJoinExec>()?;
    let filter = nested.filter()?;
    let (_, mut columns) = build_join_schema(&nested.left().schema(), &nested.right().schema(), nested.join_type());
    if let Some(projection) = nested.projection() {
        columns = projection.iter().map(|column| columns[*column].clone()).collect();
    }
    let sides = [nested.left(), nested.right()];
    let tested = tested_side(*nested.join_type());
    let search = match Search::of(filter, sides, tested) {
        Some(search) => search,
        // The loop over few rows would run without the small batches that long arrays need.
        None if joins_gathered(operator.as_ref()) => return None,
        None => Search::for_partner(filter, sides, tested?)?,
    };
    let join = Join { kind: *nested.join_type(), search, filter: filter.clone(), columns, schema: operator.schema() };
    Some(Arc::new(SearchingJoinExec {
        nested: operator.clone(),
        sides: [nested.left().clone(), nested.right().clone()],
        join: Arc::new(join),
        left: Mutex::default(),
        metrics: ExecutionPlanMetricsSet::new(),
    }))
}

/// The left input of a join that sorts one side and searches it, once that input has been read.
enum LeftInput {
    /// A left input over whose rows a nested loop join runs, because they are few or `quire.searching_joins` is off.
    Few {
        nested: Arc<dyn ExecutionPlan>,
        _memory: MemoryReservation,
    },
    Many(Arc<BuildSide>),
}

/// The future that reads the join's left input. All partitions await it.
type LeftInputFuture = Shared<BoxFuture<'static, Result<Arc<LeftInput>, Arc<DataFusionError>>>>;

struct SearchingJoinExec {
    nested: Arc<dyn ExecutionPlan>,
    sides: [Arc<dyn ExecutionPlan>; 2],
    join: Arc<Join>,
    left: Mutex<Option<LeftInputFuture>>,
    metrics: ExecutionPlanMetricsSet,
}

impl SearchingJoinExec {
    fn reading(&self, context: &Arc<TaskContext>) -> Result<LeftInputFuture> {
        let mut known = self.left.lock();
        if let Some(reading) = &*known {
            return Ok(reading.clone());
        }
        let [left, right] = self.sides.clone();
        let mut rows = left.execute(0, context.clone())?;
        let memory = MemoryConsumer::new("SearchingJoin").register(context.memory_pool());
        let (nested, join) = (self.nested.clone(), self.join.clone());
        let is_on = context.session_config().options().extensions.get::<OptimizerOptions>().is_none_or(|options| options.searching_joins);
        let read = async move {
            let mut batches = vec![];
            while let Some(batch) = rows.try_next().await? {
                memory.try_grow(room_for(&batch, &join))?;
                batches.push(batch);
            }
            let rows = concat_batches(&left.schema(), &batches)?;
            if is_on && (rows.num_rows() > FEW_ROWS_MAX || join.search.is_among) {
                return BuildSide::new(rows, &join, right.output_partitioning().partition_count(), memory)
                    .map(Arc::new)
                    .map(LeftInput::Many);
            }
            let sides = vec![MemorySourceConfig::try_new_exec(&[batches], left.schema(), None)?, right];
            let nested = nested.replace_children(sides, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))?;
            Ok(LeftInput::Few { nested, _memory: memory })
        };
        Ok(known.insert(read.map(|left| left.map(Arc::new).map_err(Arc::new)).boxed().shared()).clone())
    }
}

impl fmt::Debug for SearchingJoinExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.nested.fmt(f)
    }
}

impl DisplayAs for SearchingJoinExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.nested.fmt_as(format, f)
    }
}

impl ExecutionPlan for SearchingJoinExec {
    fn name(&self) -> &str {
        "SearchingJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.nested.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.sides.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        internal_err!("it is the nested loop that stands in plans")
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.nested.apply_expressions(f)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (reading, join, right) = (self.reading(&context)?, self.join.clone(), self.sides[1].clone());
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let time = metrics.elapsed_compute().clone();
        let rows = stream::once(async move {
            Ok::<_, DataFusionError>(match reading.await.map_err(DataFusionError::Shared)?.as_ref() {
                LeftInput::Few { nested, .. } => nested.execute(partition, context)?.boxed(),
                LeftInput::Many(kept) => {
                    let joining = JoinPartition::new(join, kept.clone(), right.execute(partition, context.clone())?, &context, time);
                    stream::try_unfold(joining, |mut joining| async { Ok(joining.next().await?.map(|rows| (rows, joining))) }).boxed()
                }
            })
        });
        let rows = rows.try_flatten().inspect_ok(move |rows| metrics.record_output(rows.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
