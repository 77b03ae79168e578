//! Runs correlated subqueries that the planner cannot turn into joins: once for each distinct set of outer values, or once for each row if
//! they are volatile.
//!
//! Catalog queries, from `psql` and from drivers, have many such subqueries over few rows. So in those queries a subquery in a select list
//! becomes a call of an asynchronous function, which puts the outer values into the subquery's plan and runs it; a nested subquery is
//! treated in the same way when it runs. EXISTS and IN in filters, which become joins, are left alone. Any other query gets calls only if
//! the planner finds no join for it: slow, but correct. The function is in `subquery_call`.
//!
//! The planner decorrelates from the inside out, each subquery with its immediate parent. So it has no join for a subquery that reads
//! columns of a query further out ("suppliers of all parts": NOT EXISTS a part such that NOT EXISTS a supply of the part by the supplier).
//! In any query, the subquery directly in the query that has those columns becomes a call before the planner tries, except in the condition
//! of a join, which cannot await a call.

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

use crate::correlation::{expr_has_subquery, further_out, outer_references, subquery_of};
use crate::node_expressions::{rewritten, with_plan};
use crate::subqueries::lateral_projections::{made_name, rows_beside};
use crate::subqueries::subquery_call::{Kind, call, runs_subquery};
use crate::subqueries::{chosen_subqueries, nested_calls, open_values, outer_join_subqueries};

/// The name of the column that holds a lateral subquery's rows as a list.
const LATERAL: &str = "quire:lateral";

/// The name prefix of the columns that hold the results of a filter's subquery calls.
const CALLED: &str = "quire:called";

pub type State = Weak<RwLock<SessionState>>;

/// If a plan reads a system catalog, replaces its correlated subqueries with per-row calls.
pub(crate) fn over_catalogs(plan: LogicalPlan, state: &State) -> Result<LogicalPlan> {
    if reads_catalog(&plan)? { everywhere(plan, state, false) } else { Ok(plan) }
}

/// Replaces a plan's correlated subqueries with per-row calls. EXISTS and IN in filters are replaced only with `in_conditions`.
fn everywhere(plan: LogicalPlan, state: &State, in_conditions: bool) -> Result<LogicalPlan> {
    nested_calls::apply(plan.transform_up(|node| with_calls(node, state, in_conditions))?.data)
}

/// Replaces with per-row calls the correlated subqueries that DataFusion rejects, and those that contain a subquery with references further
/// out.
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

/// Moves a filter's subquery calls into a projection below it, after the filter's other conditions. The planner may push a condition into a
/// join, which cannot await a call.
pub(crate) fn calls_below(filter: Filter) -> Result<LogicalPlan> {
    let (called, others): (Vec<Expr>, Vec<Expr>) = split_conjunction_owned(filter.predicate.clone())
        .into_iter()
        .partition(|condition| condition.exists(|expr| Ok(is_call(expr))).unwrap_or(false));
    let Some(called) = conjunction(called) else { return Ok(LogicalPlan::Filter(filter)) };
    // The call columns of a filter below may still be there.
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

/// Optimizes a plan, and returns its physical plan and its optimized form. If DataFusion cannot decorrelate a subquery, all correlated
/// subqueries are run once for each row, and no optimized form is returned.
pub async fn physical_plan(
    session: &SessionState,
    plan: &LogicalPlan,
    state: &State,
) -> Result<(Arc<dyn ExecutionPlan>, Option<LogicalPlan>)> {
    let planned = Box::pin(of_resolved(session, plan)).await;
    or_with_calls(planned, session, plan, state).await
}

/// Passes on the physical and the optimized plan that were made of `plan`. If planning has failed at a subquery, plans again with all
/// correlated subqueries as per-row calls.
pub async fn or_with_calls(
    planned: Result<(Arc<dyn ExecutionPlan>, LogicalPlan)>,
    session: &SessionState,
    plan: &LogicalPlan,
    state: &State,
) -> Result<(Arc<dyn ExecutionPlan>, Option<LogicalPlan>)> {
    let with_calls =
        || async { Ok::<_, DataFusionError>((Box::pin(of_resolved(session, &everywhere(plan.clone(), state, true)?)).await?.0, None)) };
    match planned {
        Err(error) if has_no_join(&error) => with_calls().await,
        // The binder has found all names, so a rule has lost a column on the way to a join.
        Err(error) if is_of_planning(&error) && contains_node(plan, |node| Ok(node.contains_outer_reference()))? => {
            with_calls().await.map_err(|_| error)
        }
        planned => planned.map(|(physical, optimized)| (physical, Some(optimized))),
    }
}

/// Optimizes a logical plan and builds its physical plan. Returns the physical and the optimized plan.
pub(super) async fn of_resolved(session: &SessionState, plan: &LogicalPlan) -> Result<(Arc<dyn ExecutionPlan>, LogicalPlan)> {
    let optimized = session.optimizer().optimize(plan.clone(), session, |_, _| {})?;
    let physical = of_optimized(session, &optimized).await?;
    Ok((physical, optimized))
}

/// Builds the physical plan for an optimized logical plan.
pub async fn of_optimized(session: &SessionState, plan: &LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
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

/// Whether an error arose in the planner itself, and not from the statement's meaning or values.
fn is_of_planning(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::SchemaError(..) | DataFusionError::Plan(_) | DataFusionError::Internal(_))
}

/// Whether an error says that a subquery or an outer reference was left in the plan because it could not be decorrelated.
fn has_no_join(error: &DataFusionError) -> bool {
    let left_over = |message: &String| {
        message.starts_with("Physical plan does not support undecorrelated Subquery")
            || message.starts_with("Physical plan does not support logical expression")
                && ["Exists(", "InSubquery(", "ScalarSubquery(", "OuterReferenceColumn("].iter().any(|what| message.contains(what))
    };
    matches!(error.find_root(), DataFusionError::NotImplemented(message) if left_over(message))
}

pub fn reads_catalog(plan: &LogicalPlan) -> Result<bool> {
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

/// Returns the subquery and alias of a join's right side, if that side is LATERAL.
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

/// Plans a lateral join without decorrelation: as extra columns of the left side if possible, or else as a per-row call whose list of rows
/// is unnested. Returns `None` for other joins.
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

    // The subquery may also read columns of a query further out.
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

/// Plans a lateral join as [`lateral`] does, but first moves the ON condition of a LEFT JOIN into the subquery.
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
        // An uncorrelated LATERAL needs no call.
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

/// Replaces the subqueries in the left operand of an IN, as in `(x IN (SELECT …)) IN (SELECT …)`, with function calls that run them per
/// row. The operand becomes a join key, which cannot contain another join.
fn operand_as_calls(expr: Expr, state: &State) -> Result<Expr> {
    let Expr::InSubquery(within) = expr else { return Ok(expr) };
    let operand = within.expr.as_ref().clone().transform_up(|expr| as_call(expr, state))?;
    Ok(Expr::InSubquery(InSubquery { expr: Box::new(operand.data), ..within }))
}

/// Replaces an EXISTS, an IN or a correlated scalar subquery with a per-row call. For a CASE or `coalesce`, restricts its calls to the rows
/// that need them.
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
