//! Sends entries in larger batches to followers that the majority does not need.
//!
//! An append costs a round trip and an fsync, however few entries it has. A follower that answers after enough others already have the
//! entries is a spare, and pauses before its next append. If a faster follower stalls meanwhile, commits wait for the rest of that pause;
//! the spare then answers first and stops pausing. Only Raft decides what is committed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::alias::LogIdOf;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

use super::Group;

/// The pause between appends to a follower that the majority does not need, as a multiple of its last append's duration. The pause is
/// clamped, and its maximum is the most that a commit loses when another follower stalls.
const PAUSE_APPENDS: u32 = 24;
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// The number of entries in a Raft append from which the follower's next append is not delayed: the append is worth its cost, and the
/// follower may be catching up.
pub(super) const ENTRIES_MAX: usize = 128;
pub(super) const BYTES_MAX: usize = 1 << 20;

/// Tracks how far each follower has acknowledged the log, to detect followers that the majority does not need.
#[derive(Default)]
pub(super) struct Followers(Mutex<BTreeMap<u64, Follower>>);

struct Follower {
    has: LogIdOf<Group>,
    pauses_until: Instant,
}

impl Followers {
    /// Records that a follower acknowledged the log up to `has` in an append that took `time`. Returns a pause before its next append if
    /// the majority did not need this follower.
    pub(super) fn answered(&self, node: u64, has: LogIdOf<Group>, voters: &[u64], time: Range<Instant>) -> Option<Duration> {
        let mut followers = self.0.lock();
        followers.retain(|other, _| *other != node && voters.contains(other));
        let faster = followers.values().filter(|other| other.has >= has && other.pauses_until <= time.end).count();
        // The leader completes the majority. A learner never pauses, because it has to catch up.
        let is_spare = voters.contains(&node) && faster >= (voters.len() / 2).max(1);
        let pause = is_spare.then(|| ((time.end - time.start) * PAUSE_APPENDS).clamp(PAUSE_MIN, PAUSE_MAX));
        followers.insert(node, Follower { has, pauses_until: time.end + pause.unwrap_or_default() });
        pause
    }
}

type Requests = BoxStream<'static, AppendEntriesRequest<Group>>;

/// The pending pause before a follower's next append.
pub(super) type NextPause = Arc<Mutex<Option<Duration>>>;

/// Inserts pauses between the append requests to a follower that the majority does not need. Raft builds each request on demand, with all
/// entries up to then.
pub(super) fn paced(requests: Requests, next_pause: NextPause) -> Requests {
    let next = |(mut requests, next_pause): (Requests, NextPause)| async move {
        let pause = next_pause.lock().take();
        if let Some(pause) = pause {
            clock::sleep(pause).await;
        }
        Some((requests.next().await?, (requests, next_pause)))
    };
    stream::unfold((requests, next_pause), next).boxed()
}

#[cfg(test)]
mod tests {
    use openraft::testing::log_id;

    use super::*;

    /// Checks which followers count as unneeded for the majority, given a series of answers: (node, index, pauses since the start, whether
    /// the node is unneeded). Node 1 leads.
    fn check(voters: &[u64], answers: &[(u64, u64, u32, bool)]) {
        let (followers, start) = (Followers::default(), clock::now());
        for answer @ (node, index, pauses, is_spare) in answers {
            let now = start + PAUSE_MIN * *pauses;
            assert_eq!(
                followers.answered(*node, log_id::<Group>(1, 1, *index), voters, now..now),
                is_spare.then_some(PAUSE_MIN),
                "{answer:?}"
            );
        }
    }

    #[test]
    fn a_majority_never_pauses() {
        check(&[1, 2, 3], &[(2, 1, 0, false), (3, 1, 0, true), (2, 2, 0, false), (3, 3, 1, false), (2, 3, 1, true)]);
        check(&[1, 2, 3, 4, 5], &[(2, 1, 0, false), (3, 1, 0, false), (4, 1, 0, true), (5, 1, 0, true)]);
        check(&[1, 2], &[(2, 1, 0, false), (2, 1, 0, false)]);
    }

    #[test]
    fn a_learner_neither_counts_nor_pauses() {
        check(&[1, 2, 3], &[(4, 1, 0, false), (2, 1, 0, false), (2, 2, 0, false), (4, 2, 0, false)]);
    }
}
