//! What a SERIALIZABLE transaction has read, for the log to certify.
//!
//! Each read is recorded in two ways, and the log accepts a table's reads if either is unchanged: by primary keys or else as the whole
//! table, which needs nothing from writers, and as [regions](Region), which need the writers' footprints. Reads still count after a
//! rollback to a savepoint, so all copies of a transaction share one read set.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quire_types::{ColumnMask, KeyAssert, READ_REGIONS_MAX, Region, RowId, TableId, TableRead};
use roaring::RoaringTreemap;

/// The most rows and keys of one table that a read set lists individually, at 12 bytes of log each. Beyond that the whole table counts as
/// read.
const NAMED_MAX: usize = 65_536;
/// The most rows, and the most keys, of one table in a sample. A sample is checked after each statement, so its size must not grow with the
/// transaction.
const SAMPLED_MAX: usize = 256;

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
    regions: Vec<Region>,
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

    /// Whether the transaction has read the table in another way than by keys, so that recording more keys is useless.
    #[inline]
    pub fn is_whole(&self) -> bool {
        self.with(|of| of.whole)
    }

    /// Whether the transaction has read anything of the table.
    pub fn has_read(&self) -> bool {
        self.with(|of| of.whole || !of.rows.is_empty() || !of.absent.is_empty())
    }

    /// Records a read that depends on every row and column of the table.
    pub fn note_everything(&self) {
        self.note_unkeyed();
        self.note_region(Region::all_rows(ColumnMask::ALL));
    }

    /// Records a read that is not by keys. The caller also records the read's regions.
    pub fn note_unkeyed(&self) {
        self.with(|of| (of.whole, of.rows, of.absent) = (true, RoaringTreemap::new(), BTreeSet::new()));
    }

    /// Records a lookup of keys: the committed rows that were found, and the keys that were absent. The caller also records the lookup's
    /// regions.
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
            self.note_unkeyed();
        }
    }

    /// Records a region that was read.
    pub fn note_region(&self, region: Region) {
        self.with(|of| {
            if of.regions.last().is_none_or(|last| !last.contains(&region)) {
                of.regions.push(region);
            }
            // Joining at twice the limit keeps the cost for each region constant.
            if of.regions.len() > 2 * READ_REGIONS_MAX {
                Region::reduce(&mut of.regions, READ_REGIONS_MAX);
            }
        });
    }
}

impl Reads {
    /// Returns the reads of each table with a part of their rows and keys, small enough to check before the commit.
    pub fn samples(&self) -> Vec<TableRead> {
        let mut samples = BTreeMap::new();
        self.add_first(SAMPLED_MAX, &mut samples);
        samples.into_values().filter(|sample| !sample.is_empty()).collect()
    }

    /// Adds the transaction's read set to the reads that a commit sends to the log.
    pub fn add_to(&self, commit: &mut BTreeMap<TableId, TableRead>) {
        self.add_first(NAMED_MAX, commit);
    }

    fn add_first(&self, count_max: usize, reads: &mut BTreeMap<TableId, TableRead>) {
        for (table, of) in self.tables.lock().iter_mut() {
            let read = reads.entry(*table).or_insert_with(|| TableRead { table: *table, version: of.version, ..TableRead::default() });
            Region::reduce(&mut of.regions, READ_REGIONS_MAX);
            read.whole = of.whole;
            read.rows = of.rows.iter().take(count_max).map(RowId).collect();
            read.absent = of.absent.iter().take(count_max).copied().collect();
            read.regions = of.regions.clone();
        }
    }
}
