//! A session's cache of what it has compiled from tables' definitions: constraints and defaults, triggers' conditions, foreign keys' actions.

use std::sync::Arc;

use foldhash::HashMap;
use quire_types::{TableDef, TableId};

use crate::SqlError;
use crate::dml::row_expressions::TriggerExpression;
use crate::dml::rows::prepared_table::PreparedTable;
use crate::dml::rows::row_change::RowChange;
use crate::dml::write_context::WriteContext;
use crate::planner::binding_context::BindingContext;
use crate::program::prepared_query::PreparedQuery;

/// The most tables in a session's cache of compiled definitions. A session writes few tables repeatedly, but these may have hundreds of
/// partitions. The least recently used entry is evicted.
const ENTRIES_MAX: usize = 512;

/// The cache key of a table's compiled objects: the binding context, the table and the table's version.
type Key = (BindingContext, TableId, u64);

/// Compiled objects of one kind, by name. A table has about one for each of its triggers or foreign keys.
type NamedEntries<T> = Vec<(Box<str>, Arc<T>)>;

#[derive(Default)]
pub(super) struct TableCache {
    entries: HashMap<Key, CachedTable>,
    uses: u64,
}

/// The compiled expressions, queries and foreign key actions that a session caches for one version of a table.
#[derive(Default)]
pub(super) struct CachedTable {
    last_use: u64,
    pub(super) definition: NamedEntries<PreparedTable>,
    pub(super) trigger_expressions: NamedEntries<TriggerExpression>,
    /// The prepared queries that find the rows whose foreign keys reference given key values.
    pub(super) key_queries: NamedEntries<PreparedQuery>,
    /// The compiled referential actions of foreign keys; `None` for an action that runs only over Arrow batches.
    pub(super) key_actions: NamedEntries<Option<RowChange>>,
}

impl TableCache {
    fn entry(&mut self, key: Key) -> &mut CachedTable {
        if self.entries.len() >= ENTRIES_MAX && !self.entries.contains_key(&key) {
            let oldest = self.entries.values().map(|entry| entry.last_use).min();
            self.entries.retain(|_, entry| Some(entry.last_use) != oldest);
        }
        self.uses += 1;
        let entry = self.entries.entry(key).or_default();
        entry.last_use = self.uses;
        entry
    }
}

/// Returns the object that is cached for a table under a name, for the present definitions, role and settings. `kind` selects the list
/// to search, and `prepare` compiles the object if it is missing.
pub(super) fn prepared_for<T>(
    cx: &WriteContext,
    table: &TableDef,
    kind: fn(&mut CachedTable) -> &mut NamedEntries<T>,
    name: &str,
    prepare: impl FnOnce() -> Result<T, SqlError>,
) -> Result<Arc<T>, SqlError> {
    let key = (cx.binding_context()?, table.id, table.version);
    let known = kind(cx.table_cache.lock().entry(key)).iter().find(|(known, _)| **known == *name).map(|(_, known)| known.clone());
    if let Some(known) = known {
        return Ok(known);
    }
    let prepared = Arc::new(prepare()?);
    kind(cx.table_cache.lock().entry(key)).push((name.into(), prepared.clone()));
    Ok(prepared)
}
