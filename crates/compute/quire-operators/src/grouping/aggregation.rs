//! An aggregation that is about to run: its input, and the accumulators for rows or for the states of groups.

use std::any::Any;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::EmitTo;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode, AggregateOutputMode};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, SpillMetrics, Time};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use futures::stream::BoxStream;
use quire_optimizer::is_less_known;
use quire_types::bytes_of_rows;

use super::GroupingOptions;
use super::functions::{Functions, gathers};
use super::table::Table;
use crate::allowance::allowance;
use crate::expressions::{Expressions, NodeId};
use crate::spill::Spill;

/// The most input projections that an aggregation absorbs and evaluates itself, since each adds a level of calls on the stack. Further
/// projections run as separate operators.
const PROJECTIONS_MAX: usize = 4;

/// A stream of batches of any size.
pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

pub(super) struct Aggregation {
    pub(super) definition: AggregateExec,
    pub(super) options: GroupingOptions,
    pub(super) context: Arc<TaskContext>,
    pub(super) metrics: ExecutionPlanMetricsSet,
    pub(super) time: Time,
    pub(super) batch_rows: usize,
    /// The schema of partial results: the keys, followed by the states of the aggregate functions.
    pub(super) states: SchemaRef,
    /// Whether a function keeps all values of a group, so that a few states may be large.
    gathers: bool,
}

/// The expressions, group keys and aggregate functions that are evaluated for each batch.
pub(super) struct Accumulators {
    pub(super) expressions: Expressions,
    pub(super) keys: Vec<NodeId>,
    pub(super) functions: Functions,
}

fn state_schema(aggregate: &AggregateExec) -> Result<SchemaRef> {
    if aggregate.mode().output_mode() == AggregateOutputMode::Partial {
        return Ok(aggregate.schema());
    }
    let mut fields = aggregate.schema().fields()[..aggregate.group_expr().num_group_exprs()].to_vec();
    for function in aggregate.aggr_expr() {
        fields.extend(function.state_fields()?);
    }
    Ok(Arc::new(Schema::new(fields)))
}

/// Skips pass-through operators and returns the first operator at or below `plan` that does real work.
pub(super) fn unmarked(mut plan: &Arc<dyn ExecutionPlan>) -> &Arc<dyn ExecutionPlan> {
    while is_less_known(plan.as_ref()) {
        plan = plan.children()[0];
    }
    plan
}

impl Aggregation {
    pub(super) fn new(
        definition: AggregateExec,
        options: GroupingOptions,
        metrics: ExecutionPlanMetricsSet,
        context: Arc<TaskContext>,
    ) -> Result<Aggregation> {
        let (time, batch_rows) = (MetricBuilder::new(&metrics).elapsed_compute(0), context.session_config().batch_size());
        let gathers = definition.aggr_expr().iter().any(|function| gathers(function));
        Ok(Aggregation { states: state_schema(&definition)?, gathers, definition, options, context, metrics, time, batch_rows })
    }

    /// Executes one partition of the input, and returns its stream with fresh accumulators.
    pub(super) fn input(&self, partition: usize) -> Result<(SendableRecordBatchStream, Accumulators)> {
        let (mut input, mut projections) = (unmarked(self.definition.input()), vec![]);
        // Downcast through `Any`, because a wrapper that runs something else may pass for its projection.
        while let Some(projection) = (input.as_ref() as &dyn Any).downcast_ref::<ProjectionExec>()
            && projections.len() < PROJECTIONS_MAX
            && !projection.expr().iter().any(|column| is_volatile(&column.expr))
        {
            projections.push(projection);
            input = unmarked(projection.input());
        }
        let mut expressions = Expressions::over(input.schema(), self.options.narrow);
        projections.into_iter().rev().try_for_each(|projection| expressions.project(projection))?;
        let keys = self.definition.group_expr().expr().iter().map(|(key, _)| expressions.add(key)).collect::<Result<_>>()?;
        let functions = Functions::of(self, self.definition.mode().input_mode(), &mut expressions)?;
        let rows =
            (self.options.packed_rows)(input.as_ref(), partition).unwrap_or_else(|| input.execute(partition, self.context.clone()))?;
        Ok((rows, Accumulators { expressions, keys, functions }))
    }

    /// Creates a merger for the partial states of groups that agree in the key columns `keys`.
    pub(super) fn merger(&self, keys: &[usize]) -> Result<Merger> {
        let mut expressions = Expressions::over(self.states.clone(), false);
        let functions = Functions::of(self, AggregateInputMode::Partial, &mut expressions)?;
        let accumulators = Accumulators { keys: keys.iter().map(|key| expressions.column(*key)).collect(), expressions, functions };
        Ok(Merger { table: accumulators.table(), accumulators })
    }

    /// Takes the final groups out of a merger, whose memory is `memory`.
    pub(super) fn finish(&self, merger: &mut Merger, memory: &MemoryReservation) -> Result<RecordBatch> {
        let groups = RecordBatch::try_new(self.definition.schema(), merger.take(AggregateOutputMode::Final)?)?;
        // The functions that read gathered values need memory too.
        if self.gathers {
            memory.resize(memory.size().min(merger.bytes() + groups.get_array_memory_size()));
        }
        Ok(groups)
    }

    /// Returns the size of states if they may have gathered values. Otherwise it returns 0, since their number bounds their size.
    pub(super) fn gathered_bytes(&self, states: &RecordBatch) -> usize {
        if self.gathers { bytes_of_rows(states) } else { 0 }
    }

    /// Runs DataFusion's operator over no rows. It returns the groups that exist even then: those without keys.
    pub(super) fn over_no_rows(&self) -> Result<SendableRecordBatchStream> {
        let empty = Arc::new(EmptyExec::new(self.definition.input().schema()));
        replace_children_if_necessary(Arc::new(self.definition.clone()), vec![empty])?.execute(0, self.context.clone())
    }

    pub(super) fn reservation(&self) -> MemoryReservation {
        allowance("GroupingExec", &self.context, self.definition.properties().partitioning.partition_count())
    }

    pub(super) fn spill(&self) -> Spill {
        Spill::new(&self.context, SpillMetrics::new(&self.metrics, 0))
    }
}

impl Accumulators {
    /// Creates an empty hash table for the group keys.
    pub(super) fn table(&self) -> Table {
        Table::new(self.keys.iter().map(|key| self.expressions.data_type(*key).clone()).collect())
    }
}

pub(super) struct Merger {
    table: Table,
    accumulators: Accumulators,
}

impl Merger {
    pub(super) fn add(&mut self, states: &RecordBatch, hashes: &[u64]) -> Result<()> {
        let values = self.accumulators.expressions.of(states);
        let groups = self.table.find_or_insert(&values.arrays(&self.accumulators.keys)?, hashes)?;
        self.accumulators.functions.update(&values, &groups, self.table.len())
    }

    pub(super) fn bytes(&self) -> usize {
        self.table.bytes() + self.accumulators.functions.bytes()
    }

    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    /// Takes all merged groups out of an aggregation, as their key columns followed by their states or final values.
    pub(super) fn take(&mut self, mode: AggregateOutputMode) -> Result<Vec<ArrayRef>> {
        Ok([self.table.take()?.0, self.accumulators.functions.take(EmitTo::All, mode)?].concat())
    }
}
