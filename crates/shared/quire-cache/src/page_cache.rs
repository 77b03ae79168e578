//! The page cache: looks a page up in memory, then on disk, then asks its source.

mod file_ranges;
mod loading;

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arrow::array::{Array, ArrayRef};
use bytes::Bytes;
use foyer::{Cache, CacheBuilder, FifoConfig, S3FifoConfig};
use futures::future::BoxFuture;
use metrics::Counter;
use parking_lot::Mutex;
use quire_kit::{clock, task};
use quire_segment::{KeyFilter, KeyHash};
use quire_types::{PageError, PageId, PageRead, PageSource, ScanExtent, SegmentId};
use tokio::sync::Semaphore;

use crate::admission::{Admission, Room};
use crate::disk::{DiskTier, WRITE_QUEUE_BYTES_MAX};
use crate::filters::{FilterSlot, Filters};
use crate::flight::Flights;
use crate::packed_tier::PackedTier;

pub use loading::{Fetching, Loading};

/// Bloom filters may take the memory tier's capacity divided by this number.
const MEMORY_PER_FILTERS: usize = 3;

/// The packed tier takes the disk's capacity divided by this number.
const DISK_PER_PACKED: u64 = 3;
/// The pages that pass the memory tier by take its capacity divided by this number, within bounds, and so does the disk's write queue.
const MEMORY_PER_BUFFER: usize = 16;
const PASSING_BYTES_MIN: usize = 8 << 20;
const PASSING_BYTES_MAX: usize = 256 << 20;
/// The most shards of the memory tier. It has one for each processor, because a resize starts a thread for each.
const SHARDS_MAX: usize = 16;

/// The capacity and location of a page cache.
#[derive(Clone, Debug)]
pub struct CacheOptions {
    /// Directory of the disk tier; `None` for memory only.
    pub dir: Option<PathBuf>,
    /// The capacity of the memory tier, in decoded bytes.
    pub memory_bytes: u64,
    /// The capacity on disk, in bytes.
    pub disk_bytes: u64,
    /// Whether scans read through [`PageCache::scanned`]. Their decoded pages then get a part of the capacity on disk.
    pub has_scans: bool,
    /// The cache's label in metrics.
    pub name: &'static str,
}

/// The cache tier in which a page was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The page was in memory, already decoded.
    Memory,
    /// The page was in the disk cache.
    Disk,
    /// The page was in no cache tier, and had to be fetched from the cache's backing source.
    Remote,
}

/// An error from the page cache.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CacheError {
    /// The page cache's backing source could not provide the page.
    #[error(transparent)]
    Page(#[from] PageError),
    /// The page could not be decoded.
    #[error("{0}")]
    Decode(String),
    /// The cache's directory cannot be used.
    #[error("cannot use the cache directory {0}")]
    Open(String),
}

/// A page cache's hit and miss counters since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheStats {
    /// The number of pages found decoded in memory.
    pub memory_hits: u64,
    /// The number of pages found in the disk cache.
    pub disk_hits: u64,
    /// The number of pages fetched from the source.
    pub remote_reads: u64,
    /// The encoded size of the pages fetched from the source.
    pub remote_bytes: u64,
    /// The number of pages in the disk cache whose checksum was wrong.
    pub corrupt: u64,
}

#[derive(Default)]
struct Counters {
    memory_hits: AtomicU64,
    disk_hits: AtomicU64,
    remote_reads: AtomicU64,
    remote_bytes: AtomicU64,
    corrupt: AtomicU64,
}

type PageHashes = BuildHasherDefault<PageHasher>;

/// A fast hasher for page ids, with one multiplication per number. A key lookup finds a page for each column, and no client chooses the
/// ids.
#[derive(Default)]
struct PageHasher(u64);

impl Hasher for PageHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(u64::from(number));
    }

    fn write_u64(&mut self, number: u64) {
        let product = u128::from(self.0 ^ number) * 0x9E37_79B9_7F4A_7C15;
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Decodes a page from its encoded bytes.
pub type Decode = Box<dyn FnOnce(Bytes) -> Result<ArrayRef, String> + Send>;

/// A page cache, in memory and on disk, in front of a page source. Cheap to clone.
///
/// The methods that reach the disk tier return boxed futures. Each crate that awaits an `async fn` would compile foyer's code again.
#[derive(Clone)]
pub struct PageCache {
    inner: Arc<Inner>,
}

struct Inner {
    name: &'static str,
    memory: Cache<PageId, ArrayRef, PageHashes>,
    memory_bytes_max: u64,
    /// The capacity on disk, of both tiers.
    disk_bytes: u64,
    /// The latest decoded pages that the memory tier did not admit. A scan finds its prefetched pages here.
    passing: Cache<PageId, ArrayRef, PageHashes>,
    admission: Mutex<Admission>,
    packed: Option<PackedTier>,
    filters: Mutex<Filters>,
    capacity: Mutex<Capacity>,
    /// The ids of the pages that were put into the memory tier, which cannot list them itself; some are evicted by now.
    inserted: Mutex<HashMap<SegmentId, HashSet<PageId>>>,
    /// The segments that describe foreign files. No manifest lists them, so they are forgotten only once their pages are evicted.
    foreign: Mutex<HashSet<SegmentId>>,
    disk: Option<DiskTier>,
    source: Arc<dyn PageSource>,
    decoding: Flights<Result<(ArrayRef, Tier), CacheError>>,
    /// Limits concurrent page decodes to the number of processors. A decoder's scratch memory is several times the page's size, and fresh
    /// memory that the kernel must zero takes longer than the decoding.
    decoders: Semaphore,
    small_decoders: Semaphore,
    fetching: Flights<Result<(Bytes, Tier), PageError>>,
    /// The moving average of the source's latency per page; 0 before the first fetch.
    remote_micros: AtomicU64,
    counters: Counters,
    /// The metric that counts the pages served by each cache tier. The handles are cached, because a lookup by name and labels takes longer
    /// than finding a page in memory.
    pages: [Counter; 3],
}

/// The present capacity of the memory tier, in bytes.
struct Capacity {
    whole: usize,
    /// The memory that the process uses beyond what is counted, and that pages make up for.
    overhead: usize,
    /// The part that the Bloom filters leave to pages.
    pages: usize,
    /// The capacity that foyer's cache has. It follows `pages` only when that makes a difference.
    applied: usize,
}

fn weight(array: &ArrayRef) -> usize {
    array.get_array_memory_size() + 128
}

impl PageCache {
    /// Opens the page cache, reusing the pages that an earlier process left on disk.
    pub fn open(options: CacheOptions, source: Arc<dyn PageSource>) -> BoxFuture<'static, Result<PageCache, CacheError>> {
        Box::pin(PageCache::open_tiers(options, source))
    }

    async fn open_tiers(options: CacheOptions, source: Arc<dyn PageSource>) -> Result<PageCache, CacheError> {
        let memory_bytes = options.memory_bytes as usize;
        let dir = options.dir.as_ref().filter(|_| options.disk_bytes > 0);
        let (packed_bytes, queue_bytes) = match options.has_scans {
            true => (options.disk_bytes / DISK_PER_PACKED, memory_bytes / MEMORY_PER_BUFFER),
            false => (0, WRITE_QUEUE_BYTES_MAX),
        };
        let disk = match dir {
            Some(dir) => {
                let opened = DiskTier::open(dir, options.disk_bytes - packed_bytes, queue_bytes, options.name).await;
                Some(opened.map_err(CacheError::Open)?)
            }
            None => None,
        };
        let processors = std::thread::available_parallelism().map_or(2, usize::from);
        let builder = |bytes: usize| {
            CacheBuilder::new(bytes).with_hash_builder(PageHashes::default()).with_weighter(|_: &PageId, array: &ArrayRef| weight(array))
        };
        // S3-FIFO: a page must be requested twice to evict pages that were.
        let memory = builder(memory_bytes)
            .with_name(options.name)
            .with_shards(if memory_bytes == 0 { 1 } else { processors.min(SHARDS_MAX) })
            .with_eviction_config(S3FifoConfig::default())
            .build();
        let passing = builder((memory_bytes / MEMORY_PER_BUFFER).clamp(PASSING_BYTES_MIN, PASSING_BYTES_MAX))
            .with_shards(1)
            .with_eviction_config(FifoConfig::default())
            .build();
        let pages = |tier: &'static str| metrics::counter!("quire_cache_pages_total", "cache" => options.name, "tier" => tier);
        let inner = Inner {
            pages: ["memory", "disk", "remote"].map(pages),
            name: options.name,
            memory,
            memory_bytes_max: options.memory_bytes,
            disk_bytes: dir.map_or(0, |_| options.disk_bytes),
            passing,
            admission: Mutex::default(),
            packed: dir.filter(|_| options.has_scans).map(|dir| PackedTier::new(dir.clone(), packed_bytes)),
            filters: Mutex::default(),
            capacity: Mutex::new(Capacity { whole: memory_bytes, overhead: 0, pages: memory_bytes, applied: memory_bytes }),
            inserted: Mutex::default(),
            foreign: Mutex::default(),
            disk,
            source,
            decoding: Flights::default(),
            decoders: Semaphore::new(processors),
            small_decoders: Semaphore::new(processors),
            fetching: Flights::default(),
            remote_micros: AtomicU64::new(0),
            counters: Counters::default(),
        };
        Ok(PageCache { inner: Arc::new(inner) })
    }

    /// Changes the capacity of the memory tier. Excess pages are evicted, but stay alive while they are being read.
    pub fn resize_memory(&self, bytes: usize) {
        self.inner.capacity.lock().whole = bytes;
        // Filters keep more than their share, since most queries soon give their memory back.
        self.inner.filters.lock().shrink_to(bytes / 2);
        self.divide_memory();
    }

    /// Makes the memory tier so much smaller than its capacity, down to a sixteenth of the capacity with which it was opened.
    pub fn make_up_for(&self, overhead: usize) {
        self.inner.capacity.lock().overhead = overhead;
        self.divide_memory();
    }

    /// Gives the pages the memory that the Bloom filters leave.
    fn divide_memory(&self) {
        let mut capacity = self.inner.capacity.lock();
        let filters = self.inner.filters.lock().bytes();
        metrics::gauge!("quire_cache_filter_bytes", "cache" => self.inner.name).set(filters as f64);
        // A resize starts a thread for each shard, so it goes in steps.
        let least = capacity.whole.min(self.inner.memory_bytes_max as usize / MEMORY_PER_BUFFER);
        capacity.pages = capacity.whole.saturating_sub(capacity.overhead).max(least).saturating_sub(filters.next_multiple_of(1 << 20));
        self.inner.apply_capacity(&mut capacity, 0);
    }

    /// Returns the place in memory of the Bloom filter that `read` locates.
    pub fn filter_slot(&self, read: PageRead) -> Arc<FilterSlot> {
        self.inner.filters.lock().slot(read)
    }

    /// Whether a Bloom filter's segment may have a key. Returns `None` if the filter is not in memory, and loads a filter in the background
    /// that is missed often.
    #[inline]
    pub fn may_have(&self, slot: &Arc<FilterSlot>, key: KeyHash) -> Option<bool> {
        let answer = slot.may_have(key);
        if answer.is_none() && slot.is_load_due() {
            self.load_filter(slot);
        }
        answer
    }

    fn load_filter(&self, slot: &Arc<FilterSlot>) {
        // A lookup may run on a thread without a runtime. The next lookup on another thread loads the filter.
        if tokio::runtime::Handle::try_current().is_err() || !self.admit(slot) {
            return;
        }
        let (cache, slot) = (self.clone(), slot.clone());
        task::spawn("load a filter", async move {
            let filter = cache.read_filter(&slot).await;
            let filter = filter.inspect_err(|error| tracing::debug!(%error, "a Bloom filter is not loaded, and lookups search without it"));
            cache.keep_filter(&slot, filter.ok());
        });
    }

    /// Returns a Bloom filter for a check of many keys. The filter stays in memory if there is room.
    pub async fn filter(&self, slot: &Arc<FilterSlot>) -> Result<Arc<KeyFilter>, CacheError> {
        if let Some(filter) = slot.filter() {
            return Ok(filter);
        }
        let filter = self.read_filter(slot).await?;
        self.admit(slot);
        self.keep_filter(slot, Some(filter.clone()));
        Ok(filter)
    }

    fn admit(&self, slot: &Arc<FilterSlot>) -> bool {
        let bytes_max = self.inner.capacity.lock().whole / MEMORY_PER_FILTERS;
        self.inner.filters.lock().admit(slot, bytes_max, clock::now())
    }

    async fn read_filter(&self, slot: &FilterSlot) -> Result<Arc<KeyFilter>, CacheError> {
        let (bytes, _) = self.encoded(slot.read).await?;
        KeyFilter::open(&bytes).map(Arc::new).map_err(|error| CacheError::Decode(error.to_string()))
    }

    fn keep_filter(&self, slot: &FilterSlot, filter: Option<Arc<KeyFilter>>) {
        self.inner.filters.lock().fill(slot, filter);
        self.divide_memory();
    }

    /// The decoded page, if it is in memory. Takes under a microsecond and never waits.
    pub fn decoded_if_resident(&self, page: &PageId) -> Option<ArrayRef> {
        let array = self.inner.resident(page)?;
        self.inner.hit(Tier::Memory, 0);
        Some(array)
    }

    /// Whether the page is in memory. The check does not count as use of the page.
    pub fn is_resident(&self, page: &PageId) -> bool {
        self.inner.memory.contains(page)
    }

    /// Whether the page is in the memory cache or the disk cache. The answer may be wrong about the disk, and the check does not count as
    /// use of the page.
    pub fn has(&self, page: &PageId) -> bool {
        self.inner.memory.contains(page) || self.inner.disk.as_ref().is_some_and(|disk| disk.has(*page))
    }

    /// Whether [`PageCache::scanned`] finds the page without its source, as far as [`PageCache::has`] can tell.
    pub fn has_for_scans(&self, page: &PageId) -> bool {
        self.has(page) || self.inner.passing.contains(page) || self.inner.packed.as_ref().is_some_and(|packed| packed.has(page))
    }

    /// Lists the pages that are decoded in memory, and then the others of the packed tier.
    pub fn hot_pages(&self) -> Vec<PageId> {
        let mut pages: Vec<PageId> = self.inner.inserted.lock().values().flatten().copied().collect();
        pages.retain(|page| self.is_resident(page));
        pages.extend(self.inner.packed.iter().flat_map(PackedTier::pages).filter(|page| !self.is_resident(page)));
        pages
    }

    /// Whether the cache is large enough to serve a scan the next time.
    pub fn can_keep(&self, scan_bytes: u64) -> bool {
        scan_bytes <= self.inner.memory_bytes_max.saturating_add(self.inner.disk_bytes)
    }

    /// Returns the size of the prefetched pages that are sure to stay in memory until their scans read them.
    pub fn prefetch_bytes_max(&self) -> usize {
        self.inner.passing.capacity() / 4 * 3
    }

    /// Caches in memory a computed page that is in no segment.
    pub fn keep(&self, page: PageId, array: ArrayRef) {
        self.inner.apply_capacity(&mut self.inner.capacity.lock(), weight(&array));
        self.inner.memory.insert(page, array);
        self.note_inserted(page);
        self.report_memory();
    }

    fn note_inserted(&self, page: PageId) {
        let mut inserted = self.inner.inserted.lock();
        let pages = inserted.entry(page.segment).or_default();
        // Computed pages get ever new ids, so the set drops the evicted ones before it grows.
        if pages.len() == pages.capacity() {
            pages.retain(|page| self.inner.memory.contains(page));
            pages.reserve(pages.len());
        }
        pages.insert(page);
    }

    /// Evicts from memory the pages and Bloom filters of all segments that are not in `segments`. The pages of foreign files stay.
    pub fn retain_segments(&self, segments: &HashSet<SegmentId>) {
        let mut foreign = self.inner.foreign.lock();
        let mut inserted = self.inner.inserted.lock();
        foreign.retain(|segment| inserted.get(segment).is_some_and(|pages| pages.iter().any(|page| self.is_resident(page))));
        let others: Vec<_> = inserted.extract_if(|segment, _| !segments.contains(segment) && !foreign.contains(segment)).collect();
        drop((inserted, foreign));
        for page in others.iter().flat_map(|(_, pages)| pages) {
            self.inner.memory.remove(page);
        }
        self.inner.passing.clear();
        self.inner.filters.lock().retain_segments(segments);
        self.divide_memory();
        self.report_memory();
    }

    fn report_memory(&self) {
        metrics::gauge!("quire_cache_memory_bytes", "cache" => self.inner.name).set(self.memory_bytes() as f64);
    }

    /// Returns a decoded page and the tier that it came from, fetching and decoding it on a miss.
    pub async fn decoded<F>(&self, read: PageRead, decode: F) -> Result<(ArrayRef, Tier), CacheError>
    where
        F: FnOnce(Bytes) -> Result<ArrayRef, String> + Send + 'static,
    {
        if let Some(array) = self.decoded_if_resident(&read.page) {
            return Ok((array, Tier::Memory));
        }
        self.load(read, None, None, Box::new(decode)).await
    }

    /// Returns a decoded page like [`PageCache::decoded`] for a scan, whose size decides whether the page stays in memory. The call may
    /// block on the disk.
    pub async fn scanned<F>(&self, read: PageRead, scan: ScanExtent, decode: F) -> Result<(ArrayRef, Tier), CacheError>
    where
        F: FnOnce(Bytes) -> Result<ArrayRef, String> + Send + 'static,
    {
        if let Some(array) = self.decoded_if_resident(&read.page) {
            return Ok((array, Tier::Memory));
        }
        match self.packed(read.page, scan) {
            Some(array) => Ok((array, Tier::Disk)),
            None => self.load(read, None, Some(scan), Box::new(decode)).await,
        }
    }

    /// Returns a page of a foreign file if memory or the packed tier has it. The call may block on the disk.
    pub fn find_foreign(&self, page: PageId, scan: ScanExtent) -> Option<(ArrayRef, Tier)> {
        if let Some(array) = self.decoded_if_resident(&page) {
            return Some((array, Tier::Memory));
        }
        let array = self.packed(page, scan)?;
        self.inner.foreign.lock().insert(page.segment);
        Some((array, Tier::Disk))
    }

    /// Caches a page of a foreign file that the caller has decoded for a scan. The cache's source does not have such pages.
    pub fn keep_foreign(&self, page: PageId, array: &ArrayRef, scan: ScanExtent) {
        self.keep_scanned(page, array, scan);
        self.inner.foreign.lock().insert(page.segment);
    }

    /// Starts to read a page from the packed tier. Returns whether the page is there, so that a scan need not prefetch it.
    pub fn read_ahead(&self, page: &PageId) -> bool {
        self.inner.packed.as_ref().is_some_and(|packed| packed.read_ahead(page))
    }

    fn packed(&self, page: PageId, scan: ScanExtent) -> Option<ArrayRef> {
        let array = self.inner.packed.as_ref()?.get(&page).unwrap_or_else(|error| {
            tracing::warn!(%page, %error, "cannot read a cached page, reading the next tier");
            self.inner.count_corrupt();
            None
        })?;
        self.inner.hit(Tier::Disk, 0);
        if self.inner.admits(page, &array, scan) {
            self.keep(page, array.clone());
        }
        Some(array)
    }

    /// Returns the cache's hit and miss counters.
    pub fn stats(&self) -> CacheStats {
        let counters = &self.inner.counters;
        let read = |c: &AtomicU64| c.load(Ordering::Relaxed);
        CacheStats {
            memory_hits: read(&counters.memory_hits),
            disk_hits: read(&counters.disk_hits),
            remote_reads: read(&counters.remote_reads),
            remote_bytes: read(&counters.remote_bytes),
            corrupt: read(&counters.corrupt),
        }
    }

    /// Returns the exponential moving average of the source's latency per page, including queueing. Each read weighs an eighth less than
    /// the next; zero before the first.
    pub fn remote_latency(&self) -> Duration {
        Duration::from_micros(self.inner.remote_micros.load(Ordering::Relaxed))
    }

    /// Returns the capacity that queries leave to the memory tier at present.
    pub fn capacity_bytes(&self) -> u64 {
        self.inner.capacity.lock().whole as u64
    }

    /// Bytes of decoded pages in memory now.
    pub fn memory_bytes(&self) -> u64 {
        self.inner.memory.usage() as u64
    }

    #[cfg(test)]
    pub(crate) fn packed_tier(&self) -> Option<&PackedTier> {
        self.inner.packed.as_ref()
    }

    /// Flushes pending writes to the disk tier and closes it.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(disk) = &self.inner.disk {
                disk.close().await;
            }
        })
    }
}

impl Inner {
    #[inline]
    fn resident(&self, page: &PageId) -> Option<ArrayRef> {
        self.memory.get(page).or_else(|| self.passing.get(page)).map(|entry| entry.value().clone())
    }

    fn room(&self) -> Room {
        Room { capacity: self.capacity.lock().pages, used: self.memory.usage() }
    }

    fn admits(&self, page: PageId, array: &ArrayRef, scan: ScanExtent) -> bool {
        let room = self.room();
        self.admission.lock().admits(page, weight(array), scan, room)
    }

    /// Resizes foyer's cache if the old capacity would hold too much, or would evict a page too early, once `added` more bytes are in it.
    fn apply_capacity(&self, capacity: &mut Capacity, added: usize) {
        let is_due = |used: usize| used > capacity.pages || added > 0 && 2 * used > capacity.applied && capacity.applied < capacity.pages;
        if capacity.applied == capacity.pages || !is_due(self.memory.usage() + added) {
            return;
        }
        capacity.applied = capacity.pages;
        if let Err(error) = self.memory.resize(capacity.pages) {
            tracing::warn!(%error, bytes = capacity.pages, "the page cache keeps its size");
        }
    }

    fn count_corrupt(&self) {
        self.counters.corrupt.fetch_add(1, Ordering::Relaxed);
        metrics::counter!("quire_cache_corrupt_pages_total", "cache" => self.name).increment(1);
    }

    fn hit(&self, tier: Tier, bytes: u64) {
        let counter = match tier {
            Tier::Memory => &self.counters.memory_hits,
            Tier::Disk => &self.counters.disk_hits,
            Tier::Remote => &self.counters.remote_reads,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        self.pages[tier as usize].increment(1);
        if tier == Tier::Remote {
            self.counters.remote_bytes.fetch_add(bytes, Ordering::Relaxed);
            metrics::counter!("quire_cache_remote_bytes_total", "cache" => self.name).increment(bytes);
        }
    }
}
