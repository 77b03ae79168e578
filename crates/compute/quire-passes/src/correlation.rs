//! What a subquery's result depends on: columns of the queries around it, and volatile calls.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::datatypes::FieldRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchema, DFSchemaRef, Result, Spans};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, Subquery};
use quire_optimizer::{contains_node, has_expression, is_varying_call};
use quire_walk::{PlanWalk, Walk};

use crate::plan_nodes::locks_rows;

/// The name of the function that runs a volatile subquery for each row. A traversal of the enclosing plan does not see the subquery's plan.
pub(crate) const VARYING_CALL: &str = "quire_apply_varying";
/// The qualifier prefix of an uncorrelated subquery whose rows are compared with a value, as in IN or ANY.
pub const COMPARED_ROWS: &str = "quire:rows";

pub fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) | Expr::Exists(Exists { subquery, .. }) | Expr::InSubquery(InSubquery { subquery, .. }) => {
            Some(subquery)
        }
        _ => None,
    }
}

/// Whether the expression contains a subquery that passes `test`.
pub fn expr_has_subquery(expr: &Expr, test: &dyn Fn(&Subquery) -> bool) -> bool {
    expr.exists(|expr| Ok(subquery_of(expr).is_some_and(test))).unwrap_or(false)
}

/// Wraps a plan as a subquery that lists all outer columns which it reads, at any depth.
pub fn as_subquery(plan: LogicalPlan) -> Result<Subquery> {
    let outer_ref_columns = outer_references(&plan)?.into_iter().map(|(field, column)| Expr::OuterReferenceColumn(field, column)).collect();
    Ok(Subquery { subquery: Arc::new(plan), outer_ref_columns, spans: Spans::new() })
}

/// Returns the columns of outer queries that a plan reads.
#[recursive::recursive]
pub fn outer_references(plan: &LogicalPlan) -> Result<Vec<(FieldRef, Column)>> {
    let mut found: Vec<(FieldRef, Column)> = vec![];
    let inputs: Vec<DFSchemaRef> = plan.inputs().iter().map(|input| input.schema().clone()).collect();
    plan.apply_own_expressions(|expr| {
        expr.apply(|expr| {
            if let Expr::OuterReferenceColumn(field, column) = expr {
                found.push((field.clone(), column.clone()));
            } else if let Some(subquery) = subquery_of(expr) {
                found.extend(further_out(subquery, &inputs)?);
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    for (position, input) in plan.inputs().into_iter().enumerate() {
        let mut inner = outer_references(input)?;
        if position == 1 && matches!(plan, LogicalPlan::Join(_)) {
            // A lateral item reads the join's left side.
            inner.retain(|(_, column)| !inputs[0].has_column(column));
        }
        found.extend(inner);
    }
    let mut known = HashSet::new();
    found.retain(|(_, column)| known.insert(column.clone()));
    Ok(found)
}

/// Returns the outer columns that a subquery reads from beyond its directly enclosing query, whose inputs are `around`.
pub(crate) fn further_out(subquery: &Subquery, around: &[DFSchemaRef]) -> Result<Vec<(FieldRef, Column)>> {
    let mut references = outer_references(&subquery.subquery)?;
    references.retain(|(_, column)| !around.iter().any(|schema| schema.has_column(column)));
    Ok(references)
}

/// Whether a subquery has outer references, all of them to columns of `schema`.
pub(crate) fn is_correlated(subquery: &Subquery, schema: &DFSchema) -> bool {
    let is_around = |expr: &Expr| matches!(expr, Expr::OuterReferenceColumn(_, column) if schema.has_column(column));
    !subquery.outer_ref_columns.is_empty() && subquery.outer_ref_columns.iter().all(is_around)
}

/// Whether a plan has a correlated condition other than an equality.
pub(crate) fn is_chosen_unequal(plan: &LogicalPlan) -> bool {
    let is_equality = |condition: &Expr| matches!(condition, Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) if left.contains_outer() != right.contains_outer());
    let chooses = |node: &LogicalPlan| match node {
        LogicalPlan::Filter(filter) => {
            split_conjunction(&filter.predicate).into_iter().any(|condition| condition.contains_outer() && !is_equality(condition))
        }
        _ => false,
    };
    plan.exists(|node| Ok(chooses(node))).unwrap_or(false)
}

/// Whether a plan could return different rows if it ran again on the same tables, or locks rows.
pub fn plan_varies(plan: &LogicalPlan) -> Result<bool> {
    let is_call = |expr: &Expr| is_varying_call(expr) || matches!(expr, Expr::ScalarFunction(call) if call.name() == VARYING_CALL);
    contains_node(plan, |node| Ok(locks_rows(node) || has_expression(node, is_call)?))
}
