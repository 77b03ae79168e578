//! CREATE, ALTER, DROP and COMMENT ON PUBLICATION.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_settings::postgres_version::PostgresVersion;
use quire_syntax::option_values::parse_boolean;
use quire_syntax::statements::publications::{Members, Options, PublicationAction, PublicationStatement};
use quire_types::{Actions, Catalog, PublicationDef, RequiredPrivilege, Rights, RightsTarget, RoleId};

use crate::SqlError;
use crate::base::oids::new_oid;
use crate::ddl::access::role_access::{check_may_give_to, denied, role_named};
use crate::ddl::publications::dependents::change;
use crate::ddl::publications::members::{add_members, drop_members};
use crate::dml::response::Response;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) fn change_publication(
    cx: &mut StatementContext,
    statement: &PublicationStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let (tag, catalog, role) = (statement.tag(), transaction.catalog().clone(), cx.cell.identity()?.current);
    transaction.check_writable(tag)?;
    match statement {
        PublicationStatement::Create { name, all_tables, members, options } => {
            cx.require(RightsTarget::Database(catalog.database), Rights::CREATE, transaction)?;
            if (*all_tables || !members.schemas.is_empty()) && !catalog.access.is_superuser(role) {
                let kind = if *all_tables { "ALL TABLES" } else { "TABLES IN SCHEMA" };
                return Err(denied(format!("must be superuser to create FOR {kind} publication")));
            }
            let mut now = PublicationDef {
                database: catalog.database,
                oid: new_oid(),
                name: free_name(name, &catalog)?,
                owner: role,
                all_tables: *all_tables,
                actions: Actions::ALL,
                via_root: false,
                has_generated_columns: false,
                tables: vec![],
                schemas: vec![],
                comment: None,
            };
            set_options(cx, &mut now, options)?;
            add_members(cx, &mut now, members, transaction)?;
            transaction.change(tag, change(None, Some(now)))?;
        }
        PublicationStatement::Alter { name, action } => {
            let was = owned(name, role, &catalog)?;
            let now = altered(cx, &was, action, role, transaction)?;
            if now != *was {
                transaction.change(tag, change(Some(was), Some(now)))?;
            }
        }
        PublicationStatement::Comment { name, text } => {
            let was = owned(name, role, &catalog)?;
            let now = PublicationDef { comment: text.clone().filter(|text| !text.is_empty()), ..was.as_ref().clone() };
            transaction.change(tag, change(Some(was), Some(now)))?;
        }
        PublicationStatement::Drop { names, if_exists } => {
            for (at, name) in names.iter().enumerate() {
                match owned(name, role, &catalog) {
                    Err(error) if *if_exists && error.code == sqlstate::UNDEFINED_OBJECT => {
                        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.message));
                    }
                    _ if names[..at].contains(name) => {}
                    was => transaction.change(tag, change(Some(was?), None))?,
                }
            }
        }
    }
    Ok(Response::Complete(tag.into()))
}

/// Looks up a publication, which a role must own.
fn owned(name: &str, role: RoleId, catalog: &Catalog) -> Result<Arc<PublicationDef>, SqlError> {
    match catalog.publication_named(catalog.database, name) {
        None => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("publication \"{name}\" does not exist"))),
        Some(found) if catalog.access.has_rights_of(role, found.owner) => Ok(found.clone()),
        Some(_) => Err(denied(format!("must be owner of publication {name}"))),
    }
}

fn free_name(name: &str, catalog: &Catalog) -> Result<String, SqlError> {
    match catalog.publication_named(catalog.database, name) {
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("publication \"{name}\" already exists"))),
        None => Ok(name.to_string()),
    }
}

fn altered(
    cx: &StatementContext,
    was: &PublicationDef,
    action: &PublicationAction,
    role: RoleId,
    transaction: &mut Transaction,
) -> Result<PublicationDef, SqlError> {
    let catalog = transaction.catalog().clone();
    let mut now = was.clone();
    now.forget_dropped(&catalog);
    match action {
        PublicationAction::Add(members) | PublicationAction::Set(members) => {
            if !members.schemas.is_empty() && !catalog.access.is_superuser(role) {
                return Err(denied("must be superuser to add or set schemas"));
            }
            check_has_list(was, members)?;
            if matches!(action, PublicationAction::Set(_)) {
                now.tables.clear();
                now.schemas.clear();
            }
            add_members(cx, &mut now, members, transaction)?;
        }
        PublicationAction::Drop(members) => {
            check_has_list(was, members)?;
            drop_members(cx, &mut now, members, &catalog)?;
        }
        PublicationAction::Options(options) => {
            set_options(cx, &mut now, options)?;
            check_roots(&now, &catalog)?;
        }
        PublicationAction::RenameTo(name) => now.name = free_name(name, &catalog)?,
        PublicationAction::OwnerTo(owner) => {
            now.owner = role_named(cx, owner, &catalog)?;
            if now.owner != was.owner && !catalog.access.is_superuser(role) {
                check_may_give_to(&catalog.access, role, now.owner)?;
                check_may_own(&now, &catalog)?;
            }
        }
    }
    Ok(now)
}

/// Fails with 55000 for a publication of all tables, which lists no members.
fn check_has_list(publication: &PublicationDef, members: &Members) -> Result<(), SqlError> {
    if !publication.all_tables {
        return Ok(());
    }
    let what = if members.schemas.is_empty() { "Tables" } else { "Schemas" };
    let message = format!("publication \"{}\" is defined as FOR ALL TABLES", publication.name);
    Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail(format!("{what} cannot be added to or dropped from FOR ALL TABLES publications.")))
}

/// Fails with 42501 unless the owner of a publication could have created it.
fn check_may_own(publication: &PublicationDef, catalog: &Catalog) -> Result<(), SqlError> {
    let on = RightsTarget::Database(catalog.database);
    if !catalog.allows(&RequiredPrivilege { role: publication.owner, on, any_of: Rights::CREATE }) {
        return Err(denied(format!("permission denied for database {}", catalog.called(on).1)));
    }
    if (publication.all_tables || !publication.schemas.is_empty()) && !catalog.access.is_superuser(publication.owner) {
        let kind = if publication.all_tables { "ALL TABLES" } else { "TABLES IN SCHEMA" };
        return Err(denied(format!("permission denied to change owner of publication \"{}\"", publication.name))
            .with_hint(format!("The owner of a FOR {kind} publication must be a superuser.")));
    }
    Ok(())
}

/// Fails with 22023 if a partitioned table has a row filter or a column list, while its changes are sent as those of its partitions.
fn check_roots(publication: &PublicationDef, catalog: &Catalog) -> Result<(), SqlError> {
    const OPTION: &str = "\"publish_via_partition_root\"";
    for listed in publication.tables.iter().filter(|listed| !publication.via_root && (listed.filter.is_some() || listed.columns.is_some()))
    {
        let Some(table) = catalog.tables.get(&listed.table).filter(|table| table.is_partitioned()) else { continue };
        let what = if listed.filter.is_some() { "WHERE clause" } else { "column list" };
        let message = format!("cannot set parameter {OPTION} to false for publication \"{}\"", publication.name);
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message).with_detail(format!(
            "The publication contains a {what} for partitioned table \"{}\", which is not allowed when {OPTION} is false.",
            table.name
        )));
    }
    Ok(())
}

fn set_options(cx: &StatementContext, publication: &mut PublicationDef, options: &Options) -> Result<(), SqlError> {
    let version = cx.cell.settings().lock().postgres_version();
    for (at, (name, value)) in options.iter().enumerate() {
        if options[..at].iter().any(|(other, _)| other == name) {
            return Err(SqlError::syntax("conflicting or redundant options"));
        }
        match (name.as_str(), value.as_deref()) {
            ("publish", None) => return Err(SqlError::syntax("publish requires a parameter")),
            ("publish", Some(list)) => publication.actions = actions(list)?,
            ("publish_via_partition_root", value) => {
                let is_set = value.map_or(Some(true), parse_boolean);
                publication.via_root = is_set.ok_or_else(|| SqlError::syntax(format!("{name} requires a Boolean value")))?;
            }
            // A subscriber's first copy of a table leaves out generated columns if the publisher reports an earlier version.
            ("publish_generated_columns", value) if version == PostgresVersion::V18 => {
                let value = value.unwrap_or_default();
                publication.has_generated_columns = value.eq_ignore_ascii_case("stored");
                if !publication.has_generated_columns && !value.eq_ignore_ascii_case("none") {
                    return Err(SqlError::syntax(format!("invalid value for publication parameter \"{name}\": \"{value}\""))
                        .with_detail("Valid values are \"none\" and \"stored\"."));
                }
            }
            _ => return Err(SqlError::syntax(format!("unrecognized publication parameter: \"{name}\""))),
        }
    }
    Ok(())
}

/// Parses the value of the option `publish`.
fn actions(list: &str) -> Result<Actions, SqlError> {
    let mut actions = Actions::NONE;
    for word in list.split(',').map(str::trim).filter(|_| !list.trim().is_empty()) {
        let quoted = word.strip_prefix('"').and_then(|word| word.strip_suffix('"'));
        actions |= match quoted.map_or_else(|| word.to_lowercase(), String::from).as_str() {
            "insert" => Actions::INSERT,
            "update" => Actions::UPDATE,
            "delete" => Actions::DELETE,
            "truncate" => Actions::TRUNCATE,
            "" => return Err(SqlError::syntax("invalid list syntax in parameter \"publish\"")),
            other => return Err(SqlError::syntax(format!("unrecognized value for publication option \"publish\": \"{other}\""))),
        };
    }
    Ok(actions)
}
