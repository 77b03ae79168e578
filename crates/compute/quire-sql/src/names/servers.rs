//! Servers by their names.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{Catalog, ServerDef};

use crate::SqlError;

/// Finds a server of the current database. Fails with 42704 if there is none.
pub(crate) fn named(name: &str, catalog: &Catalog) -> Result<Arc<ServerDef>, SqlError> {
    let found = catalog.server_named(name).cloned();
    found.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("server \"{name}\" does not exist")))
}
