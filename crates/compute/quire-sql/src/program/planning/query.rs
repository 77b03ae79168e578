//! Plans the clauses of a query in their order: FROM and WHERE, groups, windows, sets, ORDER BY, DISTINCT, locks, limits, targets.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::walk::NodeMut;
use quire_binder::tree::{Body, Column, Distinct, Expr, ExprKind, Id, Query, Select, SetOperation, SetOperator, SortKey, TableFunction};

use super::nearest::Cut;
use super::{Goal, HELD_ROW_COST, Planner};
use crate::lower::kernels::{Builtin, RowForm};
use crate::program::conditions::{bare, conjuncts, converted, has_effects, integer_of, is_anonymous};
use crate::program::plan::{LockTarget, Operator, Plan};

/// The assumed row count of a LIMIT, an OFFSET, an array or a function whose value is unknown.
pub(super) const UNKNOWN_ROWS: f64 = 20.0;

/// The plan of a query's body, with the targets, DISTINCT and locks that remain to be applied.
struct BodyRows {
    plan: Plan,
    targets: Vec<Expr>,
    /// The indices of the targets that DISTINCT compares, if there is a DISTINCT.
    distinct: Option<Vec<usize>>,
    locks: Vec<Arc<LockTarget>>,
}

impl Planner<'_> {
    /// Plans a query that stores its result in the column ids `outputs`. The sort order that `goal` requests refers to these ids.
    #[recursive::recursive]
    pub(super) fn query(&mut self, query: Query, outputs: &[Id], goal: Goal<'_>) -> Option<Plan> {
        let Query { with, body, columns, mut order, offset, limit, locks, with_ties: _ } = query;
        let correlated = self.with_queries(with)?;
        let mut counts = [offset, limit];
        counts.iter_mut().flatten().try_for_each(|count| self.plan_subqueries(count))?;
        let (is_limited, [skipped, taken]) = (counts.iter().any(Option::is_some), self.expected_counts(&counts));
        add_distinct_keys(&body, &mut order);
        let asked = places_of(goal.order, outputs);
        let (wanted_order, wanted_rows) = match order.is_empty() && !is_limited {
            true => (&asked, if asked.is_empty() && !goal.order.is_empty() { f64::INFINITY } else { goal.rows }),
            false => (&order, skipped + if goal.order.is_empty() { taken.min(goal.rows) } else { taken }),
        };
        let may_estimate = if order.is_empty() { goal.may_estimate && !is_limited } else { counts[1].is_some() };
        let counters = [self.new_id(), self.new_id()];
        let cut = (!order.is_empty()).then_some(Cut { counters, rows: skipped + taken });
        let mut rows = match body {
            Body::Select(select) => self.select(*select, wanted_order, wanted_rows, may_estimate, cut)?,
            Body::Values(rows) => self.values(rows, &columns)?,
            Body::SetOperation(union) if union.operator == SetOperator::Union => self.union(union, &columns)?,
            Body::SetOperation(operation) => self.intersect_or_except(operation, &columns)?,
        };
        if let Some(cut) = cut {
            rows.plan = self.shortlist(rows.plan, &mut rows.targets, &order, cut, true);
        }
        rows = self.arrange(rows, &order);
        let mut plan = rows.plan;
        if !rows.locks.is_empty() {
            // Only an outer query knows which of these rows are to be locked.
            if counts[1].is_none() && (locks.is_empty() || goal.rows.is_finite() && !plan.estimate.is_single) {
                return None;
            }
            plan = plan.then(Operator::Lock(rows.locks, is_limited.then_some(counters))).estimated(|estimate| estimate.has_effects = true);
        }
        if is_limited {
            plan = self.limit(plan, counts, counters);
        }
        if !order.is_empty() {
            plan.estimate.sorted = order.iter().zip(&asked).take_while(|(own, asked)| own == asked).count();
        }
        let plan = self.compute(plan, outputs.iter().copied().zip(rows.targets).collect());
        Some(correlated.into_iter().fold(plan, |plan, number| plan.then(Operator::Reset(number))))
    }

    fn select(&mut self, select: Select, order: &[SortKey<usize>], rows: f64, may_estimate: bool, cut: Option<Cut>) -> Option<BodyRows> {
        let Select { from, filter, grouping, having, mut targets, distinct, windows } = select;
        targets.iter_mut().try_for_each(|target| self.plan_subqueries(target))?;
        let (functions, ids) = self.take_set_calls(&mut targets)?;
        if !functions.is_empty() && matches!(distinct, Some(Distinct::On(_))) {
            return None;
        }
        let list = self.flatten(from, filter)?;
        let locks = self.lock_targets(&list)?;
        let mut plan = match grouping {
            Some(grouping) => self.group(list, grouping)?,
            None => {
                let keys: Vec<_> = order.iter().map(|key| with_key(key, bare(&targets[key.key], self.catalog).clone())).collect();
                // DISTINCT and SKIP LOCKED may leave too few rows of a shortlist.
                let may_estimate = may_estimate && distinct.is_none() && locks.is_empty();
                let goal = Goal { order: &keys, rows: if distinct.is_some() { rows * UNKNOWN_ROWS } else { rows }, may_estimate };
                if windows.is_empty() {
                    self.join(&list, vec![], goal)?
                } else if let Some(cut) = cut
                    && may_estimate
                    && functions.is_empty()
                    && self.number_ranked_rows(&windows, &keys)
                    && let Some(plan) = self.join(&list, vec![], goal).filter(|plan| plan.estimate.is_nearly_sorted)
                {
                    self.shortlist(plan, &mut targets, order, cut, false)
                } else {
                    self.join(&list, vec![], Goal::ALL)?
                }
            }
        };
        let mut having = conjuncts(having);
        having.iter_mut().try_for_each(|condition| self.plan_subqueries(condition))?;
        plan = self.with_windows(self.filter(plan, having), windows)?;
        if !functions.is_empty() {
            plan = plan.join(self.functions(functions, ids), false);
        }
        let distinct = distinct.map(|distinct| if let Distinct::On(places) = distinct { places } else { (0..targets.len()).collect() });
        Some(BodyRows { plan, targets, distinct, locks })
    }

    /// Replaces the set-returning calls in a select list with new columns. Returns the calls and the columns' ids, or `None` if such calls
    /// are nested.
    fn take_set_calls(&mut self, targets: &mut [Expr]) -> Option<(Vec<TableFunction>, Vec<Id>)> {
        let (mut calls, mut are_nested) = (vec![], false);
        for target in targets {
            target.walk_mut(&mut |node| {
                if let NodeMut::Expr(expr) = node
                    && let ExprKind::Call(call) = &expr.kind
                    && call.function.returns_set()
                {
                    are_nested |= call.args.iter().any(|arg| arg.set_call().is_some());
                    self.hoist(expr, &mut calls);
                }
                true
            });
        }
        (!are_nested)
            .then(|| calls.into_iter().map(|(id, expr)| (TableFunction { expr, fields: None, has_definition_list: false }, id)).unzip())
    }

    pub(super) fn functions(&self, functions: Vec<TableFunction>, ids: Vec<Id>) -> Plan {
        let rows = functions.iter().map(|function| self.expected_rows(&function.expr)).fold(1.0, f64::max);
        let is_single = functions.iter().all(|function| function.expr.set_call().is_none());
        let effects = functions.iter().any(|function| has_effects(&function.expr));
        Plan::leaf(Operator::Functions(functions, ids), rows)
            .estimated(|estimate| (estimate.startup, estimate.is_single, estimate.has_effects) = (rows, is_single, effects))
    }

    fn expected_rows(&self, function: &Expr) -> f64 {
        let ExprKind::Call(call) = &function.kind else { return 1.0 };
        let number = |place: usize| integer_of(call.args.get(place)?, self.catalog).map(|number| number as f64);
        match (Builtin::row_form(&call.function), number(0), number(1)) {
            _ if !call.function.returns_set() => 1.0,
            (Some(RowForm::Series), Some(first), Some(last)) => (last - first).abs() / number(2).unwrap_or(1.0).abs().max(1.0) + 1.0,
            _ => UNKNOWN_ROWS,
        }
    }

    fn values(&mut self, rows: Vec<Vec<Expr>>, columns: &[Column]) -> Option<BodyRows> {
        let (ids, mut plans) = (self.new_ids(columns.len()), vec![]);
        for mut row in rows {
            row.iter_mut().try_for_each(|value| self.plan_subqueries(value))?;
            let row = row.into_iter().zip(columns).map(|(value, column)| converted(value, column.ty));
            plans.push(self.compute(Plan::one_row(), ids.iter().copied().zip(row).collect()).estimated(|estimate| estimate.cost += 1.0));
        }
        Some(BodyRows { plan: Plan::append(plans), targets: references(&ids, columns)?, distinct: None, locks: vec![] })
    }

    fn union(&mut self, union: SetOperation, columns: &[Column]) -> Option<BodyRows> {
        let ids = self.new_ids(columns.len());
        let targets = references(&ids, columns)?;
        let plan = Plan::append(union.queries.into_iter().map(|term| self.term(term, &ids, columns)).collect::<Option<_>>()?);
        Some(BodyRows { plan, targets, distinct: (!union.all).then(|| (0..columns.len()).collect()), locks: vec![] })
    }

    fn intersect_or_except(&mut self, operation: SetOperation, columns: &[Column]) -> Option<BodyRows> {
        let (ids, is_except) = (self.new_ids(columns.len()), operation.operator == SetOperator::Except);
        let (targets, mut terms) = (references(&ids, columns)?, operation.queries.into_iter());
        let mut plan = self.term(terms.next()?, &ids, columns)?.then(Operator::Distinct(targets.clone()));
        for term in terms {
            let (rows, operator) = (plan.estimate.rows, Operator::SetOp { keys: targets.clone(), is_except });
            let both = Plan::append(vec![plan, self.term(term, &ids, columns)?]);
            plan = Plan { operator, ..both }.estimated(|estimate| (estimate.rows, estimate.startup) = (rows, estimate.cost));
        }
        // The terms run from right to left, which side effects would show.
        if plan.estimate.has_effects { None } else { Some(BodyRows { plan, targets, distinct: None, locks: vec![] }) }
    }

    /// Plans one operand of a set operation, and casts its columns to the operation's types.
    pub(super) fn term(&mut self, term: Query, outputs: &[Id], columns: &[Column]) -> Option<Plan> {
        let (mut own, mut casts) = (outputs.to_vec(), vec![]);
        for ((id, from), to) in own.iter_mut().zip(&term.columns).zip(columns).filter(|((_, from), to)| from.ty != to.ty) {
            let output = std::mem::replace(id, self.new_id());
            casts.push((output, converted(Expr::column(*id, from.ty), to.ty)));
        }
        let plan = self.query(term, &own, Goal::ALL)?;
        Some(self.compute(plan, casts))
    }

    /// Plans ORDER BY and DISTINCT. As in PostgreSQL, volatile and costly targets that are not compared are computed after the limit.
    fn arrange(&mut self, mut rows: BodyRows, order: &[SortKey<usize>]) -> BodyRows {
        let (presorted, mut early) = (rows.plan.estimate.sorted, vec![]);
        if rows.plan.estimate.is_single && !self.survey.has_effects {
            return rows;
        }
        let order = if presorted >= order.len() { &[] } else { order };
        for (place, target) in rows.targets.iter_mut().enumerate() {
            let is_early = !(order.is_empty() || has_effects(target) || self.has_subplan(target, |_| true));
            if is_early || order.iter().any(|key| key.key == place) || rows.distinct.as_ref().is_some_and(|places| places.contains(&place))
            {
                self.hoist(target, &mut early);
            }
        }
        rows.plan = self.compute(rows.plan, early);
        if !order.is_empty() {
            let keys = order.iter().map(|key| with_key(key, rows.targets[key.key].clone())).collect();
            rows.plan = rows.plan.then(Operator::Sort { keys, presorted }).estimated(|estimate| {
                estimate.cost += estimate.rows * HELD_ROW_COST;
                estimate.startup = if presorted == 0 { estimate.cost } else { estimate.startup };
            });
        }
        if let Some(places) = &rows.distinct {
            let keys = places.iter().map(|place| rows.targets[*place].clone()).collect();
            rows.plan = rows.plan.then(Operator::Distinct(keys)).estimated(|estimate| estimate.rows = estimate.rows.sqrt());
        }
        rows
    }

    fn expected_counts(&self, [offset, limit]: &[Option<Expr>; 2]) -> [f64; 2] {
        [(offset, 0.0), (limit, f64::INFINITY)].map(|(count, absent)| {
            match count.as_ref().map(|count| (count, integer_of(count, self.catalog))) {
                Some((_, Some(number))) => number.max(0) as f64,
                Some((count, None)) if count.as_constant().is_none() => UNKNOWN_ROWS,
                _ => absent,
            }
        })
    }

    fn limit(&self, plan: Plan, counts: [Option<Expr>; 2], counters: [Id; 2]) -> Plan {
        let [skipped, taken] = self.expected_counts(&counts);
        plan.then(Operator::Limit(Box::new(counts), counters)).estimated(|estimate| {
            (estimate.startup, estimate.cost) = (estimate.cost_of(skipped), estimate.cost_of(skipped + taken));
            estimate.rows = estimate.rows.min(taken);
            estimate.is_single |= taken <= 1.0;
        })
    }

    pub(super) fn first_row(&mut self, plan: Plan) -> Plan {
        let counters = [self.new_id(), self.new_id()];
        if plan.estimate.is_single { plan } else { self.limit(plan, [None, Some(Expr::integer(1, Type::INT8))], counters) }
    }
}

pub(super) fn with_key<T, U>(order: &SortKey<T>, key: U) -> SortKey<U> {
    SortKey { key, descending: order.descending, nulls_first: order.nulls_first }
}

/// Converts the leading sort keys that are among the columns `ids` to indices into `ids`.
fn places_of(order: &[SortKey<Expr>], ids: &[Id]) -> Vec<SortKey<usize>> {
    order.iter().map_while(|key| Some(with_key(key, ids.iter().position(|id| key.key.as_column() == Some(*id))?))).collect()
}

/// Appends to a sort order the DISTINCT ON keys that ORDER BY leaves out.
fn add_distinct_keys(body: &Body, order: &mut Vec<SortKey<usize>>) {
    if let Body::Select(select) = body
        && let Some(Distinct::On(places)) = &select.distinct
    {
        for place in places {
            if order.iter().all(|key| key.key != *place) {
                order.push(SortKey { key: *place, descending: false, nulls_first: false });
            }
        }
    }
}

/// Builds references to the columns of rows that come from several sources. Returns `None` for anonymous records, whose fields may differ
/// between the sources.
pub(super) fn references(ids: &[Id], columns: &[Column]) -> Option<Vec<Expr>> {
    ids.iter().zip(columns).map(|(id, column)| (!is_anonymous(column.ty)).then(|| Expr::column(*id, column.ty))).collect()
}
