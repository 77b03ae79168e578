//! Counters of a statement's scans and retries.

/// What a session's last statement did below SQL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// Snapshots it was tried on again after losing to another transaction.
    pub retries: u64,
    /// Rows that its scans looked at.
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
