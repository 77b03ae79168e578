//! Orders the items of a FROM list as nested loops. Each item is tried as the outermost, and the cheapest next item is added greedily.

use quire_binder::Type;
use quire_binder::tree::{Expr, ExprKind, Id, Source, Test};

use super::from_list::{FromList, Item, ItemKind};
use super::{Goal, HELD_ROW_COST, Planner, RELATION_COST};
use crate::program::conditions::{bare, equality, is_leakproof};
use crate::program::plan::{Estimate, Operator, Plan, SEEK_COST};

/// The minimum cost that another join order must save to replace the written order.
const REORDER_GAIN_MIN: f64 = 20.0;
/// The minimum number of times that a join's inner side is assumed to run, unless the outer side has at most one row.
const LOOPS_MIN: f64 = 4.0;
/// The cap on the estimated cost of a plan that is guarded by a condition on outer values. Such a condition is mostly there to skip the
/// plan.
const GATED_COST_MAX: f64 = 200.0;

/// The state of the join order search for one FROM list. Sets of items are bit masks.
struct JoinSearch<'l> {
    list: &'l FromList,
    /// The join conditions, each with the bit mask of the FROM items that it reads.
    conditions: Vec<(u64, Expr)>,
    /// The estimated number of times that the whole FROM list runs.
    loops: f64,
    /// The plans that the join order search has built so far, by FROM item and position in the order.
    planned: Vec<(Placement, Option<Plan>)>,
}

/// The position of a FROM item in a join order, reduced to what its plan depends on.
#[derive(Clone, Copy, PartialEq)]
struct Placement {
    item: usize,
    /// The bit mask of the FROM items that come earlier in the join order and share a condition with this item.
    neighbours: u64,
    /// The estimated number of times that a FROM item is scanned in a nested loop, rounded up to a power of two.
    loops: u64,
    has_goal: bool,
}

impl Planner<'_> {
    /// Plans the join of a FROM list, with the additional conditions `further`.
    pub(super) fn join(&mut self, list: &FromList, further: Vec<Expr>, goal: Goal<'_>) -> Option<Plan> {
        self.join_in_loop(list, further, goal, 1.0)
    }

    #[recursive::recursive]
    fn join_in_loop(&mut self, list: &FromList, further: Vec<Expr>, goal: Goal<'_>, loops: f64) -> Option<Plan> {
        let (mut first, mut conditions, mut last) = (vec![], vec![], vec![]);
        for condition in list.conditions.iter().cloned().chain(further) {
            let mut items = 0;
            self.each_read(&condition, &mut |id| items |= items_with(list, id));
            match items {
                _ if self.varies(&condition) => last.push(condition),
                0 => first.push(condition),
                _ => conditions.push((items, condition)),
            }
        }
        let plan = match &list.items[..] {
            [] => Plan::one_row(),
            [only] => self.item_plan(only, conditions.into_iter().map(|(_, condition)| condition).collect(), goal, loops, list)?,
            _ => self.best_order(JoinSearch { list, conditions, loops, planned: vec![] }, goal)?,
        };
        Some(self.filter(self.gate(first, plan), last))
    }

    /// Guards a plan with conditions that do not read its rows, so that it runs only if they hold.
    pub(super) fn gate(&self, conditions: Vec<Expr>, plan: Plan) -> Plan {
        let is_test = |condition: &Expr| matches!(condition.kind, ExprKind::Is(..));
        let share = if conditions.iter().any(is_test) { (GATED_COST_MAX / plan.estimate.cost).min(1.0) } else { 1.0 };
        let plan = plan.estimated(|estimate| {
            (estimate.rows, estimate.startup, estimate.cost) = (estimate.rows * share, estimate.startup * share, estimate.cost * share);
        });
        self.filter(Plan::one_row(), conditions).join(plan, false)
    }

    fn best_order(&mut self, mut search: JoinSearch<'_>, goal: Goal<'_>) -> Option<Plan> {
        let mut best: Option<(f64, Vec<usize>)> = None;
        for first in 0..search.list.items.len() {
            for has_goal in [true, false].into_iter().take(if goal.order.is_empty() { 1 } else { 2 }) {
                let cost_max = best.as_ref().map_or(f64::INFINITY, |(cost, _)| cost - REORDER_GAIN_MIN);
                if cost_max > 0.0 {
                    best = self.order_from(&mut search, first, (goal, has_goal), cost_max).or(best);
                }
            }
        }
        best?.1.into_iter().try_fold(Plan::one_row(), |outer, at| Some(outer.join(search.planned[at].1.take()?, false)))
    }

    /// Greedily builds a join order that begins with the item `first`. Returns its cost and the indices of its plans, or `None` if it costs
    /// more than `cost_max`.
    fn order_from(
        &mut self,
        search: &mut JoinSearch<'_>,
        first: usize,
        (goal, has_goal): (Goal<'_>, bool),
        cost_max: f64,
    ) -> Option<(f64, Vec<usize>)> {
        let (list, mut outer, mut joined, mut order) = (search.list, Plan::one_row().estimate, 0u64, vec![]);
        while order.len() < list.items.len() {
            let loops = search.loops * if outer.is_single { 1.0 } else { outer.rows.max(LOOPS_MIN) };
            let loops =
                if outer.sorted >= goal.order.len() && search.loops <= 1.0 { loops.min(goal.rows.max(1.0) * LOOPS_MIN) } else { loops };
            let mut next: Option<(f64, usize, Estimate)> = None;
            for (place, item) in list.items.iter().enumerate() {
                let is_ready = joined & (1 << place) == 0 && item.reads.iter().all(|id| items_with(list, *id) & !joined == 0);
                if !is_ready || joined == 0 && place != first {
                    continue;
                }
                // A vector search needs its target, which another item may hold.
                let is_missing = |id: Id| items_with(list, id) & !(joined | 1 << place) != 0;
                let lacks_target =
                    goal.order.first().is_some_and(|by| self.distance(&by.key).is_some() && self.reads_any(&by.key, &is_missing));
                let at = self.placed(search, (place, joined), loops, (has_goal && outer.is_single && !lacks_target).then_some(goal));
                let Some(inner) = search.planned[at].1.as_ref().map(|plan| plan.estimate) else { continue };
                // An outer join removes no row, so it gains nothing by coming early.
                let delay = if matches!(item.kind, ItemKind::Nullable(_)) { REORDER_GAIN_MIN } else { 0.0 };
                let rank = inner.once / loops + inner.cost + inner.rows * SEEK_COST as f64 + delay;
                if next.is_none_or(|(least, ..)| rank < least) {
                    next = Some((rank, at, inner));
                }
            }
            let (_, at, inner) = next?;
            (outer, joined) = (outer.joined(inner), joined | (1 << search.planned[at].0.item));
            order.push(at);
            // A vector search raises the planner's limit while it is planned.
            let limit = if self.expects_credit { cost_max } else { cost_max.min(self.cost_max) };
            if goal.cost(&outer) > limit {
                return None;
            }
        }
        Some((goal.cost(&outer), order))
    }

    /// Plans a FROM item after the items in `joined`, or reuses an earlier plan. Returns the plan's index.
    fn placed(&mut self, search: &mut JoinSearch<'_>, (item, joined): (usize, u64), loops: f64, goal: Option<Goal<'_>>) -> usize {
        let own = || search.conditions.iter().filter(|(items, _)| items & (1 << item) != 0);
        let neighbours = own().fold(0, |all, (items, _)| all | items) & !(1 << item);
        let loops = (loops.min(self.cost_max) as u64).next_power_of_two();
        let placement = Placement { item, neighbours: neighbours & joined, loops, has_goal: goal.is_some() };
        if let Some(at) = search.planned.iter().position(|(known, _)| *known == placement) {
            return at;
        }
        let conditions = own().filter(|(items, _)| items & !joined == 1 << item).map(|(_, condition)| condition.clone()).collect();
        let (item, is_probed) = (&search.list.items[item], neighbours & !joined == 0);
        let goal = if item.semi_keys.is_empty() { goal } else { (is_probed && !item.is_volatile).then_some(Goal::FIRST) };
        let plan = self.item_plan(item, conditions, goal.unwrap_or(Goal::ALL), loops as f64, search.list).map(|plan| match is_probed {
            _ if item.semi_keys.is_empty() || plan.estimate.is_single => plan,
            true => self.first_row(plan),
            false => plan.then(Operator::Distinct(item.semi_keys.clone())),
        });
        search.planned.push((placement, plan));
        search.planned.len() - 1
    }

    /// Plans access to the rows of a FROM item that meet `conditions`: by a search in each iteration of a nested loop join, or through a
    /// hash table.
    fn item_plan(&mut self, item: &Item, conditions: Vec<Expr>, goal: Goal<'_>, loops: f64, list: &FromList) -> Option<Plan> {
        let can_hash = item.reads.is_empty() && !matches!(item.kind, ItemKind::Nullable(_));
        if item.is_volatile && loops > 1.0 {
            let is_lateral =
                matches!(&item.kind, ItemKind::Other(relation) if relation.is_lateral) || item.reads.iter().any(|id| list.has(*id));
            if can_hash || !is_lateral {
                return if can_hash { self.hashed(item, conditions) } else { None };
            }
        }
        let is_outer = |id: Id| !item.has(id);
        if !can_hash || item.is_volatile || loops <= 1.0 && !conditions.iter().any(|condition| self.reads_any(condition, &is_outer)) {
            return self.item_rows(item, conditions, goal, loops);
        }
        let repeated = self.item_rows(item, conditions.clone(), goal, loops);
        let is_cheap = |plan: &Plan| plan.estimate.cost <= 2.0 * (SEEK_COST as f64 + plan.estimate.rows) || plan.estimate.sorted > 0;
        if matches!(item.kind, ItemKind::Stored(_)) && repeated.as_ref().is_some_and(is_cheap) {
            return repeated;
        }
        // A run indexes a catalog by itself, once it has made many lookups.
        if matches!(&item.kind, ItemKind::Other(relation) if self.has_catalog_key(relation, &conditions)) {
            return repeated;
        }
        // A subquery that reads columns of an outer query runs an unknown number of times.
        let is_correlated = conditions.iter().any(|condition| self.reads_any(condition, &|id| !list.has(id)));
        // A hash table of a view would compute its columns for rows that the subquery never asks for. So would DataFusion, which takes
        // over if the loops cost too much.
        if is_correlated
            && repeated.as_ref().is_some_and(|plan| loops <= 1.0 || loops * plan.estimate.cost <= RELATION_COST)
            && matches!(&item.kind, ItemKind::Other(view) if matches!(view.source, Source::View(..) | Source::Subquery(_)))
        {
            return repeated;
        }
        let loops = if is_correlated { loops.max(LOOPS_MIN) } else { loops };
        let total = |plan: &Plan| plan.estimate.once + loops * plan.estimate.cost_of(goal.rows);
        let hashed = if loops > 1.0 { self.hashed(item, conditions) } else { None };
        repeated.into_iter().chain(hashed).min_by(|one, other| total(one).total_cmp(&total(other)))
    }

    fn hashed(&mut self, item: &Item, conditions: Vec<Expr>) -> Option<Plan> {
        let (mut local, mut keys, mut rest) = (vec![], vec![], vec![]);
        for condition in conditions {
            let is_pair =
                |[own, other]: &[&Expr; 2]| !self.reads_any(own, &|id| !item.has(id)) && !self.reads_any(other, &|id| item.has(id));
            let pair = equality(&condition).and_then(|[left, right]| [[left, right], [right, left]].into_iter().find(is_pair));
            match pair.map(|pair| pair.map(Expr::clone)) {
                // A condition that may fail must run after the correlated conditions that precede it.
                _ if !self.reads_any(&condition, &|id| !item.has(id))
                    && (keys.is_empty() && rest.is_empty() || self.cannot_fail(&condition)) =>
                {
                    local.push(condition)
                }
                Some(pair) if keys.is_empty() && rest.is_empty() || self.cannot_fail(&pair[0]) => keys.push(pair),
                _ => rest.push(condition),
            }
        }
        let plan = self.item_rows(item, local, Goal::ALL, 1.0).filter(|plan| self.is_small(plan, Goal::ALL))?;
        let distinct = |[own, _]: &[Expr; 2]| match &item.kind {
            ItemKind::Stored(stored) => stored.tables.first()?.distinct(bare(own, self.catalog), self.scope),
            _ => None,
        };
        let matches = keys.iter().fold(plan.estimate.rows, |rows, pair| rows / distinct(pair).unwrap_or(rows.max(1.0)));
        let plan = plan.then(Operator::Hash(keys)).estimated(|estimate| {
            estimate.once += estimate.cost + estimate.rows * HELD_ROW_COST;
            (estimate.rows, estimate.startup, estimate.cost) = (matches, 0.0, matches * HELD_ROW_COST);
        });
        Some(self.filter(plan, rest))
    }

    pub(super) fn cannot_fail(&self, expr: &Expr) -> bool {
        is_leakproof(expr, self.catalog) && !self.has_subplan(expr, |_| true)
    }

    fn item_rows(&mut self, item: &Item, conditions: Vec<Expr>, goal: Goal<'_>, loops: f64) -> Option<Plan> {
        self.step()?;
        match &item.kind {
            ItemKind::Stored(stored) => self.stored_rows(stored, conditions, goal),
            ItemKind::Other(relation) => self.relation_rows(relation, item, conditions, goal),
            ItemKind::Nullable(side) => {
                let rows = self.join_in_loop(side, vec![], goal, loops)?;
                Some(self.filter(Plan::one_row().join(rows, true), conditions))
            }
            ItemKind::Full(both) => self.full_join_rows(both, loops).map(|rows| self.filter(rows, conditions)),
        }
    }

    /// Plans a FULL JOIN as a left join, followed by the unmatched rows of the right side.
    fn full_join_rows(&mut self, both: &FromList, loops: f64) -> Option<Plan> {
        let [left, right] = &both.items[..] else { return None };
        let matched = self.new_id();
        let mut left_join = |outer: &Item, inner: &Item| {
            let outer = self.item_rows(outer, vec![], Goal::ALL, loops)?;
            let inner = self.item_plan(inner, both.conditions.clone(), Goal::ALL, loops * outer.estimate.rows, both)?;
            let inner = self.compute(inner, vec![(matched, Expr::boolean(true))]);
            Some(outer.join(Plan::one_row().join(inner, true), false))
        };
        let (from_left, from_right) = (left_join(left, right)?, left_join(right, left)?);
        let is_unmatched = Expr::new(ExprKind::Is(Box::new(Expr::column(matched, Type::BOOL)), Test::Null), Type::BOOL);
        Some(Plan::append(vec![from_left, self.filter(from_right, vec![is_unmatched])]))
    }
}

fn items_with(list: &FromList, id: Id) -> u64 {
    list.items.iter().position(|item| item.has(id)).map_or(0, |place| 1 << place)
}
