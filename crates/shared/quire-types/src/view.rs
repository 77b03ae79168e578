//! The state of the database at one LSN, and the changes that lead from one to the next.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use crate::{
    Catalog, CatalogChange, DatabaseChange, Delta, DeltaMeta, FunctionChange, LogTime, Lsn, PublicationChange, RowId, RowSet, SegmentId,
    SegmentMeta, Slot, Stream, StreamPosition, StreamedCommit, TableId, TriggerChange, TypeChange, XidChange, Xids,
};

/// One effect of a log entry, which the state machine persists and sends to compute nodes. Applying the same changes in order to the same
/// snapshot ([`View`]) gives the same snapshot everywhere.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// The catalog changed. A created table starts empty; dropping a table drops its rows. The box keeps the other changes, of which
    /// every commit has several, at a ninth of the size.
    Catalog(Box<CatalogChange>),
    /// All rows of the table were removed. Row ids are not reset.
    Truncated(TableId),
    /// A batch of committed rows was added to a table's delta, where rows stay until they are written as segments.
    DeltaAdded { table: TableId, delta: DeltaMeta },
    /// Delta batches with `first <= row id < end` are now in segments (whole batches only).
    DeltaSealed {
        table: TableId,
        /// The id of the first delta row that is now in a segment.
        first: RowId,
        /// The row id after the last delta row that is now in a segment.
        end: RowId,
    },
    /// A segment was added to its table's manifest.
    SegmentAdded(Arc<SegmentMeta>),
    /// A segment from another table's manifest was added to this table's manifest too.
    SegmentShared {
        /// The table that gains the shared segment.
        table: TableId,
        /// The table that already has the segment.
        from: TableId,
        segment: SegmentId,
    },
    /// A segment written for another table was added to this table's manifest, with its full metadata.
    SegmentAdopted {
        /// The table that gains the segment.
        table: TableId,
        segment: Arc<SegmentMeta>,
    },
    /// A segment was removed from a table's manifest.
    SegmentRemoved { table: TableId, segment: SegmentId },
    /// Rows were deleted.
    RowsDeleted { table: TableId, rows: RowSet },
    /// Deleted rows were left out when the delta was written as segments or segments were compacted, and are now stored nowhere.
    RowsPurged { table: TableId, rows: RowSet },
    /// Sets the next row id that a table will assign. Every visible row has a lower id.
    RowLimit {
        table: TableId,
        /// The next row id to assign.
        next: RowId,
    },
    /// A commit changed rows or had messages while a replication slot existed.
    Streamed(Box<StreamedCommit>),
    /// A replication slot was created or changed.
    SlotSet(Arc<Slot>),
    /// The replication slot with this name was dropped.
    SlotDropped(String),
    /// A transaction id was opened or ended, or a table's `xmin` was raised.
    Xid(XidChange),
}

impl Change {
    /// Returns the change that applies a change of the catalog.
    pub fn catalog(change: CatalogChange) -> Change {
        Change::Catalog(Box::new(change))
    }

    /// Returns the change that only sets the position of the stream.
    pub fn position(position: StreamPosition) -> Change {
        Change::Streamed(Box::new(StreamedCommit { position, ..StreamedCommit::default() }))
    }

    /// Returns the change of the catalog, if this is one.
    pub fn as_catalog(&self) -> Option<&CatalogChange> {
        if let Change::Catalog(change) = self { Some(change.as_ref()) } else { None }
    }

    /// Returns the table that this change drops.
    pub fn dropped_table(&self) -> Option<TableId> {
        if let CatalogChange::DropTable { id, .. } = self.as_catalog()? { Some(*id) } else { None }
    }

    /// Returns the change that adds a segment with its metadata to a table's manifest.
    pub fn joined(table: TableId, segment: Arc<SegmentMeta>) -> Change {
        if segment.table == table { Change::SegmentAdded(segment) } else { Change::SegmentAdopted { table, segment } }
    }
}

/// A table's list of segments. Storage nodes and scans hold full metadata; other implementations may hold only ids.
pub trait Manifest: Clone + Default {
    /// Adds a segment to the manifest.
    fn add(&mut self, segment: &Arc<SegmentMeta>);
    /// Adds a segment of the manifest `from` to this manifest.
    fn share(&mut self, from: &Self, segment: SegmentId);
    /// Removes a segment from the manifest.
    fn remove(&mut self, segment: SegmentId);
    /// Returns the total number of rows in the manifest's segments.
    fn rows(&self) -> u64;
}

/// A manifest with full segment metadata, in the order the segments were added.
pub type Segments = Vec<Arc<SegmentMeta>>;

impl Manifest for Segments {
    fn add(&mut self, segment: &Arc<SegmentMeta>) {
        self.push(segment.clone());
    }

    fn share(&mut self, from: &Self, segment: SegmentId) {
        // A clone gets the segments in their order, so the search mostly ends where it begins.
        self.extend(from.iter().skip(self.len()).chain(from).find(|s| s.id == segment).cloned());
    }

    fn remove(&mut self, segment: SegmentId) {
        self.retain(|s| s.id != segment);
    }

    fn rows(&self) -> u64 {
        self.iter().map(|s| s.rows).sum()
    }
}

/// A snapshot of the catalog and of all tables' stored rows at one LSN. Immutable and cheap to clone; an old snapshot stays readable.
#[derive(Clone, Debug, PartialEq)]
pub struct View<M = Segments> {
    /// The snapshot's LSN. The snapshot contains exactly the commits up to and including this LSN.
    pub lsn: Lsn,
    pub catalog: Arc<Catalog>,
    /// The stored rows of each table in the catalog.
    pub tables: OrdMap<TableId, Arc<TableView<M>>>,
    /// The replication slots, and the position of the stream of changes.
    pub stream: Stream,
    /// The transaction ids that clients see.
    pub xids: Arc<Xids>,
    /// In a compute node's snapshot of a standby or a demoted database, which takes no commits: the time of its last commit.
    pub standby_at: Option<LogTime>,
}

/// One table's rows in a snapshot: its segments and the committed batches not yet in segments, less the deleted rows. Cheap to clone, and
/// cheap to change after that: each commit makes a new version while readers keep the old one.
#[derive(Clone, Debug, Default)]
pub struct TableView<M = Segments> {
    /// The next row id that the table will assign.
    pub next_row_id: RowId,
    /// The list of the table's segments (its manifest).
    pub segments: Arc<M>,
    /// The batches of committed rows that are not yet in segments, by ascending row id.
    pub delta: Delta,
    /// Deleted rows that are still in segments or delta.
    pub deleted: RowSet,
}

/// Shared parts are equal without a look at them: [`View::changed_tables`] also compares the unchanged neighbours of a changed table.
impl<M: PartialEq> PartialEq for TableView<M> {
    fn eq(&self, other: &TableView<M>) -> bool {
        if std::ptr::eq(self, other) {
            return true;
        }
        let TableView { next_row_id, segments, delta, deleted } = self;
        *next_row_id == other.next_row_id
            && *deleted == other.deleted
            && (Arc::ptr_eq(segments, &other.segments) || *segments == other.segments)
            && *delta == other.delta
    }
}

impl<M> Default for View<M> {
    fn default() -> Self {
        View {
            lsn: Lsn(0),
            catalog: Arc::new(Catalog::initial()),
            tables: OrdMap::new(),
            stream: Stream::default(),
            xids: Arc::default(),
            standby_at: None,
        }
    }
}

impl<M> View<M> {
    /// Returns this snapshot with another catalog.
    #[inline]
    pub fn with_catalog(&self, catalog: Arc<Catalog>) -> View<M> {
        View {
            lsn: self.lsn,
            catalog,
            tables: self.tables.clone(),
            stream: self.stream.clone(),
            xids: self.xids.clone(),
            standby_at: self.standby_at,
        }
    }
}

impl<M: PartialEq> View<M> {
    /// Returns the tables whose rows or definitions differ from those in `earlier`, also the created and the dropped ones. If this snapshot
    /// was made from that one, the time depends only on the changes.
    pub fn changed_tables(&self, earlier: &View<M>) -> BTreeSet<TableId> {
        let mut changed = differing_tables(&earlier.tables, &self.tables);
        changed.extend(differing_tables(&earlier.catalog.tables, &self.catalog.tables));
        changed
    }
}

fn differing_tables<V: PartialEq>(earlier: &OrdMap<TableId, V>, now: &OrdMap<TableId, V>) -> BTreeSet<TableId> {
    let mut tables = BTreeSet::new();
    for difference in earlier.diff(now) {
        let (DiffItem::Add(table, _) | DiffItem::Remove(table, _) | DiffItem::Update { new: (table, _), .. }) = difference;
        tables.insert(*table);
    }
    tables
}

impl<M: Manifest> TableView<M> {
    /// Returns the number of visible rows: the rows in segments and delta minus the deleted rows.
    pub fn row_count(&self) -> u64 {
        let stored = self.segments.rows() + self.delta_rows();
        stored.saturating_sub(self.deleted.len())
    }

    /// Returns the number of the table's committed rows that are not yet in segments.
    pub fn delta_rows(&self) -> u64 {
        self.delta.rows()
    }

    /// Returns the encoded size of the table's committed rows that are not yet in segments.
    pub fn delta_bytes(&self) -> u64 {
        self.delta.bytes()
    }
}

impl<M: Manifest> View<M> {
    /// Applies the changes of one or more log entries, and advances this snapshot of the catalog and tables to `lsn`.
    pub fn apply(&mut self, lsn: Lsn, changes: &[Change]) {
        for change in changes {
            self.apply_one(change);
        }
        self.lsn = lsn;
    }

    fn apply_one(&mut self, change: &Change) {
        match change {
            Change::Catalog(change) => {
                Arc::make_mut(&mut self.catalog).apply(change);
                match change.as_ref() {
                    CatalogChange::CreateTable(def) => {
                        self.tables.insert(def.id, Arc::default());
                    }
                    CatalogChange::DropTable { id, .. } => {
                        self.tables.remove(id);
                        Arc::make_mut(&mut self.xids).drop_table(*id);
                    }
                    _ => {}
                }
            }
            Change::Truncated(table) => {
                let table = self.table_mut(*table);
                *table = TableView { next_row_id: table.next_row_id, ..TableView::default() };
            }
            Change::DeltaAdded { table, delta } => self.table_mut(*table).delta.push(*delta),
            Change::DeltaSealed { table, first, end } => self.table_mut(*table).delta.remove(*first, *end),
            Change::SegmentAdded(segment) => Arc::make_mut(&mut self.table_mut(segment.table).segments).add(segment),
            Change::SegmentShared { table, from, segment } => {
                let from = self.tables.get(from).map(|rows| rows.segments.clone()).unwrap_or_default();
                Arc::make_mut(&mut self.table_mut(*table).segments).share(&from, *segment);
            }
            Change::SegmentAdopted { table, segment } => Arc::make_mut(&mut self.table_mut(*table).segments).add(segment),
            Change::SegmentRemoved { table, segment } => {
                Arc::make_mut(&mut self.table_mut(*table).segments).remove(*segment);
            }
            Change::RowsDeleted { table, rows } => self.table_mut(*table).deleted.add(rows),
            Change::RowsPurged { table, rows } => self.table_mut(*table).deleted.remove(rows),
            Change::RowLimit { table, next } => self.table_mut(*table).next_row_id = *next,
            Change::Streamed(commit) => self.stream.position = commit.position,
            Change::SlotSet(slot) => drop(self.stream.slots.insert(slot.name.clone(), slot.clone())),
            Change::SlotDropped(name) => drop(self.stream.slots.remove(name)),
            Change::Xid(change) => Arc::make_mut(&mut self.xids).apply(*change),
        }
    }

    fn table_mut(&mut self, id: TableId) -> &mut TableView<M> {
        Arc::make_mut(self.tables.entry(id).or_default())
    }
}

impl View {
    /// Returns the changes that rebuild this snapshot of the catalog and tables from an empty one ([`View::default`]).
    pub fn dump(&self) -> Vec<Change> {
        let mut changes = self.outline();
        let mut first_tables = HashMap::new();
        changes.extend(self.places().map(|(table, segment)| match *first_tables.entry(segment.id).or_insert(table) {
            from if from != table => Change::SegmentShared { table, from, segment: segment.id },
            _ => Change::joined(table, segment.clone()),
        }));
        changes
    }

    /// Iterates over every (table, segment) pair of all manifests.
    pub fn places(&self) -> impl Iterator<Item = (TableId, &Arc<SegmentMeta>)> {
        self.tables.iter().flat_map(|(table, rows)| rows.segments.iter().map(|segment| (*table, segment)))
    }

    /// All segments, each once however many tables share it.
    pub fn segments(&self) -> impl Iterator<Item = &Arc<SegmentMeta>> {
        let mut seen = HashSet::new();
        self.places().map(|(_, segment)| segment).filter(move |segment| seen.insert(segment.id))
    }
}

impl<M: Manifest> View<M> {
    /// Returns the changes that rebuild this snapshot of the catalog and tables from an empty one, except those that add segments.
    pub fn outline(&self) -> Vec<Change> {
        let initial = Catalog::initial();
        let mut changes = Vec::new();
        let mut catalog = |change| changes.push(Change::catalog(change));
        let databases = self.catalog.databases.iter().filter(|(id, now)| initial.databases.get(*id) != Some(now));
        databases.for_each(|(id, now)| {
            catalog(CatalogChange::Database(DatabaseChange { was: initial.databases.get(id).cloned(), now: Some(now.clone()) }));
        });
        initial.schemas.keys().filter(|id| !self.catalog.schemas.contains_key(*id)).for_each(|id| catalog(CatalogChange::DropSchema(*id)));
        self.catalog
            .schemas
            .values()
            .filter(|s| initial.schemas.get(&s.id) != Some(s))
            .for_each(|s| catalog(CatalogChange::CreateSchema(s.as_ref().clone())));
        let dropped = initial.databases.iter().filter(|(id, _)| !self.catalog.databases.contains_key(*id));
        dropped.for_each(|(_, was)| catalog(CatalogChange::Database(DatabaseChange { was: Some(was.clone()), now: None })));
        self.catalog.types.0.values().for_each(|ty| catalog(CatalogChange::Type(TypeChange { was: None, now: Some(ty.clone()) })));
        let text_objects = self.catalog.text_objects.values().cloned();
        text_objects.for_each(|object| catalog(CatalogChange::TextObject(crate::TextObjectChange { was: None, now: Some(object) })));
        self.catalog.extensions.iter().for_each(|((database, name), extension)| {
            catalog(CatalogChange::Extension { database: *database, name: name.clone(), was: None, now: Some(*extension) });
        });
        self.catalog.servers.values().for_each(|s| catalog(CatalogChange::Server(crate::ServerChange::Create(s.as_ref().clone()))));
        self.catalog.tables.values().for_each(|t| catalog(CatalogChange::CreateTable(t.as_ref().clone())));
        self.catalog.views.values().for_each(|v| catalog(CatalogChange::CreateView { view: v.as_ref().clone(), replace: false }));
        self.catalog.sequences.values().for_each(|s| catalog(CatalogChange::CreateSequence(s.as_ref().clone())));
        let functions = self.catalog.functions.0.values();
        functions.for_each(|function| catalog(CatalogChange::Function(FunctionChange { was: None, now: Some(function.clone()) })));
        let triggers = self.catalog.triggers.values();
        triggers.for_each(|trigger| catalog(CatalogChange::Trigger(TriggerChange { was: None, now: Some(trigger.clone()) })));
        self.catalog
            .comments
            .iter()
            .for_each(|(target, text)| catalog(CatalogChange::SetComment { target: target.clone(), text: Some(text.clone()) }));
        self.catalog.access.dump().into_iter().for_each(|change| catalog(CatalogChange::Access(change)));
        let publications = self.catalog.publications.values().cloned();
        publications.for_each(|now| catalog(CatalogChange::Publication(PublicationChange { was: None, now: Some(now) })));
        self.catalog.event_triggers.values().for_each(|trigger| catalog(trigger.creation()));
        changes.extend(self.stream.dump());
        changes.extend(self.xids.dump().into_iter().map(Change::Xid));
        for (&table, rows) in &self.tables {
            changes.push(Change::RowLimit { table, next: rows.next_row_id });
            changes.extend(rows.delta.iter().map(|&delta| Change::DeltaAdded { table, delta }));
            if !rows.deleted.is_empty() {
                changes.push(Change::RowsDeleted { table, rows: rows.deleted.clone() });
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ColumnId, DEFAULT_SCHEMA, RowIds, TableDef, Term};

    fn definition(id: TableId, version: u64) -> TableDef {
        TableDef {
            id,
            schema: DEFAULT_SCHEMA.0,
            name: format!("t{id}"),
            version,
            columns: vec![],
            next_column_id: ColumnId(1),
            earlier: Default::default(),
            constraints: vec![],
            clustering: vec![],
            row_security: Default::default(),
            inheritance: Default::default(),
            replica_identity: Default::default(),
            foreign: None,
            arrow: Default::default(),
        }
    }

    fn segment(table: TableId, id: u64) -> Arc<SegmentMeta> {
        Arc::new(SegmentMeta {
            id: SegmentId(id),
            table,
            term: Term(1),
            rows: 1,
            bytes: 10,
            row_ids: RowIds::Base(RowId(0)),
            row_id_min: RowId(0),
            row_id_max: RowId(0),
            footer: Default::default(),
            columns: vec![],
            row_groups: vec![],
        })
    }

    fn batch(first: u64) -> DeltaMeta {
        DeltaMeta { first: RowId(first), rows: 1, bytes: 10, version: 1, lsn: Lsn(1) }
    }

    #[test]
    fn only_changed_tables_are_listed() {
        let mut view: View = View::default();
        for table in (0..1000).map(TableId) {
            let changes = [
                Change::catalog(CatalogChange::CreateTable(definition(table, 1))),
                Change::SegmentAdded(segment(table, 1)),
                Change::DeltaAdded { table, delta: batch(1) },
                Change::RowLimit { table, next: RowId(2) },
            ];
            view.apply(Lsn(1), &changes);
        }
        let check = |table: TableId, change: Change| {
            let mut later = view.clone();
            later.apply(Lsn(2), std::slice::from_ref(&change));
            assert_eq!(later.changed_tables(&view), BTreeSet::from([table]), "{change:?}");
            assert_eq!(view.changed_tables(&later), BTreeSet::from([table]), "{change:?}");
        };
        for table in [0, 15, 16, 500, 999].map(TableId) {
            check(table, Change::RowLimit { table, next: RowId(3) });
            check(table, Change::RowsDeleted { table, rows: [RowId(0)].into_iter().collect() });
            check(table, Change::DeltaAdded { table, delta: batch(2) });
            check(table, Change::DeltaSealed { table, first: RowId(1), end: RowId(2) });
            check(table, Change::SegmentAdded(segment(table, 2)));
            check(table, Change::SegmentRemoved { table, segment: SegmentId(1) });
            check(table, Change::Truncated(table));
            check(table, Change::catalog(CatalogChange::ReplaceTable(definition(table, 2))));
            check(table, Change::catalog(CatalogChange::DropTable { id: table, version: 1 }));
        }
        check(TableId(1000), Change::catalog(CatalogChange::CreateTable(definition(TableId(1000), 1))));
        let untouched = view.clone();
        assert!(untouched.changed_tables(&view).is_empty());
        assert_eq!(view.changed_tables(&View::default()).len(), 1000);
    }
}
