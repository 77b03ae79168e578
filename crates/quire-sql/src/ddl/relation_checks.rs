//! Checks that statements make before they create, rename or move a relation.

use quire_error::sqlstate;
use quire_syntax::identifiers::relation_exists;
use quire_types::{Catalog, SchemaId};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// 42P07.
pub(crate) fn check_free(transaction: &Transaction, schema: SchemaId, name: &str) -> Result<(), SqlError> {
    if transaction.catalog().name_taken(schema, name) {
        return Err(relation_exists(name));
    }
    Ok(())
}

/// 42501 for a temporary relation within a security-restricted operation: the relation could hide one that the session uses later.
pub(super) fn check_creates_in(cx: &StatementContext, schema: SchemaId) -> Result<(), SqlError> {
    if schema == TEMP_SCHEMA { cx.cell.check_unrestricted("create temporary table") } else { Ok(()) }
}

/// 42710 for a relation that is called like a type.
pub(super) fn check_row_type(catalog: &Catalog, schema: SchemaId, name: &str) -> Result<(), SqlError> {
    match catalog.types.named(schema, name) {
        None => Ok(()),
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")).with_hint(
            "A relation has an associated type of the same name, so you must use a name that doesn't conflict with any existing type.",
        )),
    }
}
