//! FROM and WHERE as a flat list of items and conditions, whose order the planner may choose.

use std::sync::Arc;

use quire_binder::builtins;
use quire_binder::tree::{Expr, ExprKind, FromItem, Id, Join, JoinKind, LockWait, Query, Relation, Source};

use super::indexes::StoredRelation;
use super::{Planner, WithSource, ids_of, is_volatile};
use crate::program::conditions::{bare, conjuncts, equality, has_effects, is_leakproof, rejects_null, split};
use crate::program::plan::LockTarget;

/// The most conditions in a FROM list that is compiled to run without DataFusion; a query with more is left to DataFusion. Matching
/// conditions with each other and with indexes takes quadratic time.
const CONDITIONS_MAX: usize = 100;

#[derive(Default)]
pub(super) struct FromList {
    pub(super) items: Vec<Item>,
    pub(super) conditions: Vec<Expr>,
}

pub(super) struct Item {
    pub(super) kind: ItemKind,
    /// The ids of a FROM item's columns, in ascending order.
    ids: Vec<Id>,
    /// The columns of other FROM items and of outer queries that a FROM item depends on.
    pub(super) reads: Vec<Id>,
    /// Whether a FROM item is volatile, and so must not run more often than the statement says.
    pub(super) is_volatile: bool,
    /// The inner keys of a semi-join, on which duplicate rows are removed. Empty for other FROM items.
    pub(super) semi_keys: Vec<Expr>,
}

pub(super) enum ItemKind {
    Stored(Box<StoredRelation>),
    Other(Box<Relation>),
    /// The nullable side of an outer join. Its conditions include the join's.
    Nullable(FromList),
    /// The two sides of a FULL JOIN, and its conditions.
    Full(FromList),
}

impl Item {
    pub(super) fn has(&self, id: Id) -> bool {
        self.ids.binary_search(&id).is_ok()
    }
}

impl FromList {
    pub(super) fn has(&self, id: Id) -> bool {
        self.items.iter().any(|item| item.has(id))
    }
}

impl Planner<'_> {
    pub(super) fn flatten(&mut self, from: Vec<FromItem>, filter: Option<Expr>) -> Option<FromList> {
        let (mut list, filter) = (FromList::default(), conjuncts(filter));
        from.into_iter().try_for_each(|item| self.add_item(&mut list, item))?;
        self.add_conditions(&mut list, filter)?;
        self.reduce_outer_joins(&mut list);
        if list.conditions.len() > CONDITIONS_MAX || list.items.len() >= u64::BITS as usize {
            return None;
        }
        while list.items.len() > 1 && self.derive_equality(&mut list) {}
        // Plain comparisons come first: they are cheap, and may keep rows from a condition that would fail.
        list.conditions.sort_by_cached_key(|condition| (self.is_costly(condition), !is_leakproof(condition, self.catalog)));
        Some(list)
    }

    fn is_costly(&self, condition: &Expr) -> bool {
        self.survey.has_effects && condition.calls_user_function() || self.has_subplan(condition, |subplan| !subplan.is_constant)
    }

    #[recursive::recursive]
    fn add_item(&mut self, list: &mut FromList, item: FromItem) -> Option<()> {
        let Join { kind, left, right, condition, using: _ } = match item {
            FromItem::Relation(relation) => return self.item_of(*relation).map(|item| list.items.push(item)),
            FromItem::Join(join) => *join,
        };
        let (preserved, nullable) = match kind {
            JoinKind::Inner => {
                self.add_item(list, left)?;
                self.add_item(list, right)?;
                return self.add_conditions(list, conjuncts(condition));
            }
            JoinKind::AsOf => return None,
            JoinKind::Left => (left, right),
            JoinKind::Right => (right, left),
            JoinKind::Full => return self.full_join(vec![left, right], condition?).map(|item| list.items.push(item)),
        };
        self.add_item(list, preserved)?;
        let side = self.flatten(vec![nullable], condition)?;
        let varies = side.conditions.iter().any(|condition| self.varies(condition));
        let mut nullable = self.nested(side, ItemKind::Nullable);
        // A volatile condition is tested for each pair of rows.
        if varies {
            nullable.reads.extend(list.items.iter().map(|item| item.ids[0]));
        }
        list.items.push(nullable);
        Some(())
    }

    /// Builds the FROM item for a FULL JOIN that runs without DataFusion. Each side runs twice, so only table functions without side
    /// effects qualify, as in queries that compare two JSON documents or arrays.
    fn full_join(&mut self, sides: Vec<FromItem>, condition: Expr) -> Option<Item> {
        let is_repeatable = |expr: &Expr| !has_effects(expr) && !expr.has_subquery();
        let qualifies = |side: &FromItem| {
            let FromItem::Relation(relation) = side else { return false };
            matches!(&relation.source, Source::Functions { functions, .. } if functions.iter().all(|call| is_repeatable(&call.expr)))
        };
        if !sides.iter().all(qualifies) || !is_repeatable(&condition) {
            return None;
        }
        let both = self.flatten(sides, Some(condition))?;
        both.conditions.iter().any(|condition| equality(condition).is_some()).then(|| self.nested(both, ItemKind::Full))
    }

    /// Wraps a FROM list as a single item of an enclosing list.
    fn nested(&self, side: FromList, kind: fn(FromList) -> ItemKind) -> Item {
        let mut ids: Vec<Id> = side.items.iter().flat_map(|item| &item.ids).copied().collect();
        let mut reads: Vec<Id> = side.items.iter().flat_map(|item| &item.reads).copied().collect();
        side.conditions.iter().for_each(|condition| self.each_read(condition, &mut |id| reads.push(id)));
        ids.sort_unstable();
        reads.retain(|id| !side.has(*id));
        Item { kind: kind(side), ids, reads, is_volatile: false, semi_keys: vec![] }
    }

    fn item_of(&mut self, mut relation: Relation) -> Option<Item> {
        if let Source::Cte(id) = &relation.source
            && let (WithSource::Inlined(query), _) = self.with_sources.get(id)?
        {
            relation.source = Source::Subquery(Box::new(Query::clone(query)));
        }
        let mut ids: Vec<Id> = ids_of(&relation).collect();
        ids.sort_unstable();
        if let Source::Table(_) = relation.source {
            let kind = ItemKind::Stored(Box::new(self.stored_relation(relation)?));
            return Some(Item { kind, ids, reads: vec![], is_volatile: false, semi_keys: vec![] });
        }
        let (reads, is_volatile) = (self.outer_columns(&|visit| relation.walk(visit)), is_volatile(&|visit| relation.walk(visit)));
        if let Source::Functions { functions, .. } = &mut relation.source {
            functions.iter_mut().try_for_each(|function| self.plan_subqueries(&mut function.expr))?;
        }
        Some(Item { kind: ItemKind::Other(Box::new(relation)), ids, reads, is_volatile, semi_keys: vec![] })
    }

    fn add_conditions(&mut self, list: &mut FromList, conditions: Vec<Expr>) -> Option<()> {
        for mut condition in conditions {
            if let Some(join) = self.semi_join(&condition, &|id| list.has(id)) {
                list.items.push(Item { semi_keys: join.keys, ..self.item_of(join.relation)? });
                list.conditions.extend(join.conditions);
                continue;
            }
            self.plan_subqueries(&mut condition)?;
            self.plan_stable_calls(&mut condition);
            split(condition, &mut list.conditions);
        }
        Some(())
    }

    /// Turns an outer join into an inner join if a condition rejects the rows that it pads with NULLs.
    fn reduce_outer_joins(&self, list: &mut FromList) {
        let is_reducible = |item: &Item, conditions: &[Expr]| {
            let is_own = |operand: &Expr| operand.as_column().is_some_and(|id| item.has(id));
            matches!(item.kind, ItemKind::Nullable(_)) && conditions.iter().any(|condition| rejects_null(condition, self.catalog, &is_own))
        };
        while let Some(place) = list.items.iter().position(|item| is_reducible(item, &list.conditions))
            && let ItemKind::Nullable(side) = list.items.remove(place).kind
        {
            list.items.splice(place..place, side.items);
            list.conditions.splice(..0, side.conditions);
        }
    }

    /// Rewrites one join condition `a = b` as `b = v`, where another condition says `a = v` for a value from outside the FROM list. Returns
    /// whether it rewrote a condition.
    fn derive_equality(&self, list: &mut FromList) -> bool {
        let column = |operand: &Expr| bare(operand, self.catalog).as_column().filter(|id| list.has(*id));
        let is_fixed = |value: &Expr| !self.reads_any(value, &|id| list.has(id)) && !self.varies(value);
        let pairs = list.conditions.iter().enumerate().filter_map(|(place, condition)| Some((place, equality(condition)?)));
        let pairs: Vec<_> = pairs.flat_map(|(place, [left, right])| [(place, column(left), right), (place, column(right), left)]).collect();
        let derived =
            pairs.iter().filter(|(_, known, other)| known.is_some() && column(other).is_some()).find_map(|(place, known, other)| {
                let (.., value) = pairs.iter().find(|(_, id, value)| id == known && is_fixed(value))?;
                let operator = builtins::operator("=", &[other.ty.plain(), value.ty.plain()])?;
                Some((*place, ExprKind::Operator(operator, vec![(*other).clone(), (*value).clone()])))
            });
        derived.map(|(place, kind)| list.conditions[place].kind = kind).is_some()
    }

    /// Returns the relations whose rows the query locks. Those with SKIP LOCKED come first, so that no row is waited for and then skipped.
    pub(super) fn lock_targets(&self, list: &FromList) -> Option<Vec<Arc<LockTarget>>> {
        let mut targets = vec![];
        for item in &list.items {
            if let ItemKind::Stored(stored) = &item.kind
                && let Some(lock) = stored.lock
            {
                targets.push(Arc::new(stored.lock_target(lock)?));
            }
        }
        targets.sort_by_key(|target| target.lock.wait != LockWait::SkipLocked);
        Some(targets)
    }
}
