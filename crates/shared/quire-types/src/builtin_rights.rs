//! The built-in functions whose privilege EXECUTE can be revoked. Each database has its own grants on them.

use std::sync::Arc;

use crate::{Catalog, DatabaseId, FunctionId, Grant, RightsTarget};

/// The name of the one built-in function that has privileges: it writes into the streams of all consumers of changes.
pub const EMIT_MESSAGE: &str = "pg_logical_emit_message";
/// PostgreSQL's oid of the overload of [`EMIT_MESSAGE`] whose message is a `text`.
pub const EMIT_TEXT: FunctionId = FunctionId(3577);
/// PostgreSQL's oid of the overload of [`EMIT_MESSAGE`] whose message is a `bytea`.
pub const EMIT_BYTES: FunctionId = FunctionId(3578);

impl Catalog {
    /// Returns the object that holds the privileges on a function in the current database. Most built-in functions have none.
    pub fn function_target(&self, id: FunctionId) -> Option<RightsTarget> {
        if [EMIT_TEXT, EMIT_BYTES].contains(&id) {
            return Some(RightsTarget::BuiltinFunction(self.database, id));
        }
        self.functions.get(id).map(|_| RightsTarget::Function(id))
    }

    /// Lists the built-in functions whose grants a database has changed, with these grants.
    pub fn builtin_grants(&self, database: DatabaseId) -> impl Iterator<Item = (FunctionId, &Arc<[Grant]>)> {
        let grants = move |id| Some((id, self.access.grants.get(&RightsTarget::BuiltinFunction(database, id))?));
        [EMIT_TEXT, EMIT_BYTES].into_iter().filter_map(grants)
    }
}
