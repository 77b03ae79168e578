//! Functions that answer from the session. Audit triggers and policies call them for each row.

use std::sync::atomic::Ordering;

use quire_binder::Result;
use quire_types::SqlType;
use quire_values::TimeContext;

use crate::base::row_value::RowValue;
use crate::program::expr::node::{Node, Traits};
use crate::transaction::scope::ScopeCell;
use crate::transaction::session_calls::{change_setting, setting, transaction_number};

pub(super) fn current_setting(name: Node, may_be_missing: bool) -> Node {
    Node::direct(vec![name], move |values, cell| {
        Ok(setting(cell, values[0].as_str(), may_be_missing)?.as_deref().map_or(RowValue::Null, RowValue::text))
    })
}

pub(super) fn set_config(arguments: Vec<Node>) -> Node {
    let node = Node::direct(arguments, |values, cell| {
        Ok(RowValue::text(&change_setting(cell, values[0].as_str(), values[1].as_str(), values[2].is_true())?))
    });
    Node { traits: node.traits | Traits::VARIES, ..node }
}

fn client_address(cell: &ScopeCell) -> Result<RowValue> {
    let Some(client) = cell.own_session().and_then(|session| session.client) else { return Ok(RowValue::Null) };
    RowValue::parse(&client.ip().to_canonical().to_string(), SqlType::Inet, &|| TimeContext::new("UTC", 0))
}

pub(super) fn without_arguments(name: &str) -> Option<Node> {
    let value: fn(&ScopeCell) -> Result<RowValue> = match name {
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
