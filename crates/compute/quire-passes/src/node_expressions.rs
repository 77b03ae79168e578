//! Rewrites the expressions of a plan's node.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery};
use quire_functions::functions::{CANONICAL, KEY, REPRESENT};
use quire_walk::{PlanWalk, Walk};

/// Applies `change` bottom-up to the expressions of a node, and preserves the names of its output columns.
pub(crate) fn rewritten(
    node: LogicalPlan,
    mut change: impl FnMut(Expr, &[DFSchemaRef]) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let inputs: Vec<DFSchemaRef> = node.inputs().iter().map(|input| input.schema().clone()).collect();
    let names = NamePreserver::new(&node);
    let mut named = |expr: Expr| {
        let name = names.save(&expr);
        let changed = expr.transform_up(|expr| change(expr, &inputs))?;
        Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
    };
    // Each key of grouping sets is a column.
    let changed =
        node.map_own_expressions(|expr| if let Expr::GroupingSet(_) = expr { expr.map_children(&mut named) } else { named(expr) })?;
    if changed.transformed { changed.map_data(LogicalPlan::recompute_schema) } else { Ok(changed) }
}

/// Applies `change` to the plan of a subquery expression. Returns any other expression unchanged.
pub(crate) fn with_plan(expr: Expr, change: impl Fn(LogicalPlan) -> Result<Transformed<LogicalPlan>>) -> Result<Transformed<Expr>> {
    let within = |subquery: &Subquery| {
        change(subquery.subquery.as_ref().clone()).map(|changed| changed.update_data(|plan| subquery.with_plan(Arc::new(plan))))
    };
    Ok(match expr {
        Expr::ScalarSubquery(subquery) => within(&subquery)?.update_data(Expr::ScalarSubquery),
        Expr::Exists(exists) => within(&exists.subquery)?.update_data(|subquery| Expr::Exists(Exists { subquery, ..exists })),
        Expr::InSubquery(of) => within(&of.subquery)?.update_data(|subquery| Expr::InSubquery(InSubquery { subquery, ..of })),
        other => Transformed::no(other),
    })
}

/// Turns an expression's references to the columns of `inputs` into outer references, for use inside a subquery.
pub(crate) fn from_within(expr: Expr, inputs: &[DFSchemaRef]) -> Result<Expr> {
    let outer = expr.transform_up(|expr| match expr {
        Expr::Column(column) => {
            let known = inputs.iter().find_map(|schema| schema.qualified_field_from_column(&column).ok());
            match known {
                Some((_, field)) => Ok(Transformed::yes(Expr::OuterReferenceColumn(field.clone(), column))),
                None => Ok(Transformed::no(Expr::Column(column))),
            }
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(outer.data)
}

/// If the expression computes the comparison key of a value, returns that value; see quire-sql `lower/keys`.
pub(crate) fn keyed_value(expr: &Expr) -> Option<&Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.args.first().filter(|_| [KEY, CANONICAL, REPRESENT, "quire_jsonb_key"].contains(&call.name()))
}
