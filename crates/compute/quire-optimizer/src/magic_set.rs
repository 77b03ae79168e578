//! Magic sets: a grouped subquery is computed only for the groups that the outer query needs.
//!
//! A correlated subquery becomes a join with an aggregate over its whole table. In TPC-H Q17 that is the average for all 200 000 parts, of
//! which the other side of the join needs 204. The "magic set" is the set of keys on that side. A semi join with it below the aggregate
//! drops the rows of the other groups.
//!
//! ```text
//! Join: p_partkey = l_partkey                Join: p_partkey = l_partkey
//!   …                                          …
//!   Aggregate: l_partkey, avg(…)     →         Aggregate: l_partkey, avg(…)
//!     lineitem                                   LeftSemi Join: l_partkey = k0
//!                                                  lineitem
//!                                                  SubqueryAlias: __quire_magic_1
//!                                                    Projection: p_partkey AS k0
//!                                                      part, filtered
//! ```
//!
//! The set may contain extra keys, because the join above remains. So it is taken from the smallest part of the other side that is
//! selective enough: `part`, not `lineitem ⋈ part`. That part is computed twice.
//!
//! Why no answer changes: the keys are group keys, so the semi join keeps all or none of a group's rows, and a remaining group is
//! unchanged. A dropped group has a key that no row of the other side has, or a NULL key, so it had no match in the join above.
//! [`restrictable`] lists the join inputs whose unmatched rows have no effect.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, JoinConstraint, NullEquality, Result};
use datafusion::logical_expr::{Aggregate, Distinct, Expr, Join, JoinType, LogicalPlan, Projection, SubqueryAlias};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::PlanWalk;

use crate::rule::{GROUP_WORK, SCAN_WORK, contains, enabled, everywhere};
use crate::shape::{Input, Origin, equalities, input_of, is_plain, name_of, node_at, origins};
use crate::{Estimate, Estimator, TableStatistics};

/// The prefix of the alias of a magic set, the subplan that limits an aggregate to the groups that a join needs. A later pass recognizes by
/// it that an aggregate already has a set, although the plans below have changed.
const MAGIC: &str = "__quire_magic";

/// The fraction of an aggregate's groups kept above which a magic set (a semi join with a copy of the needed keys) does not pay off. A scan
/// with a runtime filter then reads most pages, and the estimate is easily off by a factor of three.
const KEPT_MAX: f64 = 0.3;

/// The fewest input rows for which an aggregate gets a magic set (a semi join with a copy of the needed keys). A smaller aggregate takes
/// under a millisecond, about as long as planning and starting the copy.
const ROWS_MIN: f64 = 10_000.0;

#[derive(Debug)]
pub(crate) struct MagicSet {
    estimator: Estimator,
    tables: Arc<dyn TableStatistics>,
}

impl OptimizerRule for MagicSet {
    fn name(&self) -> &str {
        "magic_sets"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let shaped = || {
            contains(&plan, |node| matches!(node, LogicalPlan::Join(_)))
                && contains(&plan, |node| matches!(node, LogicalPlan::Aggregate(_)))
        };
        if !enabled(config, |options| options.magic_sets) || !shaped() {
            return Ok(Transformed::no(plan));
        }
        everywhere(plan, &|node| self.restricted(node, config))
    }
}

impl MagicSet {
    pub(crate) fn new(tables: Arc<dyn TableStatistics>) -> MagicSet {
        MagicSet { estimator: Estimator::new(tables.clone()), tables }
    }

    /// Restricts an aggregate in one of a join's inputs to the groups that the join needs, by a semi join below it (a magic set), if that
    /// pays off.
    fn restricted(&self, plan: &LogicalPlan, config: &dyn OptimizerConfig) -> Result<Option<LogicalPlan>> {
        let LogicalPlan::Join(join) = plan else { return Ok(None) };
        for side in restrictable(join) {
            let (grouped, other) = if *side == Input::Left { (&join.left, &join.right) } else { (&join.right, &join.left) };
            let mut pairs = equalities(join);
            if *side == Input::Right {
                pairs = pairs.into_iter().map(|(left, right)| (right, left)).collect();
            }
            let Some(found) = grouped_below(grouped, pairs) else { continue };
            if contains(&found.aggregate.input, is_magic) {
                continue;
            }
            let Some(set) = self.best_set(&found, other) else { continue };
            let Some(semi) = restrict(found.aggregate, &set, config)? else { continue };
            let mut join = join.clone();
            let grouped = if *side == Input::Left { &mut join.left } else { &mut join.right };
            *node_at(grouped, &found.path) = Arc::new(LogicalPlan::Join(semi));
            return Ok(Some(LogicalPlan::Join(join)));
        }
        Ok(None)
    }

    /// Chooses the magic set: the cheapest subplan of the join's other side that leaves few enough groups.
    fn best_set<'a>(&self, found: &JoinedAggregate<'_>, other: &'a Arc<LogicalPlan>) -> Option<Set<'a>> {
        let input = self.estimator.estimate(&found.aggregate.input);
        if input.rows < ROWS_MIN {
            return None;
        }
        let mut sets = vec![];
        candidates(other, found.keys.clone(), &mut sets);
        let mut best = None;
        let mut best_work = GROUP_WORK * input.rows;
        // A candidate comes after those within it, so it takes over their estimates.
        let mut known = vec![];
        for set in sets {
            let given = self.weighed(set.plan, &mut known);
            let (asked, set_work) = (combinations(&given.estimate, set.keys.iter().map(|key| key.outer)), given.work);
            known.push(given);
            let groups = combinations(&input, set.keys.iter().map(|key| key.inner));
            let kept = (asked / groups).min(1.0);
            if kept >= KEPT_MAX {
                continue;
            }
            // Each row of the aggregate's input is looked up in the set, and grouped if it is kept.
            let work = set_work + input.rows * (1.0 + kept * GROUP_WORK);
            if work < best_work && self.may_be_copied(set.plan) {
                best_work = work;
                best = Some(set);
            }
        }
        best
    }

    /// Estimates a plan's output, and its work from the rows that its tables contain and that its nodes return. The results for subplans
    /// are taken out of `known` if they are there.
    fn weighed<'a>(&self, plan: &'a LogicalPlan, known: &mut Vec<WeighedPlan<'a>>) -> WeighedPlan<'a> {
        if let Some(at) = known.iter().position(|other| std::ptr::eq(other.plan, plan)) {
            return known.swap_remove(at);
        }
        let inputs: Vec<WeighedPlan<'a>> = plan.inputs().into_iter().map(|input| self.weighed(input, known)).collect();
        let below: f64 = inputs.iter().map(|input| input.work).sum();
        let estimate = self.estimator.of_inputs(plan, inputs.into_iter().map(|input| input.estimate).collect());
        let own = match plan {
            LogicalPlan::TableScan(scan) => {
                let rows = self.tables.of(scan.source.as_ref()).and_then(|table| table.num_rows.get_value().copied());
                SCAN_WORK * rows.map_or(estimate.rows, |rows| rows as f64)
            }
            LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => 0.0,
            _ => estimate.rows,
        };
        WeighedPlan { plan, estimate, work: own + below }
    }

    /// Whether `plan` returns the same rows on each execution, so that a copy contains all keys of the original.
    fn may_be_copied(&self, plan: &LogicalPlan) -> bool {
        !contains(plan, |node| {
            let repeats = match node {
                // A table without statistics may be computed on each read, like a system view. A LIMIT takes arbitrary rows.
                LogicalPlan::TableScan(scan) => scan.fetch.is_none() && self.tables.of(scan.source.as_ref()).is_some(),
                // A sum of floating-point numbers depends on their order.
                LogicalPlan::Aggregate(aggregate) => aggregate.aggr_expr.is_empty(),
                LogicalPlan::Projection(_)
                | LogicalPlan::Filter(_)
                | LogicalPlan::SubqueryAlias(_)
                | LogicalPlan::Join(_)
                | LogicalPlan::Union(_)
                | LogicalPlan::Values(_)
                | LogicalPlan::EmptyRelation(_)
                | LogicalPlan::Distinct(Distinct::All(_)) => true,
                _ => false,
            };
            !repeats || !expressions_are_plain(node)
        })
    }
}

fn expressions_are_plain(plan: &LogicalPlan) -> bool {
    let mut plain = true;
    plan.apply_own_expressions(|expr| {
        plain &= is_plain(expr);
        Ok(TreeNodeRecursion::Continue)
    })
    .expect("the test cannot fail");
    plain
}

/// Returns the inputs of a join whose unmatched rows have no effect on the result.
fn restrictable(join: &Join) -> &'static [Input] {
    match join.join_type {
        // An unmatched row is in no pair.
        JoinType::Inner => &[Input::Left, Input::Right],
        // The kept side's rows come out with or without a match; the other side's only in pairs.
        JoinType::Left => &[Input::Right],
        JoinType::Right => &[Input::Left],
        // The other side only says which of the kept rows have a match. (The kept side needs no copy: the join itself may sink.)
        JoinType::LeftSemi => &[Input::Right],
        JoinType::RightSemi => &[Input::Left],
        // As for semi joins, except for NOT IN, which is never true if the other side has a NULL, so that each of its rows counts.
        JoinType::LeftAnti if !join.null_aware => &[Input::Right],
        JoinType::RightAnti if !join.null_aware => &[Input::Left],
        // A full join returns every row. A mark join is left alone until a later pass has converted it.
        JoinType::LeftAnti | JoinType::RightAnti | JoinType::Full | JoinType::LeftMark | JoinType::RightMark => &[],
    }
}

fn is_magic(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::SubqueryAlias(alias) if alias.alias.table().starts_with(MAGIC))
}

/// A group key's column in the aggregate's input (`inner`), and the column of the join's other side that it must equal (`outer`).
#[derive(Clone, Copy, Debug)]
struct Key {
    inner: usize,
    outer: usize,
}

/// An aggregate found in a join's input, below only row-by-row operators, with the group keys that the join matches on.
#[derive(Debug)]
struct JoinedAggregate<'a> {
    aggregate: &'a Aggregate,
    /// The path from the join's input down to the aggregate's input.
    path: Vec<Input>,
    keys: Vec<Key>,
}

/// Finds an aggregate in `plan` that groups by some of the first columns of `pairs`. The second columns belong to the join's other input.
fn grouped_below(plan: &LogicalPlan, pairs: Vec<(usize, usize)>) -> Option<JoinedAggregate<'_>> {
    let mut here = plan;
    let mut keys: Vec<Key> = pairs.into_iter().map(|(inner, outer)| Key { inner, outer }).collect();
    let mut path = vec![];
    loop {
        if matches!(here, LogicalPlan::Join(_)) {
            return None;
        }
        let columns: Vec<usize> = keys.iter().map(|key| key.inner).collect();
        let origin = origins(here, &columns).pop()?;
        keys = keys.iter().zip(origin.columns).filter_map(|(key, inner)| Some(Key { inner: inner?, outer: key.outer })).collect();
        if keys.is_empty() {
            return None;
        }
        path.push(origin.input);
        if let LogicalPlan::Aggregate(aggregate) = here {
            return Some(JoinedAggregate { aggregate, path, keys });
        }
        here = input_of(here, origin.input)?;
    }
}

/// A candidate magic set: a subplan whose key columns contain at least all values that the join needs.
#[derive(Debug)]
struct Set<'a> {
    plan: &'a Arc<LogicalPlan>,
    keys: Vec<Key>,
}

/// A subplan with the estimates of its output and of the work to compute it.
struct WeighedPlan<'a> {
    plan: &'a LogicalPlan,
    estimate: Estimate,
    work: f64,
}

/// Collects each subplan of `plan` that has some of the keys' outer columns, as a candidate magic set.
///
/// Further down, a column can only have more values. Fewer keys are less selective, but equally correct.
fn candidates<'a>(plan: &'a Arc<LogicalPlan>, keys: Vec<Key>, found: &mut Vec<Set<'a>>) {
    let columns: Vec<usize> = keys.iter().map(|key| key.outer).collect();
    let mut next = origins(plan, &columns);
    if let LogicalPlan::Join(join) = plan.as_ref() {
        next.extend(matches_of(join, &columns));
    }
    for origin in next {
        let below: Vec<Key> =
            keys.iter().zip(origin.columns).filter_map(|(key, outer)| Some(Key { inner: key.inner, outer: outer? })).collect();
        if let Some(input) = input_of(plan, origin.input)
            && !below.is_empty()
        {
            candidates(input, below, found);
        }
    }
    found.push(Set { plan, keys });
}

/// Maps a semi join's output columns to the equal columns of its other input, which contain all values that the join keeps.
fn matches_of(join: &Join, columns: &[usize]) -> Option<Origin> {
    let equal = equalities(join);
    let (input, equal) = match join.join_type {
        JoinType::LeftSemi => (Input::Right, equal),
        JoinType::RightSemi => (Input::Left, equal.into_iter().map(|(left, right)| (right, left)).collect()),
        _ => return None,
    };
    let columns = columns.iter().map(|column| equal.iter().find(|pair| pair.0 == *column).map(|pair| pair.1)).collect();
    Some(Origin { input, columns })
}

/// Estimates the number of distinct value combinations of the columns, at least 1.
fn combinations(estimate: &Estimate, columns: impl Iterator<Item = usize>) -> f64 {
    columns.map(|column| estimate.columns[column].distinct).product::<f64>().min(estimate.rows).max(1.0)
}

/// Builds the semi join with the magic set that replaces the aggregate's input.
fn restrict(aggregate: &Aggregate, set: &Set<'_>, config: &dyn OptimizerConfig) -> Result<Option<Join>> {
    let (inner, outer) = (aggregate.input.schema(), set.plan.schema());
    // A name of its own: the set may be a copy of what the aggregate reads.
    let alias = config.alias_generator().next(MAGIC);
    let (mut on, mut columns) = (vec![], vec![]);
    for (number, key) in set.keys.iter().enumerate() {
        let (Some(inner_name), Some(outer_name)) = (name_of(key.inner, inner), name_of(key.outer, outer)) else { return Ok(None) };
        assert_eq!(inner.field(key.inner).data_type(), outer.field(key.outer).data_type(), "equal columns have one type");
        let name = format!("k{number}");
        on.push((Expr::Column(inner_name), Expr::Column(Column::new(Some(alias.as_str()), name.as_str()))));
        columns.push(Expr::Column(outer_name).alias(name));
    }
    let keys = LogicalPlan::Projection(Projection::try_new(columns, set.plan.clone())?);
    let keys = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(keys), alias)?);
    let input = aggregate.input.clone();
    Join::try_new(input, Arc::new(keys), on, None, JoinType::LeftSemi, JoinConstraint::On, NullEquality::NullEqualsNothing, false).map(Some)
}
