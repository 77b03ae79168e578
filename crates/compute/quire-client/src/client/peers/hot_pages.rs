//! The lists of hot pages that a compute node leaves with the leader and takes from it, and the node's state while it warms up.

use std::collections::HashSet;

use quire_proto::v1;
use quire_types::{ColumnId, PageId, SegmentId};

use super::Peers;
use crate::error::ClientError;

/// The most pages in one node's list, as `proto/peers.proto` says.
const LIST_PAGES_MAX: usize = 65_536;
/// The most pages that a node takes from all lists of its group.
const TAKEN_PAGES_MAX: usize = 4 * LIST_PAGES_MAX;

impl Peers {
    /// Leaves the first pages of a list with the leader, for the nodes that join this node's group. Returns their number.
    pub async fn leave_hot_pages(&self, pages: &[PageId]) -> Result<usize, ClientError> {
        let own = self.own();
        let list = to_wire(own.id, own.group, pages);
        let count = list.segments.len();
        Box::pin(self.report(v1::ReportRequest { hot_pages: Some(list), ..Default::default() })).await?;
        Ok(count)
    }

    /// Fetches the pages that the nodes of this node's group have left, each once. A leader of an earlier version has none.
    pub async fn hot_pages(&self) -> Result<Vec<PageId>, ClientError> {
        let request = v1::ReportRequest { wants_hot_pages_of: self.own().group, ..Default::default() };
        match Box::pin(self.report(request)).await {
            Ok(reply) => Ok(merge_lists(&reply.hot_pages)),
            Err(ClientError::Refused { .. }) => Ok(vec![]),
            Err(error) => Err(error),
        }
    }

    /// Announces to the other nodes that this node's warm-up has ended.
    pub fn end_warm_up(&self) {
        self.own.lock().is_warming = false;
        self.has_news.notify_one();
    }

    /// Whether this node is warming up, and should get no clients because a warm node serves its group. Before the node has the list of
    /// nodes, it assumes that one does.
    pub fn is_held_back(&self) -> bool {
        let own = self.own();
        let known = self.known.borrow().clone();
        let has_warm_mate = known.iter().any(|peer| peer.group == own.group && !peer.is_draining && !peer.is_warming);
        own.is_warming && (has_warm_mate || !self.has_reported.is_triggered())
    }
}

fn to_wire(node: u64, group: String, pages: &[PageId]) -> v1::HotPages {
    let pages = &pages[..pages.len().min(LIST_PAGES_MAX)];
    v1::HotPages {
        node,
        group,
        segments: pages.iter().map(|page| page.segment.0).collect(),
        row_groups: pages.iter().map(|page| page.row_group).collect(),
        columns: pages.iter().map(|page| page.column.0).collect(),
    }
}

fn merge_lists(lists: &[v1::HotPages]) -> Vec<PageId> {
    let listed = lists.iter().flat_map(|list| list.segments.iter().zip(&list.row_groups).zip(&list.columns));
    let pages = listed.map(|((&segment, &row_group), &column)| PageId { segment: SegmentId(segment), row_group, column: ColumnId(column) });
    let mut seen = HashSet::new();
    pages.filter(|page| seen.insert(*page)).take(TAKEN_PAGES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pages(row_groups: impl IntoIterator<Item = u32>) -> Vec<PageId> {
        row_groups.into_iter().map(|row_group| PageId { segment: SegmentId(7), row_group, column: ColumnId(2) }).collect()
    }

    fn list(row_groups: impl IntoIterator<Item = u32>) -> v1::HotPages {
        to_wire(1, "etl".into(), &pages(row_groups))
    }

    #[test]
    fn lists_are_merged_in_order_and_cut_to_their_limits() {
        let uneven = v1::HotPages { columns: vec![2], ..list([8, 9]) };
        assert_eq!(merge_lists(&[list([3, 1]), list([1, 2, 3]), uneven]), pages([3, 1, 2, 8]));
        let long: Vec<v1::HotPages> = (0..5).map(|node| list(node * 100_000..(node + 1) * 100_000)).collect();
        assert_eq!(long[0].segments.len(), LIST_PAGES_MAX);
        assert_eq!(merge_lists(&long).len(), TAKEN_PAGES_MAX);
    }
}
