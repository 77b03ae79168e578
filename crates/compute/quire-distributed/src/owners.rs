//! Assigns row groups to nodes by rendezvous hashing, with a bound on each node's rows.
//!
//! The same nodes get the same row groups from any coordinator, so their caches add up, and a node that joins or leaves moves little more
//! than its own share.

use std::cmp::Reverse;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::RowGroup;

/// The most rows that a node is assigned while another has room, in percent of the mean. A stage takes as long as its slowest task.
const LOAD_PERCENT_MAX: u64 = 102;

/// Assigns row groups to the named nodes, and returns each node's share in the order of `names`.
pub(crate) fn shares(row_groups: &[RowGroup], names: &[String]) -> Vec<Vec<RowGroup>> {
    let seeds: Vec<u64> = names.iter().map(|name| xxh3_64(name.as_bytes())).collect();
    let all: u64 = row_groups.iter().map(|group| u64::from(group.rows)).sum();
    let rows_max = (all * LOAD_PERCENT_MAX).div_ceil(100 * names.len() as u64);
    let (mut shares, mut loads) = (vec![vec![]; names.len()], vec![0; names.len()]);
    for group in row_groups {
        let key = (u128::from(group.segment.0) << 64 | group.ordinal as u128).to_le_bytes();
        let rank = |node: &usize| {
            let excess = (loads[*node] + u64::from(group.rows)).saturating_sub(rows_max);
            (Reverse(excess), xxh3_64_with_seed(&key, seeds[*node]))
        };
        let owner = (0..names.len()).max_by_key(rank).expect("a team has its coordinator");
        loads[owner] += u64::from(group.rows);
        shares[owner].push(*group);
    }
    shares
}

#[cfg(test)]
mod tests {
    use quire_types::SegmentId;

    use super::*;

    fn row_groups() -> Vec<RowGroup> {
        (0..800).map(|n| RowGroup { segment: SegmentId(n / 8 * 7919), ordinal: n as usize % 8, rows: 1000 }).collect()
    }

    fn shares_of(names: &[&str]) -> Vec<Vec<RowGroup>> {
        shares(&row_groups(), &names.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn each_row_group_has_one_owner_whoever_coordinates() {
        let (shares, turned) = (shares_of(&["a", "b", "c", "d"]), shares_of(&["c", "a", "b", "d"]));
        assert!(row_groups().iter().all(|group| shares.iter().filter(|share| share.contains(group)).count() == 1));
        assert!(shares.iter().all(|share| share.len() <= 204));
        assert_eq!((&shares[0], &shares[2]), (&turned[1], &turned[0]));
    }

    #[test]
    fn a_node_that_joins_takes_little_more_than_its_share() {
        let (before, after) = (shares_of(&["a", "b", "c", "d"]), shares_of(&["a", "b", "c", "d", "e"]));
        let kept: usize = before.iter().zip(&after).map(|(old, new)| old.iter().filter(|group| new.contains(group)).count()).sum();
        assert!(kept >= 600, "{kept} of 800 stay, and 640 could");
    }
}
