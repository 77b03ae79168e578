//! The disk tier: encoded pages in foyer's block engine. A segment that this node has stored is there whole, in slices of one size.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foyer::{
    BlockEngineConfig, Code, Compression, DeviceBuilder, Error, FsDeviceBuilder, HybridCache, HybridCacheBuilder, HybridCachePolicy,
    HybridCacheProperties, Location, PsyncIoEngineConfig, RecoverMode,
};
use futures::future::try_join_all;
use parking_lot::Mutex;
use quire_kit::{clock, task};
use quire_types::{ColumnId, PageId, PageRead, SegmentId};
use tokio::sync::Semaphore;

/// The codec byte of a disk cache entry that holds a page as stored in its segment: a Parquet column chunk.
const CODEC_PARQUET: u8 = 0;
/// The minimum size of a disk cache block, in which a page must fit. A block is the unit of eviction, and one file that stays open.
const BLOCK_BYTES_MIN: usize = 32 << 20;
/// The target number of blocks in a disk cache, so that several caches fit within the usual limit of 1,024 open files. A large cache gets
/// larger blocks.
const BLOCKS_MAX: usize = 64;
/// The maximum size of a disk cache block, since foyer's addresses within a block have 32 bits. A cache above 64 GiB has more files.
const BLOCK_BYTES_MAX: usize = 1 << 30;
const _: () = assert!(quire_types::PAGE_BYTES_MAX < BLOCK_BYTES_MIN, "a page fits in a block");
/// The prefix of foyer's block file names, which the block number follows.
const BLOCK_FILE: &str = "foyer-storage-direct-fs-";
/// The bounds of the capacity of the disk cache's write queue. Pages beyond it are not written, and will be fetched again.
const WRITE_QUEUE_BYTES_MIN: usize = BLOCK_BYTES_MIN;
pub(crate) const WRITE_QUEUE_BYTES_MAX: usize = 256 << 20;
/// The most bytes that are written at once.
const WRITE_BUFFER_BYTES_MAX: usize = 64 << 20;
/// The size of foyer's memory cache in front of the disk. It is small: the decoded tier is the real memory cache, queued pages are found
/// anyway, and retained buffers force the kernel to zero fresh memory.
const FRONT_BYTES: usize = 4 << 20;

/// The size up to which pages are written to the disk cache in delayed batches. The lookup that read them has ended by then; their writes
/// would cost about as much CPU as their reads.
const SMALL_BYTES_MAX: usize = 32 << 10;
const SMALL_DELAY: Duration = Duration::from_millis(50);

/// The row group in the key of a slice of a whole segment, which no other part of a segment has. The column is the slice's number.
const SLICE: u32 = u32::MAX - 3;
/// The size of a slice of a whole segment, about that of a page of numbers.
const SLICE_BYTES: usize = 256 << 10;
/// The bytes of a segment that are queued for writing at a time, since the queue drops what exceeds it.
const SLICES_AT_ONCE_BYTES: usize = WRITE_QUEUE_BYTES_MIN / 4;
/// The limit on the segments that wait in memory to be written, in MiB. Further segments are not cached.
const WAITING_SEGMENTS_MIB_MAX: usize = 512;

/// The disk cache has an entry, but cannot read it. Holds the reason.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Damaged(pub(crate) String);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct DiskKey(PageId);

impl Code for DiskKey {
    fn encode(&self, writer: &mut impl Write) -> foyer::Result<()> {
        self.0.segment.0.encode(writer)?;
        self.0.row_group.encode(writer)?;
        self.0.column.0.encode(writer)
    }

    fn decode(reader: &mut impl Read) -> foyer::Result<Self> {
        Ok(DiskKey(PageId {
            segment: quire_types::SegmentId(u64::decode(reader)?),
            row_group: u32::decode(reader)?,
            column: quire_types::ColumnId(u32::decode(reader)?),
        }))
    }

    fn estimated_size(&self) -> usize {
        16
    }
}

/// An encoded page in the disk cache, stored as a codec byte, a length and the bytes.
#[derive(Clone, Debug)]
pub(crate) struct DiskPage(Bytes);

impl Code for DiskPage {
    fn encode(&self, writer: &mut impl Write) -> foyer::Result<()> {
        CODEC_PARQUET.encode(writer)?;
        (self.0.len() as u32).encode(writer)?;
        writer.write_all(&self.0).map_err(Error::io_error)
    }

    fn decode(reader: &mut impl Read) -> foyer::Result<Self> {
        let codec = u8::decode(reader)?;
        let length = u32::decode(reader)? as usize;
        if codec != CODEC_PARQUET || length > BLOCK_BYTES_MAX {
            // Written by a later version, or damaged: the caller reads the page from its source.
            return Ok(DiskPage(Bytes::new()));
        }
        let mut bytes = vec![0; length];
        reader.read_exact(&mut bytes).map_err(Error::io_error)?;
        Ok(DiskPage(bytes.into()))
    }

    fn estimated_size(&self) -> usize {
        5 + self.0.len()
    }
}

/// Returns the block size for a disk cache's capacity: the smallest that does not give too many blocks.
fn block_bytes(capacity: usize) -> usize {
    (capacity / BLOCKS_MAX).next_multiple_of(1 << 20).clamp(BLOCK_BYTES_MIN, BLOCK_BYTES_MAX)
}

/// Removes block files left by a cache of another size that this cache would not use, or would truncate in the middle of a page. Files
/// shorter than a block keep their pages.
fn remove_others(dir: &Path, blocks: usize, block_bytes: u64) -> std::io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let Some(number) = name.to_str().and_then(|name| name.strip_prefix(BLOCK_FILE)?.parse::<usize>().ok()) else { continue };
        if number >= blocks || entry.metadata()?.len() > block_bytes {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Returns the numbers of the slices of a whole segment that have a page's bytes.
fn slices_of(read: &PageRead) -> Range<u64> {
    read.offset / SLICE_BYTES as u64..read.offset.saturating_add(read.length.into()).div_ceil(SLICE_BYTES as u64)
}

fn slice(segment: SegmentId, number: u64) -> PageId {
    PageId { segment, row_group: SLICE, column: ColumnId(u32::try_from(number).unwrap_or(u32::MAX)) }
}

/// Encoded pages on disk.
pub(crate) struct DiskTier {
    cache: HybridCache<DiskKey, DiskPage>,
    /// The small pages waiting to be written. The lock also serializes inserts: foyer numbers and queues an entry in two steps, and on
    /// reopening a block drops everything after an out-of-order entry.
    waiting: Mutex<HashMap<PageId, Bytes>>,
    /// The room for segments that wait to be written, in MiB.
    waiting_segments: Arc<Semaphore>,
    /// The lock file that reserves the cache directory for this process.
    _lock: std::fs::File,
}

impl DiskTier {
    pub(crate) async fn open(dir: &Path, bytes: u64, queue_bytes: usize, name: &'static str) -> Result<DiskTier, String> {
        let failed = |e: &dyn std::fmt::Display| format!("{}: {e}", dir.display());
        std::fs::create_dir_all(dir).map_err(|e| failed(&e))?;
        // Two processes would write over one another's blocks.
        let lock = std::fs::File::create(dir.join(".lock")).map_err(|e| failed(&e))?;
        lock.try_lock().map_err(|_| format!("{} is in use by another process", dir.display()))?;
        // foyer reports an unwritable directory only when it first writes; better to know now.
        let probe = dir.join(".writable");
        std::fs::write(&probe, b"").and_then(|()| std::fs::remove_file(&probe)).map_err(|e| failed(&e))?;
        let capacity = (bytes as usize).max(4 * BLOCK_BYTES_MIN);
        let block_bytes = block_bytes(capacity);
        remove_others(dir, capacity / block_bytes, block_bytes as u64).map_err(|e| failed(&e))?;
        let device = FsDeviceBuilder::new(dir).with_capacity(capacity).build().map_err(|e| failed(&e))?;
        let queue_bytes = queue_bytes.next_multiple_of(1 << 20).clamp(WRITE_QUEUE_BYTES_MIN, WRITE_QUEUE_BYTES_MAX);
        let engine = BlockEngineConfig::new(device)
            .with_block_size(block_bytes)
            .with_buffer_pool_size(queue_bytes.min(WRITE_BUFFER_BYTES_MAX))
            .with_submit_queue_size_threshold(queue_bytes);
        let cache = HybridCacheBuilder::new()
            .with_name(name)
            .with_policy(HybridCachePolicy::WriteOnInsertion)
            .with_flush_on_close(true)
            .memory(FRONT_BYTES)
            .with_shards(4)
            .with_weighter(|_: &DiskKey, page: &DiskPage| page.0.len() + 64)
            .storage()
            .with_io_engine_config(PsyncIoEngineConfig::new())
            .with_engine_config(engine)
            .with_compression(Compression::None)
            .with_recover_mode(RecoverMode::Quiet)
            .build()
            .await
            .map_err(|e| failed(&e))?;
        Ok(DiskTier { cache, waiting: Mutex::default(), waiting_segments: Arc::new(Semaphore::new(WAITING_SEGMENTS_MIB_MAX)), _lock: lock })
    }

    /// Reads a page's unverified bytes from the disk cache.
    pub(crate) async fn get(&self, page: PageId) -> Result<Option<Bytes>, Damaged> {
        if let Some(bytes) = self.waiting.lock().get(&page) {
            return Ok(Some(bytes.clone()));
        }
        let is_written = self.cache.storage().may_contains(&DiskKey(page));
        if !is_written && !self.cache.memory().contains(&DiskKey(page)) {
            return Ok(None);
        }
        match self.cache.get(&DiskKey(page)).await {
            Ok(Some(entry)) => Ok(Some(entry.value().0.clone())),
            // foyer drops an entry that fails its own checks, and reports a miss.
            Ok(None) if is_written => Err(Damaged("its entry cannot be read".into())),
            Ok(None) => Ok(None),
            Err(error) => Err(Damaged(error.to_string())),
        }
    }

    /// Cuts a page's unverified bytes out of its segment, if the disk cache has these slices of the segment.
    pub(crate) async fn get_within_segment(&self, read: &PageRead) -> Result<Option<Bytes>, Damaged> {
        if !self.has_within_segment(read) {
            return Ok(None);
        }
        let slices = try_join_all(slices_of(read).map(|number| self.get(slice(read.page.segment, number)))).await?;
        let mut page = Vec::with_capacity(read.length as usize);
        let mut skipped = read.offset as usize % SLICE_BYTES;
        for slice in slices {
            let Some(slice) = slice else { return Ok(None) };
            let rest = slice.get(std::mem::take(&mut skipped)..).unwrap_or_default();
            page.extend_from_slice(&rest[..rest.len().min(read.length as usize - page.len())]);
        }
        Ok(Some(page.into()))
    }

    pub(crate) fn has_within_segment(&self, read: &PageRead) -> bool {
        read.length > 0 && slices_of(read).all(|number| self.cache.contains(&DiskKey(slice(read.page.segment, number))))
    }

    /// Writes a whole segment in the background, unless too many others wait.
    pub(crate) fn put_segment(self: &Arc<Self>, segment: SegmentId, bytes: Bytes) {
        let mib = bytes.len().div_ceil(1 << 20).min(WAITING_SEGMENTS_MIB_MAX) as u32;
        let Ok(room) = self.waiting_segments.clone().try_acquire_many_owned(mib) else {
            return tracing::debug!(%segment, "the cache's disk is behind, and does not get a new segment");
        };
        let tier = self.clone();
        task::spawn("cache a segment", async move {
            let _room = room;
            for (number, part) in bytes.chunks(SLICE_BYTES).enumerate() {
                tier.put_slice(slice(segment, number as u64), bytes.slice_ref(part));
                if ((number + 1) * SLICE_BYTES).is_multiple_of(SLICES_AT_ONCE_BYTES) {
                    tier.cache.storage().wait().await;
                }
            }
        });
    }

    /// Writes a slice past the memory in front of the disk, where the slice would keep its whole segment alive.
    fn put_slice(&self, slice: PageId, bytes: Bytes) {
        let _in_order = self.waiting.lock();
        self.cache.insert_with_properties(
            DiskKey(slice),
            DiskPage(bytes),
            HybridCacheProperties::default().with_location(Location::OnDisk),
        );
    }

    /// Whether the disk cache has the page. The answer may be slightly stale.
    pub(crate) fn has(&self, page: PageId) -> bool {
        self.waiting.lock().contains_key(&page) || self.cache.contains(&DiskKey(page))
    }

    pub(crate) fn put(self: &Arc<Self>, page: PageId, bytes: Bytes) {
        let mut waiting = self.waiting.lock();
        if bytes.len() > SMALL_BYTES_MAX {
            self.cache.insert(DiskKey(page), DiskPage(bytes));
            return;
        }
        if waiting.is_empty() {
            let tier = Arc::downgrade(self);
            task::spawn("write small pages", async move {
                clock::sleep(SMALL_DELAY).await;
                if let Some(tier) = tier.upgrade() {
                    tier.write_waiting();
                }
            });
        }
        waiting.insert(page, bytes);
    }

    fn write_waiting(&self) {
        for (page, bytes) in self.waiting.lock().drain() {
            self.cache.insert(DiskKey(page), DiskPage(bytes));
        }
    }

    pub(crate) fn remove(&self, page: PageId) {
        self.waiting.lock().remove(&page);
        self.cache.remove(&DiskKey(page));
    }

    pub(crate) async fn close(&self) {
        let _all_written = self.waiting_segments.acquire_many(WAITING_SEGMENTS_MIB_MAX as u32).await;
        self.write_waiting();
        if let Err(error) = self.cache.close().await {
            tracing::warn!(%error, "cannot close the page cache cleanly; pages will be fetched again");
        }
    }
}
