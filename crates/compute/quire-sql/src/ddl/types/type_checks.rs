//! Checks that a type can be used for a column or in a key.

use quire_error::sqlstate;
use quire_types::{AttributeDef, Catalog, SqlType, TableDef, TypeId};
use quire_values::keys::has_unique_text;

use crate::SqlError;
use crate::ddl::indexes::index_forms::type_of;
use crate::names::user_types::row_relation;

/// Checks that a column may have a type. Fails with 42P16 for `record` or `void`.
pub(crate) fn check_column_type(name: &str, ty: SqlType) -> Result<(), SqlError> {
    match ty.element().unwrap_or(ty) {
        SqlType::Composite(TypeId::RECORD) | SqlType::Void => {
            Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, format!("column \"{name}\" has pseudo-type {}", ty.name())))
        }
        _ => Ok(()),
    }
}

/// Checks the type of a composite type's attribute or of a computed key like that of a column. Fails with 0A000 for a relation's row type.
pub(crate) fn check_part_type(name: &str, ty: SqlType) -> Result<(), SqlError> {
    check_column_type(name, ty)?;
    if row_relation(ty).is_some() {
        let error = SqlError::unsupported("an attribute or a computed key of a relation's row type");
        return Err(error.with_hint("Make a composite type of the same columns: CREATE TYPE."));
    }
    Ok(())
}

/// Fails with 0A000 for a unique key's type whose equal values may be stored as different texts, because keys are compared by their stored
/// form.
fn check_key_type(catalog: &Catalog, ty: SqlType) -> Result<(), SqlError> {
    match (ty, ty.element()) {
        (SqlType::Composite(id), _) => check_key_attributes(&catalog.attributes(id).unwrap_or_default()),
        (_, Some(SqlType::Composite(_))) => Err(SqlError::unsupported("a unique key over arrays of a composite type")),
        _ => Ok(()),
    }
}

pub(super) fn check_key_attributes(attributes: &[AttributeDef]) -> Result<(), SqlError> {
    // Releases that stored `bpchar` as `text` accepted it here. Its trailing blanks count in such a key.
    let is_refused = |attribute: &&AttributeDef| attribute.is_dropped || !has_unique_text(attribute.ty.bpchar_as_text());
    let Some(attribute) = attributes.iter().find(is_refused) else { return Ok(()) };
    let what = if attribute.is_dropped { "a dropped attribute".into() } else { format!("an attribute of type {}", attribute.ty.name()) };
    Err(SqlError::unsupported(format!("a unique key over a composite type with {what}")))
}

/// Returns the types of the columns and expressions in a table's unique keys.
pub(super) fn key_types(table: &TableDef) -> impl Iterator<Item = SqlType> {
    let columns = table.unique_keys().flat_map(|(_, _, columns)| columns).filter_map(|id| table.column(*id));
    let computed = table.constraints.iter().filter_map(|constraint| constraint.kind.unique_form()).flat_map(|form| &form.keys);
    columns.map(|column| column.ty).chain(computed.map(|key| type_of(table, key)))
}

pub(crate) fn check_unique_keys(catalog: &Catalog, table: &TableDef) -> Result<(), SqlError> {
    key_types(table).try_for_each(|ty| check_key_type(catalog, ty))
}
