//! The disk tier: encoded pages in foyer's block engine. A segment that this node has stored is there whole, in slices of one size.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use foyer::{
    BlockEngineConfig, Compression, DeviceBuilder, FsDeviceBuilder, HybridCache, HybridCacheBuilder, HybridCachePolicy,
    PsyncIoEngineConfig, RecoverMode,
};
use futures::future::try_join_all;
use quire_types::{ColumnId, PageId, PageRead, SegmentId};

use crate::disk_entry::{DiskKey, DiskPage};
use crate::write_queue::WriteQueue;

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
/// The bounds of the capacity of the disk cache's write queue.
const WRITE_QUEUE_BYTES_MIN: usize = BLOCK_BYTES_MIN;
pub(crate) const WRITE_QUEUE_BYTES_MAX: usize = 256 << 20;
/// The size of foyer's write buffers, in which a page must fit. Only their start is ever touched, unless pages are large.
const WRITE_BUFFER_BYTES: usize = BLOCK_BYTES_MIN;
/// The size of foyer's memory cache in front of the disk. It is small: the decoded tier is the real memory cache, queued pages are found
/// anyway, and retained buffers force the kernel to zero fresh memory.
const FRONT_BYTES: usize = 4 << 20;

/// The row group in the key of a slice of a whole segment, which no other part of a segment has. The column is the slice's number.
const SLICE: u32 = u32::MAX - 3;
/// The row group in the key of a range of a lake's file.
pub(crate) const FILE_RANGE: u32 = u32::MAX - 4;
/// The size of a slice of a whole segment, about that of a page of numbers.
const SLICE_BYTES: usize = 256 << 10;

/// The disk cache has an entry, but cannot read it. Holds the reason.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Damaged(pub(crate) String);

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
    queue: Arc<WriteQueue>,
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
        let queue_bytes = queue_bytes.clamp(WRITE_QUEUE_BYTES_MIN, WRITE_QUEUE_BYTES_MAX);
        let engine = BlockEngineConfig::new(device)
            .with_block_size(block_bytes)
            .with_buffer_pool_size(WRITE_BUFFER_BYTES)
            .with_submit_queue_size_threshold(WRITE_BUFFER_BYTES);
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
        Ok(DiskTier { queue: WriteQueue::new(cache.clone(), queue_bytes), cache, _lock: lock })
    }

    /// Reads a page's unverified bytes from the disk cache.
    pub(crate) async fn get(&self, page: PageId) -> Result<Option<Bytes>, Damaged> {
        if let Some(bytes) = self.queue.get(page) {
            return Ok(Some(bytes));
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
        read.length > 0 && slices_of(read).all(|number| self.has(slice(read.page.segment, number)))
    }

    /// Whether the disk cache has the page. The answer may be slightly stale.
    pub(crate) fn has(&self, page: PageId) -> bool {
        self.queue.has(page) || self.cache.contains(&DiskKey(page))
    }

    pub(crate) fn put(&self, page: PageId, bytes: Bytes) {
        self.queue.push(page, bytes);
    }

    pub(crate) fn put_segment(&self, segment: SegmentId, bytes: Bytes) {
        for (number, part) in (0..).zip(bytes.chunks(SLICE_BYTES)) {
            self.queue.push(slice(segment, number), bytes.slice_ref(part));
        }
    }

    pub(crate) fn remove(&self, page: PageId) {
        self.queue.remove(page);
        self.cache.remove(&DiskKey(page));
    }

    pub(crate) async fn close(&self) {
        self.queue.write_all().await;
        if let Err(error) = self.cache.close().await {
            tracing::warn!(%error, "cannot close the page cache cleanly; pages will be fetched again");
        }
    }
}
