//! Chooses the compute node for a session. Each proxy spreads its own sessions evenly over a group's nodes, which also balances the total.
//! A node that warms up gets a session only if no warm node can take it.
//!
//! While statements wait and all nodes of their group are full, idle sessions give up their places and are parked in the proxy.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use quire_client::Peer;
use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use quire_sql::DEFAULT_GROUP;
use quire_types::Incarnation;
use tokio::sync::{Notify, watch};

use crate::serve::SUPERUSER_CONNECTIONS;

/// How long no session is moved to a node after it was unreachable or full.
const AVOIDED_FOR: Duration = Duration::from_secs(2);
/// How long a draining node with sessions is kept after it disappears from the node list. A new leader needs 5 s to hear from all nodes,
/// and the node may still have transactions.
const DRAINING_KEPT_FOR: Duration = Duration::from_secs(6);
/// The most compute group names that the balancer remembers, including groups whose last node is gone. Further names are not recorded.
const GROUPS_MAX: usize = 1024;
/// The shortest interval at which all sessions are asked whether they can make room for waiting ones.
const ROOM_INTERVAL: Duration = Duration::from_millis(20);
const WAITING_SESSIONS: &str = "quire_proxy_waiting_sessions";

pub(crate) struct Balancer {
    state: Mutex<State>,
    /// Notifies sessions that they should check whether to move to another node.
    changed: watch::Sender<()>,
    /// Notifies the waiting sessions: one for each place that becomes free, and all of a new node.
    pub(super) room: Notify,
}

struct State {
    nodes: Vec<Node>,
    /// The compute groups that have or had nodes, or can be woken, by name.
    groups: BTreeMap<String, Group>,
    asked_for_room: Option<Instant>,
}

#[derive(Default)]
struct Group {
    /// The number of sessions whose statement waits for a place on a node.
    waiting: usize,
    /// The limit on sessions of the group's last known node; 0 if none is known.
    sessions_max: usize,
}

/// A guard that counts a session as waiting for a place on a node.
pub(super) struct WaitingSession<'a> {
    balancer: &'a Balancer,
    group: &'a str,
}

/// The number of a group's nodes that take sessions, and the number that all its sessions need.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Demand {
    pub(super) running: usize,
    pub(super) wanted: usize,
}

struct Node {
    peer: Peer,
    seats: usize,
    /// The number of the seats whose sessions are making room.
    leaving: usize,
    /// The sessions of other proxies and direct ones, as of the node's last report.
    others: usize,
    gone: Shutdown,
    /// The node's incarnation, which it may get after its first sessions. The balancer takes a node with a later one for another node.
    incarnation: Arc<OnceLock<Incarnation>>,
    listed: Instant,
    avoided_until: Option<Instant>,
}

/// A session's assignment to a compute node. It counts towards the node's load until dropped.
pub(crate) struct NodeAssignment {
    balancer: Arc<Balancer>,
    pub(crate) peer: Peer,
    /// Triggered when the compute node has left the node list, or was expelled.
    pub(crate) gone: Shutdown,
    incarnation: Arc<OnceLock<Incarnation>>,
    is_counted: bool,
    is_making_room: bool,
}

/// The load balancer's decision on whether an idle session stays on its compute node, moves to another, or is held in the proxy without a
/// node.
pub(crate) enum MoveDecision {
    Stay,
    MoveTo(Box<NodeAssignment>),
    /// The proxy holds the session without a node: its node is draining and no other has room, or a waiting session needs the place.
    Park,
}

impl State {
    /// Returns the group's node with the fewest sessions of this proxy, a warm one if possible. Ties go to the node with the fewest
    /// sessions in total.
    fn best(&mut self, group: &str, allows: impl Fn(&Node) -> bool) -> Option<&mut Node> {
        let nodes = self.nodes.iter_mut().filter(|node| node.peer.group == group && !node.peer.is_draining && allows(node));
        nodes.min_by_key(|node| (node.is_avoided(), node.peer.is_warming, node.seats, node.peer.load.sessions))
    }

    fn node(&mut self, id: u64) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|node| node.peer.id == id)
    }

    fn serving(&self, group: &str) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| node.peer.group == group && !node.peer.is_draining)
    }

    /// Whether more sessions of a group wait than its nodes have room for, once the sessions that are making room have left.
    fn lacks_room(&self, group: &str) -> bool {
        let room = self.serving(group).fold(0usize, |sum, node| sum.saturating_add(node.room(false)).saturating_add(node.leaving));
        self.groups.get(group).is_some_and(|group| group.waiting > room)
    }

    fn is_uneven(&self) -> bool {
        let is_emptier =
            |other: &Node, than: &Node| other.peer.group == than.peer.group && !other.peer.is_draining && other.relieves(than.seats);
        self.nodes.iter().any(|node| node.peer.is_draining && node.seats > 0 || self.nodes.iter().any(|other| is_emptier(other, node)))
    }
}

impl Node {
    /// Returns the number of further sessions that the node takes. A node of an earlier version reports no limit.
    fn room(&self, for_superusers: bool) -> usize {
        match self.peer.load.sessions_max as usize {
            0 => usize::MAX,
            most => most.saturating_add(if for_superusers { SUPERUSER_CONNECTIONS } else { 0 }).saturating_sub(self.seats + self.others),
        }
    }

    /// Whether this node should take a session from one that has so many.
    fn relieves(&self, seats: usize) -> bool {
        !self.peer.is_warming && self.seats + 1 < seats
    }

    fn is_avoided(&self) -> bool {
        self.avoided_until.is_some_and(|until| clock::now() < until)
    }

    fn seat(&mut self, balancer: &Arc<Balancer>) -> NodeAssignment {
        self.seats += 1;
        NodeAssignment {
            balancer: balancer.clone(),
            peer: self.peer.clone(),
            gone: self.gone.clone(),
            incarnation: self.incarnation.clone(),
            is_counted: true,
            is_making_room: false,
        }
    }
}

impl Balancer {
    pub(super) fn new(groups: impl Iterator<Item = String>) -> Balancer {
        metrics::gauge!(WAITING_SESSIONS).increment(0);
        let groups = groups.chain([DEFAULT_GROUP.to_string()]).map(|name| (name, Group::default())).collect();
        let state = State { nodes: vec![], groups, asked_for_room: None };
        Balancer { state: Mutex::new(state), changed: watch::Sender::new(()), room: Notify::new() }
    }

    /// Updates the balancer with the latest list of nodes.
    pub(super) fn update(&self, peers: &[Peer]) {
        let mut state = self.state.lock();
        let is_kept = |node: &Node| node.peer.is_draining && node.seats > 0 && clock::since(node.listed) < DRAINING_KEPT_FOR;
        let is_gone = |node: &mut Node| match peers.iter().find(|peer| peer.id == node.peer.id) {
            Some(peer) => peer.incarnation.is_some_and(|now| now != *node.incarnation.get_or_init(|| now)),
            None => !is_kept(node),
        };
        state.nodes.extract_if(.., is_gone).for_each(|node| node.gone.trigger());
        let mut has_new = false;
        for peer in peers.iter().filter(|peer| !peer.group.is_empty()) {
            if let Some(node) = state.node(peer.id) {
                (node.peer, node.listed) = (peer.clone(), clock::now());
                node.others = (peer.load.sessions as usize).saturating_sub(node.seats);
                continue;
            }
            has_new = true;
            let (others, gone) = (peer.load.sessions as usize, Shutdown::new());
            let incarnation = Arc::new(peer.incarnation.map_or_else(OnceLock::new, OnceLock::from));
            state.nodes.push(Node {
                peer: peer.clone(),
                seats: 0,
                leaving: 0,
                others,
                gone,
                incarnation,
                listed: clock::now(),
                avoided_until: None,
            });
            if state.groups.len() < GROUPS_MAX || state.groups.contains_key(&peer.group) {
                state.groups.entry(peer.group.clone()).or_default().sessions_max = peer.load.sessions_max as usize;
            }
        }
        if has_new {
            self.room.notify_waiters();
        }
        if has_new || state.is_uneven() {
            self.changed.send_replace(());
        }
    }

    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub(super) fn knows(&self, group: &str) -> bool {
        self.state.lock().groups.contains_key(group)
    }

    /// Assigns a session to the least loaded node of a group, excluding the nodes in `tried` and those that are full.
    pub(super) fn seat(self: &Arc<Self>, group: &str, tried: &[u64], is_superuser: bool) -> Option<NodeAssignment> {
        Some(self.state.lock().best(group, |node| !tried.contains(&node.peer.id) && node.room(is_superuser) > 0)?.seat(self))
    }

    /// Counts a session as waiting for a place in a group.
    pub(super) fn wait<'a>(&'a self, group: &'a str) -> WaitingSession<'a> {
        metrics::gauge!(WAITING_SESSIONS).increment(1);
        self.state.lock().groups.get_mut(group).into_iter().for_each(|group| group.waiting += 1);
        WaitingSession { balancer: self, group }
    }
}

impl WaitingSession<'_> {
    /// Whether the group's nodes have room for all waiting sessions, so that this one takes nobody's place.
    pub(super) fn has_room(&self) -> bool {
        !self.balancer.state.lock().lacks_room(self.group)
    }

    /// Asks idle sessions to make room if the group's nodes are full, and returns how many nodes the group needs.
    pub(super) fn ask_for_room(&self) -> Demand {
        let mut state = self.balancer.state.lock();
        let (running, seated) = state.serving(self.group).fold((0, 0), |(nodes, sum), node| (nodes + 1, sum + node.seats + node.others));
        if running > 0 && state.lacks_room(self.group) && state.asked_for_room.is_none_or(|at| clock::since(at) >= ROOM_INTERVAL) {
            state.asked_for_room = Some(clock::now());
            self.balancer.changed.send_replace(());
        }
        let group = state.groups.get(self.group).filter(|group| group.sessions_max > 0);
        Demand { running, wanted: group.map_or(1, |group| (seated + group.waiting).div_ceil(group.sessions_max)) }
    }
}

impl Drop for WaitingSession<'_> {
    fn drop(&mut self) {
        metrics::gauge!(WAITING_SESSIONS).decrement(1);
        self.balancer.state.lock().groups.get_mut(self.group).into_iter().for_each(|group| group.waiting -= 1);
    }
}

impl NodeAssignment {
    /// Returns the node with the incarnation that the session's commits name.
    pub(super) fn incarnated(&self) -> Peer {
        Peer { incarnation: self.incarnation.get().copied(), ..self.peer.clone() }
    }

    pub(super) fn is_draining(&self) -> bool {
        self.balancer.state.lock().node(self.peer.id).is_some_and(|own| own.peer.is_draining)
    }

    /// Decides whether the session should move. A moving session counts on its new node at once, so that other sessions do not follow it
    /// needlessly.
    pub(super) fn advice(&mut self) -> MoveDecision {
        let mut state = self.balancer.state.lock();
        let Some((seats, is_draining)) = state.node(self.peer.id).map(|own| (own.seats, own.peer.is_draining)) else {
            return MoveDecision::Stay;
        };
        let lacks_room = state.lacks_room(&self.peer.group);
        let is_better = |node: &Node| !node.is_avoided() && node.room(false) > 0 && !lacks_room && (is_draining || node.relieves(seats));
        let better = match state.best(&self.peer.group, is_better) {
            Some(better) => better.seat(&self.balancer),
            None if is_draining => return MoveDecision::Park,
            None if lacks_room => {
                state.node(self.peer.id).into_iter().for_each(|own| own.leaving += 1);
                self.is_making_room = true;
                return MoveDecision::Park;
            }
            None => return MoveDecision::Stay,
        };
        state.node(self.peer.id).into_iter().for_each(|own| own.seats -= 1);
        self.is_counted = false;
        MoveDecision::MoveTo(Box::new(better))
    }

    /// Adds the session back to its current compute node's session count for load balancing, after a move to another node has failed.
    pub(super) fn stay(&mut self) {
        let (was_counted, was_making_room) = (std::mem::replace(&mut self.is_counted, true), std::mem::take(&mut self.is_making_room));
        if let Some(node) = self.balancer.state.lock().node(self.peer.id).filter(|_| !self.gone.is_triggered()) {
            node.seats += usize::from(!was_counted);
            node.leaving = node.leaving.saturating_sub(was_making_room.into());
        }
    }

    pub(super) fn avoid_node(&self) {
        self.balancer.state.lock().node(self.peer.id).into_iter().for_each(|node| node.avoided_until = Some(clock::now() + AVOIDED_FOR));
    }
}

impl Drop for NodeAssignment {
    fn drop(&mut self) {
        // A node that left the list and came back has a fresh count.
        if let Some(node) = self.balancer.state.lock().node(self.peer.id).filter(|_| self.is_counted && !self.gone.is_triggered()) {
            node.seats = node.seats.saturating_sub(1);
            node.leaving = node.leaving.saturating_sub(self.is_making_room.into());
            // A node that has just refused this session would refuse the next one too.
            if !node.is_avoided() || self.is_making_room {
                self.balancer.room.notify_one();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quire_client::PeerLoad;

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
    fn as_many_idle_sessions_make_room_as_others_wait() {
        let balancer = Arc::new(Balancer::new(std::iter::empty()));
        balancer.update(&[Peer { load: PeerLoad { sessions: 1, sessions_max: 5, ..PeerLoad::default() }, ..peer(1, false) }]);
        let mut seats: Vec<NodeAssignment> = (0..9).filter_map(|_| balancer.seat(DEFAULT_GROUP, &[], false)).collect();
        assert_eq!(seats.len(), 4);
        let reserved: Vec<NodeAssignment> = (0..9).filter_map(|_| balancer.seat(DEFAULT_GROUP, &[], true)).collect();
        assert_eq!(reserved.len(), SUPERUSER_CONNECTIONS);
        drop(reserved);
        let waiting = [balancer.wait(DEFAULT_GROUP), balancer.wait(DEFAULT_GROUP)];
        assert_eq!(waiting[0].ask_for_room(), Demand { running: 1, wanted: 2 });
        let parks: Vec<bool> = seats.iter_mut().map(|seat| matches!(seat.advice(), MoveDecision::Park)).collect();
        assert_eq!(parks, [true, true, false, false]);
        assert!(balancer.seat(DEFAULT_GROUP, &[], false).is_none(), "they have not left yet");
        seats.drain(..2);
        assert!(balancer.seat(DEFAULT_GROUP, &[], false).is_some());

        balancer.update(&[]);
        let crowd: Vec<_> = (0..9).map(|_| balancer.wait(DEFAULT_GROUP)).collect();
        assert_eq!(crowd[0].ask_for_room(), Demand { running: 0, wanted: 3 });
    }

    #[test]
    fn a_node_that_warms_up_gets_sessions_only_if_no_other_takes_them() {
        let balancer = Arc::new(Balancer::new(std::iter::empty()));
        let warming = |id| Peer { is_warming: true, ..peer(id, false) };
        balancer.update(&[peer(1, false), warming(2), warming(3)]);
        let mut seats: Vec<NodeAssignment> = (0..12).filter_map(|_| balancer.seat(DEFAULT_GROUP, &[], false)).collect();
        assert_eq!(rebalance(&mut seats), [12, 0, 0]);
        balancer.update(&[peer(1, false), peer(2, false), warming(3)]);
        assert_eq!(rebalance(&mut seats), [6, 6, 0]);
        balancer.update(&[peer(1, true), peer(2, true), warming(3)]);
        assert_eq!(rebalance(&mut seats), [0, 0, 12]);
        assert_eq!(balancer.seat(DEFAULT_GROUP, &[], false).map(|seat| seat.peer.id), Some(3));
    }

    #[test]
    fn sessions_leave_a_node_that_was_expelled() {
        let balancer = Arc::new(Balancer::new(std::iter::empty()));
        let list = |number| balancer.update(&[Peer { incarnation: Incarnation::from_wire(number), ..peer(1, false) }]);
        list(0);
        let seat = balancer.seat(DEFAULT_GROUP, &[], false).expect("there is a node");
        list(7);
        assert!(!seat.gone.is_triggered());
        list(8);
        assert!(seat.gone.is_triggered());
        assert_eq!(seat.incarnated().incarnation, Some(Incarnation(7)));
        assert_eq!(balancer.seat(DEFAULT_GROUP, &[], false).and_then(|seat| seat.peer.incarnation), Some(Incarnation(8)));
    }

    #[test]
    fn sessions_spread_to_new_nodes_and_leave_those_that_drain() {
        let balancer = Arc::new(Balancer::new(std::iter::empty()));
        balancer.update(&[peer(1, false)]);
        let mut seats: Vec<NodeAssignment> = (0..12).filter_map(|_| balancer.seat(DEFAULT_GROUP, &[], false)).collect();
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
