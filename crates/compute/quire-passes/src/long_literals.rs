//! Avoids copies of long constants in select lists. For `SELECT repeat('x', 1000000) FROM t` the planner computes the text, and would write
//! it out for each row of a batch.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_functions::functions::{is_long, shared_constant};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

/// Replaces long constants in an optimized plan's projections with calls whose result stores the value once for all rows.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_constant = |expr: &Expr| matches!(expr, Expr::Literal(value, _) if is_long(value));
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Projection(_)) && has_expression(node, is_constant)?))? {
        return Ok(plan);
    }
    let shared = |expr: Expr| match expr {
        Expr::Literal(value, _) if is_long(&value) => Ok(Transformed::new(shared_constant(value), true, TreeNodeRecursion::Jump)),
        other => Ok(Transformed::no(other)),
    };
    let changed = plan.transform_up_throughout(|node| {
        if !matches!(node, LogicalPlan::Projection(_)) {
            return Ok(Transformed::no(node));
        }
        let names = NamePreserver::new(&node);
        node.map_own_expressions(|expr| {
            let name = names.save(&expr);
            Ok(expr.transform_down(shared)?.update_data(|expr| name.restore(expr)))
        })
    })?;
    Ok(changed.data)
}
