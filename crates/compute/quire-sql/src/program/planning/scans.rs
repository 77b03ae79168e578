//! Chooses how to read a table: by the cheapest index, by one search for each arm of an OR, or all rows.
//!
//! A search computes nothing of a row, so it may use any condition. Of the conditions that remain, the policy's are tested first.

use std::sync::Arc;

use quire_binder::tree::{Expr, ExprKind, HiddenColumn, Id};
use quire_table::cursor::Direction;
use quire_types::{KeyPart, TableDef};

use super::index_search::IndexMatch;
use super::indexes::{Index, StoredRelation, StoredTable, with_lists_as_or};
use super::restrictions::{KeyTest, Restriction};
use super::{DEFAULT_SELECTIVITY, Goal, Planner, RELATION_COST, ids_of};
use crate::program::conditions::{conjuncts, has_column, is_leakproof, is_text};
use crate::program::plan::{Estimate, Operator, Plan, SEEK_COST, Scan, ScanSource};

/// The cost multiplier for scanning a large table row by row when no index narrows the scan. It leaves such scans to DataFusion, unless a
/// limit ends them soon.
const LARGE_SCAN_FACTOR: f64 = 4.0;
/// The cost factor for reading all rows in index order instead of storage order.
const ORDERED_SCAN_FACTOR: f64 = 2.0;
/// The maximum number of arms of an OR that is planned as one index search for each arm. A longer OR is only a filter.
const ARMS_MAX: usize = 200;
/// The cost that the query of a change may have for each partition that DataFusion would scan. DataFusion takes about twice as long for
/// one, since it plans such a query for each run.
const CHANGED_PART_COST: f64 = 2_500.0;

/// One table to scan, with the relation that it is a part of.
#[derive(Clone, Copy)]
pub(super) struct ScannedTable<'s> {
    pub(super) stored: &'s StoredRelation,
    pub(super) table: &'s StoredTable,
}

impl Planner<'_> {
    pub(super) fn stored_rows(&mut self, stored: &StoredRelation, mut conditions: Vec<Expr>, goal: Goal<'_>) -> Option<Plan> {
        conditions.splice(..0, stored.policy.iter().cloned());
        match &stored.tables[..] {
            [_, _, ..] if stored.def.is_partitioned() => {
                if self.finds_rows && !self.may_exclude_partitions(stored, &conditions) {
                    self.cost_max = self.cost_max.max(CHANGED_PART_COST * stored.tables.len() as f64);
                }
                self.partitions(stored, &stored.def, &conditions, goal)
            }
            _ if let Some(plan) = self.ranked_search(stored, &stored.def, &conditions, goal) => Some(plan),
            [table] => self.table_plan(ScannedTable { stored, table }, conditions, goal),
            tables => {
                let plans = tables.iter().map(|table| self.table_plan(ScannedTable { stored, table }, conditions.clone(), Goal::ALL));
                plans.collect::<Option<_>>().map(Plan::append)
            }
        }
    }

    /// Whether a condition tests the partition key against constants or parameters, so that DataFusion may plan only a few partitions.
    fn may_exclude_partitions(&self, stored: &StoredRelation, conditions: &[Expr]) -> bool {
        let (def, mut key) = (&stored.def, Vec::<Id>::new());
        for part in def.inheritance.key.iter().flat_map(|key| &key.parts) {
            let KeyPart::Column(id) = &part.part else { continue };
            key.extend(def.column(*id).and_then(|column| def.column_index(&column.name)).map(|at| stored.relation.columns[at].id));
        }
        let is_foreign = |id: Id| !ids_of(&stored.relation).any(|own| own == id);
        conditions.iter().any(|condition| self.reads_any(condition, &|id| key.contains(&id)) && !self.reads_any(condition, &is_foreign))
    }

    /// Plans the scan of a partitioned table. If the conditions fix the whole partition key, a run reads only one partition.
    #[recursive::recursive]
    fn partitions(&mut self, stored: &StoredRelation, def: &Arc<TableDef>, conditions: &[Expr], goal: Goal<'_>) -> Option<Plan> {
        if !def.is_partitioned() {
            let table = stored.tables.iter().find(|table| table.access.def.id == def.id)?;
            let search = self.ranked_search(stored, def, conditions, goal);
            return search.or_else(|| self.table_plan(ScannedTable { stored, table }, conditions.to_vec(), goal));
        }
        let (catalog, restrictions) = (self.catalog, self.restrictions_of(stored, conditions));
        let partitions = self.context.engine.source.partitions.of(def, catalog).ok()?;
        let value_of = |id| {
            let column = stored.column_for(def, id)?;
            let mut own = restrictions.iter().filter(|restriction| restriction.key.as_column() == Some(column));
            own.find_map(|restriction| if let KeyTest::Equal(value) = &restriction.test { Some(Expr::clone(value)) } else { None })
        };
        let key: Option<Vec<Expr>> = partitions.columns().and_then(|columns| columns.into_iter().map(value_of).collect());
        if key.is_none()
            && let Some(plan) = self.ranked_search(stored, def, conditions, goal)
        {
            return Some(plan);
        }
        let (children, goal) =
            (catalog.children(def).map(|child| child.id).collect::<Vec<_>>(), if key.is_some() { goal } else { Goal::ALL });
        let inputs = children.iter().map(|child| self.partitions(stored, catalog.tables.get(child)?, conditions, goal));
        let mut inputs: Vec<Plan> = inputs.collect::<Option<_>>()?;
        if inputs.iter().any(|input| input.estimate.is_nearly_sorted) {
            inputs = inputs.into_iter().map(|input| sorted_by_first_key(input, goal)).collect();
        }
        let estimates = || inputs.iter().map(|input| input.estimate);
        let Some((key, worst)) = key.zip(estimates().max_by(|one, other| one.cost.total_cmp(&other.cost))) else {
            return Some(Plan::append(inputs));
        };
        let estimate = Estimate {
            sorted: estimates().map(|input| input.sorted).min()?,
            is_nearly_sorted: estimates().any(|input| input.is_nearly_sorted),
            rank: None,
            is_single: estimates().all(|input| input.is_single),
            ..worst
        };
        Some(Plan { operator: Operator::Route { partitions, key, children }, inputs, estimate, kept: vec![] })
    }

    pub(super) fn restrictions_of<'c>(&self, stored: &StoredRelation, conditions: &'c [Expr]) -> Vec<Restriction<'c>> {
        self.restrictions(conditions, &|id| ids_of(&stored.relation).any(|own| own == id))
    }

    fn table_plan(&mut self, scanned: ScannedTable<'_>, conditions: Vec<Expr>, goal: Goal<'_>) -> Option<Plan> {
        self.step()?;
        let (found, cost, shares) = self.best_match(scanned, &conditions, goal);
        let union = if found.is_unique { None } else { self.union_of_arms(scanned, &conditions) };
        if let Some(union) = union.filter(|union| goal.cost(&union.estimate) < cost || found.index.is_none()) {
            return Some(self.filter(self.with_hidden_columns(union, scanned), conditions));
        }
        let is_met = |place: usize| found.used.contains(&(place, true));
        let rest =
            conditions.iter().enumerate().filter(|(place, _)| !is_met(*place)).map(|(place, condition)| (condition.clone(), shares[place]));
        let (rest, shares): (Vec<Expr>, Vec<f64>) = rest.unzip();
        let plan = self.with_hidden_columns(self.scan(scanned, found, conditions), scanned);
        Some(self.filter_with(plan, rest, &|place| shares[place]))
    }

    /// Returns the cost of reading a table by its best index, or infinity if no index narrows the scan.
    pub(super) fn narrowed_cost(&mut self, scanned: ScannedTable<'_>, conditions: &[Expr], goal: Goal<'_>) -> f64 {
        let (found, cost, _) = self.best_match(scanned, conditions, goal);
        if found.narrows() { cost } else { f64::INFINITY }
    }

    /// Returns the share of rows that passes each of so many conditions.
    pub(super) fn selectivities(&self, table: &StoredTable, restrictions: &[Restriction<'_>], conditions: usize) -> Vec<f64> {
        let mut shares = vec![DEFAULT_SELECTIVITY; conditions];
        restrictions.iter().for_each(|restriction| shares[restriction.condition] = self.selectivity(table, restriction));
        shares
    }

    /// Chooses the cheapest way to read a table. Returns it with its cost and each condition's remaining selectivity. Any index that
    /// narrows the scan beats a full scan, because the table may grow.
    fn best_match<'s>(&mut self, scanned: ScannedTable<'s>, conditions: &[Expr], goal: Goal<'_>) -> (IndexMatch<'s>, f64, Vec<f64>) {
        let (table, restrictions) = (scanned.table, self.restrictions_of(scanned.stored, conditions));
        let shares = self.selectivities(table, &restrictions, conditions.len());
        let rated = |found: IndexMatch<'s>| {
            let (mut estimate, mut shares) = (estimate_of(&found), shares.clone());
            found.used.iter().for_each(|(place, _)| shares[*place] = 1.0);
            if let Some(predicate) = found.index.and_then(|index| index.predicate.as_ref()) {
                shares.iter_mut().zip(conditions).filter(|(_, condition)| predicate.implies(condition)).for_each(|(share, _)| *share = 1.0);
            }
            let searches: f64 = found.lists.iter().map(|list| list.expected_length()).product();
            (estimate.rows, estimate.cost) = (estimate.rows * searches * shares.iter().product::<f64>(), estimate.cost * searches);
            estimate.is_single &= found.lists.is_empty();
            // Under a small limit many ways cost the same. The one with fewer rows risks less.
            (found, goal.cost(&estimate) + estimate.cost.ln_1p(), shares)
        };
        let mut best = rated(IndexMatch::all_rows(None, table.rows));
        for index in &table.indexes {
            if !self.has_rows_for(index, conditions) {
                continue;
            }
            let mut found = self.match_index(table, index, &restrictions);
            if found.is_unique && found.lists.is_empty() {
                return rated(found);
            }
            self.match_order(&mut found, goal.order, table, conditions);
            let is_usable = if index.scheme.is_some() { !found.used.is_empty() } else { found.narrows() || found.sorted > 0 };
            if let Some(next) = is_usable.then(|| rated(found)).filter(|next| next.1 < best.1 || best.0.index.is_none() && next.0.narrows())
            {
                best = next;
            }
        }
        best
    }

    /// Whether an index has all rows that meet the conditions.
    pub(super) fn has_rows_for(&mut self, index: &Index, conditions: &[Expr]) -> bool {
        let Some(predicate) = &index.predicate else { return true };
        let is_implied = with_lists_as_or(Expr::and(conditions.to_vec())).implies(predicate);
        let is_relevant = |condition: &Expr| self.reads_any(condition, &|id| predicate.any(&mut |part| part.as_column() == Some(id)));
        let may_follow =
            |condition: &Expr| condition.any(&mut |part| matches!(part.kind, ExprKind::Parameter(_))) && is_relevant(condition);
        self.wants_values |= !is_implied && conditions.iter().any(may_follow);
        is_implied
    }

    /// Plans an OR condition as a union of index searches, one for each arm. The plan yields a superset of the matching rows, without
    /// duplicates.
    fn union_of_arms(&mut self, scanned: ScannedTable<'_>, conditions: &[Expr]) -> Option<Plan> {
        let (relation, mut best) = (&scanned.stored.relation, None::<Plan>);
        for condition in conditions.iter().filter(|_| !scanned.table.indexes.is_empty()) {
            let ExprKind::Or(arms) = &condition.kind else { continue };
            let plan_arm = |arm: &Expr| {
                self.step().filter(|()| arms.len() <= ARMS_MAX)?;
                let is_gate =
                    |part: &Expr| !self.reads_any(part, &|id| ids_of(relation).any(|own| own == id)) && is_leakproof(part, self.catalog);
                let (gates, mut all): (Vec<Expr>, Vec<Expr>) = conjuncts(Some(arm.clone())).into_iter().partition(is_gate);
                all.extend(conditions.iter().filter(|other| !matches!(other.kind, ExprKind::Or(_))).cloned());
                let (found, ..) = self.best_match(scanned, &all, Goal::ALL);
                // One arm may guard another against an error, so a search takes only values that cannot fail.
                let values = found.search.values().flatten().chain(found.lists.iter().map(|list| &list.array));
                let is_safe =
                    values.into_iter().all(|value| is_leakproof(value, self.catalog) || !has_column(value) && !parses_text(value));
                (is_safe && (found.narrows() || !gates.is_empty())).then(|| self.gate(gates, self.scan(scanned, found, all)))
            };
            let union = arms.iter().map(plan_arm).collect::<Option<_>>().map(Plan::append);
            best = best.into_iter().chain(union).min_by(|one, other| one.estimate.cost.total_cmp(&other.estimate.cost));
        }
        Some(best?.then(Operator::Distinct(vec![relation.hidden(HiddenColumn::RowId)])))
    }

    /// Returns the source of a scan of all rows in any order.
    pub(super) fn source(&self, ScannedTable { stored, table }: ScannedTable<'_>) -> ScanSource {
        ScanSource {
            access: table.access.clone(),
            path: None,
            direction: Direction::Unordered,
            purpose: stored.purpose,
            is_target: self.survey.reads_hidden(stored.relation.id, HiddenColumn::RowId),
            id_offset: table.id_offset,
        }
    }

    fn scan(&self, scanned: ScannedTable<'_>, found: IndexMatch<'_>, mut conditions: Vec<Expr>) -> Plan {
        let (estimate, relation, table) = (estimate_of(&found), scanned.stored.relation.id, scanned.table);
        let source = ScanSource { path: found.index.map(|index| index.path.clone()), direction: found.direction, ..self.source(scanned) };
        let conditions = found.used.iter().map(|(place, _)| conditions[*place].take()).collect();
        let scan = Scan {
            source,
            columns: table.columns.clone(),
            row_id: Some(HiddenColumn::RowId.id(relation)),
            search: found.search,
            conditions,
        };
        let mut plan = Plan { operator: Operator::Scan(Box::new(scan)), inputs: vec![], estimate, kept: vec![] };
        for list in found.lists.into_iter().rev() {
            let length = list.expected_length();
            plan = Plan::leaf(Operator::Keys { id: list.id, array: list.array, descending: list.descending }, length).join(plan, false);
        }
        plan.estimated(|estimate| estimate.sorted = found.sorted)
    }

    fn with_hidden_columns(&self, plan: Plan, scanned: ScannedTable<'_>) -> Plan {
        self.compute(plan, self.hidden_columns(scanned))
    }

    /// Returns the values of the hidden columns that the statement reads, and that no scan sets.
    pub(super) fn hidden_columns(&self, ScannedTable { stored, table }: ScannedTable<'_>) -> Vec<(Id, Expr)> {
        let (relation, mut values) = (&stored.relation, Vec::from_iter(self.whole_row(&stored.relation)));
        for column in [HiddenColumn::TableOid, HiddenColumn::Xmax, HiddenColumn::Cmin, HiddenColumn::Cmax] {
            if self.survey.reads_hidden(relation.id, column) || stored.lock.is_some() && stored.tables.len() > 1 {
                let value = if column == HiddenColumn::TableOid { table.access.def.id.0.into() } else { 0 };
                values.push((column.id(relation.id), Expr::integer(value, column.ty(relation.row_type))));
            }
        }
        values
    }
}

/// Sorts a partition that is read without a ranked search, so that a search of the other partitions can still end early.
fn sorted_by_first_key(plan: Plan, goal: Goal<'_>) -> Plan {
    if plan.estimate.sorted > 0 {
        return plan;
    }
    plan.then(Operator::Sort { keys: goal.order[..1].to_vec(), presorted: 0 })
        .estimated(|estimate| (estimate.sorted, estimate.startup) = (1, estimate.cost))
}

/// Whether a value is cast from a text, as in `$1 = '' OR id = $1::int`.
fn parses_text(value: &Expr) -> bool {
    value.any(&mut |part| matches!(&part.kind, ExprKind::Cast(from, _) if is_text(from.ty) && !is_text(part.ty)))
}

/// Estimates the rows and cost of one index search.
fn estimate_of(found: &IndexMatch<'_>) -> Estimate {
    let row_cost = match found.index {
        _ if found.narrows() => 1.0,
        _ if found.rows > RELATION_COST => LARGE_SCAN_FACTOR,
        Some(_) => ORDERED_SCAN_FACTOR,
        None => 1.0,
    };
    let (rows, startup) = (found.rows, SEEK_COST as f64);
    Estimate { rows, startup, cost: startup + rows * row_cost, sorted: found.sorted, is_single: found.is_unique, ..Estimate::default() }
}
