//! Page reads: from one page server or storage node after the other, until one has the page.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use quire_kit::{Backoff, clock};
use quire_types::{PageError, PageRead, PageSource, SegmentMeta};

use crate::client::StorageClient;
use crate::group::page_queue::Miss;

/// The initial inactivity timeout of a page request, after which the next replica is tried. It doubles in each round.
const PATIENCE_FIRST: Duration = Duration::from_secs(2);
const PATIENCE_MAX: Duration = Duration::from_secs(10);
const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

#[async_trait]
impl PageSource for StorageClient {
    async fn page(&self, read: PageRead) -> Result<Bytes, PageError> {
        let deadline = self.inner.deadlines.page + read.extra_time();
        let end = clock::now() + deadline;
        let mut replicas = self.inner.nodes.in_order(read.page.segment, read.page.row_group);
        let mut backoff = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
        let mut patience = PATIENCE_FIRST;
        let mut lost: Option<PageError> = None;
        let mut reason = String::from("no storage address is configured");
        while !replicas.is_empty() {
            let mut asked_again = Vec::new();
            for replica in replicas {
                let left = end.saturating_duration_since(clock::now());
                let miss = match clock::timeout(left, replica.pages.fetch(read, patience + read.extra_time())).await {
                    Ok(Ok(bytes)) => return Ok(bytes),
                    Ok(Err(miss)) => miss,
                    Err(_) => {
                        let reason = format!("no answer within {} s (last: {reason})", deadline.as_secs());
                        return Err(lost.unwrap_or(PageError::Unavailable { page: read.page, reason }));
                    }
                };
                metrics::counter!("quire_client_page_retries_total").increment(1);
                match miss {
                    // Do not retry this replica. Another may have a good copy in its cache.
                    Miss::Corrupt => lost = Some(PageError::Corrupt { page: read.page, table: read.table }),
                    Miss::Missing => {
                        let object = SegmentMeta::object_key(read.table, read.page.segment, read.term);
                        lost = lost.or(Some(PageError::Missing { object }));
                    }
                    Miss::Failed(why) => {
                        reason = why;
                        asked_again.push(replica);
                    }
                }
            }
            replicas = asked_again;
            if lost.is_some() && patience > PATIENCE_FIRST {
                break; // one replica knows it is lost, and the others had their second chance
            }
            if !replicas.is_empty() {
                backoff.wait().await;
                patience = (patience * 2).min(PATIENCE_MAX);
            }
        }
        Err(lost.unwrap_or(PageError::Unavailable { page: read.page, reason }))
    }
}
