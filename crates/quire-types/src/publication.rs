//! What is published of a table for Iceberg's readers, as `quire_iceberg` shows it.

use crate::{LogTime, Lsn, TableId};

/// The newest Iceberg snapshot of a table, or why there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Publication {
    /// The table.
    pub table: TableId,
    /// The URL of its metadata file; empty if the table is left out.
    pub location: String,
    /// That file's JSON, where it was asked for.
    pub metadata: String,
    /// The snapshot's id: it has the commits up to this LSN.
    pub lsn: Lsn,
    /// When it was taken.
    pub at: LogTime,
    /// The table is not at the commit of its database's other tables.
    pub is_late: bool,
    /// Bytes of the converted copies that stand in for segments.
    pub copied_bytes: u64,
    /// A sentence for each thing that is left out or late.
    pub omissions: Vec<String>,
}
