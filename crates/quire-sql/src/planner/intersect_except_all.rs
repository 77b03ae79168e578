//! `INTERSECT ALL` and `EXCEPT ALL`, which count duplicates.
//!
//! DataFusion's join only asks whether the other side has such a row. So equal rows are numbered on both sides, and the join compares the
//! number, too.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{Expr, ExprFunctionExt, Join, LogicalPlan, LogicalPlanBuilder};
use quire_optimizer::contains_node;
use quire_walk::PlanWalk;

use crate::planner::node_expressions::is_set_operation;

/// What the numbers are called, on each side.
const NTH: [&str; 2] = ["quire:nth", "quire:nth_of_other"];

/// The plan with such joins.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Join(join) if counts(join))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Join(join) if counts(&join) => counted(join).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// Whether a join stands for such an operation: of INTERSECT and EXCEPT without ALL the left side has no row twice, where a number changes nothing.
fn counts(join: &Join) -> bool {
    is_set_operation(join) && !matches!(join.left.as_ref(), LogicalPlan::Distinct(_))
}

fn counted(join: Join) -> Result<LogicalPlan> {
    let columns: Vec<Expr> = join.left.schema().columns().into_iter().map(Expr::Column).collect();
    let (left, nth) = numbered(join.left.as_ref(), NTH[0])?;
    let (right, nth_of_other) = numbered(join.right.as_ref(), NTH[1])?;
    let on = join.on.into_iter().chain([(nth, nth_of_other)]).collect();
    let join = Join::try_new(
        Arc::new(left),
        Arc::new(right),
        on,
        join.filter,
        join.join_type,
        join.join_constraint,
        join.null_equality,
        join.null_aware,
    )?;
    LogicalPlanBuilder::from(LogicalPlan::Join(join)).project(columns)?.build()
}

/// A side with a column that numbers its rows among those that are alike.
fn numbered(side: &LogicalPlan, name: &str) -> Result<(LogicalPlan, Expr)> {
    let columns: Vec<Expr> = side.schema().columns().into_iter().map(Expr::Column).collect();
    let plan = LogicalPlanBuilder::from(side.clone()).window([row_number().partition_by(columns.clone()).build()?])?.build()?;
    let number = plan.schema().columns().pop().map(|column| Expr::Column(column).alias(name));
    let plan = LogicalPlanBuilder::from(plan).project(columns.into_iter().chain(number))?.build()?;
    let number = plan.schema().columns().pop().map(Expr::Column);
    Ok((plan, number.unwrap_or_default()))
}
