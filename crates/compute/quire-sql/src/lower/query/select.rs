//! The clauses of a query in their order: FROM, WHERE, groups, windows, targets, DISTINCT, ORDER BY, locks and limits.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::logical_expr::{self as df, DistinctOn, LogicalPlan, SortExpr};
use quire_binder::tree::{Body, Column, Distinct, Expr, Query, Select, SortKey};
use quire_operators::errors::datafusion_error;
use quire_types::KeyKind;

use super::hoisting::needs_projection;
use super::nodes::{self, List};
use super::{Handles, Rows};
use crate::lower::{Lowering, Result, Value};

pub(super) fn labels(columns: &[Column]) -> Vec<&str> {
    columns.iter().map(|column| column.name.as_str()).collect()
}

fn distinct_of(query: &Query) -> Option<&Distinct> {
    if let Body::Select(select) = &query.body { select.distinct.as_ref() } else { None }
}

/// Whether ORDER BY or DISTINCT compares the select list's target at the index `at`.
fn is_compared(query: &Query, at: usize) -> bool {
    let is_distinct =
        distinct_of(query).is_some_and(|distinct| if let Distinct::On(places) = distinct { places.contains(&at) } else { true });
    is_distinct || query.order.iter().any(|order| order.key == at)
}

impl Lowering<'_> {
    #[recursive::recursive]
    pub(super) fn query(&mut self, query: &Query, handles: Handles) -> Result<Rows> {
        quire_kit::cancel::check()?;
        let (outer_hoisted, outer_handles) = (self.context.hoisted.replace(vec![]), std::mem::take(&mut self.context.handles));
        self.with_queries(&query.with)?;
        let (plan, targets) = self.body(query)?;
        let rows = self.result_rows(query, plan, targets, handles)?;
        self.context.hoisted = outer_hoisted;
        self.context.handles.splice(..0, outer_handles);
        Ok(rows)
    }

    fn body<'q>(&mut self, query: &'q Query) -> Result<(LogicalPlan, Cow<'q, [Expr]>)> {
        let rows = match &query.body {
            Body::Select(select) => return Ok((self.select_input(select)?, Cow::Borrowed(select.targets.as_slice()))),
            Body::Values(rows) if rows.len() == 1 => return Ok((nodes::one_row(), Cow::Borrowed(rows[0].as_slice()))),
            Body::Values(rows) => self.values_list(rows, &query.columns)?,
            Body::SetOperation(operation) => self.set_operation(operation, &query.columns)?,
        };
        Ok((rows.plan, rows.values.into_iter().map(|value| self.temporary(value)).collect()))
    }

    /// Lowers the clauses that a SELECT computes its targets from: FROM, WHERE, GROUP BY, HAVING and windows.
    fn select_input(&mut self, select: &Select) -> Result<LogicalPlan> {
        let plan = self.sources(&select.from)?;
        let mut plan = self.filtered(plan, select.filter.as_ref())?;
        if let Some(grouping) = &select.grouping {
            plan = self.grouped(plan, grouping)?;
        }
        let plan = self.filtered(plan, select.having.as_ref())?;
        self.windows(plan, &select.windows)
    }

    pub(super) fn filtered(&mut self, plan: LogicalPlan, condition: Option<&Expr>) -> Result<LogicalPlan> {
        let Some(condition) = condition else { return Ok(plan) };
        let mut condition = self.predicate(condition)?;
        let input = self.with_hoisted(plan, std::slice::from_mut(&mut condition))?;
        Ok(nodes::filter(input, condition))
    }

    /// Lowers a query's targets, DISTINCT, ORDER BY, locks and limits. As in PostgreSQL, volatile and set-returning targets that nothing
    /// compares are computed after the sort. A target with a subquery is not, because its join would lose the order.
    fn result_rows(&mut self, query: &Query, mut plan: LogicalPlan, mut targets: Cow<'_, [Expr]>, handles: Handles) -> Result<Rows> {
        let (is_sorted, is_limited) = (!query.order.is_empty(), query.limit.is_some() || query.offset.is_some());
        let locks = !self.context.handles.is_empty() && (handles != Handles::Inherited || is_limited || !query.locks.is_empty());
        let can_wait = |at: usize, target: &Expr| (is_sorted || locks) && !is_compared(query, at) && !target.has_subquery();
        if targets.iter().enumerate().any(|(at, target)| target.set_call().is_some() && !can_wait(at, target)) {
            plan = self.expand_sets(plan, targets.to_mut())?;
        }
        if is_sorted || is_limited || locks || distinct_of(query).is_some() {
            let is_late = |at: usize| (targets[at].set_call().is_some() || targets[at].is_volatile()) && can_wait(at, &targets[at]);
            let early: Vec<usize> = (0..targets.len()).filter(|at| !is_late(*at)).collect();
            plan = self.early_targets(query, plan, targets.to_mut(), &early)?;
            plan = self.arranged(query, plan, targets.to_mut(), locks)?;
        }
        if locks && handles != Handles::Returned {
            self.context.handles.clear();
        }
        self.selected(plan, &targets[..query.columns.len()], &query.columns)
    }

    /// Lowers the select list's targets. They are projected here only if they must not be evaluated twice.
    pub(super) fn selected(&mut self, plan: LogicalPlan, targets: &[Expr], columns: &[Column]) -> Result<Rows> {
        let mut rows = Rows { plan, values: vec![] };
        for target in targets {
            let sleep = if self.context.is_bare_select && self.context.depth == 0 { self.awaited_sleep(target)? } else { None };
            rows.values.push(sleep.map_or_else(|| self.expr(target), Ok)?);
        }
        if self.has_hoisted() || targets.iter().any(needs_projection) { self.materialized(rows, &labels(columns)) } else { Ok(rows) }
    }

    /// Computes the select-list expressions at the indexes `places` in a projection, and replaces them with references to its columns. Also
    /// applies a plain DISTINCT.
    fn early_targets(&mut self, query: &Query, plan: LogicalPlan, targets: &mut [Expr], places: &[usize]) -> Result<LogicalPlan> {
        let mut list = if places.len() < targets.len() { List::keeping(plan) } else { List::new(plan) };
        let mut values = vec![];
        for at in places {
            let value = self.expr(&targets[*at])?;
            values.push(self.provide(&mut list, value, query.columns.get(*at).map_or("key", |column| &column.name)));
        }
        let mut rows = Rows { plan: self.project(list)?, values };
        if distinct_of(query) == Some(&Distinct::Rows) {
            rows = self.distinct_rows(rows, None)?;
        }
        places.iter().zip(rows.values).for_each(|(at, value)| targets[*at] = self.temporary(value));
        Ok(rows.plan)
    }

    /// Adds the nodes for a query's DISTINCT ON, ORDER BY, row locks and limits.
    fn arranged(&mut self, query: &Query, plan: LogicalPlan, targets: &mut [Expr], locks: bool) -> Result<LogicalPlan> {
        let on = if let Some(Distinct::On(places)) = distinct_of(query) { Some(places) } else { None };
        let (mut plan, order) = match on {
            Some(places) => self.distinct_on(plan, places, &query.order, targets)?,
            None => {
                let order = self.order_by(&query.order, targets, query.with_ties)?;
                (nodes::sort(plan, &order), order)
            }
        };
        self.context.features.sorts |= !order.is_empty();
        let counts = self.counts(query)?;
        if locks && !query.with_ties {
            plan = self.locked(plan, counts.at_run_time())?;
        }
        if targets.iter().any(|target| target.set_call().is_some()) {
            // This sort tells outer queries of the order. No operator is made for it, since the rows have that order.
            plan = nodes::sort(self.expand_sets(plan, targets)?, &order);
        }
        let plan = self.limited(plan, &order, counts, query.with_ties)?;
        if locks && query.with_ties { self.locked(plan, vec![]) } else { Ok(plan) }
    }

    /// Lowers the sort keys of ORDER BY. With `compares_peers`, equal values get equal keys even where their order would not matter.
    fn order_by(&mut self, order: &[SortKey<usize>], targets: &[Expr], compares_peers: bool) -> Result<Vec<SortExpr>> {
        let mut keys = vec![];
        for (at, sort) in order.iter().enumerate() {
            let value = self.expr(&targets[sort.key])?;
            let kind = if at + 1 == order.len() && !compares_peers { KeyKind::LastOrder } else { KeyKind::Order };
            keys.push(self.sort_key(&value, sort, kind)?);
        }
        Ok(keys)
    }

    pub(super) fn sort_key<T>(&self, value: &Value, sort: &SortKey<T>, kind: KeyKind) -> Result<SortExpr> {
        Ok(self.key(value, kind)?.unwrap_or_else(|| value.expr.clone()).sort(!sort.descending, sort.nulls_first))
    }

    /// Lowers DISTINCT ON. Returns the plan of each group's first row, and the order of those rows.
    fn distinct_on(
        &mut self,
        plan: LogicalPlan,
        on: &[usize],
        order: &[SortKey<usize>],
        targets: &[Expr],
    ) -> Result<(LogicalPlan, Vec<SortExpr>)> {
        let (mut of_groups, within): (Vec<_>, Vec<_>) = order.iter().cloned().partition(|order| on.contains(&order.key));
        let unordered = on.iter().filter(|at| !order.iter().any(|order| order.key == **at));
        of_groups.extend(unordered.map(|at| SortKey { key: *at, descending: false, nulls_first: false }));
        let mut groups: Vec<SortExpr> = vec![];
        for key in self.order_by(&of_groups, targets, true)? {
            if !groups.iter().any(|known| known.expr == key.expr) {
                groups.push(key);
            }
        }
        let keys = groups.iter().map(|key| key.expr.clone()).collect();
        let sorted = if order.is_empty() { None } else { Some([groups.clone(), self.order_by(&within, targets, true)?].concat()) };
        let columns = plan.schema().columns().into_iter().map(df::Expr::Column).collect();
        let distinct = DistinctOn::try_new(keys, columns, sorted, Arc::new(plan)).map_err(datafusion_error)?;
        Ok((LogicalPlan::Distinct(df::Distinct::On(distinct)), if order.is_empty() { vec![] } else { groups }))
    }
}
