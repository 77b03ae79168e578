//! How large things are: a table's bytes in the log and in segments.

use quire_client::View;
use quire_types::{Catalog, TableDef};

use crate::pg_catalog::row_cache::{Place, system_relation};
use crate::pg_catalog::visible_catalog::Seen;

pub(super) fn table_bytes(view: &View, table: &TableDef) -> u64 {
    view.tables.get(&table.id).map_or(0, |rows| rows.delta_bytes() + rows.segments.bytes())
}

/// `pg_table_size` and its kind. Keys are looked up in the table's own pages, so an index takes no bytes. `None` for what is no relation.
pub(super) fn relation_bytes(seen: &Seen<'_>, oid: i64) -> Option<i64> {
    match seen.known.relation(seen.catalog, oid) {
        Some(Place::Table(id)) => i64::try_from(table_bytes(seen.view, seen.catalog.tables.get(&id)?)).ok(),
        Some(_) => Some(0),
        None => system_relation(oid).map(|_| 0),
    }
}

/// `pg_database_size`.
pub(super) fn database_bytes(catalog: &Catalog, view: &View) -> i64 {
    catalog.tables.values().map(|table| i64::try_from(table_bytes(view, table)).unwrap_or(i64::MAX)).fold(0, i64::saturating_add)
}
