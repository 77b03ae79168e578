//! What each database has used on this node, hour by hour, until the node has added it to the table behind `quire_usage`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use quire_client::View;
use quire_kit::{clock, random};
use quire_types::{DatabaseId, SegmentId};

use crate::open_sessions::OpenSession;

/// The schema in `template1` that has the table of usage.
pub const USAGE_SCHEMA: &str = "pg_quire";
pub const USAGE_TABLE: &str = "usage";
pub const HOUR_SECONDS: u64 = 3600;
/// The most hours of databases that wait for storage, in some 15 MiB. Further ones are not counted.
const UNSENT_MAX: usize = 100_000;

/// The work of some statements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub statements: u64,
    pub microseconds: u64,
    pub bytes_read: u64,
    pub bytes_written: u64,
}

impl Usage {
    fn include(&mut self, more: Usage) {
        self.statements = self.statements.saturating_add(more.statements);
        self.microseconds = self.microseconds.saturating_add(more.microseconds);
        self.bytes_read = self.bytes_read.saturating_add(more.bytes_read);
        self.bytes_written = self.bytes_written.saturating_add(more.bytes_written);
    }
}

/// What one database has used in one hour.
#[derive(Clone, Debug)]
pub struct HourOfUse {
    /// The start of the hour, in seconds since 1970.
    pub hour: u64,
    pub database: DatabaseId,
    /// The name under which a session has known the database, which may be dropped by now.
    pub name: String,
    pub usage: Usage,
}

/// Counts that are written under one random id until that has succeeded, so that a repeated write counts once.
pub struct Batch {
    pub id: i64,
    /// The counts, sorted by hour and database.
    pub hours: Vec<HourOfUse>,
}

/// The counts of a node that are not known to be stored.
#[derive(Default)]
pub struct Meter(Mutex<Books>);

#[derive(Default)]
struct Books {
    unsent: BTreeMap<(u64, DatabaseId), HourOfUse>,
    sent: Option<Arc<Batch>>,
}

impl Meter {
    /// Adds a session's work to the current hour of its database.
    pub fn count(&self, session: &OpenSession, database: DatabaseId, usage: Usage) {
        // A monitor writes the usage. If that counted, no node would ever be idle.
        if session.is_monitor || usage == Usage::default() {
            return;
        }
        let hour = clock::wall().as_secs() / HOUR_SECONDS * HOUR_SECONDS;
        let mut books = self.0.lock();
        if let Some(known) = books.unsent.get_mut(&(hour, database)) {
            known.usage.include(usage);
        } else if books.unsent.len() < UNSENT_MAX {
            books.unsent.insert((hour, database), HourOfUse { hour, database, name: session.database.clone(), usage });
            if books.unsent.len() == UNSENT_MAX {
                tracing::warn!("too much usage waits for storage: further hours of databases are not counted until it is stored");
            }
        }
    }

    /// Returns the batch to write: the last one until it is settled, and then the counts since. Returns `None` if there are none.
    pub fn batch(&self) -> Option<Arc<Batch>> {
        let mut books = self.0.lock();
        if books.sent.is_none() && !books.unsent.is_empty() {
            let hours = std::mem::take(&mut books.unsent).into_values().collect();
            books.sent = Some(Arc::new(Batch { id: (random::u64() >> 1) as i64, hours }));
        }
        books.sent.clone()
    }

    /// Forgets the batch with this id.
    pub fn settle(&self, id: i64) {
        self.0.lock().sent.take_if(|batch| batch.id == id);
    }
}

/// Returns a database's size, as `quire_databases.bytes` has it. `view` is a snapshot of all databases.
pub fn stored_bytes(view: &View, id: DatabaseId) -> u64 {
    let mut segments: HashMap<SegmentId, u64> = HashMap::new();
    let mut delta_bytes = 0;
    for rows in view.catalog.tables_in(id).filter_map(|table| view.tables.get(&table)) {
        segments.extend(rows.segments.sizes());
        delta_bytes += rows.delta_bytes();
    }
    segments.values().sum::<u64>() + delta_bytes
}

#[cfg(test)]
mod tests {
    use quire_settings::options::SessionOptions;

    use super::*;
    use crate::cancel::CancelHandle;

    const STATEMENT: Usage = Usage { statements: 1, microseconds: 5, bytes_read: 0, bytes_written: 0 };

    fn session(is_monitor: bool) -> OpenSession {
        OpenSession::new(&SessionOptions { is_monitor, ..SessionOptions::default() }, Arc::default(), CancelHandle::default())
    }

    fn statements(batch: &Batch) -> u64 {
        batch.hours.iter().map(|hour| hour.usage.statements).sum()
    }

    #[test]
    fn a_batch_is_repeated_until_it_is_settled() {
        let meter = Meter::default();
        for database in [1, 2, 1] {
            meter.count(&session(false), DatabaseId(database), STATEMENT);
        }
        let first = meter.batch().expect("statements have run");
        assert_eq!(statements(&first), 3);
        meter.count(&session(false), DatabaseId(1), STATEMENT);
        assert!(meter.batch().is_some_and(|again| Arc::ptr_eq(&again, &first)));
        meter.settle(first.id);
        let second = meter.batch().expect("another statement has run");
        assert_eq!(statements(&second), 1);
        meter.settle(first.id);
        assert!(meter.batch().is_some_and(|again| again.id == second.id), "a late answer settles no other batch");
        meter.settle(second.id);
        assert!(meter.batch().is_none());
    }

    #[test]
    fn monitors_and_empty_counts_leave_a_node_idle() {
        let meter = Meter::default();
        meter.count(&session(true), DatabaseId(1), STATEMENT);
        meter.count(&session(false), DatabaseId(1), Usage::default());
        assert!(meter.batch().is_none());
    }
}
