//! Decides which pages of scans enter the memory tier.
//!
//! A small scan's pages always enter. The pages of a larger scan that fits in the tier take free memory, and evict other pages only if
//! another scan has missed them a short while ago. A scan of more than the memory leaves the tier as it is.

use std::collections::HashMap;

use quire_types::{PageId, ScanExtent};

/// A scan is small up to the memory tier's capacity divided by this number.
const SMALL_ONE_IN: usize = 8;
/// The size with which a small page counts, which bounds the number of pages that are remembered.
const COUNTED_BYTES_MIN: usize = 64 << 10;

/// The size and the use of the memory tier, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct Room {
    pub(crate) capacity: usize,
    pub(crate) used: usize,
}

impl Room {
    /// Whether a page enters without evicting others. The tier's shards fill unevenly, so some of its capacity does not count.
    pub(crate) fn is_free_for(self, page_bytes: usize) -> bool {
        self.used + page_bytes <= self.capacity - self.capacity / SMALL_ONE_IN
    }

    pub(crate) fn counts_as_small(self, scan: ScanExtent) -> bool {
        scan.bytes as usize <= self.capacity / SMALL_ONE_IN
    }
}

/// The pages that scans have missed lately, each with the id of the last such scan.
#[derive(Default)]
pub(crate) struct Admission {
    newer: HashMap<PageId, u64>,
    older: HashMap<PageId, u64>,
    /// The size of the pages that were missed since `newer` was empty.
    newer_bytes: usize,
}

impl Admission {
    /// Notes that a scan has missed a page, and returns whether the memory tier should keep the page.
    pub(crate) fn admits(&mut self, page: PageId, page_bytes: usize, scan: ScanExtent, room: Room) -> bool {
        let scan_bytes = scan.bytes as usize;
        if room.counts_as_small(scan) || scan_bytes <= room.capacity && room.is_free_for(page_bytes) {
            return true;
        }
        if scan_bytes > room.capacity {
            return false;
        }
        // Both maps together cover no more than the tier holds, so a page that is in them would have been a hit.
        let last_scan = self.newer.insert(page, scan.id).or_else(|| self.older.get(&page).copied());
        self.newer_bytes += page_bytes.max(COUNTED_BYTES_MIN);
        if self.newer_bytes > room.capacity / 2 {
            self.older = std::mem::take(&mut self.newer);
            self.newer_bytes = 0;
        }
        last_scan.is_some_and(|id| id != scan.id)
    }
}
