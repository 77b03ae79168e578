//! Whether a follower has caught up with the log, judged by its leader's heartbeats.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

/// How long a follower may go without hearing from the leader, or lag behind its commits, and still count as ready. Longer than any pause
/// on a busy machine, and as long as an election may take.
const PATIENCE: Duration = Duration::from_secs(3);

/// Tracks whether this follower keeps up with the leader's commit index.
#[derive(Default)]
pub(crate) struct FollowerLag {
    last: Mutex<Option<Position>>,
}

#[derive(Clone, Copy, Debug)]
struct Position {
    /// When this node last heard from the leader.
    at: Instant,
    /// A commit index that the leader reported. It is replaced by a newer one when this node has applied it.
    goal: Option<u64>,
    goal_since: Instant,
    /// Whether this node has caught up with the leader at least once since it started.
    was_level: bool,
}

impl FollowerLag {
    /// Records the leader's commit index and this node's applied index.
    pub(crate) fn hear(&self, committed: Option<u64>, applied: Option<u64>) {
        let now = clock::now();
        let mut last = self.last.lock();
        *last = Some(hear(*last, committed, applied, now));
    }

    /// Checks that this follower hears from the leader and has caught up. The error is the reason.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        check(*self.last.lock(), clock::now())
    }
}

fn hear(last: Option<Position>, committed: Option<u64>, applied: Option<u64>, now: Instant) -> Position {
    let fresh = Position { at: now, goal: committed, goal_since: now, was_level: applied >= committed };
    match last {
        None => fresh,
        Some(last) if applied >= last.goal => Position { was_level: true, ..fresh },
        Some(last) => Position { at: now, ..last },
    }
}

fn check(last: Option<Position>, now: Instant) -> Result<(), &'static str> {
    let is_over = |since: Instant| now.saturating_duration_since(since) > PATIENCE;
    match last {
        Some(last) if is_over(last.at) => Err("this node does not hear from the leader"),
        Some(last) if !last.was_level || is_over(last.goal_since) => Err("this node has not caught up with the log"),
        Some(_) => Ok(()),
        None => Err("this node has not heard from the leader yet"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_ready_while_it_keeps_up() {
        let start = clock::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert!(check(None, start).is_err());
        let started = hear(None, Some(100), Some(10), start);
        assert!(check(Some(started), start).is_err(), "it was just started and is far behind");
        let behind = hear(Some(started), Some(200), Some(50), at(1));
        assert!(check(Some(behind), at(1)).is_err());
        // what was committed when it started: it goes on from there
        let level = hear(Some(behind), Some(210), Some(100), at(2));
        assert_eq!(check(Some(level), at(2)), Ok(()));
        let busy = hear(Some(level), Some(400), Some(209), at(4));
        assert_eq!(check(Some(busy), at(5)), Ok(()), "always a little behind");
        let stuck = hear(Some(busy), Some(500), Some(209), at(6));
        assert_eq!(check(Some(stuck), at(6)), Err("this node has not caught up with the log"));
    }

    #[test]
    fn a_node_that_hears_nothing_is_not_ready() {
        let start = clock::now();
        let level = hear(None, None, None, start);
        assert_eq!(check(Some(level), start + PATIENCE), Ok(()));
        assert_eq!(check(Some(level), start + PATIENCE * 2), Err("this node does not hear from the leader"));
    }
}
