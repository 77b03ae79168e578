//! How tables and their indexes were used on this node since it started: what `pg_stat_user_tables` and its kind show.

use std::sync::atomic::Ordering;

use foldhash::HashMap;
use parking_lot::Mutex;
use quire_scan::ScanCounters;
use quire_types::TableId;

/// Tables that are counted for, at some 200 bytes each. Those that were dropped stay until there are so many; then all begin anew.
const TABLES_MAX: usize = 100_000;

/// What a cursor has done.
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

/// Scans of one kind.
#[derive(Clone, Copy, Default)]
pub struct Scans {
    pub count: u64,
    /// Rows that they looked at.
    pub rows: u64,
}

#[derive(Clone, Default)]
pub struct TableUsage {
    /// Those that no index found rows for.
    pub sequential: Scans,
    /// The others, by the name of the index.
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
    pub fn of_index(&self, index: &str) -> Scans {
        self.by_index.iter().find(|(name, _)| name == index).map(|(_, scans)| *scans).unwrap_or_default()
    }

    /// Only the rows that were written.
    pub fn without_reads(self) -> TableUsage {
        TableUsage { inserted: self.inserted, updated: self.updated, deleted: self.deleted, ..TableUsage::default() }
    }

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

/// That of all tables.
#[derive(Default)]
pub struct Usage(Mutex<HashMap<TableId, TableUsage>>);

impl Usage {
    pub fn of(&self, table: TableId) -> TableUsage {
        self.0.lock().get(&table).cloned().unwrap_or_default()
    }

    /// A scan is over.
    pub fn scanned(&self, table: TableId, index: Option<&str>, counters: &ScanCounters) {
        let [rows, memory, disk, remote] = [&counters.rows_scanned, &counters.pages_memory, &counters.pages_disk, &counters.pages_remote]
            .map(|counter| counter.load(Ordering::Relaxed));
        self.change(table, |usage| {
            usage.add_scans(index, 1, rows);
            usage.pages_hit += memory;
            usage.pages_read += disk + remote;
        });
    }

    /// A cursor is done. Each of its seeks counts as a scan.
    pub(crate) fn sought(&self, table: TableId, index: Option<&str>, counts: &CursorCounts) {
        self.change(table, |usage| {
            usage.add_scans(index, counts.seeks, counts.rows);
            usage.pages_hit += counts.pages_memory;
            usage.pages_read += counts.pages_disk + counts.pages_remote;
        });
    }

    /// A statement has written so many new rows, and removed so many: a row that is updated is among both.
    pub fn written(&self, table: TableId, new: u64, removed: u64) {
        let updated = new.min(removed);
        self.change(table, |usage| {
            usage.updated += updated;
            usage.inserted += new - updated;
            usage.deleted += removed - updated;
        });
    }

    /// `pg_stat_reset`.
    pub fn forget(&self, is_meant: impl Fn(TableId) -> bool) {
        self.0.lock().retain(|table, _| !is_meant(*table));
    }

    fn change(&self, table: TableId, change: impl FnOnce(&mut TableUsage)) {
        let mut tables = self.0.lock();
        if tables.len() >= TABLES_MAX {
            tables.clear();
        }
        change(tables.entry(table).or_default());
    }
}
