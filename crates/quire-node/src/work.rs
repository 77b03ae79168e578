//! Counters of a statement's scans and retries.

/// The counts of rows, pages, bytes and retries of a session's last statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// The number of times that the statement was retried on a new snapshot after a conflict.
    pub retries: u64,
    /// The number of rows that the statement's scans examined.
    pub rows_scanned: u64,
    /// Pages found decoded in memory.
    pub pages_memory: u64,
    /// Pages from this node's disk.
    pub pages_disk: u64,
    /// Pages from storage.
    pub pages_remote: u64,
    /// Decoded bytes of pages found in memory.
    pub bytes_memory: u64,
    /// Encoded bytes from this node's disk.
    pub bytes_disk: u64,
    /// Encoded bytes from storage.
    pub bytes_remote: u64,
}
