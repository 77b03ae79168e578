//! Conversions of table history events and Iceberg publications.

use quire_types as t;

use super::{Malformed, Result};
use crate::v1 as p;

impl From<t::Event> for p::Event {
    fn from(event: t::Event) -> Self {
        let t::Event { lsn, at, table, kind, inserted, deleted, dropped } = event;
        let dropped = dropped.map(|t::NameAndOwner { database, schema, name, owner }| p::event::Dropped {
            database: database.0,
            schema,
            name,
            owner: owner.0,
        });
        p::Event { lsn: lsn.0, at_us: at.0, table: table.0, kind: kind as u32, inserted, deleted, dropped }
    }
}

impl TryFrom<p::Event> for t::Event {
    type Error = Malformed;

    fn try_from(event: p::Event) -> Result<Self> {
        let p::Event { lsn, at_us, table, kind, inserted, deleted, dropped } = event;
        let (kind, _) = *t::EventKind::ALL.get(kind as usize).ok_or(Malformed("event.kind"))?;
        let dropped = dropped.map(|p::event::Dropped { database, schema, name, owner }| t::NameAndOwner {
            database: t::DatabaseId(database),
            schema,
            name,
            owner: t::RoleId(owner),
        });
        Ok(t::Event { lsn: t::Lsn(lsn), at: t::LogTime(at_us), table: t::TableId(table), kind, inserted, deleted, dropped })
    }
}

impl From<t::Publication> for p::Publication {
    fn from(publication: t::Publication) -> Self {
        let t::Publication { table, location, metadata, lsn, at, is_late, copied_bytes, omissions } = publication;
        p::Publication { table: table.0, location, metadata, lsn: lsn.0, at_us: at.0, is_late, copied_bytes, omissions }
    }
}

impl From<p::Publication> for t::Publication {
    fn from(publication: p::Publication) -> Self {
        let p::Publication { table, location, metadata, lsn, at_us, is_late, copied_bytes, omissions } = publication;
        t::Publication {
            table: t::TableId(table),
            location,
            metadata,
            lsn: t::Lsn(lsn),
            at: t::LogTime(at_us),
            is_late,
            copied_bytes,
            omissions,
        }
    }
}
