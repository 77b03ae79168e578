//! CREATE, ALTER and DROP EXTENSION. The functions of all extensions are built in; these statements record which extensions a database has.

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_syntax::statements::extensions::{ExtensionAction, ExtensionStatement};
use quire_types::{Catalog, CatalogChange, ExtensionDef, Rights, RightsTarget, RoleId, SchemaId, TriggerChange, TypeId};
use sqlparser::ast::{DropExtension, Ident, ReferentialAction};

use crate::SqlError;
use crate::base::builtin::{EXTENSIONS, Extension, MODDATETIME, PG_CRON, PLPGSQL, VECTOR, extension};
use crate::base::errors::client_error;
use crate::ddl::access::role_access::denied;
use crate::ddl::dropping::dependents::{dependent_objects_error, notice_cascade};
use crate::ddl::dropping::object_dependents::drop_users_of;
use crate::ddl::dropping::used_objects::UsedObject;
use crate::ddl::text_objects::drop_users_of_unaccent;
use crate::dml::response::Response;
use crate::names::dependencies::described;
use crate::names::extension_types;
use crate::planner::statement_context::StatementContext;
use crate::postgres::builtin_functions::MODDATETIME_OID;
use crate::transaction::state::Transaction;

/// The feature level of the log from which an extension has a stored owner.
const OWNER_LEVEL: u32 = 11;

pub(crate) async fn change_extension(
    cx: &mut StatementContext,
    statement: &ExtensionStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    const ALTER: &str = "ALTER EXTENSION";
    let name = &statement.name;
    match &statement.action {
        ExtensionAction::Create { if_not_exists, schema, version } => {
            let done = create_extension(cx, name.clone(), *if_not_exists, schema.as_ref(), transaction).await?;
            notice_other_version(cx, name, version.as_deref());
            return Ok(done);
        }
        ExtensionAction::Update { version } => {
            let has = installed(name, transaction.catalog())?.version;
            check_owner(cx, name, transaction.catalog())?;
            notice_other_version(cx, name, version.as_deref());
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("version \"{has}\" of extension \"{name}\" is already installed"));
        }
        ExtensionAction::SetSchema(schema) => {
            installed(name, transaction.catalog())?;
            check_owner(cx, name, transaction.catalog())?;
            let (Some(was), false) = (transaction.catalog().extension_def(name), name == PG_CRON) else {
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" does not support SET SCHEMA")));
            };
            let path = cx.search_path();
            let schema = cx.resolver(transaction, &path).target_schema(Some(&fold(schema)))?.id;
            cx.require(RightsTarget::Schema(schema), Rights::CREATE, transaction)?;
            check_type_names(name, schema, transaction.catalog())?;
            let moved = transaction.catalog().extension_change(name, Some(ExtensionDef { schema, ..was }));
            transaction.change(ALTER, moved)?;
        }
    }
    Ok(Response::Complete(ALTER.into()))
}

/// Sends a notice if the requested version of an extension is not the single built-in version.
pub(crate) fn notice_other_version(cx: &mut StatementContext, name: &str, wanted: Option<&str>) {
    if let Some(known) = extension(name).filter(|known| wanted.is_some_and(|wanted| wanted != known.version)) {
        cx.notice(
            "NOTICE",
            sqlstate::SUCCESSFUL_COMPLETION,
            format!("extension \"{name}\" is built in with version \"{}\" only", known.version),
        );
    }
}

/// Fails with 42501 unless the current role has the privileges of a created extension's owner.
fn check_owner(cx: &StatementContext, name: &str, catalog: &Catalog) -> Result<(), SqlError> {
    let role = cx.cell.identity()?.current;
    match catalog.extension_owner(name) {
        Some(owner) if !catalog.access.has_rights_of(role, owner) => Err(denied(format!("must be owner of extension {name}"))),
        _ => Ok(()),
    }
}

async fn create_extension(
    cx: &mut StatementContext,
    name: String,
    if_not_exists: bool,
    schema: Option<&Ident>,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let done = Response::Complete("CREATE EXTENSION".into());
    if name == PLPGSQL || transaction.catalog().extension(&name).is_some() {
        if !if_not_exists {
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("extension \"{name}\" already exists")));
        }
        cx.notice("NOTICE", sqlstate::DUPLICATE_OBJECT, format!("extension \"{name}\" already exists, skipping"));
        return Ok(done);
    }
    if extension(&name).is_none() {
        let known: Vec<&str> = EXTENSIONS.iter().map(|extension| extension.name).collect();
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" is not available"))
            .with_hint(format!("Built in are {}.", known.join(", "))));
    }
    let database = transaction.catalog().database;
    cx.require(RightsTarget::Database(database), Rights::CREATE, transaction)?;
    let path = cx.search_path();
    let schema = cx.resolver(transaction, &path).target_schema(schema.map(fold).as_deref())?;
    check_type_names(&name, schema.id, transaction.catalog())?;
    let role = cx.cell.identity()?.current;
    let level = Box::pin(cx.engine.client.level()).await.map_err(client_error)?;
    let now = ExtensionDef { schema: schema.id, owner: (level >= OWNER_LEVEL).then_some(role) };
    transaction.change("CREATE EXTENSION", CatalogChange::Extension { database, name, was: None, now: Some(now) })?;
    Ok(done)
}

/// Fails with 42710 if a type of the extension `vector` would hide a user's type or a relation's row type in a schema. Released versions
/// accept that for the other extensions.
fn check_type_names(extension: &str, schema: SchemaId, catalog: &Catalog) -> Result<(), SqlError> {
    let is_taken = |name: &String| {
        catalog.types.named(schema, name).is_some()
            || catalog.table_by_name(schema, name).is_some()
            || catalog.view_by_name(schema, name).is_some()
    };
    match extension_types::of_extension(extension).into_iter().map(|ty| ty.name()).find(is_taken) {
        Some(name) if extension == VECTOR => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("type \"{name}\" already exists"))),
        _ => Ok(()),
    }
}

pub(crate) async fn drop_extensions(
    cx: &mut StatementContext,
    drop: &DropExtension,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    for name in drop.names.iter().map(fold) {
        if transaction.catalog().extension(&name).is_none() {
            if name == PLPGSQL {
                return Err(SqlError::unsupported(format!("DROP EXTENSION {PLPGSQL}")));
            }
            if !drop.if_exists {
                return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")));
            }
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("extension \"{name}\" does not exist, skipping"));
            continue;
        }
        check_owner(cx, &name, transaction.catalog())?;
        let cascade = matches!(drop.cascade_or_restrict, Some(ReferentialAction::Cascade));
        let dropped = drop_extension(cx, &name, cascade, transaction).await?;
        notice_cascade(cx, &dropped);
    }
    Ok(Response::Complete("DROP EXTENSION".into()))
}

/// Lists the extensions of the current database that a role owns.
pub(super) fn owned_by(role: RoleId, catalog: &Catalog) -> Vec<String> {
    let names = catalog.extensions_in(catalog.database).map(|(name, _)| name.to_string());
    names.filter(|name| catalog.extension_owner(name) == Some(role)).collect()
}

/// Drops an extension without checking privileges, and returns the descriptions of the objects that are dropped with it.
pub(super) async fn drop_extension(
    cx: &mut StatementContext,
    name: &str,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    let dropped = Box::pin(drop_users_of_extension(cx, name, cascade, transaction)).await?;
    let gone = transaction.catalog().extension_change(name, None);
    transaction.change("DROP EXTENSION", gone)?;
    Ok(dropped)
}

/// Drops the objects that use an extension's types, functions or other objects, and returns their descriptions. Fails with 2BP01 without
/// CASCADE.
async fn drop_users_of_extension(
    cx: &mut StatementContext,
    name: &str,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    if name == MODDATETIME {
        return drop_moddatetime_triggers(cx, cascade, transaction);
    }
    let mut all = if name == "unaccent" { Box::pin(drop_users_of_unaccent(cx, cascade, transaction)).await? } else { vec![] };
    for ty in extension_types::of_extension(name) {
        let shown = format!("type {}", ty.name());
        let dropped = drop_users_of(cx, UsedObject::Type(TypeId(quire_values::oid_of(ty))), &shown, cascade, transaction).await;
        all.extend(dropped.map_err(|mut error| {
            error.message = error.message.replacen(&format!("cannot drop {shown}"), &format!("cannot drop extension {name}"), 1);
            error
        })?);
    }
    all.extend(drop_users_of(cx, UsedObject::Extension(name), &format!("extension {name}"), cascade, transaction).await?);
    Ok(all)
}

fn drop_moddatetime_triggers(cx: &StatementContext, cascade: bool, transaction: &mut Transaction) -> Result<Vec<String>, SqlError> {
    let (catalog, path) = (transaction.catalog().clone(), cx.search_path());
    let triggers = || catalog.triggers.values().filter(|trigger| trigger.function.0 == MODDATETIME_OID);
    let users: Vec<String> =
        triggers().map(|trigger| format!("trigger {} on {}", trigger.name, described(&catalog, &path, trigger.table))).collect();
    if !cascade && !users.is_empty() {
        let lines: Vec<String> = users.iter().map(|user| format!("{user} depends on function {MODDATETIME}()")).collect();
        return Err(dependent_objects_error(&format!("extension {MODDATETIME}"), &lines));
    }
    for trigger in triggers() {
        transaction.change("DROP EXTENSION", CatalogChange::Trigger(TriggerChange { was: Some(trigger.clone()), now: None }))?;
    }
    Ok(users)
}

/// Runs COMMENT ON EXTENSION. Only the extension's built-in comment is accepted, which dumps repeat.
pub(crate) fn comment_on_extension(
    cx: &StatementContext,
    name: &Ident,
    text: Option<&str>,
    catalog: &Catalog,
) -> Result<Response, SqlError> {
    let extension = installed(&fold(name), catalog)?;
    check_owner(cx, extension.name, catalog)?;
    if text != Some(extension.comment) {
        return Err(SqlError::unsupported("another comment on an extension"));
    }
    Ok(Response::Complete("COMMENT".into()))
}

/// Returns an extension that is installed in the database. Fails with 42704 otherwise.
fn installed(name: &str, catalog: &Catalog) -> Result<&'static Extension, SqlError> {
    let known = extension(name).filter(|_| name == PLPGSQL || catalog.extension(name).is_some());
    known.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")))
}
