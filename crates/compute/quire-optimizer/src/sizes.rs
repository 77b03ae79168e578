//! The sizes of expressions and plans, by which rewrites decide what they may copy.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_walk::{PlanWalk, Walk};

/// The size of a plan node, measured in expression nodes. It costs the optimizer at least that much.
const PLAN_NODE_SIZE: usize = 4;

/// Counts the nodes of an expression, including the sizes of its subqueries.
pub fn expression_size(expr: &Expr) -> usize {
    let mut size = 0;
    let counted = expr.apply(|part| {
        size += 1 + subquery_plan(part).map_or(0, plan_size);
        Ok(TreeNodeRecursion::Continue)
    });
    counted.expect("counting cannot fail");
    size
}

/// Returns the size of a plan in expression nodes. A shared subtree counts for each use, since the optimizer visits it for each.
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

/// Returns the plan of a subquery expression, or `None` for any other expression.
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
