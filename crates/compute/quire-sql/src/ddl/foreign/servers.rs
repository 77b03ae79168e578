//! CREATE SERVER and ALTER SERVER.

use quire_error::sqlstate;
use quire_lake::options;
use quire_syntax::statements::foreign::{CreateServer, ServerAction};
use quire_syntax::statements::generic_options::apply_changes;
use quire_types::{Catalog, CatalogChange, Rights, ServerChange, ServerDef, ServerId};

use crate::SqlError;
use crate::base::oids::new_oid;
use crate::names::servers;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(super) async fn create_server(cx: &mut StatementContext, create: &CreateServer, transaction: &mut Transaction) -> Result<(), SqlError> {
    if let Err(error) = check_name_free(&create.name, transaction.catalog()) {
        if !create.if_not_exists {
            return Err(error);
        }
        cx.notice("NOTICE", sqlstate::DUPLICATE_OBJECT, format!("{}, skipping", error.message));
        return Ok(());
    }
    options::check_wrapper(&create.wrapper)?;
    let location = options::parse_location(&apply_changes(vec![], &create.options)?)?;
    check_location(cx, &location, transaction).await?;
    let server = ServerDef {
        id: ServerId(new_oid()),
        database: transaction.catalog().database,
        name: create.name.clone(),
        location,
        server_type: create.server_type.clone(),
        version: create.version.clone(),
    };
    transaction.change("CREATE SERVER", CatalogChange::Server(ServerChange::Create(server)))
}

pub(super) async fn alter_server(
    cx: &mut StatementContext,
    name: &str,
    action: &ServerAction,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let before = servers::named(name, transaction.catalog())?.as_ref().clone();
    cx.require(before.rights_target(), Rights::OWNERSHIP, transaction)?;
    let mut after = before.clone();
    match action {
        ServerAction::RenameTo(name) => {
            check_name_free(name, transaction.catalog())?;
            after.name.clone_from(name);
        }
        ServerAction::Change { version, options: changes } => {
            after.version = version.clone().unwrap_or_else(|| before.version.clone());
            after.location = options::parse_location(&apply_changes(options::of_server(&before), changes)?)?;
        }
    }
    if after.location != before.location {
        check_location(cx, &after.location, transaction).await?;
    }
    if after == before {
        return Ok(());
    }
    transaction.change("ALTER SERVER", CatalogChange::Server(ServerChange::Replace { before, after }))
}

/// Whether new definitions are compared with the lake. A dump turns that off, so that it restores where the files cannot be reached.
pub(super) fn asks_lake(cx: &StatementContext) -> Result<bool, SqlError> {
    Ok(cx.settings.lock().get("check_function_bodies")? == "on")
}

fn check_name_free(name: &str, catalog: &Catalog) -> Result<(), SqlError> {
    match catalog.server_named(name) {
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("server \"{name}\" already exists"))),
        None => Ok(()),
    }
}

/// Checks that the current role may give a server a location, and that the location exists.
async fn check_location(cx: &StatementContext, location: &str, transaction: &Transaction) -> Result<(), SqlError> {
    let role = cx.cell.identity()?.current;
    let is_still_superuser = cx.cell.newest_catalog().is_none_or(|newest| newest.access.is_superuser(role));
    if !transaction.catalog().access.is_superuser(role) || !is_still_superuser {
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for foreign-data wrapper lake")
            .with_hint("Must be superuser to create a server or to change its location."));
    }
    if asks_lake(cx)? {
        options::check_location(location, &Box::pin(cx.engine.lake.locations()).await?)?;
    }
    Ok(())
}
