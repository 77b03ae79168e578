//! Conversions of publications, replication slots and what a commit tells them.

use std::sync::Arc;

use quire_types as t;

use super::{Malformed, Result, column_ids, ids, required};
use crate::v1 as p;
use crate::v1::publication_def::{FilterColumn, Schema, Table};
use crate::v1::slot_change::{Change, Confirm, Create, Lose};

const REWRITE_BIT: u32 = 16;
const UNFIT_BIT: u32 = 32;

pub(super) fn identity_to_wire(identity: t::ReplicaIdentity) -> i32 {
    i32::from(match identity {
        t::ReplicaIdentity::Default => p::ReplicaIdentity::Default,
        t::ReplicaIdentity::Nothing => p::ReplicaIdentity::Nothing,
        t::ReplicaIdentity::Full => p::ReplicaIdentity::Full,
        t::ReplicaIdentity::Index => p::ReplicaIdentity::Index,
    })
}

pub(super) fn identity_from_wire(identity: i32) -> Result<t::ReplicaIdentity> {
    Ok(match p::ReplicaIdentity::try_from(identity).map_err(|_| Malformed("table.replica_identity"))? {
        p::ReplicaIdentity::Default => t::ReplicaIdentity::Default,
        p::ReplicaIdentity::Nothing => t::ReplicaIdentity::Nothing,
        p::ReplicaIdentity::Full => t::ReplicaIdentity::Full,
        p::ReplicaIdentity::Index => t::ReplicaIdentity::Index,
    })
}

pub(super) fn hints_to_wire(hints: t::WriteHints) -> u32 {
    hints.actions.bits() | (u32::from(hints.is_rewrite) * REWRITE_BIT) | (u32::from(hints.is_unfit) * UNFIT_BIT)
}

pub(super) fn hints_from_wire(bits: u32) -> Result<t::WriteHints> {
    let actions = required(t::Actions::from_bits(bits & !(REWRITE_BIT | UNFIT_BIT)), "write.hints")?;
    Ok(t::WriteHints { actions, is_rewrite: bits & REWRITE_BIT != 0, is_unfit: bits & UNFIT_BIT != 0 })
}

impl From<&t::PublicationDef> for p::PublicationDef {
    fn from(publication: &t::PublicationDef) -> Self {
        let table = |listed: &t::PublishedTable| Table {
            oid: listed.oid,
            table: listed.table.0,
            columns: ids(listed.columns.as_deref().unwrap_or_default()),
            filter: listed.filter.as_ref().map(|filter| filter.sql.clone()).unwrap_or_default(),
            filter_columns: (listed.filter.iter().flat_map(|filter| &filter.columns))
                .map(|(id, name)| FilterColumn { id: id.0, name: name.clone() })
                .collect(),
        };
        p::PublicationDef {
            database: publication.database.0,
            oid: publication.oid,
            name: publication.name.clone(),
            owner: publication.owner.0,
            all_tables: publication.all_tables,
            actions: publication.actions.bits(),
            via_root: publication.via_root,
            has_generated_columns: publication.has_generated_columns,
            tables: publication.tables.iter().map(table).collect(),
            schemas: publication.schemas.iter().map(|listed| Schema { oid: listed.oid, schema: listed.schema.0 }).collect(),
            comment: publication.comment.clone(),
        }
    }
}

impl TryFrom<p::PublicationDef> for t::PublicationDef {
    type Error = Malformed;

    fn try_from(publication: p::PublicationDef) -> Result<Self> {
        let table = |listed: Table| t::PublishedTable {
            oid: listed.oid,
            table: t::TableId(listed.table),
            columns: (!listed.columns.is_empty()).then(|| column_ids(listed.columns)),
            filter: (!listed.filter.is_empty()).then(|| t::RowCondition {
                sql: listed.filter,
                columns: listed.filter_columns.into_iter().map(|column| (t::ColumnId(column.id), column.name)).collect(),
            }),
        };
        let schema = |listed: Schema| t::PublishedSchema { oid: listed.oid, schema: t::SchemaId(listed.schema) };
        Ok(t::PublicationDef {
            database: t::DatabaseId(publication.database),
            oid: publication.oid,
            name: publication.name,
            owner: t::RoleId(publication.owner),
            all_tables: publication.all_tables,
            actions: required(t::Actions::from_bits(publication.actions), "publication.actions")?,
            via_root: publication.via_root,
            has_generated_columns: publication.has_generated_columns,
            tables: publication.tables.into_iter().map(table).collect(),
            schemas: publication.schemas.into_iter().map(schema).collect(),
            comment: publication.comment,
        })
    }
}

impl From<&t::PublicationChange> for p::PublicationChange {
    fn from(change: &t::PublicationChange) -> Self {
        p::PublicationChange { was: change.was.as_deref().map(Into::into), now: change.now.as_deref().map(Into::into) }
    }
}

impl TryFrom<p::PublicationChange> for t::PublicationChange {
    type Error = Malformed;

    fn try_from(change: p::PublicationChange) -> Result<Self> {
        let one = |publication: Option<p::PublicationDef>| publication.map(|one| one.try_into().map(Arc::new)).transpose();
        let change = t::PublicationChange { was: one(change.was)?, now: one(change.now)? };
        required(change.key(), "publication").map(|_| change)
    }
}

impl From<&t::SlotLoss> for p::SlotLoss {
    fn from(loss: &t::SlotLoss) -> Self {
        p::SlotLoss { is_removed: loss.is_removed, detail: loss.detail.clone() }
    }
}

impl From<p::SlotLoss> for t::SlotLoss {
    fn from(loss: p::SlotLoss) -> Self {
        t::SlotLoss { is_removed: loss.is_removed, detail: loss.detail }
    }
}

impl From<&t::Slot> for p::Slot {
    fn from(slot: &t::Slot) -> Self {
        p::Slot {
            name: slot.name.clone(),
            id: slot.id,
            database: slot.database.0,
            plugin: slot.plugin as u32,
            is_temporary: slot.is_temporary,
            has_failover: slot.has_failover,
            confirmed: slot.confirmed.0,
            restart: slot.restart.0,
            restart_at_us: slot.restart_at.0,
            loss: slot.loss.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<p::Slot> for t::Slot {
    type Error = Malformed;

    fn try_from(slot: p::Slot) -> Result<Self> {
        Ok(t::Slot {
            name: slot.name,
            id: slot.id,
            database: t::DatabaseId(slot.database),
            plugin: plugin_of(slot.plugin)?,
            is_temporary: slot.is_temporary,
            has_failover: slot.has_failover,
            confirmed: t::StreamPosition(slot.confirmed),
            restart: t::Lsn(slot.restart),
            restart_at: t::LogTime(slot.restart_at_us),
            loss: slot.loss.map(Into::into),
        })
    }
}

fn plugin_of(number: u32) -> Result<t::Plugin> {
    required(t::Plugin::ALL.into_iter().find(|plugin| *plugin as u32 == number), "slot.plugin")
}

impl From<&t::SlotChange> for p::SlotChange {
    fn from(change: &t::SlotChange) -> Self {
        let (name, id, change) = match change.clone() {
            t::SlotChange::Create { name, id, database, plugin, is_temporary, has_failover, copy_of } => {
                (name, id, Change::Create(Create { database: database.0, plugin: plugin as u32, is_temporary, has_failover, copy_of }))
            }
            t::SlotChange::Confirm { name, id, confirmed, restart, restart_at } => {
                (name, id, Change::Confirm(Confirm { confirmed: confirmed.0, restart: restart.0, restart_at_us: restart_at.0 }))
            }
            t::SlotChange::Lose { name, id, if_needs, loss } => {
                (name, id, Change::Lose(Lose { if_needs: if_needs.map(|lsn| lsn.0), loss: Some((&loss).into()) }))
            }
            t::SlotChange::Drop { name, id } => (name, id, Change::Drop(true)),
        };
        p::SlotChange { name, id, change: Some(change) }
    }
}

impl TryFrom<p::SlotChange> for t::SlotChange {
    type Error = Malformed;

    fn try_from(p::SlotChange { name, id, change }: p::SlotChange) -> Result<Self> {
        Ok(match required(change, "slot.change")? {
            Change::Create(Create { database, plugin, is_temporary, has_failover, copy_of }) => t::SlotChange::Create {
                name,
                id,
                database: t::DatabaseId(database),
                plugin: plugin_of(plugin)?,
                is_temporary,
                has_failover,
                copy_of,
            },
            Change::Confirm(Confirm { confirmed, restart, restart_at_us }) => {
                let (confirmed, restart, restart_at) = (t::StreamPosition(confirmed), t::Lsn(restart), t::LogTime(restart_at_us));
                t::SlotChange::Confirm { name, id, confirmed, restart, restart_at }
            }
            Change::Lose(Lose { if_needs, loss }) => {
                t::SlotChange::Lose { name, id, if_needs: if_needs.map(t::Lsn), loss: required(loss, "slot.loss")?.into() }
            }
            Change::Drop(_) => t::SlotChange::Drop { name, id },
        })
    }
}

impl From<&t::LogicalMessage> for p::LogicalMessage {
    fn from(message: &t::LogicalMessage) -> Self {
        let t::LogicalMessage { database, is_transactional, prefix, content } = message.clone();
        p::LogicalMessage { database: database.0, is_transactional, prefix, content }
    }
}

impl From<p::LogicalMessage> for t::LogicalMessage {
    fn from(p::LogicalMessage { database, is_transactional, prefix, content }: p::LogicalMessage) -> Self {
        t::LogicalMessage { database: t::DatabaseId(database), is_transactional, prefix, content }
    }
}

impl From<&t::StreamedCommit> for p::StreamedCommit {
    fn from(commit: &t::StreamedCommit) -> Self {
        let (tables, hints) = commit.hints.iter().map(|(table, hints)| (table.0, hints_to_wire(*hints))).unzip();
        let messages = commit.messages.iter().map(Into::into).collect();
        p::StreamedCommit { position: commit.position.0, tables, hints, messages, has_room: commit.has_room }
    }
}

impl TryFrom<p::StreamedCommit> for t::StreamedCommit {
    type Error = Malformed;

    fn try_from(commit: p::StreamedCommit) -> Result<Self> {
        if commit.tables.len() != commit.hints.len() {
            return Err(Malformed("streamed.hints"));
        }
        let hints = commit.tables.into_iter().zip(commit.hints).map(|(table, bits)| Ok((t::TableId(table), hints_from_wire(bits)?)));
        Ok(t::StreamedCommit {
            position: t::StreamPosition(commit.position),
            hints: hints.collect::<Result<_>>()?,
            messages: commit.messages.into_iter().map(Into::into).collect(),
            has_room: commit.has_room,
        })
    }
}
