//! Conditions on the left rows of an ASOF join go below the join.
//!
//! An ASOF join is a window over the union of its sides, in which each left row takes the values of the last right row before it:
//!
//! ```text
//! Filter: side = 0
//!   Window: quire_carried(bid, side) OVER (PARTITION BY symbol ORDER BY at, side DESC)
//!     Union
//!       Projection: symbol, at, 0 AS side, price, NULL AS bid
//!       Projection: symbol, at, 1 AS side, NULL AS price, bid
//! ```
//!
//! DataFusion moves only conditions on the partition's keys below a window. But no row reads a left row, so any of these may be dropped early.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Window, lit};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::Walk;

use crate::rule::{contains, everywhere};
use crate::volatile_expressions::varies;

/// The name of the window function `quire_carried(value, side)`. It returns the value of the partition's last right row so far.
pub const CARRIED: &str = "quire_carried";
/// The values that tell the side of a row. They are no booleans, which Arrow's `interleave` copies several times as slowly.
pub const LEFT_SIDE: i16 = 0;
pub const RIGHT_SIDE: i16 = 1;

#[derive(Debug)]
pub(crate) struct LeftRowsOfAsOfJoins;

impl OptimizerRule for LeftRowsOfAsOfJoins {
    fn name(&self) -> &str {
        "left_rows_of_as_of_joins"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !contains(&plan, |node| matches!(node, LogicalPlan::Window(window) if mark_of(window).is_some())) {
            return Ok(Transformed::no(plan));
        }
        everywhere(plan, &|node| Ok(with_filtered_left_rows(node)))
    }
}

/// Returns the column that tells the side of a row, if the window is that of an ASOF join.
fn mark_of(window: &Window) -> Option<&Column> {
    let mut marks = window.window_expr.iter().map(|mut call| {
        while let Expr::Alias(alias) = call {
            call = alias.expr.as_ref();
        }
        match call {
            Expr::WindowFunction(call) if call.fun.name() == CARRIED => call.params.args.last()?.try_as_col(),
            _ => None,
        }
    });
    let first = marks.next()??;
    marks.all(|mark| mark == Some(first)).then_some(first)
}

fn with_filtered_left_rows(node: &LogicalPlan) -> Option<LogicalPlan> {
    let LogicalPlan::Filter(filter) = node else { return None };
    let LogicalPlan::Window(window) = filter.input.as_ref() else { return None };
    let LogicalPlan::Union(union) = window.input.as_ref() else { return None };
    let mark = mark_of(window)?;
    let conditions = split_conjunction(&filter.predicate);
    if !conditions.contains(&&Expr::Column(mark.clone()).eq(lit(LEFT_SIDE))) {
        return None;
    }
    let is_movable = |condition: &Expr| {
        let columns = condition.column_refs();
        !columns.is_empty()
            && columns.iter().all(|column| *column != mark && union.schema.has_column(column))
            && !varies(condition)
            && !has_subquery(condition)
    };
    let (below, above): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().cloned().partition(is_movable);
    let below = conjunction(below)?;
    let place = union.schema.index_of_column(mark).ok()?;
    let mut union = union.clone();
    let names = union.schema.columns();
    for branch in &mut union.inputs {
        let LogicalPlan::Projection(projection) = branch.as_ref() else { return None };
        let side = projection.expr[place].clone().unalias_nested().data;
        if side == lit(LEFT_SIDE) && projection.schema.columns() == names {
            *branch = Arc::new(LogicalPlan::Filter(Filter::new(below.clone(), branch.clone())));
        } else if side != lit(RIGHT_SIDE) {
            return None;
        }
    }
    let window = Window { input: Arc::new(LogicalPlan::Union(union)), ..window.clone() };
    Some(LogicalPlan::Filter(Filter::new(conjunction(above)?, Arc::new(LogicalPlan::Window(window)))))
}

fn has_subquery(condition: &Expr) -> bool {
    let is_subquery =
        |expr: &Expr| matches!(expr, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_));
    condition.exists(|expr| Ok(is_subquery(expr))).unwrap_or(true)
}
