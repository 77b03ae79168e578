//! Sorts groups by their keys where PostgreSQL can only find them by sorting, since clients rely on that order.
//!
//! That is so for DISTINCT ON, and for an aggregate with DISTINCT, ORDER BY or WITHIN GROUP. The query gets an ORDER BY, which both
//! executors then follow. It gets none where the order could not reach the statement's result.

use crate::Binder;
use crate::tree::{Body, Distinct, Expr, FromItem, Query, Select, SortKey, Source, Statement};

impl Binder<'_> {
    /// Adds the implied ORDER BY to a query that has none, or to the subquery, view or WITH query whose rows it passes on.
    #[recursive::recursive]
    pub(super) fn order_groups(&self, query: &mut Query) {
        let Body::Select(select) = &mut query.body else { return };
        if !query.order.is_empty() {
            return;
        }
        let keys = sorted_keys(select);
        if !keys.is_empty() && keys.iter().all(|key| self.require_order(key).is_ok()) {
            let places = match &select.distinct {
                Some(Distinct::On(places)) => places.clone(),
                _ => keys.into_iter().map(|key| place_among(&mut select.targets, key)).collect(),
            };
            query.order = places.into_iter().map(|key| SortKey { key, descending: false, nulls_first: false }).collect();
            return;
        }
        if !shows_input_order(select) {
            return;
        }
        // Without FROM, only subqueries read the WITH queries, usually to gather their rows in a document.
        if select.from.is_empty() {
            for cte in &mut query.with {
                if let Statement::Query(inner) = &mut cte.statement {
                    self.order_groups(inner);
                }
            }
        }
        let [FromItem::Relation(relation)] = &mut select.from[..] else { return };
        match &mut relation.source {
            Source::Subquery(inner) | Source::View(_, Some(inner)) => self.order_groups(inner),
            Source::Cte(id) => {
                if let Some(cte) = query.with.iter_mut().find(|cte| cte.id == *id)
                    && let Statement::Query(inner) = &mut cte.statement
                {
                    self.order_groups(inner);
                }
            }
            _ => {}
        }
    }
}

/// Returns the keys by which PostgreSQL always sorts the rows of a SELECT without ORDER BY.
fn sorted_keys(select: &Select) -> Vec<Expr> {
    match (&select.distinct, &select.grouping) {
        (Some(Distinct::On(places)), _) => places.iter().map(|place| select.targets[*place].clone()).collect(),
        (None, Some(grouping))
            if select.windows.is_empty() && grouping.aggregates.iter().any(|(_, call)| call.distinct || !call.order.is_empty()) =>
        {
            grouping.keys.iter().map(|(id, key)| Expr::column(*id, key.ty)).collect()
        }
        _ => vec![],
    }
}

/// Returns the index of the target that computes `key`, which is added if there is none.
fn place_among(targets: &mut Vec<Expr>, key: Expr) -> usize {
    if let Some(place) = targets.iter().position(|target| *target == key) {
        return place;
    }
    targets.push(key);
    targets.len() - 1
}

/// Whether a SELECT's result shows the order of its input: in its rows, or in an aggregate such as `array_agg` or `json_agg`.
fn shows_input_order(select: &Select) -> bool {
    let gathers = |name: &str| name.ends_with("agg");
    select.distinct.is_none()
        && select.grouping.as_ref().is_none_or(|grouping| grouping.aggregates.iter().any(|(_, call)| gathers(call.call.function.name())))
}
