//! Chooses the compute node for a session. Each proxy spreads its own sessions evenly over a group's nodes, which also balances the total.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quire_client::Peer;
use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use quire_sql::DEFAULT_GROUP;
use tokio::sync::watch;

/// How long no session is moved to a node after it was unreachable or full.
const AVOIDED_FOR: Duration = Duration::from_secs(2);
/// How long a draining node with sessions is kept after it disappears from the node list. A new leader needs 5 s to hear from all nodes,
/// and the node may still have transactions.
const DRAINING_KEPT_FOR: Duration = Duration::from_secs(6);
/// The most compute group names that the balancer remembers, including groups whose last node is gone. Further names are not recorded.
const GROUPS_MAX: usize = 1024;

pub(crate) struct Balancer {
    state: Mutex<State>,
    /// Notifies sessions that they should check whether to move to another node.
    changed: watch::Sender<()>,
}

struct State {
    nodes: Vec<Node>,
    /// The names of the compute groups that have or had nodes, or can be woken.
    groups: BTreeSet<String>,
}

struct Node {
    peer: Peer,
    seats: usize,
    gone: Shutdown,
    listed: Instant,
    avoided_until: Option<Instant>,
}

/// A session's assignment to a compute node. It counts towards the node's load until dropped.
pub(crate) struct NodeAssignment {
    balancer: Arc<Balancer>,
    pub(crate) peer: Peer,
    /// Triggered when the compute node has left the node list.
    pub(crate) gone: Shutdown,
    is_counted: bool,
}

/// The load balancer's decision on whether an idle session stays on its compute node, moves to another, or is held in the proxy without a
/// node.
pub(crate) enum MoveDecision {
    Stay,
    MoveTo(Box<NodeAssignment>),
    /// The proxy holds the session without a compute node: its node is draining, and the group has no other.
    Park,
}

impl State {
    /// Returns the group's node with the fewest sessions of this proxy. Ties go to the node with the fewest sessions in total.
    fn best(&mut self, group: &str, allows: impl Fn(&Node) -> bool) -> Option<&mut Node> {
        let nodes = self.nodes.iter_mut().filter(|node| node.peer.group == group && !node.peer.is_draining && allows(node));
        nodes.min_by_key(|node| (node.is_avoided(), node.seats, node.peer.load.sessions))
    }

    fn node(&mut self, id: u64) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|node| node.peer.id == id)
    }

    fn is_uneven(&self) -> bool {
        let is_emptier =
            |other: &Node, than: &Node| other.peer.group == than.peer.group && !other.peer.is_draining && other.seats + 1 < than.seats;
        self.nodes.iter().any(|node| node.peer.is_draining && node.seats > 0 || self.nodes.iter().any(|other| is_emptier(other, node)))
    }
}

impl Node {
    fn is_avoided(&self) -> bool {
        self.avoided_until.is_some_and(|until| clock::now() < until)
    }

    fn seat(&mut self, balancer: &Arc<Balancer>) -> NodeAssignment {
        self.seats += 1;
        NodeAssignment { balancer: balancer.clone(), peer: self.peer.clone(), gone: self.gone.clone(), is_counted: true }
    }
}

impl Balancer {
    pub(super) fn new(groups: impl Iterator<Item = String>) -> Balancer {
        let state = State { nodes: vec![], groups: groups.chain([DEFAULT_GROUP.to_string()]).collect() };
        Balancer { state: Mutex::new(state), changed: watch::Sender::new(()) }
    }

    /// Updates the balancer with the latest list of nodes.
    pub(super) fn update(&self, peers: &[Peer]) {
        let mut state = self.state.lock();
        let is_kept = |node: &Node| node.peer.is_draining && node.seats > 0 && clock::since(node.listed) < DRAINING_KEPT_FOR;
        let is_gone = |node: &mut Node| peers.iter().all(|peer| peer.id != node.peer.id) && !is_kept(node);
        state.nodes.extract_if(.., is_gone).for_each(|node| node.gone.trigger());
        let mut has_new = false;
        for peer in peers.iter().filter(|peer| !peer.group.is_empty()) {
            if let Some(node) = state.node(peer.id) {
                (node.peer, node.listed) = (peer.clone(), clock::now());
                continue;
            }
            has_new = true;
            state.nodes.push(Node { peer: peer.clone(), seats: 0, gone: Shutdown::new(), listed: clock::now(), avoided_until: None });
            if state.groups.len() < GROUPS_MAX {
                state.groups.insert(peer.group.clone());
            }
        }
        if has_new || state.is_uneven() {
            self.changed.send_replace(());
        }
    }

    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub(super) fn knows(&self, group: &str) -> bool {
        self.state.lock().groups.contains(group)
    }

    /// Assigns a session to the least loaded node of a group, excluding the nodes in `tried`.
    pub(super) fn seat(self: &Arc<Self>, group: &str, tried: &[u64]) -> Option<NodeAssignment> {
        Some(self.state.lock().best(group, |node| !tried.contains(&node.peer.id))?.seat(self))
    }
}

impl NodeAssignment {
    /// Decides whether the session should move. A moving session counts on its new node at once, so that other sessions do not follow it
    /// needlessly.
    pub(super) fn advice(&mut self) -> MoveDecision {
        let mut state = self.balancer.state.lock();
        let Some((seats, is_draining)) = state.node(self.peer.id).map(|own| (own.seats, own.peer.is_draining)) else {
            return MoveDecision::Stay;
        };
        let better = match state.best(&self.peer.group, |node| !node.is_avoided() && (is_draining || node.seats + 1 < seats)) {
            Some(better) => better.seat(&self.balancer),
            None => return if is_draining { MoveDecision::Park } else { MoveDecision::Stay },
        };
        state.node(self.peer.id).into_iter().for_each(|own| own.seats -= 1);
        self.is_counted = false;
        MoveDecision::MoveTo(Box::new(better))
    }

    /// Adds the session back to its current compute node's session count for load balancing, after a move to another node has failed.
    pub(super) fn stay(&mut self) {
        if !std::mem::replace(&mut self.is_counted, true) {
            self.balancer.state.lock().node(self.peer.id).into_iter().for_each(|node| node.seats += 1);
        }
    }

    pub(super) fn avoid_node(&self) {
        self.balancer.state.lock().node(self.peer.id).into_iter().for_each(|node| node.avoided_until = Some(clock::now() + AVOIDED_FOR));
    }
}

impl Drop for NodeAssignment {
    fn drop(&mut self) {
        // A node that left the list and came back has a fresh count.
        if self.is_counted && !self.gone.is_triggered() {
            self.balancer.state.lock().node(self.peer.id).into_iter().for_each(|node| node.seats = node.seats.saturating_sub(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(id: u64, is_draining: bool) -> Peer {
        Peer { id, group: DEFAULT_GROUP.into(), is_draining, ..Peer::default() }
    }

    /// Simulates one round of load balancing, in which all sessions choose a node before any of them moves. Returns the number of sessions
    /// on each of three nodes.
    fn rebalance(seats: &mut [NodeAssignment]) -> [usize; 3] {
        let advice: Vec<MoveDecision> = seats.iter_mut().map(NodeAssignment::advice).collect();
        for (seat, advice) in seats.iter_mut().zip(advice) {
            if let MoveDecision::MoveTo(better) = advice {
                *seat = *better;
            }
        }
        [1, 2, 3].map(|id| seats.iter().filter(|seat| seat.peer.id == id).count())
    }

    #[test]
    fn sessions_spread_to_new_nodes_and_leave_those_that_drain() {
        let balancer = Arc::new(Balancer::new(std::iter::empty()));
        balancer.update(&[peer(1, false)]);
        let mut seats: Vec<NodeAssignment> = (0..12).filter_map(|_| balancer.seat(DEFAULT_GROUP, &[])).collect();
        balancer.update(&[peer(1, false), peer(2, false), peer(3, false)]);
        assert_eq!(rebalance(&mut seats), [4, 4, 4]);
        balancer.update(&[peer(1, true), peer(2, false), peer(3, false)]);
        assert_eq!(rebalance(&mut seats), [0, 6, 6]);
        balancer.update(&[peer(2, true)]);
        // As from a new leader, which has not heard of the node yet.
        balancer.update(&[]);
        assert!(seats.iter().all(|seat| seat.gone.is_triggered() == (seat.peer.id == 3)));
        assert!(seats.iter_mut().all(|seat| if seat.peer.id == 2 {
            matches!(seat.advice(), MoveDecision::Park)
        } else {
            seat.gone.is_triggered()
        }));
    }
}
