//! A histogram of durations, for percentiles that hold over several nodes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

/// The leading bits of a duration that are kept. With four the error is at most a sixteenth, and a histogram has at most 500 entries.
const SIGNIFICANT_BITS: u32 = 4;
/// The number of buckets between one power of two and the next.
const BUCKETS_PER_DOUBLING: usize = 1 << (SIGNIFICANT_BITS - 1);

/// Returns the number of the bucket that counts a duration.
fn bucket(microseconds: u64) -> usize {
    let dropped = (u64::BITS - microseconds.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
    dropped as usize * BUCKETS_PER_DOUBLING + (microseconds >> dropped) as usize
}

/// Returns the microseconds in the middle of a bucket.
fn middle(bucket: usize) -> u64 {
    let dropped = (bucket / BUCKETS_PER_DOUBLING).saturating_sub(1);
    let step = 1u64 << dropped;
    (bucket - dropped * BUCKETS_PER_DOUBLING) as u64 * step + step / 2
}

/// A histogram to which all sessions of a node add without a lock.
pub(super) struct SharedDurations(Box<[AtomicU64]>);

impl Default for SharedDurations {
    fn default() -> SharedDurations {
        SharedDurations((0..=bucket(u64::MAX)).map(|_| AtomicU64::new(0)).collect())
    }
}

impl SharedDurations {
    pub(super) fn add(&self, microseconds: u64) {
        self.0[bucket(microseconds)].fetch_add(1, Ordering::Relaxed);
    }

    /// Empties the histogram, and returns how often each rounded duration has occurred.
    pub(super) fn take(&self) -> BTreeMap<u64, u64> {
        let counts = self.0.iter().enumerate().map(|(bucket, count)| (middle(bucket), count.swap(0, Ordering::Relaxed)));
        counts.filter(|(_, count)| *count > 0).collect()
    }
}

/// How often each rounded duration, in microseconds, has occurred.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Durations(BTreeMap<u64, u64>);

impl Durations {
    pub(super) fn add(&mut self, microseconds: u64) {
        *self.0.entry(middle(bucket(microseconds))).or_default() += 1;
    }

    pub(super) fn merge(&mut self, other: &Durations) {
        for (microseconds, count) in &other.0 {
            *self.0.entry(*microseconds).or_default() += count;
        }
    }

    /// Returns the microseconds that `percent` of the durations do not exceed, or `None` if there are none.
    pub(super) fn percentile(&self, percent: u64) -> Option<u64> {
        let mut left = (self.0.values().sum::<u64>() * percent).div_ceil(100);
        self.0.iter().find_map(|(microseconds, count)| {
            left = left.saturating_sub(*count);
            (left == 0).then_some(*microseconds)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Durations, SharedDurations};

    #[test]
    fn a_shared_histogram_gives_each_rounded_duration_once() {
        let shared = SharedDurations::default();
        [0, 15, 16, 17, 1_000, u64::MAX].into_iter().for_each(|microseconds| shared.add(microseconds));
        assert_eq!(Vec::from_iter(shared.take()), [(0, 1), (15, 1), (17, 2), (992, 1), (31 << 59, 1)]);
        assert!(shared.take().is_empty());
    }

    #[test]
    fn a_percentile_of_two_nodes_is_right_within_a_sixteenth() {
        let (mut all, mut other) = (Durations::default(), Durations::default());
        assert_eq!(all.percentile(50), None);
        (1..=3_000).for_each(|microseconds| all.add(microseconds));
        (3_001..=10_000).for_each(|microseconds| other.add(microseconds));
        all.merge(&other);
        for percent in [1, 50, 95, 99, 100] {
            let found = all.percentile(percent).expect("there are durations");
            assert!(found.abs_diff(100 * percent) <= 100 * percent / 16, "{percent}: {found}");
        }
    }
}
