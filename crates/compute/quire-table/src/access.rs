//! Reads a table's rows without a scan: its access paths, prepared once for each definition, and the table as a statement sees it.
//!
//! A [`Cursor`](super::cursor::Cursor) follows a path through an [`OpenTable`].

use std::sync::{Arc, Weak};

use arrow::compute::SortOptions;
use foldhash::HashMap;
use parking_lot::Mutex;
use quire_client::{Manifest, View};
use quire_error::SqlError;
use quire_operators::errors::scan_error;
use quire_scan::OwnRows;
use quire_types::{Deferrable, Lsn, TableDef, TableId, TableView};

use crate::delta_runs::VisibleRun;
use crate::indexes::key_runs::form_over;
use crate::indexes::run_form::{RunForm, RunPart};
use crate::indexes::spans::Index;
use crate::indexes::unique_key::UniqueKey;
use crate::marks::{MarkedColumn, marked_columns};
use crate::page_reader::PageColumns;
use crate::permits::Permit;

/// The most definitions of one table that are cached. Old and new snapshots read a table that is being altered, and views use older
/// columns.
const DEFINITIONS_MAX: usize = 4;
/// The most tables whose access paths and indexes are cached, at a few kilobytes each. A full cache is cleared.
const TABLES_MAX: usize = 10_000;
/// The most access paths and indexes that are cached for one table definition. Their number grows only with the functions and settings that
/// the indexes depend on.
const PATHS_MAX: usize = 256;

/// A node's cache of the access paths and indexes ([`TableAccess`]) of each table definition.
#[derive(Default)]
pub(crate) struct TableAccessCache(Mutex<HashMap<TableId, Vec<Arc<TableAccess>>>>);

impl TableAccessCache {
    pub(crate) fn of(&self, def: &Arc<TableDef>, source: &Weak<PageColumns>) -> Arc<TableAccess> {
        let mut tables = self.0.lock();
        if tables.len() >= TABLES_MAX {
            tables.clear();
        }
        let held = tables.entry(def.id).or_default();
        if let Some(access) = held.iter().find(|access| Arc::ptr_eq(&access.def, def) || access.def == *def) {
            return access.clone();
        }
        let access = Arc::new(TableAccess {
            def: def.clone(),
            marked: marked_columns(def),
            source: source.clone(),
            all_rows: Arc::new(Index::new(def.clone(), None)),
            indexes: Mutex::default(),
            paths: Mutex::default(),
            last: Mutex::default(),
        });
        held.insert(0, access.clone());
        held.truncate(DEFINITIONS_MAX);
        access
    }

    /// Releases the cached committed rows of all tables, and evicts the tables for which `is_kept` is false.
    pub(crate) fn release(&self, is_kept: impl Fn(&TableId) -> bool) {
        self.0.lock().retain(|table, held| {
            held.iter().for_each(|access| *access.last.lock() = None);
            is_kept(table)
        });
    }
}

/// The access paths and indexes that are prepared for one definition of a table.
pub struct TableAccess {
    pub def: Arc<TableDef>,
    /// The columns by which the regions of reads and writes name rows.
    pub marked: Vec<MarkedColumn>,
    source: Weak<PageColumns>,
    pub(crate) all_rows: Arc<Index>,
    indexes: Mutex<Vec<Arc<Index>>>,
    paths: Mutex<Vec<Arc<AccessPath>>>,
    /// A cache of the committed rows that were opened last. Snapshots share a table's state until the table is written.
    last: Mutex<Option<(Option<Arc<TableView<Manifest>>>, Arc<CommittedData>)>>,
}

/// A way for a cursor to find rows: an index, or one key of a GIN index.
pub struct AccessPath {
    pub name: String,
    /// The index's position among the table's constraints.
    pub ordinal: u32,
    /// Whether live rows are guaranteed, at all times, to differ in their non-null keys.
    pub is_unique: bool,
    pub is_partial: bool,

    pub keys: Vec<PathKey>,
    pub form: Arc<RunForm>,
    pub index: Arc<Index>,
    /// The unique key whose constraint is checked through this index access path, if any.
    pub checked: Option<UniqueKey>,
}

/// One key column or key expression of an access path.
pub struct PathKey {
    /// The position of an access path's key among the keys of its index.
    pub number: usize,
    /// The column's position in the table, if the key is a bare column.
    pub column: Option<usize>,
    pub ty: quire_types::SqlType,
    /// The order in which a forward cursor returns this key.
    pub options: SortOptions,
    /// Whether the index key supports ranges and ordering. If not, the index finds only equal values and nulls.
    pub is_ordered: bool,
}

/// A table's rows as one statement sees them.
pub struct OpenTable {
    pub source: Arc<PageColumns>,
    pub committed: Arc<CommittedData>,
    pub own: Option<OwnRows>,
    pub lsn: Lsn,
}

/// A table's committed segments and delta rows, shared by the snapshots between two writes.
pub struct CommittedData {
    pub(crate) all_rows: Arc<Index>,
    pub view: Arc<TableView>,
    pub delta: Vec<VisibleRun>,
    pub(crate) segment_rows: u64,
}

impl TableAccess {
    #[inline]
    pub fn source(&self) -> Arc<PageColumns> {
        self.source.upgrade().expect("the engine outlives its statements")
    }

    /// Estimates the number of distinct values in the column at position `column`. Returns `None` if no cached segment has the statistic.
    #[inline]
    pub fn distinct(&self, view: &View, column: usize) -> Option<f64> {
        let source = self.source();
        let rows = source.client.table_at_hand(view, self.def.id)?;
        source.statistics.distinct(&self.def, &rows, column)
    }

    /// Returns an access path for each of the given compiled index definitions.
    pub fn paths(&self, forms: &[Arc<RunForm>]) -> Vec<Arc<AccessPath>> {
        let path = |form: &Arc<RunForm>| {
            let constraint = self.def.constraints.get(form.ordinal as usize)?;
            let known = self.known_path(|path| path.checked.is_none() && Arc::ptr_eq(&path.form, form));
            // Writers with other settings may have added rows whose keys are equal in this form.
            let may_differ = form.settings.as_ref().is_some_and(|settings| settings.may_differ());
            let is_unique = constraint.kind.is_unique() && constraint.deferrable == Deferrable::Not && !may_differ;
            Some(known.unwrap_or_else(|| self.keep_path(AccessPath { is_unique, ..self.new_path(&constraint.name, form.clone()) })))
        };
        forms.iter().filter_map(path).collect()
    }

    /// Returns the access path by which a unique key is checked. Rows may have duplicate keys until the check, so a seek of a whole key
    /// returns all of them, or any one if one row is wanted.
    pub fn path_of_key(&self, key: &UniqueKey) -> Result<Arc<AccessPath>, SqlError> {
        if let Some(path) = self.known_path(|path| path.checked.as_ref().is_some_and(|checked| checked.is_same(key))) {
            return Ok(path);
        }
        let form = key.run_form(&self.def, &self.source().runs.known(&self.def))?;
        Ok(self.keep_path(AccessPath { checked: Some(key.clone()), ..self.new_path(&key.name, form) }))
    }

    fn known_path(&self, is_it: impl Fn(&AccessPath) -> bool) -> Option<Arc<AccessPath>> {
        self.paths.lock().iter().find(|path| is_it(path)).cloned()
    }

    fn keep_path(&self, path: AccessPath) -> Arc<AccessPath> {
        keep(&mut self.paths.lock(), path)
    }

    fn new_path(&self, name: &str, form: Arc<RunForm>) -> AccessPath {
        let key = |(number, part): (usize, &RunPart)| PathKey {
            number,
            column: part.column.filter(|_| part.expr.is_none()).and_then(|id| self.def.columns.iter().position(|column| column.id == id)),
            ty: part.ty,
            options: SortOptions { descending: part.order.descending, nulls_first: part.order.nulls_first },
            is_ordered: part.is_ordered(),
        };
        AccessPath {
            name: name.to_string(),
            ordinal: form.ordinal,
            is_unique: false,
            is_partial: form.predicate.is_some(),

            keys: (form.first_key..).zip(&form.parts).map(key).collect(),
            index: self.index(&form),
            form,
            checked: None,
        }
    }

    /// Returns the cached index for a compiled index definition, or creates it. Equivalent definitions share an index.
    pub fn index(&self, form: &Arc<RunForm>) -> Arc<Index> {
        let mut indexes = self.indexes.lock();
        let known = indexes.iter().find(|index| index.id() == form.id.0).cloned();
        known.unwrap_or_else(|| keep(&mut indexes, Index::new(self.def.clone(), Some(form.clone()))))
    }

    /// Returns an index over all rows whose first key is the column at position `column`. If the table declares none, the index's entries
    /// are built in memory.
    pub(crate) fn index_by(&self, column: usize) -> Result<Arc<Index>, SqlError> {
        let id = self.def.columns[column].id;
        let known = self
            .indexes
            .lock()
            .iter()
            .find(|index| index.has_every_row() && index.parts()[0].column == Some(id) && index.is_declared())
            .cloned();
        known.map_or_else(|| Ok(self.index(&form_over(&self.def, &[id], &self.source().runs.known(&self.def))?)), Ok)
    }

    /// Opens the table at a snapshot from cached data. Returns `None` if a request to storage is needed.
    pub fn open_now(&self, view: &View, permit: Permit<'_>, own: Option<&OwnRows>) -> Result<Option<Arc<OpenTable>>, SqlError> {
        assert_eq!(permit.table().id, self.def.id, "a permit is for one table");
        let source = self.source();
        let state = view.tables.get(&self.def.id).filter(|_| !own.is_some_and(|own| own.truncated));
        let known = match &*self.last.lock() {
            Some((of, committed)) if of.as_ref().map(Arc::as_ptr) == state.map(Arc::as_ptr) => Some(committed.clone()),
            _ => None,
        };
        let committed = match known {
            Some(committed) => committed,
            None => {
                let rows = if state.is_some() { source.client.table_at_hand(view, self.def.id) } else { Some(Arc::default()) };
                let Some(rows) = rows else { return Ok(None) };
                let Ok(delta) = source.delta_now(&self.def, &rows.delta).map_err(scan_error)? else { return Ok(None) };
                let committed = self.committed(rows, delta);
                *self.last.lock() = Some((state.cloned(), committed.clone()));
                committed
            }
        };
        Ok(Some(Arc::new(OpenTable { source, committed, own: own.cloned(), lsn: view.lsn })))
    }

    /// Opens the table at a snapshot, with the transaction's own rows.
    pub async fn open(&self, view: &View, permit: Permit<'_>, own: Option<&OwnRows>) -> Result<Arc<OpenTable>, SqlError> {
        if let Some(table) = self.open_now(view, permit, own)? {
            return Ok(table);
        }
        Box::pin(async { self.open_rows(self.source().rows(view, permit).await.map_err(scan_error)?, view.lsn, own).await }).await
    }

    /// Opens the table for reading, from its committed rows at an LSN. Privileges are not checked again: the caller needed them to get
    /// these rows.
    pub(crate) async fn open_rows(&self, rows: Arc<TableView>, lsn: Lsn, own: Option<&OwnRows>) -> Result<Arc<OpenTable>, SqlError> {
        let source = self.source();
        let rows = if own.is_some_and(|own| own.truncated) { Arc::default() } else { rows };
        let delta = source.delta_runs(&self.def, &rows, lsn).await.map_err(scan_error)?;
        Ok(Arc::new(OpenTable { source, committed: self.committed(rows, delta), own: own.cloned(), lsn }))
    }

    fn committed(&self, view: Arc<TableView>, delta: Vec<VisibleRun>) -> Arc<CommittedData> {
        let segment_rows = view.segments.iter().map(|segment| segment.rows).sum();
        Arc::new(CommittedData { all_rows: self.all_rows.clone(), view, delta, segment_rows })
    }
}

fn keep<T>(kept: &mut Vec<Arc<T>>, new: T) -> Arc<T> {
    if kept.len() >= PATHS_MAX {
        kept.clear();
    }
    let new = Arc::new(new);
    kept.push(new.clone());
    new
}

impl OpenTable {
    #[inline]
    pub fn def(&self) -> &Arc<TableDef> {
        &self.committed.all_rows.table
    }

    /// Whether a commit up to the snapshot has deleted the row.
    #[inline]
    pub(crate) fn is_dead(&self, id: u64) -> bool {
        let deleted = &self.committed.view.deleted;
        !deleted.is_empty() && deleted.contains(quire_types::RowId(id))
    }

    #[inline]
    pub(crate) fn is_deleted_by_transaction(&self, id: u64) -> bool {
        self.own.as_ref().is_some_and(|own| own.deleted.contains(quire_types::RowId(id)))
    }
}
