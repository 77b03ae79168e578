//! Page reads: the choice of the page server or storage node, and failover to the next.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use quire_kit::{Backoff, clock};
use quire_types::{PageError, PageId, PageRead, PageSource, SegmentId, SegmentMeta};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::client::StorageClient;
use crate::nodes::{Member, Nodes};
use crate::page_queue::Miss;

/// The initial inactivity timeout of a page request, after which the next replica is tried. It doubles in each round.
const PATIENCE_FIRST: Duration = Duration::from_secs(2);
const PATIENCE_MAX: Duration = Duration::from_secs(10);
const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// The number of page servers that are asked for a page before the group's members.
const PAGE_SERVERS_ASKED: usize = 2;

/// Orders nodes for a row group by rendezvous hashing, so that each page is cached on only one node. Recently failed nodes come last. A row
/// group's columns are adjacent in the object and share a node, which reads them together. All that lookups read of a segment goes by its
/// first row group.
fn ranked(nodes: &[Member], segment: SegmentId, row_group: u32) -> Vec<&Member> {
    let row_group = if row_group < PageId::FIRST_PART { u64::from(row_group) } else { 0 };
    let seed = segment.0.wrapping_add(row_group.wrapping_mul(0x9E37_79B9_7F4A_7C15));
    let mut nodes: Vec<&Member> = nodes.iter().collect();
    nodes.sort_by_cached_key(|node| (node.pages.is_down(), std::cmp::Reverse(xxh3_64_with_seed(node.name.as_bytes(), seed))));
    nodes
}

impl Nodes {
    /// Returns the nodes to ask for a row group, in turn: two page servers that have not just failed, and then the group's members.
    pub(crate) fn in_order(&self, segment: SegmentId, row_group: u32) -> Vec<Member> {
        let [page_servers, members] = self.serving_pages();
        let page_servers = ranked(&page_servers, segment, row_group).into_iter().filter(|server| !server.pages.is_down());
        page_servers.take(PAGE_SERVERS_ASKED).chain(ranked(&members, segment, row_group)).cloned().collect()
    }

    /// Returns the node that may scan or search a row group: one of its two page servers, or its member if the group has no page server.
    pub(crate) fn owner(&self, segment: SegmentId, row_group: u32, is_willing: &dyn Fn(&Member) -> bool) -> Option<Member> {
        let [page_servers, members] = self.serving_pages();
        let (nodes, count) = if page_servers.is_empty() { (members, 1) } else { (page_servers, PAGE_SERVERS_ASKED) };
        ranked(&nodes, segment, row_group).into_iter().take(count).find(|node| is_willing(node)).cloned()
    }
}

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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::node::Node;

    #[test]
    fn row_groups_spread_evenly() {
        let nodes: Vec<_> = ["10.0.0.1:7101", "10.0.0.2:7101", "10.0.0.3:7101"]
            .iter()
            .map(|a| Arc::new(Node::new(a, crate::Dialer::over_network(None))))
            .collect();
        let members = Nodes::new(nodes.clone()).members();
        let mut first = [0usize; 3];
        for segment in 0..300u64 {
            for row_group in 0..8 {
                let replicas = ranked(&members, SegmentId(segment * 7919), row_group);
                first[nodes.iter().position(|n| n.address() == replicas[0].node.address()).expect("one of them")] += 1;
            }
        }
        assert!(first.iter().all(|&n| (700..900).contains(&n)), "{first:?}");
    }
}
