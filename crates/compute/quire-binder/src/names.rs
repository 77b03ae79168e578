//! Finds the schemas and relations that names refer to.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::identifiers::idents;
use quire_types::{
    Catalog, FIRST_ROLE, Grant, PUBLIC, RequiredPrivilege, Rights, RightsTarget, RoleId, SchemaId, SequenceDef, TableDef, ViewDef,
};
use sqlparser::ast::ObjectName;

use crate::tree::Position;
use crate::{Result, SqlError};

/// The id of the session's temporary schema in its own view of the catalog. It is the last id below those of user objects.
pub const TEMP_SCHEMA: SchemaId = SchemaId(16_383);
/// The name by which every session can refer to its own temporary schema.
pub const TEMP_ALIAS: &str = "pg_temp";

/// Returns the only grant on a transition table of a trigger whose function runs as `role`. A transition table is a table of the temporary
/// schema. Other tables also have their owner's grant.
pub fn transition_grant(role: RoleId) -> Grant {
    Grant { to: PUBLIC, by: role, rights: Rights::SELECT, grantable: Rights::NONE }
}

pub fn position(name: &ObjectName) -> Position {
    idents(name).next().map(|ident| ident.span.into()).unwrap_or_default()
}

/// Returns the user schemas in which a name is looked up, in order. The temporary schema comes first, unless the search path names it.
pub fn schemas(catalog: &Catalog, path: &[String], schema: Option<&str>) -> Vec<SchemaId> {
    searched(path, schema).filter_map(|name| schema_named(catalog, name)).collect()
}

/// Returns the names of the schemas in which a name is looked up, in order, including the system schemas.
pub fn searched<'n>(path: &'n [String], schema: Option<&'n str>) -> impl Iterator<Item = &'n str> {
    // A SECURITY DEFINER function names `pg_temp` last, so that its caller's temporary tables hide none of its own.
    let implicit = [TEMP_ALIAS, "pg_catalog"].into_iter().filter(move |own| !path.iter().any(|name| name == own));
    let distinct = path.iter().enumerate().filter(|(place, name)| !path[..*place].contains(name)).map(|(_, name)| name.as_str());
    let unqualified = implicit.chain(distinct);
    schema.into_iter().chain(unqualified.filter(move |_| schema.is_none()))
}

/// Fails with 42501 unless a role may use a schema. Every role may use the system schemas and the session's temporary one.
pub fn check_usage(catalog: &Catalog, role: RoleId, schema: SchemaId) -> Result<()> {
    let need = RequiredPrivilege { role, on: RightsTarget::Schema(schema), any_of: Rights::USAGE | Rights::CREATE };
    if role == FIRST_ROLE.0 || schema == TEMP_SCHEMA || !catalog.schemas.contains_key(&schema) || catalog.allows(&need) {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, catalog.denial(&need)))
}

/// Returns the search path under which a role resolves a name that is given as a value: the schemas of `path` that the role may use. Fails
/// with 42501 if the name has a `schema` that the role may not use.
pub fn usable_path(catalog: &Catalog, role: RoleId, path: &[String], schema: Option<&str>) -> Result<Vec<String>> {
    let check = |name: &str| schema_named(catalog, name).map_or(Ok(()), |id| check_usage(catalog, role, id));
    schema.map_or(Ok(()), check)?;
    Ok(path.iter().filter(|name| check(name).is_ok()).cloned().collect())
}

/// Returns the role that a trigger's function runs as, if a transition table of the trigger has this name. For that role, the table hides
/// the relations of all schemas, whatever the search path is.
pub(crate) fn transition_role(catalog: &Catalog, name: &str) -> Option<RoleId> {
    let table = catalog.table_by_name(TEMP_SCHEMA, name)?;
    match *catalog.grants_on(RightsTarget::Relation(table.id)) {
        [grant] if grant == transition_grant(grant.by) => Some(grant.by),
        _ => None,
    }
}

pub fn schema_named(catalog: &Catalog, name: &str) -> Option<SchemaId> {
    let schema = if name == TEMP_ALIAS { catalog.schemas.get(&TEMP_SCHEMA) } else { catalog.schema_by_name(name) };
    schema.map(|schema| schema.id)
}

/// The catalog definition of a table, view or sequence. A materialized view is represented by the table that holds its rows.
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

/// Returns the role whose privileges and policies apply to the relations that a view reads.
pub fn role_within(view: &ViewDef, current: RoleId, catalog: &Catalog) -> RoleId {
    if view.options.security_invoker { current } else { catalog.owner_of(RightsTarget::Relation(view.rows_in().unwrap_or(view.id))) }
}
