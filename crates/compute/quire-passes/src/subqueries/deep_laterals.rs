//! Lateral items for which DataFusion has no join, and which therefore run for each row: those that read the left side in a subquery, a
//! window or a limit, and those in a LEFT JOIN whose condition has a subquery.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Subquery};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

use crate::correlation::expr_has_subquery;
use crate::subqueries::per_row_subqueries::{State, is_call, lateral_on_condition, lateral_subquery};

/// Replaces the lateral joins that DataFusion cannot plan with function calls that run the subquery for each row.
pub(crate) fn apply(plan: LogicalPlan, state: &State) -> Result<LogicalPlan> {
    let is_one = |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Join(join) if runs_for_each_row(join)?));
    if !contains_node(&plan, is_one)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        let (LogicalPlan::Join(join), true) = (&node, is_one(&node)?) else { return Ok(Transformed::no(node)) };
        Ok(lateral_on_condition(join, state)?.map_or_else(|| Transformed::no(node), Transformed::yes))
    })?;
    Ok(changed.data)
}

fn runs_for_each_row(join: &Join) -> Result<bool> {
    if lateral_subquery(join).is_none() {
        return Ok(false);
    }
    let is_of_left = |outer: &Expr| matches!(outer, Expr::OuterReferenceColumn(_, column) if join.left.schema().has_column(column));
    let reads_left = |subquery: &Subquery| subquery.outer_ref_columns.iter().any(is_of_left);
    let is_deep = join.right.exists(|node| {
        let is_lateral =
            matches!(node, LogicalPlan::Join(within) if lateral_subquery(within).is_some_and(|(lateral, _)| reads_left(lateral)));
        let is_refused =
            matches!(node, LogicalPlan::Window(_) | LogicalPlan::Limit(_)) && node.expressions().iter().any(Expr::contains_outer);
        let has_call = has_expression(node, |expr| is_call(expr) && expr.contains_outer())?;
        Ok(is_lateral || is_refused || has_call || node.expressions().iter().any(|expr| expr_has_subquery(expr, &reads_left)))
    })?;
    Ok(is_deep || join.filter.as_ref().is_some_and(|condition| expr_has_subquery(condition, &|_| true)))
}
