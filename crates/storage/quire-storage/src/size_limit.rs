//! The size limits of databases: the leader refuses a commit that would make a database larger than its `quire.size_limit`.
//!
//! The size is that of `pg_database_size`. A commit that does not make its database grow always passes. Commits that are in flight together
//! may exceed the limit together.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::Instant;
use quire_types::{
    CatalogChange, Commit, ConstraintKind, DatabaseChange, DatabaseId, SchemaId, SegmentId, Share, SharedSegment, TableDef, TableId,
    TableWrite, View,
};

/// About the least that an index takes for a row: its position and a short key.
const INDEX_ENTRY_BYTES: u64 = 4;
/// How long commits pass by an estimate of their database's size, which misses what seals and indexes add. A measurement visits each table.
const ESTIMATE_AGE_MAX: Duration = Duration::from_secs(1);

/// Checks commits against the size limits of their databases.
#[derive(Default)]
pub(crate) struct SizeLimits {
    estimates: Mutex<HashMap<DatabaseId, Estimate>>,
}

/// A database's last measured size, with the growth that has been admitted since.
#[derive(Clone, Copy)]
struct Estimate {
    bytes: u64,
    measured: Instant,
}

impl SizeLimits {
    /// Empties and marks a commit that would exceed a limit. It still goes into the log: an earlier attempt with its id may have committed,
    /// and only the log knows.
    pub(crate) fn check(&self, view: &View, commit: &mut Commit, now: Instant) {
        for (database, growth) in growth_of_limited(view, commit) {
            let Some(bytes_max) = limit_of(view, database) else { continue };
            if !self.admit(view, database, growth, bytes_max, now) {
                let empty = Commit::of_stream(commit.txn_id, commit.snapshot, commit.incarnation, Default::default());
                *commit = Commit { over_limit: Some(bytes_max), ..empty };
                return;
            }
        }
    }

    /// Whether a database has room for so many more bytes, which then count. Only a new measurement refuses.
    fn admit(&self, view: &View, database: DatabaseId, growth: u64, bytes_max: u64, now: Instant) -> bool {
        let has_room = |estimate: &Estimate| estimate.bytes.saturating_add(growth) <= bytes_max;
        let is_recent = |estimate: &Estimate| now.saturating_duration_since(estimate.measured) < ESTIMATE_AGE_MAX;
        let mut estimates = self.estimates.lock();
        let known = estimates.get(&database).copied().filter(|estimate| is_recent(estimate) && has_room(estimate));
        let estimate = known.unwrap_or_else(|| Estimate { bytes: database_bytes(view, database), measured: now });
        if !has_room(&estimate) {
            return false;
        }
        estimates.insert(database, Estimate { bytes: estimate.bytes.saturating_add(growth), ..estimate });
        if estimates.len() > 2 * view.catalog.databases.len() {
            estimates.retain(|id, _| view.catalog.databases.contains_key(id));
        }
        true
    }
}

fn limit_of(view: &View, database: DatabaseId) -> Option<u64> {
    view.catalog.databases.get(&database)?.limits().size_bytes
}

/// Returns by how many bytes a commit makes each database with a limit grow. A database that the commit creates has no limit yet.
fn growth_of_limited(view: &View, commit: &Commit) -> BTreeMap<DatabaseId, u64> {
    let created = Created::by(commit);
    let mut growth: BTreeMap<DatabaseId, u64> = BTreeMap::new();
    let mut grow = |table: TableId, added: &dyn Fn() -> u64| {
        if let Some(database) = created.old_database_of(view, table).filter(|database| limit_of(view, *database).is_some()) {
            let bytes = growth.entry(database).or_default();
            *bytes = bytes.saturating_add(added());
        }
    };
    for write in &commit.writes {
        grow(write.table, &|| added_bytes(view, write));
    }
    for change in &commit.catalog {
        if let CatalogChange::ReplaceTable(table) = change {
            grow(table.id, &|| new_index_bytes(view, table));
        }
    }
    if growth.is_empty() {
        return growth;
    }
    for table in emptied_tables(commit) {
        let schema = view.catalog.tables.get(&table).and_then(|def| view.catalog.schemas.get(&def.schema));
        if let Some(bytes) = schema.and_then(|schema| growth.get_mut(&schema.database)) {
            *bytes = bytes.saturating_sub(table_bytes(view, table));
        }
    }
    growth.retain(|_, bytes| *bytes > 0);
    growth
}

/// Estimates the bytes of the indexes that a table's new definition adds. They are built later, and then without a check.
fn new_index_bytes(view: &View, table: &TableDef) -> u64 {
    let is_index =
        |kind: &ConstraintKind| matches!(kind, ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) | ConstraintKind::Index { .. });
    let indexes = |def: &TableDef| def.constraints.iter().filter(|constraint| is_index(&constraint.kind)).count() as u64;
    let Some((old, rows)) = view.catalog.tables.get(&table.id).zip(view.tables.get(&table.id)) else { return 0 };
    let row_count = rows.segments.iter().map(|segment| segment.rows).fold(rows.delta.rows(), u64::saturating_add);
    indexes(table).saturating_sub(indexes(old)).saturating_mul(row_count).saturating_mul(INDEX_ENTRY_BYTES)
}

/// The objects that a commit creates. Their random ids may be taken in a full database. That is a conflict, after which the transaction
/// runs again, so these definitions take precedence over those of the view.
#[derive(Default)]
struct Created {
    tables: HashMap<TableId, SchemaId>,
    schemas: HashMap<SchemaId, DatabaseId>,
    databases: HashSet<DatabaseId>,
}

impl Created {
    fn by(commit: &Commit) -> Created {
        let mut created = Created::default();
        for change in &commit.catalog {
            match change {
                CatalogChange::CreateTable(table) => created.tables.extend([(table.id, table.schema)]),
                CatalogChange::CreateSchema(schema) => created.schemas.extend([(schema.id, schema.database)]),
                CatalogChange::Database(DatabaseChange { was: None, now: Some(database) }) => created.databases.extend([database.id]),
                _ => {}
            }
        }
        created
    }

    /// Returns the database that has a table after the commit, unless the commit creates that database.
    fn old_database_of(&self, view: &View, table: TableId) -> Option<DatabaseId> {
        let schema = self.tables.get(&table).copied().or_else(|| view.catalog.tables.get(&table).map(|def| def.schema))?;
        let database = self.schemas.get(&schema).copied().or_else(|| view.catalog.schemas.get(&schema).map(|def| def.database))?;
        (!self.databases.contains(&database)).then_some(database)
    }
}

/// Returns the tables that a commit truncates or drops.
fn emptied_tables(commit: &Commit) -> BTreeSet<TableId> {
    let mut tables: BTreeSet<TableId> = commit.writes.iter().filter(|write| write.truncate).map(|write| write.table).collect();
    for change in &commit.catalog {
        if let CatalogChange::DropTable { id, .. } = change {
            tables.insert(*id);
        }
    }
    tables
}

fn added_bytes(view: &View, write: &TableWrite) -> u64 {
    let shared = write.share.as_deref().map_or(0, |share| shared_bytes(view, share));
    write.segments.iter().map(|segment| segment.bytes).chain([shared]).fold(write.rows.len() as u64, u64::saturating_add)
}

fn shared_bytes(view: &View, share: &Share) -> u64 {
    let mut named: HashSet<SegmentId> = HashSet::new();
    let mut described: u64 = 0;
    for shared in &share.segments {
        match shared {
            SharedSegment::Named(id) => named.extend([*id]),
            SharedSegment::Described(segment) => described = described.saturating_add(segment.bytes),
        }
    }
    let of_source = view.tables.get(&share.from).into_iter().flat_map(|rows| rows.segments.iter());
    of_source.filter(|segment| named.contains(&segment.id)).map(|segment| segment.bytes).fold(described, u64::saturating_add)
}

fn database_bytes(view: &View, database: DatabaseId) -> u64 {
    view.catalog.tables_in(database).map(|table| table_bytes(view, table)).fold(0, u64::saturating_add)
}

fn table_bytes(view: &View, table: TableId) -> u64 {
    let Some(rows) = view.tables.get(&table) else { return 0 };
    rows.segments.iter().map(|segment| segment.bytes).fold(rows.delta_bytes(), u64::saturating_add)
}

#[cfg(test)]
mod tests;
