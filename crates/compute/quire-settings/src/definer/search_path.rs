//! Chooses the search path of a definition from what its owner has decided.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_optimizer::USER_FUNCTION;
use quire_types::{
    Catalog, ConstraintKind, DEFAULT_SCHEMA, DatabaseDef, FunctionId, Generated, KeptSchema, KeyPart, PolicyDef, Rights, RightsTarget,
    RoleId, SchemaId, TableDef, TypeDef, ViewDef,
};

use super::{Definition, is_trusted, stored_for};
use crate::parameter::names_in;
use crate::settings::definitions::{SEARCH_PATH, TEMP_ALIAS};

/// The schemas that have no definition in the catalog.
const SYSTEM_SCHEMAS: [&str; 2] = ["pg_catalog", "information_schema"];
/// The name in a search path that stands for the schema with the role's name.
const USER: &str = "$user";
const PUBLIC_SCHEMA: &str = DEFAULT_SCHEMA.1;

/// Converts a session's search path to the form that a view stores.
pub(super) fn to_keep(catalog: &Catalog, path: &[String]) -> Vec<KeptSchema> {
    let kept = |name: &String| KeptSchema { id: catalog.schema_by_name(name).map(|schema| schema.id), name: name.clone() };
    path.iter().filter(|name| !name.starts_with(TEMP_ALIAS)).map(kept).collect()
}

/// Returns the search path of a definition: the one that a view has kept, or else one that is derived from the definition.
pub(super) fn of(definition: Definition<'_>, owner: RoleId, catalog: &Catalog) -> Vec<String> {
    match definition.kept_path(catalog) {
        Some(kept) => kept.iter().filter_map(|schema| present_name(schema, owner, catalog)).collect(),
        None => derived(definition, definition.query(catalog), owner, catalog),
    }
}

/// Returns the name that a kept schema has now. Another schema of its name takes its place only if the owner can trust that schema.
fn present_name(kept: &KeptSchema, owner: RoleId, catalog: &Catalog) -> Option<String> {
    if let Some(schema) = kept.id.and_then(|id| catalog.schemas.get(&id)) {
        return Some(schema.name.clone());
    }
    let successor = catalog.schema_by_name(&kept.name);
    let is_safe = successor.is_some_and(|schema| is_trusted(RightsTarget::Schema(schema.id), owner, catalog));
    (is_safe || SYSTEM_SCHEMAS.contains(&kept.name.as_str())).then(|| kept.name.clone())
}

/// Returns the path with which `role` logs in, without what other roles have chosen.
pub(super) fn at_login(role: RoleId, database: &DatabaseDef, catalog: &Catalog) -> Vec<String> {
    let user = catalog.access.name_of(role);
    let own_schema = catalog.schema_in(database.id, &user);
    let has_own_schema = own_schema.is_some_and(|schema| is_trusted(RightsTarget::Schema(schema.id), role, catalog));
    let mut path = stored_path(role, database, catalog).unwrap_or_else(|| vec![USER.to_string(), PUBLIC_SCHEMA.to_string()]);
    path.retain(|name| name != USER || has_own_schema);
    path.into_iter().map(|name| if name == USER { user.clone() } else { name }).collect()
}

fn stored_path(role: RoleId, database: &DatabaseDef, catalog: &Catalog) -> Option<Vec<String>> {
    let stored = stored_for(role, database, catalog);
    let (_, value) = stored.iter().rfind(|(name, _)| name.eq_ignore_ascii_case(SEARCH_PATH))?;
    names_in(value)
}

/// Builds a path of the object's schema, the schemas of the functions that it calls, and its owner's path at login. For a materialized view
/// the owner's path comes first, as in a session of the owner.
fn derived(definition: Definition<'_>, query: Option<&ViewDef>, owner: RoleId, catalog: &Catalog) -> Vec<String> {
    let database = catalog.databases.get(&catalog.database);
    let of_owner = database.map(|database| at_login(owner, database, catalog)).unwrap_or_default();
    let mut candidates = if query.is_some() { of_owner.clone() } else { vec![] };
    let schemas = own_schemas(definition, query, catalog);
    candidates.extend(schemas.iter().filter_map(|id| catalog.schemas.get(id)).map(|schema| schema.name.clone()));
    candidates.extend(of_owner);
    let mut path: Vec<String> = vec![];
    for name in candidates {
        if !path.contains(&name) && !name.starts_with(TEMP_ALIAS) {
            path.push(name);
        }
    }
    let is_chosen = database.is_some_and(|database| stored_path(owner, database, catalog).is_some());
    if !is_chosen && others_create_in_public(owner, catalog) {
        path.sort_by_key(|name| name == PUBLIC_SCHEMA);
    }
    path
}

/// Whether a role that lacks the privileges of `owner` may create objects in the schema `public`.
fn others_create_in_public(owner: RoleId, catalog: &Catalog) -> bool {
    let Some(schema) = catalog.schema_by_name(PUBLIC_SCHEMA) else { return false };
    let on = RightsTarget::Schema(schema.id);
    let grants = catalog.grants_on(on);
    let mut creators = grants.iter().filter(|grant| grant.rights.contains(Rights::CREATE)).map(|grant| grant.to);
    !is_trusted(on, owner, catalog) || creators.any(|role| !catalog.access.has_rights_of(role, owner))
}

/// Returns the object's schema, and then the schemas of the functions that its definition calls.
fn own_schemas(definition: Definition<'_>, query: Option<&ViewDef>, catalog: &Catalog) -> Vec<SchemaId> {
    let mut functions = vec![];
    let (schema, mut texts) = match definition {
        Definition::Table(table) => {
            functions.extend(catalog.triggers.values_of(table.id).map(|trigger| trigger.function));
            (table.schema, table_texts(table, catalog))
        }
        Definition::Domain(domain) => (domain.schema, domain_texts(domain).collect()),
    };
    texts.extend(query.map(|query| query_texts(query, catalog)).unwrap_or_default());
    functions.extend(texts.into_iter().flat_map(called_functions));
    let of_functions = functions.into_iter().filter_map(|id| catalog.functions.get(id)).map(|function| function.schema);
    std::iter::once(schema).chain(of_functions).collect()
}

/// Returns the SQL that runs when a table's rows are written.
fn table_texts<'a>(table: &'a TableDef, catalog: &'a Catalog) -> Vec<&'a str> {
    let mut texts: Vec<&str> = catalog.triggers.values_of(table.id).filter_map(|trigger| trigger.condition.as_deref()).collect();
    for column in &table.columns {
        texts.extend(column.default.as_deref());
        if let Some(Generated::Stored(sql)) = &column.generated {
            texts.push(sql);
        }
        for domain in column.domain.map(|id| catalog.types.domains(id)).unwrap_or_default() {
            texts.extend(domain_texts(domain));
        }
    }
    for constraint in &table.constraints {
        texts.extend(constraint.kind.index_form().into_iter().flat_map(|form| form.texts()));
        if let ConstraintKind::Check(sql) = &constraint.kind {
            texts.push(sql);
        }
    }
    let parent_keys = catalog.parents(table).filter_map(|parent| parent.inheritance.key.as_ref());
    for key in table.inheritance.key.iter().chain(parent_keys).flat_map(|key| &key.parts) {
        if let KeyPart::Expression { sql, .. } = &key.part {
            texts.push(sql);
        }
    }
    texts
}

fn domain_texts(domain: &TypeDef) -> impl Iterator<Item = &str> {
    domain.domain().into_iter().flat_map(|domain| &domain.checks).map(|(_, sql)| sql.as_str())
}

/// Returns the SQL of a query, of the views below it, and of the policies of its tables.
fn query_texts<'a>(query: &'a ViewDef, catalog: &'a Catalog) -> Vec<&'a str> {
    let mut texts = vec![];
    let mut seen = BTreeSet::new();
    let mut views = vec![query];
    while let Some(view) = views.pop() {
        texts.push(view.sql.as_str());
        for read in view.reads.iter().filter(|read| seen.insert(read.id)) {
            views.extend(catalog.views.get(&read.id).map(Arc::as_ref));
            let policies = catalog.tables.get(&read.id).into_iter().flat_map(|table| &table.row_security.policies);
            texts.extend(policies.flat_map(PolicyDef::exprs).map(|condition| condition.sql.as_str()));
        }
    }
    texts
}

/// Returns the ids by which stored SQL names user-defined functions.
fn called_functions(sql: &str) -> impl Iterator<Item = FunctionId> {
    sql.split('"').filter_map(|name| name.strip_prefix(USER_FUNCTION)?.split(':').next()?.parse().ok().map(FunctionId))
}
