//! The limits and the expiry of a database: who may set them, and which limits a copy gets.

use quire_client::{ClientError, PastPoint};
use quire_error::sqlstate;
use quire_settings::limits;
use quire_types::{Access, DatabaseDef, DatabaseLimits, EXPIRY_SETTING, Event, EventKind, Lsn, TEMPLATE_DATABASE};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::planner::statement_context::StatementContext;

/// The first feature level of the log at which storage enforces limits.
const LIMITS_LEVEL: u32 = 11;

/// Fails with 55000 if a database has a limit or an expiry too early. A leader of an older version would store it as any other setting.
pub(super) async fn check_limits_level(cx: &StatementContext, database: &DatabaseDef) -> Result<(), SqlError> {
    let is_limited = database.limits() != DatabaseLimits::default() || database.expires_at().is_some();
    if is_limited && cx.engine.client.level().await.map_err(client_error)? < LIMITS_LEVEL {
        let reason = format!("limits and expiry of databases need level {LIMITS_LEVEL} of the log");
        return Err(client_error(ClientError::NotYet { reason }));
    }
    Ok(())
}

/// Sets a database's limit or expiry, or resets it for `None`. Fails with 42501 for a limit, unless the current role is a superuser.
pub(super) fn change_limit(
    cx: &StatementContext,
    database: &mut DatabaseDef,
    name: &str,
    value: Option<&str>,
    access: &Access,
) -> Result<(), SqlError> {
    let Some(limit) = limits::limit_named(name) else {
        let at = value.map(|value| limits::parse_expiry(value, &cx.statement_time_context(), cx.cell.moments.statement())).transpose()?;
        database.set_number(EXPIRY_SETTING, at);
        return Ok(());
    };
    if !access.is_superuser(cx.cell.identity()?.current) {
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied to set parameter \"{limit}\"")));
    }
    database.set_number(limit, value.map(|value| limits::parse_limit(limit, value)).transpose()?.flatten());
    Ok(())
}

/// Fails with 22023 if a template would expire, or if `template1` would have a limit. A superuser can always connect there to lift one.
pub(super) fn check_template(database: &DatabaseDef) -> Result<(), SqlError> {
    let is_template1 = database.id == TEMPLATE_DATABASE.0;
    if (database.is_template || is_template1) && database.expires_at().is_some() {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "a template database cannot expire"));
    }
    if is_template1 && database.limits() != DatabaseLimits::default() {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("database \"{}\" cannot have limits", database.name)));
    }
    Ok(())
}

/// Returns the last limits of a database, also of a dropped one. The definition `earlier` may be from before they were set.
pub(super) async fn limits_of(cx: &StatementContext, earlier: &DatabaseDef) -> Result<DatabaseLimits, SqlError> {
    let client = &cx.engine.client;
    let now = client.snapshot().await.map_err(client_error)?;
    if let Some(database) = now.catalog.databases.get(&earlier.id) {
        return Ok(database.limits());
    }
    let events = client.history(earlier.id, now.lsn, None).await.map_err(client_error)?.events;
    let is_drop =
        |event: &&Event| event.kind == EventKind::DropDatabase && event.dropped.as_ref().is_some_and(|of| of.database == earlier.id);
    let Some(lsn) = events.iter().rfind(is_drop).map(|event| event.lsn) else { return Ok(earlier.limits()) };
    let before = client.past(PastPoint::Lsn(Lsn(lsn.0 - 1))).await.map_err(client_error)?;
    Ok(before.catalog.databases.get(&earlier.id).map_or_else(|| earlier.limits(), |last| last.limits()))
}
