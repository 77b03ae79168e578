//! Puts a [`LockRows`] node between the sort and the limit of each query that locks rows.
//!
//! The scans of the locked tables compute [row handles](crate::transaction::row_handles), which a projection hides at once, so that the
//! query is planned as if it locked nothing. Here the handles are passed up to the query's [mark](super::lock_rows::MARK).

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::logical_plan::{FetchType, SkipType, Sort};
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, LogicalPlanBuilder, Projection, Union, cast};
use quire_functions::functions::{TERM, sql_error};
use quire_optimizer::{contains_node, guarded, has_expression, is_guard};
use quire_walk::{PlanWalk, Walk};

use crate::SqlError;
use crate::planner::lock_rows::{LockRows, LockTarget, locks_rows, mark_of};
use crate::planner::node_expressions::subquery_of;
use crate::planner::volatile_values::{plan_varies, sorted_first};
use crate::transaction::row_handles::{HANDLE_COLUMN, MakeHandles};

/// With SKIP LOCKED and a limit, the sort keeps so many rows more than the limit. The query runs again without a limit if others hold more.
const SPARE_ROWS: usize = 256;

/// The plan with such nodes in the places of the marks.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(locks_rows(node)))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Limit(limit) if mark_of(&limit).is_some() => placed(limit).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// The query of a marked limit, locking its rows.
fn placed(limit: Limit) -> Result<LogicalPlan> {
    let mark = mark_of(&limit).unwrap_or_default();
    let keeps_handles = matches!(mark.first(), Some(Expr::Literal(ScalarValue::Boolean(Some(true)), _)));
    let (skip, fetch) = (mark.get(1).cloned().map(Box::new), limit.fetch.clone());
    let limited = |rows: LogicalPlan| match (&skip, &fetch) {
        (None, None) => rows,
        _ => LogicalPlan::Limit(Limit { skip: skip.clone(), fetch: fetch.clone(), input: Arc::new(rows) }),
    };
    let mut shown: Vec<Expr> = limit.input.schema().columns().into_iter().map(Expr::Column).collect();
    let mut targets = vec![];
    let rows = with_handles(limit.input.as_ref().clone(), &mut targets)?.data;
    if targets.is_empty() {
        return Ok(limited(rows));
    }
    if keeps_handles {
        shown.extend(handle_columns(&rows, &targets)?);
    }
    let counts: Vec<&Expr> = fetch.iter().flat_map(|fetch| std::iter::once(fetch).chain(&skip)).map(|count| count.as_ref()).collect();
    let has = |test: fn(&Expr) -> bool| counts.iter().any(|count| count.exists(|part| Ok(test(part))).unwrap_or(true));
    if has(|part| matches!(part, Expr::ScalarFunction(call) if call.func.name() == TERM)) {
        // WITH TIES, which cannot skip rows: the limit has to see the sort.
        return LogicalPlanBuilder::from(locked(limited(rows), targets, &[])?).project(shown)?.build();
    }
    let are_late = has(|part| part.is_volatile_node() || subquery_of(part).is_some());
    let rows = below_volatile_lists(rows, &|rows| locked(rows, targets.clone(), if are_late { counts.as_slice() } else { &[] }))?;
    Ok(limited(LogicalPlanBuilder::from(rows).project(shown)?.build()?))
}

/// The rows, locked. The guards keep the sort in its place, and run-time filters out.
fn locked(mut rows: LogicalPlan, targets: Vec<LockTarget>, counts: &[&Expr]) -> Result<LogicalPlan> {
    let names: Vec<String> = (0..counts.len()).map(|at| format!("quire:lock_count:{at}")).collect();
    if !counts.is_empty() {
        let counts = counts.iter().zip(&names).map(|(count, name)| cast((*count).clone(), DataType::Int64).alias(name));
        let columns: Vec<Expr> = rows.schema().columns().into_iter().map(Expr::Column).chain(counts).collect();
        rows = LogicalPlanBuilder::from(rows).project(columns)?.build()?;
    }
    Ok(guarded(LockRows::new(guarded(rows), targets, names).into_plan()))
}

/// Has the rows locked before their select list calls volatile functions, which are to see only the rows that the query gives.
fn below_volatile_lists(rows: LogicalPlan, lock: &dyn Fn(LogicalPlan) -> Result<LogicalPlan>) -> Result<LogicalPlan> {
    let rows = sorted_first(rows)?.data;
    let is_list = matches!(rows, LogicalPlan::Projection(_)) && !has_expression(&rows, |expr| subquery_of(expr).is_some())?;
    if !is_list || !plan_varies(&rows)? {
        return lock(rows);
    }
    rows.map_children(|input| below_volatile_lists(input, lock).map(Transformed::yes)).map(|rows| rows.data)
}

fn handle_columns(plan: &LogicalPlan, targets: &[LockTarget]) -> Result<Vec<Expr>> {
    let column = |target: &LockTarget| plan.schema().qualified_field_with_unqualified_name(&target.column).map(Column::from);
    targets.iter().map(|target| column(target).map(Expr::Column)).collect()
}

/// The plan with the handles that it hides as further columns. Adds a target for each.
fn with_handles(plan: LogicalPlan, targets: &mut Vec<LockTarget>) -> Result<Transformed<LogicalPlan>> {
    let first = targets.len();
    if let Some((list, maker)) = hidden_handles(&plan) {
        let column = format!("{HANDLE_COLUMN}{first}");
        let mut items = list.expr.clone();
        let handles = items.pop().map(|handles| handles.unalias().alias(&column));
        items.extend(handles);
        targets.push(LockTarget { column, locker: maker.locker.clone() });
        return Projection::try_new(items, list.input.clone()).map(|list| Transformed::yes(LogicalPlan::Projection(list)));
    }
    let is_union = matches!(plan, LogicalPlan::Union(_));
    let changed = plan.map_children(|input| {
        if is_union {
            // The partitions of a table share one column.
            targets.truncate(first);
        }
        with_handles(input, targets)
    })?;
    if !changed.transformed {
        return Ok(changed);
    }
    Ok(Transformed::yes(match changed.data {
        LogicalPlan::Projection(Projection { mut expr, input, .. }) => {
            expr.extend(handle_columns(&input, &targets[first..])?);
            LogicalPlan::Projection(Projection::try_new(expr, input)?)
        }
        LogicalPlan::Union(union) => LogicalPlan::Union(Union::try_new(union.inputs)?),
        LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Window(_) => {
            return Err(sql_error(SqlError::unsupported("a locking clause above groups or windows")));
        }
        other => other.recompute_schema()?,
    }))
}

/// If the plan hides the handles of a scan: the projection that has them as its last column, and their function.
fn hidden_handles(plan: &LogicalPlan) -> Option<(&Projection, &MakeHandles)> {
    let LogicalPlan::Projection(hiding) = plan else { return None };
    let LogicalPlan::Projection(list) = hiding.input.as_ref() else { return None };
    let Expr::Alias(last) = list.expr.last()? else { return None };
    let Expr::ScalarFunction(call) = last.expr.as_ref() else { return None };
    call.func.inner().downcast_ref::<MakeHandles>().filter(|_| last.name == HANDLE_COLUMN).map(|maker| (list, maker))
}

/// An optimized plan in which each node with SKIP LOCKED knows the limit above it. For the other nodes the optimizer has moved the limit
/// below them.
pub(crate) fn with_limits(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(LockRows::of(node).is_some_and(LockRows::skips)))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        let LogicalPlan::Limit(limit) = &node else { return Ok(Transformed::no(node)) };
        match (limit.get_skip_type()?, limit.get_fetch_type()?) {
            (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) => {
                node.map_children(|input| told(input, skip.saturating_add(fetch)))
            }
            _ => Ok(Transformed::no(node)),
        }
    })?;
    Ok(changed.data)
}

/// Whether a node gives each row of its input once, in their order.
fn gives_every_row(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_)) || is_guard(plan)
}

/// The plan of which only so many rows are read.
fn told(plan: LogicalPlan, enough: usize) -> Result<Transformed<LogicalPlan>> {
    let Some(node) = LockRows::of(&plan).filter(|node| node.skips() && node.enough.is_none()) else {
        return if gives_every_row(&plan) { plan.map_children(|input| told(input, enough)) } else { Ok(Transformed::no(plan)) };
    };
    let mut node = LockRows { enough: Some(enough), ..node.clone() };
    if !plan_varies(&node.input)? {
        let rows = enough.saturating_add(SPARE_ROWS);
        let cut = first_rows(node.input.clone(), rows)?;
        node.uncut = Some((rows, std::mem::replace(&mut node.input, cut)));
    }
    Ok(Transformed::yes(node.into_plan()))
}

fn first_rows(plan: LogicalPlan, rows: usize) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Sort(sort) => Ok(LogicalPlan::Sort(Sort { fetch: Some(sort.fetch.map_or(rows, |own| own.min(rows))), ..sort })),
        plan if gives_every_row(&plan) => plan.map_children(|input| first_rows(input, rows).map(Transformed::yes)).map(|plan| plan.data),
        plan => LogicalPlanBuilder::from(plan).limit(0, Some(rows))?.build(),
    }
}
