//! Decides from which roles the counts of scans are hidden.
//!
//! A statement's comparisons with constants choose the rows and pages that its scans read, before a policy or a barrier view hides rows. So
//! a role that could read these counts before and after its own statement would learn the values of hidden rows.

use std::collections::BTreeSet;

use quire_types::{Catalog, DatabaseId, RequiredPrivilege, Rights, RightsTarget};

use crate::pg_catalog::server::{may_read_all_stats, role};
use crate::transaction::scope::ScopeCell;

/// The databases of a catalog in which a policy or a barrier view may hide rows from the current role. There is none for a role that
/// may read all statistics. Grants do not count here, because the reader may run the statement as another role.
pub(super) fn databases_with_hidden_rows(cell: &ScopeCell, catalog: &Catalog) -> BTreeSet<DatabaseId> {
    if may_read_all_stats(cell, catalog) {
        return BTreeSet::new();
    }
    let role = role(cell);
    let lacks = |any_of, id| !catalog.allows(&RequiredPrivilege { role, on: RightsTarget::Relation(id), any_of });
    let tables = catalog.tables.values().filter(|table| table.row_security.enabled && lacks(Rights::ALL_ROWS, table.id));
    let views = catalog.views.values().filter(|view| view.options.security_barrier && lacks(Rights::OWNERSHIP, view.id));
    let schemas = tables.map(|table| table.schema).chain(views.map(|view| view.schema));
    schemas.filter_map(|schema| Some(catalog.schemas.get(&schema)?.database)).collect()
}

/// Whether a row security policy or a security barrier view may hide rows from the current role in the session's database.
pub(super) fn has_hidden_rows(cell: &ScopeCell) -> bool {
    [cell.catalog()].into_iter().chain(cell.newest_catalog()).any(|catalog| !databases_with_hidden_rows(cell, &catalog).is_empty())
}
