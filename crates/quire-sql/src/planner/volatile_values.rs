//! Computes volatile expressions, such as `random()`, once where the query names them, however often the name is used.
//!
//! Some of DataFusion's rules replace a column by the expression behind it. A node above each projection or grouping with volatile
//! expressions stops them ([`quire_optimizer::once`]). Where the query has no name for the value, as in `ORDER BY random()` and
//! `coalesce(f(x), -x)`, it gets a column of its own: a sort asks its input for what it still needs, and coalesce is planned as a CASE
//! that evaluates its argument twice. Operands of groups and windows [have columns already](super::volatile_operands).
//!
//! Volatile values that are selected but not sorted by are computed after the sort: `SELECT nextval('s'), name … ORDER BY name` numbers the
//! rows in that order, and with LIMIT uses no more numbers than it shows. Likewise after functions that give rows: `SELECT unnest(a), random()`
//! has another value in each.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result, TableReference};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::logical_plan::{Sort, SubqueryAlias};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Projection};
use parking_lot::Mutex;
use quire_optimizer::{contains_expression, contains_node, copy_of, has_expression, is_once, once, varies};
use quire_walk::{PlanWalk, Walk};

use crate::planner::lock_rows::locks_rows;
use crate::planner::node_expressions::rewritten;
use crate::planner::own_columns::{Maker, columns_of};

const NAMED: Maker = Maker { name: "quire:once", asked_twice, holds: true };
/// What columns are called that such values are computed from when rows are sorted, with a number.
const GIVEN: &str = "quire:given";
/// What the planner calls the lists of a select list that it makes rows of.
const UNNEST_PLACEHOLDER: &str = "__unnest_placeholder";
/// What subqueries with such values are called, with a number.
const APART: &str = "quire:varying";

/// The function that runs a subquery with such values for each row (`subquery_call`), of whose plan nothing is seen.
pub(super) const VARYING_CALL: &str = "quire_apply_varying";

/// Whether a plan would give other rows if it ran again on the same tables, or locks rows.
pub(crate) fn plan_varies(plan: &LogicalPlan) -> Result<bool> {
    let is_call = |expr: &Expr| matches!(expr, Expr::ScalarFunction(call) if call.func.name() == VARYING_CALL);
    contains_node(plan, |node| Ok(locks_rows(node) || node.expressions().iter().any(varies) || has_expression(node, is_call)?))
}

/// The plan with a name of its own in each subquery that has such values. DataFusion takes subqueries that read alike for one, and
/// `(SELECT random()) = (SELECT random())` for true.
pub(crate) fn subqueries_apart(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_varying = |expr: &Expr| matches!(expr, Expr::ScalarSubquery(subquery) if plan_varies(&subquery.subquery).unwrap_or(true));
    if !contains_expression(&plan, is_varying)? {
        return Ok(plan);
    }
    let mut count = 0;
    let changed = plan.transform_up_throughout(|node| {
        rewritten(node, |expr, _| match &expr {
            Expr::ScalarSubquery(subquery) if is_varying(&expr) => {
                count += 1;
                let named = SubqueryAlias::try_new(subquery.subquery.clone(), TableReference::bare(format!("{APART}{count}")))?;
                Ok(Transformed::yes(Expr::ScalarSubquery(subquery.with_plan(Arc::new(LogicalPlan::SubqueryAlias(named))))))
            }
            _ => Ok(Transformed::no(expr)),
        })
    })?;
    Ok(changed.data)
}

/// The plan with such values computed once. Its types are resolved.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if plan_varies(&plan)? { held(plan, false).map(|held| held.data) } else { Ok(plan) }
}

/// `is_read`: whether something above reads the plan's columns, and does more than to pass them on.
fn held(plan: LogicalPlan, is_read: bool) -> Result<Transformed<LogicalPlan>> {
    sorted_first(plan)?.transform_data(unnested_first)?.transform_data(|plan| held_as_it_is(plan, is_read))
}

/// A sort of selected rows with the values that differ from call to call above it, but for those that it sorts by.
pub(super) fn sorted_first(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Sort(Sort { expr: order, input, fetch }) = &plan else { return Ok(Transformed::no(plan)) };
    let LogicalPlan::Projection(selected) = input.as_ref() else { return Ok(Transformed::no(plan)) };
    let sorted_by = |column: &Column| order.iter().any(|sorted| sorted.expr.column_refs().contains(column));
    let Some((rows, above)) = put_off(selected, &sorted_by)? else { return Ok(Transformed::no(plan)) };
    rows.sort_with_limit(order.clone(), *fetch)?.project(above)?.build().map(Transformed::yes)
}

/// The rows that a select list's functions give, with such values of that list above them.
fn unnested_first(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Unnest(unnest) = &plan else { return Ok(Transformed::no(plan)) };
    let LogicalPlan::Projection(selected) = unnest.input.as_ref() else { return Ok(Transformed::no(plan)) };
    let is_selected = unnest.exec_columns.iter().all(|column| column.name.starts_with(UNNEST_PLACEHOLDER));
    if !is_selected || unnest.schema.fields().len() != selected.expr.len() {
        return Ok(Transformed::no(plan));
    }
    let Some((rows, mut above)) = put_off(selected, &|column| unnest.exec_columns.contains(column))? else {
        return Ok(Transformed::no(plan));
    };
    // Items have other names than their lists.
    for (item, column) in above.iter_mut().zip(unnest.schema.columns()).filter(|(item, _)| item.try_as_col().is_some()) {
        *item = Expr::Column(column);
    }
    rows.unnest_columns_with_options(unnest.exec_columns.clone(), unnest.options.clone())?.project(above)?.build().map(Transformed::yes)
}

/// A select list in two steps: its rows without such values, but for those that are needed, and the list that adds them. `None` if it is one step.
fn put_off(selected: &Projection, is_needed: &dyn Fn(&Column) -> bool) -> Result<Option<(LogicalPlanBuilder, Vec<Expr>)>> {
    let has_query = |expr: &Expr| expr.exists(|expr| Ok(matches!(expr, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_))));
    let (mut below, mut above, mut given) = (vec![], vec![], vec![]);
    for (expr, column) in selected.expr.iter().zip(selected.schema.columns()) {
        if !varies(expr) || is_needed(&column) || has_query(expr)? {
            below.push(expr.clone());
            above.push(Expr::Column(column));
            continue;
        }
        let late = expr.clone().transform_up(|expr| match expr {
            Expr::Column(read) => {
                let place = given.iter().position(|known| *known == read).unwrap_or(given.len());
                if place == given.len() {
                    given.push(read);
                }
                Ok(Transformed::yes(Expr::Column(Column::new_unqualified(format!("{GIVEN}{place}")))))
            }
            other => Ok(Transformed::no(other)),
        })?;
        above.push(late.data.alias_qualified(column.relation, column.name));
    }
    if below.is_empty() || below.len() == above.len() {
        return Ok(None);
    }
    below.extend(given.into_iter().enumerate().map(|(place, read)| Expr::Column(read).alias(format!("{GIVEN}{place}"))));
    Ok(Some((LogicalPlanBuilder::from(selected.input.as_ref().clone()).project(below)?, above)))
}

fn held_as_it_is(plan: LogicalPlan, is_read: bool) -> Result<Transformed<LogicalPlan>> {
    let is_held = is_once(&plan);
    let reads = match &plan {
        _ if is_held => false,
        LogicalPlan::Limit(_) | LogicalPlan::SubqueryAlias(_) => is_read,
        // The planner makes joins of those that depend on the row around them, and has to see what they select.
        LogicalPlan::Subquery(subquery) => subquery.outer_ref_columns.is_empty(),
        _ => true,
    };
    let plan = plan.map_own_subqueries(|query| held(query, false))?;
    let plan = plan.transform_sibling(|plan| plan.map_children(|input| held(input, reads)))?;
    let plan = plan.transform_data(with_own_columns)?;
    plan.transform_data(|plan| {
        let varying = if is_read && !is_held { varying_columns(&plan) } else { vec![] };
        Ok(if varying.is_empty() { Transformed::no(plan) } else { Transformed::yes(once(plan, varying)) })
    })
}

/// The columns of a projection or grouping that may differ from call to call.
fn varying_columns(plan: &LogicalPlan) -> Vec<Column> {
    let exprs = match plan {
        LogicalPlan::Projection(projection) => projection.expr.as_slice(),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.as_slice(),
        _ => return vec![],
    };
    let columns = plan.schema().columns().into_iter();
    columns.zip(exprs).filter(|(_, expr)| varies(expr)).map(|(column, _)| column).collect()
}

/// A node whose own expressions would be asked for such a value twice, with a column for it below.
fn with_own_columns(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Sort(sort) if sort.expr.iter().any(|sorted| varies(&sorted.expr)) => by_columns(sort).map(Transformed::yes),
        // Where the planner makes a join of IN, it looks for the column in a select list.
        LogicalPlan::Subquery(query) if ends_held(&query.subquery) => {
            let columns = columns_of(query.subquery.schema());
            let rows = LogicalPlanBuilder::from(query.subquery.clone()).project(columns)?.build()?;
            Ok(Transformed::yes(LogicalPlan::Subquery(query.with_plan(Arc::new(rows)))))
        }
        other => NAMED.with_columns(other),
    }
}

/// Whether no select list stands above the node that holds a plan's values.
fn ends_held(plan: &LogicalPlan) -> bool {
    match plan.inputs().as_slice() {
        _ if matches!(plan, LogicalPlan::Projection(_)) => false,
        inputs => is_once(plan) || inputs.iter().any(|input| ends_held(input)),
    }
}

fn by_columns(mut sort: Sort) -> Result<LogicalPlan> {
    let (columns, mut own) = (columns_of(sort.input.schema()), NAMED.below(sort.input));
    for sorted in &mut sort.expr {
        sorted.expr = own.settled(std::mem::take(&mut sorted.expr))?;
    }
    own.rows()?.sort_with_limit(sort.expr, sort.fetch)?.project(columns)?.build()
}

/// Of coalesce each but the last is asked whether it is NULL, and once more; unless only columns and constants follow the first.
fn asked_twice(expr: &Expr) -> &[Expr] {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return &[] };
    let is_at_hand = |arg: &Expr| {
        matches!(arg, Expr::Column(_) | Expr::Literal(..)) || matches!(arg, Expr::Cast(cast) if cast.expr.as_literal().is_some())
    };
    match args.split_last() {
        Some((_, first)) if func.name() == "coalesce" && !args[1..].iter().all(is_at_hand) => first,
        _ => &[],
    }
}

/// The WITH queries that a statement has named so far. The planner gives each place a copy of the plan, whose inputs are the same.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    known: Mutex<Vec<(Arc<LogicalPlan>, u64)>>,
}

impl Copies {
    /// The plan of a relation that is named without a schema. If it gives other rows each time, it is a copy.
    pub(crate) fn of_named(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        static NUMBERS: AtomicU64 = AtomicU64::new(1);
        let Some(query) = behind_names(&plan).filter(|query| plan_varies(query).unwrap_or(true)) else { return Ok(plan) };
        let mut known = self.known.lock();
        let number = match known.iter().find(|(other, _)| Arc::ptr_eq(other, query)) {
            Some((_, number)) => *number,
            None => {
                let number = NUMBERS.fetch_add(1, Ordering::Relaxed);
                known.push((query.clone(), number));
                number
            }
        };
        Ok(copy_of(number, plan))
    }
}

fn behind_names(plan: &LogicalPlan) -> Option<&Arc<LogicalPlan>> {
    let LogicalPlan::SubqueryAlias(named) = plan else { return None };
    Some(behind_names(&named.input).unwrap_or(&named.input))
}
