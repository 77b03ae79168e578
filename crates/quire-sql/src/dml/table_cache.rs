//! What a session has prepared of tables' definitions: constraints and defaults, triggers' conditions, foreign keys' actions.

use std::any::{Any, TypeId};
use std::sync::Arc;

use foldhash::HashMap;
use parking_lot::Mutex;
use quire_types::{TableDef, TableId};

use crate::SqlError;
use crate::planner::binding_context::BindingContext;
use crate::planner::statement_context::StatementContext;

/// A session writes few tables again and again. Entries of earlier definitions go when they are the least recently used.
const ENTRIES_MAX: usize = 128;

#[derive(Default)]
struct TableCache {
    /// By the table and its version, and the kind of what is prepared.
    entries: HashMap<(BindingContext, TableId, u64, TypeId), Entry>,
    uses: u64,
}

#[derive(Default)]
struct Entry {
    last_use: u64,
    /// A table has one of these for each of its triggers or foreign keys at most.
    named: Vec<(Box<str>, Arc<dyn Any + Send + Sync>)>,
}

impl TableCache {
    fn entry(&mut self, key: (BindingContext, TableId, u64, TypeId)) -> &mut Entry {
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

/// What `prepare` has made for a table under a name, with the present definitions, role and settings.
pub(super) fn prepared_for<T: Any + Send + Sync>(
    cx: &StatementContext,
    table: &TableDef,
    name: &str,
    prepare: impl FnOnce() -> Result<T, SqlError>,
) -> Result<Arc<T>, SqlError> {
    let cache = cx.prepared_tables.get_or_init(|| Box::new(Mutex::<TableCache>::default()));
    let cache = cache.downcast_ref::<Mutex<TableCache>>().expect("only this function fills the field");
    let key = (cx.binding_context()?, table.id, table.version, TypeId::of::<T>());
    let known =
        cache.lock().entry(key).named.iter().find(|(known, _)| **known == *name).and_then(|(_, known)| known.clone().downcast().ok());
    if let Some(known) = known {
        return Ok(known);
    }
    let prepared = Arc::new(prepare()?);
    cache.lock().entry(key).named.push((name.into(), prepared.clone()));
    Ok(prepared)
}
