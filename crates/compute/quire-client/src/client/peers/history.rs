//! A node's copy of the leader's load samples. It outlives the leader, and the next one gets from it the samples that it lacks.

use std::collections::BTreeMap;

use quire_proto::v1;

/// The most samples in the copy, which is as many as the leader retains.
const SAMPLES_MAX: usize = 64 * 720;

#[derive(Default)]
pub(super) struct HistoryCopy {
    /// The samples by their time and group.
    samples: BTreeMap<(i64, String), v1::LoadSample>,
    /// The revision of the leader's history that has all samples of this copy.
    pub(super) revision: u64,
    /// The time of the newest sample that the leader has sent.
    newest_us: i64,
}

impl HistoryCopy {
    /// Returns the request for the samples that this copy lacks.
    pub(super) fn request(&self) -> v1::HistoryRequest {
        v1::HistoryRequest { revision: self.revision, after_us: self.newest_us, samples: vec![] }
    }

    /// Adds the reply to a request that named the revision `asked`. Returns the samples that the leader lacks.
    pub(super) fn merge(&mut self, asked: u64, reply: v1::HistoryReply) -> Vec<v1::LoadSample> {
        let v1::HistoryReply { samples, revision, oldest_us } = reply;
        let sent: BTreeMap<(i64, String), v1::LoadSample> =
            samples.into_iter().map(|sample| ((sample.at_us, sample.group.clone()), sample)).collect();
        while self.samples.keys().next().is_some_and(|(at_us, _)| *at_us < oldest_us) {
            self.samples.pop_first();
        }
        let mut lacking = vec![];
        // The leader has sent all its samples if it has another revision.
        if revision != asked {
            lacking.extend(self.samples.iter().filter(|(key, _)| !sent.contains_key(*key)).map(|(_, sample)| sample.clone()));
            self.newest_us = 0;
        }
        self.newest_us = sent.keys().next_back().map_or(self.newest_us, |(at_us, _)| *at_us);
        self.samples.extend(sent);
        while self.samples.len() > SAMPLES_MAX {
            self.samples.pop_first();
        }
        lacking
    }

    /// Returns all samples, oldest first.
    pub(super) fn samples(&self) -> Vec<v1::LoadSample> {
        self.samples.values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(times: &[i64]) -> Vec<v1::LoadSample> {
        times.iter().map(|at_us| v1::LoadSample { at_us: *at_us, ..Default::default() }).collect()
    }

    #[test]
    fn a_new_leader_gets_the_samples_that_it_lacks() {
        let mut copy = HistoryCopy::default();
        let reply = |revision, oldest_us, times: &[i64]| v1::HistoryReply { samples: samples(times), revision, oldest_us };
        assert!(copy.merge(0, reply(1, 0, &[10, 20])).is_empty());
        assert!(copy.merge(1, reply(1, 0, &[30])).is_empty());
        assert_eq!(copy.request().after_us, 30);
        assert_eq!(copy.merge(1, reply(2, 15, &[30, 40])), samples(&[20]));
        assert_eq!(copy.samples(), samples(&[20, 30, 40]));
    }
}
