//! `nullif(id, 'z') NOT IN (SELECT …)`: what is sought may be NULL although its columns are not.
//!
//! NOT IN becomes an anti join that knows of NULLs, and an ordinary one where there are none. Whether there are, DataFusion 55.2
//! (`DecorrelatePredicateSubquery`) asks the columns of the condition. So an expression that may make NULL of others is a column here.
//! So is one that has been simplified to a constant (`coalesce(5, id)`): its join would have no key, and only keys are asked for NULL.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, ExprSchema, Result};
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, ExprSchemable, Filter, LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::PlanWalk;

use crate::rule::contains;

/// What such a column is called, with a number.
const SOUGHT: &str = "quire:sought";

/// The rule, to be run before that one.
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

/// `x NOT IN (SELECT …)`, however it is written.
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

/// The filter over columns for what is sought.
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
