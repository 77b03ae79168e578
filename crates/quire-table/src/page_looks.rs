//! When a page is worth an index, or worth being in memory: by how often it has been looked into without.

use std::collections::HashMap;

use parking_lot::Mutex;
use quire_types::PageId;

/// To sort a page takes as long as to go through it some hundred times. So it is sorted when it has been gone through so often, those of a table not
/// all at once.
const LOOKS_MIN: u32 = 32;
const LOOKS_MAX: u32 = 256;
/// After so many looks into parts of it, a page is read whole if its column fits in memory.
const FITTING_LOOKS: u32 = 4;
/// Of any other page, so many looks tell how soon it is used again.
const REUSE_LOOKS: u32 = 16;
/// Fewer values are sorted in a few milliseconds.
const QUICK_ROWS_MAX: usize = 32_768;
/// Pages that are counted for, at some 40 bytes each; then all begin anew.
const PAGES_MAX: usize = 100_000;

/// How often pages were looked into since they were last due.
#[derive(Default)]
pub(crate) struct PageLooks(Mutex<Looks>);

#[derive(Default)]
struct Looks {
    /// For each page the looks, and `missed_bytes` at the first of them.
    pages: HashMap<PageId, (u32, u64)>,
    /// The bytes of all pages that were looked into outside memory, once for each look.
    missed_bytes: u64,
}

impl Looks {
    /// Counts a look. After `looks_max` of them it begins anew, and gives the bytes that were missed meanwhile.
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

impl PageLooks {
    /// Takes note that a scan has gone through so many rows for want of a run; whether one in memory is worth making by now. Where a look
    /// is slow the first one is reason enough; but not again after the cache has had no room for the run.
    pub(crate) fn is_run_due(&self, run: PageId, rows: usize, is_look_quick: bool) -> bool {
        let spread = (run.segment.0 as u32).wrapping_add(run.row_group).wrapping_mul(0x9E37_79B9) >> 16;
        let mut looks = self.0.lock();
        let is_due_at_first = (!is_look_quick || rows <= QUICK_ROWS_MAX) && !looks.pages.contains_key(&run);
        looks.count(run, LOOKS_MIN + spread % (LOOKS_MAX - LOOKS_MIN)).is_some() || is_due_at_first
    }

    /// Takes note of one more look into a page that is not in memory; whether it is worth to be read whole by now. Of a column that does
    /// not fit in memory, a page is worth that if the pages that are missed between two of its looks fit in `room`.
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
        let looks = PageLooks::default();
        let is_due = |row_group| looks.is_whole_due(PageId { segment: SegmentId(1), row_group, column: ColumnId(1) }, 1, Some(10));
        assert!(!(0..10_000).any(|look| is_due(look % 100)));
        assert!((0..100).any(|look| is_due(100 + look % 5)));
    }
}
