//! Correlated subqueries that the planner cannot turn into joins, run once for each distinct set of outer values; for each row, where they call
//! what differs from call to call.
//!
//! Queries of the catalogs are full of them (`psql`'s own, those of drivers), over few rows. So in such queries a subquery in a
//! select list becomes a call of an asynchronous function, which puts the outer values into the subquery's plan and runs it; an inner
//! one is treated alike when its turn comes. Filters' EXISTS and IN, which become joins, are left alone. Any other query is treated so
//! when the planner has found no join for it: slow and right. The function is in `subquery_call`.
//!
//! The planner makes joins from the inside out, each with the query around it. So it has none for a subquery that reads columns of a query
//! further out ("suppliers of all parts": NOT EXISTS a part such that NOT EXISTS a supply of the part by the supplier). What is in the query
//! that has those columns becomes a call in any query, before the planner tries; not in the condition of a join, which could not wait for it.

use std::sync::{Arc, Weak};

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, JoinType, Result, ScalarValue, TableReference, UnnestOptions};
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use datafusion::functions::core::expr_fn::get_field;
use datafusion::logical_expr::expr::{Exists, InSubquery, ScalarFunction};
use datafusion::logical_expr::logical_plan::{Join, Subquery, SubqueryAlias};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, LogicalPlanBuilder, check_subquery_expr};
use datafusion::physical_plan::ExecutionPlan;
use parking_lot::RwLock;
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

use crate::lower::query::correlation::{expr_has_subquery, further_out, outer_references, subquery_of};
use crate::planner::passes::node_expressions::{rewritten, with_plan};
use crate::planner::subqueries::lateral_projections::{made_name, rows_beside};
use crate::planner::subqueries::subquery_call::{Kind, call, runs_subquery};
use crate::planner::subqueries::{chosen_subqueries, nested_calls, open_values, outer_join_subqueries};

/// The column that has the rows of LATERAL while they are a list.
const LATERAL: &str = "quire:lateral";

/// What a filter's calls are named, with a number.
const CALLED: &str = "quire:called";

pub(crate) type State = Weak<RwLock<SessionState>>;

/// The plan with its correlated subqueries as calls, if it reads a catalog.
pub(crate) fn over_catalogs(plan: LogicalPlan, state: &State) -> Result<LogicalPlan> {
    if reads_catalog(&plan)? { everywhere(plan, state, false) } else { Ok(plan) }
}

/// With `in_conditions`, for EXISTS and IN of filters as well.
fn everywhere(plan: LogicalPlan, state: &State, in_conditions: bool) -> Result<LogicalPlan> {
    nested_calls::apply(plan.transform_up(|node| with_calls(node, state, in_conditions))?.data)
}

/// The plan with calls for the correlated subqueries that DataFusion refuses, and for those within which another subquery reads further out.
pub(crate) fn where_refused(plan: LogicalPlan, state: &State) -> Result<Transformed<LogicalPlan>> {
    plan.transform_down(|node| {
        if !has_expression(&node, |expr| subquery_of(expr).is_some())? {
            return Ok(Transformed::no(node));
        }
        let place = node.clone();
        let changed = rewritten(node, |expr, _| {
            let is_refused = |plan: &LogicalPlan| is_read_past(plan) || check_subquery_expr(&place, plan, &expr).is_err();
            match subquery_of(&expr).is_some_and(|subquery| !subquery.outer_ref_columns.is_empty() && is_refused(&subquery.subquery)) {
                true => as_call(expr, state),
                false => with_plan(expr, |plan| where_refused(plan, state)),
            }
        })?;
        match changed {
            Transformed { data: LogicalPlan::Filter(filter), transformed: true, .. } => calls_below(filter).map(Transformed::yes),
            other => Ok(other),
        }
    })
}

/// A filter whose calls are made by a projection below it, for the rows that pass its other conditions: the planner may push a condition into a
/// join, which cannot wait for a call.
pub(crate) fn calls_below(filter: Filter) -> Result<LogicalPlan> {
    let (called, others): (Vec<Expr>, Vec<Expr>) = split_conjunction_owned(filter.predicate.clone())
        .into_iter()
        .partition(|condition| condition.exists(|expr| Ok(is_call(expr))).unwrap_or(false));
    let Some(called) = conjunction(called) else { return Ok(LogicalPlan::Filter(filter)) };
    // Those of a filter below may still be there.
    let taken = filter.input.schema().fields().iter().filter_map(|field| field.name().strip_prefix(CALLED)?.parse::<usize>().ok());
    let first = taken.map(|number| number + 1).fold(filter.input.schema().fields().len(), usize::max);
    let mut calls: Vec<Expr> = vec![];
    let predicate = called.transform_down(|expr| {
        if !is_call(&expr) {
            return Ok(Transformed::no(expr));
        }
        let name = format!("{CALLED}{}", first + calls.len());
        calls.push(expr.alias(name.as_str()));
        Ok(Transformed::yes(Expr::Column(Column::new_unqualified(name))))
    })?;
    let columns: Vec<Expr> = filter.input.schema().columns().into_iter().map(Expr::Column).collect();
    let mut plan = LogicalPlanBuilder::from(Arc::unwrap_or_clone(filter.input));
    if let Some(others) = conjunction(others) {
        plan = plan.filter(others)?;
    }
    plan.project(columns.iter().cloned().chain(calls))?.filter(predicate.data)?.project(columns)?.build()
}

pub(crate) fn is_call(expr: &Expr) -> bool {
    let Expr::ScalarFunction(ScalarFunction { func, .. }) = expr else { return false };
    runs_subquery(func.name())
}

/// Whether a subquery or a lateral item within `plan` reads a query around `plan`.
fn is_read_past(plan: &LogicalPlan) -> bool {
    let reads_past = |node: &LogicalPlan| {
        let around: Vec<DFSchemaRef> = node.inputs().iter().map(|input| input.schema().clone()).collect();
        let is_past = |subquery: &Subquery| further_out(subquery, &around).is_ok_and(|columns| !columns.is_empty());
        let is_lateral = matches!(node, LogicalPlan::Join(join) if lateral_subquery(join).is_some_and(|(lateral, _)| is_past(lateral)));
        Ok(is_lateral || has_expression(node, |expr| subquery_of(expr).is_some_and(is_past))?)
    };
    plan.exists(reads_past).unwrap_or(false)
}

/// A plan's operators, and its optimized form. If DataFusion finds no join for a subquery, all correlated subqueries become calls, and
/// there is no optimized form.
pub(crate) async fn physical_plan(
    session: &SessionState,
    plan: &LogicalPlan,
    state: &State,
) -> Result<(Arc<dyn ExecutionPlan>, Option<LogicalPlan>)> {
    let with_calls =
        || async { Ok::<_, DataFusionError>((Box::pin(of_resolved(session, &everywhere(plan.clone(), state, true)?)).await?.0, None)) };
    match Box::pin(of_resolved(session, plan)).await {
        Err(error) if has_no_join(&error) => with_calls().await,
        // The binder has found all names, so a rule has lost a column on the way to a join.
        Err(error) if is_of_planning(&error) && contains_node(plan, |node| Ok(node.contains_outer_reference()))? => {
            with_calls().await.map_err(|_| error)
        }
        planned => planned.map(|(physical, optimized)| (physical, Some(optimized))),
    }
}

/// Optimizes a plan and makes its operators.
pub(super) async fn of_resolved(session: &SessionState, plan: &LogicalPlan) -> Result<(Arc<dyn ExecutionPlan>, LogicalPlan)> {
    let optimized = session.optimizer().optimize(plan.clone(), session, |_, _| {})?;
    let physical = of_optimized(session, &optimized).await?;
    Ok((physical, optimized))
}

/// A physical plan of an optimized plan.
pub(crate) async fn of_optimized(session: &SessionState, plan: &LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
    session.query_planner().create_physical_plan(plan, session).await.or_else(|error| check_counts(session, plan).and(Err(error)))
}

/// Raises the error of a LIMIT or OFFSET that the optimizer could not compute. DataFusion only calls such a count unsupported.
fn check_counts(session: &SessionState, plan: &LogicalPlan) -> Result<TreeNodeRecursion> {
    plan.apply_throughout(|node| {
        if let LogicalPlan::Limit(_) = node {
            for count in node.expressions().into_iter().filter_map(|count| session.create_physical_expr(count, &DFSchema::empty()).ok()) {
                open_values::computed(&count)?;
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })
}

/// Not of what a statement says, or of the values in it.
fn is_of_planning(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::SchemaError(..) | DataFusionError::Plan(_) | DataFusionError::Internal(_))
}

/// A subquery, or what refers to the query around it, was left over where expressions are to be evaluated.
fn has_no_join(error: &DataFusionError) -> bool {
    let left_over = |message: &String| {
        message.starts_with("Physical plan does not support undecorrelated Subquery")
            || message.starts_with("Physical plan does not support logical expression")
                && ["Exists(", "InSubquery(", "ScalarSubquery(", "OuterReferenceColumn("].iter().any(|what| message.contains(what))
    };
    matches!(error.find_root(), DataFusionError::NotImplemented(message) if left_over(message))
}

pub(crate) fn reads_catalog(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && scan.table_name.schema().is_some_and(|s| s == "pg_catalog" || s == "information_schema")
        {
            found = true;
            return Ok(TreeNodeRecursion::Stop);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// The subquery of `LEFT, LATERAL (…)`, and its name.
pub(crate) fn lateral_subquery(join: &Join) -> Option<(&Subquery, Option<&TableReference>)> {
    match join.right.as_ref() {
        LogicalPlan::Subquery(subquery) => Some((subquery, None)),
        LogicalPlan::SubqueryAlias(SubqueryAlias { input, alias, .. }) => match input.as_ref() {
            LogicalPlan::Subquery(subquery) => Some((subquery, Some(alias))),
            _ => None,
        },
        _ => None,
    }
}

/// `LEFT, LATERAL (…)`: the rows for each row of the left side as a list, which is taken apart again; or the left side's rows with what is made of them.
pub(crate) fn lateral(join: &Join, state: &State) -> Result<Option<LogicalPlan>> {
    let Some((subquery, alias)) = lateral_subquery(join) else { return Ok(None) };
    let filter = join.filter.as_ref().filter(|filter| !matches!(filter, Expr::Literal(ScalarValue::Boolean(Some(true)), _)));
    let keeps_all = match join.join_type {
        JoinType::Inner => false,
        JoinType::Left if filter.is_none() => true,
        _ => return Ok(None),
    };
    if !join.on.is_empty() {
        return Ok(None);
    }
    let left: Vec<Expr> = join.left.schema().columns().into_iter().map(Expr::Column).collect();
    let beside = if keeps_all { None } else { rows_beside(&join.left, &subquery.subquery)? };
    if let Some(rows) = beside {
        let columns = join.right.schema().iter().enumerate().map(|(at, (qualifier, field))| {
            Expr::Column(Column::new_unqualified(made_name(at))).alias_qualified(alias.or(qualifier).cloned(), field.name().as_str())
        });
        let plan = LogicalPlanBuilder::from(rows).project(left.into_iter().chain(columns))?;
        return where_true(plan, filter)?.build().map(Some);
    }

    // Not all that it reads need be of the left side.
    let mut further = outer_references(&subquery.subquery)?;
    further.retain(|(_, column)| !join.left.schema().has_column(column));
    let rows = call(Kind::Rows { keeps_all }, subquery, None, state)?.transform_up(|expr| {
        Ok(match further.iter().find(|(_, column)| expr.try_as_col() == Some(column)) {
            Some((field, column)) => Transformed::yes(Expr::OuterReferenceColumn(field.clone(), column.clone())),
            None => Transformed::no(expr),
        })
    })?;
    let rows = rows.data.alias(LATERAL);
    let list = Column::new_unqualified(LATERAL);
    let mut fields = vec![];
    for (qualifier, field) in join.right.schema().iter() {
        let value = get_field(Expr::Column(list.clone()), field.name().as_str());
        fields.push(value.alias_qualified(alias.or(qualifier).cloned(), field.name().as_str()));
    }
    let plan = LogicalPlanBuilder::from(join.left.as_ref().clone())
        .project(left.iter().cloned().chain([rows]))?
        .unnest_column_with_options(list, UnnestOptions::new().with_preserve_nulls(keeps_all))?
        .project(left.into_iter().chain(fields))?;
    where_true(plan, filter)?.build().map(Some)
}

/// [`lateral`] for `LEFT JOIN LATERAL (…) ON condition`, where the planner has no join for it: the condition goes into the subquery.
pub(super) fn lateral_on_condition(join: &Join, state: &State) -> Result<Option<LogicalPlan>> {
    let Some((subquery, alias)) = lateral_subquery(join).filter(|_| join.join_type == JoinType::Left) else {
        return lateral(join, state);
    };
    let equal = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
    let Some(condition) = conjunction(equal.chain(join.filter.clone())) else { return lateral(join, state) };
    if expr_has_subquery(&condition, &|_| true) {
        let rows = LogicalPlanBuilder::from(subquery.subquery.clone());
        let rows = if let Some(alias) = alias { rows.alias(alias.clone())? } else { rows };
        return outer_join_subqueries::outer_join([&join.left, &rows.build()?], JoinType::Left, &condition, state).map(Some);
    }
    let inner = subquery.subquery.schema().columns();
    let condition = condition.transform_up(|expr| {
        let Expr::Column(column) = expr else { return Ok(Transformed::no(expr)) };
        Ok(Transformed::yes(match join.right.schema().maybe_index_of_column(&column) {
            Some(at) => Expr::Column(inner[at].clone()),
            None => Expr::OuterReferenceColumn(join.left.schema().qualified_field_from_column(&column)?.1.clone(), column),
        }))
    })?;
    let rows = LogicalPlan::Filter(Filter::try_new(condition.data, subquery.subquery.clone())?);
    let mut right = LogicalPlan::Subquery(subquery.with_plan(Arc::new(rows)));
    if let Some(alias) = alias {
        right = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(right), alias.clone())?);
    }
    lateral(&Join { right: Arc::new(right), on: vec![], filter: None, ..join.clone() }, state)
}

fn where_true(plan: LogicalPlanBuilder, filter: Option<&Expr>) -> Result<LogicalPlanBuilder> {
    match filter {
        Some(filter) => plan.filter(filter.clone()),
        None => Ok(plan),
    }
}

fn with_calls(node: LogicalPlan, state: &State, in_conditions: bool) -> Result<Transformed<LogicalPlan>> {
    if let LogicalPlan::Join(join) = &node
        && let Some(plan) = if in_conditions { lateral_on_condition(join, state)? } else { lateral(join, state)? }
    {
        return Ok(Transformed::yes(plan));
    }
    if let LogicalPlan::Subquery(subquery) = &node
        && in_conditions
        && outer_references(&subquery.subquery)?.is_empty()
    {
        // LATERAL, and nothing to wait for.
        return everywhere(subquery.subquery.as_ref().clone(), state, true).map(Transformed::yes);
    }
    let is_filter = matches!(node, LogicalPlan::Filter(_));
    let is_join = matches!(node, LogicalPlan::Join(_));
    let changed = rewritten(node, |expr, _| {
        let is_free =
            subquery_of(&expr).map(|subquery| outer_references(&subquery.subquery)).transpose()?.is_some_and(|read| read.is_empty());
        let stays = match &expr {
            Expr::Exists(_) | Expr::InSubquery(_) => is_join || is_filter && (!in_conditions || is_free),
            _ => is_free,
        };
        match (stays, in_conditions && is_free) {
            (true, true) => with_plan(operand_as_calls(expr, state)?, |plan| everywhere(plan, state, true).map(Transformed::yes)),
            (true, false) => Ok(Transformed::no(expr)),
            (false, _) => as_call(expr, state),
        }
    })?;
    match changed {
        Transformed { data: LogicalPlan::Filter(filter), transformed: true, .. } if in_conditions => {
            calls_below(filter).map(Transformed::yes)
        }
        other => Ok(other),
    }
}

/// `(x IN (SELECT …)) IN (SELECT …)`: what a join compares can have no join of its own.
fn operand_as_calls(expr: Expr, state: &State) -> Result<Expr> {
    let Expr::InSubquery(within) = expr else { return Ok(expr) };
    let operand = within.expr.as_ref().clone().transform_up(|expr| as_call(expr, state))?;
    Ok(Expr::InSubquery(InSubquery { expr: Box::new(operand.data), ..within }))
}

/// A subquery as a call, if it depends on the query around it or is no value of its own.
pub(crate) fn as_call(expr: Expr, state: &State) -> Result<Transformed<Expr>> {
    Ok(match expr {
        Expr::ScalarSubquery(subquery) if !outer_references(&subquery.subquery)?.is_empty() => {
            Transformed::yes(call(Kind::Value, &subquery, None, state)?)
        }
        Expr::Exists(Exists { subquery, negated }) => Transformed::yes(call(Kind::Exists { negated }, &subquery, None, state)?),
        Expr::InSubquery(InSubquery { subquery, negated, expr }) => {
            Transformed::yes(call(Kind::In { negated }, &subquery, Some(*expr), state)?)
        }
        Expr::Case(case) => chosen_subqueries::in_case(case)?,
        Expr::ScalarFunction(call) if call.func.name() == "coalesce" => chosen_subqueries::in_coalesce(call)?,
        other => Transformed::no(other),
    })
}
