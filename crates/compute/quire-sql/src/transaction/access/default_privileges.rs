//! The owner and the default privileges of a new object.

use quire_types::{
    AccessChange, Catalog, CatalogChange, FIRST_ROLE, FunctionChange, ObjectKind, RightsTarget, RoleId, SchemaId, ServerChange,
    TEMPLATE_DATABASE, TypeChange,
};

/// Returns the object that a catalog change creates, with its kind and schema.
fn created_object(change: &CatalogChange, before: &Catalog) -> Option<(RightsTarget, ObjectKind, Option<SchemaId>)> {
    match change {
        CatalogChange::CreateSchema(schema) => Some((RightsTarget::Schema(schema.id), ObjectKind::Schema, None)),
        CatalogChange::CreateTable(table) => Some((RightsTarget::Relation(table.id), ObjectKind::Table, Some(table.schema))),
        CatalogChange::CreateView { view, .. } if !before.views.contains_key(&view.id) => {
            Some((RightsTarget::Relation(view.id), ObjectKind::Table, Some(view.schema)))
        }
        CatalogChange::CreateSequence(sequence) => Some((RightsTarget::Relation(sequence.id), ObjectKind::Sequence, Some(sequence.schema))),
        CatalogChange::Type(TypeChange { was: None, now: Some(ty) }) => {
            Some((RightsTarget::Type(ty.id), ObjectKind::Type, Some(ty.schema)))
        }
        CatalogChange::Function(FunctionChange { was: None, now: Some(function) }) => {
            Some((RightsTarget::Function(function.id), ObjectKind::Function, Some(function.schema)))
        }
        CatalogChange::Server(ServerChange::Create(server)) => {
            Some((RightsTarget::Server(server.database, server.id), ObjectKind::Server, None))
        }
        _ => None,
    }
}

/// Returns the catalog changes that give a new object its owner, `role`, and the privileges from ALTER DEFAULT PRIVILEGES.
pub(crate) fn initial_privileges(change: &CatalogChange, before: &Catalog, role: RoleId) -> Vec<CatalogChange> {
    let Some((target, kind, schema)) = created_object(change, before) else { return vec![] };
    let owner = (role != FIRST_ROLE.0).then_some(AccessChange::Owner { of: target, was: FIRST_ROLE.0, now: role });
    // Default privileges that hold in all databases must not open the tables of usage in `template1`.
    let grants = if before.database == TEMPLATE_DATABASE.0 { None } else { before.grants_for_new(role, schema, kind) };
    let grants = grants.map(|grants| AccessChange::Grants { on: target, was: None, now: Some(grants.into()) });
    owner.into_iter().chain(grants).map(CatalogChange::Access).collect()
}
