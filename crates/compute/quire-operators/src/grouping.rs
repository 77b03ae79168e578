//! Aggregation: which of DataFusion's operators are replaced, and by what.
//!
//! - Without keys, or over rows sorted by the keys, a group is a run of rows ([`runs`]).
//! - Otherwise each partition groups its rows in a table that fits the processor's cache ([`partial`], [`table`]), or finds their groups in
//!   an array by dictionary codes and dense integers ([`codes`]). Full tables are divided into buckets by their hashes, and each bucket is
//!   merged separately ([`buckets`]). Grouping sets are computed from the groups of all keys ([`sets`]).
//! - Percentiles, `mode` and `median` are computed that way also without keys ([`one_group`]), because a bucket can spill.
//! - Below a sort that keeps only the groups with the highest counts, rare groups are not merged at all ([`frequent`]).
//! - Below a limit without an order, the rows of surplus groups are not grouped at all ([`limited`]).
//!
//! A plan keeps its shape, but not all of its operators run. A partial step evaluates the projections below it and reads a scan's packed
//! columns. A final step on the same node takes the partial step's groups with their hashes directly, bypassing the exchange between the
//! two.

mod aggregation;
mod buckets;
mod codes;
mod frequent;
mod functions;
mod key_columns;
mod limited;
mod one_group;
mod partial;
mod repeats;
mod runs;
mod sets;
mod table;
#[cfg(test)]
mod tests;
mod totals;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, Statistics, resources_datafusion_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::{Partitioning, PhysicalExpr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode, AggregateMode};
use datafusion::physical_plan::execution_plan::CardinalityEffect;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputOrderMode, PlanProperties, replace_children_if_necessary,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quire_functions::functions::Ranking;
use quire_walk::Walk;

use aggregation::{Aggregation, Batches, unmarked};
use frequent::MostFrequent;
use limited::Limit;
use partial::{Demand, GroupStream};

/// A callback that executes a scan partition with packed output columns. It returns `None` for any other operator.
pub type PackedRows = fn(&dyn ExecutionPlan, usize) -> Option<Result<SendableRecordBatchStream>>;

/// The session's switches for Quire's aggregation operators, and a callback into the scans.
#[derive(Clone, Copy, Debug)]
pub struct GroupingOptions {
    /// Whether an aggregation may identify groups without hashing: by runs of equal keys, or by dictionary or integer codes.
    pub direct: bool,
    /// Whether DataFusion's hash aggregations are replaced by Quire's.
    pub hashed: bool,
    /// Whether an aggregation evaluates integer and numeric expressions in 64 bits where a batch's bounds rule out overflow.
    pub narrow: bool,
    pub packed_rows: PackedRows,
}

/// Replaces DataFusion's aggregations in a plan by Quire's. The plan must be fully optimized, because the rules know only DataFusion's
/// operator.
pub fn with_groupings(plan: Arc<dyn ExecutionPlan>, options: GroupingOptions) -> Result<Arc<dyn ExecutionPlan>> {
    let replaced = plan.transform_up(|node| {
        if let Some(sort) = frequent::below_sort(&node, options)? {
            return Ok(Transformed::yes(sort));
        }
        match limited::below_limit(&node, options)? {
            Some(limit) => Ok(Transformed::yes(limit)),
            None => GroupingExec::in_place_of(node, options, None),
        }
    });
    replaced.data()
}

/// Returns the `AggregateExec` that an operator is, or that it replaces.
pub fn aggregate_of(plan: &dyn ExecutionPlan) -> Option<&AggregateExec> {
    plan.downcast_ref::<GroupingExec>().map_or(plan, |grouping| grouping.aggregate.as_ref()).downcast_ref()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Runs,
    Hash,
}

impl Kind {
    /// Chooses the algorithm for an aggregation, or returns `None` if DataFusion's operator stays.
    fn of(aggregate: &AggregateExec, options: GroupingOptions) -> Result<Option<Kind>> {
        let (keys, functions) = (aggregate.group_expr(), aggregate.aggr_expr());
        let is_raw = aggregate.mode().input_mode() == AggregateInputMode::Raw;
        if keys.is_true_no_grouping() && functions.iter().any(|function| Ranking::applies_to(function)) {
            return Ok((options.hashed && can_be_one_group(aggregate)).then_some(Kind::Hash));
        }
        if keys.is_true_no_grouping() {
            let are_plain = functions.iter().all(|function| totals::is_total(function) || one_group::is_own_state(function));
            // DataFusion filters the scan by the extremes that it has found so far, if they are all of one argument.
            let bounds_scan = functions
                .iter()
                .all(|function| matches!(function.fun().name(), "min" | "max") && function.expressions() == functions[0].expressions());
            // DataFusion evaluates no argument here for a row that FILTER leaves out.
            let has_filters = aggregate.filter_expr().iter().any(Option::is_some);
            return Ok((options.direct && is_raw && are_plain && !bounds_scan && !has_filters).then_some(Kind::Runs));
        }
        if keys.is_empty() || aggregate.limit_options().is_some() || !functions.iter().all(|function| functions::is_grouped(function)) {
            return Ok(None);
        }
        let schema = aggregate.schema();
        let all_keys =
            |test: fn(&DataType) -> bool| schema.fields()[..keys.expr().len()].iter().all(|key: &FieldRef| test(key.data_type()));
        let are_small = functions.iter().all(|function| functions::is_small(function));
        let is_single = matches!(aggregate.mode(), AggregateMode::Single | AggregateMode::SinglePartitioned);
        if is_single && *aggregate.input_order_mode() == InputOrderMode::Sorted {
            return Ok((options.direct && keys.is_single() && are_small && all_keys(key_columns::is_fixed)).then_some(Kind::Runs));
        }
        let can_merge = keys.is_single() || *aggregate.mode() == AggregateMode::Partial && are_small;
        let is_unordered = aggregate.properties().output_ordering().is_none() && *aggregate.mode() != AggregateMode::PartialReduce;
        let mut is_flat = true;
        // The state of a DISTINCT count is a list, as are gathered values. Other nested states and results stay with DataFusion.
        for function in functions.iter().filter(|function| !function.is_distinct() && !functions::gathers(function)) {
            is_flat &= !function.state_fields()?.iter().chain([&function.field()]).any(|field| field.data_type().is_nested());
        }
        Ok((options.hashed && can_merge && is_unordered && is_flat && all_keys(key_columns::is_key)).then_some(Kind::Hash))
    }
}

/// Whether an aggregation without keys can run as a hash aggregation, which merges states in any order. It also evaluates arguments for
/// the rows that FILTER leaves out, so they must not be computed.
fn can_be_one_group(aggregate: &AggregateExec) -> bool {
    let mut calls = aggregate.aggr_expr().iter().zip(aggregate.filter_expr());
    *aggregate.mode() != AggregateMode::PartialReduce
        && calls.all(|(function, filter)| {
            let is_given = function.expressions().iter().all(|argument| argument.is::<Column>() || argument.is::<Literal>());
            (function.order_bys().is_empty() || functions::gathers(function)) && (filter.is_none() || is_given)
        })
}

/// The groups that the operator above an aggregation needs, if it does not need all.
#[derive(Clone, Debug)]
enum Wanted {
    MostFrequent(MostFrequent),
    /// This many groups, whichever they are.
    Any(usize),
}

struct GroupingExec {
    kind: Kind,
    options: GroupingOptions,
    /// The DataFusion aggregation that this operator replaces.
    aggregate: Arc<dyn ExecutionPlan>,
    wanted: Option<Wanted>,
    metrics: ExecutionPlanMetricsSet,
    /// The output streams of the partitions not yet executed, created when the first is executed. Only a final aggregation that runs its
    /// partial aggregation itself has them.
    outputs: Mutex<Vec<Option<Batches>>>,
}

impl GroupingExec {
    fn in_place_of(
        aggregate: Arc<dyn ExecutionPlan>,
        options: GroupingOptions,
        wanted: Option<Wanted>,
    ) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
        let kind = aggregate.downcast_ref().map(|aggregate| Kind::of(aggregate, options)).transpose()?.flatten();
        let Some(kind) = kind else { return Ok(Transformed::no(aggregate)) };
        Ok(Transformed::yes(Arc::new(GroupingExec {
            kind,
            options,
            aggregate,
            wanted,
            metrics: ExecutionPlanMetricsSet::new(),
            outputs: Mutex::default(),
        })))
    }

    fn definition(&self) -> &AggregateExec {
        self.aggregate.downcast_ref().expect("only an aggregation is replaced")
    }

    fn aggregation(&self, context: &Arc<TaskContext>) -> Result<Arc<Aggregation>> {
        Aggregation::new(self.definition().clone(), self.options, self.metrics.clone(), context.clone()).map(Arc::new)
    }

    /// Returns the partial aggregation below this final aggregation, if only a hash exchange on all keys lies between them.
    fn first_step(&self) -> Option<&GroupingExec> {
        let (last, keys) = (self.definition(), self.definition().group_expr().input_exprs());
        let exchange = unmarked(last.input()).downcast_ref::<RepartitionExec>()?;
        let first = unmarked(exchange.input()).downcast_ref::<GroupingExec>().filter(|first| first.kind == Kind::Hash)?;
        let are_steps = (first.definition().mode(), last.mode()) == (&AggregateMode::Partial, &AggregateMode::FinalPartitioned);
        let is_by_keys = matches!(exchange.partitioning(), Partitioning::Hash(by, _) if *by == keys);
        (are_steps && is_by_keys && first.definition().output_group_expr() == keys).then_some(first)
    }

    /// Returns what this aggregation needs from `first`, the step that reads the rows, which may be its own.
    fn demand(&self, first: &AggregateExec) -> Arc<Demand> {
        let limit = if let Some(Wanted::Any(wanted)) = &self.wanted { Limit::of(first, *wanted) } else { None };
        Arc::new(Demand { prefers_small_tables: AtomicBool::new(false), limit })
    }

    /// Drops the partial groups that the sort above does not need.
    fn needed(&self, step: &Arc<Aggregation>, demand: &Arc<Demand>, inputs: Vec<GroupStream>) -> Result<Vec<GroupStream>> {
        match &self.wanted {
            Some(Wanted::MostFrequent(top)) => frequent::without_rare(step, demand, top, inputs),
            _ => Ok(inputs),
        }
    }

    fn batches(&self, partition: usize, context: &Arc<TaskContext>) -> Result<Batches> {
        if let Some(first) = self.first_step() {
            let mut outputs = self.outputs.lock();
            if outputs.is_empty() {
                let (step, demand) = (first.aggregation(context)?, self.demand(first.definition()));
                let inputs = (0..first.aggregate.output_partitioning().partition_count()).map(|input| {
                    let given = MetricBuilder::new(&first.metrics).output_rows(input);
                    let groups = partial::groups(step.clone(), demand.clone(), input)?;
                    Ok(groups.inspect_ok(move |groups| given.add(groups.batch.num_rows())).boxed())
                });
                let (last, count) = (self.aggregation(context)?, self.aggregate.output_partitioning().partition_count());
                let inputs = self.needed(&last, &demand, inputs.collect::<Result<_>>()?)?;
                outputs.extend(buckets::exchanged(&last, inputs, count).into_iter().map(Some));
            }
            // A nested loop asks for its left side again when that side does not fit in memory.
            let output = outputs.get_mut(partition).and_then(Option::take);
            return output.ok_or_else(|| resources_datafusion_err!("a join keeps groups in memory that do not fit"));
        }
        let (step, demand) = (self.aggregation(context)?, self.demand(self.definition()));
        Ok(match (self.kind, self.definition().mode()) {
            (Kind::Runs, _) => runs::grouped(step, partition)?,
            (Kind::Hash, AggregateMode::Partial) => partial::groups(step, demand, partition)?.map_ok(|groups| groups.batch).boxed(),
            (Kind::Hash, _) => {
                let input = self.needed(&step, &demand, vec![partial::groups(step.clone(), demand.clone(), partition)?])?.remove(0);
                buckets::merged(step, input)
            }
        })
    }
}

impl fmt::Debug for GroupingExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.aggregate.fmt(f)
    }
}

impl DisplayAs for GroupingExec {
    fn fmt_as(&self, style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        struct PlanDisplay<'a>(&'a dyn ExecutionPlan, DisplayFormatType);
        impl fmt::Display for PlanDisplay<'_> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt_as(self.1, f)
            }
        }
        let definition = PlanDisplay(self.aggregate.as_ref(), style).to_string();
        let by = match self.kind {
            Kind::Runs => "runs",
            Kind::Hash => "hash",
        };
        write!(f, "GroupingExec: by={by}, {}", definition.trim_start_matches("AggregateExec: "))?;
        match &self.wanted {
            Some(Wanted::MostFrequent(top)) => write!(f, ", most_frequent={}", top.wanted),
            Some(Wanted::Any(wanted)) => write!(f, ", any_groups={wanted}"),
            None => Ok(()),
        }
    }
}

impl ExecutionPlan for GroupingExec {
    fn name(&self) -> &str {
        "GroupingExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.aggregate.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.aggregate.children()
    }

    /// Rebuilds the aggregation over new inputs and chooses its algorithm again, since their order may differ.
    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        GroupingExec::in_place_of(replace_children_if_necessary(self.aggregate.clone(), children)?, self.options, self.wanted.clone())
            .data()
    }

    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        GroupingExec::in_place_of(self.aggregate.clone().reset_state()?, self.options, self.wanted.clone()).data()
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.aggregate.apply_expressions(f)
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        self.aggregate.maintains_input_order()
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        self.aggregate.benefits_from_input_partitioning()
    }

    fn cardinality_effect(&self) -> CardinalityEffect {
        self.aggregate.cardinality_effect()
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.aggregate.child_stats_requests(partition)
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.aggregate.statistics_from_inputs(inputs, args)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (given, step) = (MetricBuilder::new(&self.metrics).output_rows(partition), context.session_config().batch_size());
        let slices = self.batches(partition, &context)?.map_ok(move |batch| {
            let rows = batch.num_rows();
            given.add(rows);
            stream::iter((0..rows).step_by(step).map(move |start| Ok(batch.slice(start, step.min(rows - start)))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), slices.try_flatten())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
