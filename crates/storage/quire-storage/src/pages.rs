//! Serves pages of sealed segments through this node's cache over the object store.
//!
//! Any node serves any page: a request names the object, so nothing need be applied first. Bytes from every tier are checked against the
//! manifest's checksum. A corrupt page is read again from the tier below and is never returned.

use std::collections::HashMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::ArrayRef;
use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::try_join_all;
use parking_lot::Mutex;
use quire_cache::{CacheError, CacheOptions, PageCache, Tier};
use quire_kit::{clock, task};
use quire_objects::{ObjectError, Objects, OpenObject};
use quire_segment::{Footer, KeyHash, decode, missing_values};
use quire_types::{ColumnDef, PageError, PageRead, PageSource, SegmentId, SegmentMeta, TableId, Term, page_checksum};
use tokio::sync::oneshot;

use crate::picks::PickError;

/// The maximum bytes of one read from the object store. A few such reads run concurrently.
const PIECE_BYTES_MAX: u64 = 4 << 20;
/// The number of concurrent object store reads within one batch of pages.
const PIECES_AT_ONCE: usize = 4;
/// The maximum number of concurrent read batches per object. Further pages gather for the next batch. With fewer, a scan would wait for the
/// object store once for each pair of batches.
const BATCHES_MAX: usize = 8;
/// The timeout for reading one page, including the object store's retries. Callers time out sooner and retry.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum stored bytes processed inline on a runtime thread. That takes under a millisecond, or a few if the bytes compress very well.
pub(crate) const SHORT_WORK_BYTES_MAX: usize = 256 << 10;

/// The memory tier of a node's page cache. A node decodes no page into it, so only Bloom filters use it, and they take up to a third.
const MEMORY_BYTES: u64 = 768 << 20;

/// A storage node's cached access to pages, and its path for storing new segments. Cheap to share.
pub(crate) struct PageStore {
    objects: Objects,
    cache: PageCache,
}

/// A callback that reads a byte range of a segment.
pub(crate) type ReadPart<'a> = &'a mut dyn FnMut(&PageRead) -> Result<Bytes, PageError>;

/// Why a segment was not stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    /// The object store rejected the segment.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// Another object has this name: two writers chose one segment id.
    #[error("object {key} exists with other content")]
    Taken {
        /// The object's key.
        key: String,
    },
}

impl PageStore {
    /// Opens a storage node's page cache in front of the object store.
    pub(crate) async fn open(objects: Objects, cache: CacheOptions) -> Result<PageStore, CacheError> {
        let source = Arc::new(ObjectPages { objects: objects.clone(), gathering: Arc::default() });
        Ok(PageStore { objects, cache: PageCache::open(cache, source).await? })
    }

    pub(crate) fn objects(&self) -> &Objects {
        &self.objects
    }

    /// Returns the options of a node's page cache, which has up to `disk_bytes` in `dir`.
    pub(crate) fn cache_options(dir: Option<PathBuf>, disk_bytes: u64) -> CacheOptions {
        CacheOptions { dir, memory_bytes: MEMORY_BYTES, disk_bytes, has_scans: false, name: "storage" }
    }

    /// Whether a segment may have a key, by its Bloom filter. A filter that is not in memory excludes nothing.
    pub(crate) fn may_have(&self, filter: PageRead, key: KeyHash) -> bool {
        self.cache.may_have(&self.cache.filter_slot(filter), key).unwrap_or(true)
    }

    /// Flushes the page cache's pending writes and closes it.
    pub(crate) async fn close(&self) {
        self.cache.close().await;
    }

    /// Reads one page with its checksum verified, and returns the cache tier that had it.
    pub(crate) async fn read(&self, read: PageRead) -> Result<(Bytes, Tier), PageError> {
        if quire_segment::is_run_block(read.page) { Box::pin(self.read_part(read)).await } else { self.read_cached(read).await }
    }

    /// Reads and decodes columns of a row group. A column that was added after the segment was written gets its missing values.
    pub(crate) async fn decoded(
        &self,
        (segment, footer): (&Arc<SegmentMeta>, &Arc<Footer>),
        row_group: usize,
        columns: &[ColumnDef],
    ) -> Result<Vec<ArrayRef>, PickError> {
        let reads: Vec<_> =
            columns.iter().filter_map(|column| segment.page_read(row_group, column.id)).map(|read| self.read(read)).collect();
        let mut pages = try_join_all(reads).await?.into_iter();
        let (footer, segment, columns) = (footer.clone(), segment.clone(), columns.to_vec());
        let values = move |column: ColumnDef| match segment.column_ordinal(column.id).and_then(|_| pages.next()) {
            Some((page, _)) => decode(&footer, &segment, row_group, column.id, column.ty, page),
            None => missing_values(&column, segment.row_groups[row_group].rows as usize),
        };
        Ok(task::blocking(move || columns.into_iter().map(values).collect::<Result<_, _>>()).await?)
    }

    /// Reads a verified part of a segment, bypassing the cache if the object store is a local directory.
    pub(crate) async fn read_part(&self, read: PageRead) -> Result<(Bytes, Tier), PageError> {
        match self.read_directly(&[read], read.length as usize <= SHORT_WORK_BYTES_MAX, move |part| part(&read).ok()).await {
            Some(bytes) => Ok((bytes, Tier::Remote)),
            None => self.read_cached(read).await,
        }
    }

    async fn read_cached(&self, read: PageRead) -> Result<(Bytes, Tier), PageError> {
        let timeout = READ_TIMEOUT + read.extra_time();
        match clock::timeout(timeout, self.cache.encoded(read)).await {
            Ok(result) => result,
            Err(_) => Err(unavailable(&read, format!("not read within {} s", timeout.as_secs()))),
        }
    }

    /// Runs `work` on small checksum-verified parts of one object, read directly from a local directory store, which is faster than the
    /// cache. Returns `None` for other stores and on any failure; [`PageStore::read`] then finds a good copy or the error.
    pub(crate) async fn read_directly<T: Send + 'static>(
        &self,
        reads: &[PageRead],
        is_short: bool,
        work: impl Fn(ReadPart<'_>) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let (key, ranges) = (key(reads.first()?), reads.iter().map(range).collect::<Vec<_>>());
        let work = move |object: &mut OpenObject| {
            object.announce(&ranges);
            work(&mut |read| {
                let bytes = object.read(range(read)).map_err(|error| unavailable(read, error.to_string()))?;
                if is_intact(read, &bytes) { Ok(bytes) } else { Err(PageError::Corrupt { page: read.page, table: read.table }) }
            })
        };

        if is_short && let Some(result) = self.objects.read_cached(&key, &work) {
            return Some(result);
        }
        self.objects.read_with(&key, work).await.ok()??
    }

    /// Stores a segment's object. Storing the same bytes again succeeds.
    pub(crate) async fn store(&self, table: TableId, segment: SegmentId, term: Term, bytes: Bytes) -> Result<(), StoreError> {
        let key = SegmentMeta::object_key(table, segment, term);
        if self.objects.put(&key, bytes).await? { Ok(()) } else { Err(StoreError::Taken { key }) }
    }
}

/// A page source that reads from the object store, batching concurrent requests for the same object.
struct ObjectPages {
    objects: Objects,
    gathering: Arc<Mutex<HashMap<Object, PendingReads>>>,
}

/// The table, segment id and term that make up a segment object's key.
type Object = (TableId, SegmentId, Term);

/// The pending page reads of one object, and the number of batches reading it.
#[derive(Default)]
struct PendingReads {
    wanted: Vec<PendingRead>,
    batches: usize,
}

struct PendingRead {
    read: PageRead,
    answer: oneshot::Sender<Result<Bytes, PageError>>,
}

#[async_trait]
impl PageSource for ObjectPages {
    async fn page(&self, read: PageRead) -> Result<Bytes, PageError> {
        let object = (read.table, read.page.segment, read.term);
        let (answer, receiver) = oneshot::channel();
        {
            let mut gathering = self.gathering.lock();
            let entry = gathering.entry(object).or_default();
            entry.wanted.push(PendingRead { read, answer });
            if entry.batches < BATCHES_MAX {
                entry.batches += 1;
                let batch = Batch { objects: self.objects.clone(), gathering: self.gathering.clone(), object, counted: true };
                task::spawn("object pages", batch.run());
            }
        }
        receiver.await.unwrap_or_else(|_| Err(unavailable(&read, "the read was abandoned".to_string())))
    }
}

/// A task that serves the pending page reads of one object until none is left.
struct Batch {
    objects: Objects,
    gathering: Arc<Mutex<HashMap<Object, PendingReads>>>,
    object: Object,
    counted: bool,
}

impl Batch {
    async fn run(mut self) {
        loop {
            // Let tasks that are about to request a neighbouring page join this batch.
            tokio::task::yield_now().await;
            let mut wanted = {
                let mut gathering = self.gathering.lock();
                let wanted = gathering.get_mut(&self.object).map(|g| std::mem::take(&mut g.wanted)).unwrap_or_default();
                if wanted.is_empty() {
                    // Leave under the same lock as the check, so that no new request is missed.
                    Batch::leave(&mut gathering, self.object);
                    self.counted = false;
                    return;
                }
                wanted
            };
            wanted.retain(|w| !w.answer.is_closed());
            let pieces: Vec<_> = pieces(wanted).into_iter().map(|piece| read_piece(&self.objects, piece)).collect();
            futures::stream::iter(pieces).buffer_unordered(PIECES_AT_ONCE).collect::<()>().await;
        }
    }

    fn leave(gathering: &mut HashMap<Object, PendingReads>, object: Object) {
        if let Some(entry) = gathering.get_mut(&object) {
            entry.batches -= 1;
            if entry.batches == 0 {
                // pages still in there (this batch was cancelled) get an error by being dropped
                gathering.remove(&object);
            }
        }
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        if self.counted {
            Batch::leave(&mut self.gathering.lock(), self.object);
        }
    }
}

/// Sorts pending page reads by offset and splits them into groups of bounded size.
fn pieces(mut wanted: Vec<PendingRead>) -> Vec<Vec<PendingRead>> {
    wanted.sort_by_key(|w| w.read.offset);
    let mut pieces: Vec<Vec<PendingRead>> = Vec::new();
    let mut bytes = 0;
    for next in wanted {
        let length = u64::from(next.read.length);
        match pieces.last_mut() {
            Some(piece) if bytes + length <= PIECE_BYTES_MAX => {
                bytes += length;
                piece.push(next);
            }
            _ => {
                bytes = length;
                pieces.push(vec![next]);
            }
        }
    }
    pieces
}

async fn read_piece(objects: &Objects, piece: Vec<PendingRead>) {
    let ranges: Vec<_> = piece.iter().map(|w| range(&w.read)).collect();
    let Some(first) = piece.first() else { return };
    let key = key(&first.read);
    match objects.get_ranges(&key, &ranges).await {
        Ok(pages) => {
            for (wanted, bytes) in piece.into_iter().zip(pages) {
                let answer = if is_intact(&wanted.read, &bytes) { Ok(bytes) } else { read_again(objects, &wanted.read).await };
                let _gone = wanted.answer.send(answer);
            }
        }
        Err(error) if piece.len() == 1 || !matches!(error, ObjectError::TooShort { .. }) => {
            for wanted in piece {
                let _gone = wanted.answer.send(Err(page_error(&wanted.read, &error)));
            }
        }
        // one bad range must not spoil the others
        Err(_) => {
            for wanted in piece {
                let result = objects.get_range(&key, range(&wanted.read)).await;
                let answer = match result {
                    Ok(bytes) if is_intact(&wanted.read, &bytes) => Ok(bytes),
                    Ok(_) => read_again(objects, &wanted.read).await,
                    Err(error) => Err(page_error(&wanted.read, &error)),
                };
                let _gone = wanted.answer.send(answer);
            }
        }
    }
}

/// Reads a page from the object store again after a checksum mismatch, in case it was damaged in transit.
async fn read_again(objects: &Objects, read: &PageRead) -> Result<Bytes, PageError> {
    metrics::counter!("quire_storage_page_checksum_failures_total").increment(1);
    tracing::warn!(page = %read.page, table = read.table.0, "page checksum mismatch, reading the object again");
    match objects.get_range(&key(read), range(read)).await {
        Ok(bytes) if is_intact(read, &bytes) => Ok(bytes),
        Ok(_) => {
            tracing::error!(page = "docs/operating/page-corrupt.md", damaged = %read.page, object = key(read), "page is corrupt in the object store");
            Err(PageError::Corrupt { page: read.page, table: read.table })
        }
        Err(error) => Err(page_error(read, &error)),
    }
}

fn is_intact(read: &PageRead, bytes: &Bytes) -> bool {
    bytes.len() == read.length as usize && page_checksum(bytes) == read.checksum
}

fn key(read: &PageRead) -> String {
    SegmentMeta::object_key(read.table, read.page.segment, read.term)
}

fn range(read: &PageRead) -> Range<u64> {
    read.offset..read.offset.saturating_add(u64::from(read.length))
}

fn page_error(read: &PageRead, error: &ObjectError) -> PageError {
    match error {
        ObjectError::NotFound { key } => PageError::Missing { object: key.clone() },
        ObjectError::TooShort { .. } => {
            tracing::error!(page = "docs/operating/page-corrupt.md", damaged = %read.page, %error, "page is corrupt in the object store");
            PageError::Corrupt { page: read.page, table: read.table }
        }
        other => unavailable(read, other.to_string()),
    }
}

fn unavailable(read: &PageRead, reason: String) -> PageError {
    PageError::Unavailable { page: read.page, reason }
}

#[cfg(test)]
mod tests;
