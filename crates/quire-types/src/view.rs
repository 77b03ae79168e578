//! The state of the database at one LSN, and the changes that lead from one to the next.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use imbl::OrdMap;

use crate::{
    Catalog, CatalogChange, DatabaseChange, Delta, DeltaMeta, FunctionChange, Lsn, RowId, RowSet, SegmentId, SegmentMeta, TableId,
    TriggerChange, TypeChange,
};

/// What a log entry did, in the order it did it: the unit that a state machine persists and that a compute
/// node is told. Applying the same changes to the same [`View`] gives the same view everywhere.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// The catalog changed. A created table begins empty; a dropped one takes its rows along.
    Catalog(CatalogChange),
    /// All rows of the table went; ids go on from where they were.
    Truncated(TableId),
    /// Committed rows that are in no segment yet.
    DeltaAdded {
        /// The table.
        table: TableId,
        /// The batch.
        delta: DeltaMeta,
    },
    /// Delta batches with `first <= row id < end` are now in segments (whole batches only).
    DeltaSealed {
        /// The table.
        table: TableId,
        /// First row id.
        first: RowId,
        /// One past the last.
        end: RowId,
    },
    /// A segment joined the manifest.
    SegmentAdded(Arc<SegmentMeta>),
    /// A segment that another table has joined this table's manifest too.
    SegmentShared {
        /// The table.
        table: TableId,
        /// The other table.
        from: TableId,
        /// The segment.
        segment: SegmentId,
    },
    /// A segment that was written for another table joined this table's manifest, with its description.
    SegmentAdopted {
        /// The table.
        table: TableId,
        /// The segment.
        segment: Arc<SegmentMeta>,
    },
    /// A segment left the manifest.
    SegmentRemoved {
        /// The table.
        table: TableId,
        /// The segment.
        segment: SegmentId,
    },
    /// Rows were deleted.
    RowsDeleted {
        /// The table.
        table: TableId,
        /// Their ids.
        rows: RowSet,
    },
    /// Deleted rows that are in no segment and no delta batch any more: a seal or a compaction left them out.
    RowsPurged {
        /// The table.
        table: TableId,
        /// Their ids.
        rows: RowSet,
    },
    /// The next row id that the table will hand out: every visible row is below it.
    RowLimit {
        /// The table.
        table: TableId,
        /// One past the last row id handed out.
        next: RowId,
    },
}

impl Change {
    /// The change by which a described segment joins a table's manifest.
    pub fn joined(table: TableId, segment: Arc<SegmentMeta>) -> Change {
        if segment.table == table { Change::SegmentAdded(segment) } else { Change::SegmentAdopted { table, segment } }
    }
}

/// A table's segments as whoever keeps a view knows them: storage nodes and scans with their descriptions, others perhaps by name only.
pub trait Manifest: Clone + Default {
    /// One joins.
    fn add(&mut self, segment: &Arc<SegmentMeta>);
    /// One of another manifest joins.
    fn share(&mut self, from: &Self, segment: SegmentId);
    /// One leaves.
    fn remove(&mut self, segment: SegmentId);
    /// Rows in all of them.
    fn rows(&self) -> u64;
}

/// With their descriptions, in the order they joined.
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

/// Everything a reader may see at one LSN. Immutable and cheap to clone; an old view stays readable.
#[derive(Clone, Debug, PartialEq)]
pub struct View<M = Segments> {
    /// The LSN: every commit up to and including it is here, no other.
    pub lsn: Lsn,
    /// Definitions.
    pub catalog: Arc<Catalog>,
    /// Rows, for each table of the catalog.
    pub tables: OrdMap<TableId, Arc<TableView<M>>>,
}

/// One table's rows: segments and delta, less the deleted ones. Cheap to clone, and cheap to change after that: each commit makes a
/// new one while readers keep the old.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TableView<M = Segments> {
    /// One past the last row id handed out.
    pub next_row_id: RowId,
    /// The manifest.
    pub segments: Arc<M>,
    /// Delta batches by ascending row id.
    pub delta: Delta,
    /// Deleted rows that are still in segments or delta.
    pub deleted: RowSet,
}

impl<M> Default for View<M> {
    fn default() -> Self {
        View { lsn: Lsn(0), catalog: Arc::new(Catalog::initial()), tables: OrdMap::new() }
    }
}

impl<M: Manifest> TableView<M> {
    /// Rows visible: those in segments and delta less the deleted ones.
    pub fn row_count(&self) -> u64 {
        let stored = self.segments.rows() + self.delta_rows();
        stored.saturating_sub(self.deleted.len())
    }

    /// Rows in the delta.
    pub fn delta_rows(&self) -> u64 {
        self.delta.rows()
    }

    /// Bytes of encoded rows in the delta.
    pub fn delta_bytes(&self) -> u64 {
        self.delta.bytes()
    }
}

impl<M: Manifest> View<M> {
    /// Applies what one or more log entries did, and moves to their LSN.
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
                match change {
                    CatalogChange::CreateTable(def) => {
                        self.tables.insert(def.id, Arc::default());
                    }
                    CatalogChange::DropTable { id, .. } => {
                        self.tables.remove(id);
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
        }
    }

    fn table_mut(&mut self, id: TableId) -> &mut TableView<M> {
        Arc::make_mut(self.tables.entry(id).or_default())
    }
}

impl View {
    /// The changes that make this view out of [`View::default`].
    pub fn dump(&self) -> Vec<Change> {
        let mut changes = self.outline();
        let mut first_tables = HashMap::new();
        changes.extend(self.places().map(|(table, segment)| match *first_tables.entry(segment.id).or_insert(table) {
            from if from != table => Change::SegmentShared { table, from, segment: segment.id },
            _ => Change::joined(table, segment.clone()),
        }));
        changes
    }

    /// The entries of all manifests, table by table.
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
    /// The same without segments.
    pub fn outline(&self) -> Vec<Change> {
        let initial = Catalog::initial();
        let mut changes = Vec::new();
        let mut catalog = |change| changes.push(Change::Catalog(change));
        let databases = self.catalog.databases.iter().filter(|(id, now)| initial.databases.get(id) != Some(now));
        databases.for_each(|(id, now)| {
            catalog(CatalogChange::Database(DatabaseChange { was: initial.databases.get(id).cloned(), now: Some(now.clone()) }));
        });
        initial.schemas.keys().filter(|id| !self.catalog.schemas.contains_key(*id)).for_each(|id| catalog(CatalogChange::DropSchema(*id)));
        self.catalog
            .schemas
            .values()
            .filter(|s| initial.schemas.get(&s.id) != Some(s))
            .for_each(|s| catalog(CatalogChange::CreateSchema(s.as_ref().clone())));
        let dropped = initial.databases.iter().filter(|(id, _)| !self.catalog.databases.contains_key(id));
        dropped.for_each(|(_, was)| catalog(CatalogChange::Database(DatabaseChange { was: Some(was.clone()), now: None })));
        self.catalog.types.0.values().for_each(|ty| catalog(CatalogChange::Type(TypeChange { was: None, now: Some(ty.clone()) })));
        let text_objects = self.catalog.text_objects.values().cloned();
        text_objects.for_each(|object| catalog(CatalogChange::TextObject(crate::TextObjectChange { was: None, now: Some(object) })));
        self.catalog.extensions.iter().for_each(|((database, name), schema)| {
            catalog(CatalogChange::Extension { database: *database, name: name.clone(), was: None, now: Some(*schema) });
        });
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
