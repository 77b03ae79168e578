//! A compute node as one of several that run a query.

use std::collections::HashMap;
use std::sync::Weak;
use std::time::Duration;

use datafusion::execution::runtime_env::RuntimeEnv;
use parking_lot::Mutex;
use quire_client::{Peer, Peers};
use quire_functions::functions::Functions;
use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use tokio::sync::watch;

use crate::calls::NODES_MAX;
use crate::portable::Registry;
use crate::work::Work;
use crate::{Arc, Host};

/// A node that has failed a query gets no tasks for so long. By then the list of nodes has dropped a node that is dead.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// What all queries of a node share.
pub struct Node {
    pub(crate) host: Box<dyn Host>,
    pub(crate) peers: Arc<Peers>,
    /// This node, as it was at its start.
    pub(crate) own: Peer,
    /// What another node must have in common with this one to give it tasks.
    pub(crate) version: String,
    pub(crate) runtime: Arc<RuntimeEnv>,
    pub(crate) functions: Registry,
    /// By the ids of queries.
    pub(crate) works: Mutex<HashMap<u128, Weak<Work>>>,
    /// How many queries of other nodes have tasks here.
    pub(crate) guests: watch::Sender<usize>,
    pub(crate) stopped: Shutdown,
    known: watch::Receiver<Arc<[Peer]>>,
    avoided: Mutex<HashMap<u64, Instant>>,
}

impl Node {
    /// Tasks count their memory in the pool of `runtime`.
    pub fn new(host: impl Host, peers: Arc<Peers>, runtime: Arc<RuntimeEnv>, functions: &Functions) -> Arc<Node> {
        let functions = Registry::new(functions);
        Arc::new(Node {
            version: format!("{}+{:x}", peers.own().version, functions.fingerprint()),
            host: Box::new(host),
            own: peers.own(),
            known: peers.watch(),
            peers,
            runtime,
            functions,
            works: Mutex::default(),
            guests: watch::Sender::new(0),
            stopped: Shutdown::new(),
            avoided: Mutex::default(),
        })
    }

    /// Whether the group has another node that could take tasks. Every query asks.
    pub fn has_team(&self) -> bool {
        self.known.borrow().iter().any(|peer| self.is_mate(peer))
    }

    /// The nodes that a query may use now, this one first.
    pub fn team(&self) -> Vec<Peer> {
        let mut avoided = self.avoided.lock();
        avoided.retain(|_, since| clock::since(*since) < AVOIDED_FOR);
        let known = self.known.borrow().clone();
        let others = known.iter().filter(|peer| self.is_mate(peer) && !avoided.contains_key(&peer.id));
        std::iter::once(self.peers.own()).chain(others.cloned()).take(NODES_MAX).collect()
    }

    /// Proxies have no group.
    fn is_mate(&self, peer: &Peer) -> bool {
        let own = &self.own;
        peer.id != own.id && !peer.is_draining && !own.group.is_empty() && peer.group == own.group && peer.version == own.version
    }

    pub(crate) fn avoid(&self, peer: u64) {
        self.avoided.lock().insert(peer, clock::now());
    }

    /// Completes when no query of another node has a task here.
    pub async fn has_no_guests(&self) {
        self.guests.subscribe().wait_for(|guests| *guests == 0).await.expect("the sender is a part of the node");
    }

    /// Fails the tasks that are left. It must come before the node's threads end: the rows of a task whose thread has ended would look complete.
    pub fn stop(&self) {
        self.stopped.trigger();
    }
}
