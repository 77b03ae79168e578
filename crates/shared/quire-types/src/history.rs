//! What commits did to tables, as `quire_history` shows it.

use std::collections::BTreeMap;

use crate::{Catalog, CatalogChange, Change, DatabaseId, LogTime, Lsn, RightsTarget, RoleId, TableId};

/// A history event: the effect of one commit on one table, or the drop of a database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// The LSN of the commit.
    pub lsn: Lsn,
    /// The time of the commit.
    pub at: LogTime,
    /// The affected table; 0 if the event concerns a database.
    pub table: TableId,
    /// The most significant kind of change in the commit.
    pub kind: EventKind,
    /// The number of inserted rows, including new versions of updated rows.
    pub inserted: u64,
    /// The number of deleted rows, including old versions of updated rows.
    pub deleted: u64,
    /// The name and owner of the dropped object, which no later catalog has.
    pub dropped: Option<NameAndOwner>,
}

/// The kind of a history event. If a commit does several things, the highest kind is recorded. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// The commit changed rows.
    #[default]
    Write = 0,
    /// The commit changed the table's definition.
    Alter = 1,
    /// The commit removed or rewrote all rows of the table.
    Truncate = 2,
    /// The commit created the table.
    Create = 3,
    /// The commit dropped the table.
    Drop = 4,
    /// The commit dropped a database.
    DropDatabase = 5,
}

/// The qualified name and owner of a table or database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameAndOwner {
    pub database: DatabaseId,
    /// The name of the table's schema; empty for a database.
    pub schema: String,
    /// The unqualified name of the table or database.
    pub name: String,
    pub owner: RoleId,
}

impl EventKind {
    /// All history event kinds with their names, indexed by stored number.
    pub const ALL: [(EventKind, &str); 6] = [
        (EventKind::Write, "write"),
        (EventKind::Alter, "alter"),
        (EventKind::Truncate, "truncate"),
        (EventKind::Create, "create"),
        (EventKind::Drop, "drop"),
        (EventKind::DropDatabase, "drop database"),
    ];
}

impl NameAndOwner {
    /// Looks up a table's qualified name and owner in a catalog.
    pub fn table(catalog: &Catalog, id: TableId) -> Option<NameAndOwner> {
        let table = catalog.tables.get(&id)?;
        let (schema, owner) = (catalog.schemas.get(&table.schema)?, catalog.owner_of(RightsTarget::Relation(id)));
        Some(NameAndOwner { database: schema.database, schema: schema.name.clone(), name: table.name.clone(), owner })
    }
}

impl Event {
    /// Derives the per-table history events from the changes of one log entry. A compaction or a move of delta rows into segments has no
    /// events.
    pub fn all(lsn: Lsn, at: LogTime, changes: &[Change]) -> Vec<Event> {
        let mut events: BTreeMap<TableId, Event> = BTreeMap::new();
        for change in changes {
            let (table, kind, inserted, deleted) = match change {
                Change::DeltaSealed { .. } | Change::SegmentRemoved { .. } | Change::RowsPurged { .. } => return vec![],
                Change::DeltaAdded { table, delta } => (*table, EventKind::Write, delta.rows, 0),
                Change::SegmentAdded(segment) => (segment.table, EventKind::Write, segment.rows, 0),
                Change::RowsDeleted { table, rows } => (*table, EventKind::Write, 0, rows.len()),
                Change::Truncated(table) => (*table, EventKind::Truncate, 0, 0),
                Change::Catalog(change) => match change.as_ref() {
                    CatalogChange::CreateTable(table) => (table.id, EventKind::Create, 0, 0),
                    CatalogChange::ReplaceTable(table) => (table.id, EventKind::Alter, 0, 0),
                    CatalogChange::DropTable { id, .. } => (*id, EventKind::Drop, 0, 0),
                    _ => continue,
                },
                Change::RowLimit { .. } | Change::SegmentShared { .. } | Change::SegmentAdopted { .. } => continue,
                Change::Streamed(_) | Change::SlotSet(_) | Change::SlotDropped(_) | Change::Xid(_) => continue,
            };
            let event = events.entry(table).or_insert(Event { lsn, at, table, ..Event::default() });
            event.kind = event.kind.max(kind);
            event.inserted += inserted;
            // The deleted rows that a clone inherits from its source do not count.
            event.deleted += if event.kind == EventKind::Create { 0 } else { deleted };
        }
        events.into_values().collect()
    }
}
