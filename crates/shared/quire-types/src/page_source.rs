//! `PageSource`: the trait for sources of encoded pages.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use crate::{PageId, TableId};

/// A request for one page: everything a server needs to find and check it, no catalog required.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageRead {
    /// The page's id, which is also its key in every cache.
    pub page: PageId,
    /// The table for which the page's segment was written, which is part of the segment's key in the object store.
    pub table: TableId,
    /// The Raft term in the segment's key in the object store.
    pub term: crate::Term,
    /// The page's byte offset within the segment object.
    pub offset: u64,
    /// The page's encoded length in bytes, at most [`crate::PAGE_BYTES_MAX`] unless one value alone is larger.
    pub length: u32,
    /// The XXH3-64 checksum of the page's encoded bytes.
    pub checksum: u64,
}

impl PageRead {
    /// Returns the time to add to a timeout for an oversized page: one second for each 4 MiB above the usual maximum.
    pub fn extra_time(&self) -> Duration {
        Duration::from_secs(u64::from(self.length).saturating_sub(crate::PAGE_BYTES_MAX as u64) >> 22)
    }
}

/// What a page cache knows of the scan that asks for a page. The default is a scan of nothing, whose pages are always kept.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScanExtent {
    /// A number that no other scan of the process has.
    pub id: u64,
    /// The estimated size of all pages that the scan reads, once they are decoded.
    pub bytes: u64,
}

/// Why a page could not be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PageError {
    /// The page's checksum was wrong in every cache tier and in the object. The page's data is lost unless a backup has it.
    #[error("page {page} of table {table} is corrupt: checksum mismatch in every tier")]
    Corrupt { page: PageId, table: TableId },
    /// The segment's object is missing from the object store.
    #[error("segment object {object} is missing from the object store")]
    Missing {
        /// The missing segment's key in the object store.
        object: String,
    },
    /// No storage node could be reached in time. The caller may retry.
    #[error("no storage node can serve page {page}: {reason}")]
    Unavailable {
        page: PageId,
        /// The error message of the last attempt.
        reason: String,
    },
    /// The object store has failed, and no cache has the page.
    #[error("the object store is unavailable, and no cache has page {page}: {reason}")]
    StoreDown {
        page: PageId,
        /// The object store's last error.
        reason: String,
    },
}

/// The encoded bytes of a page that has been requested.
pub type PendingPage = Pin<Box<dyn Future<Output = Result<Bytes, PageError>> + Send>>;

/// A source of encoded pages: the gRPC client, a storage node's cache tiers, or memory in tests.
#[async_trait]
pub trait PageSource: Send + Sync + 'static {
    /// The encoded bytes of one page, checksum verified.
    ///
    /// Cheap to call many times at once: an implementer that crosses a network gathers concurrent calls
    /// into few requests.
    async fn page(&self, read: PageRead) -> Result<Bytes, PageError>;

    /// Reads pages like [`PageSource::page`]. An implementer that crosses a network requests them together, so that neighbours in a
    /// segment are sure to share a request to the object store.
    fn pages(self: Arc<Self>, reads: &[PageRead]) -> Vec<PendingPage> {
        let pending = |&read: &PageRead| -> PendingPage {
            let source = self.clone();
            Box::pin(async move { source.page(read).await })
        };
        reads.iter().map(pending).collect()
    }
}
