//! Corrects NOT IN for an operand that may be NULL although its columns are not: `nullif(id, 'z') NOT IN (SELECT …)`.
//!
//! NOT IN becomes a null-aware anti join, or an ordinary one if there can be no NULLs. DataFusion 55.2 (`DecorrelatePredicateSubquery`)
//! decides that by the nullability of the condition's columns. So an expression that may produce NULL from non-null columns is made a
//! column here. So is one that was simplified to a constant (`coalesce(5, id)`): its join would have no key, and only keys are checked for
//! NULL.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, ExprSchema, Result};
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, ExprSchemable, Filter, LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::PlanWalk;

use crate::rule::contains;

/// The name prefix of the columns that hold the left operands of NOT IN.
const SOUGHT: &str = "quire:sought";

/// The rule that projects nullable NOT IN operands as columns. It runs before DataFusion's `DecorrelatePredicateSubquery`.
#[derive(Debug)]
pub(crate) struct SoughtColumns;

impl OptimizerRule for SoughtColumns {
    fn name(&self) -> &str {
        "sought_columns"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !contains(&plan, |node| matches!(node, LogicalPlan::Filter(filter) if seeks_null(filter))) {
            return Ok(Transformed::no(plan));
        }
        plan.transform_up_throughout(|node| match node {
            LogicalPlan::Filter(filter) if seeks_null(&filter) => with_columns(filter).map(Transformed::yes),
            other => Ok(Transformed::no(other)),
        })
    }
}

fn seeks_null(filter: &Filter) -> bool {
    split_conjunction(&filter.predicate).into_iter().any(|part| needs_column(part, filter.input.schema()))
}

/// Matches `x NOT IN (SELECT …)`, in either of its two forms.
fn not_in(part: &Expr) -> Option<&InSubquery> {
    match part {
        Expr::InSubquery(within) if within.negated => Some(within),
        Expr::Not(inner) => match inner.as_ref() {
            Expr::InSubquery(within) if !within.negated => Some(within),
            _ => None,
        },
        _ => None,
    }
}

fn needs_column(part: &Expr, schema: &DFSchema) -> bool {
    let Some(InSubquery { expr, subquery, .. }) = not_in(part) else { return false };
    let (columns, may_be_null) = (expr.column_refs(), expr.nullable(schema).unwrap_or(true));
    if columns.is_empty() {
        return !expr.contains_outer() && (may_be_null || subquery.subquery.schema().fields().iter().any(|field| field.is_nullable()));
    }
    may_be_null && !columns.into_iter().any(|column| schema.nullable(column).unwrap_or(true))
}

/// Rewrites a filter so that its NOT IN operands are columns of a projection below it.
fn with_columns(filter: Filter) -> Result<LogicalPlan> {
    let schema = filter.input.schema().clone();
    let columns: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
    let mut sought: Vec<Expr> = vec![];
    let parts = split_conjunction_owned(filter.predicate).into_iter().map(|part| match not_in(&part) {
        Some(within) if needs_column(&part, &schema) => {
            let name = format!("{SOUGHT}{}", sought.len());
            sought.push(within.expr.as_ref().clone().alias(name.as_str()));
            let expr = Box::new(Expr::Column(Column::new_unqualified(name)));
            Expr::InSubquery(InSubquery { expr, subquery: within.subquery.clone(), negated: true })
        }
        _ => part,
    });
    let predicate = conjunction(parts.collect::<Vec<_>>());
    let plan = LogicalPlanBuilder::from(Arc::unwrap_or_clone(filter.input)).project(columns.iter().cloned().chain(sought))?;
    match predicate {
        Some(predicate) => plan.filter(predicate)?.project(columns)?.build(),
        None => plan.project(columns)?.build(),
    }
}
