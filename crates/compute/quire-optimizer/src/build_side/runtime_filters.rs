//! Estimates how runtime filters change which input of a join is better to build.
//!
//! A hash join filters the scans of its probe side by the keys of its build side. That matters to the choice of a build side in two ways:
//!
//! - The filter of a join above may leave few rows of the larger input. Join ordering cannot use that across an outer join or an aggregate.
//! - The join's own filter spares an aggregate on the probe side the rows of unmatched groups. On the build side, it groups all rows.

use std::cell::OnceCell;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{LogicalPlan, TableScan};
use quire_walk::PlanWalk;

use crate::eager_aggregation::split::is_state;
use crate::estimated_plan::EstimatedPlan;
use crate::shape::{Input, equalities, origins};

/// The most times that a build side may be larger than the other input, before filters. It bounds the harm of a filter that drops nothing.
const SIZE_RATIO_MAX: f64 = 16.0;
/// The fewest rows of some node below a join for which filters are considered. Fewer rows take less time than that.
const ROWS_MIN: f64 = 10_000.0;
/// The factor by which the larger input must be cheaper to build than the smaller, to allow for estimation errors.
const MARGIN: f64 = 2.0;
/// The cost of each row that an aggregate groups without the join's filter, in rows of a hash table. It is low, because estimates cannot
/// tell whether the filter drops any, so it decides only if the other input is very small beside the aggregate's work.
const UNFILTERED_GROUPING: f64 = 0.01;

/// The runtime filter of a join, as it applies to some node on the join's probe side.
pub(super) struct KeyFilter {
    /// The node's columns that hold the join's keys.
    columns: Vec<usize>,
    /// The build side's distinct count for each key.
    distinct: Vec<f64>,
}

/// The model of the runtime filters of one statement.
pub(super) struct RuntimeFilters<'a> {
    statement: &'a LogicalPlan,
    /// The scans that occur more than once in the statement, as those of a WITH query do. They are collected on first use.
    repeated_scans: OnceCell<Vec<TableScan>>,
}

impl<'a> RuntimeFilters<'a> {
    pub(super) fn new(statement: &'a LogicalPlan) -> RuntimeFilters<'a> {
        RuntimeFilters { statement, repeated_scans: OnceCell::new() }
    }

    /// Whether a join's input number `larger` is clearly better to build than its other input, if the filters `above` reach the join.
    pub(super) fn favor(&self, join: &EstimatedPlan<'_>, larger: usize, above: &[KeyFilter]) -> bool {
        is_close(join) && MARGIN * self.build_cost(join, larger, above) < self.build_cost(join, 1 - larger, above)
    }

    /// Returns the filters that reach a node's input `number`: those of `above` that pass the node, and its own if it is a join that builds
    /// its other input. Returns none if they could change no choice there.
    pub(super) fn at_input(&self, node: &EstimatedPlan<'_>, number: usize, build: Option<usize>, above: &[KeyFilter]) -> Vec<KeyFilter> {
        if !has_close_join(&node.inputs[number]) {
            return vec![];
        }
        let own = build.filter(|build| *build != number).and_then(|_| filter_of(node, number));
        above.iter().filter_map(|filter| self.below(node, number, filter)).chain(own).collect()
    }

    /// Estimates the cost of building a join's input `number`, in rows of a hash table. Only the most selective filter counts.
    fn build_cost(&self, join: &EstimatedPlan<'_>, number: usize, above: &[KeyFilter]) -> f64 {
        let input = &join.inputs[number];
        let reaching = above.iter().filter_map(|filter| self.below(join, number, filter));
        let share = reaching.map(|filter| self.passing(input, &filter)).fold(1.0, f64::min);
        let grouped = filter_of(join, number).map_or(0.0, |filter| self.grouped_rows(input, &filter));
        share * (input.estimate.rows + UNFILTERED_GROUPING * grouped)
    }

    /// Estimates the fraction of a node's rows that a filter leaves. A filter drops rows only in the scans that it reaches.
    fn passing(&self, node: &EstimatedPlan<'_>, filter: &KeyFilter) -> f64 {
        let mut share = 1.0_f64;
        if matches!(node.plan, LogicalPlan::TableScan(_)) {
            for (column, keys) in filter.columns.iter().zip(&filter.distinct) {
                share = share.min(keys / node.estimate.columns[*column].distinct.max(1.0));
            }
        }
        for (number, input) in node.inputs.iter().enumerate() {
            if let Some(below) = self.below(node, number, filter) {
                share = share.min(self.passing(input, &below));
            }
        }
        share
    }

    /// Estimates the input rows of all aggregates that a filter passes on its way down from `node`.
    fn grouped_rows(&self, node: &EstimatedPlan<'_>, filter: &KeyFilter) -> f64 {
        let mut rows = 0.0;
        for (number, input) in node.inputs.iter().enumerate() {
            let Some(below) = self.below(node, number, filter) else { continue };
            if matches!(node.plan, LogicalPlan::Aggregate(_)) {
                rows += input.estimate.rows;
            }
            rows += self.grouped_rows(input, &below);
        }
        rows
    }

    /// Pushes a filter through `node` to its input `number`, if that is possible.
    fn below(&self, node: &EstimatedPlan<'_>, number: usize, filter: &KeyFilter) -> Option<KeyFilter> {
        let origin = origins(node.plan, &filter.columns).into_iter().find(|origin| usize::from(origin.input == Input::Right) == number)?;
        let columns = origin.columns.into_iter().collect::<Option<Vec<usize>>>()?;
        (!self.may_be_shared(node.plan)).then(|| KeyFilter { columns, distinct: filter.distinct.clone() })
    }

    /// Whether a subplan may be computed once for several consumers. No filter enters such a subplan, and its copies must stay equal.
    fn may_be_shared(&self, plan: &LogicalPlan) -> bool {
        match plan {
            LogicalPlan::Aggregate(partial) if partial.schema.fields().iter().any(|field| is_state(field.name())) => false,
            LogicalPlan::Aggregate(_) | LogicalPlan::Join(_) => self.has_only_repeated_scans(plan),
            _ => false,
        }
    }

    fn has_only_repeated_scans(&self, plan: &LogicalPlan) -> bool {
        match plan {
            LogicalPlan::TableScan(scan) => self.repeated_scans.get_or_init(|| repeated_scans(self.statement)).contains(scan),
            _ => plan.inputs().into_iter().all(|input| self.has_only_repeated_scans(input)),
        }
    }
}

/// Returns the filter that a join gives its input number `probe`, if it drops that input's unmatched rows and its keys are plain columns.
fn filter_of(node: &EstimatedPlan<'_>, probe: usize) -> Option<KeyFilter> {
    let LogicalPlan::Join(join) = node.plan else { return None };
    let drops_unmatched = <[bool; 2]>::from(join.join_type.on_lr_is_preserved());
    let pairs: Vec<[usize; 2]> = equalities(join).into_iter().map(<[usize; 2]>::from).collect();
    if !drops_unmatched[probe] || pairs.is_empty() || pairs.len() != join.on.len() {
        return None;
    }
    let build = 1 - probe;
    let distinct = pairs.iter().map(|pair| node.inputs[build].estimate.columns[pair[build]].distinct).collect();
    Some(KeyFilter { columns: pairs.iter().map(|pair| pair[probe]).collect(), distinct })
}

/// Whether the node is a hash join whose inputs are so close in size that either may be built.
fn is_close(node: &EstimatedPlan<'_>) -> bool {
    let (LogicalPlan::Join(join), [left, right]) = (node.plan, node.inputs.as_slice()) else { return false };
    let (left, right) = (left.estimate.rows, right.estimate.rows);
    !join.on.is_empty() && node.rows_max >= ROWS_MIN && left.max(right) <= SIZE_RATIO_MAX * left.min(right)
}

fn has_close_join(node: &EstimatedPlan<'_>) -> bool {
    node.rows_max >= ROWS_MIN && (is_close(node) || node.inputs.iter().any(has_close_join))
}

fn repeated_scans(statement: &LogicalPlan) -> Vec<TableScan> {
    let (mut seen, mut repeated): (Vec<TableScan>, Vec<TableScan>) = (vec![], vec![]);
    statement
        .apply_throughout(|node| {
            if let LogicalPlan::TableScan(scan) = node {
                let list = if seen.contains(scan) { &mut repeated } else { &mut seen };
                list.push(scan.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })
        .expect("collecting cannot fail");
    repeated
}
