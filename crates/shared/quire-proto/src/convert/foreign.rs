//! Conversions of foreign servers and foreign tables.

use std::collections::BTreeMap;

use quire_types as t;

use super::{Malformed, Result, required};
use crate::v1 as p;
use crate::v1::foreign_table::{Column, InCatalog, Source};
use crate::v1::server_change::{Change, Replace};

impl From<&t::ServerDef> for p::ServerDef {
    fn from(server: &t::ServerDef) -> Self {
        p::ServerDef {
            id: server.id.0,
            database: server.database.0,
            name: server.name.clone(),
            location: server.location.clone(),
            server_type: server.server_type.clone(),
            version: server.version.clone(),
        }
    }
}

impl From<p::ServerDef> for t::ServerDef {
    fn from(server: p::ServerDef) -> Self {
        t::ServerDef {
            id: t::ServerId(server.id),
            database: t::DatabaseId(server.database),
            name: server.name,
            location: server.location,
            server_type: server.server_type,
            version: server.version,
        }
    }
}

impl From<&t::ServerChange> for p::ServerChange {
    fn from(change: &t::ServerChange) -> Self {
        let change = match change {
            t::ServerChange::Create(server) => Change::Create(server.into()),
            t::ServerChange::Replace { before, after } => {
                Change::Replace(Replace { before: Some(before.into()), after: Some(after.into()) })
            }
            t::ServerChange::Drop { database, id } => Change::Drop(p::ServerKey { database: database.0, id: id.0 }),
        };
        p::ServerChange { change: Some(change) }
    }
}

impl TryFrom<p::ServerChange> for t::ServerChange {
    type Error = Malformed;

    fn try_from(change: p::ServerChange) -> Result<Self> {
        Ok(match required(change.change, "server_change.change")? {
            Change::Create(server) => t::ServerChange::Create(server.into()),
            Change::Replace(replace) => t::ServerChange::Replace {
                before: required(replace.before, "server_change.replace.before")?.into(),
                after: required(replace.after, "server_change.replace.after")?.into(),
            },
            Change::Drop(key) => t::ServerChange::Drop { database: t::DatabaseId(key.database), id: t::ServerId(key.id) },
        })
    }
}

impl From<&t::ForeignTable> for p::ForeignTable {
    fn from(table: &t::ForeignTable) -> Self {
        let source = match table.source.clone() {
            t::ForeignSource::Parquet { path } => Source::Parquet(path),
            t::ForeignSource::Iceberg { path } => Source::Iceberg(path),
            t::ForeignSource::IcebergCatalog { namespace, table } => Source::IcebergCatalog(InCatalog { namespace, table }),
        };
        let columns = table.columns.iter().map(|(id, column)| Column { id: id.0, name: column.name.clone(), field_id: column.field_id });
        p::ForeignTable { server: table.server.0, columns: columns.collect(), source: Some(source) }
    }
}

impl TryFrom<p::ForeignTable> for t::ForeignTable {
    type Error = Malformed;

    fn try_from(table: p::ForeignTable) -> Result<Self> {
        let source = match required(table.source, "foreign_table.source")? {
            Source::Parquet(path) => t::ForeignSource::Parquet { path },
            Source::Iceberg(path) => t::ForeignSource::Iceberg { path },
            Source::IcebergCatalog(InCatalog { namespace, table }) => t::ForeignSource::IcebergCatalog { namespace, table },
        };
        let mut columns = BTreeMap::new();
        for Column { id, name, field_id } in table.columns {
            if columns.insert(t::ColumnId(id), t::ForeignColumn { name, field_id }).is_some() {
                return Err(Malformed("foreign_table.columns"));
            }
        }
        Ok(t::ForeignTable { server: t::ServerId(table.server), source, columns })
    }
}
