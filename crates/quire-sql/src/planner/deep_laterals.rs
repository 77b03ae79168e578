//! `FROM t, LATERAL (SELECT (SELECT … WHERE u.x = t.x))`: the planner looks for columns of the left side in the lateral query, but not in its
//! subqueries: it has no join for them, or takes it for an ordinary relation. Such a one runs for each row.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Subquery, SubqueryAlias};
use quire_optimizer::contains_node;
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::expr_has_subquery;
use crate::planner::per_row_subqueries::{State, lateral_on_condition, lateral_subquery, outer_references};
use crate::planner::subqueries_below;

/// The plan with calls for such relations.
pub(super) fn apply(plan: LogicalPlan, state: &State) -> Result<LogicalPlan> {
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
        // What is in a call is not seen by the corrections that follow.
        let right = Arc::new(subqueries_below::apply(Arc::unwrap_or_clone(right), state)?);
        let called = lateral_on_condition(&Join { right, ..join.clone() }, state)?;
        Ok(called.map_or_else(|| Transformed::no(node), Transformed::yes))
    })?;
    Ok(changed.data)
}

/// The columns of a join's left side that the right one reads, if it does so within a subquery or another LATERAL.
fn read_of_left(join: &Join) -> Result<Vec<Expr>> {
    let of_left = |plan: &LogicalPlan| -> Result<Vec<Expr>> {
        let read = outer_references(plan)?.into_iter().filter(|(_, column)| join.left.schema().has_column(column));
        Ok(read.map(|(field, column)| Expr::OuterReferenceColumn(field, column)).collect())
    };
    let reads_left = |subquery: &Subquery| of_left(&subquery.subquery).is_ok_and(|read| !read.is_empty());
    let is_deep = join.right.exists(|node| {
        let is_lateral =
            matches!(node, LogicalPlan::Join(within) if lateral_subquery(within).is_some_and(|(lateral, _)| reads_left(lateral)));
        Ok(is_lateral || node.expressions().iter().any(|expr| expr_has_subquery(expr, &reads_left)))
    })?;
    if is_deep { of_left(&join.right) } else { Ok(vec![]) }
}
