//! Chooses the page servers and storage nodes that serve a row group.

use quire_types::{PageId, SegmentId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::group::nodes::{Member, Nodes};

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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::group::node::Node;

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
