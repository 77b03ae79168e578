//! The tables that SERIALIZABLE transactions have read by regions lately. The leader names them to compute nodes, whose writers then send
//! footprints at every isolation level. The list is only a hint: a write without a footprint conflicts with every region.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_types::{TableId, TableRead};

/// How long a table stays in the list after its last read.
const WATCHED_FOR: Duration = Duration::from_secs(60);
/// The most tables in the list, which every reply to a snapshot or a commit carries: 4 KB.
const TABLES_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct WatchedTables(Mutex<BTreeMap<TableId, Instant>>);

impl WatchedTables {
    pub(super) fn note<'a>(&self, reads: impl Iterator<Item = &'a TableRead>) {
        for read in reads.filter(|read| !read.regions.is_empty()) {
            let mut tables = self.0.lock();
            if tables.len() < TABLES_MAX || tables.contains_key(&read.table) {
                tables.insert(read.table, clock::now());
            }
        }
    }

    /// Returns the ids of the tables, ascending.
    pub(super) fn list(&self) -> Vec<u32> {
        let mut tables = self.0.lock();
        if !tables.is_empty() {
            let now = clock::now();
            tables.retain(|_, read_at| now < *read_at + WATCHED_FOR);
        }
        tables.keys().map(|table| table.0).collect()
    }
}
