//! The SQL functions for settings and the transaction id, shared by plans and row programs.

use quire_error::sqlstate;

use crate::SqlError;
use crate::transaction::access::restricted_settings::needs_superuser;
use crate::transaction::scope::ScopeCell;

/// Implements `txid_current()`. Below feature level 11 the log has no ids, and the result is a number from the clock that is constant within
/// a transaction, higher in a later one, and differs between sessions.
pub(crate) fn transaction_number(cell: &ScopeCell) -> Result<i64, SqlError> {
    const SESSIONS: i64 = 1 << 10;
    let locks = cell.with(|scope| scope.locks.clone());
    let xid = match locks.own_xid().and_then(|own| own.get()) {
        None => quire_kit::task::wait(Box::pin(locks.take_xid()))?,
        known => known,
    };
    let by_clock = || cell.with(|scope| scope.began) * SESSIONS + i64::from(cell.backend_pid()).rem_euclid(SESSIONS);
    Ok(xid.map_or_else(by_clock, |xid| xid.0.cast_signed()))
}

/// Implements `current_setting(name, may_be_missing)`.
pub(crate) fn setting(cell: &ScopeCell, name: Option<&str>, may_be_missing: bool) -> Result<Option<String>, SqlError> {
    match name.map(|name| cell.settings().lock().shown(name)) {
        Some(Err(_)) if may_be_missing => Ok(None),
        shown => shown.transpose(),
    }
}

/// Implements `set_config(name, value, is_local)`.
pub(crate) fn change_setting(cell: &ScopeCell, name: Option<&str>, value: Option<&str>, is_local: bool) -> Result<String, SqlError> {
    let Some(name) = name else { return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name")) };
    let catalog = cell.catalog();
    if !needs_superuser(name).map_or(Ok(true), |parameter| cell.may_set(parameter, &catalog.access))? {
        return cell.settings().lock().shown(name);
    }
    if let Some(value) = value {
        cell.check_setting(name, value, &catalog.access)?;
    }
    let mut settings = cell.settings().lock();
    match value {
        Some(value) if is_local => settings.set_local(name, value)?,
        Some(value) => settings.set(name, value)?,
        None => settings.reset(Some(name))?,
    }
    settings.bind_roles(&catalog.access);
    settings.shown(name)
}
