//! Relations other than tables. Conditions on a subquery or a view move into its query, where they can use indexes.

use quire_binder::tree::walk::replacing;
use quire_binder::tree::{Body, Column, Distinct, Expr, ExprKind, HiddenColumn, Id, Query, Relation, Select, SortKey, Source};

use super::credit::with_run_credit;
use super::from_list::Item;
use super::query::UNKNOWN_ROWS;
use super::{Goal, Planner};
use crate::program::conditions::is_leakproof;
use crate::program::plan::{Operator, Plan};

/// The maximum number of expression nodes that pushing a condition into a subquery may add; a larger condition is not pushed. Each query in
/// a chain may double the condition.
const PUSHED_NODES_MAX: usize = 2000;

impl Planner<'_> {
    pub(super) fn relation_rows(&mut self, relation: &Relation, item: &Item, mut conditions: Vec<Expr>, goal: Goal<'_>) -> Option<Plan> {
        let ids: Vec<Id> = relation.columns.iter().map(|column| column.id).collect();
        let plan = match &relation.source {
            Source::Subquery(query) | Source::View(_, Some(query)) => {
                let is_repeated = self.expects_credit && self.is_repeated(query);
                let mut query = Query::clone(query);
                let is_barrier = matches!(&relation.source, Source::View(view, _) if view.options.security_barrier);
                conditions.retain(|condition| {
                    let is_opaque = self.has_subplan(condition, |subplan| !subplan.is_constant)
                        || self.reads_any(condition, &|id| if item.has(id) { !ids.contains(&id) } else { item.is_volatile });
                    let may_leak = is_barrier && (!is_leakproof(condition, self.catalog) || self.has_subplan(condition, |_| true));
                    is_opaque || may_leak || !self.push(&mut query, &relation.columns, condition)
                });
                if item.semi_keys.is_empty() {
                    self.drop_unread_subqueries(&mut query, relation);
                }
                let plan = match self.add_distance(&mut query, (relation, item), goal) {
                    Some((id, by)) => self.query(query, &[&ids[..], &[id]].concat(), Goal { order: &[by], ..goal })?,
                    None => self.query(query, &ids, goal)?,
                };
                if is_repeated { with_run_credit(plan) } else { plan }
            }
            Source::Cte(id) => self.with_scan(*id, ids)?,
            Source::Functions { functions, .. } => self.functions(functions.clone(), ids),
            Source::Ephemeral(number) => Plan::leaf(Operator::Ephemeral(*number, relation.columns.clone()), UNKNOWN_ROWS),
            Source::System(..) => return self.catalog_rows(relation, conditions),
            Source::Table(_) | Source::View(_, None) | Source::Sequence(_) | Source::Files(_) => return None,
        };
        Some(self.filter(self.compute(plan, self.whole_row(relation).into_iter().collect()), conditions))
    }

    /// Makes a query also return the distance by which a goal is sorted, so that a vector index in the query can give that order. Returns
    /// the new column's id and the sort key over it.
    fn add_distance(&mut self, query: &mut Query, (relation, item): (&Relation, &Item), goal: Goal<'_>) -> Option<(Id, SortKey<Expr>)> {
        let by = goal.order.first().filter(|by| goal.may_estimate && self.distance(&by.key).is_some() && !self.varies(&by.key))?;
        let is_opaque = self.has_subplan(&by.key, |subplan| !subplan.is_constant)
            || self.reads_any(&by.key, &|id| item.has(id) && relation.columns.iter().all(|column| column.id != id));
        let Body::Select(select) = &mut query.body else { return None };
        if is_opaque || !query.order.is_empty() || query.limit.is_some() || query.offset.is_some() {
            return None;
        }
        let distance = self.over_input(select, &relation.columns, &by.key)?;
        select.targets.insert(query.columns.len(), distance);
        let id = self.new_id();
        query.columns.push(Column { id, name: String::new(), ty: by.key.ty, origin: None, collation: None });
        Some((id, SortKey { key: Expr::column(id, by.key.ty), ..*by }))
    }

    /// Returns the id and row constructor of a relation's whole-row reference, if the statement reads it.
    pub(super) fn whole_row(&self, relation: &Relation) -> Option<(Id, Expr)> {
        self.survey.reads_hidden(relation.id, HiddenColumn::WholeRow).then(|| {
            // The fields of a named row type keep their names, whatever aliases the columns have.
            let mut names = relation.row_type.attributes(self.catalog).into_iter().flatten().map(|(name, _)| name);
            let fields = relation.columns.iter().map(|column| (names.next().unwrap_or_else(|| column.name.clone()), column.expr()));
            (HiddenColumn::WholeRow.id(relation.id), Expr::new(ExprKind::Row(fields.collect()), relation.row_type))
        })
    }

    /// Removes subqueries from the select-list items that nothing reads, so that they do not count in the estimates.
    fn drop_unread_subqueries(&self, query: &mut Query, relation: &Relation) {
        let Body::Select(select) = &mut query.body else { return };
        if select.distinct.is_some() || self.survey.reads_hidden(relation.id, HiddenColumn::WholeRow) {
            return;
        }
        for (place, (target, column)) in select.targets.iter_mut().zip(&relation.columns).enumerate() {
            let is_read = self.survey.reads(column.id) || query.order.iter().any(|order| order.key == place);
            if !is_read && target.has_subquery() && !target.is_volatile() && target.set_call().is_none() {
                target.take();
            }
        }
    }

    /// Pushes a condition over a query's result into its WHERE clause, where that is equivalent. Returns whether all result rows now meet
    /// the condition.
    #[recursive::recursive]
    fn push(&self, query: &mut Query, columns: &[Column], condition: &Expr) -> bool {
        if query.limit.is_some() || query.offset.is_some() {
            return false;
        }
        match &mut query.body {
            Body::Select(select) => {
                let Some(condition) = self.over_input(select, columns, condition) else { return false };
                select.filter = Some(Expr::and(select.filter.take().into_iter().chain([condition]).collect()));
                true
            }
            Body::SetOperation(union) if union.all || is_leakproof(condition, self.catalog) => {
                let have_types = query.columns.iter().zip(columns).all(|(own, outer)| own.ty == outer.ty);
                have_types && union.queries.iter_mut().map(|term| self.push(term, columns, condition)).filter(|is_met| !is_met).count() == 0
            }
            Body::SetOperation(_) | Body::Values(_) => false,
        }
    }

    /// Rewrites a condition over a SELECT's result in terms of its FROM columns. Returns `None` if the condition cannot be pushed down.
    fn over_input(&self, select: &Select, columns: &[Column], condition: &Expr) -> Option<Expr> {
        let merges_rows = select.distinct.is_some() || select.grouping.is_some() || !select.windows.is_empty();
        let mut is_possible = !merges_rows || is_leakproof(condition, self.catalog);
        let mut added = 0;
        let mut condition = condition.clone();
        let is_repeatable = |value: &Expr| !value.is_volatile() && !value.has_subquery() && value.set_call().is_none();
        condition.walk_mut(&mut replacing(|expr| {
            let place = columns.iter().position(|column| Some(column.id) == expr.as_column())?;
            let target = &select.targets[place];
            is_possible &= target.ty == columns[place].ty && is_repeatable(target);
            is_possible &= !matches!(&select.distinct, Some(Distinct::On(places)) if !places.contains(&place));
            // A window's partitions stay or go whole.
            is_possible &= select.windows.iter().all(|window| window.partition.contains(target));
            let value = match &select.grouping {
                None => Some(target),
                Some(grouping) => {
                    let mut keys = grouping.keys.iter().chain(&grouping.determined);
                    keys.find(|(id, _)| Some(*id) == target.as_column()).map(|(_, key)| key).filter(|key| is_repeatable(key))
                }
            };
            added += value.map_or(0, |value| value.size() - 1);
            is_possible &= value.is_some() && added <= PUSHED_NODES_MAX;
            value.filter(|_| is_possible).cloned()
        }));
        is_possible.then_some(condition)
    }
}
