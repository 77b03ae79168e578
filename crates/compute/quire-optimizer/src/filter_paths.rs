//! The paths on which a join's runtime filter can be pushed down a physical plan: the physical counterpart of [`shape`](crate::shape).
//!
//! Columns are tracked by position, so duplicate names do no harm. An unknown operator ends the path: a security barrier, a volatile value,
//! a shared subplan, a locking clause or a recursion.

use std::sync::Arc;

use datafusion::common::JoinType;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::{InterleaveExec, UnionExec};

use crate::is_less_known;

/// The index of a hash join's build input.
pub(crate) const BUILD: usize = 0;
pub(crate) const PROBE: usize = 1;

/// A hash join's runtime filter, as it applies to some operator below the join.
#[derive(Clone)]
pub(crate) struct KeyFilter<'a> {
    pub(crate) join: &'a HashJoinExec,
    /// The indexes of the columns that hold a join's keys, in an operator that the join's runtime filter reaches.
    pub(crate) columns: Vec<usize>,
}

impl<'a> KeyFilter<'a> {
    /// Returns the join's filter at its probe input, if the join drops unmatched probe rows and its keys are plain columns.
    fn of(join: &'a HashJoinExec) -> Option<KeyFilter<'a>> {
        if !join.join_type().on_lr_is_preserved().1 || join.null_aware {
            return None;
        }
        Some(KeyFilter { join, columns: join.on().iter().map(|(_, key)| position(key)).collect::<Option<_>>()? })
    }

    /// Pushes a join's runtime filter through `node` to one of its inputs, if that is possible.
    pub(crate) fn below(&self, node: &Arc<dyn ExecutionPlan>, number: usize, input: &Arc<dyn ExecutionPlan>) -> Option<KeyFilter<'a>> {
        if node.fetch().is_some() {
            return None;
        }
        let (above, below) = (node.schema(), input.schema());
        let origin = |column: &usize| {
            let (origin, data_type) = (origin(node, number, *column)?, above.field(*column).data_type());
            // Equal floats may have different hashes (0 and -0).
            (below.field(origin).data_type() == data_type && !data_type.is_floating() && !data_type.is_nested()).then_some(origin)
        };
        Some(KeyFilter { join: self.join, columns: self.columns.iter().map(origin).collect::<Option<_>>()? })
    }
}

/// Returns each input of an operator with the runtime filters that reach it: those of `filters` that can pass, and the operator's own.
pub(crate) fn at_inputs<'a>(
    node: &'a Arc<dyn ExecutionPlan>,
    filters: &[KeyFilter<'a>],
) -> Vec<(&'a Arc<dyn ExecutionPlan>, Vec<KeyFilter<'a>>)> {
    let mut inputs = vec![];
    for (number, input) in node.children().into_iter().enumerate() {
        let own = node.downcast_ref::<HashJoinExec>().filter(|_| number == PROBE).and_then(KeyFilter::of);
        inputs.push((input, filters.iter().filter_map(|filter| filter.below(node, number, input)).chain(own).collect()));
    }
    inputs
}

fn position(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    expr.downcast_ref::<Column>().map(Column::index)
}

/// Maps an output column of an operator to the input column on which a filter drops the same rows.
fn origin(node: &Arc<dyn ExecutionPlan>, input: usize, column: usize) -> Option<usize> {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return origin_in_join(join, input, join.projection.as_ref().map_or(column, |kept| kept[column]));
    }
    if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        return position(&projection.expr()[column].expr);
    }
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        return Some(filter.projection().as_ref().map_or(column, |kept| kept[column]));
    }
    if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        let keys = aggregate.group_expr();
        return position(&keys.expr().get(column)?.0).filter(|_| !keys.has_grouping_set() && aggregate.limit_options().is_none());
    }
    let passes_rows = node.is::<CoalescePartitionsExec>()
        || node.is::<RepartitionExec>()
        || node.is::<SortExec>()
        || node.is::<UnionExec>()
        || node.is::<InterleaveExec>()
        || is_less_known(node.as_ref());
    passes_rows.then_some(column)
}

/// Maps an output column of a hash join to the equivalent column of one input. `column` is a position before the join's projection.
fn origin_in_join(join: &HashJoinExec, input: usize, column: usize) -> Option<usize> {
    let (left, right) = (join.left().schema().fields().len(), join.right().schema().fields().len());
    let (side, column) = match join.join_type() {
        JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark if column < left => (BUILD, column),
        JoinType::Inner | JoinType::Right if column >= left => (PROBE, column - left),
        JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark if column < right => (PROBE, column),
        _ => return None,
    };
    if side == input {
        return Some(column);
    }
    if !matches!(join.join_type(), JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi) {
        return None;
    }
    // Each row of these joins has a match, whose key is equal.
    let mut keys = join.on().iter().filter_map(|(left, right)| Some([position(left)?, position(right)?]));
    keys.find(|pair| pair[side] == column).map(|pair| pair[input])
}
