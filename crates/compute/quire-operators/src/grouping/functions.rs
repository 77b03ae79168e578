//! The aggregate functions of a grouping.

use std::collections::HashMap;

use arrow::array::{ArrayRef, BooleanArray};
use arrow::buffer::NullBuffer;
use datafusion::common::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_plan::aggregates::{AggregateInputMode, AggregateOutputMode};

use super::aggregation::Aggregation;
use super::totals::{Totals, is_total};
use crate::expressions::{Expressions, NodeId, Values};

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
                    None => Accumulator::Other(function.create_groups_accumulator()?),
                };
                accumulated.push(AccumulatorCall { accumulator, arguments, filter });
            }
        }
        Ok(Functions { accumulated, places, mode })
    }

    /// Accumulates a batch's rows into their `groups`. `count` is the total number of groups, and each new group has a row in the batch.
    pub(super) fn update(&mut self, values: &Values<'_>, groups: &[usize], count: usize) -> Result<()> {
        for AccumulatorCall { accumulator, arguments, filter } in &mut self.accumulated {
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
                Accumulator::Other(other) if self.mode == AggregateInputMode::Raw => {
                    other.update_batch(&values.arrays(arguments)?, groups, filter.map(BooleanArray::from).as_ref(), count)?;
                }
                Accumulator::Other(other) => other.merge_batch(&values.arrays(arguments)?, groups, count)?,
            }
        }
        Ok(())
    }

    /// Takes the partial states or final values of the groups selected by `emit`.
    pub(super) fn take(&mut self, emit: EmitTo, mode: AggregateOutputMode) -> Result<Vec<ArrayRef>> {
        let columns = self.accumulated.iter_mut().map(|one| match &mut one.accumulator {
            Accumulator::Sum(totals) | Accumulator::Count(totals) => Ok(vec![totals.take(emit)?]),
            Accumulator::Other(other) if mode == AggregateOutputMode::Partial => other.state(emit),
            Accumulator::Other(other) => Ok(vec![other.evaluate(emit)?]),
        });
        let columns = columns.collect::<Result<Vec<_>>>()?;
        Ok(self.places.iter().flat_map(|place| columns[*place].iter().cloned()).collect())
    }

    pub(super) fn bytes(&self) -> usize {
        let bytes = self.accumulated.iter().map(|one| match &one.accumulator {
            Accumulator::Sum(totals) | Accumulator::Count(totals) => totals.bytes(),
            Accumulator::Other(other) => other.size(),
        });
        bytes.sum()
    }
}

/// Whether an aggregate function has one accumulator for all groups and takes rows in any order.
pub(super) fn is_grouped(function: &AggregateFunctionExpr) -> bool {
    (!function.is_distinct() || function.fun().name() == "count")
        && function.order_bys().is_empty()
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
