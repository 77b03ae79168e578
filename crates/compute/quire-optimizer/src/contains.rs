//! Searches in logical plans, with which rules skip the plans that they do not apply to.

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_walk::{PlanWalk, Walk};

/// Whether some node of the plan, or of a sub-query in its expressions, passes the test.
pub fn contains_node(plan: &LogicalPlan, test: impl Fn(&LogicalPlan) -> Result<bool>) -> Result<bool> {
    let mut is_found = false;
    plan.apply_throughout(|node| {
        is_found = test(node)?;
        Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(is_found)
}

/// Whether any expression of this plan node, or any subexpression, passes the test. The node's inputs are not searched.
pub fn has_expression(node: &LogicalPlan, test: impl Fn(&Expr) -> bool) -> Result<bool> {
    let mut is_found = false;
    node.apply_own_expressions(|expr| {
        is_found = expr.exists(|expr| Ok(test(expr)))?;
        Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(is_found)
}

/// Whether any expression in the plan or its subqueries passes the test.
pub fn contains_expression(plan: &LogicalPlan, test: impl Fn(&Expr) -> bool) -> Result<bool> {
    contains_node(plan, |node| has_expression(node, &test))
}
