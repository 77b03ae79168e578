//! Plans long select lists.
//!
//! DataFusion's planner compares the name of each item of a select list with those of all items before it, in case one is `unnest()`: of 1,500
//! items that takes longer than all else. So the first few are planned with the query, and the others by themselves, over the same input. Where
//! an item is more than an expression over a row of that input, or where anything fails, the query is planned as a whole.

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::parser::Statement as PlannerStatement;
use datafusion::sql::sqlparser::ast::{
    ExprWithAlias, GroupByExpr, Join, JoinConstraint, Query, Select, SelectItem, SetExpr, Statement, TableWithJoins,
};
use quire_walk::Walk;

use crate::syntax::ast::constraint;
use crate::syntax::identifiers::fold;

/// Items that are planned at once: to compare so many names takes no time.
const ITEMS_MAX: usize = 64;

/// As [`SessionState::statement_to_plan`].
pub(crate) async fn statement_to_plan(state: &SessionState, mut statement: Statement) -> Result<LogicalPlan> {
    if let Some(others) = split(&mut statement) {
        let first = Box::pin(state.statement_to_plan(planned(statement.clone()))).await;
        if let Some(plan) = first.ok().and_then(|plan| with_items(state, &plan, &others)) {
            return Ok(plan);
        }
        if let Some(select) = plain_select(&mut statement) {
            select.projection.extend(others);
        }
    }
    Box::pin(state.statement_to_plan(planned(statement))).await
}

fn planned(statement: Statement) -> PlannerStatement {
    PlannerStatement::Statement(Box::new(statement))
}

/// Takes the items away that are to be planned by themselves.
fn split(statement: &mut Statement) -> Option<Vec<SelectItem>> {
    let select = plain_select(statement)?;
    let is_expression = |item: &SelectItem| matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. });
    let is_long = select.projection.len() > 2 * ITEMS_MAX && select.projection.iter().all(is_expression);
    is_long.then(|| select.projection.split_off(ITEMS_MAX))
}

/// The SELECT of a query whose other clauses know nothing of its items.
fn plain_select(statement: &mut Statement) -> Option<&mut Select> {
    let Statement::Query(query) = statement else { return None };
    let Query { body, order_by: None, .. } = query.as_mut() else { return None };
    let SetExpr::Select(select) = body.as_mut() else { return None };
    let has_groups = !matches!(&select.group_by, GroupByExpr::Expressions(keys, more) if keys.is_empty() && more.is_empty());
    let is_plain = select.distinct.is_none()
        && !has_groups
        && select.having.is_none()
        && select.named_window.is_empty()
        && select.qualify.is_none()
        && select.from.iter().all(has_own_columns);
    is_plain.then_some(select)
}

/// Whether no column of a FROM item stands for two.
fn has_own_columns(from: &TableWithJoins) -> bool {
    let keeps = |join: &Join| matches!(constraint(&join.join_operator), Some(JoinConstraint::On(_) | JoinConstraint::None));
    from.joins.iter().all(keeps)
}

/// The plan with more items in its select list.
fn with_items(state: &SessionState, plan: &LogicalPlan, items: &[SelectItem]) -> Option<LogicalPlan> {
    if let LogicalPlan::Limit(limit) = plan {
        let input = with_items(state, &limit.input, items)?;
        return plan.with_new_exprs(plan.expressions(), vec![input]).ok();
    }
    let LogicalPlan::Projection(projection) = plan else { return None };
    let has_rows_as_they_are = matches!(
        projection.input.as_ref(),
        LogicalPlan::TableScan(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Join(_)
            | LogicalPlan::EmptyRelation(_)
    );
    if !has_rows_as_they_are {
        return None;
    }
    let mut exprs = projection.expr.clone();
    exprs.reserve(items.len());
    for item in items {
        let (expr, name) = match item {
            SelectItem::UnnamedExpr(expr) => (expr, None),
            SelectItem::ExprWithAlias { expr, alias } => (expr, Some(fold(alias))),
            _ => return None,
        };
        let written = ExprWithAlias { expr: expr.clone(), alias: None };
        let expr = state.create_logical_expr_from_sql_expr(written, projection.input.schema()).ok()?;
        if !is_of_a_row(&expr) {
            return None;
        }
        exprs.push(match name {
            // The planner gives a column no name that it has.
            Some(name) if !matches!(&expr, Expr::Column(column) if column.name == name) => expr.alias(name),
            _ => expr,
        });
    }
    LogicalPlanBuilder::from(projection.input.as_ref().clone()).project(exprs).ok()?.build().ok()
}

fn is_of_a_row(expr: &Expr) -> bool {
    let mut is_of_a_row = true;
    let seen = expr.apply(|expr| {
        is_of_a_row &= !matches!(expr, Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::Unnest(_));
        Ok(if is_of_a_row { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    seen.is_ok() && is_of_a_row
}
