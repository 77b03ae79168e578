//! The aggregate functions of a grouping.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::buffer::NullBuffer;
use datafusion::common::Result;
use datafusion::common::utils::memory::get_record_batch_memory_size;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_plan::aggregates::{AggregateInputMode, AggregateOutputMode};
use quire_functions::functions::Ranking;
use quire_types::{bytes_of_rows, list_items, with_few_buffers};

use super::aggregation::Aggregation;
use super::one_group::OneGroup;
use super::totals::{Totals, is_total};
use crate::expressions::{Expressions, NodeId, Values};
use crate::sort::unshared;

/// The memory that a gathered value needs for its position while its group is assembled.
const POSITION_BYTES: usize = 16;

/// The accumulators of an aggregation's functions, for all groups. Equal sums and counts share one, such as the row counts of averages over
/// non-null columns.
pub(super) struct Functions {
    accumulated: Vec<AccumulatorCall>,
    /// For each aggregate function, the index of its accumulator.
    places: Vec<usize>,
    mode: AggregateInputMode,
}

struct AccumulatorCall {
    accumulator: Accumulator,
    arguments: Vec<NodeId>,
    filter: Option<NodeId>,
    /// The bytes that a function which [`gathers`] has received. They count beside its own size, which omits the bytes of long texts and
    /// the spare capacity of strings.
    gathered_bytes: Option<usize>,
}

enum Accumulator {
    /// Sums the argument, which may be the partial state of a count.
    Sum(Totals),
    /// Counts the rows in which no argument is NULL.
    Count(Totals),
    Other(Box<dyn GroupsAccumulator>),
}

impl Functions {
    /// Creates the accumulators for raw rows or partial states, and adds their arguments to `expressions`.
    pub(super) fn of(step: &Aggregation, mode: AggregateInputMode, expressions: &mut Expressions) -> Result<Functions> {
        let (aggregate, is_raw) = (&step.definition, mode == AggregateInputMode::Raw);
        let (schema, mut states) = (aggregate.input().schema(), aggregate.group_expr().num_group_exprs()..);
        let (mut accumulated, mut places, mut shared) = (vec![], vec![], HashMap::new());
        for (function, filter) in aggregate.aggr_expr().iter().zip(aggregate.filter_expr()) {
            let counts = is_raw && is_total(function) && function.fun().name() == "count";
            let arguments: Vec<NodeId> = if is_raw {
                let mut arguments = function.expressions();
                // A computed argument must still be evaluated, because it may fail.
                arguments.retain(|of| {
                    let is_plain = of.is::<Literal>() || of.downcast_ref::<Column>().is_some_and(|column| expressions.is_input(column));
                    !(counts && is_plain && matches!(of.nullable(&schema), Ok(false)))
                });
                // Only DataFusion's operator passes the constants of a ranking, which the accumulator ignores.
                if Ranking::applies_to(function) {
                    arguments.truncate(1);
                }
                arguments.extend(function.order_bys().iter().map(|key| key.expr.clone()));
                arguments.iter().map(|argument| expressions.add(argument)).collect::<Result<_>>()?
            } else {
                states.by_ref().take(function.state_fields()?.len()).map(|column| expressions.column(column)).collect()
            };
            let filter = filter.as_ref().filter(|_| is_raw).map(|filter| expressions.add(filter)).transpose()?;
            let next = accumulated.len();
            let identity = (counts, arguments.clone(), filter, function.field().data_type().clone());
            let place = if is_total(function) { *shared.entry(identity).or_insert(next) } else { next };
            places.push(place);
            if place == next {
                let accumulator = match is_total(function).then(|| Totals::new(function)) {
                    Some(totals) if counts => Accumulator::Count(totals),
                    Some(totals) => Accumulator::Sum(totals),
                    None => Accumulator::Other(other_accumulator(step, function)?),
                };
                accumulated.push(AccumulatorCall { accumulator, arguments, filter, gathered_bytes: gathers(function).then_some(0) });
            }
        }
        Ok(Functions { accumulated, places, mode })
    }

    /// Accumulates a batch's rows into their `groups`. `count` is the total number of groups, and each new group has a row in the batch.
    pub(super) fn update(&mut self, values: &Values<'_>, groups: &[usize], count: usize) -> Result<()> {
        for AccumulatorCall { accumulator, arguments, filter, gathered_bytes } in &mut self.accumulated {
            let filter = filter.map(|filter| values.mask(filter)).transpose()?;
            let mut counted = filter.clone().map(NullBuffer::new);
            match accumulator {
                Accumulator::Sum(totals) => match values.numbers(arguments[0])? {
                    Some(numbers) => totals.add(&numbers.clone().with_nulls(counted.as_ref()), groups, count)?,
                    None => totals.add_wide(values.array(arguments[0])?, counted.as_ref(), groups, count)?,
                },
                Accumulator::Count(totals) => {
                    for argument in arguments {
                        counted = NullBuffer::union(counted.as_ref(), values.nulls(*argument)?.as_ref());
                    }
                    totals.add(&values.constant(1).with_nulls(counted.as_ref()), groups, count)?;
                }
                Accumulator::Other(other) => {
                    let mut columns = values.arrays(arguments)?;
                    if let Some(bytes) = gathered_bytes {
                        *bytes += make_own(&mut columns)?;
                    }
                    if self.mode == AggregateInputMode::Raw {
                        other.update_batch(&columns, groups, filter.map(BooleanArray::from).as_ref(), count)?;
                    } else {
                        other.merge_batch(&columns, groups, count)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Takes the partial states or final values of the groups selected by `emit`.
    pub(super) fn take(&mut self, emit: EmitTo, mode: AggregateOutputMode) -> Result<Vec<ArrayRef>> {
        let columns = self.accumulated.iter_mut().map(|one| one.take(emit, mode)).collect::<Result<Vec<_>>>()?;
        Ok(self.places.iter().flat_map(|place| columns[*place].iter().cloned()).collect())
    }

    pub(super) fn bytes(&self) -> usize {
        let bytes = self.accumulated.iter().map(|one| match &one.accumulator {
            Accumulator::Sum(totals) | Accumulator::Count(totals) => totals.bytes(),
            Accumulator::Other(other) => other.size(),
        });
        bytes.sum::<usize>() + self.gathered_bytes()
    }

    pub(super) fn gathered_bytes(&self) -> usize {
        self.accumulated.iter().filter_map(|one| one.gathered_bytes).sum()
    }
}

impl AccumulatorCall {
    fn take(&mut self, emit: EmitTo, mode: AggregateOutputMode) -> Result<Vec<ArrayRef>> {
        // Only small functions give up a part of their groups.
        self.gathered_bytes = self.gathered_bytes.and(Some(0));
        match &mut self.accumulator {
            Accumulator::Sum(totals) | Accumulator::Count(totals) => Ok(vec![totals.take(emit)?]),
            Accumulator::Other(other) if mode == AggregateOutputMode::Partial => other.state(emit),
            Accumulator::Other(other) => {
                let results = other.evaluate(emit)?;
                // Each array that an operator above takes out would list the buffers of all batches.
                Ok(vec![if results.data_type().is_nested() { with_few_buffers(&results)? } else { results }])
            }
        }
    }
}

fn other_accumulator(step: &Aggregation, function: &Arc<AggregateFunctionExpr>) -> Result<Box<dyn GroupsAccumulator>> {
    if !step.definition.group_expr().is_true_no_grouping() {
        return function.create_groups_accumulator();
    }
    Ok(Box::new(OneGroup::new(function)?))
}

/// Compacts columns that an accumulator may keep, if they would keep far more than their own texts alive. Returns the memory that they
/// need.
fn make_own(columns: &mut Vec<ArrayRef>) -> Result<usize> {
    let batch = unshared(RecordBatch::try_from_iter(columns.drain(..).map(|column| ("", column)))?)?;
    columns.extend_from_slice(batch.columns());
    let count = batch.column(0).as_list_opt::<i32>().map_or(batch.num_rows(), |lists| list_items(lists).len());
    // Views of one long text share its bytes.
    Ok(bytes_of_rows(&batch).min(get_record_batch_memory_size(&batch)) + POSITION_BYTES * count)
}

/// Whether an aggregate function keeps all values of a group. With ORDER BY, its accumulator sorts them itself.
pub(super) fn gathers(function: &AggregateFunctionExpr) -> bool {
    const NAMES: [&str; 6] =
        ["array_agg", "string_agg", "median", "quire_array_agg_once", "quire_array_agg_unordered", "quire_ranked_values"];
    NAMES.contains(&function.fun().name()) && function.groups_accumulator_supported()
}

/// Whether an aggregate function has one accumulator for all groups and takes rows in any order.
pub(super) fn is_grouped(function: &AggregateFunctionExpr) -> bool {
    (!function.is_distinct() || function.fun().name() == "count")
        && (function.order_bys().is_empty() || gathers(function))
        && function.groups_accumulator_supported()
}

/// Whether an aggregate function keeps only a number or two for each group, whatever the rows and their order.
pub(super) fn is_small(function: &AggregateFunctionExpr) -> bool {
    match function.fun().name() {
        _ if function.is_distinct() => false,
        "count" | "sum" | "avg" | "bool_and" | "bool_or" | "bit_and" | "bit_or" | "bit_xor" => true,
        "min" | "max" => function.field().data_type().is_primitive(),
        _ => false,
    }
}
