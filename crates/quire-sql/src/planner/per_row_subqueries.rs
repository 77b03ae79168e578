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
use datafusion::common::{Column, DFSchemaRef, JoinType, Result, ScalarValue, TableReference, UnnestOptions};
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use datafusion::functions::core::expr_fn::get_field;
use datafusion::logical_expr::expr::{Exists, InSubquery, ScalarFunction};
use datafusion::logical_expr::logical_plan::{Join, Subquery, SubqueryAlias};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::Optimizer;
use datafusion::optimizer::rewrite_set_comparison::RewriteSetComparison;
use datafusion::physical_plan::ExecutionPlan;
use parking_lot::RwLock;
use quire_optimizer::contains_node;
use quire_walk::{PlanWalk, Walk};

use crate::planner::lateral_projections::{made_name, rows_beside};
use crate::planner::node_expressions::{expr_has_subquery, lasting_columns, rewritten, subquery_of, with_plan};
use crate::planner::outer_references::{further_out, outer_references};
use crate::planner::subquery_call::{Kind, call, runs_subquery};
use crate::planner::{
    chosen_subqueries, compared_constants, comparison_keys, constant_types, float_casts, infinite_parts, interval_keys, joins_by_row,
    nested_calls, not_decorrelated, refused_subqueries, row_in_lists, time_zone_casts, type_coercion, untyped_literals, volatile_values,
    window_distances, window_keys, window_ranges,
};

/// The column that has the rows of LATERAL while they are a list.
const LATERAL: &str = "quire:lateral";

/// What a filter's calls are named, with a number.
const CALLED: &str = "quire:called";

pub(crate) type State = Weak<RwLock<SessionState>>;

/// What is yet to be done to a plan that goes into a call: see [`crate::planner::corrections`].
pub(super) type Correct<'a> = &'a dyn Fn(LogicalPlan) -> Result<LogicalPlan>;

/// The plan with its correlated subqueries as calls, when it reads a catalog.
pub(super) fn apply(plan: LogicalPlan, state: &State, correct: Correct<'_>) -> Result<LogicalPlan> {
    if !reads_catalog(&plan)? {
        return Ok(plan);
    }
    everywhere(correct(plan)?, state, false)
}

/// The plan with its types resolved, and with calls for subqueries within which some subquery reads further out than the query around it, and
/// for those that joins would misread.
pub(crate) fn analyzed(session: &SessionState, plan: LogicalPlan, state: &State) -> Result<LogicalPlan> {
    let analyzed = |plan| {
        let plan = untyped_literals::apply(plan)
            .and_then(constant_types::apply)
            .and_then(type_coercion::apply)
            .and_then(|plan| window_ranges::apply(plan, session.config_options().execution.time_zone.as_deref()))
            .and_then(interval_keys::apply)
            .and_then(window_keys::by_peers)
            .and_then(window_distances::apply)?;
        let plan = session.analyzer().execute_and_check(plan, session.config_options(), |_, _| {})?;
        let plan = compared_constants::apply(float_casts::apply(plan)?)?;
        infinite_parts::apply(time_zone_casts::apply(row_in_lists::apply(plan)?, session.config_options())?)
    };
    // The planner refuses some of these before it looks for joins.
    let correlated = has_subquery(&plan, &has_correlation).then(|| plan.clone());
    let plan = match (analyzed(plan), correlated) {
        (Err(error), Some(plan)) if refused_subqueries::is_refusal(&error) => {
            // The outermost that reads a query around it: a call can be given the columns of its own query only.
            let is_one = |subquery: &Subquery| {
                outer_references(&subquery.subquery).is_ok_and(|read| !read.is_empty()) && refused_subqueries::has_refused_part(subquery)
            };
            analyzed(where_needed(plan, state, &is_one)?.data)?
        }
        (analyzed, _) => analyzed?,
    };
    // Not before: a call gives the type that is known then, and IN compares the types that both sides have then.
    // Few queries have one within another at all.
    let is_deep = has_subquery(&plan, &|subquery| has_subquery(&subquery.subquery, &|_| true));
    let plan = if is_deep { where_needed(plan, state, &|subquery| is_read_past(&subquery.subquery))? } else { Transformed::no(plan) };
    let plan = plan.transform_data(|plan| chosen_subqueries::apply(plan, state))?;
    let plan = plan.transform_data(|plan| not_decorrelated::apply(plan, state))?;
    let plan = if plan.transformed { analyzed(plan.data)? } else { plan.data };
    volatile_values::apply(nested_calls::apply(plan)?)
}

/// With `in_conditions`, for EXISTS and IN of filters as well.
fn everywhere(plan: LogicalPlan, state: &State, in_conditions: bool) -> Result<LogicalPlan> {
    nested_calls::apply(plan.transform_up(|node| with_calls(node, state, in_conditions))?.data)
}

/// With calls for the subqueries that need one.
fn where_needed(plan: LogicalPlan, state: &State, needs: &dyn Fn(&Subquery) -> bool) -> Result<Transformed<LogicalPlan>> {
    plan.transform_down(|node| {
        let changed = rewritten(node, |expr, _| {
            if subquery_of(&expr).is_some_and(needs) {
                return as_call(expr, state);
            }
            with_plan(expr, |plan| where_needed(plan, state, needs))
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
    let columns: Vec<Expr> = lasting_columns(filter.input.schema()).map(Expr::Column).collect();
    let mut plan = LogicalPlanBuilder::from(Arc::unwrap_or_clone(filter.input));
    if let Some(others) = conjunction(others) {
        plan = plan.filter(others)?;
    }
    plan.project(columns.iter().cloned().chain(calls))?.filter(predicate.data)?.project(columns)?.build()
}

pub(super) fn is_call(expr: &Expr) -> bool {
    let Expr::ScalarFunction(ScalarFunction { func, .. }) = expr else { return false };
    runs_subquery(func.name())
}

/// Whether a subquery within `plan` reads columns that are not of the query it is in.
fn is_read_past(plan: &LogicalPlan) -> bool {
    let reads_past = |node: &LogicalPlan| {
        let around: Vec<DFSchemaRef> = node.inputs().iter().map(|input| input.schema().clone()).collect();
        let is_past = |subquery: &Subquery| further_out(subquery, &around).is_ok_and(|columns| !columns.is_empty());
        Ok(node.expressions().iter().any(|expr| expr_has_subquery(expr, &is_past)))
    };
    plan.exists(reads_past).unwrap_or(false)
}

/// Whether the plan's own expressions have a subquery that passes the test.
fn has_subquery(plan: &LogicalPlan, test: &dyn Fn(&Subquery) -> bool) -> bool {
    let mut found = false;
    let looked = plan.apply(|node| {
        node.apply_own_expressions(|expr| {
            found |= expr_has_subquery(expr, test);
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    });
    looked.is_ok() && found
}

/// A physical plan of a plan whose types are resolved, and the optimized plan that it was made of; with calls, and without the latter,
/// where the planner finds no join.
pub(crate) async fn physical_plan(
    session: &SessionState,
    plan: &LogicalPlan,
    state: &State,
) -> Result<(Arc<dyn ExecutionPlan>, Option<LogicalPlan>)> {
    match Box::pin(of_resolved(session, plan)).await {
        // Calls are to be analysed.
        Err(error) if has_no_join(&error) => {
            let physical = Box::pin(session.create_physical_plan(&everywhere(without_quantifiers(plan, session)?, state, true)?)).await?;
            Ok((physical, None))
        }
        // All names have been found before: it was lost on the way to a join.
        Err(error) if is_of_planning(&error) && contains_node(plan, |node| Ok(node.contains_outer_reference()))? => {
            let called = everywhere(without_quantifiers(plan, session)?, state, true)?;
            Box::pin(session.create_physical_plan(&called)).await.map(|physical| (physical, None)).map_err(|_| error)
        }
        planned => planned.map(|(physical, optimized)| (physical, Some(optimized))),
    }
}

/// Whether a subquery, or one within it, reads a query around it.
fn has_correlation(subquery: &Subquery) -> bool {
    !subquery.outer_ref_columns.is_empty() || has_subquery(&subquery.subquery, &has_correlation)
}

/// The plan with `x > ALL (SELECT …)` and its kind written with EXISTS, for which there are calls.
fn without_quantifiers(plan: &LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    Optimizer::with_rules(vec![Arc::new(RewriteSetComparison::new())]).optimize(plan.clone(), session, |_, _| {})
}

/// As [`SessionState::create_physical_plan`], without an analysis that has been made.
pub(super) async fn of_resolved(session: &SessionState, plan: &LogicalPlan) -> Result<(Arc<dyn ExecutionPlan>, LogicalPlan)> {
    let optimized = session.optimizer().optimize(plan.clone(), session, |_, _| {})?;
    let physical = of_optimized(session, &optimized).await?;
    Ok((physical, optimized))
}

/// A physical plan of an optimized plan.
pub(crate) async fn of_optimized(session: &SessionState, plan: &LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
    session.query_planner().create_physical_plan(plan, session).await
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

pub(super) fn reads_catalog(plan: &LogicalPlan) -> Result<bool> {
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

/// Whether there are relations in a plan, and all of them are the system's.
pub(crate) fn reads_only_catalogs(plan: &LogicalPlan) -> Result<bool> {
    let (mut catalogs, mut others) = (false, false);
    plan.apply_throughout(|node| {
        // What has no schema is a recursive query, as it reads itself.
        if let LogicalPlan::TableScan(scan) = node
            && let Some(schema) = scan.table_name.schema()
        {
            let is_catalog = schema == "pg_catalog" || schema == "information_schema";
            catalogs |= is_catalog;
            others |= !is_catalog;
        }
        Ok(if others { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(catalogs && !others)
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
pub(super) fn lateral(join: &Join, state: &State, correct: Correct<'_>) -> Result<Option<LogicalPlan>> {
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
    let subquery = subquery.with_plan(Arc::new(correct(subquery.subquery.as_ref().clone())?));
    // Not all that it reads need be of the left side.
    let mut further = outer_references(&subquery.subquery)?;
    further.retain(|(_, column)| !join.left.schema().has_column(column));
    let rows = call(Kind::Rows { keeps_all }, &subquery, None, state)?.transform_up(|expr| {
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

/// Likewise of `LEFT JOIN LATERAL (…) ON condition`, where the planner has no join for it: the condition goes into the subquery.
pub(super) fn lateral_on_condition(join: &Join, state: &State, correct: Correct<'_>) -> Result<Option<LogicalPlan>> {
    let Some((subquery, alias)) = lateral_subquery(join).filter(|_| join.join_type == JoinType::Left) else {
        return lateral(join, state, correct);
    };
    let equal = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
    let Some(condition) = conjunction(equal.chain(join.filter.clone())) else { return lateral(join, state, correct) };
    if expr_has_subquery(&condition, &|_| true) {
        let rows = LogicalPlanBuilder::from(subquery.subquery.clone());
        let rows = if let Some(alias) = alias { rows.alias(alias.clone())? } else { rows };
        return joins_by_row::outer_join([&join.left, &rows.build()?], JoinType::Left, &condition, state, correct).map(Some);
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
    lateral(&Join { right: Arc::new(right), on: vec![], filter: None, ..join.clone() }, state, correct)
}

fn where_true(plan: LogicalPlanBuilder, filter: Option<&Expr>) -> Result<LogicalPlanBuilder> {
    match filter {
        Some(filter) => plan.filter(filter.clone()),
        None => Ok(plan),
    }
}

fn with_calls(node: LogicalPlan, state: &State, in_conditions: bool) -> Result<Transformed<LogicalPlan>> {
    if let LogicalPlan::Join(join) = &node
        && let Some(plan) = if in_conditions { lateral_on_condition(join, state, &Ok)? } else { lateral(join, state, &Ok)? }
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
        Expr::InSubquery(within) => {
            let InSubquery { subquery, negated, expr } = comparison_keys::among_keys(within)?;
            Transformed::yes(call(Kind::In { negated }, &subquery, Some(*expr), state)?)
        }
        Expr::Case(case) => chosen_subqueries::in_case(case)?,
        Expr::ScalarFunction(call) if call.func.name() == "coalesce" => chosen_subqueries::in_coalesce(call)?,
        other => Transformed::no(other),
    })
}
