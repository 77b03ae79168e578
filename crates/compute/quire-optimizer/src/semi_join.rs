//! Pushes semi and anti joins below other joins, so that they drop rows before those are joined.
//!
//! DataFusion puts the join for IN, EXISTS or their negation above all joins of the FROM list. TPC-H Q18 then joins six million lines with
//! their orders and customers before it keeps 57 orders. Here those 57 are selected first.
//!
//! Like a filter, such a join looks at one row of its preserved input at a time. So it may go wherever a filter on the same columns may,
//! which [`origins`] determines. Cost decides where it goes.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinConstraint, Result};
use datafusion::logical_expr::expr_rewriter::replace_col;
use datafusion::logical_expr::{Join, JoinType, LogicalPlan};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use crate::rule::{BUILD_WORK, GROUP_WORK, contains, enabled, everywhere};
use crate::shape::{Input, input_of, is_plain, name_of, node_at, origins, resolve};
use crate::{Estimator, TableStatistics};

/// The least work that moving a semi join must save, as a fraction of its preserved input's rows. Estimates are rough, and each move undoes
/// an order that another rule may have chosen.
const SAVING_MIN: f64 = 0.1;

#[derive(Debug)]
pub(crate) struct SemiJoinPushdown {
    estimator: Estimator,
}

impl SemiJoinPushdown {
    pub(crate) fn new(tables: Arc<dyn TableStatistics>) -> SemiJoinPushdown {
        SemiJoinPushdown { estimator: Estimator::new(tables) }
    }

    /// Moves a semi or anti join down to its cheapest position. Returns `None` if it is already there.
    fn sunk(&self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        let LogicalPlan::Join(join) = plan else { return Ok(None) };
        let Some(semi) = SemiJoin::of(join) else { return Ok(None) };
        let mut search = Search::new(&self.estimator, &semi);
        let rows = search.kept_rows;
        search.below(&semi.join.left, &semi.columns, CostAbove { rows, rows_max: rows, work: 0.0, read: 0.0 })?;
        let Some((path, lower)) = search.best else { return Ok(None) };
        let mut kept = semi.join.left.clone();
        *node_at(&mut kept, &path) = Arc::new(LogicalPlan::Join(lower));
        Ok(Some(Arc::unwrap_or_clone(kept)))
    }
}

impl OptimizerRule for SemiJoinPushdown {
    fn name(&self) -> &str {
        "semi_join_pushdown"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !enabled(config, |options| options.semi_join_pushdown) || !contains(&plan, is_semi_join) {
            return Ok(Transformed::no(plan));
        }
        // Bottom-up, so that the lower of two stacked semi joins moves out of the way first.
        everywhere(plan, &|node| self.sunk(node))
    }
}

fn is_semi_join(plan: &LogicalPlan) -> bool {
    matches!(
        plan,
        LogicalPlan::Join(Join { join_type: JoinType::LeftSemi | JoinType::LeftAnti | JoinType::RightSemi | JoinType::RightAnti, .. })
    )
}

/// A semi or anti join, normalized to have its preserved input on the left, with the columns that it reads from that input.
#[derive(Debug)]
struct SemiJoin {
    join: Join,
    /// The columns of a semi join's preserved input that its keys and filter read, under the names used there.
    names: Vec<Column>,
    columns: Vec<usize>,
    /// The columns of the non-preserved input that the join's filter reads.
    others: Vec<Column>,
}

impl SemiJoin {
    /// Normalizes a semi or anti join. Returns `None` for other joins, and if its conditions cannot be moved.
    fn of(join: &Join) -> Option<SemiJoin> {
        let join = match join.join_type {
            JoinType::LeftSemi | JoinType::LeftAnti => join.clone(),
            JoinType::RightSemi => mirrored(join, JoinType::LeftSemi),
            JoinType::RightAnti => mirrored(join, JoinType::LeftAnti),
            _ => return None,
        };
        let plain = join.on.iter().all(|(key, other)| is_plain(key) && is_plain(other)) && join.filter.iter().all(is_plain);
        if !plain {
            return None;
        }
        let (kept, other) = (join.left.schema(), join.right.schema());
        let (mut named, mut others) = (vec![], vec![]);
        for (key, _) in &join.on {
            for name in key.column_refs() {
                named.push((name.clone(), resolve(name, kept)?));
            }
        }
        for name in join.filter.iter().flat_map(|filter| filter.column_refs()) {
            match (kept.maybe_index_of_column(name), other.maybe_index_of_column(name)) {
                (Some(_), None) => named.push((name.clone(), resolve(name, kept)?)),
                (None, Some(_)) => others.push(name.clone()),
                _ => return None,
            }
        }
        if named.is_empty() {
            return None;
        }
        let (names, columns) = named.into_iter().unzip();
        Some(SemiJoin { join, names, columns, others })
    }

    /// Rebuilds the semi join over `plan`, whose `columns` hold the values that the join reads.
    fn at(&self, plan: &Arc<LogicalPlan>, columns: &[usize]) -> Result<Option<Join>> {
        let schema = plan.schema();
        // A projection may have hidden a column with the other input's name.
        if self.others.iter().any(|name| schema.maybe_index_of_column(name).is_some()) {
            return Ok(None);
        }
        let Some(names) = columns.iter().map(|column| name_of(*column, schema)).collect::<Option<Vec<Column>>>() else {
            return Ok(None);
        };
        // DataFusion 55.2 (`PushDownFilter`) takes a name without a relation, as a union's are, for the other input's column of that name.
        if names.iter().any(|name| name.relation.is_none() && self.join.right.schema().has_column_with_unqualified_name(&name.name)) {
            return Ok(None);
        }
        let renamed: HashMap<&Column, &Column> = self.names.iter().zip(&names).collect();
        let mut on = Vec::with_capacity(self.join.on.len());
        for (key, other) in &self.join.on {
            on.push((replace_col(key.clone(), &renamed)?, other.clone()));
        }
        let filter = self.join.filter.clone().map(|filter| replace_col(filter, &renamed)).transpose()?;
        let (join_type, null_equality, null_aware) = (self.join.join_type, self.join.null_equality, self.join.null_aware);
        let right = self.join.right.clone();
        Join::try_new(plan.clone(), right, on, filter, join_type, JoinConstraint::On, null_equality, null_aware).map(Some)
    }
}

/// Swaps the inputs of a join and gives it the type `join_type`.
fn mirrored(join: &Join, join_type: JoinType) -> Join {
    let mut mirrored = join.clone();
    std::mem::swap(&mut mirrored.left, &mut mirrored.right);
    mirrored.on = join.on.iter().map(|(left, right)| (right.clone(), left.clone())).collect();
    mirrored.join_type = join_type;
    mirrored
}

/// The search for the cheapest position of a semi join.
///
/// A position costs the join's own work there, plus the work of the nodes above on the rows that it keeps. The order of the joins in
/// between is not final, and a later rule joins the most selective relation first. So a join above the position is counted with no more
/// rows than come out at the top. That keeps an unselective semi join above more selective joins (TPC-H Q21: 80 000 of six million lines
/// remain, and EXISTS keeps nearly all in either place).
struct Search<'a> {
    estimator: &'a Estimator,
    semi: &'a SemiJoin,
    /// The estimated row count of a semi join's preserved input, before the join is moved.
    kept_rows: f64,
    other_rows: f64,
    path: Vec<Input>,
    /// The work saved by moving a semi join to the best position in the plan found so far.
    saving: f64,
    best: Option<(Vec<Input>, Join)>,
}

/// The estimated rows and work of the nodes above a candidate position of a semi join.
#[derive(Clone, Copy)]
struct CostAbove {
    /// The estimated row count of the plan node directly above a candidate position for a semi join.
    rows: f64,
    /// The cap on the estimated rows of each join that runs after a semi join, used when costing where to place the semi join.
    rows_max: f64,
    /// The total rows that the plan nodes above a candidate position for a semi join return or group.
    work: f64,
    /// The rows that the nearest join above a candidate position for a semi join reads from the input that contains the position.
    read: f64,
}

impl<'a> Search<'a> {
    fn new(estimator: &'a Estimator, semi: &'a SemiJoin) -> Search<'a> {
        let kept_rows = estimator.estimate(&semi.join.left).rows;
        let other_rows = estimator.estimate(&semi.join.right).rows;
        Search { estimator, semi, kept_rows, other_rows, path: vec![], saving: SAVING_MIN * kept_rows, best: None }
    }

    /// Returns the semi join's own cost for `rows` preserved rows: a hash join that builds on the smaller input, or a nested loop if there
    /// is no key.
    fn join_work(&self, rows: f64) -> f64 {
        if self.semi.join.on.is_empty() {
            return rows * self.other_rows;
        }
        BUILD_WORK * rows.min(self.other_rows) + rows.max(self.other_rows)
    }

    /// Evaluates the inputs of `plan`, and all nodes below them, as positions for the semi join.
    fn below(&mut self, plan: &LogicalPlan, columns: &[usize], above: CostAbove) -> Result<()> {
        // Statistics cannot show that an anti join drops any row, nor how few groups correlated keys have. Below an aggregate, an anti join
        // would risk a lookup for each row in place of one for each group.
        if self.semi.join.join_type == JoinType::LeftAnti && matches!(plan, LogicalPlan::Aggregate(_)) {
            return Ok(());
        }
        for origin in origins(plan, columns) {
            let Some(columns) = origin.columns.into_iter().collect::<Option<Vec<usize>>>() else { continue };
            let Some(input) = input_of(plan, origin.input) else { continue };
            let rows = match plan {
                LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => above.rows,
                _ => self.estimator.estimate(input).rows,
            };
            let here = match plan {
                LogicalPlan::Join(_) => CostAbove { rows, read: rows, work: above.work + above.rows.min(above.rows_max), ..above },
                LogicalPlan::Aggregate(_) => CostAbove { rows, rows_max: rows, work: above.work + GROUP_WORK * rows, read: 0.0 },
                _ => CostAbove { rows, ..above },
            };
            self.path.push(origin.input);
            self.try_place(input, &columns, here)?;
            self.below(input, &columns, here)?;
            self.path.pop();
        }
        Ok(())
    }

    fn try_place(&mut self, plan: &Arc<LogicalPlan>, columns: &[usize], here: CostAbove) -> Result<()> {
        let Some(join) = self.semi.at(plan, columns)? else { return Ok(()) };
        let join = LogicalPlan::Join(join);
        let kept = (self.estimator.estimate(&join).rows / here.rows.max(1.0)).clamp(0.0, 1.0);
        let saving = self.join_work(self.kept_rows) - self.join_work(here.rows) + (1.0 - kept) * (here.work + here.read);
        if saving > self.saving
            && let LogicalPlan::Join(join) = join
        {
            self.saving = saving;
            self.best = Some((self.path.clone(), join));
        }
        Ok(())
    }
}
