//! Regions of a table, by which the log tests whether a write has changed what a SERIALIZABLE transaction read.
//!
//! A read names the regions that it searched. A write names the regions of its old and new rows: its footprint. A region may be larger than
//! the truth, which costs a retry at worst. The log only compares marks; compute nodes decide which mark a value has.

use crate::ColumnId;

/// The most intervals of a region.
pub const INTERVALS_MAX: usize = 8;
/// The most regions that a commit names for its reads of one table. A commit joins neighbours to stay within the limit.
pub const READ_REGIONS_MAX: usize = 256;
/// The most regions in the footprint of a write to one table. A commit joins neighbours to stay within the limit.
pub const FOOTPRINT_REGIONS_MAX: usize = 64;

/// A set of columns as bits. Columns whose ids are equal modulo 62 share a bit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ColumnMask(pub u64);

impl ColumnMask {
    /// Every column. An insert or a delete changes all, and a read of a row's id depends on all.
    pub const ALL: ColumnMask = ColumnMask(u64::MAX);
    /// The bit for the existence of a row. Every read has this bit, and no update.
    pub const PRESENCE: ColumnMask = ColumnMask(1 << 63);
    /// The bit for a row's id. Every update has this bit, even one that changes no value.
    pub const ROW_ID: ColumnMask = ColumnMask(1 << 62);

    /// Adds a column to the set.
    #[must_use]
    pub fn with(self, column: ColumnId) -> ColumnMask {
        ColumnMask(self.0 | 1 << (column.0 % 62))
    }
}

/// An inclusive range of the marks of a column's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interval {
    pub column: ColumnId,
    pub low: u64,
    pub high: u64,
}

/// Some columns of the rows whose marks lie within intervals. A region without intervals has all rows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Region {
    /// At most one interval for each column. Regions that are close in the first interval count as neighbours.
    pub intervals: Vec<Interval>,
    /// The columns that were read or changed. A read includes the columns of its intervals.
    pub columns: ColumnMask,
}

impl Region {
    /// The region of some columns of all rows.
    pub fn all_rows(columns: ColumnMask) -> Region {
        Region { intervals: vec![], columns }
    }

    fn interval(&self, column: ColumnId) -> Option<&Interval> {
        self.intervals.iter().find(|interval| interval.column == column)
    }

    /// Whether the regions share a column, and may share a row.
    pub fn overlaps(&self, other: &Region) -> bool {
        let meets = |own: &Interval| other.interval(own.column).is_none_or(|other| own.low <= other.high && other.low <= own.high);
        self.columns.0 & other.columns.0 != 0 && self.intervals.iter().all(meets)
    }

    /// Whether the region contains all of `other`.
    pub fn contains(&self, other: &Region) -> bool {
        let covers = |own: &Interval| other.interval(own.column).is_some_and(|other| own.low <= other.low && other.high <= own.high);
        other.columns.0 & !self.columns.0 == 0 && self.intervals.iter().all(covers)
    }

    /// Widens the region until it contains `other`.
    pub fn join(&mut self, other: &Region) {
        self.columns.0 |= other.columns.0;
        self.intervals.retain_mut(|own| {
            other.interval(own.column).map(|other| (own.low, own.high) = (own.low.min(other.low), own.high.max(other.high))).is_some()
        });
    }

    /// Joins the closest neighbours among `regions` until at most `count_max` are left, which must be at least 1.
    pub fn reduce(regions: &mut Vec<Region>, count_max: usize) {
        let Some(excess) = regions.len().checked_sub(count_max).filter(|excess| *excess > 0) else { return };
        regions.sort_unstable();
        let mut gaps: Vec<(u64, usize)> = regions.windows(2).map(|pair| pair[0].distance(&pair[1])).zip(1..).collect();
        gaps.select_nth_unstable(excess - 1);
        let mut joins_previous = vec![false; regions.len()];
        gaps[..excess].iter().for_each(|(_, at)| joins_previous[*at] = true);
        for (region, joins_previous) in std::mem::take(regions).into_iter().zip(joins_previous) {
            match regions.last_mut().filter(|_| joins_previous) {
                Some(previous) => previous.join(&region),
                None => regions.push(region),
            }
        }
    }

    /// The gap to a region that sorts after this one, in the first interval.
    fn distance(&self, next: &Region) -> u64 {
        match (self.intervals.first(), next.intervals.first()) {
            (None, None) => 0,
            (Some(own), Some(next)) if own.column == next.column => next.low.saturating_sub(own.high),
            _ => u64::MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn region(columns: u64, intervals: &[(u32, u64, u64)]) -> Region {
        let intervals = intervals.iter().map(|&(column, low, high)| Interval { column: ColumnId(column), low, high }).collect();
        Region { intervals, columns: ColumnMask(columns) }
    }

    #[test]
    fn regions_overlap_in_a_column_and_in_every_interval_that_both_have() {
        let read = region(0b011, &[(1, 5, 5), (2, 10, 20)]);
        for (written, overlaps) in [
            (region(0b010, &[(1, 5, 5), (2, 20, 20)]), true),
            (region(0b100, &[(1, 5, 5), (2, 20, 20)]), false),
            (region(0b010, &[(1, 5, 5), (2, 21, 30)]), false),
            (region(0b010, &[(2, 0, 10), (3, 1, 1)]), true),
            (region(0b001, &[]), true),
        ] {
            assert_eq!((read.overlaps(&written), written.overlaps(&read)), (overlaps, overlaps), "{written:?}");
        }
    }

    #[test]
    fn the_closest_neighbours_are_joined() {
        let mut regions = [100, 1, 50, 2, 103].map(|mark| region(1, &[(1, mark, mark)])).to_vec();
        Region::reduce(&mut regions, 3);
        assert_eq!(regions, [(1, 2), (50, 50), (100, 103)].map(|(low, high)| region(1, &[(1, low, high)])));
    }

    fn any_region() -> impl Strategy<Value = Region> {
        (1..8u64, prop::collection::btree_map(1..4u32, (0..20u64, 0..5u64), 0..3)).prop_map(|(columns, intervals)| {
            region(columns, &intervals.into_iter().map(|(column, (low, span))| (column, low, low + span)).collect::<Vec<_>>())
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn joining_loses_nothing(regions in prop::collection::vec(any_region(), 1..20), count_max in 1..6usize, other in any_region()) {
            let mut reduced = regions.clone();
            Region::reduce(&mut reduced, count_max);
            prop_assert_eq!(reduced.len(), regions.len().min(count_max));
            for region in &regions {
                let outer = reduced.iter().find(|outer| outer.contains(region));
                prop_assert!(outer.is_some_and(|outer| outer.overlaps(&other) || !region.overlaps(&other)));
            }
        }
    }
}
