//! The names and defaults of the types that users define. Below the binder these types are known by their ids.

use quire_binder::Type;
use quire_error::{ErrorFields, sqlstate};
use quire_syntax::identifiers::split;
use quire_types::{Catalog, FunctionType, SqlType, TableId, TypeDef, TypeId, UserTypes, row_types_named_in};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::names::function_calls;
use crate::postgres::oids::schema_name;

/// Returns a domain's default, or else the default of its nearest base domain that has one.
pub(crate) fn domain_default(types: &UserTypes, id: TypeId) -> Option<String> {
    types.domains(id).iter().rev().find_map(|ty| ty.domain()?.default.clone())
}

/// Returns the relation whose rows are the values, or the array elements, of a type.
pub(crate) fn row_relation(ty: SqlType) -> Option<TableId> {
    FunctionType::Value(ty, None).relation()
}

/// Whether a column of a table has the row type of a table that has been dropped.
pub(crate) fn has_column_of_dropped_rows(catalog: &Catalog) -> bool {
    let mut used = catalog.tables.values().flat_map(|table| &table.columns).filter_map(|column| row_relation(column.ty));
    used.any(|id| !catalog.tables.contains_key(&id))
}

/// A type's name as PostgreSQL shows it: with its schema when the search path does not find it.
pub(crate) fn shown(catalog: &Catalog, path: &[String], ty: &TypeDef) -> String {
    Type::new(ty.id.0).visible_name(catalog, path)
}

/// Builds the error 42704 for a type that does not exist.
pub(crate) fn missing_type(name: &ObjectName) -> SqlError {
    let shown = match split(name) {
        Ok((Some(schema), name)) => format!("{schema}.{name}"),
        Ok((None, name)) => name,
        Err(error) => return error,
    };
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type \"{shown}\" does not exist"))
}

/// Replaces the ids of user-defined types and functions in a text with their names.
pub(crate) fn named(catalog: &Catalog, path: &[String], text: String) -> String {
    let text = function_calls::named(catalog, path, text);
    let text = catalog.types.named_in(&text, |ty| shown(catalog, path, ty)).unwrap_or(text);
    row_types_named_in(&text, |id| catalog.attributes(id).map(|_| Type::new(id.0).visible_name(catalog, path))).unwrap_or(text)
}

/// Replaces the ids of user-defined types, functions and the schema in an error with their names.
pub(crate) fn named_error(catalog: &Catalog, path: &[String], mut error: SqlError) -> SqlError {
    let ErrorFields { message, detail, hint, .. } = &mut *error;
    for text in [Some(message), detail.as_mut(), hint.as_mut()].into_iter().flatten() {
        *text = named(catalog, path, std::mem::take(text));
    }
    if let Some(schema) = error.object.schema_id.take() {
        error.object.schema = Some(schema_name(catalog, schema)).filter(|name| !name.is_empty());
    }
    error
}
