//! Computes volatile expressions, such as `random()`, once where the query names them, however often the name is used.
//!
//! Some of DataFusion's rules replace a column by the expression behind it. A node above each projection or grouping with volatile
//! expressions stops them ([`quire_optimizer::once`]). Where the query has no name for the value, as in `ORDER BY random()` and
//! `coalesce(random(), 0)`, it gets a column of its own: a sort asks its input for what it still needs, and coalesce is planned as a CASE
//! that evaluates its argument twice. So does `avg(random())`, which is a sum and a count.
//!
//! Volatile values that are selected but not sorted by are computed after the sort: `SELECT nextval('s'), name … ORDER BY name` numbers the
//! rows in that order, and with LIMIT uses no more numbers than it shows. Likewise after functions that give rows: `SELECT unnest(a), random()`
//! has another value in each.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result, TableReference};
use datafusion::logical_expr::expr::{AggregateFunctionParams, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::{Aggregate, Sort, SubqueryAlias, Window};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, LogicalPlanBuilder, Projection};
use parking_lot::Mutex;
use quire_optimizer::{contains_expression, contains_node, copy_of, has_expression, is_once, once, varies};
use quire_walk::{PlanWalk, Walk};

use crate::planner::aggregates_in_order::function;
use crate::planner::node_expressions::rewritten;

/// What columns for such values are called, with a number.
const NAMED: &str = "quire:once";
/// What columns are called that such values are computed from when rows are sorted, with a number.
const GIVEN: &str = "quire:given";
/// What the planner calls the lists of a select list that it makes rows of.
const UNNEST_PLACEHOLDER: &str = "__unnest_placeholder";
/// What subqueries with such values are called, with a number.
const APART: &str = "quire:varying";

/// The function that runs a subquery with such values for each row (`subquery_call`), of whose plan nothing is seen.
pub(super) const VARYING_CALL: &str = "quire_apply_varying";

/// Whether a plan would give other rows if it ran again on the same tables.
pub(crate) fn plan_varies(plan: &LogicalPlan) -> Result<bool> {
    let is_call = |expr: &Expr| matches!(expr, Expr::ScalarFunction(call) if call.func.name() == VARYING_CALL);
    contains_node(plan, |node| Ok(node.expressions().iter().any(varies) || has_expression(node, is_call)?))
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
fn sorted_first(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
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
        LogicalPlan::Projection(projection) if projection.expr.iter().any(asks_twice) => {
            let Projection { mut expr, input, .. } = projection;
            let (names, mut own) = (NamePreserver::new_for_projection(), Own::default());
            for expr in &mut expr {
                let name = names.save(expr);
                *expr = name.restore(own.read(std::mem::take(expr))?);
            }
            own.above(input)?.project(expr)?.build().map(Transformed::yes)
        }
        LogicalPlan::Filter(filter) if asks_twice(&filter.predicate) => {
            let Filter { predicate, input, .. } = filter;
            let columns = columns_of(&input);
            let mut own = Own::default();
            let predicate = own.read(predicate)?;
            own.above(input)?.filter(predicate)?.project(columns)?.build().map(Transformed::yes)
        }
        LogicalPlan::Window(window) if window.window_expr.iter().any(|expr| keys_of(expr).any(varies)) => {
            over_columns(window).map(Transformed::yes)
        }
        LogicalPlan::Aggregate(groups) if !averaged(&groups.aggr_expr).is_empty() => of_columns(groups).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    }
}

/// The sum and the count of an average read the same values.
fn of_columns(groups: Aggregate) -> Result<LogicalPlan> {
    let (names, mut own) = (NamePreserver::new_for_projection(), Own::default());
    let shared: Vec<_> = averaged(&groups.aggr_expr).into_iter().map(|(count, value)| (count, value, own.column(value.clone()))).collect();
    let read = |expr: &Expr| {
        let filter = function(expr).map(|function| &function.params.filter);
        let column = |part: &Expr| {
            shared.iter().find(|(count, value, _)| Some(&count.filter) == filter && *value == part).map(|(.., own)| own.clone())
        };
        let read = expr.clone().transform_down(|part| Ok(column(&part).map_or(Transformed::no(part), Transformed::yes)))?;
        Ok(names.save(expr).restore(read.data))
    };
    let aggregates = groups.aggr_expr.iter().map(read).collect::<Result<_>>()?;
    let rows = Arc::new(own.above(groups.input)?.build()?);
    Aggregate::try_new(rows, groups.group_expr, aggregates).map(LogicalPlan::Aggregate)
}

/// Such values that a count and a sum both have, as their argument or filter, each with its count. Aggregates that are written apart have
/// different filters: `syntax::repeated_aggregates`.
fn averaged(aggregates: &[Expr]) -> Vec<(&AggregateFunctionParams, &Expr)> {
    let called = |name: &'static str| {
        aggregates.iter().filter_map(function).filter(move |function| function.func.name() == name).map(|function| &function.params)
    };
    let has = |sum: &AggregateFunctionParams, value: &Expr| {
        sum.args.iter().chain(sum.filter.as_deref()).any(|given| given.exists(|part| Ok(part == value)).unwrap_or(false))
    };
    let counted = called("count").flat_map(|count| count.args.iter().chain(count.filter.as_deref()).map(move |value| (count, value)));
    counted.filter(|(count, value)| varies(value) && called("sum").any(|sum| sum.filter == count.filter && has(sum, value))).collect()
}

fn by_columns(sort: Sort) -> Result<LogicalPlan> {
    let columns = columns_of(&sort.input);
    let mut own = Own::default();
    let order: Vec<_> = sort
        .expr
        .into_iter()
        .map(|mut sorted| {
            if varies(&sorted.expr) {
                sorted.expr = own.column(sorted.expr);
            }
            sorted
        })
        .collect();
    own.above(sort.input)?.sort_with_limit(order, sort.fetch)?.project(columns)?.build()
}

/// What a window is divided and ordered by.
fn keys_of(expr: &Expr) -> impl Iterator<Item = &Expr> {
    let function = match expr {
        Expr::Alias(alias) => alias.expr.as_ref(),
        other => other,
    };
    let params = match function {
        Expr::WindowFunction(function) => Some(&function.params),
        _ => None,
    };
    params.into_iter().flat_map(|params| params.partition_by.iter().chain(params.order_by.iter().map(|sorted| &sorted.expr)))
}

/// Rows are sorted for a window, and then asked for its keys again. Its functions have the same keys.
fn over_columns(window: Window) -> Result<LogicalPlan> {
    let columns: Vec<Expr> = window.schema.columns().into_iter().map(Expr::Column).collect();
    let (names, mut own) = (NamePreserver::new_for_projection(), Own::default());
    let functions = window.window_expr.into_iter().map(|expr| {
        let name = names.save(&expr);
        let Expr::WindowFunction(mut function) = expr.clone().unalias() else { return expr };
        let params = &mut function.params;
        let keys = params.partition_by.iter_mut().chain(params.order_by.iter_mut().map(|sorted| &mut sorted.expr));
        keys.filter(|key| varies(key)).for_each(|key| *key = own.shared_column(std::mem::take(key)));
        name.restore(Expr::WindowFunction(function))
    });
    let functions: Vec<Expr> = functions.collect();
    own.above(window.input)?.window(functions)?.project(columns)?.build()
}

fn columns_of(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

/// Whether coalesce has such a value before its last: each but that is asked for once to know whether it is NULL, and once more.
fn asks_twice(expr: &Expr) -> bool {
    expr.exists(|expr| Ok(first_of_coalesce(expr).is_some_and(|first| first.iter().any(varies)))).unwrap_or(false)
}

fn first_of_coalesce(expr: &Expr) -> Option<&[Expr]> {
    match expr {
        Expr::ScalarFunction(ScalarFunction { func, args }) if func.name() == "coalesce" => Some(args.split_last()?.1),
        _ => None,
    }
}

/// Columns for values of a node, to be computed below it.
#[derive(Default)]
struct Own {
    exprs: Vec<Expr>,
}

impl Own {
    fn column(&mut self, expr: Expr) -> Expr {
        let name = format!("{NAMED}{}", self.exprs.len());
        self.exprs.push(expr.alias(name.as_str()));
        Expr::Column(Column::new_unqualified(name))
    }

    /// One for all that read alike.
    fn shared_column(&mut self, expr: Expr) -> Expr {
        match self.exprs.iter().find(|own| matches!(own, Expr::Alias(own) if *own.expr == expr)) {
            Some(Expr::Alias(own)) => Expr::Column(Column::new_unqualified(&own.name)),
            _ => self.column(expr),
        }
    }

    /// The expression with columns for what it would be asked for twice.
    fn read(&mut self, expr: Expr) -> Result<Expr> {
        let read = expr.transform_up(|expr| {
            if !first_of_coalesce(&expr).is_some_and(|first| first.iter().any(varies)) {
                return Ok(Transformed::no(expr));
            }
            let Expr::ScalarFunction(ScalarFunction { func, mut args }) = expr else { return Ok(Transformed::no(expr)) };
            let last = args.len() - 1;
            for arg in args[..last].iter_mut().filter(|arg| varies(arg)) {
                *arg = self.column(std::mem::take(arg));
            }
            Ok(Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, args })))
        })?;
        Ok(read.data)
    }

    /// What is above a plan that has these columns besides.
    fn above(self, input: Arc<LogicalPlan>) -> Result<LogicalPlanBuilder> {
        let names = (0..self.exprs.len()).map(|number| Column::new_unqualified(format!("{NAMED}{number}"))).collect();
        let columns = columns_of(&input);
        let plan = LogicalPlanBuilder::from(Arc::unwrap_or_clone(input)).project(columns.into_iter().chain(self.exprs))?.build()?;
        Ok(LogicalPlanBuilder::from(once(plan, names)))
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
