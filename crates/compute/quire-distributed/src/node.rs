//! A compute node's state for running distributed queries.

use std::collections::HashMap;
use std::sync::Weak;
use std::time::Duration;

use datafusion::execution::runtime_env::RuntimeEnv;
use parking_lot::Mutex;
use quire_client::{Peer, Peers};
use quire_functions::functions::Functions;
use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use quire_operators::database_memory::DatabaseMemories;
use tokio::sync::watch;

use crate::calls::NODES_MAX;
use crate::portable::Registry;
use crate::work::Work;
use crate::{Arc, Host};

/// How long a node that failed a query gets no tasks. By then a dead node has been dropped from the node list.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// The state that all distributed queries on a compute node share.
pub struct Node {
    pub(crate) host: Box<dyn Host>,
    pub(crate) peers: Arc<Peers>,
    /// This node's entry in the node list, as of its start.
    pub(crate) own: Peer,
    /// The version and function fingerprint that another node must share to exchange tasks with this one.
    pub(crate) version: String,
    pub(crate) runtime: Arc<RuntimeEnv>,
    pub(crate) memories: Arc<DatabaseMemories>,
    pub(crate) functions: Registry,
    /// The running tasks of each query on this node, by query id.
    pub(crate) works: Mutex<HashMap<u128, Weak<Work>>>,
    /// The number of open calls by which other nodes run tasks of their distributed queries on this node.
    pub(crate) guests: watch::Sender<usize>,
    pub(crate) stopped: Shutdown,
    known: watch::Receiver<Arc<[Peer]>>,
    avoided: Mutex<HashMap<u64, Instant>>,
}

impl Node {
    /// Creates a node's state for distributed queries. Tasks account for their memory in the pool of `runtime`, and in `memories` if their
    /// database has a limit.
    pub fn new(
        host: impl Host,
        peers: Arc<Peers>,
        runtime: Arc<RuntimeEnv>,
        functions: &Functions,
        memories: Arc<DatabaseMemories>,
    ) -> Arc<Node> {
        let functions = Registry::new(functions);
        Arc::new(Node {
            version: format!("{}+{:x}", peers.own().version, functions.fingerprint()),
            host: Box::new(host),
            own: peers.own(),
            known: peers.watch(),
            peers,
            runtime,
            memories,
            functions,
            works: Mutex::default(),
            guests: watch::Sender::new(0),
            stopped: Shutdown::new(),
            avoided: Mutex::default(),
        })
    }

    /// Whether the compute group has another node that could take tasks. It is called for every query.
    pub fn has_team(&self) -> bool {
        self.known.borrow().iter().any(|peer| self.is_mate(peer))
    }

    /// Returns the nodes that a distributed query may use now, this one first.
    pub fn team(&self) -> Vec<Peer> {
        let mut avoided = self.avoided.lock();
        avoided.retain(|_, since| clock::since(*since) < AVOIDED_FOR);
        let known = self.known.borrow().clone();
        let others = known.iter().filter(|peer| self.is_mate(peer) && !avoided.contains_key(&peer.id));
        std::iter::once(self.peers.own()).chain(others.cloned()).take(NODES_MAX).collect()
    }

    /// Whether `peer` is another node of this group and version that neither drains nor warms up. Proxies have no group.
    fn is_mate(&self, peer: &Peer) -> bool {
        let own = &self.own;
        let is_ready = !peer.is_draining && !peer.is_warming;
        peer.id != own.id && is_ready && !own.group.is_empty() && peer.group == own.group && peer.version == own.version
    }

    pub(crate) fn avoid(&self, peer: u64) {
        self.avoided.lock().insert(peer, clock::now());
    }

    /// Waits until no query of another node has a task on this node.
    pub async fn has_no_guests(&self) {
        self.guests.subscribe().wait_for(|guests| *guests == 0).await.expect("the sender is a part of the node");
    }

    /// Fails the tasks of distributed queries that still run on this node. It must be called before the node's threads end, or the output
    /// of an interrupted task would look complete.
    pub fn stop(&self) {
        self.stopped.trigger();
    }
}
