//! `StorageClient`: a compute node's handle to the storage service, and its timeouts. Each file of this folder adds the calls of one
//! subject.

mod commits;
mod deltas;
mod discovery;
pub(crate) mod earlier_points;
mod files;
pub(crate) mod follow;
mod indexes;
mod locking;
pub(crate) mod lookups;
pub(crate) mod members;
pub(crate) mod notifications;
mod pages;
pub(crate) mod peers;
pub(crate) mod promotion;
mod read_views;
pub(crate) mod scans;
mod segments;
pub(crate) mod status;
pub(crate) mod tables;
#[cfg(test)]
mod tests;
mod upload;
pub(crate) mod xids;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use quire_link::Trust;
use quire_types::Incarnation;

use crate::commit::Commits;
use crate::group::leader::Leader;
use crate::group::node::{Dialer, Node};
use crate::group::nodes::Nodes;
use crate::leader_link::snapshot_requests::LeaderLink;
use crate::snapshots::past_views::PastViewCache;

/// A client of one storage service. Cheap to clone; clones share connections, the last read view and the page queues.
///
/// Its methods need a tokio runtime; its constructors do not.
#[derive(Clone, Debug)]
pub struct StorageClient {
    inner: Arc<Inner>,
}

/// The total timeout of each kind of storage call, including retries.
#[derive(Clone, Copy, Debug)]
struct Deadlines {
    /// The timeout for a snapshot: long enough for an election and a slow second one, short enough for a person to wait for the error.
    snapshot: Duration,
    /// The timeout for a commit: long enough for a failover and the backlog after it.
    commit: Duration,
    /// The timeout for an upload, in addition to the transfer time of its bytes. A slower object store counts as unavailable.
    upload: Duration,
    /// The timeout for reading delta rows.
    deltas: Duration,
    /// The timeout for reading one page, across all replicas.
    page: Duration,
}

const DEADLINES: Deadlines = Deadlines {
    snapshot: Duration::from_secs(15),
    commit: Duration::from_secs(30),
    upload: Duration::from_secs(120),
    deltas: Duration::from_secs(15),
    page: Duration::from_secs(30),
};

#[derive(Debug)]
struct Inner {
    deadlines: Deadlines,
    /// The storage nodes, which serve pages, deltas and uploads.
    nodes: Arc<Nodes>,
    /// Tracks which storage node is believed to be the leader.
    leader: Arc<Leader>,
    /// The last read view and the locks, with the requests that keep both current.
    link: Arc<LeaderLink>,
    commits: Arc<Commits>,
    /// The random id by which storage nodes distinguish this client from other readers.
    reader: u128,
    /// The human-readable name of this client: the host name and the process id.
    reader_name: String,
    /// The cache of recently read views of past points in time.
    past: PastViewCache,
    /// The highest feature level of the log that a leader has reported; 0 before the first report.
    known_level: AtomicU32,
    /// This node's incarnation, or 0 while the node has none.
    incarnation: AtomicU64,
    lake: files::LakeState,
}

/// Returns this machine's host name, or an empty string if the system does not provide it.
pub fn host_name() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_string()
}

impl StorageClient {
    /// Creates a client for the storage nodes at `addresses` (`host:port`). It connects on first use, and reports an invalid address only
    /// then.
    pub fn new(addresses: Vec<String>) -> StorageClient {
        StorageClient::trusting(addresses, None)
    }

    /// Creates a client for the storage nodes at `addresses` that uses mutual TLS if `trust` is given.
    pub fn trusting(addresses: Vec<String>, trust: Option<Arc<Trust>>) -> StorageClient {
        StorageClient::dialing(addresses, Dialer::over_network(trust))
    }

    /// Creates a client that reaches the storage nodes at `addresses` through `dialer`.
    pub fn dialing(addresses: Vec<String>, dialer: Dialer) -> StorageClient {
        StorageClient::with_deadlines(addresses, dialer, DEADLINES)
    }

    fn with_deadlines(addresses: Vec<String>, dialer: Dialer, deadlines: Deadlines) -> StorageClient {
        let nodes = Arc::new(Nodes::new(addresses.iter().map(|a| Arc::new(Node::new(a, dialer.clone()))).collect()));
        let leader = Arc::new(Leader::new(nodes.clone()));
        let link = Arc::new(LeaderLink::new(leader.clone(), deadlines.snapshot));
        let inner = Inner {
            deadlines,
            leader,
            commits: Arc::new(Commits::new(link.clone(), deadlines.commit)),
            link,
            reader: quire_kit::random::u128(),
            reader_name: format!("{}:{}", host_name(), std::process::id()),
            past: PastViewCache::default(),
            known_level: AtomicU32::new(0),
            incarnation: AtomicU64::new(0),
            lake: files::LakeState::new(),
            nodes,
        };
        StorageClient { inner: Arc::new(inner) }
    }

    /// Returns the incarnation that a transaction which begins now names in its commit. A node that does not
    /// [report](crate::Peers::keep_reporting) has none, and neither has any node below feature level 11.
    pub fn incarnation(&self) -> Option<Incarnation> {
        Incarnation::from_wire(self.inner.incarnation.load(Ordering::Relaxed))
    }

    /// Returns the storage addresses that the client was configured with.
    pub fn addresses(&self) -> Vec<String> {
        self.inner.nodes.configured().iter().map(|n| n.address().to_string()).collect()
    }
}
