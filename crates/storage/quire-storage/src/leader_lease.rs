//! The leader lease, kept outside Raft: for a short time after Raft confirms the leadership, a snapshot needs no message to Raft's task.
//!
//! At the confirmation the view has all commits of earlier leaders. This node acknowledges its own commits only after publishing them. So
//! the view has every acknowledged commit for as long as no other node can be elected.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::Instant;

/// How long the leader may assume that it still leads after Raft has confirmed it. This is half of the margin between
/// [`crate::raft::elections::LEASED_ANSWER_AGE_MAX`] and the followers' promise.
const DURATION: Duration = Duration::from_millis(50);
/// How long the leader lease is suspended when this node helps in an election, which does not wait for leases. Covers two of Raft's slowest
/// calls.
const SUSPENSION: Duration = Duration::from_secs(10);

/// A lease during which this node is certain to be the leader.
#[derive(Default)]
pub(crate) struct LeaderLease(Mutex<State>);

#[derive(Default)]
struct State {
    until: Option<Instant>,
    suspended_until: Option<Instant>,
}

impl LeaderLease {
    pub(crate) fn holds(&self, now: Instant) -> bool {
        Some(now) < self.0.lock().until
    }

    /// Renews the lease after Raft confirmed the leadership in reply to a request made at `asked`.
    pub(crate) fn renew(&self, asked: Instant) {
        let mut state = self.0.lock();
        if state.suspended_until < Some(asked) {
            state.until = Some(asked + DURATION);
        }
    }

    /// Ends the lease and blocks renewals for a while. Called before this node votes for another node or transfers leadership.
    pub(crate) fn suspend(&self, now: Instant) {
        *self.0.lock() = State { until: None, suspended_until: Some(now + SUSPENSION) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_in_time_and_with_an_election() {
        let (lease, now) = (LeaderLease::default(), quire_kit::clock::now());
        assert!(!lease.holds(now));
        lease.renew(now);
        assert!(lease.holds(now + DURATION / 2) && !lease.holds(now + DURATION));
        lease.suspend(now);
        assert!(!lease.holds(now));
        lease.renew(now);
        assert!(!lease.holds(now), "a confirmation that was under way does not count");
        lease.renew(now + SUSPENSION + DURATION);
        assert!(lease.holds(now + SUSPENSION + DURATION));
    }
}
