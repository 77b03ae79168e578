//! The sizes of expressions and plans, by which rewrites decide what they may copy.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_walk::{PlanWalk, Walk};

/// A plan's node costs the optimizer at least as much as this many nodes of an expression.
const PLAN_NODE_SIZE: usize = 4;

/// The number of an expression's nodes, with the sizes of its subqueries.
pub fn expression_size(expr: &Expr) -> usize {
    let mut size = 0;
    let counted = expr.apply(|part| {
        size += 1 + subquery_plan(part).map_or(0, plan_size);
        Ok(TreeNodeRecursion::Continue)
    });
    counted.expect("counting cannot fail");
    size
}

/// The size of a plan in nodes of expressions. A part that several nodes share counts for each, as the optimizer visits it for each.
pub fn plan_size(plan: &LogicalPlan) -> usize {
    let mut size = 0;
    let counted = plan.apply(|node| {
        size += PLAN_NODE_SIZE;
        node.apply_own_expressions(|expr| {
            size += expression_size(expr);
            Ok(TreeNodeRecursion::Continue)
        })
    });
    counted.expect("counting cannot fail");
    size
}

/// The plan of the subquery that an expression is.
pub(crate) fn subquery_plan(expr: &Expr) -> Option<&LogicalPlan> {
    let subquery = match expr {
        Expr::ScalarSubquery(subquery) => subquery,
        Expr::Exists(exists) => &exists.subquery,
        Expr::InSubquery(among) => &among.subquery,
        Expr::SetComparison(comparison) => &comparison.subquery,
        _ => return None,
    };
    Some(subquery.subquery.as_ref())
}
