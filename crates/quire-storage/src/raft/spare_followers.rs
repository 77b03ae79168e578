//! Followers that the majority does not need get their entries in larger batches.
//!
//! An append costs a message each way and an fsync, however few entries it has. A follower that answers when enough others have the entries
//! already is a spare, and pauses before its next append. If a faster one stalls meanwhile, commits wait for the rest of that pause; the spare then
//! answers first and pauses no more. Only Raft decides what is committed.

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

/// A pause lasts so many times as long as the append before it, within these bounds. The longest is the most that a commit loses when a
/// follower stalls.
const PAUSE_APPENDS: u32 = 12;
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// An append of so many entries or bytes is worth its cost, and its follower may be catching up: no pause follows.
pub(super) const ENTRIES_MAX: usize = 128;
pub(super) const BYTES_MAX: usize = 1 << 20;

/// How far each follower has answered.
#[derive(Default)]
pub(super) struct Followers(Mutex<BTreeMap<u64, Follower>>);

struct Follower {
    has: LogIdOf<Group>,
    pauses_until: Instant,
}

impl Followers {
    /// Notes that a follower has the log up to an entry, by an append that took this time. Gives its pause if it is a spare.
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

/// The pause that is to come before a follower's next append.
pub(super) type NextPause = Arc<Mutex<Option<Duration>>>;

/// The requests, with the pauses between them. Raft makes a request when it is asked for one, of all entries up to then.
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

    /// Answers as (node, index, pauses since the start, whether the node is a spare). Node 1 leads.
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
