//! Plans a ranked search: `ORDER BY distance LIMIT n` by vector indexes, or `ORDER BY score LIMIT n` by `bm25` indexes.
//!
//! The search yields all rows of a table or of its partitions, in order. So filters and joins above it only make it go on for longer. A
//! vector may come a little too late, so the query that has the LIMIT cuts its rows out first, and then sorts them.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::walk::replacing;
use quire_binder::tree::{Expr, ExprKind, HiddenColumn, Id, SortKey, Window};
use quire_segment::CodeRun;
use quire_table::nearest::SearchedIndex;
use quire_table::partitions::Comparison;
use quire_types::{Metric, SqlType, TableDef, VectorKind};

use super::indexes::{StoredRelation, StoredTable};
use super::query::with_key;
use super::restrictions::{KeyTest, Restriction};
use super::scans::ScannedTable;
use super::{Goal, Planner, ids_of};
use crate::lower::kernels::{Builtin, RowForm};
use crate::names::inherited::constraint_below;
use crate::program::code::SHORTLIST_ROWS_MAX;
use crate::program::conditions::bare;
use crate::program::plan::{Candidates, Estimate, Nearest, Operator, Plan, Pruning, Rank, RankedTable, SEEK_COST};

/// The cost up to which exact distances are preferred, which is that of finding and sorting 2,000 rows by another index.
const EXACT_COST_MAX: f64 = 3_000.0;
/// The cost up to which the texts that another index finds are parsed and scored, which takes about as long as a search.
const PARSED_COST_MAX: f64 = 100.0;
/// The most rows of a table that is searched exactly.
const EXACT_ROWS_MAX: f64 = 1_000.0;
/// The cost limit of a query with a ranked search, for each row of the table. DataFusion would score all rows for each search.
const COST_PER_ROW_MAX: f64 = 64.0;

/// The indexes that can give the order of a goal.
struct Ranking<'k> {
    /// For each table, its index with the index's name.
    indexes: Vec<(String, SearchedIndex)>,
    /// The operand that reads the table.
    operand: &'k Expr,
    target: &'k Expr,
    kind: Option<VectorKind>,
    /// The place of a condition that all rows of the search meet.
    met: Option<usize>,
}

/// The OFFSET and LIMIT of a query that has an ORDER BY.
#[derive(Clone, Copy)]
pub(super) struct Cut {
    pub(super) counters: [Id; 2],
    /// The expected sum of the two.
    pub(super) rows: f64,
}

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

    fn is_target(&self, expr: &Expr, stored: &StoredRelation) -> bool {
        !self.varies(expr) && !self.reads_any(expr, &|id| ids_of(&stored.relation).any(|own| own == id))
    }

    fn by_vectors<'k>(&self, stored: &StoredRelation, tables: &[&StoredTable], key: &'k Expr) -> Option<Ranking<'k>> {
        let rows: f64 = tables.iter().map(|table| table.rows).sum();
        let (metric, [left, right]) = self.distance(key).filter(|_| rows > EXACT_ROWS_MAX)?;
        [[left, right], [right, left]].into_iter().filter(|[_, target]| self.is_target(target, stored)).find_map(|[operand, target]| {
            let (id, dimensions) = self.vector_column(operand)?;
            let index_of = |table: &&StoredTable| {
                let def = &table.access.def;
                let column = def.columns[table.columns.iter().find(|(_, other)| *other == id)?.0].id;
                def.constraints.iter().find_map(|constraint| {
                    let run = CodeRun::of(def, constraint.kind.index_form()?)?;
                    let fits = (run.index.column, run.index.metric, Some(run.index.dimensions)) == (column, metric, dimensions);
                    fits.then(|| (constraint.name.clone(), SearchedIndex::Vectors(run)))
                })
            };
            let indexes = tables.iter().map(index_of).collect::<Option<_>>()?;
            Some(Ranking { indexes, operand, target, kind: Some(self.dense_type(target)?.0), met: None })
        })
    }

    /// An index has no rows without a word of the query, so one of the conditions must exclude them.
    fn by_words<'k>(
        &mut self,
        stored: &StoredRelation,
        tables: &[&StoredTable],
        key: &'k Expr,
        conditions: &[Expr],
    ) -> Option<Ranking<'k>> {
        let score = key.as_text_score().filter(|score| self.is_target(score.weights, stored))?;
        let matched = conditions.iter().position(|condition| condition.as_text_match().is_some_and(|own| own.is_same(key)))?;
        let catalog = self.catalog;
        let mut indexes = vec![];
        let mut may_fail = false;
        for table in tables {
            let ordinal = constraint_below(catalog, catalog.tables.get(&score.table)?, score.ordinal as usize, &table.access.def)?;
            let index = table.indexes.iter().find(|index| index.path.ordinal as usize == ordinal)?;
            if !bare(score.text, catalog).matches_key(index.keys.first()?) || !self.has_rows_for(index, conditions) {
                return None;
            }
            may_fail |= index.path.form.may_fail;
            indexes.push((index.path.name.clone(), SearchedIndex::Words(index.path.clone())));
        }
        // The condition raises the error of a row whose text cannot be computed.
        Some(Ranking { indexes, operand: score.text, target: score.weights, kind: None, met: (!may_fail).then_some(matched) })
    }

    /// Plans a ranked search of the tables that store the rows of `def`, if their indexes can give the order of a goal, and no other
    /// indexes leave only a few rows.
    pub(super) fn ranked_search(
        &mut self,
        stored: &StoredRelation,
        def: &Arc<TableDef>,
        conditions: &[Expr],
        goal: Goal<'_>,
    ) -> Option<Plan> {
        let order = goal.order.first().filter(|order| goal.may_estimate && !order.descending && !order.nulls_first)?;
        if !self.is_ranked(&order.key) || goal.rows > SHORTLIST_ROWS_MAX as f64 || !self.context.in_force().vector_indexes {
            return None;
        }
        let tables: Vec<&StoredTable> = if def.id == stored.def.id {
            stored.tables.iter().collect()
        } else {
            let parts = self.catalog.with_rows(def);
            stored.tables.iter().filter(|table| parts.iter().any(|part| part.id == table.access.def.id)).collect()
        };
        let first = ScannedTable { stored, table: tables.first()? };
        let ranking = self.by_vectors(stored, &tables, &order.key).or_else(|| self.by_words(stored, &tables, &order.key, conditions))?;
        let narrowed = tables.iter().map(|table| self.narrowed_cost(ScannedTable { stored, table }, conditions, goal));
        if narrowed.sum::<f64>() <= if ranking.kind.is_some() { EXACT_COST_MAX } else { PARSED_COST_MAX } {
            return None;
        }
        let restrictions = self.restrictions_of(stored, conditions);
        let mut prunings = vec![];
        self.add_prunings(stored, def, &tables, &restrictions, &mut prunings);
        let shares = self.selectivities(first.table, &restrictions, conditions.len());
        let mut rest: Vec<(Expr, f64)> = conditions.iter().cloned().zip(shares).collect();
        ranking.met.into_iter().for_each(|place| drop(rest.remove(place)));
        let ranked_table = |(table, (name, index)): (&&StoredTable, (String, SearchedIndex))| {
            let positions = table.columns.iter().map(|(position, _)| *position).collect();
            RankedTable { source: self.source(ScannedTable { stored, table }), name, index, positions }
        };
        let search = Candidates {
            tables: tables.iter().zip(ranking.indexes).map(ranked_table).collect(),
            prunings,
            columns: vec![],
            target: ranking.target.clone(),
            kind: ranking.kind,
            key: (self.new_id(), order.key.clone()),
        };
        let plan = self.nearest_rows(stored, search, ranking.operand, tables.iter().map(|table| table.rows).sum(), &mut rest);
        let mut hidden = self.hidden_columns(first);
        hidden.retain(|(id, _)| *id != HiddenColumn::TableOid.id(stored.relation.id));
        let (rest, shares): (Vec<Expr>, Vec<f64>) = rest.into_iter().unzip();
        Some(self.filter_with(self.compute(plan, hidden), rest, &|place| shares[place]))
    }

    /// Collects the comparisons with the partition key of `def`, and with those of its partitions.
    #[recursive::recursive]
    fn add_prunings(
        &self,
        stored: &StoredRelation,
        def: &Arc<TableDef>,
        tables: &[&StoredTable],
        restrictions: &[Restriction<'_>],
        prunings: &mut Vec<(Arc<Pruning>, Expr)>,
    ) {
        let catalog = self.catalog;
        let Some(Ok(partitions)) = def.is_partitioned().then(|| self.context.engine.source.partitions.of(def, catalog)) else { return };
        let children: Vec<Arc<TableDef>> = catalog.children(def).cloned().collect();
        children.iter().for_each(|child| self.add_prunings(stored, child, tables, restrictions, prunings));
        let Some(column) = partitions.columns().and_then(|columns| stored.column_for(def, *columns.first()?)) else { return };
        let stored_in = |child: &Arc<TableDef>| {
            catalog.with_rows(child).iter().filter_map(|part| tables.iter().position(|table| table.access.def.id == part.id)).collect()
        };
        for restriction in restrictions.iter().filter(|restriction| restriction.key.as_column() == Some(column)) {
            let (comparison, value): (Comparison, &Expr) = match &restriction.test {
                KeyTest::Equal(value) => (Comparison::Equal, value),
                KeyTest::Among(array) => (Comparison::Equal, array),
                KeyTest::Bound { pairs, is_upper: true, is_inclusive } => {
                    (if *is_inclusive { Comparison::AtMost } else { Comparison::Less }, &pairs[0].1)
                }
                KeyTest::Bound { pairs, is_inclusive, .. } => {
                    (if *is_inclusive { Comparison::AtLeast } else { Comparison::Greater }, &pairs[0].1)
                }
                KeyTest::Null | KeyTest::Other { .. } => continue,
            };
            let is_list = matches!(restriction.test, KeyTest::Among(_));
            let element = value.ty.element(catalog).and_then(|element| element.sql_type(catalog));
            // The elements of an array of `char(n)` keep their trailing blanks.
            if is_list != element.is_some() || element.is_some_and(SqlType::has_blanks) {
                continue;
            }
            let ids = children.iter().map(|child| child.id).collect();
            let pruning = Pruning {
                partitions: partitions.clone(),
                comparison,
                element,
                children: ids,
                tables: children.iter().map(stored_in).collect(),
            };
            prunings.push((Arc::new(pruning), value.clone()));
        }
    }

    /// Plans the search of so many rows. It tests the conditions that need neither the columns of `operand` nor a hidden column, and leaves
    /// the others in `conditions`. Each condition comes with its selectivity.
    fn nearest_rows(
        &mut self,
        stored: &StoredRelation,
        mut search: Candidates,
        operand: &Expr,
        rows: f64,
        conditions: &mut Vec<(Expr, f64)>,
    ) -> Plan {
        let relation = &stored.relation;
        let columns: Vec<(usize, Id)> = relation.columns.iter().map(|column| column.id).enumerate().collect();
        let small: Vec<(usize, Id)> = columns.iter().copied().filter(|(_, own)| !self.reads_any(operand, &|id| id == *own)).collect();
        let is_later = |id: Id| ids_of(relation).any(|own| own == id) && small.iter().all(|(_, own)| *own != id);
        // No other condition may see a row before the policies have passed it.
        let policies_are_early = !stored.policy.iter().any(|policy| self.reads_any(policy, &is_later));
        let early = conditions.extract_if(.., |(condition, _)| policies_are_early && !self.reads_any(condition, &is_later));
        let (early, shares): (Vec<Expr>, Vec<f64>) = early.unzip();
        let is_tested = |(_, id): &(usize, Id)| early.iter().any(|condition| self.reads_any(condition, &|read| read == *id));
        search.columns = small.iter().copied().filter(is_tested).collect();
        self.cost_max = self.cost_max.max(rows * COST_PER_ROW_MAX);
        let startup = SEEK_COST as f64;
        let rank = Rank { id: search.key.0, is_key: search.kind.is_none() };
        let estimate =
            Estimate { rows, startup, cost: startup + rows, sorted: 1, is_nearly_sorted: true, rank: Some(rank), ..Estimate::default() };
        let candidates = Plan { estimate, ..Plan::leaf(Operator::Candidates(Box::new(search)), 0.0) };
        let [row_id, table_oid] = [HiddenColumn::RowId, HiddenColumn::TableOid].map(|column| Some(column.id(relation.id)));
        let nearest = Nearest { columns, row_id, table_oid, rank: Some(rank.id) };
        self.filter_with(candidates, early, &|place| shares[place]).then(Operator::Nearest(Box::new(nearest)))
    }

    fn is_ranked(&self, key: &Expr) -> bool {
        self.distance(key).is_some() || key.as_text_score().is_some()
    }

    /// Whether windows only number the rows in the order of a ranked search, so that the rows after a limit do not matter to them.
    pub(super) fn number_ranked_rows(&self, windows: &[Window], order: &[SortKey<Expr>]) -> bool {
        let is_like = |(own, other): (&SortKey<Expr>, &SortKey<Expr>)| {
            own.descending == other.descending && own.nulls_first == other.nulls_first && bare(&own.key, self.catalog).is_same(&other.key)
        };
        let numbers_rows = |window: &Window| {
            let mut forms = window.calls.iter().map(|(_, call)| Builtin::row_form(&call.call.function));
            window.partition.is_empty()
                && window.order.len() <= order.len()
                && window.order.iter().zip(order).all(is_like)
                && !window.order.is_empty()
                && forms.all(|form| matches!(form, Some(RowForm::RowNumber | RowForm::Rank | RowForm::DenseRank)))
        };
        order.first().is_some_and(|order| self.is_ranked(&order.key)) && windows.iter().all(numbers_rows)
    }

    /// Cuts the rows of a ranked search down to those that a limit needs, without those of its OFFSET if the shortlist `skips` them. The
    /// result is unsorted. A first key that the search has computed is replaced in `targets`.
    pub(super) fn shortlist(&mut self, mut plan: Plan, targets: &mut [Expr], order: &[SortKey<usize>], cut: Cut, skips: bool) -> Plan {
        let rank = plan.estimate.rank.take();
        if !std::mem::take(&mut plan.estimate.is_nearly_sorted) || plan.estimate.sorted == 0 {
            return plan;
        }
        let mut keys: Vec<SortKey<Expr>> = order.iter().map(|key| with_key(key, targets[key.key].clone())).collect();
        if let Some(rank) = rank {
            let column = Expr::column(rank.id, Type::FLOAT8);
            let computed = std::mem::replace(&mut keys[0].key, column.clone());
            for target in targets.iter_mut().filter(|_| rank.is_key) {
                target.walk_mut(&mut replacing(|part| part.is_same(&computed).then(|| column.clone())));
            }
        }
        // The later keys decide among rows with equal scores.
        if keys.len() > 1 && !keys.iter().any(|order| self.varies(&order.key)) {
            plan = plan.then(Operator::Sort { keys, presorted: 1 });
        }
        let counters = [self.new_id(), self.new_id()];
        plan.then(Operator::Shortlist { limit: cut.counters, counters, skips }).estimated(|estimate| {
            estimate.cost = estimate.cost_of(cut.rows);
            estimate.rows = estimate.rows.min(cut.rows);
            estimate.sorted = 0;
        })
    }
}
