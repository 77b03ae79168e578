//! Keeps the Bloom filters of segments in memory.
//!
//! A lookup asks one filter of every segment, so a cache that evicts by age would miss on all of them once they exceed its size. This cache
//! admits a filter only if there is room, and makes room only from filters that have lain unused.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use quire_kit::clock::Instant;
use quire_segment::{KeyFilter, KeyHash};
use quire_types::{PageId, PageRead, SegmentId};

/// A filter is loaded at every so many lookups that miss it. A single lookup is faster without the filter.
const MISSES_PER_LOAD: u32 = 4;
/// The time for which a filter must lie unused before it makes room for another.
const IDLE_MIN: Duration = Duration::from_secs(30);

/// The place of one Bloom filter in memory. Its holder asks the filter without a search in the cache.
pub struct FilterSlot {
    pub(crate) read: PageRead,
    filter: RwLock<Option<Arc<KeyFilter>>>,
    is_used: AtomicBool,
    misses: AtomicU32,
}

impl FilterSlot {
    /// Whether the segment may have the key; `None` if the filter is not in memory.
    #[inline]
    pub(crate) fn may_have(&self, key: KeyHash) -> Option<bool> {
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        self.filter.read().as_ref().map(|filter| filter.may_have(key))
    }

    pub(crate) fn filter(&self) -> Option<Arc<KeyFilter>> {
        self.is_used.store(true, Ordering::Relaxed);
        self.filter.read().clone()
    }

    /// Counts a lookup that has missed the filter, and returns whether the filter is now worth loading.
    pub(crate) fn is_load_due(&self) -> bool {
        self.misses.fetch_add(1, Ordering::Relaxed).wrapping_add(1).is_multiple_of(MISSES_PER_LOAD)
    }
}

/// The filters that a node knows, and those among them that have been given memory.
#[derive(Default)]
pub(crate) struct Filters {
    slots: HashMap<PageId, Arc<FilterSlot>>,
    /// The filters that are in memory or being loaded.
    admitted: HashMap<PageId, Arc<FilterSlot>>,
    bytes: usize,
    swept: Option<Instant>,
}

impl Filters {
    pub(crate) fn slot(&mut self, read: PageRead) -> Arc<FilterSlot> {
        if self.slots.len() == self.slots.capacity() {
            self.slots.retain(|_, slot| Arc::strong_count(slot) > 1);
            self.slots.reserve(self.slots.len());
        }
        let new = || Arc::new(FilterSlot { read, filter: RwLock::default(), is_used: AtomicBool::new(true), misses: AtomicU32::new(0) });
        self.slots.entry(read.page).or_insert_with(new).clone()
    }

    /// Returns the size of the admitted filters.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reserves memory for a filter. Returns false if the filter has memory already, or if there is no room.
    pub(crate) fn admit(&mut self, slot: &Arc<FilterSlot>, bytes_max: usize, now: Instant) -> bool {
        let bytes = slot.read.length as usize;
        if self.bytes + bytes > bytes_max && self.swept.is_none_or(|then| now.saturating_duration_since(then) >= IDLE_MIN) {
            self.swept = Some(now);
            self.evict(|slot, _| !slot.is_used.swap(false, Ordering::Relaxed));
        }
        let is_admitted = self.bytes + bytes <= bytes_max && !self.admitted.contains_key(&slot.read.page);
        if is_admitted {
            self.admitted.insert(slot.read.page, slot.clone());
            self.bytes += bytes;
        }
        is_admitted
    }

    /// Keeps a loaded filter, if it is admitted. `None` means that loading has failed, and frees the reserved memory.
    pub(crate) fn fill(&mut self, slot: &FilterSlot, filter: Option<Arc<KeyFilter>>) {
        match filter {
            Some(filter) if self.admitted.contains_key(&slot.read.page) => *slot.filter.write() = Some(filter),
            Some(_) => {}
            None => self.evict(|other, _| other.read.page == slot.read.page),
        }
    }

    pub(crate) fn shrink_to(&mut self, bytes_max: usize) {
        self.evict(|_, bytes| bytes > bytes_max);
    }

    pub(crate) fn retain_segments(&mut self, segments: &HashSet<SegmentId>) {
        self.evict(|slot, _| !segments.contains(&slot.read.page.segment));
    }

    /// Evicts the filters that `is_evicted` chooses, which also gets the size of all that are left.
    fn evict(&mut self, is_evicted: impl Fn(&FilterSlot, usize) -> bool) {
        self.admitted.retain(|_, slot| {
            let is_evicted = is_evicted(slot, self.bytes);
            if is_evicted {
                *slot.filter.write() = None;
                self.bytes -= slot.read.length as usize;
            }
            !is_evicted
        });
    }
}

#[cfg(test)]
mod tests {
    use quire_types::{ColumnId, TableId, Term};

    use super::*;

    fn slot(filters: &mut Filters, segment: u64) -> Arc<FilterSlot> {
        let page = PageId { segment: SegmentId(segment), row_group: 0, column: ColumnId(0) };
        filters.slot(PageRead { page, table: TableId(1), term: Term(1), offset: 0, length: 32, checksum: 0 })
    }

    fn load(filters: &mut Filters, slot: &Arc<FilterSlot>, now: Instant) -> bool {
        let is_admitted = filters.admit(slot, 64, now);
        filters.fill(slot, Some(Arc::new(KeyFilter::open(&[0; 32]).expect("one block is a filter"))));
        is_admitted
    }

    #[test]
    fn only_an_idle_filter_makes_room() {
        let (mut filters, now) = (Filters::default(), quire_kit::clock::now());
        let [busy, idle, late] = [1, 2, 3].map(|segment| slot(&mut filters, segment));
        assert_eq!([&busy, &idle, &late].map(|slot| load(&mut filters, slot, now)), [true, true, false]);
        assert_eq!(busy.may_have(KeyHash(1)), Some(false));
        assert!(load(&mut filters, &late, now + IDLE_MIN));
        assert_eq!([&busy, &idle, &late].map(|slot| slot.may_have(KeyHash(1))), [Some(false), None, Some(false)]);
        filters.shrink_to(40);
        assert_eq!(filters.bytes(), 32);
    }
}
