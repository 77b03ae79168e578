//! Batches all runs of a correlated subquery into one plan: `LEFT JOIN LATERAL unnest(t.items)`, `LATERAL (… WHERE o.customer = c.id ORDER
//! BY … LIMIT 3)`.
//!
//! Planning a run takes hundreds of times as long as unnesting one array. So the outer values of many runs become a table, with a number
//! for each run. Every node carries the values and the number along, and works on the rows of each number separately. The plan has one
//! partition, so that the items of an array stay in order.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, Result};
use datafusion::functions::expr_fn::coalesce;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::logical_plan::{Aggregate, Distinct, FetchType, Join, SkipType, Union, Values};
use datafusion::logical_expr::{Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, SortExpr, lit};
use quire_optimizer::{USER_FUNCTION, contains_expression};
use quire_walk::Walk;

use crate::correlation::outer_references;
use crate::sorted_rows::sorted;
use crate::subqueries::exists_as_value::deciding_filter;
use crate::subqueries::found_by_runs::{finds_few, folds};

/// The name of the column that numbers the executions of a correlated subquery, when they are batched into one plan.
pub(super) const RUN: &str = "quire:run";
/// The name of the column in an aggregate's output that numbers the batched executions of a correlated subquery.
const GROUP: &str = "quire:group";
/// The first number for the names of the columns that batching adds to a correlated subquery. It is high enough to avoid the columns that
/// were added to the subquery earlier.
const ADDED_FIRST: usize = 1_000_000;

/// Returns the name of a column in the table that holds a batched subquery's outer values.
pub(super) fn outer_name(at: usize) -> String {
    format!("quire:outer{at}")
}

/// Builds the plan that computes all runs of a correlated subquery at once.
pub(crate) struct BatchedRuns<'a> {
    /// The table of outer values, with one numbered row for each subquery run.
    runs: LogicalPlan,
    outer: &'a [Column],
    added: usize,
    /// Whether the correlated subquery only aggregates the rows that it finds for each outer row.
    folds: bool,
}

impl<'a> BatchedRuns<'a> {
    pub(crate) fn new(runs: LogicalPlan, outer: &'a [Column]) -> BatchedRuns<'a> {
        BatchedRuns { runs, outer, added: ADDED_FIRST, folds: false }
    }

    /// Builds a plan for a correlated subquery's rows for all outer rows, sorted by the outer row's number in the last column. Returns
    /// `None` if the subquery has a node that cannot be batched.
    pub(crate) fn rows(mut self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        self.folds = folds(plan);
        let Some(rows) = self.step(plan)? else { return Ok(None) };
        let (rows, order) = self.in_order(rows)?;
        let rows = LogicalPlanBuilder::from(rows).sort(by_run(order))?;
        rows.project(columns_of(plan).chain([named(RUN)]))?.build().map(Some)
    }

    /// Builds a plan that returns the number of each outer row for which a correlated subquery has a row. Returns `None` if the subquery
    /// has a node that cannot be batched.
    pub(super) fn any_row(mut self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        // A semi join stops at a run's first row, however many it has.
        if let Some(filter) = deciding_filter(plan)?
            && !contains_expression(plan, calls_function_on_row)?
        {
            let condition = self.of_run(&filter.predicate)?;
            let found = LogicalPlanBuilder::from(self.runs).join_on(Arc::unwrap_or_clone(filter.input), JoinType::LeftSemi, [condition])?;
            return found.project([named(RUN)])?.sort(by_run(vec![]))?.build().map(Some);
        }
        let Some(rows) = self.step(plan)? else { return Ok(None) };
        LogicalPlanBuilder::from(rows).aggregate([named(RUN)], Vec::<Expr>::new())?.sort(by_run(vec![]))?.build().map(Some)
    }

    /// Rewrites a node of a correlated subquery to compute its rows for all outer rows at once. The output has the node's columns, those of
    /// the table of outer values, and perhaps others.
    fn step(&mut self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        match plan {
            LogicalPlan::EmptyRelation(row) if row.produce_one_row => return Ok(Some(self.runs.clone())),
            // A function in FROM that reads the row around.
            LogicalPlan::Subquery(lateral) => return self.step(&lateral.subquery),
            LogicalPlan::Values(values) => return self.listed(values).map(Some),
            LogicalPlan::Union(union) => return self.one_after_another(union),
            LogicalPlan::Join(join) => return self.joined(join),
            LogicalPlan::Filter(filter) if !is_correlated(&filter.input)? && finds_few(filter, self.outer, self.folds) => {
                // The optimizer would call the function for the whole table, also for the row that a recursive function is working on.
                if contains_expression(plan, calls_function_on_row)? {
                    return Ok(None);
                }
                let pairs = LogicalPlanBuilder::from(self.runs.clone()).cross_join(filter.input.as_ref().clone())?;
                return pairs.filter(self.of_run(&filter.predicate)?)?.build().map(Some);
            }
            _ => {}
        }
        let [input] = plan.inputs()[..] else { return Ok(None) };
        let Some(rows) = self.step(input)? else { return Ok(None) };
        let builder = || LogicalPlanBuilder::from(rows.clone());
        let made = match plan {
            LogicalPlan::Projection(list) => self.selected(builder(), list.expr.iter().cloned(), plan)?,
            LogicalPlan::SubqueryAlias(_) => self.selected(builder(), columns_of(input), plan)?,
            LogicalPlan::Filter(filter) => builder().filter(self.of_run(&filter.predicate)?)?,
            LogicalPlan::Unnest(unnest) => builder().unnest_columns_with_options(unnest.exec_columns.clone(), unnest.options.clone())?,
            LogicalPlan::Sort(sort) if sort.fetch.is_none() && !sort.expr.iter().any(|key| key.expr.is_volatile()) => {
                let keys = sort.expr.iter().map(|key| Ok(key.with_expr(self.of_run(&key.expr)?)));
                builder().sort(keys.collect::<Result<Vec<_>>>()?)?
            }
            LogicalPlan::Limit(limit) => match (limit.get_skip_type()?, limit.get_fetch_type()?) {
                (SkipType::Literal(skip), FetchType::Literal(fetch)) => self.limited(rows, skip, fetch)?,
                _ => return Ok(None),
            },
            LogicalPlan::Window(window) => {
                let names = plan.schema().columns().split_off(input.schema().fields().len());
                return self.windows(rows, window.window_expr.iter().zip(names));
            }
            LogicalPlan::Aggregate(groups) if !matches!(groups.group_expr.as_slice(), [Expr::GroupingSet(_)]) => {
                self.grouped(rows, groups)?
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                self.grouped(rows, &Aggregate::try_new(input.clone(), columns_of(input).collect(), vec![])?)?
            }
            _ => return Ok(None),
        };
        made.build().map(Some)
    }

    /// Replaces the outer references in an expression with columns of the table that holds a batched subquery's outer values.
    fn of_run(&self, expr: &Expr) -> Result<Expr> {
        let changed = expr.clone().transform_up(|expr| {
            let at = if let Expr::OuterReferenceColumn(_, column) = &expr { self.outer.iter().position(|own| own == column) } else { None };
            Ok(at.map_or(Transformed::no(expr), |at| Transformed::yes(named(outer_name(at)))))
        })?;
        Ok(changed.data)
    }

    /// Builds a select list of `values` under the given names, followed by the columns of the table that holds a batched subquery's outer
    /// values.
    fn items(&self, values: impl Iterator<Item = Expr>, names: Vec<Column>) -> Result<Vec<Expr>> {
        let items = values.zip(names).map(|(value, name)| Ok(self.of_run(&value)?.alias_qualified(name.relation, name.name)));
        items.chain(columns_of(&self.runs).map(Ok)).collect()
    }

    fn selected(&self, rows: LogicalPlanBuilder, values: impl Iterator<Item = Expr>, node: &LogicalPlan) -> Result<LogicalPlanBuilder> {
        rows.project(self.items(values.map(without_name), node.schema().columns())?)
    }

    fn new_name(&mut self) -> String {
        self.added += 1;
        format!("quire:added{}", self.added)
    }

    /// Returns a batched subquery's plan with sort keys for the order of each outer row's results: the keys of its sort, or else a row
    /// number.
    fn in_order(&mut self, rows: LogicalPlan) -> Result<(LogicalPlan, Vec<SortExpr>)> {
        if let Some(sorted) = sorted(&rows, &mut self.added)? {
            return Ok(sorted);
        }
        let number = self.new_name();
        Ok((LogicalPlanBuilder::from(rows).window([row_number().alias(&number)])?.build()?, vec![named(number).sort(true, false)]))
    }

    /// Adds a column `name` that numbers a batched subquery's rows separately for each outer row.
    fn numbered(&mut self, rows: LogicalPlan, name: &str) -> Result<LogicalPlanBuilder> {
        let (rows, order) = self.in_order(rows)?;
        LogicalPlanBuilder::from(rows).window([row_number().partition_by(vec![named(RUN)]).order_by(order).build()?.alias(name)])
    }

    fn limited(&mut self, rows: LogicalPlan, skip: usize, fetch: Option<usize>) -> Result<LogicalPlanBuilder> {
        let number = self.new_name();
        let last = fetch.map_or(u64::MAX, |fetch| skip.saturating_add(fetch) as u64);
        let is_taken = named(&number).gt(lit(skip as u64)).and(named(&number).lt_eq(lit(last)));
        self.numbered(rows, &number)?.filter(is_taken)?.sort([named(number).sort(true, false)])
    }

    fn windows<'e>(&mut self, mut rows: LogicalPlan, calls: impl Iterator<Item = (&'e Expr, Column)>) -> Result<Option<LogicalPlan>> {
        for (call, name) in calls {
            let Expr::WindowFunction(mut call) = self.of_run(&call.clone().unalias())? else { return Ok(None) };
            rows = match (call.params.order_by.is_empty(), call.fun.name()) {
                (true, "row_number") if call.params.partition_by.is_empty() => self.numbered(rows, &name.name)?.build()?,
                // The function may depend on the order of its input.
                (true, _) => return Ok(None),
                (false, _) => {
                    call.params.partition_by.insert(0, named(RUN));
                    LogicalPlanBuilder::from(rows).window([Expr::WindowFunction(call).alias(name.name)])?.build()?
                }
            };
        }
        Ok(Some(rows))
    }

    /// Aggregates a batched subquery's rows separately for each outer row. Without GROUP BY, an outer row that has no matches still gets a
    /// result row.
    fn grouped(&mut self, rows: LogicalPlan, groups: &Aggregate) -> Result<LogicalPlanBuilder> {
        let (mut parts, mut values) = (vec![], vec![]);
        for (part, field) in groups.group_expr.iter().chain(&groups.aggr_expr).zip(groups.schema.fields()) {
            let (part, name) = (self.of_run(&part.clone().unalias())?, self.new_name());
            let of_none = if let Expr::AggregateFunction(call) = &part { Some(call.func.default_value(field.data_type())?) } else { None };
            values.push(of_none.filter(|value| !value.is_null()).map_or(named(&name), |value| coalesce(vec![named(&name), lit(value)])));
            parts.push(part.alias(name));
        }
        let calls = parts.split_off(groups.group_expr.len());
        let made = LogicalPlanBuilder::from(rows).aggregate(parts.into_iter().chain([named(RUN).alias(GROUP)]), calls)?.build()?;
        let kind = if groups.group_expr.is_empty() { JoinType::Left } else { JoinType::Inner };
        let pairs = LogicalPlanBuilder::from(self.runs.clone()).join_on(made, kind, [named(RUN).eq(named(GROUP))])?;
        pairs.project(self.items(values.into_iter(), groups.schema.columns())?)
    }

    fn listed(&mut self, values: &Values) -> Result<LogicalPlan> {
        let rows = values.values.iter().map(|row| (self.runs.clone(), row.clone(), lit(0u64)));
        self.in_turn(rows.collect(), values.schema.columns())
    }

    fn one_after_another(&mut self, union: &Union) -> Result<Option<LogicalPlan>> {
        let mut queries = vec![];
        for query in &union.inputs {
            let Some(rows) = self.step(query)? else { return Ok(None) };
            let number = self.new_name();
            queries.push((self.numbered(rows, &number)?.build()?, columns_of(query).collect(), named(number)));
        }
        self.in_turn(queries, union.schema.columns()).map(Some)
    }

    /// Concatenates the rows of several plans in order. Each part has its plan, its select list and an expression for its row number.
    fn in_turn(&mut self, parts: Vec<(LogicalPlan, Vec<Expr>, Expr)>, names: Vec<Column>) -> Result<LogicalPlan> {
        let own: Vec<Column> = names.iter().map(|_| Column::new_unqualified(self.new_name())).collect();
        let order = [self.new_name(), self.new_name()];
        let mut inputs = vec![];
        for (at, (rows, values, number)) in parts.into_iter().enumerate() {
            let place = [lit(at as u64).alias(&order[0]), number.alias(&order[1])];
            let items = self.items(values.into_iter(), own.clone())?.into_iter().chain(place);
            inputs.push(Arc::new(LogicalPlanBuilder::from(rows).project(items)?.build()?));
        }
        let rows = match inputs.as_slice() {
            [only] => only.as_ref().clone(),
            _ => LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?),
        };
        let rows = LogicalPlanBuilder::from(rows).sort(order.map(|key| named(key).sort(true, false)))?;
        rows.project(self.items(own.into_iter().map(Expr::Column), names)?)?.build()
    }

    /// Rewrites a join in a correlated subquery to run for all outer rows at once. Exactly one side must be correlated, and it must not be
    /// the nullable side of an outer join.
    fn joined(&mut self, join: &Join) -> Result<Option<LogicalPlan>> {
        let (own, other) = match (is_correlated(&join.left)?, is_correlated(&join.right)?, join.join_type) {
            (true, false, JoinType::Inner | JoinType::Left) => (&join.left, &join.right),
            (false, true, JoinType::Inner) => (&join.right, &join.left),
            _ => return Ok(None),
        };
        let (Some(condition), []) = (&join.filter, join.on.as_slice()) else { return Ok(None) };
        let Some(rows) = self.step(own)? else { return Ok(None) };
        LogicalPlanBuilder::from(rows).join_on(other.as_ref().clone(), join.join_type, [self.of_run(condition)?])?.build().map(Some)
    }
}

fn is_correlated(plan: &LogicalPlan) -> Result<bool> {
    Ok(!outer_references(plan)?.is_empty())
}

/// Whether an expression calls a user-defined function on the subquery's own columns.
fn calls_function_on_row(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name().starts_with(USER_FUNCTION)) && expr.any_column_refs()
}

fn named(name: impl Into<String>) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}

/// Removes an expression's alias, unless the alias carries type metadata.
fn without_name(value: Expr) -> Expr {
    if matches!(&value, Expr::Alias(alias) if alias.metadata.is_none()) { value.unalias() } else { value }
}

fn columns_of(plan: &LogicalPlan) -> impl Iterator<Item = Expr> + use<> {
    plan.schema().columns().into_iter().map(Expr::Column)
}

fn by_run(within: Vec<SortExpr>) -> Vec<SortExpr> {
    std::iter::once(named(RUN).sort(true, false)).chain(within).collect()
}
