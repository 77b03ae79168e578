//! CREATE, ALTER and DROP DATABASE.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_kit::clock;
use quire_settings::locale::{self, Category};
use quire_settings::{limits, public_owner};
use quire_syntax::identifiers::fold;
use quire_syntax::option_values::parse_boolean;
use quire_syntax::statements::access::{RoleName, RoleSetting};
use quire_syntax::statements::{CreateDatabase, DatabaseAction, DropDatabase, OptionValue};
use quire_types::{
    Access, AccessChange, BuiltinLocale, Catalog, CatalogChange, CommentTarget, DatabaseChange, DatabaseDef, DatabaseId, FunctionChange,
    Grant, ICEBERG_SETTING, ICU_LOCALE_SETTING, ObjectKind, PUBLIC, Rights, RightsTarget, RoleId, SchemaDef, SchemaId, ServerChange,
    TEMPLATE_DATABASE, TypeChange,
};
use sqlparser::ast::Ident;

use crate::SqlError;
use crate::base::errors::client_error;
use crate::base::oids::new_oid;
use crate::ddl::access::role_access::{check_may_give_to, record_access_change, role_named};
use crate::ddl::branching::branches::{branch, branch_source};
use crate::ddl::collation_level::fit_locale_to_level;
use crate::ddl::database_limits::{change_limit, check_limits_level, check_template, limits_of};
use crate::ddl::database_users::check_no_users;
use crate::ddl::stored_settings::{SettingTime, change_stored_settings};
use crate::ddl::{publications, text_objects};
use crate::dml::response::Response;
use crate::planner::statement_context::StatementContext;
use crate::transaction::slots::active_slots;
use crate::transaction::state::Transaction;

pub(super) fn missing(name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}

/// Looks up a database by name, and fails if it does not exist.
pub(crate) fn named(name: &Ident, catalog: &Catalog) -> Result<Arc<DatabaseDef>, SqlError> {
    let name = fold(name);
    catalog.database_named(&name).cloned().ok_or_else(|| missing(&name))
}

/// Fails with 42501 unless the role is a superuser or has CREATEDB.
pub(super) fn check_creates_databases(role: RoleId, access: &Access, verb: &str) -> Result<(), SqlError> {
    match access.is_superuser(role) || access.roles.get(&role).is_some_and(|role| role.creates_databases) {
        true => Ok(()),
        false => Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied to {verb} database"))),
    }
}

/// Parses the value of CONNECTION LIMIT. -1 means no limit.
fn connection_limit(value: &OptionValue) -> Result<Option<u32>, SqlError> {
    match value.text().as_str() {
        "-1" => Ok(None),
        text => text
            .parse()
            .map(Some)
            .map_err(|_| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid connection limit: {text}"))),
    }
}

fn boolean(name: &str, value: &str) -> Result<bool, SqlError> {
    parse_boolean(value)
        .ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("parameter \"{name}\" requires a Boolean value")))
}

/// Gives a new database the locale that its options name, or else the locale of its template.
fn set_locale(database: &mut DatabaseDef, create: &CreateDatabase, template: Option<&Arc<DatabaseDef>>) -> Result<(), SqlError> {
    for category in Category::ALL {
        let of_template = || template.as_ref().map(|template| category.of(template).to_string());
        if let Some(locale) = create.option(category.name()).or_else(|| create.option("locale")).or_else(of_template) {
            category.set(database, &locale);
        }
    }
    let of_template = template.and_then(|template| template.setting(ICU_LOCALE_SETTING)).map(String::from);
    let is_icu = create.option("locale_provider").map_or(of_template.is_some(), |provider| provider.eq_ignore_ascii_case("icu"));
    let icu_locale = match (is_icu, create.option("icu_locale")) {
        (false, None) => None,
        (false, Some(_)) => {
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "ICU locale cannot be specified unless locale provider is ICU"));
        }
        (true, given) => Some(
            given
                .or(of_template)
                .or_else(|| create.option("locale"))
                .ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "ICU locale must be specified"))?,
        ),
    };
    match builtin_locale(create, template)? {
        Some(locale) => {
            database.settings.push((BuiltinLocale::SETTING.into(), locale.name().into()));
            Ok(())
        }
        None => locale::set_collation(database, icu_locale),
    }
}

/// Returns a new database's locale if its provider is `builtin`. Released versions took that provider for libc, and so does this one unless
/// the statement or the template names a locale that the provider has.
fn builtin_locale(create: &CreateDatabase, template: Option<&Arc<DatabaseDef>>) -> Result<Option<BuiltinLocale>, SqlError> {
    let of_template = template.and_then(|template| template.builtin_locale());
    let is_builtin = create.option("locale_provider").map_or(of_template.is_some(), |provider| provider.eq_ignore_ascii_case("builtin"));
    match (is_builtin, create.option("builtin_locale")) {
        (false, None) => Ok(None),
        (false, Some(_)) => {
            Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "BUILTIN_LOCALE cannot be specified unless locale provider is builtin"))
        }
        (true, Some(name)) => locale::of_builtin_provider(&name).map(Some),
        (true, None) => Ok(create.option("locale").map_or(of_template, |name| BuiltinLocale::named(&name))),
    }
}

pub(crate) async fn create_database(
    cx: &mut StatementContext,
    create: &CreateDatabase,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    const WHAT: &str = "CREATE DATABASE";
    transaction.roles_only = false;
    let role = cx.cell.identity()?.current;
    check_creates_databases(role, &transaction.catalog().access, "create")?;
    let name = fold(&create.name);
    if transaction.catalog().database_named(&name).is_some() {
        return Err(SqlError::new(sqlstate::DUPLICATE_DATABASE, format!("database \"{name}\" already exists")));
    }
    let mut def = DatabaseDef::new(DatabaseId(new_oid()), &name);
    let mut owner = role;
    for (option, value) in &create.options {
        match option.as_str() {
            "owner" if value.text().eq_ignore_ascii_case("default") => {}
            "owner" => owner = role_named(cx, &RoleName::Named(value.ident()), transaction.catalog())?,
            "template" | "as of" | "icu_locale" | "builtin_locale" => {}
            "locale"
                if BuiltinLocale::named(&value.text()).is_some()
                    && create.option("locale_provider").is_some_and(|provider| provider.eq_ignore_ascii_case("builtin")) => {}
            "locale_provider" if value.text().eq_ignore_ascii_case("icu") => {}
            "locale" | "lc_collate" | "lc_ctype" if locale::language_tag(&value.text()).is_some() => {}
            "locale" if create.option("locale_provider").is_some_and(|provider| provider.eq_ignore_ascii_case("icu")) => {}
            "is_template" => def.is_template = create.option(option).map_or(Ok(false), |value| boolean(option, &value))?,
            "connection_limit" => def.connection_limit = connection_limit(value)?,
            other => check_option(cx, other, value)?,
        }
    }

    check_may_give_to(&transaction.catalog().access, role, owner)?;
    let template = create.option("template").filter(|name| name != "template0");
    let source = match (&template, create.option("as of")) {
        (Some(name), as_of) => branch_source(cx, name, as_of.as_deref(), role).await?,
        (None, None) => None,
        (None, Some(_)) => return Err(SqlError::syntax("AS OF needs a TEMPLATE")),
    };
    let of_source = source.as_ref().and_then(|source| source.catalog.databases.get(&source.catalog.database));
    // An empty template is no source, but has a locale and limits too.
    let copied = of_source.or_else(|| transaction.catalog().database_named(template.as_ref()?)).cloned();
    set_locale(&mut def, create, copied.as_ref())?;
    if let Some(copied) = &copied {
        def.set_limits(Box::pin(limits_of(cx, copied)).await?);
    }
    fit_locale_to_level(cx, &mut def).await?;
    let rules = |database: &DatabaseDef| (database.collation(), database.builtin_locale() == Some(BuiltinLocale::UnicodeFast));
    if of_source.is_some_and(|source| rules(source) != rules(&def)) {
        return Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            "new collation is incompatible with the collation of the template database",
        )
        .with_hint("Use the same collation as in the template database, or use template0 as template."));
    }
    public_owner::set_named(&mut def, of_source.is_some_and(|source| public_owner::is_named(source)));
    def.origin = template.zip(source.as_ref().map(|source| source.lsn));
    let id = def.id;
    transaction.change(WHAT, CatalogChange::Database(DatabaseChange { was: None, now: Some(Arc::new(def)) }))?;
    set_owner(RightsTarget::Database(id), owner, transaction)?;
    match source {
        Some(source) => branch(cx, &source, id, transaction).await?,
        None => create_public(id, owner, transaction)?,
    }
    Ok(Response::Complete(WHAT.into()))
}

/// Validates a database option that has no effect in Quire. An unknown locale gives a notice.
fn check_option(cx: &mut StatementContext, option: &str, value: &OptionValue) -> Result<(), SqlError> {
    let text = value.text();
    let is = |known: &[&str]| known.iter().any(|known| known.eq_ignore_ascii_case(&text));
    if is(&["default"]) {
        return Ok(());
    }
    match option {
        "encoding" if is(&["utf8", "utf-8", "unicode", "6"]) => Ok(()),
        "encoding" => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("encoding \"{text}\" is not supported"))
            .with_hint("Databases are in UTF8.")),
        "locale" | "lc_collate" | "lc_ctype" => {
            if !is(&["c", "posix", "c.utf8", "c.utf-8"]) {
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("text is ordered by its bytes, not as in locale \"{text}\""));
            }
            Ok(())
        }
        "locale_provider" if is(&["libc", "builtin"]) => Ok(()),
        "tablespace" if is(&["pg_default"]) => Ok(()),
        "tablespace" => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("tablespace \"{text}\" does not exist"))),

        "allow_connections" if is(&["true", "on", "1"]) => Ok(()),
        "strategy" if is(&["wal_log", "file_copy"]) => Ok(()),
        "collation_version" | "oid" | "icu_locale" | "icu_rules" | "locale_provider" | "allow_connections" => {
            Err(SqlError::unsupported(format!("{} {text}", option.to_uppercase())))
        }
        _ => Err(SqlError::syntax(format!("option \"{option}\" not recognized"))),
    }
}

pub(crate) async fn drop_database(
    cx: &mut StatementContext,
    drop: &DropDatabase,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    const WHAT: &str = "DROP DATABASE";
    transaction.roles_only = false;
    let done = Response::Complete(WHAT.into());
    let name = fold(&drop.name);
    let Some(database) = transaction.catalog().database_named(&name).cloned() else {
        if !drop.if_exists {
            return Err(missing(&name));
        }
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("database \"{name}\" does not exist, skipping"));
        return Ok(done);
    };
    cx.require(RightsTarget::Database(database.id), Rights::OWNERSHIP, transaction)?;
    if !cx.options.is_bookkeeping() {
        check_no_active_slots(cx, &database).await?;
    } else if database.expires_at().is_none_or(|at| at.0 > clock::wall().as_micros() as u64) {
        // The node drops only what has expired. The expiry, or the database of this name, may have changed since it looked.
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("database \"{name}\" has not expired")));
    }
    drop_contents(cx, WHAT, &database, drop.force, transaction).await?;
    transaction.change(WHAT, CatalogChange::Database(DatabaseChange { was: Some(database), now: None }))?;
    Ok(done)
}

/// Fails with 55006 if a replication slot of a database is being read. The log drops the other slots with the database.
async fn check_no_active_slots(cx: &mut StatementContext, database: &DatabaseDef) -> Result<(), SqlError> {
    let view = cx.engine.client.snapshot().await.map_err(client_error)?;
    let slots: Vec<u64> = view.stream.slots.values().filter(|slot| slot.database == database.id).map(|slot| slot.id).collect();
    if slots.is_empty() {
        return Ok(());
    }
    let detail = match active_slots(&cx.engine.client).await?.iter().filter(|(id, _)| slots.contains(id)).count() {
        0 => return Ok(()),
        1 => "There is 1 active slot.".to_string(),
        count => format!("There are {count} active slots."),
    };
    let message = format!("database \"{}\" is used by an active logical replication slot", database.name);
    Err(SqlError::new(sqlstate::OBJECT_IN_USE, message).with_detail(detail))
}

/// Drops all objects in a database, for the statement `what`. With `force`, ends the database's sessions.
pub(super) async fn drop_contents(
    cx: &mut StatementContext,
    what: &str,
    database: &DatabaseDef,
    force: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let verb = what.trim_end_matches(" DATABASE").to_lowercase();
    if database.id == transaction.catalog().database {
        return Err(SqlError::new(sqlstate::OBJECT_IN_USE, format!("cannot {verb} the currently open database")));
    }
    if database.is_template || database.id == TEMPLATE_DATABASE.0 {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot {verb} a template database")));
    }
    check_no_users(cx, &database.name, force).await?;
    // That database's definitions are not in this session's catalog.
    let view = cx.engine.client.snapshot().await.map_err(client_error)?;
    drop_all_changes(&view.catalog.of_database(database.id)).into_iter().try_for_each(|change| transaction.change(what, change))
}

pub(crate) async fn alter_database(
    cx: &mut StatementContext,
    name: &Ident,
    action: &DatabaseAction,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    const WHAT: &str = "ALTER DATABASE";
    transaction.roles_only = false;
    let was = named(name, transaction.catalog())?;
    cx.require(RightsTarget::Database(was.id), Rights::OWNERSHIP, transaction)?;
    let mut now = was.as_ref().clone();
    match action {
        DatabaseAction::RenameTo(to) => {
            if was.id == TEMPLATE_DATABASE.0 {
                return Err(SqlError::unsupported(format!("renaming the database \"{}\"", was.name)));
            }
            if was.id == transaction.catalog().database {
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "current database cannot be renamed"));
            }
            check_no_users(cx, &was.name, false).await?;
            now.name = fold(to);
            if transaction.catalog().database_named(&now.name).is_some() {
                return Err(SqlError::new(sqlstate::DUPLICATE_DATABASE, format!("database \"{}\" already exists", now.name)));
            }
        }
        DatabaseAction::Options(options) => {
            for (option, value) in options {
                match option.as_str() {
                    "connection_limit" => now.connection_limit = connection_limit(value)?,
                    "is_template" => now.is_template = value.text() != "default" && boolean(option, &value.text())?,
                    other => check_option(cx, other, value)?,
                }
            }
        }
        DatabaseAction::Setting(RoleSetting::Reset(parameter) | RoleSetting::Set(parameter, _)) if locale::is_stored_name(parameter) => {
            return Err(SqlError::new(sqlstate::CANT_CHANGE_RUNTIME_PARAM, format!("parameter \"{parameter}\" cannot be changed")));
        }
        DatabaseAction::Setting(RoleSetting::Set(parameter, value)) if limits::is_limit_or_expiry(parameter) => {
            change_limit(cx, &mut now, parameter, Some(value.as_str()), &transaction.catalog().access)?;
            Box::pin(check_limits_level(cx, &now)).await?;
        }
        DatabaseAction::Setting(RoleSetting::Reset(parameter)) if limits::is_limit_or_expiry(parameter) => {
            change_limit(cx, &mut now, parameter, None, &transaction.catalog().access)?;
        }
        DatabaseAction::Setting(RoleSetting::Set(parameter, value)) if parameter.eq_ignore_ascii_case(ICEBERG_SETTING) => {
            // No privilege check applies to readers of the bucket.
            if !transaction.catalog().access.is_superuser(cx.cell.identity()?.current) {
                return Err(SqlError::new(
                    sqlstate::INSUFFICIENT_PRIVILEGE,
                    format!("permission denied to set parameter \"{ICEBERG_SETTING}\""),
                ));
            }
            now.settings.retain(|(name, _)| name != ICEBERG_SETTING);
            now.settings.extend(boolean(parameter, value)?.then(|| (ICEBERG_SETTING.into(), "on".into())));
        }
        DatabaseAction::Setting(change) => {
            // The owner's RESET ALL leaves the limits.
            let is_superuser = transaction.catalog().access.is_superuser(cx.cell.identity()?.current);
            let stays = |name: &str| locale::is_stored_name(name) || !is_superuser && limits::limit_named(name).is_some();
            let mut others: Vec<_> = now.settings.extract_if(.., |(name, _)| !stays(name)).collect();
            change_stored_settings(cx, &mut others, change, SettingTime::AtLogin, &transaction.catalog().access)?;
            now.settings.append(&mut others);
        }
    }
    check_template(&now)?;
    transaction.change(WHAT, CatalogChange::Database(DatabaseChange { was: Some(was), now: Some(Arc::new(now)) }))?;
    Ok(Response::Complete(WHAT.into()))
}

/// The initial comment on the schema `public`.
pub(super) const PUBLIC_COMMENT: &str = "standard public schema";

/// Creates the schema `public` of a new, empty database. As in PostgreSQL, every role gets USAGE on it.
fn create_public(database: DatabaseId, owner: RoleId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let id = SchemaId(new_oid());
    let (on, mut grants) = (RightsTarget::Schema(id), ObjectKind::Schema.first_grants(owner));
    grants.push(Grant { to: PUBLIC, by: owner, rights: Rights::USAGE, grantable: Rights::NONE });
    let changes = vec![
        CatalogChange::CreateSchema(SchemaDef { id, name: "public".into(), database }),
        CatalogChange::SetComment { target: CommentTarget::Schema(id), text: Some(PUBLIC_COMMENT.into()) },
        CatalogChange::Access(AccessChange::Grants { on, was: None, now: Some(grants.into()) }),
    ];
    transaction.copy("CREATE DATABASE", changes)?;
    set_owner(on, owner, transaction)
}

pub(super) fn set_owner(of: RightsTarget, now: RoleId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let was = transaction.catalog().owner_of(of);
    if was == now { Ok(()) } else { record_access_change(transaction, "CREATE DATABASE", AccessChange::Owner { of, was, now }) }
}

/// Returns the catalog changes that drop all objects of a database, dependent objects first.
fn drop_all_changes(catalog: &Catalog) -> Vec<CatalogChange> {
    let views = catalog.views.keys().map(|id| CatalogChange::DropView(*id));
    let tables = catalog.tables.values().map(|table| CatalogChange::DropTable { id: table.id, version: table.version });
    let sequences = catalog.sequences.keys().map(|id| CatalogChange::DropSequence(*id));
    let functions = catalog.functions.0.values();
    let functions = functions.map(|function| CatalogChange::Function(FunctionChange { was: Some(function.clone()), now: None }));
    let types = catalog.types.0.values().map(|ty| CatalogChange::Type(TypeChange { was: Some(ty.clone()), now: None }));
    let extensions = catalog.extensions_in(catalog.database).map(|(name, _)| catalog.extension_change(name, None));
    let schemas = catalog.schemas.keys().map(|id| CatalogChange::DropSchema(*id));
    let of_text = catalog.own_text_objects().map(|object| text_objects::change(Some(object.clone()), None));
    let published = catalog.publications_in(catalog.database).map(|was| publications::dependents::change(Some(was.clone()), None));
    let servers =
        catalog.own_servers().map(|server| CatalogChange::Server(ServerChange::Drop { database: server.database, id: server.id }));
    let relations = published.chain(views).chain(tables).chain(sequences).chain(servers);
    let event_triggers = catalog.event_triggers_of(catalog.database).map(|trigger| trigger.removal());
    relations.chain(event_triggers).chain(functions).chain(types).chain(of_text).chain(extensions).chain(schemas).collect()
}
