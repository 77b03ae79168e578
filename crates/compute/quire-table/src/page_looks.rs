//! Decides from access counts when a page is worth an in-memory index, or worth being read whole.

use std::collections::HashMap;

use parking_lot::Mutex;
use quire_types::PageId;

/// The lower end of the range for the number of scans after which a page gets an in-memory index. Building one costs as much as some
/// hundred scans; using a range keeps a table's pages from being indexed all at once.
const LOOKS_MIN: u32 = 32;
const LOOKS_MAX: u32 = 256;
/// The number of partial reads after which a page is read whole, if its column fits in memory.
const FITTING_LOOKS: u32 = 4;
/// The number of partial reads of an uncached page over which its reuse distance is averaged, to decide whether to read it whole. Applies
/// if its column does not fit in memory.
const REUSE_LOOKS: u32 = 16;
/// Up to this many rows are sorted in a few milliseconds, so their in-memory index is built at the first lookup.
const QUICK_ROWS_MAX: usize = 32_768;
/// The most pages whose accesses are counted, at about 40 bytes each. Beyond that all counts are reset.
const PAGES_MAX: usize = 100_000;

/// Counts the accesses to pages that are not cached or have no in-memory index.
#[derive(Default)]
pub(crate) struct PageAccessCounts(Mutex<AccessCounts>);

#[derive(Default)]
struct AccessCounts {
    /// Each page's number of accesses, and the running total of bytes missed in the cache (`missed_bytes`) at its first access.
    pages: HashMap<PageId, (u32, u64)>,
    /// The total size of the uncached pages that were accessed, counted once for each access.
    missed_bytes: u64,
}

impl AccessCounts {
    /// Counts an access to a page. Every `looks_max` accesses, resets the count and returns the bytes of all cache misses since the first
    /// of them.
    fn count(&mut self, page: PageId, looks_max: u32) -> Option<u64> {
        if self.pages.len() >= PAGES_MAX {
            self.pages.clear();
        }
        let (looks, since) = self.pages.entry(page).or_default();
        if *looks == 0 {
            *since = self.missed_bytes;
        }
        *looks = (*looks + 1) % looks_max;
        (*looks == 0).then(|| self.missed_bytes - *since)
    }
}

impl PageAccessCounts {
    /// Records that a scan has read `rows` rows for lack of an index, and returns whether an in-memory index is now worth building. One
    /// slow scan is reason enough, but not again after the cache has had no room for that index.
    pub(crate) fn is_run_due(&self, run: PageId, rows: usize, is_look_quick: bool) -> bool {
        let spread = (run.segment.0 as u32).wrapping_add(run.row_group).wrapping_mul(0x9E37_79B9) >> 16;
        let mut looks = self.0.lock();
        let is_due_at_first = (!is_look_quick || rows <= QUICK_ROWS_MAX) && !looks.pages.contains_key(&run);
        looks.count(run, LOOKS_MIN + spread % (LOOKS_MAX - LOOKS_MIN)).is_some() || is_due_at_first
    }

    /// Records an access to an uncached page, and returns whether it is now worth reading whole. If its column does not fit in memory, the
    /// pages missed between two of its accesses must fit in `room`.
    pub(crate) fn is_whole_due(&self, page: PageId, bytes: u64, room: Option<u64>) -> bool {
        let mut looks = self.0.lock();
        looks.missed_bytes += bytes;
        match room {
            None => looks.count(page, FITTING_LOOKS).is_some(),
            Some(room) => looks.count(page, REUSE_LOOKS).is_some_and(|missed| missed / u64::from(REUSE_LOOKS) <= room),
        }
    }
}

#[cfg(test)]
mod tests {
    use quire_types::{ColumnId, SegmentId};

    use super::*;

    #[test]
    fn of_a_large_table_only_hot_pages_are_read_whole() {
        let looks = PageAccessCounts::default();
        let is_due = |row_group| looks.is_whole_due(PageId { segment: SegmentId(1), row_group, column: ColumnId(1) }, 1, Some(10));
        assert!(!(0..10_000).any(|look| is_due(look % 100)));
        assert!((0..100).any(|look| is_due(100 + look % 5)));
    }
}
