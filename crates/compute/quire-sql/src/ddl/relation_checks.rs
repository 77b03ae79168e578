//! Checks that statements make before they create, rename or move a relation.

use quire_error::sqlstate;
use quire_syntax::identifiers::relation_exists;
use quire_types::{Catalog, SchemaId};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Fails with 42P07 if the schema already has a relation with this name.
pub(crate) fn check_relation_name_free(transaction: &Transaction, schema: SchemaId, name: &str) -> Result<(), SqlError> {
    if transaction.catalog().name_taken(schema, name) {
        return Err(relation_exists(name));
    }
    Ok(())
}

/// Fails with 42501 if a security-restricted operation creates a temporary relation, which could hide a relation that the session uses
/// later.
pub(super) fn check_creates_in(cx: &StatementContext, schema: SchemaId) -> Result<(), SqlError> {
    if schema == TEMP_SCHEMA { cx.cell.check_unrestricted("create temporary table") } else { Ok(()) }
}

/// Fails with 42710 if the name of a new relation is taken by a type in the schema.
pub(super) fn check_row_type(catalog: &Catalog, schema: SchemaId, name: &str) -> Result<(), SqlError> {
    match catalog.types.named(schema, name) {
        None => Ok(()),
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")).with_hint(
            "A relation has an associated type of the same name, so you must use a name that doesn't conflict with any existing type.",
        )),
    }
}
