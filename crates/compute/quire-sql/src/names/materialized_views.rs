//! Materialized views: a table stores the rows, and a hidden view stores the query.

use std::sync::Arc;

use quire_types::{Catalog, TableDef, TableId, ViewDef};

/// Returns the id by which users know a view: its own, or that of the materialized view whose query it holds.
pub(crate) fn relation_of(view: &ViewDef) -> TableId {
    owner(view).unwrap_or(view.id)
}

/// Returns the table that stores the rows, if the view holds the query of a materialized view.
pub(crate) fn owner(view: &ViewDef) -> Option<TableId> {
    view.rows_in()
}

/// Returns the hidden view with a table's query, if the table is a materialized view.
pub(crate) fn query_of(catalog: &Catalog, table: TableId) -> Option<&Arc<ViewDef>> {
    catalog.views.values().find(|view| owner(view) == Some(table))
}

/// Returns the ordinary views, without the hidden views of materialized views.
pub(crate) fn plain_views(catalog: &Catalog) -> impl Iterator<Item = &Arc<ViewDef>> {
    catalog.views.values().filter(|view| owner(view).is_none())
}

/// Returns the tables that are not materialized views.
pub(crate) fn plain_tables(catalog: &Catalog) -> impl Iterator<Item = &Arc<TableDef>> {
    let materialized: Vec<TableId> = catalog.views.values().filter_map(|view| owner(view)).collect();
    catalog.tables.values().filter(move |table| !materialized.contains(&table.id))
}
