//! Deadlock detection. A cycle is complete when its last session begins to wait, so one search for each wait finds every cycle.

use std::collections::{BTreeMap, VecDeque};

use quire_types::LockName;

use super::queue::{Blocker, Wait};
use super::{Event, LockTable, OwnerId, RequestKey};

/// The maximum number of wait queue reorderings in one deadlock search. Beyond that the searching request fails as a deadlock.
const REORDERINGS_MAX: usize = 32;

/// An edge of the wait-for graph: a waiting request and one of its blockers.
#[derive(Clone, Copy)]
struct Edge {
    name: LockName,
    place: usize,
    wait: Wait,
    blocker: Blocker,
}

impl LockTable {
    /// Fails a lock request if it is part of a deadlock. As in PostgreSQL, a cycle caused by queue order is broken by reordering the queue.
    /// Returns true if the search must be repeated because a node has not surrendered its cached locks yet.
    pub(crate) fn search_deadlock(&mut self, asked: RequestKey) -> bool {
        for reorderings in 0.. {
            if self.place(asked).is_none() {
                return false;
            }
            let Some(cycle) = self.cycle(asked.owner, false).or_else(|| self.cycle(asked.owner, true)) else { break };
            // PostgreSQL, too, begins with the last such wait of the cycle.
            let in_queue = cycle.iter().rev().find_map(|edge| Some((edge, edge.blocker.ahead_at?)));
            let Some((edge, ahead_at)) = in_queue.filter(|_| reorderings < REORDERINGS_MAX) else {
                let listed = cycle.iter().map(|edge| self.listed_wait(edge.name, &edge.wait, vec![self.session(edge.blocker.owner).pid]));
                self.events.push(Event::Deadlock(asked, listed.collect()));
                self.give_up(asked.owner);
                return false;
            };
            if let Some(lock) = self.locks.get_mut(&edge.name) {
                lock.waits[ahead_at..=edge.place].rotate_right(1);
            }
            self.settle(edge.name);
        }
        self.edges(asked.owner).iter().any(|edge| edge.blocker.is_cached)
    }

    /// Finds a shortest cycle in the wait-for graph that starts with an owner's wait.
    fn cycle(&self, start: OwnerId, through_queues: bool) -> Option<Vec<Edge>> {
        // For each waiting owner that was reached, the edge that led to it.
        let mut reached: BTreeMap<OwnerId, Edge> = BTreeMap::new();
        let mut open = VecDeque::from([start]);
        while let Some(owner) = open.pop_front() {
            for edge in
                self.edges(owner).into_iter().filter(|edge| !edge.blocker.is_cached && (through_queues || edge.blocker.ahead_at.is_none()))
            {
                let Some(next) = self.waiting.get(&self.session(edge.blocker.owner).id).copied() else { continue };
                assert!(self.waits(next), "a session that is listed as waiting has an owner that waits");
                if next == start {
                    let mut cycle: Vec<Edge> =
                        std::iter::successors(Some(edge), |edge| reached.get(&edge.wait.asked.owner).copied()).collect();
                    cycle.reverse();
                    assert_eq!(cycle[0].wait.asked.owner, start, "a cycle begins with the wait that searches");
                    return Some(cycle);
                }
                reached.entry(next).or_insert_with(|| {
                    open.push_back(next);
                    edge
                });
            }
        }
        None
    }

    fn edges(&self, owner: OwnerId) -> Vec<Edge> {
        let found = || {
            let name = self.owners.get(&owner)?.waits_for?;
            let lock = self.locks.get(&name)?;
            let (place, wait) = lock.waits.iter().enumerate().find(|(_, wait)| wait.asked.owner == owner)?;
            Some(lock.blockers(name, wait, place).map(|blocker| Edge { name, place, wait: *wait, blocker }).collect())
        };
        found().unwrap_or_default()
    }
}
