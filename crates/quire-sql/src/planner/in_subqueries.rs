//! `x IN (SELECT a AS b … ORDER BY c LIMIT 1) OR …`
//!
//! For a condition that is not ANDed with the others the planner makes a join that marks rows, and takes the sub-query's column for two, one of the
//! join's name and one without, if that column has no relation's name and is not made by the uppermost step, or by a cast there.
//! It gets one here, and so does any such column of numbers.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use quire_functions::functions::is_exact;
use quire_optimizer::{contains_node, has_expression};
use quire_walk::PlanWalk;

use crate::planner::node_expressions::rewritten;
use crate::planner::volatile_values::plan_varies;

/// What such a sub-query's rows are called.
const ROWS: &str = "quire:in";

pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Filter(_)) && has_expression(node, is_nameless)?))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        if !matches!(node, LogicalPlan::Filter(_)) {
            return Ok(Transformed::no(node));
        }
        rewritten(node, |expr, _| match expr {
            Expr::InSubquery(within) if is_nameless(&Expr::InSubquery(within.clone())) => {
                let rows = LogicalPlanBuilder::from(within.subquery.subquery.as_ref().clone()).alias(ROWS)?.build()?;
                let subquery = within.subquery.with_plan(Arc::new(rows));
                Ok(Transformed::yes(Expr::InSubquery(InSubquery { subquery, ..within })))
            }
            other => Ok(Transformed::no(other)),
        })
    })?;
    Ok(changed.data)
}

fn is_nameless(expr: &Expr) -> bool {
    let Expr::InSubquery(InSubquery { subquery, .. }) = expr else { return false };
    let plan = subquery.subquery.as_ref();
    // A cast, as of `row_number()`, is called as its column is.
    let is_made_last = matches!(plan, LogicalPlan::Projection(list) if !matches!(list.expr.first(), Some(Expr::Column(_) | Expr::Cast(_))));
    // Above a number there may come a step that gives it the type of what is looked for, and above volatile values one that holds them.
    let may_change = |ty: &DataType| ty.is_numeric() || is_exact(ty) || plan_varies(plan).unwrap_or(true);
    plan.schema().iter().next().is_some_and(|(relation, field)| relation.is_none() && (!is_made_last || may_change(field.data_type())))
}
