//! Names as PostgreSQL folds them, and the schemas and relations that they mean.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{Catalog, FIRST_DATABASE, RightsTarget, RoleId, SchemaId, SequenceDef, TableDef, ViewDef};
use sqlparser::ast::{self, Ident, ObjectName};

use crate::tree::Position;
use crate::{Result, SqlError};

/// The schema of the session's temporary objects, in its own view of the catalog: the last id below those of users' objects.
pub const TEMP_SCHEMA: SchemaId = SchemaId(16_383);
/// What every session may call its temporary schema.
pub const TEMP_ALIAS: &str = "pg_temp";

/// An identifier in lower case, unless it is quoted.
pub fn fold(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() }
}

/// The folded parts of `schema.name` or `name`. The tokenizer has left out the name of the session's database.
pub fn split(name: &ObjectName) -> Result<(Option<String>, String)> {
    let parts = name.0.iter().map(|part| part.as_ident().map(fold).ok_or_else(|| syntax_error(part)));
    let mut parts = parts.collect::<Result<Vec<_>>>()?;
    if parts.len() > 3 || parts.len() == 3 && parts[0] != FIRST_DATABASE.1 {
        return Err(in_other_database(name));
    }
    let last = parts.pop().ok_or_else(|| SqlError::syntax("a name is missing"))?;
    Ok((parts.pop(), last))
}

/// 0A000 for an object of another database.
pub fn in_other_database(name: &ObjectName) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cross-database references are not implemented: \"{}\"", dotted(name)))
}

/// 42P01.
pub fn missing_relation(name: &ObjectName) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", dotted(name)))
}

fn dotted(name: &ObjectName) -> String {
    idents(name).map(fold).collect::<Vec<_>>().join(".")
}

pub(crate) fn idents(name: &ObjectName) -> impl DoubleEndedIterator<Item = &Ident> {
    name.0.iter().filter_map(|part| part.as_ident())
}

/// Whether a name is just this word or mark.
pub(crate) fn is_named(name: &ObjectName, word: &str) -> bool {
    name.0.len() == 1 && idents(name).all(|ident| fold(ident) == word)
}

pub fn position(name: &ObjectName) -> Position {
    idents(name).next().map(|ident| ident.span.into()).unwrap_or_default()
}

/// 42601 at the first word of a part of a statement.
pub(crate) fn syntax_error(part: &dyn std::fmt::Display) -> SqlError {
    SqlError::syntax(format!("syntax error at or near \"{}\"", part.to_string().split_whitespace().next().unwrap_or_default()))
}

/// 42601 for a reserved word that stands as a name.
pub(crate) fn refuse_reserved(ident: &Ident, folded: &str) -> Result<()> {
    if ident.quote_style.is_none() && quire_error::is_reserved(folded) {
        return Err(syntax_error(ident).at_span(ident.span));
    }
    Ok(())
}

pub fn without_parentheses(mut expr: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

/// The users' schemas in which a name is looked up. Temporary objects come before the search path.
pub fn schemas(catalog: &Catalog, path: &[String], schema: Option<&str>) -> Vec<SchemaId> {
    searched(path, schema).filter_map(|name| schema_named(catalog, name)).collect()
}

/// The names of the schemas in which a name is looked up, the system's included.
pub(crate) fn searched<'n>(path: &'n [String], schema: Option<&'n str>) -> impl Iterator<Item = &'n str> {
    let system = (!path.iter().any(|name| name == "pg_catalog")).then_some("pg_catalog");
    let distinct = path.iter().enumerate().filter(|(place, name)| !path[..*place].contains(name)).map(|(_, name)| name.as_str());
    let unqualified = [TEMP_ALIAS].into_iter().chain(system).chain(distinct);
    schema.into_iter().chain(unqualified.filter(move |_| schema.is_none()))
}

pub fn schema_named(catalog: &Catalog, name: &str) -> Option<SchemaId> {
    let schema = if name == TEMP_ALIAS { catalog.schemas.get(&TEMP_SCHEMA) } else { catalog.schema_by_name(name) };
    schema.map(|schema| schema.id)
}

/// A relation of the catalog that has rows. A materialized view is the table with its rows.
#[derive(Clone, Copy)]
pub enum RelationDef<'c> {
    Table(&'c Arc<TableDef>),
    View(&'c Arc<ViewDef>),
    Sequence(&'c Arc<SequenceDef>),
}

pub fn find_relation<'c>(catalog: &'c Catalog, schema: SchemaId, name: &str) -> Option<RelationDef<'c>> {
    let view = || catalog.view_by_name(schema, name).filter(|view| view.rows_in().is_none()).map(RelationDef::View);
    let sequence = || catalog.sequence_by_name(schema, name).map(RelationDef::Sequence);
    catalog.table_by_name(schema, name).map(RelationDef::Table).or_else(view).or_else(sequence)
}

/// The role whose privileges and policies count for the relations that a view reads.
pub fn role_within(view: &ViewDef, current: RoleId, catalog: &Catalog) -> RoleId {
    if view.options.security_invoker { current } else { catalog.owner_of(RightsTarget::Relation(view.rows_in().unwrap_or(view.id))) }
}
