//! The counters of a scan.

use std::sync::atomic::{AtomicU64, Ordering};

use arrow::array::{Array, ArrayRef};

use crate::Tier;

/// What a scan did, counted while it runs; EXPLAIN ANALYZE and the statement's log event show it.
#[derive(Debug, Default)]
pub struct ScanCounters {
    /// The number of row groups in the table's manifest.
    pub row_groups: AtomicU64,
    /// The number of row groups that statistics excluded.
    pub row_groups_pruned: AtomicU64,
    /// The number of segments whose row groups were all excluded before any was read.
    pub segments_pruned: AtomicU64,
    /// The number of row groups in which no row passed the predicates, so that the remaining columns were not read.
    pub row_groups_filtered: AtomicU64,
    /// The number of row groups that storage filtered, sending rows instead of pages.
    pub row_groups_pushed: AtomicU64,
    /// The number of rows that the scan examined.
    pub rows_scanned: AtomicU64,
    /// The number of rows that an index found. The other rows of their row groups are not examined.
    pub rows_by_index: AtomicU64,
    /// The number of rows that predicates removed.
    pub rows_filtered: AtomicU64,
    /// The number of rows that came from the delta or the transaction's own writes.
    pub rows_delta: AtomicU64,
    /// The number of rows whose predicate result came from a lookup table, or from a run of equal values. A row counts once for each such
    /// predicate.
    pub rows_tabulated: AtomicU64,
    /// The number of rows that were tested against the key bitmap of a join's build side. A row counts once for each such predicate.
    pub rows_by_keys: AtomicU64,
    /// The number of pages found in the memory cache.
    pub pages_memory: AtomicU64,
    /// The number of pages read from this node's disk cache.
    pub pages_disk: AtomicU64,
    /// The number of pages fetched from storage.
    pub pages_remote: AtomicU64,
    /// The decoded size of the pages found in the memory cache.
    pub bytes_memory: AtomicU64,
    /// The encoded bytes read from this node's disk cache.
    pub bytes_disk: AtomicU64,
    /// The encoded bytes fetched from storage.
    pub bytes_remote: AtomicU64,
    /// The decoded bytes examined: the whole of each predicate column, and the returned rows' share of each other column.
    pub bytes_touched: AtomicU64,
}

impl ScanCounters {
    pub(crate) fn add(counter: &AtomicU64, n: usize) {
        counter.fetch_add(n as u64, Ordering::Relaxed);
    }

    /// Counts a page read from a cache tier. `moved` is its encoded size; a page from memory counts with its decoded size.
    pub fn page(&self, tier: Tier, moved: u64, page: &dyn Array) {
        match tier {
            Tier::Memory => {
                self.pages_memory.fetch_add(1, Ordering::Relaxed);
                Self::add(&self.bytes_memory, page.get_buffer_memory_size());
            }
            Tier::Disk => {
                self.pages_disk.fetch_add(1, Ordering::Relaxed);
                self.bytes_disk.fetch_add(moved, Ordering::Relaxed);
            }
            Tier::Remote => self.remote(moved),
        }
    }

    /// Counts a page or an answer of `moved` bytes from storage.
    pub fn remote(&self, moved: u64) {
        self.pages_remote.fetch_add(1, Ordering::Relaxed);
        self.bytes_remote.fetch_add(moved, Ordering::Relaxed);
    }

    /// Adds the fraction `used / rows` of the columns' memory size to the scan's counter of bytes examined.
    pub(crate) fn touched<'a>(&self, columns: impl Iterator<Item = &'a ArrayRef>, used: usize, rows: usize) {
        let bytes: usize = columns.map(|column| column.get_buffer_memory_size()).sum();
        Self::add(&self.bytes_touched, (bytes as u64 * used as u64 / rows.max(1) as u64) as usize);
    }

    /// Returns every counter's value with the name that it is shown under.
    pub fn all(&self) -> [(&'static str, u64); 18] {
        let read = |c: &AtomicU64| c.load(Ordering::Relaxed);
        [
            ("row_groups", read(&self.row_groups)),
            ("row_groups_pruned", read(&self.row_groups_pruned)),
            ("segments_pruned", read(&self.segments_pruned)),
            ("row_groups_filtered", read(&self.row_groups_filtered)),
            ("row_groups_pushed", read(&self.row_groups_pushed)),
            ("rows_scanned", read(&self.rows_scanned)),
            ("rows_by_index", read(&self.rows_by_index)),
            ("rows_filtered", read(&self.rows_filtered)),
            ("rows_delta", read(&self.rows_delta)),
            ("rows_tabulated", read(&self.rows_tabulated)),
            ("rows_by_keys", read(&self.rows_by_keys)),
            ("pages_memory", read(&self.pages_memory)),
            ("pages_disk", read(&self.pages_disk)),
            ("pages_remote", read(&self.pages_remote)),
            ("bytes_memory", read(&self.bytes_memory)),
            ("bytes_disk", read(&self.bytes_disk)),
            ("bytes_remote", read(&self.bytes_remote)),
            ("bytes_touched", read(&self.bytes_touched)),
        ]
    }
}
