//! Ownership of objects: ALTER … OWNER TO, REASSIGN OWNED and DROP OWNED.

use std::collections::BTreeSet;

use quire_error::sqlstate;
use quire_syntax::identifiers::{missing_relation, not_a, split};
use quire_syntax::statements::access::{OwnedObjectKind, RoleName};
use quire_types::{Catalog, CatalogChange, DEFAULT_SCHEMA, ExtensionDef, FIRST_ROLE, RightsTarget, RoleId};
use sqlparser::ast::{Ident, ObjectName};

use crate::SqlError;
use crate::ddl::access::grants::revoke_all_of_role;
use crate::ddl::access::new_owner::{set_owner, transfer_ownership};
use crate::ddl::access::policies::remove_role_from_policies;
use crate::ddl::access::public_schema::change_public_owner;
use crate::ddl::access::role_access::{denied, role_named};
use crate::ddl::dropping::dependents::notice_cascade;
use crate::ddl::dropping::drop_foreign::{drop_foreign_tables, drop_servers};
use crate::ddl::dropping::drop_tables::drop_tables;
use crate::ddl::dropping::drops::{drop_schemas, drop_views};
use crate::ddl::dropping::object_dependents::drop_users_of_rows;
use crate::ddl::event_triggers;
use crate::ddl::extensions::{self, drop_extension};
use crate::ddl::functions::drop_functions;
use crate::ddl::materialized_views::drop_materialized_views;
use crate::ddl::publications;
use crate::ddl::sequences::drop_sequences;
use crate::ddl::text_objects::{self, drop_text_objects};
use crate::ddl::types::user_types::drop_types;
use crate::ddl::views::stopped_refresh;
use crate::dml::response::Response;
use crate::names::materialized_views::query_of;
use crate::names::resolver::Relation;
use crate::names::servers;
use crate::names::user_types::{has_column_of_dropped_rows, missing_type};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(super) async fn change_owner(
    cx: &mut StatementContext,
    kind: OwnedObjectKind,
    name: &ObjectName,
    if_exists: bool,
    owner: &RoleName,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let (tag, kind_name) = match kind {
        OwnedObjectKind::Table => ("ALTER TABLE", "relation"),
        OwnedObjectKind::ForeignTable => ("ALTER FOREIGN TABLE", "relation"),
        OwnedObjectKind::Server => ("ALTER SERVER", "server"),
        OwnedObjectKind::View => ("ALTER VIEW", "relation"),
        OwnedObjectKind::MaterializedView => ("ALTER MATERIALIZED VIEW", "relation"),
        OwnedObjectKind::Sequence => ("ALTER SEQUENCE", "relation"),
        OwnedObjectKind::Schema => ("ALTER SCHEMA", "schema"),
        OwnedObjectKind::Database => ("ALTER DATABASE", "database"),
        OwnedObjectKind::Type => ("ALTER TYPE", "type"),
        OwnedObjectKind::Other(kind) => {
            let what = split(name)?.1;
            return Err(SqlError::new(
                if kind == "function" { sqlstate::UNDEFINED_FUNCTION } else { sqlstate::UNDEFINED_OBJECT },
                format!("{kind} \"{what}\" does not exist"),
            ));
        }
    };
    let bare = split(name)?.1;
    let target = match kind {
        OwnedObjectKind::Schema => transaction.catalog().schema_by_name(&bare).map(|schema| RightsTarget::Schema(schema.id)),
        OwnedObjectKind::Database => transaction.catalog().database_named(&bare).map(|database| RightsTarget::Database(database.id)),
        OwnedObjectKind::Type => resolver.find_type(name)?.map(|ty| RightsTarget::Type(ty.id)),
        OwnedObjectKind::Server => Some(servers::named(&bare, transaction.catalog())?.rights_target()),
        _ => match resolver.find_relation(name)? {
            None => None,
            Some(Relation::Table(table)) if kind == OwnedObjectKind::Table => Some(RightsTarget::Relation(table.id)),
            Some(Relation::ForeignTable(table)) if matches!(kind, OwnedObjectKind::Table | OwnedObjectKind::ForeignTable) => {
                Some(RightsTarget::Relation(table.id))
            }
            Some(Relation::MaterializedView(rows)) if matches!(kind, OwnedObjectKind::Table | OwnedObjectKind::MaterializedView) => {
                Some(RightsTarget::Relation(rows.id))
            }
            Some(Relation::View(view)) if matches!(kind, OwnedObjectKind::Table | OwnedObjectKind::View) => {
                Some(RightsTarget::Relation(view.id))
            }
            Some(Relation::Sequence(sequence)) if matches!(kind, OwnedObjectKind::Table | OwnedObjectKind::Sequence) => {
                if let Some((table, _)) = sequence.owner {
                    let table = transaction.catalog().tables.get(&table).map(|table| table.name.clone()).unwrap_or_default();
                    let owner = role_named(cx, owner, transaction.catalog())?;
                    if transaction.catalog().owner_of(RightsTarget::Relation(sequence.id)) == owner {
                        return Ok(Response::Complete(tag.into()));
                    }
                    return Err(SqlError::new(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        format!("cannot change owner of sequence \"{}\"", sequence.name),
                    )
                    .with_detail(format!("Sequence \"{}\" is linked to table \"{table}\".", sequence.name)));
                }
                Some(RightsTarget::Relation(sequence.id))
            }
            Some(_) => {
                let wanted = match kind {
                    OwnedObjectKind::View => "a view",
                    OwnedObjectKind::ForeignTable => "a foreign table",
                    OwnedObjectKind::MaterializedView => "a materialized view",
                    _ => "a table",
                };
                return Err(not_a(wanted, name));
            }
        },
    };
    let Some(target) = target else {
        return match kind {
            _ if if_exists => {
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{kind_name} \"{bare}\" does not exist, skipping"));
                Ok(Response::Complete(tag.into()))
            }
            OwnedObjectKind::Schema => Err(SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{bare}\" does not exist"))),
            OwnedObjectKind::Database => Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{bare}\" does not exist"))),
            OwnedObjectKind::Type => Err(missing_type(name)),
            _ => Err(missing_relation(name)),
        };
    };
    if kind == OwnedObjectKind::Schema && bare == DEFAULT_SCHEMA.1 {
        change_public_owner(cx, target, owner, transaction).await?;
    } else {
        let owner = role_named(cx, owner, transaction.catalog())?;
        transfer_ownership(cx, tag, target, owner, transaction)?;
    }
    Ok(Response::Complete(tag.into()))
}

pub(super) fn reassign_owned(
    cx: &mut StatementContext,
    from: &[RoleName],
    to: &RoleName,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let to = role_named(cx, to, transaction.catalog())?;
    for from in from {
        let from = role_named(cx, from, transaction.catalog())?;
        check_member(cx, &[from, to], "reassign", transaction.catalog())?;
        if from == FIRST_ROLE.0 {
            return Err(SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                "cannot reassign ownership of objects owned by role quire because they are required by the database system",
            ));
        }
        // Objects in other databases are not affected.
        let catalog = transaction.catalog();
        let is_elsewhere = |target: &RightsTarget| matches!(target, RightsTarget::Server(database, _) if *database != catalog.database);
        let owned = catalog.access.uses(from).owned().filter(|target| catalog.has_target(*target) && !is_elsewhere(target));
        let owned: BTreeSet<RightsTarget> = owned.collect();
        for target in &owned {
            set_owner("REASSIGN OWNED", *target, to, transaction)?;
        }
        let catalog = transaction.catalog().clone();
        if catalog.access.is_superuser(to) && !catalog.access.is_superuser(from) {
            // The statement does not name these views, whose refreshes would run the old owner's code as a superuser.
            let queries =
                catalog.views.values().filter(|view| view.rows_in().is_some_and(|id| owned.contains(&RightsTarget::Relation(id))));
            for view in queries.filter_map(|query| stopped_refresh(cx, query, &catalog)) {
                transaction.change("REASSIGN OWNED", CatalogChange::CreateView { view, replace: true })?;
            }
        }
        // An extension without a stored owner has followed its database.
        for (name, was) in catalog.extensions_in(catalog.database).filter(|(_, extension)| extension.owner == Some(from)) {
            transaction.change("REASSIGN OWNED", catalog.extension_change(name, Some(ExtensionDef { owner: Some(to), ..was })))?;
        }
        text_objects::reassign(from, to, transaction)?;
        event_triggers::pass_on("REASSIGN OWNED", from, Some(to), transaction)?;
        publications::dependents::pass_on("REASSIGN OWNED", from, Some(to), transaction)?;
    }
    Ok(())
}

pub(super) fn check_member(cx: &StatementContext, of: &[RoleId], what: &str, catalog: &Catalog) -> Result<(), SqlError> {
    let current = cx.cell.identity()?.current;
    match of.iter().all(|role| catalog.access.has_rights_of(current, *role)) {
        true => Ok(()),
        false => Err(denied(format!("permission denied to {what} objects"))),
    }
}

/// Runs DROP OWNED: drops the roles' objects in the current database and revokes the roles' privileges.
pub(super) async fn drop_owned(
    cx: &mut StatementContext,
    roles: &[RoleName],
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    for role in roles {
        let role = role_named(cx, role, transaction.catalog())?;
        check_member(cx, &[role], "drop", transaction.catalog())?;
        if role == FIRST_ROLE.0 {
            return Err(SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                "cannot drop objects owned by role quire because they are required by the database system",
            ));
        }
        event_triggers::pass_on("DROP OWNED", role, None, transaction)?;
        publications::dependents::pass_on("DROP OWNED", role, None, transaction)?;
        drop_relations_of(cx, role, cascade, transaction).await?;
        revoke_all_of_role(role, transaction)?;
        remove_role_from_policies(transaction, "DROP OWNED", role)?;
    }
    Ok(())
}

pub(super) async fn drop_relations_of(
    cx: &mut StatementContext,
    role: RoleId,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let owned: BTreeSet<RightsTarget> = transaction.catalog().access.uses(role).owned().collect();
    let catalog = transaction.catalog().clone();
    let name = |schema, name: &str| {
        let schema = catalog.schemas.get(&schema).map(|schema| schema.name.clone()).unwrap_or_default();
        ObjectName::from(vec![Ident::with_quote('"', schema), Ident::with_quote('"', name)])
    };
    let (mut tables, mut views, mut sequences, mut schemas, mut types) = (vec![], vec![], vec![], vec![], vec![]);
    let (mut functions, mut materialized) = (BTreeSet::new(), vec![]);
    let mut foreign_tables = vec![];
    let mut owned_servers = vec![];
    for target in owned {
        match target {
            RightsTarget::Relation(id) if catalog.tables.get(&id).is_some_and(|table| table.is_foreign()) => {
                foreign_tables.extend(catalog.tables.get(&id).map(|table| name(table.schema, &table.name)));
            }
            RightsTarget::Relation(id) => {
                let list = if query_of(&catalog, id).is_some() { &mut materialized } else { &mut tables };
                list.extend(catalog.tables.get(&id).map(|table| name(table.schema, &table.name)));
                views.extend(catalog.views.get(&id).filter(|view| view.rows_in().is_none()).map(|view| name(view.schema, &view.name)));
                let alone = catalog.sequences.get(&id).filter(|sequence| sequence.owner.is_none());
                sequences.extend(alone.map(|sequence| name(sequence.schema, &sequence.name)));
            }
            RightsTarget::Schema(id) => {
                schemas.extend(catalog.schemas.get(&id).map(|schema| ObjectName::from(vec![Ident::with_quote('"', &schema.name)])));
            }
            RightsTarget::Type(id) => types.extend(catalog.types.get(id).map(|ty| name(ty.schema, &ty.name))),
            RightsTarget::Function(id) => functions.extend(catalog.functions.get(id).map(|function| function.id)),
            RightsTarget::Server(database, id) => {
                let server = catalog.server(id).filter(|server| server.database == database);
                owned_servers.extend(server.map(|server| server.name.clone()));
            }
            RightsTarget::Database(_) | RightsTarget::Column(..) | RightsTarget::BuiltinFunction(..) => {}
        }
    }
    // Dependent objects are dropped first. With CASCADE, a later object may be gone already.
    drop_views(cx, &views, true, cascade, transaction)?;
    drop_materialized_views(cx, &materialized, true, cascade, transaction)?;
    drop_tables(cx, &tables, true, cascade, transaction)?;
    drop_foreign_tables(cx, &foreign_tables, true, cascade, transaction)?;
    drop_servers(cx, &owned_servers, true, cascade, transaction)?;
    drop_sequences(cx, &sequences, true, cascade, transaction)?;
    drop_functions(cx, &functions, cascade, transaction).await?;
    drop_types(cx, &types, true, cascade, transaction).await?;
    drop_text_objects(cx, &|object| object.owner == role, cascade, transaction).await?;
    for extension in extensions::owned_by(role, &catalog) {
        let dropped = drop_extension(cx, &extension, cascade, transaction).await?;
        notice_cascade(cx, &dropped);
    }
    drop_schemas(cx, &schemas, true, cascade, transaction).await?;
    if has_column_of_dropped_rows(transaction.catalog()) {
        Box::pin(drop_users_of_rows(cx, &catalog, cascade, transaction)).await?;
    }
    Ok(())
}
