//! A join of which a query reads only one side becomes a semi or anti join, where all that counts is whether a row has a match.
//!
//! - `a LEFT JOIN b ON a.k = b.k WHERE b.k IS NULL` is an anti join.
//! - An inner join is a semi join where duplicates make no difference: below DISTINCT, and within IN and EXISTS.
//!
//! The rule runs last: joins are ordered more freely while they are inner ones, and by then a projection above each says what is read of it.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinConstraint, JoinType, Result};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Filter, Join, LogicalPlan, Projection};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::{PlanWalk, Walk};

use crate::Estimator;
use crate::contains::has_expression;
use crate::rejected_nulls::{position_in, rejected_in_matches};
use crate::rule::{contains, enabled};
use crate::shape::{Input, is_plain};

/// The least fan-out at which an inner join becomes a semi join. A semi join also finds all pairs, and saves only the work above it.
const DUPLICATES_MIN: f64 = 2.0;

#[derive(Debug)]
pub(crate) struct ExistenceJoins(pub(crate) Estimator);

impl OptimizerRule for ExistenceJoins {
    fn name(&self) -> &str {
        "existence_joins"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let may_apply = |node: &LogicalPlan| match node {
            LogicalPlan::Filter(filter) => join_below(filter).is_some(),
            other => (0..2).any(|input| ignores_duplicates(other, input, false)),
        };
        if !enabled(config, |options| options.join_reduction) || !contains(&plan, may_apply) {
            return Ok(Transformed::no(plan));
        }
        Reduction { estimator: &self.0, rows_min: config.options().execution.batch_size.get() as f64 }.reduced(plan, false)
    }
}

struct Reduction<'a> {
    estimator: &'a Estimator,
    /// The smallest estimated row count for which a join is rewritten.
    rows_min: f64,
}

impl Reduction<'_> {
    /// Rewrites the plan's eligible joins to semi and anti joins. `is_set` means that duplicates in the plan's output do not matter.
    fn reduced(&self, mut plan: LogicalPlan, is_set: bool) -> Result<Transformed<LogicalPlan>> {
        let mut is_reduced = false;
        if let LogicalPlan::Projection(projection) = &mut plan {
            let join = match projection.input.as_ref() {
                LogicalPlan::Filter(filter) => self.anti_join(projection, filter)?,
                LogicalPlan::Join(join) if is_set => self.semi_join(projection, join)?,
                _ => None,
            };
            if let Some(join) = join {
                projection.input = Arc::new(join);
                is_reduced = true;
            }
        }
        let is_volatile = has_expression(&plan, Expr::is_volatile_node)?;
        let are_sets: Vec<bool> = (0..plan.inputs().len()).map(|input| !is_volatile && ignores_duplicates(&plan, input, is_set)).collect();
        let mut are_sets = are_sets.into_iter();
        Transformed::new_transformed(plan, is_reduced)
            .transform_data(|plan| plan.map_own_uncorrelated(|query| self.reduced(query, false)))?
            .transform_data(|plan| plan.map_children(|input| self.reduced(input, are_sets.next().unwrap_or(false))))
    }

    /// Returns a semi join that can replace the projection's input join, if the projection reads only one side and that pays off.
    fn semi_join(&self, projection: &Projection, join: &Join) -> Result<Option<LogicalPlan>> {
        let join_type = match join.join_type {
            JoinType::Inner if reads_only(projection, join, Input::Left) => JoinType::LeftSemi,
            JoinType::Inner if reads_only(projection, join, Input::Right) => JoinType::RightSemi,
            _ => return Ok(None),
        };
        let Some(semi) = with_type(join, join_type)? else { return Ok(None) };
        let pairs = self.estimator.estimate(&projection.input).rows;
        Ok((pairs > self.rows_min && pairs >= DUPLICATES_MIN * self.estimator.estimate(&semi).rows).then_some(semi))
    }

    /// Returns an anti join that can replace the projection's input, if that is an IS NULL filter over an outer join.
    fn anti_join(&self, projection: &Projection, filter: &Filter) -> Result<Option<LogicalPlan>> {
        let Some(join) = join_below(filter) else { return Ok(None) };
        let (join_type, kept, padded) = match join.join_type {
            JoinType::Left => (JoinType::LeftAnti, Input::Left, Input::Right),
            JoinType::Right => (JoinType::RightAnti, Input::Right, Input::Left),
            _ => return Ok(None),
        };
        let is_anti = selects_unmatched(&filter.predicate, join, padded) && reads_only(projection, join, kept);
        if is_anti && self.estimator.estimate(&filter.input).rows > self.rows_min { with_type(join, join_type) } else { Ok(None) }
    }
}

/// Whether duplicate rows in a node's input make no difference. `is_set` says whether they make none in the node's own output.
fn ignores_duplicates(node: &LogicalPlan, input: usize, is_set: bool) -> bool {
    match node {
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => is_set,
        LogicalPlan::Aggregate(aggregate) => aggregate.aggr_expr.is_empty(),
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => is_set || input == 1,
            JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => is_set || input == 0,
            JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full => is_set,
        },
        _ => false,
    }
}

/// Returns the join directly below a filter, looking through a projection that only selects columns.
fn join_below(filter: &Filter) -> Option<&Join> {
    let input = match filter.input.as_ref() {
        LogicalPlan::Projection(chosen) if chosen.expr.iter().all(|item| matches!(item, Expr::Column(_))) => chosen.input.as_ref(),
        other => other,
    };
    if let LogicalPlan::Join(join) = input { Some(join) } else { None }
}

/// Whether a condition is true of exactly those rows that an outer join pads with NULLs.
fn selects_unmatched(condition: &Expr, join: &Join, padded: Input) -> bool {
    let tested = |part: &Expr| match part {
        Expr::IsNull(value) => position_in(join, padded, value.try_as_col()?),
        _ => None,
    };
    let Some(tested) = split_conjunction(condition).into_iter().map(tested).collect::<Option<Vec<usize>>>() else { return false };
    let (input, rejected) = (if padded == Input::Left { &join.left } else { &join.right }, rejected_in_matches(join, padded));
    tested.iter().any(|column| rejected.contains(column) || is_declared_not_null(input, *column))
}

/// Whether a column is declared NOT NULL in a scanned table. The schema of a subquery is not trusted, because rules may have outdated it.
fn is_declared_not_null(plan: &LogicalPlan, column: usize) -> bool {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => is_declared_not_null(&alias.input, column),
        LogicalPlan::TableScan(scan) => scan.projected_schema.fields().get(column).is_some_and(|field| !field.is_nullable()),
        _ => false,
    }
}

fn reads_only(projection: &Projection, join: &Join, side: Input) -> bool {
    projection
        .expr
        .iter()
        .all(|item| is_plain(item) && item.column_refs().into_iter().all(|column| position_in(join, side, column).is_some()))
}

/// Rebuilds a join with another join type. Returns `None` if it has no keys, or if its conditions must be evaluated as written.
fn with_type(join: &Join, join_type: JoinType) -> Result<Option<LogicalPlan>> {
    if join.on.is_empty() || !join.on.iter().flat_map(|(left, right)| [left, right]).chain(&join.filter).all(is_plain) {
        return Ok(None);
    }
    let Join { left, right, on, filter, null_equality, .. } = join.clone();
    Ok(Some(LogicalPlan::Join(Join::try_new(left, right, on, filter, join_type, JoinConstraint::On, null_equality, false)?)))
}
