//! What a SERIALIZABLE transaction has read, for the log to certify.
//!
//! Every scan records what it reads before reading: its whole table, or the rows with certain primary keys. Reads still count after a
//! rollback to a savepoint, so all copies of a transaction share one read set.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quire_types::{KeyAssert, RowId, TableId, TableRead};
use roaring::RoaringTreemap;

/// The most rows and keys of one table that a read set lists individually, at 12 bytes of log each. Beyond that the whole table counts as
/// read.
const NAMED_MAX: usize = 65_536;
/// The most rows of one table in a [`ReadSample`]. A sample is checked after each statement, so its size must not grow with the
/// transaction.
const SAMPLED_ROWS_MAX: usize = 256;

/// The reads of one transaction.
#[derive(Debug, Default)]
pub struct Reads {
    tables: Mutex<BTreeMap<TableId, TableReads>>,
}

/// The part of a transaction's read set that concerns one table.
#[derive(Debug, Default)]
struct TableReads {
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
    /// The keys that were not found, without duplicates.
    pub values: RecordBatch,
}

/// A sample of a transaction's reads of one table, small enough to check before the commit.
pub struct ReadSample {
    pub table: TableId,
    pub whole: bool,
    /// The ids of some rows that were read, in ascending order.
    pub rows: Vec<RowId>,
    /// The keys that the last unsuccessful lookup did not find.
    pub absent: Option<AbsentKeys>,
}

/// The handle through which the scans of one table add to a transaction's read set.
#[derive(Clone, Debug)]
pub struct TableReadSet {
    reads: Arc<Reads>,
    table: TableId,
    /// The version of the table's committed definition.
    version: u64,
}

impl TableReadSet {
    pub fn new(reads: Arc<Reads>, table: TableId, version: u64) -> TableReadSet {
        TableReadSet { reads, table, version }
    }

    /// The version of the table's committed definition.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version
    }

    fn with<T>(&self, change: impl FnOnce(&mut TableReads) -> T) -> T {
        let mut tables = self.reads.tables.lock();
        change(tables.entry(self.table).or_insert_with(|| TableReads { version: self.version, ..TableReads::default() }))
    }

    /// Whether a SERIALIZABLE transaction's read set already covers the whole table.
    #[inline]
    pub fn is_whole(&self) -> bool {
        self.with(|of| of.whole)
    }

    /// Whether the transaction has read anything of the table.
    pub fn has_read(&self) -> bool {
        self.with(|of| of.whole || !of.rows.is_empty() || !of.absent.is_empty())
    }

    /// Records in a SERIALIZABLE transaction's read set that the whole table is read.
    pub fn note_whole(&self) {
        self.with(|of| *of = TableReads { version: of.version, whole: true, ..TableReads::default() });
    }

    /// Records a lookup of keys: the committed rows that were found, and the keys that were absent.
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

    /// Stores the values of the keys that were passed to [`TableReadSet::note_keys`] as absent, for a conflict check before the commit.
    pub fn note_absent_values(&self, absent: AbsentKeys) {
        self.with(|of| of.last_absent = Some(absent));
    }
}

impl Reads {
    /// Returns a sample of the reads of each table that the transaction has read.
    pub fn samples(&self) -> Vec<ReadSample> {
        let sample = |(table, of): (&TableId, &TableReads)| ReadSample {
            table: *table,
            whole: of.whole,
            rows: of.rows.iter().take(SAMPLED_ROWS_MAX).map(RowId).collect(),
            absent: of.last_absent.clone(),
        };
        let mut samples: Vec<ReadSample> = self.tables.lock().iter().map(sample).collect();
        samples.retain(|sample| sample.whole || !sample.rows.is_empty() || sample.absent.is_some());
        samples
    }

    /// Adds the transaction's read set to the reads that a commit sends to the log.
    pub fn add_to(&self, commit: &mut BTreeMap<TableId, TableRead>) {
        for (table, of) in self.tables.lock().iter() {
            let read = commit.entry(*table).or_insert_with(|| TableRead { table: *table, version: of.version, ..TableRead::default() });
            read.whole = of.whole;
            read.rows = of.rows.iter().map(RowId).collect();
            read.absent = of.absent.iter().copied().collect();
        }
    }
}
