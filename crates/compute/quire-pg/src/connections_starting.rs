//! Limits on connections that are still in startup. They do not count towards the limit on sessions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::Mutex;
use quire_kit::Shutdown;

/// The stage of startup that a connection has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum Stage {
    /// The client has not sent its startup packet yet.
    Silent,
    /// The client has sent its startup packet and waits for the server.
    Served,
    /// The server waits for the client's password.
    Asked,
}

/// The set of connections that are still in startup, with a limit on their number in each stage of startup.
#[derive(Default)]
pub(crate) struct ConnectionsStarting(Mutex<EvictionQueue>);

#[derive(Default)]
struct EvictionQueue {
    /// The eviction signal of each starting connection, ordered by stage and then by arrival.
    starting: BTreeMap<(u8, u64), Shutdown>,
}

impl EvictionQueue {
    /// Adds a connection to a startup stage, and evicts the stage's oldest connection if there are more than `most`. A real client passes
    /// quickly, so stalled connections cannot lock others out, in whichever stage they stall.
    fn put(&mut self, stage: Stage, number: u64, displaced: Shutdown, most: usize) {
        let stage = stage as u8;
        self.starting.insert((stage, number), displaced);
        let mut there = self.starting.range((stage, 0)..=(stage, u64::MAX)).map(|(key, _)| *key);
        let oldest = there.next().filter(|_| there.count() >= most.max(1));
        if let Some(displaced) = oldest.and_then(|oldest| self.starting.remove(&oldest)) {
            displaced.trigger();
        }
        metrics::gauge!("quire_pg_connections_starting").set(self.starting.len() as f64);
    }
}

/// A guard that keeps a connection registered as starting until it is dropped.
pub(crate) struct StartingConnection<'a> {
    starting: &'a ConnectionsStarting,
    number: u64,
    most: usize,
    stage: AtomicU8,
    /// Triggered when the starting connection is evicted to make room for newer ones.
    pub(crate) displaced: Shutdown,
}

impl ConnectionsStarting {
    /// Registers a new connection as starting, with at most `most` connections in each stage. `number` is the order of acceptance, which
    /// differs from the order in which tasks start: the last of a burst often starts first.
    pub(crate) fn enter(&self, number: u64, most: usize) -> StartingConnection<'_> {
        let displaced = Shutdown::new();
        self.0.lock().put(Stage::Silent, number, displaced.clone(), most);
        StartingConnection { starting: self, number, most, stage: (Stage::Silent as u8).into(), displaced }
    }
}

impl StartingConnection<'_> {
    pub(crate) fn moves_to(&self, stage: Stage) {
        let mut waiting = self.starting.0.lock();
        let before = self.stage.swap(stage as u8, Ordering::Relaxed);
        // An evicted connection is no longer in the map.
        if let Some(displaced) = waiting.starting.remove(&(before, self.number)) {
            waiting.put(stage, self.number, displaced, self.most);
        }
    }
}

impl Drop for StartingConnection<'_> {
    fn drop(&mut self) {
        let mut waiting = self.starting.0.lock();
        waiting.starting.remove(&(*self.stage.get_mut(), self.number));
        metrics::gauge!("quire_pg_connections_starting").set(waiting.starting.len() as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::{ConnectionsStarting, Stage};

    #[test]
    fn the_one_that_has_waited_longest_makes_room() {
        let starting = ConnectionsStarting::default();
        let (first, second) = (starting.enter(0, 2), starting.enter(1, 2));
        drop(first);
        let third = starting.enter(2, 2);
        assert!(!second.displaced.is_triggered());
        let fourth = starting.enter(3, 2);
        assert!(second.displaced.is_triggered());
        assert!(!third.displaced.is_triggered() && !fourth.displaced.is_triggered());
    }

    #[test]
    fn those_of_one_stage_keep_nobody_out_of_another() {
        let starting = ConnectionsStarting::default();
        let asked: Vec<_> = (0..3).map(|number| starting.enter(number, 2)).collect();
        asked.iter().for_each(|connection| connection.moves_to(Stage::Served));
        asked.iter().for_each(|connection| connection.moves_to(Stage::Asked));
        let is_displaced = |connection: &super::StartingConnection<'_>| connection.displaced.is_triggered();
        assert_eq!(asked.iter().map(is_displaced).collect::<Vec<_>>(), [true, false, false]);
        let newcomers = [starting.enter(3, 2), starting.enter(4, 2)];
        assert!(!newcomers.iter().any(is_displaced), "who is asked for a password does not keep them out");
        let _silent = starting.enter(5, 2);
        assert!(newcomers.iter().any(is_displaced) && !is_displaced(&asked[1]) && !is_displaced(&asked[2]));
    }
}
