//! Rewrites EXISTS and IN where they are used as values: `SELECT id, EXISTS (SELECT …) FROM t`.
//!
//! The planner turns them into joins only in a filter. In a select list they become row counts, which it can compute for all outer rows at
//! once. But an EXISTS that is correlated by more than equalities stays, and becomes a call: its count would try all pairs.
//!
//! In a condition an EXISTS stays a join, which would read all rows of its query. So an uncorrelated EXISTS is limited to one row.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, DFSchemaRef, Result, ScalarValue};
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, Exists, InSubquery};
use datafusion::logical_expr::logical_plan::{Distinct, FetchType, Filter, SkipType, Subquery};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit, when};
use quire_optimizer::{contains_expression, contains_node, has_expression};
use quire_walk::PlanWalk;

use crate::correlation::{as_subquery, is_chosen_unequal, is_correlated, outer_references, plan_varies, subquery_of};
use crate::node_expressions::{from_within, rewritten};

/// The name of the constant column that an uncorrelated EXISTS selects.
const FOUND: &str = "quire:found";

/// Rewrites EXISTS and IN in select lists as row counts, and limits an uncorrelated EXISTS in a condition to one row.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !has_any(&plan)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        // In a filter the planner has joins for them.
        if is_condition(&node) {
            return rewritten(node, |expr, _| match expr {
                Expr::Exists(Exists { subquery, negated }) if is_independent(&subquery) && can_be_counted(&subquery)? => {
                    Ok(Transformed::yes(Expr::Exists(Exists { subquery: first_row(subquery)?, negated })))
                }
                other => Ok(Transformed::no(other)),
            });
        }
        if !matches!(node, LogicalPlan::Projection(_)) {
            return Ok(Transformed::no(node));
        }
        rewritten(node, |expr, inputs| match expr {
            Expr::Exists(Exists { ref subquery, .. }) | Expr::InSubquery(InSubquery { ref subquery, .. }) if !can_be_counted(subquery)? => {
                Ok(Transformed::no(expr))
            }
            Expr::Exists(ref exists) if inputs.iter().any(|schema| seeks_unequal_partner(exists, schema)) => Ok(Transformed::no(expr)),
            Expr::Exists(Exists { subquery, negated }) => {
                let exists = some(rows_of(&subquery.subquery)?)?;
                Ok(Transformed::yes(if negated { !exists } else { exists }))
            }
            Expr::InSubquery(within) => Ok(Transformed::yes(is_among(within, inputs)?)),
            other => Ok(Transformed::no(other)),
        })
    })?;
    Ok(changed.data)
}

fn has_any(plan: &LogicalPlan) -> Result<bool> {
    contains_node(plan, |node| {
        let is_selected = matches!(node, LogicalPlan::Projection(_));
        has_expression(node, |expr| match expr {
            Expr::Exists(exists) => is_selected || is_condition(node) && is_independent(&exists.subquery),
            Expr::InSubquery(_) => is_selected,
            _ => false,
        })
    })
}

fn is_condition(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_))
}

fn is_independent(subquery: &Subquery) -> bool {
    subquery.outer_ref_columns.is_empty()
}

/// Limits an EXISTS subquery to a single constant row.
fn first_row(subquery: Subquery) -> Result<Subquery> {
    let plan = LogicalPlanBuilder::from(rows_of(&subquery.subquery)?).limit(0, Some(1))?.project([lit(true).alias(FOUND)])?.build()?;
    Ok(Subquery { subquery: Arc::new(plan), ..subquery })
}

/// Whether an EXISTS or IN subquery may be replaced by a count of its rows. It may not if it is volatile, or correlated with an ungrouped
/// aggregate or a window: the planner would compute those for all outer rows at once, and have no row where nothing matches.
fn can_be_counted(subquery: &Subquery) -> Result<bool> {
    let plan = subquery.subquery.as_ref();
    let depends = !plan.all_out_ref_exprs().is_empty();
    let mut counts = true;
    plan.apply_throughout(|node| {
        let gathers = match node {
            LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
            LogicalPlan::Window(_) => true,
            _ => false,
        };
        counts &= !(depends && gathers);
        node.apply_own_expressions(|expr| {
            counts &= !expr.is_volatile();
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(if counts { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(counts)
}

/// Whether an EXISTS is correlated by more than equalities, and the batched runs of a call would be a semi join.
pub(super) fn seeks_unequal_partner(exists: &Exists, schema: &DFSchema) -> bool {
    let plan = exists.subquery.subquery.as_ref();
    is_correlated(&exists.subquery, schema) && is_chosen_unequal(plan) && matches!(deciding_filter(plan), Ok(Some(_)))
}

/// Returns the filter that decides whether a subquery has a row, if a semi join with the filter's input can answer that for all outer rows.
pub(super) fn deciding_filter(plan: &LogicalPlan) -> Result<Option<Filter>> {
    let LogicalPlan::Filter(filter) = rows_of(plan)? else { return Ok(None) };
    let has_subquery = contains_expression(plan, |expr| subquery_of(expr).is_some())?;
    let can_be_joined = !has_subquery && !plan_varies(plan)? && outer_references(&filter.input)?.is_empty();
    Ok(can_be_joined.then_some(filter))
}

/// Strips the projections, sorts, DISTINCTs and limits from the top of a subquery. They do not affect whether it has a row, and would
/// prevent a join.
fn rows_of(mut plan: &LogicalPlan) -> Result<LogicalPlan> {
    loop {
        plan = match plan {
            LogicalPlan::Projection(projection) if !projection.expr.iter().any(Expr::is_volatile) => projection.input.as_ref(),
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => sort.input.as_ref(),
            LogicalPlan::Distinct(Distinct::All(input)) => input.as_ref(),
            LogicalPlan::Limit(limit) => {
                let skips = !matches!(limit.get_skip_type()?, SkipType::Literal(0));
                match limit.get_fetch_type()? {
                    FetchType::Literal(fetch) if !skips && fetch != Some(0) => limit.input.as_ref(),
                    _ => return Ok(plan.clone()),
                }
            }
            _ => return Ok(plan.clone()),
        };
    }
}

/// Builds a scalar subquery that is true if `plan` returns any row.
fn some(plan: LogicalPlan) -> Result<Expr> {
    // One row is enough, but the planner can decorrelate only a count of all rows.
    let plan = match outer_references(&plan)?.is_empty() {
        true => LogicalPlanBuilder::from(plan).limit(0, Some(1))?,
        false => LogicalPlanBuilder::from(plan),
    };
    let count = AggregateFunction::new_udf(count_udaf(), vec![lit(1i64)], false, None, vec![], None);
    let plan = plan.aggregate(Vec::<Expr>::new(), [Expr::AggregateFunction(count)])?.build()?;
    let counted = plan.schema().columns().into_iter().map(|column| Expr::Column(column).gt(lit(0i64)));
    let counted: Vec<Expr> = counted.collect();
    let plan = LogicalPlanBuilder::from(plan).project(counted)?.build()?;
    as_subquery(plan).map(Expr::ScalarSubquery)
}

/// Rewrites `x IN (SELECT …)` with row counts. The result is NULL if no value equals x, but x or one of the values is NULL.
fn is_among(within: InSubquery, inputs: &[DFSchemaRef]) -> Result<Expr> {
    let InSubquery { expr, subquery, negated } = within;
    let rows = subquery.subquery.as_ref().clone();
    let Some(column) = rows.schema().columns().into_iter().next().map(Expr::Column) else {
        return Ok(Expr::InSubquery(InSubquery { expr, subquery, negated }));
    };
    let filtered = |filter: Expr| LogicalPlanBuilder::from(rows.clone()).filter(filter)?.build();
    let equal = some(filtered(column.clone().eq(from_within(expr.as_ref().clone(), inputs)?))?)?;
    let null = some(filtered(column.is_null())?)?;
    let unknown = Expr::Literal(ScalarValue::Boolean(None), None);
    let among =
        when(equal, lit(true)).when(!some(rows.clone())?, lit(false)).when(expr.is_null().or(null), unknown).otherwise(lit(false))?;
    Ok(if negated { !among } else { among })
}
