//! Serves pages of sealed segments through this node's cache over the object store.
//!
//! Any node serves any page: a request names the object, so nothing need be applied first. Bytes from every tier are checked against the
//! manifest's checksum. A corrupt page is read again from the tier below and is never returned.

mod from_objects;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::ArrayRef;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, try_join_all};
use quire_cache::{CacheError, CacheOptions, PageCache, Tier};
use quire_kit::{clock, task};
use quire_objects::{ObjectError, Objects, OpenObject};
use quire_segment::{Footer, KeyHash, decode, missing_values};
use quire_types::{ColumnDef, PageError, PageRead, SegmentId, SegmentMeta, TableId, Term, page_checksum};

use crate::picks::PickError;
use from_objects::ObjectPages;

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
        let source = Arc::new(ObjectPages::new(objects.clone()));
        Ok(PageStore { objects, cache: PageCache::open(cache, source).await? })
    }

    pub(crate) fn objects(&self) -> &Objects {
        &self.objects
    }

    /// Returns the cache, whose disk also keeps ranges of the lake's files.
    pub(crate) fn cache(&self) -> &PageCache {
        &self.cache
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

    /// Starts to read pages like [`PageStore::read`], so that neighbours in a segment share a request to the object store.
    pub(crate) fn read_together(&self, reads: &[PageRead]) -> Vec<BoxFuture<'_, Result<(Bytes, Tier), PageError>>> {
        let is_direct = |read: &PageRead| self.objects.is_local() && quire_segment::is_run_block(read.page);
        let cached: Vec<PageRead> = reads.iter().copied().filter(|read| !is_direct(read)).collect();
        let mut fetching = self.cache.encoded_together(&cached).into_iter();
        let pending = |&read: &PageRead| match is_direct(&read) {
            true => self.read_part(read).boxed(),
            false => self.in_time(read, fetching.next().expect("each cached page is being fetched")).boxed(),
        };
        reads.iter().map(pending).collect()
    }

    /// Whether a page can be read without the object store. The answer may be slightly stale.
    pub(crate) fn has_cached(&self, read: &PageRead) -> bool {
        self.cache.has_on_disk(read)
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
        self.in_time(read, self.cache.encoded(read)).await
    }

    async fn in_time(&self, read: PageRead, fetching: BoxFuture<'_, Result<(Bytes, Tier), PageError>>) -> Result<(Bytes, Tier), PageError> {
        let timeout = READ_TIMEOUT + read.extra_time();
        clock::timeout(timeout, fetching).await.unwrap_or_else(|_| {
            let reason = format!("not read within {} s", timeout.as_secs());
            Err(if self.has_cached(&read) { unavailable(&read, reason) } else { PageError::StoreDown { page: read.page, reason } })
        })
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

    /// Stores a segment's object. Storing the same bytes again succeeds. The cache gets a copy unless the store is a local directory, since
    /// new rows are read soon, and should be readable while the store is down.
    pub(crate) async fn store(&self, table: TableId, segment: SegmentId, term: Term, bytes: Bytes) -> Result<(), StoreError> {
        let key = SegmentMeta::object_key(table, segment, term);
        if !self.objects.put(&key, bytes.clone()).await? {
            return Err(StoreError::Taken { key });
        }
        if !self.objects.is_local() {
            self.cache.keep_segment(segment, bytes);
        }
        Ok(())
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

fn unavailable(read: &PageRead, reason: String) -> PageError {
    PageError::Unavailable { page: read.page, reason }
}

#[cfg(test)]
mod tests;
