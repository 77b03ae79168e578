//! The Iceberg publication status of a table, as `quire_iceberg` shows it.

use crate::{LogTime, Lsn, TableId};

/// A table's newest Iceberg snapshot, or the reason that there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Publication {
    pub table: TableId,
    /// The URL of the table's Iceberg metadata file; empty if the table is not published.
    pub location: String,
    /// The JSON of the Iceberg metadata file, if the request asked for it.
    pub metadata: String,
    /// The Iceberg snapshot's id, which is the LSN of the last commit that the snapshot includes.
    pub lsn: Lsn,
    /// The time of the Iceberg snapshot.
    pub at: LogTime,
    /// Whether the table's Iceberg snapshot lags behind the other tables of its database.
    pub is_late: bool,
    /// The size of the converted data files that are published in place of segments.
    pub copied_bytes: u64,
    /// A message for each item that is missing from the table's Iceberg snapshot or lags behind.
    pub omissions: Vec<String>,
}
