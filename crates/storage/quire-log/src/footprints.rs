//! The footprints of recent writes, against which the regions of a SERIALIZABLE transaction's reads are tested.

use std::collections::{BTreeMap, VecDeque};

use quire_types::{Lsn, Region, TableId};

/// The number of regions that are retained, of all tables together: about 40 MB with three key columns. A transaction that is older than
/// the retained footprints is certified without regions.
pub(crate) const REGIONS_MAX: usize = 250_000;
/// The number of regions that an eviction leaves, so that one range deletion covers many commits.
const REGIONS_LEFT: usize = REGIONS_MAX / 10 * 9;

/// The regions of the old and new rows of one commit in one table.
#[derive(Clone, Debug, PartialEq)]
pub struct Footprint {
    pub lsn: Lsn,
    pub table: TableId,
    /// The LSN of the table's write before this one. The chain of these LSNs shows whether a write without a footprint lies in between.
    pub previous: Lsn,
    pub regions: Vec<Region>,
}

/// The result of testing the regions of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Unchanged,
    /// A write overlaps the read, or has no retained footprint.
    Changed,
    /// The test has used up its comparisons.
    Undecided,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Footprints {
    /// Each table's footprints in log order. No queue is empty.
    tables: BTreeMap<TableId, VecDeque<Footprint>>,
    /// The LSN and the table of every footprint, in log order.
    order: VecDeque<(Lsn, TableId)>,
    regions: usize,
}

impl Footprints {
    /// Adds a footprint, which must not be older than any other.
    pub(crate) fn add(&mut self, footprint: Footprint) {
        assert!(self.order.back().is_none_or(|(last, _)| *last <= footprint.lsn), "footprints come in log order");
        // Only footprints of the same commit can follow this one, so the search begins at the end.
        let at = self.order.iter().rposition(|other| *other < (footprint.lsn, footprint.table)).map_or(0, |before| before + 1);
        self.order.insert(at, (footprint.lsn, footprint.table));
        self.regions += footprint.regions.len();
        self.tables.entry(footprint.table).or_default().push_back(footprint);
    }

    /// Evicts the footprints of the oldest commits if there are too many. Returns the LSN up to which footprints were evicted.
    pub(crate) fn trim(&mut self) -> Option<Lsn> {
        let mut through = None;
        if self.regions <= REGIONS_MAX {
            return through;
        }
        while let Some((lsn, table)) = self.order.pop_front_if(|(lsn, _)| self.regions > REGIONS_LEFT || through == Some(*lsn)) {
            let queue = self.tables.get_mut(&table).expect("every listed footprint is retained");
            self.regions -= queue.pop_front().map_or(0, |footprint| footprint.regions.len());
            if queue.is_empty() {
                self.tables.remove(&table);
            }
            through = Some(lsn);
        }
        through
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Footprint> {
        self.tables.values().flatten()
    }

    /// Tests whether the writes to a table after `snapshot`, of which the last is at `last_write`, have left the regions `read` unchanged.
    /// Each comparison of two regions is subtracted from `comparisons`.
    pub(crate) fn test(&self, table: TableId, (snapshot, last_write): (Lsn, Lsn), read: &[Region], comparisons: &mut usize) -> Verdict {
        let (mut next, mut newest_first) = (last_write, self.tables.get(&table).into_iter().flat_map(|queue| queue.iter().rev()));
        while next > snapshot {
            let Some(footprint) = newest_first.next().filter(|footprint| footprint.lsn == next) else { return Verdict::Changed };
            let Some(left) = comparisons.checked_sub(footprint.regions.len() * read.len()) else { return Verdict::Undecided };
            *comparisons = left;
            if footprint.regions.iter().any(|written| read.iter().any(|read| read.overlaps(written))) {
                return Verdict::Changed;
            }
            next = footprint.previous;
        }
        Verdict::Unchanged
    }
}
