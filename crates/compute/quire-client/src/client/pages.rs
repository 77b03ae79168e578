//! Page reads: from one page server or storage node after the other, until one has the page.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quire_kit::{Backoff, clock};
use quire_types::{PageError, PageRead, PageSource, PendingPage, SegmentMeta};

use crate::client::StorageClient;
use crate::group::nodes::Member;
use crate::group::page_queue::{Miss, Queued};

/// The initial inactivity timeout of a page request, after which the next replica is tried. It doubles in each round.
const PATIENCE_FIRST: Duration = Duration::from_secs(2);
const PATIENCE_MAX: Duration = Duration::from_secs(10);
const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

#[async_trait]
impl PageSource for StorageClient {
    async fn page(&self, read: PageRead) -> Result<Bytes, PageError> {
        self.read_page(read, self.inner.nodes.in_order(read.page.segment, read.page.row_group), None).await
    }

    fn pages(self: Arc<Self>, reads: &[PageRead]) -> Vec<PendingPage> {
        let mut queues = vec![];
        let mut pending: Vec<PendingPage> = vec![];
        for &read in reads {
            let replicas = self.inner.nodes.in_order(read.page.segment, read.page.row_group);
            let queued = replicas.first().map(|first| first.pages.push(read, PATIENCE_FIRST));
            queues.extend(replicas.first().map(|first| first.pages.clone()));
            let client = self.clone();
            pending.push(Box::pin(async move { client.read_page(read, replicas, queued).await }));
        }
        queues.dedup_by(|one, other| Arc::ptr_eq(one, other));
        queues.iter().for_each(|queue| queue.send());
        pending
    }
}

impl StorageClient {
    /// Whether a page read of this node has been waiting for the object store for a while, as storage says.
    pub fn waits_for_object_store(&self) -> bool {
        self.inner.nodes.serving_pages().iter().any(|nodes| nodes.iter().any(|node| node.pages.waits_for_store()))
    }

    /// Asks the replicas for a page in turn. `queued` is the read at the first of them, if that has begun.
    async fn read_page(&self, read: PageRead, mut replicas: Vec<Member>, mut queued: Option<Queued>) -> Result<Bytes, PageError> {
        let deadline = self.inner.deadlines.page + read.extra_time();
        let end = clock::now() + deadline;
        let left = || end.saturating_duration_since(clock::now());
        let mut backoff = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
        let mut patience = PATIENCE_FIRST;
        let mut lost: Option<PageError> = None;
        let mut reason = String::from("no storage address is configured");
        let mut store_failure = None;
        while !replicas.is_empty() {
            let mut asked_again = Vec::new();
            for replica in replicas {
                let asked = queued.take().unwrap_or_else(|| replica.pages.push(read, patience));
                replica.pages.send();
                let miss = match clock::timeout(left(), asked.answer()).await {
                    Ok(Ok(bytes)) => return Ok(bytes),
                    Ok(Err(miss)) => miss,
                    Err(_) => {
                        let late = format!("no answer within {} s", deadline.as_secs());
                        let failed = match store_failure.or_else(|| replica.pages.waits_for_store().then(|| late.clone())) {
                            Some(reason) => PageError::StoreDown { page: read.page, reason },
                            None => PageError::Unavailable { page: read.page, reason: format!("{late} (last: {reason})") },
                        };
                        return Err(lost.unwrap_or(failed));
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
                    Miss::StoreFailed(why) => {
                        store_failure = Some(why);
                        asked_again.push(replica);
                    }
                    Miss::StoreDown(reason) => {
                        let found = clock::timeout(left(), Box::pin(self.read_from_any_other(read, &replica))).await;
                        return found.ok().flatten().ok_or_else(|| lost.unwrap_or(PageError::StoreDown { page: read.page, reason }));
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

    /// Asks all other nodes at once for a page that one cannot get from the object store. The node that has stored the segment has the page
    /// in its cache, and another may still reach the store.
    async fn read_from_any_other(&self, read: PageRead, asked: &Member) -> Option<Bytes> {
        let [page_servers, members] = self.inner.nodes.serving_pages();
        let mut answers = FuturesUnordered::new();
        for other in page_servers.iter().chain(members.iter()).filter(|other| !Arc::ptr_eq(&other.pages, &asked.pages)) {
            answers.push(other.pages.fetch(read, PATIENCE_FIRST));
        }
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(bytes) => return Some(bytes),
                Err(miss) => tracing::debug!(page = %read.page, ?miss, "another node cannot serve the page either"),
            }
        }
        None
    }
}
