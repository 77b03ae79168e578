//! Decides which relations and columns are updatable, by PostgreSQL's rules.

use std::sync::Arc;

use quire_binder::tree::Source;
use quire_binder::updatable::{base_relation, has_instead};
use quire_types::{PolicyCommand, TableId, ViewDef};

use crate::names::materialized_views::query_of;
use crate::pg_catalog::definitions;
use crate::transaction::scope::ScopeCell;

/// The bit for UPDATE in the result of `pg_relation_is_updatable`. The bits follow PostgreSQL's command numbers.
const UPDATE: i32 = 1 << 2;
pub(crate) const INSERT: i32 = 1 << 3;
const DELETE: i32 = 1 << 4;
/// The commands that a relation must support to count as updatable.
pub(crate) const CHANGES: i32 = UPDATE | DELETE;

/// Implements `pg_relation_is_updatable`: returns the bit mask of the DML commands that a relation supports.
pub(super) fn relation_events(id: TableId, triggers: bool, cell: &ScopeCell) -> i32 {
    let catalog = &cell.catalog();
    match catalog.views.get(&id) {
        Some(view) => view_events(view, triggers, cell),
        None if catalog.tables.get(&id).is_some_and(|table| !table.is_foreign()) && query_of(catalog, id).is_none() => INSERT | CHANGES,
        None => 0,
    }
}

/// Returns the bit mask of the DML commands that a view supports. `triggers` says whether INSTEAD OF triggers count.
pub(crate) fn view_events(view: &Arc<ViewDef>, triggers: bool, cell: &ScopeCell) -> i32 {
    let catalog = &cell.catalog();
    let of_trigger = [(PolicyCommand::Insert, INSERT), (PolicyCommand::Update, UPDATE), (PolicyCommand::Delete, DELETE)];
    let of_trigger = of_trigger.iter().filter(|(command, _)| triggers && has_instead(view.id, *command, catalog)).map(|(_, bit)| bit).sum();
    let Some((base, places)) = base_of(view, cell) else { return of_trigger };
    let own = if places.iter().any(Option::is_some) { INSERT | CHANGES } else { DELETE };
    of_trigger | own & relation_events(base, triggers, cell)
}

/// Implements `pg_column_is_updatable`: whether the view's column at position `column` can be updated.
pub(crate) fn is_updatable_column(view: &Arc<ViewDef>, column: usize, triggers: bool, cell: &ScopeCell) -> bool {
    let catalog = &cell.catalog();
    let by_trigger = |command| triggers && has_instead(view.id, command, catalog);
    if by_trigger(PolicyCommand::Update) && by_trigger(PolicyCommand::Delete) {
        return true;
    }
    let Some((base, places)) = base_of(view, cell) else { return false };
    let Some(Some(place)) = places.get(column).copied() else { return false };
    match catalog.views.get(&base) {
        Some(below) => is_updatable_column(below, place, triggers, cell),
        None => relation_events(base, triggers, cell) & CHANGES == CHANGES,
    }
}

/// Returns the base relation of an automatically updatable view, and the position of each view column in that relation.
fn base_of(view: &ViewDef, cell: &ScopeCell) -> Option<(TableId, Vec<Option<usize>>)> {
    let query = definitions::view_query(cell, view)?;
    let (relation, places) = base_relation(&query).ok()?;
    match &relation.source {
        Source::Table(table) => Some((table.def.id, places)),
        Source::View(below, _) => Some((below.id, places)),
        _ => None,
    }
}
