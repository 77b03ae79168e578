//! The leader's lease, kept outside Raft: for a short time after Raft has confirmed the lead, a snapshot needs no message to Raft's task.
//!
//! At the confirmation the view has all commits of earlier leaders. This node acknowledges its own commits only after it has published them.
//! So the view has every acknowledged commit for as long as no other node can be elected.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::Instant;

/// A confirmation serves for half of the time that [`crate::node::LEASED_ANSWER_AGE_MAX`] leaves.
const DURATION: Duration = Duration::from_millis(50);
/// An election in which this node helps does not wait for leases. It is over after two of Raft's calls at their slowest.
const SUSPENSION: Duration = Duration::from_secs(10);

/// Until when this node is sure to lead.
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

    /// Raft has confirmed the lead, in answer to a question of this time.
    pub(crate) fn renew(&self, asked: Instant) {
        let mut state = self.0.lock();
        if state.suspended_until < Some(asked) {
            state.until = Some(asked + DURATION);
        }
    }

    /// This node is about to vote for another one, or to hand it the lead.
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
