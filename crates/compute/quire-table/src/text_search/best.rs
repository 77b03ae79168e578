//! Keeps the best of a run's scored rows, so that a search for a few results never sorts or copies the others.

/// The rows that one pass of a search returns. A score is negative, and a lower one is better.
#[derive(Clone, Copy, Debug)]
pub enum Share {
    /// At least this many of the best rows, if there are so many. Rows with equal scores stay together.
    Best(usize),
    /// All rows whose score is this one or worse.
    From(f32),
}

impl Share {
    pub const ALL: Share = Share::From(f32::NEG_INFINITY);
}

/// Rows with their scores, by ascending position.
pub(super) struct ScoredRows {
    pub(super) positions: Vec<u32>,
    pub(super) scores: Vec<f32>,
    /// All rows up to this score are present, and worse ones may be missing. It is infinite if none is missing.
    pub(super) worst: f32,
}

/// Collects a [`Share`] of scored rows, which may come in any order.
pub(super) struct BestRows {
    count: usize,
    best: f32,
    worst: f32,
    /// The number of rows at which the worse ones are dropped.
    rows_max: usize,
    rows: Vec<(u32, f32)>,
}

impl BestRows {
    pub(super) fn new(share: Share) -> BestRows {
        let (count, best) = match share {
            Share::Best(count) => (count.max(1), f32::NEG_INFINITY),
            Share::From(best) => (usize::MAX, best),
        };
        BestRows { count, best, worst: f32::INFINITY, rows_max: count.saturating_mul(2), rows: vec![] }
    }

    /// Offers a row with the sum of its parts.
    #[inline]
    pub(super) fn offer(&mut self, offset: u32, sum: f32) {
        // `min` replaces NaN, which weights that a statement has made up can give.
        let score = (0.0 - sum).min(0.0);
        if score > self.worst || score < self.best {
            return;
        }
        self.rows.push((offset, score));
        if self.rows.len() >= self.rows_max {
            self.drop_worse();
        }
    }

    #[cold]
    fn drop_worse(&mut self) {
        let worst = self.rows.select_nth_unstable_by(self.count - 1, |one, other| one.1.total_cmp(&other.1)).1.1;
        self.rows.retain(|row| row.1 <= worst);
        self.worst = worst;
        self.rows_max = 2 * self.rows.len();
    }

    /// Returns the collected rows. The row at offset 0 gets `first_position`.
    pub(super) fn finish(mut self, first_position: u32) -> ScoredRows {
        self.rows.sort_by_key(|row| row.0);
        self.rows.dedup_by_key(|row| row.0);
        let (positions, scores) = self.rows.iter().map(|(offset, score)| (offset + first_position, *score)).unzip();
        ScoredRows { positions, scores, worst: self.worst }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{BestRows, ScoredRows, Share};

    fn collect(sums: &[u8], share: Share) -> ScoredRows {
        let mut rows = BestRows::new(share);
        sums.iter().enumerate().rev().for_each(|(offset, sum)| rows.offer(offset as u32, f32::from(*sum)));
        rows.finish(7)
    }

    proptest! {
        #[test]
        fn the_best_and_the_rest_are_all_rows(sums in prop::collection::vec(1..40_u8, 0..400), count in 1..30_usize) {
            let best = collect(&sums, Share::Best(count));
            prop_assert!(best.positions.len() >= count.min(sums.len()));
            let expected: Vec<u32> = (7..).zip(&sums).filter(|(_, sum)| -f32::from(**sum) <= best.worst).map(|row| row.0).collect();
            prop_assert_eq!(&best.positions, &expected);
            let mut all = [best.positions, collect(&sums, Share::From(best.worst.next_up())).positions].concat();
            all.sort_unstable();
            prop_assert_eq!(all, collect(&sums, Share::ALL).positions);
        }
    }
}
