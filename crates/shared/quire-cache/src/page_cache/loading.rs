//! What happens when a page is not in memory: it is read from the disk tier or the source, decoded, and kept where it will be found again.

use std::sync::atomic::Ordering;
use std::time::Duration;

use arrow::array::ArrayRef;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_kit::{clock, task};
use quire_types::{PageError, PageId, PageRead, PendingPage, ScanExtent, SegmentId, page_checksum};

use super::{CacheError, Decode, Inner, PageCache, Tier, weight};
use crate::disk::Damaged;

/// The encoded size above which a page is decoded off the runtime's threads: about 100 µs of work.
const INLINE_DECODE_BYTES: usize = 64 << 10;
/// The encoded size above which a scan's page is decoded on another thread. A scan's threads may compute, and waking another one would take
/// about as long as decoding a page of numbers.
const INLINE_SCAN_DECODE_BYTES: usize = 512 << 10;
/// The size up to which a page is decoded in a separate queue, so that key lookups do not wait behind the large pages of scans.
const SMALL_DECODE_BYTES: usize = 256 << 10;
/// The size up to which a scan's pages are always written to disk. That costs a few milliseconds, and spares a restarted node a wait.
const ALWAYS_WRITTEN_BYTES_MAX: u64 = 4 << 20;

/// A page that is being read and decoded, with the tier that had it. The work goes on if this future is dropped.
pub type Loading = BoxFuture<'static, Result<(ArrayRef, Tier), CacheError>>;
/// A page that is being read, with the tier that had it. The work goes on if this future is dropped.
pub type Fetching = BoxFuture<'static, Result<(Bytes, Tier), PageError>>;

impl PageCache {
    /// Starts to read and decode pages that a scan will need. Those that the disk lacks are requested from the source together.
    pub fn prefetch(&self, pages: Vec<(PageRead, Decode)>, scan: ScanExtent) -> Vec<Loading> {
        let reads: Vec<PageRead> = pages.iter().map(|(read, _)| *read).collect();
        let requested = self.inner.request(&reads, &|page| self.inner.decoding.has(page) || self.inner.resident(page).is_some());
        pages.into_iter().zip(requested).map(|((read, decode), requested)| self.load(read, requested, Some(scan), decode)).collect()
    }

    /// Returns a page's encoded bytes from disk or the source, and keeps them on disk.
    pub fn encoded(&self, read: PageRead) -> BoxFuture<'_, Result<(Bytes, Tier), PageError>> {
        Box::pin(async move { self.fetch(read, None).await })
    }

    /// Starts to read pages like [`PageCache::encoded`]. Those that the disk lacks are requested from the source together.
    pub fn encoded_together(&self, reads: &[PageRead]) -> Vec<Fetching> {
        let requested = self.inner.request(reads, &|page| self.inner.fetching.has(page));
        reads.iter().zip(requested).map(|(read, requested)| self.fetch(*read, requested)).collect()
    }

    /// Whether the disk tier has a page, by itself or within its segment. The answer may be slightly stale.
    pub fn has_on_disk(&self, read: &PageRead) -> bool {
        self.inner.has_on_disk(read)
    }

    /// Writes a whole segment to the disk tier in the background. All its pages and other parts are then found there.
    pub fn keep_segment(&self, segment: SegmentId, bytes: Bytes) {
        if let Some(disk) = &self.inner.disk {
            disk.put_segment(segment, bytes);
        }
    }

    fn fetch(&self, read: PageRead, requested: Option<PendingPage>) -> Fetching {
        let cache = self.clone();
        let flight = self.inner.fetching.join(read.page, || async move {
            let (bytes, tier) = cache.inner.read(read, requested).await?;
            cache.inner.write(read.page, &bytes, tier);
            Ok((bytes, tier))
        });
        let gone = move || PageError::Unavailable { page: read.page, reason: "the read was abandoned".into() };
        flight.map(move |fetched| fetched.unwrap_or_else(|| Err(gone()))).boxed()
    }

    /// Starts to read, decode and cache a page that is not in memory, unless another caller has.
    pub(super) fn load(&self, read: PageRead, requested: Option<PendingPage>, scan: Option<ScanExtent>, decode: Decode) -> Loading {
        let cache = self.clone();
        let flight = self.inner.decoding.join(read.page, || async move {
            if let Some(array) = cache.inner.resident(&read.page) {
                return Ok((array, Tier::Memory));
            }
            let (bytes, tier) = cache.inner.read(read, requested).await?;
            let keeper = cache.clone();
            let decode_and_keep = move |bytes: Bytes| {
                let array = decode(bytes.clone())?;
                let stays = match scan {
                    Some(scan) => keeper.keep_scanned(read.page, &array, scan),
                    None => {
                        keeper.keep(read.page, array.clone());
                        false
                    }
                };
                if !stays || scan.is_some_and(|scan| scan.bytes <= ALWAYS_WRITTEN_BYTES_MAX) {
                    keeper.inner.write(read.page, &bytes, tier);
                }
                Ok(array)
            };
            let inline_bytes_max = if scan.is_some() { INLINE_SCAN_DECODE_BYTES } else { INLINE_DECODE_BYTES };
            Ok((cache.inner.decode(bytes, inline_bytes_max, Box::new(decode_and_keep)).await?, tier))
        });
        flight.map(move |loaded| loaded.unwrap_or_else(|| Err(CacheError::Decode(format!("decoding page {} failed", read.page))))).boxed()
    }

    /// Caches a page that was decoded for a scan. Returns whether the page will probably stay in memory, so that no copy on disk would be
    /// read: a small scan has found free memory for it, and it was not evicted before.
    pub(super) fn keep_scanned(&self, page: PageId, array: &ArrayRef, scan: ScanExtent) -> bool {
        let is_admitted = self.inner.admits(page, array, scan);
        let room = self.inner.room();
        let is_free = room.counts_as_small(scan) && room.is_free_for(weight(array));
        if !is_free && let Some(packed) = &self.inner.packed {
            packed.put(page, array);
        }
        let was_evicted = self.inner.inserted.lock().get(&page.segment).is_some_and(|pages| pages.contains(&page));
        if is_admitted {
            self.keep(page, array.clone());
        } else {
            self.inner.passing.insert(page, array.clone());
        }
        is_free && !was_evicted
    }
}

impl Inner {
    fn has_on_disk(&self, read: &PageRead) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.has(read.page) || disk.has_within_segment(read))
    }

    /// Requests those pages from the source that are neither on disk nor `at_hand`. The result has an item for each page.
    fn request(&self, reads: &[PageRead], at_hand: &dyn Fn(&PageId) -> bool) -> Vec<Option<PendingPage>> {
        let are_absent: Vec<bool> = reads.iter().map(|read| !at_hand(&read.page) && !self.has_on_disk(read)).collect();
        let absent: Vec<PageRead> = reads.iter().zip(&are_absent).filter_map(|(read, is_absent)| is_absent.then_some(*read)).collect();
        let mut pending = self.source.clone().pages(&absent).into_iter();
        are_absent.into_iter().map(|is_absent| if is_absent { pending.next() } else { None }).collect()
    }

    /// Reads a page's encoded bytes from disk or the source, unless they have been `requested` already.
    async fn read(&self, read: PageRead, requested: Option<PendingPage>) -> Result<(Bytes, Tier), PageError> {
        if requested.is_none()
            && let Some(bytes) = self.read_from_disk(read).await
        {
            self.hit(Tier::Disk, 0);
            return Ok((bytes, Tier::Disk));
        }
        let start = clock::now();
        let bytes = match requested {
            Some(pending) => pending.await?,
            None => self.source.page(read).await?,
        };
        self.took(clock::since(start));
        self.hit(Tier::Remote, bytes.len() as u64);
        Ok((bytes, Tier::Remote))
    }

    async fn read_from_disk(&self, read: PageRead) -> Option<Bytes> {
        let disk = self.disk.as_ref()?;
        let found = match disk.get(read.page).await {
            Ok(None) => disk.get_within_segment(&read).await,
            other => other,
        };
        let reason = match found {
            Ok(None) => return None,
            Ok(Some(bytes)) if bytes.len() == read.length as usize && page_checksum(&bytes) == read.checksum => return Some(bytes),
            Ok(Some(_)) => "its checksum is wrong".to_string(),
            Err(Damaged(reason)) => reason,
        };
        tracing::warn!(page = %read.page, cache = self.name, reason, "a page in the disk cache is damaged, reading the next tier");
        self.count_corrupt();
        disk.remove(read.page);
        None
    }

    /// Writes a page to the disk tier if it has come from the source.
    fn write(&self, page: PageId, bytes: &Bytes, tier: Tier) {
        if let (Some(disk), Tier::Remote) = (&self.disk, tier) {
            disk.put(page, bytes.clone());
        }
    }

    async fn decode(&self, bytes: Bytes, inline_bytes_max: usize, decode: Decode) -> Result<ArrayRef, CacheError> {
        if bytes.len() <= inline_bytes_max {
            return decode(bytes).map_err(CacheError::Decode);
        }
        let decoders = if bytes.len() <= SMALL_DECODE_BYTES { &self.small_decoders } else { &self.decoders };
        let _turn = decoders.acquire().await.map_err(|e| CacheError::Decode(e.to_string()))?;
        task::blocking(move || decode(bytes)).await.map_err(CacheError::Decode)
    }

    fn took(&self, elapsed: Duration) {
        let took = elapsed.as_micros() as u64;
        let mean = self.remote_micros.load(Ordering::Relaxed);
        // Two concurrent updates may count as one.
        self.remote_micros.store(if mean == 0 { took } else { (7 * mean + took) / 8 }, Ordering::Relaxed);
    }
}
