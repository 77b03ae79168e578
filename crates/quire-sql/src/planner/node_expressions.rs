//! The expressions of a plan's nodes: changed one by one, and which have sub-queries. And the queries of a set operation.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, DFSchemaRef, JoinType, NullEquality, Result};
use datafusion::logical_expr::expr::{Exists, InList, InSubquery};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Aggregate, BinaryExpr, Case, Expr, Join, LogicalPlan, Operator, Subquery};
use quire_walk::{PlanWalk, Walk};

/// A node with its expressions changed and its columns' names kept.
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

/// Columns that a select list may pass on: the number of a grouping set is gone when `grouping()` has been planned.
pub(super) fn lasting_columns(schema: &DFSchema) -> impl Iterator<Item = Column> {
    schema.columns().into_iter().filter(|column| column.name != Aggregate::INTERNAL_GROUPING_ID)
}

pub(crate) fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) | Expr::Exists(Exists { subquery, .. }) | Expr::InSubquery(InSubquery { subquery, .. }) => {
            Some(subquery)
        }
        _ => None,
    }
}

/// Whether a sub-query of the expression passes the test.
pub(crate) fn expr_has_subquery(expr: &Expr, test: &dyn Fn(&Subquery) -> bool) -> bool {
    expr.exists(|expr| Ok(subquery_of(expr).is_some_and(test))).unwrap_or(false)
}

/// The values of which an expression gives one. The planner keeps no more of their type than Arrow's.
pub(super) fn chosen(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Case(case) => case.when_then_expr.iter().map(|(_, result)| result.as_ref()).chain(case.else_expr.as_deref()).collect(),
        Expr::ScalarFunction(call) if call.func.name() == "coalesce" => call.args.iter().collect(),
        Expr::ScalarFunction(call) if call.func.name() == "nullif" => call.args.iter().take(1).collect(),
        _ => vec![],
    }
}

/// What is compared with each other where that is not said by an operator.
pub(super) fn compared(expr: &mut Expr) -> Vec<&mut Expr> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::IsDistinctFrom | Operator::IsNotDistinctFrom, right }) => vec![left, right],
        Expr::InList(InList { expr, list, .. }) => std::iter::once(expr.as_mut()).chain(list).collect(),
        Expr::Case(Case { expr: Some(operand), when_then_expr, .. }) => {
            std::iter::once(operand.as_mut()).chain(when_then_expr.iter_mut().map(|(value, _)| value.as_mut())).collect()
        }
        Expr::ScalarFunction(call) if matches!(call.func.name(), "nullif" | "greatest" | "least") => call.args.iter_mut().collect(),
        _ => vec![],
    }
}

/// A subquery with another plan; any other expression as it is.
pub(super) fn with_plan(expr: Expr, change: impl Fn(LogicalPlan) -> Result<Transformed<LogicalPlan>>) -> Result<Transformed<Expr>> {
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

/// Whether a join stands for INTERSECT or EXCEPT.
pub(super) fn is_set_operation(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
        && join.on.len() == join.left.schema().fields().len()
}

/// The queries of a UNION, INTERSECT or EXCEPT; none of any other node.
pub(super) fn queries_of(node: &LogicalPlan) -> Vec<&LogicalPlan> {
    match node {
        LogicalPlan::Union(union) => union.inputs.iter().map(AsRef::as_ref).collect(),
        LogicalPlan::Join(join) if is_set_operation(join) => vec![&join.left, &join.right],
        _ => vec![],
    }
}

/// An expression of the query around a sub-query, as it is within it.
pub(super) fn from_within(expr: Expr, inputs: &[DFSchemaRef]) -> Result<Expr> {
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
