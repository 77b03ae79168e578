//! Counters of a statement's scans and retries.

/// The counts of rows, pages, bytes and retries of a session's last statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// The number of times that the statement was retried on a new snapshot after a conflict.
    pub retries: u64,
    /// The number of rows that the statement's scans examined.
    pub rows_scanned: u64,
    /// The number of pages that a statement found decoded in the memory cache.
    pub pages_memory: u64,
    /// The number of pages that a statement read from this node's disk cache.
    pub pages_disk: u64,
    /// The number of pages that a statement fetched from storage.
    pub pages_remote: u64,
    /// The decoded bytes of the pages that a statement found in the memory cache.
    pub bytes_memory: u64,
    /// The encoded bytes that a statement read from this node's disk cache.
    pub bytes_disk: u64,
    /// The encoded bytes that a statement fetched from storage.
    pub bytes_remote: u64,
}
