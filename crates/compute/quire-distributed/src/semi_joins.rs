//! Distributed semi and anti joins that return rows of their small side, without shuffling their large side.
//!
//! The library would shuffle both sides, because whether a row has a match is known only across all nodes. Here the small side is numbered
//! and broadcast, each task joins it with its own share of the large side, and the results are combined by row number. A semi join keeps a
//! row that any task returns, and an anti join one that all tasks return.

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::array::{AsArray, BooleanArray, UInt64Array};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt64Type};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinType, Result};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{EquivalenceProperties, Partitioning};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties, replace_children_if_necessary,
};
use datafusion_distributed::{BroadcastExec, DistributedTaskContext, NetworkBoundaryExt};
use futures::StreamExt;
use quire_walk::Walk;
use serde::{Deserialize, Serialize};

use crate::{Arc, Expr, Plan, expected_rows};

const NUMBER: &str = "quire_row_number";
/// The bit position at which a task's index is stored in a row number, which makes row numbers unique across a distributed query's tasks.
const TASK_SHIFT: u32 = 48;
/// The least ratio of a semi join's large side to its small side for a broadcast to pay off, since each task builds the whole small side.
const LARGER_TIMES: usize = 4;

pub(crate) fn with_partial_joins(plan: Plan) -> Result<Plan> {
    let changed = plan.transform_up(|operator| match operator.downcast_ref::<HashJoinExec>().filter(|join| is_apt(join)) {
        Some(join) => in_two_steps(join).map(Transformed::yes),
        None => Ok(Transformed::no(operator)),
    });
    Ok(changed?.data)
}

fn is_apt(join: &HashJoinExec) -> bool {
    let rows = expected_rows(join.left()).zip(expected_rows(join.right()));
    matches!(join.join_type(), JoinType::LeftSemi | JoinType::LeftAnti)
        && *join.partition_mode() == PartitionMode::CollectLeft
        && !join.null_aware
        && join.fetch().is_none()
        && join.right().output_partitioning().partition_count() > 1
        && rows.is_none_or(|(small, large)| small.saturating_mul(LARGER_TIMES) <= large)
}

fn in_two_steps(join: &HashJoinExec) -> Result<Plan> {
    let gathered = join.left().downcast_ref::<CoalescePartitionsExec>().filter(|gathered| gathered.fetch().is_none());
    let small = gathered.map_or(join.left(), CoalescePartitionsExec::input).clone();
    let columns = small.schema().fields().len();
    let broadcast = Arc::new(CoalescePartitionsExec::new(Arc::new(BroadcastExec::new(Arc::new(NumberedExec::new(small)), 1))));
    let (large, keys, filter) = (join.right().clone(), join.on().to_vec(), join.filter().cloned());
    let partitions = Partitioning::Hash(vec![Arc::new(Column::new(NUMBER, columns))], large.output_partitioning().partition_count());
    let partial = HashJoinExec::try_new(
        broadcast,
        large,
        keys,
        filter,
        join.join_type(),
        None,
        PartitionMode::CollectLeft,
        join.null_equality(),
        false,
    )?;
    let votes = Arc::new(RepartitionExec::try_new(Arc::new(PartialJoinExec(Arc::new(partial))), partitions)?);
    let projection = join.projection.as_ref().map_or_else(|| (0..columns).collect(), |projection| projection.to_vec());
    Ok(Arc::new(AgreedExec::new(votes, Agreement { needs_all: *join.join_type() == JoinType::LeftAnti, projection })?))
}

/// Builds plan properties that declare only the input's number of partitions.
fn plain_properties(schema: SchemaRef, input: &Plan) -> Arc<PlanProperties> {
    let partitions = Partitioning::UnknownPartitioning(input.output_partitioning().partition_count());
    Arc::new(PlanProperties::new(EquivalenceProperties::new(schema), partitions, input.pipeline_behavior(), input.boundedness()))
}

/// An operator that appends a column with a row number that is unique across the tasks of one stage of a distributed query.
#[derive(Debug)]
pub(crate) struct NumberedExec {
    input: Plan,
    properties: Arc<PlanProperties>,
    next: Arc<AtomicU64>,
}

impl NumberedExec {
    pub(crate) fn new(input: Plan) -> NumberedExec {
        let fields =
            input.schema().fields().iter().cloned().chain([Arc::new(Field::new(NUMBER, DataType::UInt64, false))]).collect::<Vec<_>>();
        NumberedExec { properties: plain_properties(Arc::new(Schema::new(fields)), &input), input, next: Arc::default() }
    }

    fn over(&self, input: Plan) -> Result<NumberedExec> {
        Ok(NumberedExec::new(input))
    }
}

impl DisplayAs for NumberedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for NumberedExec {
    quire_optimizer::has_one_input!("NumberedExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    quire_optimizer::gives_every_row!(|statistics: Arc<datafusion::common::Statistics>| {
        Arc::new(statistics.as_ref().clone().add_column_statistics(datafusion::common::ColumnStatistics::new_unknown()))
    });

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let task = (DistributedTaskContext::from_ctx(&context).task_index as u64) << TASK_SHIFT;
        let (schema, next) = (self.schema(), self.next.clone());
        let rows = self.input.execute(partition, context)?.map(move |batch| {
            let (_, mut columns, rows) = batch?.into_parts();
            let first = task + next.fetch_add(rows as u64, Ordering::Relaxed);
            columns.push(Arc::new(UInt64Array::from_iter_values(first..first + rows as u64)));
            Ok(RecordBatch::try_new(schema.clone(), columns)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

/// A wrapper that hides a join from the stage planner of `datafusion-distributed`. Tasks run the wrapped join itself.
#[derive(Debug)]
pub(crate) struct PartialJoinExec(pub(crate) Plan);

impl DisplayAs for PartialJoinExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_as(format, f)
    }
}

impl ExecutionPlan for PartialJoinExec {
    fn name(&self) -> &str {
        "PartialJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.0.children()
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(PartialJoinExec(replace_children_if_necessary(self.0.clone(), inputs)?)))
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.0.apply_expressions(f)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.0.execute(partition, context)
    }
}

/// The rule for combining the tasks of a broadcast semi or anti join: whether any or all must return a row, and which columns are kept.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Agreement {
    needs_all: bool,
    projection: Vec<usize>,
}

/// An operator that combines the tasks of a broadcast semi or anti join: it returns each numbered row once, when enough tasks have returned
/// it.
#[derive(Debug)]
pub(crate) struct AgreedExec {
    input: Plan,
    pub(crate) agreement: Agreement,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl AgreedExec {
    pub(crate) fn new(input: Plan, agreement: Agreement) -> Result<AgreedExec> {
        let properties = plain_properties(Arc::new(input.schema().project(&agreement.projection)?), &input);
        Ok(AgreedExec { input, agreement, properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    fn over(&self, input: Plan) -> Result<AgreedExec> {
        AgreedExec::new(input, self.agreement.clone())
    }
}

/// Returns the number of distributed tasks that run the semi or anti join below `plan`: one, unless its rows come from another stage.
fn voters(plan: &Plan) -> usize {
    match (plan.as_network_boundary(), &plan.children()[..]) {
        (Some(boundary), _) => boundary.input_stage().task_count(),
        (None, [input]) => voters(input),
        (None, _) => 1,
    }
}

impl DisplayAs for AgreedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AgreedExec: by={}", if self.agreement.needs_all { "all" } else { "any" })
    }
}

impl ExecutionPlan for AgreedExec {
    quire_optimizer::has_one_input!("AgreedExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (needed, projection) = (if self.agreement.needs_all { voters(&self.input) } else { 1 }, self.agreement.projection.clone());
        let memory = MemoryConsumer::new(format!("AgreedExec[{partition}]")).register(context.memory_pool());
        let (mut votes, given) = (HashMap::<u64, usize>::new(), MetricBuilder::new(&self.metrics).output_rows(partition));
        let rows = self.input.execute(partition, context)?.map(move |batch| {
            let batch = batch?;
            let numbers = batch.column(batch.num_columns() - 1).as_primitive::<UInt64Type>();
            let is_agreed = BooleanArray::from_unary(numbers, |number| {
                let count = votes.entry(number).or_default();
                *count += 1;
                *count == needed
            });
            memory.try_resize(votes.capacity() * size_of::<(u64, usize)>())?;
            given.add(is_agreed.true_count());
            Ok(filter_record_batch(&batch.project(&projection)?, &is_agreed)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
