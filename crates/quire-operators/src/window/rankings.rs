//! The functions whose result follows from a row's place in its partition.

use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, UInt64Array};

use super::frames::Place;

#[derive(Clone, Copy, Debug)]
pub(super) enum Ranking {
    RowNumber,
    Rank,
    DenseRank,
}

/// A function that needs the number of rows of the partition.
#[derive(Clone, Copy, Debug)]
pub(super) enum Share {
    PercentRank,
    CumeDist,
    /// `ntile` with this positive number of groups.
    Tile(usize),
}

/// `rank` is the result of the previous row.
pub(super) fn ranks(ranking: Ranking, places: &[Place], rank: &mut usize) -> ArrayRef {
    let mut ranks = Vec::with_capacity(places.len());
    for Place { row, partition, peers } in places {
        *rank = match ranking {
            Ranking::RowNumber => row - partition.start + 1,
            Ranking::Rank => peers.start - partition.start + 1,
            Ranking::DenseRank if *row == partition.start => 1,
            Ranking::DenseRank => *rank + usize::from(*row == peers.start),
        };
        ranks.push(*rank as u64);
    }
    Arc::new(UInt64Array::from(ranks))
}

pub(super) fn shares(share: Share, places: &[Place]) -> ArrayRef {
    let fractions = |of: fn(&Place) -> (usize, usize)| -> ArrayRef {
        Arc::new(Float64Array::from_iter_values(places.iter().map(of).map(|(part, whole)| part as f64 / whole as f64)))
    };
    match share {
        Share::PercentRank => fractions(|Place { partition, peers, .. }| (peers.start - partition.start, (partition.len() - 1).max(1))),
        Share::CumeDist => fractions(|Place { partition, peers, .. }| (peers.end - partition.start, partition.len())),
        Share::Tile(groups) => Arc::new(UInt64Array::from_iter_values(places.iter().map(|place| tile(place, groups) as u64 + 1))),
    }
}

/// The row's group, from 0. Each of the first groups has one of the rows that are left over.
fn tile(place: &Place, groups: usize) -> usize {
    let (row, rows) = (place.row - place.partition.start, place.partition.len());
    let (size, larger) = (rows / groups, rows % groups);
    if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size }
}
