//! How tables and their indexes were used on this node since the counts were last collected for the cluster's statistics.

use std::sync::atomic::Ordering;

use foldhash::HashMap;
use parking_lot::Mutex;
use quire_scan::ScanCounters;
use quire_types::{DatabaseId, TableId};

/// The most tables whose usage waits to be collected, at about 200 bytes each. Collections pause while the node cannot reach the leader.
const TABLES_MAX: usize = 100_000;

/// The counts of a cursor's seeks, rows, and pages and bytes read.
#[derive(Clone, Copy, Debug, Default)]
pub struct CursorCounts {
    pub seeks: u64,
    pub rows: u64,
    pub pages_memory: u64,
    pub pages_disk: u64,
    pub pages_remote: u64,
    pub bytes_disk: u64,
    pub bytes_remote: u64,
}

impl CursorCounts {
    /// Adds the pages and bytes that a fetch has read.
    pub(crate) fn add_fetched(&mut self, fetched: &quire_scan::ScanCounters) {
        use std::sync::atomic::Ordering::Relaxed;
        self.pages_memory += fetched.pages_memory.load(Relaxed);
        self.pages_disk += fetched.pages_disk.load(Relaxed);
        self.pages_remote += fetched.pages_remote.load(Relaxed);
        self.bytes_disk += fetched.bytes_disk.load(Relaxed);
        self.bytes_remote += fetched.bytes_remote.load(Relaxed);
    }
}

/// The number of a table's sequential scans, or of its scans by one index, and their rows.
#[derive(Clone, Copy, Default)]
pub struct Scans {
    pub count: u64,
    /// The number of rows that the scans examined.
    pub rows: u64,
}

#[derive(Clone, Default)]
pub struct TableUsage {
    /// The table's database, if the table was written. The committed catalog lacks temporary and new tables.
    pub database: Option<DatabaseId>,
    /// The scans that used no index.
    pub sequential: Scans,
    /// The scans that used an index, by the index's name.
    pub by_index: Vec<(String, Scans)>,
    pub inserted: u64,
    pub updated: u64,
    pub deleted: u64,
    /// Pages that scans found in memory.
    pub pages_hit: u64,
    /// Pages that came from the disk or from storage.
    pub pages_read: u64,
}

impl TableUsage {
    fn add_scans(&mut self, index: Option<&str>, count: u64, rows: u64) {
        let scans = match index {
            None => &mut self.sequential,
            Some(index) => {
                let place = self.by_index.iter().position(|(name, _)| name == index).unwrap_or_else(|| {
                    self.by_index.push((index.to_string(), Scans::default()));
                    self.by_index.len() - 1
                });
                &mut self.by_index[place].1
            }
        };
        scans.count += count;
        scans.rows += rows;
    }
}

/// The usage statistics of all tables on this node.
#[derive(Default)]
pub struct Usage(Mutex<HashMap<TableId, TableUsage>>);

impl Usage {
    /// Takes the counts since the last call.
    pub fn take(&self) -> Vec<(TableId, TableUsage)> {
        let tables = std::mem::take(&mut *self.0.lock());
        tables.into_iter().collect()
    }

    /// Adds the counters of a finished scan to a table's usage statistics.
    pub fn scanned(&self, table: TableId, index: Option<&str>, counters: &ScanCounters) {
        let [rows, memory, disk, remote] = [&counters.rows_scanned, &counters.pages_memory, &counters.pages_disk, &counters.pages_remote]
            .map(|counter| counter.load(Ordering::Relaxed));
        self.change(table, |usage| {
            usage.add_scans(index, 1, rows);
            usage.pages_hit += memory;
            usage.pages_read += disk + remote;
        });
    }

    /// Adds the counts of a finished cursor to a table's usage statistics. Each seek counts as a scan.
    pub(crate) fn sought(&self, table: TableId, index: Option<&str>, counts: &CursorCounts) {
        self.change(table, |usage| {
            usage.add_scans(index, counts.seeks, counts.rows);
            usage.pages_hit += counts.pages_memory;
            usage.pages_read += counts.pages_disk + counts.pages_remote;
        });
    }

    /// Records that a statement has written `new` rows and removed `removed` rows. An updated row is among both.
    pub fn written(&self, database: DatabaseId, table: TableId, new: u64, removed: u64) {
        let updated = new.min(removed);
        self.change(table, |usage| {
            usage.database = Some(database);
            usage.updated += updated;
            usage.inserted += new - updated;
            usage.deleted += removed - updated;
        });
    }

    fn change(&self, table: TableId, change: impl FnOnce(&mut TableUsage)) {
        let mut tables = self.0.lock();
        if tables.len() < TABLES_MAX || tables.contains_key(&table) {
            change(tables.entry(table).or_default());
        }
    }
}
