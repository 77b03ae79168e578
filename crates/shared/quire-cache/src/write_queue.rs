//! The pages that wait to be written to the disk tier. foyer gets them a few at a time.
//!
//! foyer copies each page into a buffer at once, and drops the pages that the buffer cannot take. A burst of pages would fill that buffer
//! with memory that the kernel must first zero. A small batch reuses the buffer's start, which is still in the processor's cache.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foyer::{HybridCache, HybridCacheProperties, Location};
use parking_lot::Mutex;
use quire_kit::{clock, task};
use quire_types::PageId;

use crate::disk_entry::{DiskKey, DiskPage};

/// The bytes after which a batch ends. foyer writes its index once for each batch.
const BATCH_BYTES: usize = 512 << 10;
/// The size with which a page counts at least, since foyer aligns each page to it.
const COUNTED_BYTES_MIN: usize = 4 << 10;
/// The size up to which a page is written only after a delay. The lookup that read the page has ended by then; the write would cost about
/// as much CPU as the read.
const SMALL_BYTES_MAX: usize = 32 << 10;
const SMALL_DELAY: Duration = Duration::from_millis(50);

pub(crate) struct WriteQueue {
    cache: HybridCache<DiskKey, DiskPage>,
    /// The queue's capacity. Pages beyond it are not written, and will be fetched again.
    bytes_max: usize,
    waiting: Mutex<Waiting>,
    /// Serializes inserts: foyer numbers and queues an entry in two steps, and on reopening a block drops everything after an out-of-order
    /// entry.
    writing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Waiting {
    pages: HashMap<PageId, Bytes>,
    order: VecDeque<PageId>,
    bytes: usize,
    /// Whether a task is going to write the pages.
    has_writer: bool,
}

impl Waiting {
    fn remove(&mut self, page: PageId) -> Option<Bytes> {
        self.pages.remove(&page).inspect(|bytes| self.bytes -= counted(bytes))
    }
}

fn counted(bytes: &Bytes) -> usize {
    bytes.len().max(COUNTED_BYTES_MIN)
}

impl WriteQueue {
    pub(crate) fn new(cache: HybridCache<DiskKey, DiskPage>, bytes_max: usize) -> Arc<WriteQueue> {
        Arc::new(WriteQueue { cache, bytes_max, waiting: Mutex::default(), writing: tokio::sync::Mutex::new(()) })
    }

    pub(crate) fn get(&self, page: PageId) -> Option<Bytes> {
        self.waiting.lock().pages.get(&page).cloned()
    }

    pub(crate) fn has(&self, page: PageId) -> bool {
        self.waiting.lock().pages.contains_key(&page)
    }

    pub(crate) fn remove(&self, page: PageId) {
        self.waiting.lock().remove(page);
    }

    /// Queues a page, unless the queue is full.
    pub(crate) fn push(self: &Arc<Self>, page: PageId, bytes: Bytes) {
        let is_small = bytes.len() <= SMALL_BYTES_MAX;
        let mut waiting = self.waiting.lock();
        if waiting.bytes + counted(&bytes) > self.bytes_max || waiting.pages.contains_key(&page) {
            return;
        }
        waiting.bytes += counted(&bytes);
        waiting.pages.insert(page, bytes);
        waiting.order.push_back(page);
        if std::mem::replace(&mut waiting.has_writer, true) {
            return;
        }
        drop(waiting);
        let queue = Arc::downgrade(self);
        task::spawn("write pages", async move {
            if is_small {
                clock::sleep(SMALL_DELAY).await;
            }
            if let Some(queue) = queue.upgrade() {
                queue.write_all().await;
            }
        });
    }

    /// Writes pages until none waits.
    pub(crate) async fn write_all(&self) {
        let _only_writer = self.writing.lock().await;
        while self.insert_batch() {
            self.cache.storage().wait().await;
        }
    }

    /// Hands the next batch to foyer. Returns whether pages may be left.
    fn insert_batch(&self) -> bool {
        let mut waiting = self.waiting.lock();
        let mut batch_bytes = 0;
        while batch_bytes < BATCH_BYTES
            && let Some(page) = waiting.order.pop_front()
        {
            let Some(bytes) = waiting.remove(page) else { continue };
            batch_bytes += counted(&bytes);
            // In foyer's memory, a page would keep alive the buffer or the whole segment that it is a part of.
            let past_memory = HybridCacheProperties::default().with_location(Location::OnDisk);
            self.cache.insert_with_properties(DiskKey(page), DiskPage(bytes), past_memory);
        }
        waiting.has_writer = batch_bytes > 0;
        waiting.has_writer
    }
}
