//! What a SERIALIZABLE transaction has read, for the log to certify.
//!
//! Every scan says what it reads before it reads it: its table, or the rows that have certain primary keys. What a transaction learnt
//! stays learnt when it goes back to a savepoint, so the copies of a transaction share one of these.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quire_types::{KeyAssert, RowId, TableId, TableRead};
use roaring::RoaringTreemap;

/// Rows and keys of one table that are named one by one; more, and the whole table counts as read. They are 12 bytes of log each.
const NAMED_MAX: usize = 65_536;
/// Rows of one table in a [`ReadSample`]. A sample is checked after each statement, so its size must not grow with the transaction.
const SAMPLED_ROWS_MAX: usize = 256;

/// The reads of one transaction.
#[derive(Debug, Default)]
pub struct Reads {
    tables: Mutex<BTreeMap<TableId, OfTable>>,
}

/// What was read of one table.
#[derive(Debug, Default)]
struct OfTable {
    version: u64,
    whole: bool,
    rows: RoaringTreemap,
    absent: BTreeSet<KeyAssert>,
    last_absent: Option<AbsentKeys>,
}

/// Values of a unique key that no row had.
#[derive(Clone, Debug)]
pub struct AbsentKeys {
    pub ordinal: u32,
    /// No two are equal.
    pub values: RecordBatch,
}

/// A part of what was read of one table, small enough to check before the commit.
pub struct ReadSample {
    pub table: TableId,
    pub whole: bool,
    /// Ascending.
    pub rows: Vec<RowId>,
    /// Of the last lookup that has missed keys.
    pub absent: Option<AbsentKeys>,
}

/// Where the scans of one table say what they read.
#[derive(Clone, Debug)]
pub struct ReadsOf {
    reads: Arc<Reads>,
    table: TableId,
    /// The version of the table's committed definition.
    version: u64,
}

impl ReadsOf {
    pub fn new(reads: Arc<Reads>, table: TableId, version: u64) -> ReadsOf {
        ReadsOf { reads, table, version }
    }

    /// The version of the table's committed definition.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version
    }

    fn with<T>(&self, change: impl FnOnce(&mut OfTable) -> T) -> T {
        let mut tables = self.reads.tables.lock();
        change(tables.entry(self.table).or_insert_with(|| OfTable { version: self.version, ..OfTable::default() }))
    }

    /// True when more of it cannot be read.
    #[inline]
    pub fn is_whole(&self) -> bool {
        self.with(|of| of.whole)
    }

    /// Whether anything of it was read.
    pub fn has_read(&self) -> bool {
        self.with(|of| of.whole || !of.rows.is_empty() || !of.absent.is_empty())
    }

    /// All of it is read.
    pub fn note_whole(&self) {
        self.with(|of| *of = OfTable { version: of.version, whole: true, ..OfTable::default() });
    }

    /// Keys are looked up: the committed rows that have them, and the keys that none has.
    pub fn note_keys(&self, rows: impl IntoIterator<Item = u64>, absent: impl IntoIterator<Item = KeyAssert>) {
        let many = self.with(|of| {
            if of.whole {
                return false;
            }
            of.rows.extend(rows);
            of.absent.extend(absent);
            of.rows.len() as usize + of.absent.len() > NAMED_MAX
        });
        if many {
            self.note_whole();
        }
    }

    /// Keeps the values of keys that [`ReadsOf::note_keys`] has got as absent, for the sample.
    pub fn note_absent_values(&self, absent: AbsentKeys) {
        self.with(|of| of.last_absent = Some(absent));
    }
}

impl Reads {
    /// A sample for each table that was read.
    pub fn samples(&self) -> Vec<ReadSample> {
        let sample = |(table, of): (&TableId, &OfTable)| ReadSample {
            table: *table,
            whole: of.whole,
            rows: of.rows.iter().take(SAMPLED_ROWS_MAX).map(RowId).collect(),
            absent: of.last_absent.clone(),
        };
        let mut samples: Vec<ReadSample> = self.tables.lock().iter().map(sample).collect();
        samples.retain(|sample| sample.whole || !sample.rows.is_empty() || sample.absent.is_some());
        samples
    }

    /// Adds what was read to what a commit asserts.
    pub fn add_to(&self, commit: &mut BTreeMap<TableId, TableRead>) {
        for (table, of) in self.tables.lock().iter() {
            let read = commit.entry(*table).or_insert_with(|| TableRead { table: *table, version: of.version, ..TableRead::default() });
            read.whole = of.whole;
            read.rows = of.rows.iter().map(RowId).collect();
            read.absent = of.absent.iter().copied().collect();
        }
    }
}
