//! The load samples of the last hour. Compute nodes and proxies keep copies, from which a new leader gets the samples of its predecessors.

use std::collections::BTreeMap;
use std::time::Duration;

use quire_proto::v1;

pub(super) const HISTORY: Duration = Duration::from_secs(3600);
/// The maximum number of load samples retained: an hour for 64 compute groups. Beyond it the oldest are dropped.
const SAMPLES_MAX: usize = 64 * 720;
/// The most different durations that are counted for one sample. Nodes round all durations to fewer values than this.
const DURATIONS_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct History {
    /// The samples by their time and group.
    samples: BTreeMap<(i64, String), v1::LoadSample>,
    /// How often a node has handed over samples that were missing.
    pub(super) additions: u64,
}

/// Returns the time of the oldest sample that is retained at `now_us`.
pub(super) fn oldest_us(now_us: i64) -> i64 {
    now_us - HISTORY.as_micros() as i64
}

impl History {
    /// Adds samples, and drops those that are too old or too many.
    pub(super) fn add(&mut self, samples: Vec<v1::LoadSample>, now_us: i64) {
        self.samples.extend(samples.into_iter().map(|sample| ((sample.at_us, sample.group.clone()), sample)));
        while self.samples.len() > SAMPLES_MAX || self.samples.keys().next().is_some_and(|(at_us, _)| *at_us < oldest_us(now_us)) {
            self.samples.pop_first();
        }
    }

    /// Adds the samples of earlier leaders. Those from a clock that was ahead are left out, because nodes ask for the samples after the
    /// newest that they have got.
    pub(super) fn inherit(&mut self, mut samples: Vec<v1::LoadSample>, now_us: i64) {
        samples.retain(|sample| sample.at_us <= now_us);
        let before = self.samples.len();
        self.add(samples, now_us);
        self.additions += u64::from(self.samples.len() > before);
    }

    /// Returns the samples that were taken after a time, oldest first.
    pub(super) fn after(&self, after_us: i64) -> Vec<v1::LoadSample> {
        self.samples.range((after_us.saturating_add(1), String::new())..).map(|(_, sample)| sample.clone()).collect()
    }
}

/// How often each rounded duration, in microseconds, has occurred in a group since its last sample.
#[derive(Default)]
pub(super) struct DurationCounts(BTreeMap<u64, u64>);

impl DurationCounts {
    pub(super) fn add(&mut self, counts: &[v1::DurationCount]) {
        for reported in counts {
            if self.0.len() < DURATIONS_MAX || self.0.contains_key(&reported.us) {
                let count = self.0.entry(reported.us).or_default();
                *count = count.saturating_add(reported.count);
            }
        }
    }

    /// Returns the percentiles, or `None` if nothing was counted.
    pub(super) fn percentiles(&self) -> Option<v1::Percentiles> {
        let count = self.0.values().fold(0, |sum: u64, count| sum.saturating_add(*count));
        let percentile = |percent: u64| {
            let mut left = count.saturating_mul(percent).div_ceil(100);
            self.0.iter().find_map(|(us, count)| {
                left = left.saturating_sub(*count);
                (left == 0).then_some(*us)
            })
        };
        Some(v1::Percentiles { count, p50_us: percentile(50)?, p95_us: percentile(95)?, p99_us: percentile(99)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(times: &[i64]) -> Vec<v1::LoadSample> {
        times.iter().map(|at_us| v1::LoadSample { at_us: *at_us, ..Default::default() }).collect()
    }

    #[test]
    fn inherited_samples_fill_the_gaps_once() {
        let (mut history, now_us) = (History::default(), HISTORY.as_micros() as i64 + 10);
        history.add(samples(&[20, 50]), now_us);
        for _ in 0..2 {
            history.inherit(samples(&[5, 20, 30, now_us + 1]), now_us);
            assert_eq!((history.after(0), history.additions), (samples(&[20, 30, 50]), 1));
        }
        assert_eq!(history.after(30), samples(&[50]));
    }

    #[test]
    fn percentiles_cover_the_reports_of_all_nodes() {
        let mut counts = DurationCounts::default();
        assert_eq!(counts.percentiles(), None);
        counts.add(&[v1::DurationCount { us: 10, count: 50 }, v1::DurationCount { us: 900, count: 2 }]);
        counts.add(&[v1::DurationCount { us: 10, count: 40 }, v1::DurationCount { us: 70, count: 8 }]);
        assert_eq!(counts.percentiles(), Some(v1::Percentiles { count: 100, p50_us: 10, p95_us: 70, p99_us: 900 }));
    }
}
