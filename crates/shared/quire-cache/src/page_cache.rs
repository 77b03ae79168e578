//! The page cache: looks a page up in memory, then on disk, then asks its source.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arrow::array::{Array, ArrayRef};
use bytes::Bytes;
use foyer::{Cache, CacheBuilder, S3FifoConfig};
use futures::future::BoxFuture;
use metrics::Counter;
use parking_lot::Mutex;
use quire_kit::{clock, task};
use quire_segment::{KeyFilter, KeyHash};
use quire_types::{PageError, PageId, PageRead, PageSource, SegmentId, page_checksum};
use tokio::sync::Semaphore;

use crate::disk::DiskTier;
use crate::filters::{FilterSlot, Filters};
use crate::flight::Flights;

/// The encoded size above which a page is decoded off the runtime's threads: about 100 µs of work.
const INLINE_DECODE_BYTES: usize = 64 << 10;
/// The size up to which a page is decoded in a separate queue, so that key lookups do not wait behind the large pages of scans.
const SMALL_DECODE_BYTES: usize = 256 << 10;

/// Bloom filters may take the memory tier's capacity divided by this number.
const MEMORY_PER_FILTERS: usize = 3;

/// The capacity and location of a page cache.
#[derive(Clone, Debug)]
pub struct CacheOptions {
    /// Directory of the disk tier; `None` for memory only.
    pub dir: Option<PathBuf>,
    /// The capacity of the memory tier, in decoded bytes.
    pub memory_bytes: u64,
    /// The capacity of the disk tier, in encoded bytes.
    pub disk_bytes: u64,
    /// The cache's label in metrics.
    pub name: &'static str,
}

/// The cache tier in which a page was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The page was in memory, already decoded.
    Memory,
    /// The page was in the disk cache, encoded.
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

type Decode = Box<dyn FnOnce(Bytes) -> Result<ArrayRef, String> + Send>;

/// A two-tier page cache, in memory and on disk, in front of a page source. Cheap to clone.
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
    filters: Mutex<Filters>,
    /// The present capacity of the memory tier, and how much of it the pages get beside the Bloom filters.
    capacity: Mutex<(usize, usize)>,
    /// The ids of the pages that were put into the memory tier, which cannot list them itself; some are evicted by now.
    inserted: Mutex<HashMap<SegmentId, HashSet<PageId>>>,
    disk: Option<Arc<DiskTier>>,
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

impl PageCache {
    /// Opens the page cache, reusing the pages that an earlier process left on disk.
    pub fn open(options: CacheOptions, source: Arc<dyn PageSource>) -> BoxFuture<'static, Result<PageCache, CacheError>> {
        Box::pin(PageCache::open_tiers(options, source))
    }

    async fn open_tiers(options: CacheOptions, source: Arc<dyn PageSource>) -> Result<PageCache, CacheError> {
        let disk = match &options.dir {
            Some(dir) if options.disk_bytes > 0 => {
                Some(Arc::new(DiskTier::open(dir, options.disk_bytes, options.name).await.map_err(CacheError::Open)?))
            }
            _ => None,
        };
        // S3-FIFO: a page must be requested twice to evict pages that were, so one scan larger than memory leaves the working set alone.
        let memory = CacheBuilder::new(options.memory_bytes as usize)
            .with_name(options.name)
            .with_hash_builder(PageHashes::default())
            .with_shards(if options.memory_bytes == 0 { 1 } else { 16 })
            .with_eviction_config(S3FifoConfig::default())
            .with_weighter(|_: &PageId, array: &ArrayRef| array.get_array_memory_size() + 128)
            .build();
        let pages = |tier: &'static str| metrics::counter!("quire_cache_pages_total", "cache" => options.name, "tier" => tier);
        let processors = std::thread::available_parallelism().map_or(2, usize::from);
        let inner = Inner {
            pages: ["memory", "disk", "remote"].map(pages),
            name: options.name,
            memory,
            memory_bytes_max: options.memory_bytes,
            filters: Mutex::default(),
            capacity: Mutex::new((options.memory_bytes as usize, options.memory_bytes as usize)),
            inserted: Mutex::default(),
            disk,
            source,
            decoding: Flights::new(),
            decoders: Semaphore::new(processors),
            small_decoders: Semaphore::new(processors),
            fetching: Flights::new(),
            remote_micros: AtomicU64::new(0),
            counters: Counters::default(),
        };
        Ok(PageCache { inner: Arc::new(inner) })
    }

    /// Changes the capacity of the memory tier. Excess pages are evicted, but stay alive while they are being read.
    pub fn resize_memory(&self, bytes: usize) {
        self.inner.capacity.lock().0 = bytes;
        // Filters keep more than their share, since most queries soon give their memory back.
        self.inner.filters.lock().shrink_to(bytes / 2);
        self.divide_memory();
    }

    /// Gives the pages the memory that the Bloom filters leave.
    fn divide_memory(&self) {
        let mut capacity = self.inner.capacity.lock();
        let filters = self.inner.filters.lock().bytes();
        metrics::gauge!("quire_cache_filter_bytes", "cache" => self.inner.name).set(filters as f64);
        // A resize starts a thread for each shard, so it goes in steps.
        let bytes = capacity.0.saturating_sub(filters.next_multiple_of(1 << 20));
        if std::mem::replace(&mut capacity.1, bytes) != bytes
            && let Err(error) = self.inner.memory.resize(bytes)
        {
            tracing::warn!(%error, bytes, "the page cache keeps its size");
        }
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
        let bytes_max = self.inner.capacity.lock().0 / MEMORY_PER_FILTERS;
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
        let entry = self.inner.memory.get(page)?;
        self.inner.hit(Tier::Memory, 0);
        Some(entry.value().clone())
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

    /// Caches in memory a computed page that is in no segment.
    pub fn keep(&self, page: PageId, array: ArrayRef) {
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

    /// Evicts from memory the pages and Bloom filters of all segments that are not in `segments`.
    pub fn retain_segments(&self, segments: &HashSet<SegmentId>) {
        let others: Vec<_> = self.inner.inserted.lock().extract_if(|segment, _| !segments.contains(segment)).collect();
        for page in others.iter().flat_map(|(_, pages)| pages) {
            self.inner.memory.remove(page);
        }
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
        self.load(read, Box::new(decode)).await
    }

    /// Fetches, decodes and keeps a page that is not in memory, or waits for the caller that already does.
    fn load(&self, read: PageRead, decode: Decode) -> BoxFuture<'_, Result<(ArrayRef, Tier), CacheError>> {
        let cache = self.clone();
        let work = move || async move {
            if let Some(entry) = cache.inner.memory.get(&read.page) {
                return Ok((entry.value().clone(), Tier::Memory));
            }
            let (bytes, tier) = cache.encoded(read).await?;
            let array = cache.inner.decode(bytes, decode).await?;
            cache.keep(read.page, array.clone());
            Ok((array, tier))
        };
        Box::pin(async move {
            let flight = self.inner.decoding.join(read.page, work).await;
            flight.unwrap_or_else(|| Err(CacheError::Decode(format!("decoding page {} failed", read.page))))
        })
    }

    /// Returns a page's encoded bytes from disk or the source. Used by storage nodes, which do not decode.
    pub fn encoded(&self, read: PageRead) -> BoxFuture<'_, Result<(Bytes, Tier), PageError>> {
        Box::pin(async move {
            let cache = self.clone();
            let flight = self.inner.fetching.join(read.page, || async move { cache.inner.fetch(read).await }).await;
            let gone = || PageError::Unavailable { page: read.page, reason: "the read was abandoned".into() };
            flight.unwrap_or_else(|| Err(gone()))
        })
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

    /// Returns the memory tier's capacity as configured when the cache was opened.
    pub fn memory_bytes_max(&self) -> u64 {
        self.inner.memory_bytes_max
    }

    /// Bytes of decoded pages in memory now.
    pub fn memory_bytes(&self) -> u64 {
        self.inner.memory.usage() as u64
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
    async fn decode(&self, bytes: Bytes, decode: Decode) -> Result<ArrayRef, CacheError> {
        if bytes.len() <= INLINE_DECODE_BYTES {
            return decode(bytes).map_err(CacheError::Decode);
        }
        let decoders = if bytes.len() <= SMALL_DECODE_BYTES { &self.small_decoders } else { &self.decoders };
        let _turn = decoders.acquire().await.map_err(|e| CacheError::Decode(e.to_string()))?;
        task::blocking(move || decode(bytes)).await.map_err(CacheError::Decode)
    }

    async fn fetch(&self, read: PageRead) -> Result<(Bytes, Tier), PageError> {
        if let Some(disk) = &self.disk
            && let Some(bytes) = disk.get(read.page).await
        {
            if bytes.len() == read.length as usize && page_checksum(&bytes) == read.checksum {
                self.hit(Tier::Disk, 0);
                return Ok((bytes, Tier::Disk));
            }
            tracing::warn!(page = %read.page, cache = self.name, "page checksum mismatch, reading the next tier");
            self.counters.corrupt.fetch_add(1, Ordering::Relaxed);
            metrics::counter!("quire_cache_corrupt_pages_total", "cache" => self.name).increment(1);
            disk.remove(read.page);
        }
        let start = clock::now();
        let bytes = self.source.page(read).await?;
        self.took(clock::since(start));
        self.hit(Tier::Remote, bytes.len() as u64);
        if let Some(disk) = &self.disk {
            disk.put(read.page, bytes.clone());
        }
        Ok((bytes, Tier::Remote))
    }

    fn took(&self, elapsed: Duration) {
        let took = elapsed.as_micros() as u64;
        let mean = self.remote_micros.load(Ordering::Relaxed);
        // Two concurrent updates may count as one.
        self.remote_micros.store(if mean == 0 { took } else { (7 * mean + took) / 8 }, Ordering::Relaxed);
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
