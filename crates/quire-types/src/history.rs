//! What commits did to tables, as `quire_history` shows it.

use std::collections::BTreeMap;

use crate::{Catalog, CatalogChange, Change, DatabaseId, LogTime, Lsn, RightsTarget, RoleId, TableId};

/// What one commit did to one table, or that it dropped a database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// The commit.
    pub lsn: Lsn,
    /// Its time.
    pub at: LogTime,
    /// The table; 0 for a database.
    pub table: TableId,
    /// The most that happened.
    pub kind: EventKind,
    /// New rows, with new versions of updated ones.
    pub inserted: u64,
    /// Deleted rows, with old versions of updated ones.
    pub deleted: u64,
    /// What was dropped, since no later catalog has it.
    pub dropped: Option<Named>,
}

/// What a commit did. A later kind hides an earlier one. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// It changed rows.
    #[default]
    Write = 0,
    /// It changed the definition.
    Alter = 1,
    /// It removed or rewrote all rows.
    Truncate = 2,
    /// It created the table.
    Create = 3,
    /// It dropped the table.
    Drop = 4,
    /// It dropped a database.
    DropDatabase = 5,
}

/// Where a table or database is, and whose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    /// The database.
    pub database: DatabaseId,
    /// The name of the table's schema; empty for a database.
    pub schema: String,
    /// Its own name.
    pub name: String,
    /// Its owner.
    pub owner: RoleId,
}

impl EventKind {
    /// All kinds by their numbers, with their names.
    pub const ALL: [(EventKind, &str); 6] = [
        (EventKind::Write, "write"),
        (EventKind::Alter, "alter"),
        (EventKind::Truncate, "truncate"),
        (EventKind::Create, "create"),
        (EventKind::Drop, "drop"),
        (EventKind::DropDatabase, "drop database"),
    ];
}

impl Named {
    /// A table as a catalog has it.
    pub fn table(catalog: &Catalog, id: TableId) -> Option<Named> {
        let table = catalog.tables.get(&id)?;
        let (schema, owner) = (catalog.schemas.get(&table.schema)?, catalog.owner_of(RightsTarget::Relation(id)));
        Some(Named { database: schema.database, schema: schema.name.clone(), name: table.name.clone(), owner })
    }
}

impl Event {
    /// The events of tables among the changes of one entry. A seal or a compaction has none.
    pub fn all(lsn: Lsn, at: LogTime, changes: &[Change]) -> Vec<Event> {
        let mut events: BTreeMap<TableId, Event> = BTreeMap::new();
        for change in changes {
            let (table, kind, inserted, deleted) = match change {
                Change::DeltaSealed { .. } | Change::SegmentRemoved { .. } | Change::RowsPurged { .. } => return vec![],
                Change::DeltaAdded { table, delta } => (*table, EventKind::Write, delta.rows, 0),
                Change::SegmentAdded(segment) => (segment.table, EventKind::Write, segment.rows, 0),
                Change::RowsDeleted { table, rows } => (*table, EventKind::Write, 0, rows.len()),
                Change::Truncated(table) => (*table, EventKind::Truncate, 0, 0),
                Change::Catalog(CatalogChange::CreateTable(table)) => (table.id, EventKind::Create, 0, 0),
                Change::Catalog(CatalogChange::ReplaceTable(table)) => (table.id, EventKind::Alter, 0, 0),
                Change::Catalog(CatalogChange::DropTable { id, .. }) => (*id, EventKind::Drop, 0, 0),
                Change::Catalog(_) | Change::RowLimit { .. } | Change::SegmentShared { .. } | Change::SegmentAdopted { .. } => continue,
            };
            let event = events.entry(table).or_insert(Event { lsn, at, table, ..Event::default() });
            event.kind = event.kind.max(kind);
            event.inserted += inserted;
            // The deleted rows with which a clone begins were never its own.
            event.deleted += if event.kind == EventKind::Create { 0 } else { deleted };
        }
        events.into_values().collect()
    }
}
