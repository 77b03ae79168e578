//! The tables whose delta this node has read lately. The leader sends new rows along with snapshots only for these.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_proto::v1;
use quire_types::TableId;

/// How long a table counts as read. A later read of its new rows takes one more round trip.
const READ_FOR: Duration = Duration::from_secs(10);
/// The most tables that a snapshot request lists. A node that reads more asks for the rows of all tables.
const LISTED_MAX: usize = 256;

/// The time of the last read of each table's delta.
#[derive(Debug, Default)]
pub(crate) struct ReadTables(Mutex<BTreeMap<TableId, Instant>>);

impl ReadTables {
    pub(crate) fn note(&self, table: TableId) {
        self.0.lock().insert(table, clock::now());
    }

    /// Returns the tables for the next snapshot request, and forgets those that were not read lately.
    pub(crate) fn interest(&self) -> v1::Interest {
        let (mut tables, now) = (self.0.lock(), clock::now());
        tables.retain(|_, read| now.saturating_duration_since(*read) < READ_FOR);
        match tables.len() <= LISTED_MAX {
            true => v1::Interest { tables: tables.keys().map(|table| table.0).collect(), reads_all: false },
            false => v1::Interest { tables: vec![], reads_all: true },
        }
    }
}
