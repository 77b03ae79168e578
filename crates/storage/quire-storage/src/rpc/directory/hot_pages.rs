//! The lists of hot pages that compute nodes leave for the nodes that join their group. A list outlives its node, so that a group which has
//! slept finds it.

use std::collections::VecDeque;
use std::time::Duration;

use quire_kit::clock::Instant;
use quire_proto::v1;
use tonic::Status;

use super::{NODES_MAX, TEXT_BYTES_MAX};

/// The most pages in one list, as `proto/peers.proto` says. A page takes 16 bytes.
const LIST_PAGES_MAX: usize = 65_536;
/// The most pages in all lists together: 64 MiB.
const PAGES_MAX: usize = 64 * LIST_PAGES_MAX;
/// The most lists of one group. Distributed queries give each node other pages, so a node that joins needs several lists.
const GROUP_LISTS_MAX: usize = 8;
/// A new list replaces those of its group that are older than this. A running node renews its list ten times as often.
const OUTDATED_AFTER: Duration = Duration::from_secs(300);

/// The lists of all groups with the times of their arrival, the newest first.
#[derive(Default)]
pub(super) struct HotPageLists(VecDeque<(v1::HotPages, Instant)>);

impl HotPageLists {
    /// Stores a node's list in place of its earlier one, and drops the oldest lists beyond the limits.
    pub(super) fn keep(&mut self, list: v1::HotPages, now: Instant) -> Result<(), Status> {
        let pages = list.segments.len();
        if pages > LIST_PAGES_MAX || list.row_groups.len() != pages || list.columns.len() != pages {
            let reason = format!("a list of hot pages has at most {LIST_PAGES_MAX} pages, each with a segment, a row group and a column");
            return Err(Status::invalid_argument(reason));
        }
        if !(1..=TEXT_BYTES_MAX).contains(&list.group.len()) {
            return Err(Status::invalid_argument(format!("the name of a group has 1 to {TEXT_BYTES_MAX} bytes")));
        }
        let mut group_lists = 1;
        self.0.retain(|(other, since)| {
            if other.group != list.group {
                return true;
            }
            let is_kept = other.node != list.node && now - *since <= OUTDATED_AFTER && group_lists < GROUP_LISTS_MAX;
            group_lists += usize::from(is_kept);
            is_kept
        });
        self.0.push_front((list, now));
        while self.0.len() > NODES_MAX || self.0.iter().map(|(list, _)| list.segments.len()).sum::<usize>() > PAGES_MAX {
            self.0.pop_back();
        }
        Ok(())
    }

    /// Returns a group's lists, the newest first.
    pub(super) fn of_group(&self, group: &str) -> Vec<v1::HotPages> {
        self.0.iter().filter(|(list, _)| list.group == group).map(|(list, _)| list.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use quire_kit::clock;

    use super::*;

    fn list(node: u64, group: &str, pages: usize) -> v1::HotPages {
        v1::HotPages { node, group: group.into(), segments: vec![7; pages], row_groups: vec![0; pages], columns: vec![1; pages] }
    }

    fn nodes(lists: &HotPageLists, group: &str) -> Vec<u64> {
        lists.of_group(group).iter().map(|list| list.node).collect()
    }

    #[test]
    fn a_list_lasts_until_newer_ones_of_its_group_replace_it() {
        let mut lists = HotPageLists::default();
        let start = clock::now();
        lists.keep(list(100, "asleep", 1), start).expect("the list is sound");
        for node in (1..=10).chain([9]) {
            lists.keep(list(node, "etl", 1), start).expect("the list is sound");
        }
        assert_eq!(nodes(&lists, "etl"), [9, 10, 8, 7, 6, 5, 4, 3]);
        lists.keep(list(11, "etl", 1), start + 2 * OUTDATED_AFTER).expect("the list is sound");
        assert_eq!(nodes(&lists, "etl"), [11]);
        assert_eq!(nodes(&lists, "asleep"), [100]);
    }

    #[test]
    fn malformed_lists_are_refused_and_all_lists_have_a_limit() {
        let mut lists = HotPageLists::default();
        let now = clock::now();
        for malformed in [list(1, "etl", LIST_PAGES_MAX + 1), list(1, "", 1), v1::HotPages { columns: vec![], ..list(1, "etl", 1) }] {
            assert!(lists.keep(malformed, now).is_err());
        }
        for group in 0..=64 {
            lists.keep(list(1, &group.to_string(), LIST_PAGES_MAX), now).expect("the list is sound");
        }
        assert!(nodes(&lists, "0").is_empty());
        assert_eq!(nodes(&lists, "1"), [1]);
    }
}
