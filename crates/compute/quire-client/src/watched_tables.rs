//! The tables whose writers should send footprints, as the leader has last named them.

use parking_lot::Mutex;
use quire_types::TableId;

use crate::client::StorageClient;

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

impl StorageClient {
    /// Whether SERIALIZABLE transactions have read the table lately, so that a write without a footprint would make them fail.
    pub fn is_watched(&self, table: TableId) -> bool {
        self.inner.link.snapshots.watched_tables.contains(table)
    }
}
