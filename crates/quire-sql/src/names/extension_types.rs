//! Types that are there once CREATE EXTENSION was said, in the schema that the extension is in. Each has its extension's name.

use datafusion::sql::sqlparser::ast::ObjectName;
use quire_functions::quoted;
use quire_types::{Catalog, SchemaId, SqlType};

use crate::SqlError;
use crate::names::resolver::Resolver;
use crate::postgres::oids::schema_name;
use crate::syntax::identifiers::split;
use crate::values::{oid_of, sql_type_of_oid};

const TYPES: [SqlType; 2] = [SqlType::Citext, SqlType::Hstore];

/// Before the name of a type, in the place of its operators' schema.
const OF_TYPE: &str = "quire:";

/// The type that comes with an extension, if one does.
pub(crate) fn of_extension(name: &str) -> Option<SqlType> {
    TYPES.into_iter().find(|ty| ty.name() == name)
}

/// Those that a database has, and the schemas that they are in.
pub(crate) fn all(catalog: &Catalog) -> impl Iterator<Item = (SqlType, SchemaId)> {
    TYPES.into_iter().filter_map(move |ty| Some((ty, catalog.extension(&ty.name())?)))
}

/// The type, or that of its items, if it came with an extension that is there; and where that is.
pub(crate) fn of_type(catalog: &Catalog, ty: SqlType) -> Option<(SqlType, SchemaId)> {
    let known = ty.element().unwrap_or(ty);
    if !TYPES.contains(&known) {
        return None;
    }
    Some((known, catalog.extension(&known.name())?))
}

/// A type of that name, if its extension is where the name leads.
pub(crate) fn find(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Option<SqlType>, SqlError> {
    let (schema, name) = split(name)?;
    let Some((ty, place)) = all(resolver.catalog).find(|(ty, _)| ty.name() == name) else { return Ok(None) };
    Ok(resolver.schemas(schema.as_deref()).iter().any(|schema| schema.id == place).then_some(ty))
}

/// Whether the search path leads to a schema.
pub(super) fn is_found(catalog: &Catalog, path: &[String], place: SchemaId) -> bool {
    path.iter().filter_map(|schema| catalog.schema_by_name(schema)).any(|schema| schema.id == place)
}

/// Whether a type of an extension is found without its schema; `None` for other types.
pub(crate) fn is_visible(catalog: &Catalog, path: &[String], oid: i64) -> Option<bool> {
    let ty = sql_type_of_oid(u32::try_from(oid).ok()?)?;
    let (_, place) = of_type(catalog, ty)?;
    Some(is_found(catalog, path, place))
}

/// The name of such a type as PostgreSQL shows it: with its schema when the search path does not find it.
pub(crate) fn shown(catalog: &Catalog, path: &[String], oid: i64) -> Option<String> {
    let ty = sql_type_of_oid(u32::try_from(oid).ok()?)?;
    let (known, place) = of_type(catalog, ty)?;
    let name =
        if is_found(catalog, path, place) { known.name() } else { format!("{}.{}", quoted(&schema_name(catalog, place)), known.name()) };
    Some(name + if ty.element().is_some() { "[]" } else { "" })
}

/// An operator of such a type, until [`with_schemas`] has seen it.
pub(crate) fn operator_of(ty: SqlType, operator: &str) -> String {
    format!("OPERATOR(\"{OF_TYPE}{}\".{operator})", ty.name())
}

/// An expression's or query's text with the schemas of such types, in whose casts they are named without, and of their operators.
pub(crate) fn with_schemas(catalog: &Catalog, path: &[String], mut text: String) -> String {
    for (ty, place) in all(catalog) {
        let schema = (!is_found(catalog, path, place)).then(|| quoted(&schema_name(catalog, place)));
        let (cast, mark) = (format!("::{}", ty.name()), format!("OPERATOR(\"{OF_TYPE}{}\".", ty.name()));
        if let Some(schema) = schema.as_ref().filter(|_| text.contains(&cast)) {
            text = text.replace(&cast, &format!("::{schema}.{}", ty.name()));
        }
        while let Some((before, after)) = text.split_once(&mark)
            && let Some((operator, after)) = after.split_once(')')
        {
            text = match &schema {
                Some(schema) => format!("{before}OPERATOR({schema}.{operator}){after}"),
                None => format!("{before}{operator}{after}"),
            };
        }
    }
    text
}

/// The oid of a type of that name, or of its arrays.
pub(crate) fn oid_named(name: &ObjectName, is_array: bool, resolver: &Resolver<'_>) -> Result<Option<i64>, SqlError> {
    let found = find(name, resolver)?;
    Ok(found.map(|ty| i64::from(oid_of(if is_array { ty.array() } else { ty }))))
}
