//! `CASE 1.0::numeric WHEN 1 …`, `'-0'::float8 IN (0, 1)`: constants that are equal and have other bytes.
//!
//! Such values are told from their bytes when a plan is otherwise finished. By then the optimizer has computed what is constant, by the bytes; so
//! where a constant is looked for, that is done here, as soon as types are resolved. Likewise where there are several lists, of which the
//! optimizer would keep the constants that both have.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, LogicalPlan, Operator};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::rewritten;
use crate::planner::{comparison_keys, equal_floats, interval_keys};

pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(has_expression(node, compares_constant)? || has_lists(node)?))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        let has_lists = has_lists(&node)?;
        if !has_lists && !has_expression(&node, compares_constant)? {
            return Ok(Transformed::no(node));
        }
        let schema = merge_schema(&node.inputs());
        rewritten(node, |expr, _| {
            if !(compares_constant(&expr) || has_lists && matches!(expr, Expr::InList(_))) {
                return Ok(Transformed::no(expr));
            }
            let by_value = equal_floats::apply_to(expr.clone(), &schema)?;
            let by_value = interval_keys::apply_to(comparison_keys::by_key(by_value, &schema)?.data, &schema)?;
            let is_changed = by_value != expr;
            Ok(Transformed::new_transformed(by_value, is_changed))
        })
    })?;
    Ok(changed.data)
}

/// Whether values are looked for in more than one list.
fn has_lists(node: &LogicalPlan) -> Result<bool> {
    let mut lists = 0;
    node.apply_own_expressions(|expr| {
        expr.apply(|expr| {
            lists += usize::from(matches!(expr, Expr::InList(_)));
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(lists > 1)
}

fn compares_constant(expr: &Expr) -> bool {
    match expr {
        Expr::Case(Case { expr: Some(subject), .. }) | Expr::InList(InList { expr: subject, .. }) => !subject.any_column_refs(),
        Expr::BinaryExpr(BinaryExpr { op: Operator::IsDistinctFrom | Operator::IsNotDistinctFrom, .. }) => !expr.any_column_refs(),
        _ => false,
    }
}
