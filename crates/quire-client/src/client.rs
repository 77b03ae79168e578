//! `StorageClient`: the handle that a compute node has of the storage service, and its deadlines.

use std::sync::Arc;
use std::time::Duration;

use quire_link::Trust;

use crate::commit::Commits;
use crate::earlier_points::Kept;
use crate::leader::Leader;
use crate::lock_connection::LockConnections;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::recent_rows::RecentRows;
use crate::snapshot::Snapshots;

/// The way to one storage service. Cheap to clone; clones share connections, the last view and the page queues.
///
/// Its methods need a tokio runtime; making one does not.
#[derive(Clone, Debug)]
pub struct StorageClient {
    pub(crate) inner: Arc<Inner>,
}

/// How long each kind of call may take in all, retries included.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadlines {
    /// Long enough for an election and a slow one after it; short enough for a person to wait for the error.
    pub(crate) snapshot: Duration,
    /// Long enough for a failover and the backlog after it.
    pub(crate) commit: Duration,
    /// Beside the time that the bytes may take. An object store that takes longer is as good as gone.
    pub(crate) upload: Duration,
    /// As a snapshot.
    pub(crate) deltas: Duration,
    /// One page, all replicas.
    pub(crate) page: Duration,
}

const DEADLINES: Deadlines = Deadlines {
    snapshot: Duration::from_secs(15),
    commit: Duration::from_secs(30),
    upload: Duration::from_secs(120),
    deltas: Duration::from_secs(15),
    page: Duration::from_secs(30),
};

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) deadlines: Deadlines,
    /// Pages, deltas and uploads go to these.
    pub(crate) nodes: Arc<Nodes>,
    /// Who is believed to lead.
    pub(crate) leader: Leader,
    /// The last view, and who waits for the next one.
    pub(crate) snapshots: Snapshots,
    /// The locks of transactions.
    pub(crate) locks: LockConnections,
    /// Set when a scan has failed at storage.
    pub(crate) scans_paused_until: parking_lot::Mutex<Option<quire_kit::clock::Instant>>,
    /// Likewise for rows that it picks.
    pub(crate) picks_paused_until: parking_lot::Mutex<Option<quire_kit::clock::Instant>>,
    /// Who waits to commit.
    pub(crate) commits: Commits,
    /// Delta rows that came with snapshots.
    pub(crate) recent_rows: RecentRows,
    /// By which storage nodes tell this client from others that read.
    pub(crate) reader: u128,
    /// And people: the machine's name and the process id.
    pub(crate) reader_name: String,
    /// Earlier points that were read lately.
    pub(crate) past: Kept,
}

/// What this machine calls itself; empty where the system does not say.
fn machine() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_string()
}

impl StorageClient {
    /// A client of the nodes at these addresses (`host:port`). Connects when first used; an address that is none is
    /// said when it is used.
    pub fn new(addresses: Vec<String>) -> StorageClient {
        StorageClient::trusting(addresses, None)
    }

    /// Likewise, encrypted: they and we show each other certificates.
    pub fn trusting(addresses: Vec<String>, trust: Option<Arc<Trust>>) -> StorageClient {
        StorageClient::with_deadlines(addresses, trust, DEADLINES)
    }

    pub(crate) fn with_deadlines(addresses: Vec<String>, trust: Option<Arc<Trust>>, deadlines: Deadlines) -> StorageClient {
        let nodes = Arc::new(Nodes::new(addresses.iter().map(|a| Arc::new(Node::new(a, trust.clone()))).collect()));
        let inner = Inner {
            deadlines,
            leader: Leader::new(nodes.clone()),
            snapshots: Snapshots::default(),
            locks: LockConnections::default(),
            scans_paused_until: parking_lot::Mutex::default(),
            picks_paused_until: parking_lot::Mutex::default(),
            commits: Commits::default(),
            recent_rows: RecentRows::default(),
            reader: quire_kit::random::u128(),
            reader_name: format!("{}:{}", machine(), std::process::id()),
            past: Kept::default(),
            nodes,
        };
        StorageClient { inner: Arc::new(inner) }
    }

    /// The addresses it was made with.
    pub fn addresses(&self) -> Vec<String> {
        self.inner.nodes.configured().iter().map(|n| n.address().to_string()).collect()
    }
}
