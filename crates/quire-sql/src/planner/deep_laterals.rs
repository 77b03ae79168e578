//! `FROM t, LATERAL (SELECT (SELECT … WHERE u.x = t.x))`: the planner looks for columns of the left side in the lateral query, but not in its
//! subqueries: it has no join for them, or takes it for an ordinary relation. Such a one runs for each row. So does one that it would refuse:
//! with a window or a limit that reads the left side, or in a LEFT JOIN whose condition has a subquery that reads the rows.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, Join, JoinType, LogicalPlan, Subquery, SubqueryAlias};
use quire_optimizer::contains_node;
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::expr_has_subquery;
use crate::planner::outer_references::outer_references;
use crate::planner::per_row_subqueries::{Correct, State, lateral_on_condition, lateral_subquery};

/// The plan with calls for such relations.
pub(super) fn apply(plan: LogicalPlan, state: &State, correct: Correct<'_>) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Join(join) if !read_of_left(join)?.is_empty())))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        let LogicalPlan::Join(join) = &node else { return Ok(Transformed::no(node)) };
        let outer_ref_columns = read_of_left(join)?;
        let right = match join.right.as_ref() {
            _ if outer_ref_columns.is_empty() => return Ok(Transformed::no(node)),
            LogicalPlan::SubqueryAlias(named) if lateral_subquery(join).is_none() => {
                let rows = LogicalPlan::Subquery(Subquery { subquery: named.input.clone(), outer_ref_columns, spans: Default::default() });
                Arc::new(LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(rows), named.alias.clone())?))
            }
            _ => join.right.clone(),
        };
        let called = lateral_on_condition(&Join { right, ..join.clone() }, state, correct)?;
        Ok(called.map_or_else(|| Transformed::no(node), Transformed::yes))
    })?;
    Ok(changed.data)
}

/// The columns of a join's left side that the right one reads, if it is to run for each row.
fn read_of_left(join: &Join) -> Result<Vec<Expr>> {
    let of_left = |plan: &LogicalPlan| -> Result<Vec<Expr>> {
        let read = outer_references(plan)?.into_iter().filter(|(_, column)| join.left.schema().has_column(column));
        Ok(read.map(|(field, column)| Expr::OuterReferenceColumn(field, column)).collect())
    };
    let reads_left = |subquery: &Subquery| of_left(&subquery.subquery).is_ok_and(|read| !read.is_empty());
    let is_deep = join.right.exists(|node| {
        let is_lateral =
            matches!(node, LogicalPlan::Join(within) if lateral_subquery(within).is_some_and(|(lateral, _)| reads_left(lateral)));
        let is_refused =
            matches!(node, LogicalPlan::Window(_) | LogicalPlan::Limit(_)) && node.expressions().iter().any(Expr::contains_outer);
        Ok(is_lateral || is_refused || node.expressions().iter().any(|expr| expr_has_subquery(expr, &reads_left)))
    })?;
    let reads_rows = |condition: &Expr| expr_has_subquery(condition, &|subquery| !subquery.outer_ref_columns.is_empty());
    let is_asked = join.join_type == JoinType::Left && lateral_subquery(join).is_some() && join.filter.as_ref().is_some_and(reads_rows);
    if is_deep || is_asked { of_left(&join.right) } else { Ok(vec![]) }
}
