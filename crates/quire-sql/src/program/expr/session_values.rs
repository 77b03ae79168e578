//! Functions that answer from the session. Audit triggers and policies call them for each row.

use std::sync::atomic::Ordering;

use quire_binder::Result;
use quire_types::SqlType;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::program::expr::node::{Fallible, Node, Traits};
use crate::transaction::scope::ScopeCell;
use crate::values::TimeContext;

/// `txid_current()`: the same within a transaction, higher in one that began later, and another one in each session.
pub(crate) fn transaction_number(cell: &ScopeCell) -> i64 {
    const SESSIONS: i64 = 1 << 10;
    cell.with(|scope| scope.began) * SESSIONS + i64::from(cell.backend_pid()).rem_euclid(SESSIONS)
}

/// `current_setting(name, may_be_missing)`.
pub(crate) fn setting(cell: &ScopeCell, name: Option<&str>, may_be_missing: bool) -> Result<Option<String>> {
    match name.map(|name| cell.settings().lock().shown(name)) {
        Some(Err(_)) if may_be_missing => Ok(None),
        shown => shown.transpose(),
    }
}

pub(super) fn current_setting(name: Node, may_be_missing: bool) -> Node {
    Node::direct(vec![name], move |values, cell| {
        Ok(setting(cell, values[0].as_str(), may_be_missing)?.as_deref().map_or(RowValue::Null, RowValue::text))
    })
}

/// `set_config(name, value, is_local)`.
pub(crate) fn change_setting(cell: &ScopeCell, name: Option<&str>, value: Option<&str>, is_local: bool) -> Result<String> {
    let Some(name) = name else { return Err(SqlError::new("22004", "SET requires parameter name")) };
    if let Some(value) = value {
        cell.check_setting(name, value, &cell.catalog().access)?;
    }
    let mut settings = cell.settings().lock();
    match value {
        Some(value) if is_local => settings.set_local(name, value)?,
        Some(value) => settings.set(name, value)?,
        None => settings.reset(Some(name))?,
    }
    settings.shown(name)
}

pub(super) fn set_config(arguments: Vec<Node>) -> Node {
    let node = Node::direct(arguments, |values, cell| {
        Ok(RowValue::text(&change_setting(cell, values[0].as_str(), values[1].as_str(), values[2].is_true())?))
    });
    Node { traits: node.traits | Traits::VARIES, ..node }
}

fn client_address(cell: &ScopeCell) -> Fallible<RowValue> {
    let Some(client) = cell.own_session().and_then(|session| session.client) else { return Ok(RowValue::Null) };
    Ok(RowValue::parse(&client.ip().to_canonical().to_string(), SqlType::Inet, &|| TimeContext::new("UTC", 0))?)
}

pub(super) fn without_arguments(name: &str) -> Option<Node> {
    let value: fn(&ScopeCell) -> Fallible<RowValue> = match name {
        "current_user" => |cell| Ok(RowValue::text(&cell.catalog().access.name_of(cell.identity()?.current))),
        "session_user" => |cell| Ok(RowValue::text(&cell.catalog().access.name_of(cell.identity()?.session))),
        "current_database" => |cell| Ok(RowValue::text(&cell.catalog().database_name(cell.database()))),
        "inet_client_addr" => client_address,
        "pg_backend_pid" => |cell| Ok(RowValue::Int(cell.backend_pid().into())),
        "pg_trigger_depth" => |cell| Ok(RowValue::Int(cell.trigger_depth.load(Ordering::Relaxed).into())),
        "txid_current" => |cell| Ok(RowValue::Int(transaction_number(cell))),
        _ => return None,
    };
    Some(Node::direct(vec![], move |_, cell| value(cell)))
}
