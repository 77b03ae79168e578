//! A histogram of durations, for percentiles that hold over several nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The leading bits of a duration that are kept. With four the error is at most a sixteenth, and a histogram has at most 500 entries.
const SIGNIFICANT_BITS: u32 = 4;

/// How often each rounded duration, in microseconds, has occurred.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Durations(pub(super) BTreeMap<u64, u64>);

impl Durations {
    pub(super) fn add(&mut self, microseconds: u64) {
        let dropped = (u64::BITS - microseconds.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
        let step = 1u64 << dropped;
        *self.0.entry(microseconds / step * step + step / 2).or_default() += 1;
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
    use super::Durations;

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
