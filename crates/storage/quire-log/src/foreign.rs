//! Certifies changes of foreign servers and foreign tables.

use quire_types::{Catalog, Outcome, ServerChange, TableDef, TableWrite};

/// Returns the outcome that prevents a change of a foreign server, if any.
pub(crate) fn certify_server_change(catalog: &Catalog, change: &ServerChange) -> Option<Outcome> {
    let conflict = |why: String| Some(Outcome::CatalogConflict(why));
    let (database, id) = change.key();
    let current = catalog.servers.get(&(database, id)).map(|server| &**server);
    let server = match change {
        ServerChange::Create(server) if current.is_some() => return conflict(format!("server \"{}\" already exists", server.name)),
        ServerChange::Create(server) => server,
        ServerChange::Replace { before, .. } if current != Some(before) => {
            return conflict(format!("server \"{}\" was changed by another transaction", before.name));
        }
        ServerChange::Replace { after, .. } => after,
        ServerChange::Drop { .. } => {
            let Some(server) = current else { return conflict(format!("server {id} does not exist")) };
            let table = catalog.tables_of_server(database, id).next()?;
            return conflict(format!("foreign table \"{}\" depends on server \"{}\"", table.name, server.name));
        }
    };
    if !catalog.databases.contains_key(&database) {
        return conflict(format!("database {database} does not exist"));
    }
    let is_taken = catalog.servers_in(database).any(|other| other.name == server.name && other.id != id);
    if is_taken { conflict(format!("server \"{}\" already exists", server.name)) } else { None }
}

/// Returns the outcome that prevents a new definition of a table because of its server, if any.
pub(crate) fn certify_table_server(catalog: &Catalog, table: &TableDef) -> Option<Outcome> {
    // Stored rows would stay behind the files.
    if catalog.tables.get(&table.id).is_some_and(|old| old.version + 1 == table.version && old.is_foreign() != table.is_foreign()) {
        return Some(Outcome::Refused(format!("table {}: a table cannot begin or cease to be foreign", table.id)));
    }
    let server = table.foreign.as_ref()?.server;
    let database = catalog.schemas.get(&table.schema)?.database;
    let is_gone = !catalog.servers.contains_key(&(database, server));
    is_gone.then(|| Outcome::CatalogConflict(format!("the server of foreign table \"{}\" is gone", table.name)))
}

/// Returns a `Refused` outcome if a write gives rows to a foreign table.
pub(crate) fn refuse_foreign_rows(table: &TableDef, write: &TableWrite) -> Option<Outcome> {
    let has_rows = write.row_count > 0 || !write.segments.is_empty() || write.share.is_some();
    (table.is_foreign() && has_rows).then(|| Outcome::Refused(format!("table {}: a foreign table stores no rows", table.id)))
}
