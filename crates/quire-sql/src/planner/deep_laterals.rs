//! `FROM t, LATERAL (SELECT (SELECT … WHERE u.x = t.x))`: the planner looks for columns of the left side in the lateral query, but not in its
//! subqueries, and takes it for an ordinary relation if it finds none. Such a one runs for each row.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Subquery, SubqueryAlias};
use quire_functions::functions::sql_error;
use quire_optimizer::contains_node;

use crate::SqlError;
use crate::planner::node_expressions::expr_has_subquery;
use crate::planner::per_row_subqueries::{State, lateral_on_condition, lateral_subquery, outer_references};

/// The plan with calls for such relations.
pub(super) fn apply(plan: LogicalPlan, state: &State) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Join(join) if !read_of_left(join)?.is_empty())))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Join(join) = &node else { return Ok(Transformed::no(node)) };
        let outer_ref_columns = read_of_left(join)?;
        let (LogicalPlan::SubqueryAlias(named), false) = (join.right.as_ref(), outer_ref_columns.is_empty()) else {
            return Ok(Transformed::no(node));
        };
        let rows = LogicalPlan::Subquery(Subquery { subquery: named.input.clone(), outer_ref_columns, spans: Default::default() });
        let right = Arc::new(LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(rows), named.alias.clone())?));
        let called = lateral_on_condition(&Join { right, ..join.clone() }, state)?;
        called.map(Transformed::yes).ok_or_else(|| sql_error(SqlError::unsupported("LATERAL in this kind of join")))
    })?;
    Ok(changed.data)
}

/// The columns of a join's left side that the right one reads, if it is not known to.
fn read_of_left(join: &Join) -> Result<Vec<Expr>> {
    let has_subquery = |node: &LogicalPlan| Ok(node.expressions().iter().any(|expr| expr_has_subquery(expr, &|_| true)));
    if lateral_subquery(join).is_some() || !contains_node(&join.right, has_subquery)? {
        return Ok(vec![]);
    }
    let read = outer_references(&join.right)?.into_iter().filter(|(_, column)| join.left.schema().has_column(column));
    Ok(read.map(|(field, column)| Expr::OuterReferenceColumn(field, column)).collect())
}
