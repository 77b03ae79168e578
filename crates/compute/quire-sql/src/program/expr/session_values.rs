//! The functions that read and change settings. Audit triggers and policies call them for each row.

use crate::base::row_value::RowValue;
use crate::program::expr::node::{Node, Traits};
use crate::transaction::session_calls::{change_setting, setting};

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
