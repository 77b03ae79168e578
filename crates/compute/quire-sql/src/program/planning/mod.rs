//! Plans a bound query as a row program. A function that returns `None` leaves the query to DataFusion.
//!
//! Estimates are optimistic wherever a run finds out cheaply that they were wrong.

mod catalogs;
mod credit;
mod derived_tables;
mod from_list;
mod grouping;
mod index_search;
mod indexes;
mod join_order;
mod nearest;
mod query;
mod restrictions;
mod scans;
mod subqueries;
mod windows;
mod with;

use std::sync::Arc;

use foldhash::{HashMap, HashSet};
use quire_binder::tree::walk::{Node, Visit};
use quire_binder::tree::{Body, Expr, ExprKind, HiddenColumn, Id, Query, Relation, SortKey, Source, Volatility};
use quire_scan::Pushdown;
use quire_settings::settings::{Distribute, EffectiveSettings};
use quire_types::{Catalog, TableDef};

use super::conditions::{each_column, has_effects};
use super::plan::{Estimate, Operator, Plan, QueryPlan, SubPlan, WithPlan};
use super::survey::Survey;
use super::unused_columns;
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::Scope;

/// The cost for DataFusion to plan and start the scan of one relation, in units of one row read by a cursor.
const RELATION_COST: f64 = 8_000.0;
/// How many times faster DataFusion scans rows than a row-by-row cursor does. Used to estimate DataFusion's cost for a join, for which it
/// may scan whole tables.
const VECTORIZED_SPEEDUP: f64 = 16.0;
/// The highest estimated cost, a few milliseconds, of a query that is compiled to run without DataFusion. A costlier query is left to
/// DataFusion.
const COST_MAX: f64 = 60_000.0;
/// The cost for DataFusion to plan and start the read of one system catalog. It caches no such plan, and takes milliseconds for each.
const CATALOG_RELATION_COST: f64 = 15_000.0;
/// The highest estimated cost of a query over system catalogs that runs without DataFusion: some tens of milliseconds.
const CATALOG_COST_MAX: f64 = 300_000.0;
/// The cost of sorting, hashing or aggregating a row.
const HELD_ROW_COST: f64 = 0.5;
/// The assumed fraction of rows that pass a condition without statistics.
const DEFAULT_SELECTIVITY: f64 = 0.5;
/// The most relations, alternatives included, that are planned for one query before it is left to DataFusion. Nested views would otherwise
/// take exponential time.
const STEPS_MAX: usize = 2_000;
/// The base of the ids for the planner's own columns, above all ids that the binder assigns.
const FIRST_ID: u32 = 1 << 30;

struct Planner<'a> {
    context: &'a StatementContext,
    catalog: &'a Catalog,
    scope: &'a Scope,
    survey: &'a Survey,
    cost_max: f64,
    subplans: HashMap<Id, SubPlan>,
    with: Vec<WithPlan>,
    /// The WITH queries in scope, each with the outer columns that it depends on.
    with_sources: HashMap<Id, (WithSource, Vec<Id>)>,
    last_id: u32,
    steps: usize,
    /// Whether a partial index might be usable if the parameters' values were known.
    wants_values: bool,
    /// Whether a subquery may earn credit, so that a join which is too costly by itself may still be part of the plan.
    expects_credit: bool,
    /// Whether the query finds the rows of an UPDATE, DELETE or MERGE.
    finds_rows: bool,
}

enum WithSource {
    /// A WITH query that has one reference, and is planned there as a subquery.
    Inlined(Arc<Query>),
    Materialized(usize),
    WorkingTable(usize),
}

/// How many rows the consumer of a plan wants, and in which order it prefers them.
#[derive(Clone, Copy)]
struct Goal<'g> {
    order: &'g [SortKey<Expr>],
    rows: f64,
    /// Whether the consumer sorts a shortlist of the rows itself, so that the order of a ranked search is enough.
    may_estimate: bool,
}

impl Goal<'_> {
    const ALL: Goal<'static> = Goal { order: &[], rows: f64::INFINITY, may_estimate: false };
    const FIRST: Goal<'static> = Goal { order: &[], rows: 1.0, may_estimate: false };

    /// Returns the cost of producing the wanted rows with a plan, including a sort if one is needed.
    fn cost(&self, plan: &Estimate) -> f64 {
        plan.once
            + match plan.sorted {
                sorted if sorted >= self.order.len() || plan.is_single => plan.cost_of(self.rows),
                0 => plan.cost + plan.rows * HELD_ROW_COST,
                // An incremental sort reads to the end of a group of unknown size.
                _ => plan.cost_of(self.rows + plan.rows.sqrt()),
            }
    }
}

/// Whether the session allows small statements to run without DataFusion, as row programs. A session that forces distribution or pushdown
/// runs every query through DataFusion.
#[inline]
pub(super) fn is_enabled(context: &StatementContext) -> bool {
    let allows =
        |set: &EffectiveSettings| set.row_programs && set.distribute != Distribute::Always && set.planning.pushdown != Pushdown::Always;
    context.applied.as_deref().map_or_else(|| allows(&context.in_force()), allows)
}

/// Plans a query for the row-at-a-time interpreter, which runs without DataFusion; `None` if the query is not small enough. Also returns
/// whether a partial index might be usable if the parameters' values were known.
pub(super) fn plan(context: &StatementContext, query: Query, survey: &Survey) -> (Option<QueryPlan>, bool) {
    let scope = context.cell.get();
    let mut planner = Planner::new(context, &scope, survey);
    (planner.plan(query), planner.wants_values)
}

impl<'a> Planner<'a> {
    fn new(context: &'a StatementContext, scope: &'a Scope, survey: &'a Survey) -> Self {
        let all_rows = || survey.tables.iter().map(|table| rows_with_descendants(scope, table)).sum::<u64>();
        let scans = if survey.relations > 1 { all_rows() as f64 / VECTORIZED_SPEEDUP } else { 0.0 };
        let cost_max = match survey.reads_catalogs {
            true => (CATALOG_RELATION_COST * survey.relations as f64).min(CATALOG_COST_MAX),
            false => (RELATION_COST * (survey.relations.max(1) as f64).sqrt() + scans).min(COST_MAX),
        };
        Planner {
            context,
            catalog: &scope.catalog,
            scope,
            survey,
            cost_max,
            subplans: HashMap::default(),
            with: vec![],
            with_sources: HashMap::default(),
            last_id: FIRST_ID,
            steps: 0,
            wants_values: false,
            expects_credit: false,
            finds_rows: false,
        }
    }

    fn plan(&mut self, query: Query) -> Option<QueryPlan> {
        self.expects_credit = self.survey.queries > 1 && self.has_repeated_subquery(&query);
        let mut outputs = self.new_ids(query.columns.len());
        let mut root = self.query(query, &outputs, Goal::ALL).filter(|plan| self.is_small(plan, Goal::ALL))?;
        // The result takes plain columns from where they are.
        if let Operator::Compute(values) = &mut root.operator {
            for (output, (_, value)) in outputs.iter_mut().zip(values.iter()).filter(|(output, (id, _))| **output == *id) {
                *output = value.as_column().filter(|id| !self.subplans.contains_key(id)).unwrap_or(*output);
            }
        }
        let (subplans, with) = (std::mem::take(&mut self.subplans), std::mem::take(&mut self.with));
        let mut plan = QueryPlan { root, outputs, subplans, with, cost_max: self.cost_max };
        unused_columns::remove(&mut plan);
        Some(plan)
    }

    fn is_small(&self, plan: &Plan, goal: Goal<'_>) -> bool {
        goal.cost(&plan.estimate) <= self.cost_max + plan.estimate.credit
    }

    fn step(&mut self) -> Option<()> {
        self.steps += 1;
        (self.steps <= STEPS_MAX).then_some(())
    }

    fn new_id(&mut self) -> Id {
        self.last_id += 1;
        Id(self.last_id)
    }

    fn new_ids(&mut self, count: usize) -> Vec<Id> {
        (0..count).map(|_| self.new_id()).collect()
    }

    /// Visits the columns that an expression reads, also through its subplans.
    fn each_read(&self, expr: &Expr, visit: &mut dyn FnMut(Id)) {
        each_column(expr, &mut |id| match self.subplans.get(&id) {
            Some(subplan) => subplan.reads.iter().for_each(|id| visit(*id)),
            None => visit(id),
        });
    }

    fn reads_any(&self, expr: &Expr, test: &dyn Fn(Id) -> bool) -> bool {
        let mut found = false;
        self.each_read(expr, &mut |id| found |= test(id));
        found
    }

    fn has_subplan(&self, expr: &Expr, test: fn(&SubPlan) -> bool) -> bool {
        !self.subplans.is_empty() && expr.any(&mut |part| part.as_column().and_then(|id| self.subplans.get(&id)).is_some_and(test))
    }

    /// Whether a second evaluation of an expression for the same row may give another value.
    fn varies(&self, expr: &Expr) -> bool {
        self.survey.has_effects && expr.is_volatile() || self.has_subplan(expr, |subplan| subplan.is_volatile && !subplan.is_constant)
    }

    /// Returns the columns that a part of the statement reads but does not define.
    fn outer_columns(&self, walk: &dyn Fn(&mut Visit<'_>)) -> Vec<Id> {
        let (mut defined, mut read) = (HashSet::<Id>::default(), vec![]);
        walk(&mut |node| {
            match node {
                Node::Expr(expr @ Expr { kind: ExprKind::Column(_), .. }) => self.each_read(expr, &mut |id| read.push(id)),
                Node::Expr(Expr { kind: ExprKind::Case(case), .. }) => defined.extend(case.operand.iter().map(|(id, _)| *id)),
                Node::Expr(_) | Node::Aggregate(_) => {}
                Node::Relation(relation) => {
                    defined.extend(ids_of(relation));
                    if let Source::Cte(id) = relation.source
                        && let Some((_, reads)) = self.with_sources.get(&id).filter(|_| !defined.contains(&id))
                    {
                        read.extend(reads);
                    }
                }
                Node::Query(query) => {
                    defined.extend(query.columns.iter().map(|column| column.id).chain(query.with.iter().map(|with| with.id)));
                    let Body::Select(select) = &query.body else { return true };
                    defined.extend(select.windows.iter().flat_map(|window| &window.calls).map(|(id, _)| *id));
                    if let Some(grouping) = &select.grouping {
                        defined.extend(grouping.keys.iter().chain(&grouping.determined).map(|(id, _)| *id));
                        defined.extend(grouping.aggregates.iter().map(|(id, _)| *id));
                    }
                }
            }
            true
        });
        read.retain(|id| defined.insert(*id));
        read
    }

    /// Adds the cost and side effects of evaluating an expression for each row to an estimate.
    fn charge(&self, estimate: &mut Estimate, expr: &Expr) {
        estimate.has_effects |= self.survey.has_effects && has_effects(expr);
        if self.subplans.is_empty() {
            return;
        }
        each_column(expr, &mut |id| {
            if let Some(SubPlan { plan, is_constant, .. }) = self.subplans.get(&id) {
                if !*is_constant {
                    estimate.cost += estimate.rows.max(1.0) * plan.estimate.cost;
                    estimate.credit += estimate.rows.max(1.0) * plan.estimate.credit;
                }
                estimate.has_effects |= plan.estimate.has_effects;
            }
        });
    }

    fn filter(&self, plan: Plan, conditions: Vec<Expr>) -> Plan {
        self.filter_with(plan, conditions, &|_| DEFAULT_SELECTIVITY)
    }

    fn filter_with(&self, plan: Plan, conditions: Vec<Expr>, selectivity: &dyn Fn(usize) -> f64) -> Plan {
        if conditions.is_empty() {
            return plan;
        }
        let mut estimate = plan.estimate;
        for (place, condition) in conditions.iter().enumerate() {
            self.charge(&mut estimate, condition);
            estimate.rows *= selectivity(place);
        }
        Plan { estimate, ..plan.then(Operator::Filter(conditions)) }
    }

    fn compute(&self, mut plan: Plan, values: Vec<(Id, Expr)>) -> Plan {
        values.iter().for_each(|(_, value)| self.charge(&mut plan.estimate, value));
        if values.is_empty() { plan } else { plan.then(Operator::Compute(values)) }
    }

    /// Replaces an expression with a new column, and adds the column's definition to `values`.
    fn hoist(&mut self, expr: &mut Expr, values: &mut Vec<(Id, Expr)>) {
        if expr.as_constant().is_none() && expr.as_column().is_none_or(|id| self.subplans.contains_key(&id)) {
            let id = self.new_id();
            values.push((id, std::mem::replace(expr, Expr::column(id, expr.ty))));
        }
    }
}

pub(super) fn rows_with_descendants(scope: &Scope, table: &Arc<TableDef>) -> u64 {
    if table.has_only_own_rows() {
        table_rows(scope, table)
    } else {
        scope.catalog.with_rows(table).iter().map(|part| table_rows(scope, part)).sum()
    }
}

/// Estimates the number of rows in a table, including the transaction's own changes but not its partitions.
fn table_rows(scope: &Scope, table: &TableDef) -> u64 {
    let committed = scope.view.tables.get(&table.id).map_or(0, |rows| rows.row_count());
    let Some(own) = scope.own.get(&table.id) else { return committed };
    let added = own.batches.rows() as u64 + own.segments.iter().map(|segment| segment.rows).sum::<u64>();
    (added + if own.truncated { 0 } else { committed }).saturating_sub(own.deleted.len())
}

/// Returns the ids of all columns of a relation, including the hidden ones.
fn ids_of(relation: &Relation) -> impl Iterator<Item = Id> {
    relation.columns.iter().map(|column| column.id).chain(HiddenColumn::ALL.map(|column| column.id(relation.id)))
}

/// Whether a part of the statement calls a volatile function or locks rows.
fn is_volatile(walk: &dyn Fn(&mut Visit<'_>)) -> bool {
    let mut found = false;
    walk(&mut |node| {
        found |= match node {
            Node::Expr(Expr { kind: ExprKind::Call(call), .. }) => call.function.volatility() == Volatility::Volatile,
            Node::Query(query) => !query.locks.is_empty(),
            _ => false,
        };
        !found
    });
    found
}
