//! When a page is worth an index, or worth being in memory: by how often it has been looked into without.

use std::collections::HashMap;

use parking_lot::Mutex;
use quire_types::PageId;

/// To sort a page takes as long as to go through it some hundred times. So it is sorted when it has been gone through so often, those of a table not
/// all at once.
const LOOKS_MIN: u32 = 32;
const LOOKS_MAX: u32 = 256;
/// After so many looks into its strips a page counts as one in use, which is worth its memory.
const STRIP_LOOKS: u32 = 16;
/// Fewer values are sorted in a few milliseconds.
const QUICK_ROWS_MAX: usize = 32_768;
/// Pages that are counted for, at some 40 bytes each; then all begin anew.
const PAGES_MAX: usize = 100_000;

/// How often pages were looked into since they were last due.
#[derive(Default)]
pub(crate) struct PageLooks(Mutex<HashMap<PageId, u32>>);

impl PageLooks {
    /// Takes note of one more look for values in a page of so many rows; whether it is worth an order by now.
    pub(crate) fn is_order_due(&self, page: PageId, rows: usize) -> bool {
        rows <= QUICK_ROWS_MAX || self.is_due(page, false)
    }

    /// Likewise for a GIN index. Where a look is slow the first one is reason enough; but not again after the cache has had no room for it.
    pub(crate) fn is_index_due(&self, page: PageId, rows: usize, is_look_quick: bool) -> bool {
        self.is_due(page, !is_look_quick || rows <= QUICK_ROWS_MAX)
    }

    /// Takes note of one more look into a page that is not in memory; whether it is worth to be read whole by now.
    pub(crate) fn is_whole_due(&self, page: PageId) -> bool {
        self.is_due_after(page, false, STRIP_LOOKS)
    }

    fn is_due(&self, page: PageId, at_first: bool) -> bool {
        let spread = (page.segment.0 as u32).wrapping_add(page.row_group).wrapping_mul(0x9E37_79B9) >> 16;
        self.is_due_after(page, at_first, LOOKS_MIN + spread % (LOOKS_MAX - LOOKS_MIN))
    }

    fn is_due_after(&self, page: PageId, at_first: bool, looks_max: u32) -> bool {
        let mut pages = self.0.lock();
        if pages.len() >= PAGES_MAX {
            pages.clear();
        }
        let is_first = !pages.contains_key(&page);
        let looks = pages.entry(page).or_default();
        *looks += 1;
        let is_due = is_first && at_first || *looks > looks_max;
        if is_due {
            *looks = 0;
        }
        is_due
    }
}
