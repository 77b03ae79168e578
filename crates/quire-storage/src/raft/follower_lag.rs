//! Whether a follower has caught up with the log, judged by its leader's heartbeats.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

/// A node that has not heard from the leader for so long, or has not reached what the group had committed so long ago, is no stand-in for
/// another: more than any pause that a busy machine makes, and as long as the group may take to elect a leader.
const PATIENCE: Duration = Duration::from_secs(3);

/// What the leader said last.
#[derive(Default)]
pub(crate) struct Heard {
    last: Mutex<Option<Position>>,
}

#[derive(Clone, Copy, Debug)]
struct Position {
    /// When the leader last said anything.
    at: Instant,
    /// What the group had committed at a moment. Another one follows when this node has applied it.
    goal: Option<u64>,
    goal_since: Instant,
    /// Such a goal was reached since the node started.
    was_level: bool,
}

impl Heard {
    /// The leader says how far the group has committed; this node has applied so much.
    pub(crate) fn hear(&self, committed: Option<u64>, applied: Option<u64>) {
        let now = clock::now();
        let mut last = self.last.lock();
        *last = Some(hear(*last, committed, applied, now));
    }

    /// Whether this node, which follows, has what the group has, or why not.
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
