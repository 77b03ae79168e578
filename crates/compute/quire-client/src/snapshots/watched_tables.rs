//! The tables whose writers should send footprints, as the leader has last named them.

use parking_lot::Mutex;
use quire_types::TableId;

/// The ids of the tables, ascending.
#[derive(Debug, Default)]
pub(crate) struct WatchedTables(Mutex<Vec<u32>>);

impl WatchedTables {
    pub(crate) fn set(&self, tables: Vec<u32>) {
        *self.0.lock() = tables;
    }

    pub(crate) fn contains(&self, table: TableId) -> bool {
        self.0.lock().binary_search(&table.0).is_ok()
    }
}
