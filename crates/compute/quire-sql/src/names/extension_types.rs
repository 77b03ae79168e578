//! The types that a database has after CREATE EXTENSION, in the extension's schema.

use quire_binder::Type;
use quire_types::{Catalog, SchemaId, SqlType, VectorKind};
use quire_values::sql_type_of_oid;

const TYPES: [SqlType; 8] = [
    SqlType::Citext,
    SqlType::Hstore,
    SqlType::Ltree,
    SqlType::Lquery,
    SqlType::Ltxtquery,
    SqlType::Vector(VectorKind::Single, None),
    SqlType::Vector(VectorKind::Half, None),
    SqlType::Vector(VectorKind::Sparse, None),
];

/// Returns the extension that provides a type or its element type, if any.
pub(crate) fn extension_of(ty: SqlType) -> Option<&'static str> {
    Type::of(ty).extension()
}

/// The types that come with an extension.
pub(crate) fn of_extension(name: &str) -> Vec<SqlType> {
    TYPES.into_iter().filter(|ty| extension_of(*ty) == Some(name)).collect()
}

/// The types of a database's extensions, with their schemas.
pub(crate) fn all(catalog: &Catalog) -> impl Iterator<Item = (SqlType, SchemaId)> {
    TYPES.into_iter().filter_map(move |ty| of_type(catalog, ty))
}

/// The type or its element type, without dimensions and with its schema, if one of the database's extensions brought it.
pub(crate) fn of_type(catalog: &Catalog, ty: SqlType) -> Option<(SqlType, SchemaId)> {
    let scalar = Type::of(ty.element().unwrap_or(ty));
    let known = TYPES.into_iter().find(|known| Type::of(*known).is(scalar))?;
    Some((known, catalog.extension(extension_of(known)?)?))
}

/// Returns the `typstorage` of an extension's type or of an array of it.
pub(crate) fn storage(ty: SqlType) -> &'static str {
    if matches!(ty, SqlType::Vector(..)) { "e" } else { "x" }
}

/// Whether the search path finds the extension's type with this oid; `None` for other types.
pub(crate) fn is_visible(catalog: &Catalog, path: &[String], oid: i64) -> Option<bool> {
    let (_, place) = of_type(catalog, sql_type_of_oid(u32::try_from(oid).ok()?)?)?;
    Some(path.iter().filter_map(|schema| catalog.schema_by_name(schema)).any(|schema| schema.id == place))
}
