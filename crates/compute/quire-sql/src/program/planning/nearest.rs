//! Plans `ORDER BY distance LIMIT n` by a vector index.
//!
//! The index yields all rows, in nearly the right order. So filters and joins above it only make it go on for longer. The query that has
//! the LIMIT takes a shortlist of the rows that come through, and sorts that by the exact distance.

use quire_binder::tree::{Expr, ExprKind, HiddenColumn, Id};
use quire_segment::CodeRun;
use quire_types::{Metric, SqlType, VectorKind};

use super::indexes::{StoredRelation, StoredTable};
use super::{Goal, Planner, ids_of};
use crate::program::code::{SHORTLIST_FACTOR, SHORTLIST_ROWS_MAX};
use crate::program::plan::{Candidates, Estimate, Operator, Plan, SEEK_COST, ScanSource};

/// The cost up to which exact distances are preferred, which is that of finding and sorting 2,000 rows by another index.
pub(super) const EXACT_COST_MAX: f64 = 3_000.0;
/// The most rows of a table that is searched exactly.
const EXACT_ROWS_MAX: f64 = 1_000.0;
/// The cost limit of a query with a vector search, for each row of the table. DataFusion would read all vectors for each search.
const COST_PER_ROW_MAX: f64 = 64.0;

impl Planner<'_> {
    /// Returns the metric and the operands, if an expression is a distance between dense vectors that an index can estimate.
    pub(super) fn distance<'e>(&self, expr: &'e Expr) -> Option<(Metric, [&'e Expr; 2])> {
        let ExprKind::Operator(operator, operands) = &expr.kind else { return None };
        let metric = match operator.name {
            "<->" => Metric::L2,
            "<#>" => Metric::InnerProduct,
            "<=>" => Metric::Cosine,
            _ => return None,
        };
        let [left, right] = &operands[..] else { return None };
        self.dense_type(left).and(self.dense_type(right)).map(|_| (metric, [left, right]))
    }

    fn dense_type(&self, expr: &Expr) -> Option<(VectorKind, Option<u32>)> {
        match expr.ty.sql_type(self.catalog)? {
            SqlType::Vector(kind, dimensions) if kind != VectorKind::Sparse => Some((kind, dimensions)),
            _ => None,
        }
    }

    /// Returns the column below any casts between dense vectors, and the dimensions that the column or a cast demands.
    fn vector_column(&self, expr: &Expr) -> Option<(Id, Option<u32>)> {
        let (_, own) = self.dense_type(expr)?;
        match &expr.kind {
            ExprKind::Cast(inner, _) => self.vector_column(inner).map(|(id, dimensions)| (id, own.or(dimensions))),
            _ => Some((expr.as_column()?, own)),
        }
    }

    /// Finds the vector index that can give the order of a goal. Its candidates have no columns yet.
    pub(super) fn vector_search(
        &self,
        stored: &StoredRelation,
        table: &StoredTable,
        source: ScanSource,
        goal: Goal<'_>,
    ) -> Option<Candidates> {
        let order = goal.order.first().filter(|order| goal.may_estimate && !order.descending && !order.nulls_first)?;
        let (metric, [left, right]) =
            self.distance(&order.key).filter(|_| table.rows > EXACT_ROWS_MAX && self.context.in_force().vector_indexes)?;
        if goal.rows * SHORTLIST_FACTOR as f64 > SHORTLIST_ROWS_MAX as f64 {
            return None;
        }
        let def = &table.access.def;
        [[left, right], [right, left]].into_iter().find_map(|[own, target]| {
            let (id, dimensions) = self.vector_column(own)?;
            let column = def.columns[table.columns.iter().find(|(_, other)| *other == id)?.0].id;
            if self.varies(target) || self.reads_any(target, &|id| ids_of(&stored.relation).any(|own| own == id)) {
                return None;
            }
            let (name, run) = def.constraints.iter().find_map(|constraint| {
                let run = CodeRun::of(def, constraint.kind.index_form()?)?;
                let fits = (run.index.column, run.index.metric, Some(run.index.dimensions)) == (column, metric, dimensions);
                fits.then(|| (constraint.name.clone(), run))
            })?;
            let (kind, _) = self.dense_type(target)?;
            Some(Candidates {
                source: source.clone(),
                name,
                run,
                columns: vec![],
                target: target.clone(),
                kind,
                distance: order.key.clone(),
            })
        })
    }

    /// Plans a vector search. It tests the conditions that need neither the vector nor a hidden column, and leaves the others in
    /// `conditions`. Each condition comes with its selectivity.
    pub(super) fn nearest_rows(
        &mut self,
        (stored, table): (&StoredRelation, &StoredTable),
        mut search: Candidates,
        conditions: &mut Vec<(Expr, f64)>,
    ) -> Plan {
        let is_small = |(position, _): &&(usize, Id)| table.access.def.columns[*position].id != search.run.index.column;
        let small: Vec<(usize, Id)> = table.columns.iter().filter(is_small).copied().collect();
        let is_later = |id: Id| ids_of(&stored.relation).any(|own| own == id) && small.iter().all(|(_, own)| *own != id);
        // No other condition may see a row before the policies have passed it.
        let policies_are_early = !stored.policy.iter().any(|policy| self.reads_any(policy, &is_later));
        let early = conditions.extract_if(.., |(condition, _)| policies_are_early && !self.reads_any(condition, &is_later));
        let (early, shares): (Vec<Expr>, Vec<f64>) = early.unzip();
        let is_tested = |(_, id): &(usize, Id)| early.iter().any(|condition| self.reads_any(condition, &|read| read == *id));
        search.columns = small.iter().copied().filter(is_tested).collect();
        self.cost_max = self.cost_max.max(table.rows * COST_PER_ROW_MAX);
        let startup = SEEK_COST as f64;
        let estimate =
            Estimate { rows: table.rows, startup, cost: startup + table.rows, sorted: 1, is_nearly_sorted: true, ..Estimate::default() };
        let candidates = Plan { estimate, ..Plan::leaf(Operator::Candidates(Box::new(search)), 0.0) };
        let chosen = Operator::Nearest { columns: table.columns.clone(), row_id: Some(HiddenColumn::RowId.id(stored.relation.id)) };
        self.filter_with(candidates, early, &|place| shares[place]).then(chosen)
    }

    /// Cuts rows that are nearly sorted down to a shortlist for the limit with the given counters, which is expected to need `rows` rows.
    /// The result is unsorted.
    pub(super) fn shortlist(&mut self, mut plan: Plan, limit: [Id; 2], rows: f64) -> Plan {
        if !std::mem::take(&mut plan.estimate.is_nearly_sorted) || plan.estimate.sorted == 0 {
            return plan;
        }
        let (counters, rows) = ([self.new_id(), self.new_id()], rows * SHORTLIST_FACTOR as f64);
        plan.then(Operator::Shortlist { limit, counters }).estimated(|estimate| {
            (estimate.cost, estimate.rows, estimate.sorted) = (estimate.cost_of(rows), estimate.rows.min(rows), 0);
        })
    }
}
