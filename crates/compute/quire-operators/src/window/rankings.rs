//! The ranking functions, whose results follow from a row's position in its partition.

use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, UInt64Array};

use super::frames::RowPosition;

#[derive(Clone, Copy, Debug)]
pub(super) enum Ranking {
    RowNumber,
    Rank,
    DenseRank,
}

/// A ranking function that needs the partition's row count.
#[derive(Clone, Copy, Debug)]
pub(super) enum Share {
    PercentRank,
    CumeDist,
    /// `ntile` with this positive number of groups.
    Tile(usize),
}

/// Computes `row_number`, `rank` or `dense_rank` for each row in `places`. `rank` carries the previous row's result.
pub(super) fn ranks(ranking: Ranking, places: &[RowPosition], rank: &mut usize) -> ArrayRef {
    let mut ranks = Vec::with_capacity(places.len());
    for RowPosition { row, partition, peers } in places {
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

pub(super) fn shares(share: Share, places: &[RowPosition]) -> ArrayRef {
    let fractions = |of: fn(&RowPosition) -> (usize, usize)| -> ArrayRef {
        Arc::new(Float64Array::from_iter_values(places.iter().map(of).map(|(part, whole)| part as f64 / whole as f64)))
    };
    match share {
        Share::PercentRank => {
            fractions(|RowPosition { partition, peers, .. }| (peers.start - partition.start, (partition.len() - 1).max(1)))
        }
        Share::CumeDist => fractions(|RowPosition { partition, peers, .. }| (peers.end - partition.start, partition.len())),
        Share::Tile(groups) => Arc::new(UInt64Array::from_iter_values(places.iter().map(|place| tile(place, groups) as u64 + 1))),
    }
}

/// Returns a row's zero-based `ntile` group. The first groups each get one of the leftover rows.
fn tile(place: &RowPosition, groups: usize) -> usize {
    let (row, rows) = (place.row - place.partition.start, place.partition.len());
    let (size, larger) = (rows / groups, rows % groups);
    if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size }
}
