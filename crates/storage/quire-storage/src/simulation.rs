//! Hooks for the simulation in `tests/simulation`: starting a node in a simulated environment, and inspecting its state.
//!
//! The simulation is a separate program that links this library, so that the library is optimized only once. Nothing else uses this module.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use quire_kit::Shutdown;
use quire_objects::Objects;
use quire_types::{Lsn, RowId, TableId, View};

use crate::archive::names::{ArchiveKeys, Listing};
use crate::archive::replay::{NoObserver, Replay};
use crate::archive::restore::restore_from;
use crate::environment::NodeEnvironment;
use crate::persist::delta_key;
use crate::raft::bucket_log::takeover::Candidate;
use crate::raft::state_machine::StateMachine;
use crate::readers::Readers;
use crate::replica::PublishedState;
use crate::retired::RetiredSegments;
use crate::space::DiskMonitor;
use crate::store::{Family, OrderedStore, RocksStore};
use crate::{PageServer, PageServerOptions};
use crate::{RestoreError, RestoreOptions, RestoreSummary, RestoreTarget, StorageError, StorageNode, StorageOptions};
use crate::{durable_position, log_damage};

pub use crate::environment::{Port, Safeguard};
pub use crate::raft::peer_connections::{Connector, PeerChannel};

/// The simulated port, network, object store and disk of one storage node.
pub struct Machine {
    /// The port on which the node serves requests.
    pub port: Port,
    /// The factory for the node's connections to other nodes.
    pub connector: Connector,
    pub objects: Objects,
    /// Returns the simulated disk's free and total bytes.
    pub disk_bytes: Box<dyn Fn() -> Option<(u64, u64)> + Send + Sync>,
    /// The safeguard to turn off.
    pub without: Option<Safeguard>,
    /// The log store, if the options name one.
    pub log_objects: Option<Objects>,
    /// The primary's object store, if the options name one.
    pub primary_objects: Option<Objects>,
}

/// Starts a storage node on a simulated machine. The future is boxed here, so that the caller does not compile it again.
pub fn start(options: StorageOptions, machine: Machine, shutdown: Shutdown) -> BoxFuture<'static, Result<StorageNode, StorageError>> {
    let Machine { port, connector, objects, disk_bytes, without, log_objects, primary_objects } = machine;
    let to_page_servers = connector.clone();
    let space = Arc::new(DiskMonitor::by(options.data_dir.clone(), disk_bytes));
    Box::pin(async move {
        let mut ownership = None;
        if let Some((log_options, log_store)) = options.log_store.as_ref().zip(log_objects) {
            ownership = Candidate { options: &options, log_options, log_store, objects: objects.clone(), without }.take(&shutdown).await?;
        }
        let environment = NodeEnvironment { port, connector, to_page_servers, objects, space, ownership, primary_objects, without };
        Box::pin(StorageNode::open(options, environment, shutdown)).await
    })
}

/// Starts a page server on a simulated machine.
pub fn start_page_server(
    options: PageServerOptions,
    machine: (Port, Connector, Objects),
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<PageServer, StorageError>> {
    Box::pin(PageServer::open(options, machine, shutdown))
}

/// Restores a database like [`crate::restore`], from an already opened object store.
pub fn restore(objects: Objects, options: RestoreOptions) -> BoxFuture<'static, Result<RestoreSummary, RestoreError>> {
    Box::pin(restore_from(objects, options))
}

/// Returns the path of the file that records how far a node's log is durable.
pub fn durable_position_file(data_dir: &Path) -> PathBuf {
    data_dir.join(log_damage::LOG).join(durable_position::FILE)
}

/// Reads the state of a running node.
#[derive(Clone, Copy)]
pub struct Inspector<'a>(pub &'a StorageNode);

impl Inspector<'_> {
    /// Whether the node believes that it leads.
    pub fn is_leader(self) -> bool {
        self.0.replica.is_leader()
    }

    /// Whether the node is a full member, with every entry that it ever acknowledged.
    pub fn is_whole(self) -> bool {
        (self.0.membership)().is_ok()
    }

    /// The index of the last change of members that the node knows, and the nodes that were removed by then.
    pub fn removed_members(self) -> (u64, BTreeSet<u64>) {
        let members = self.0.replica.published().members();
        (members.as_of, members.removed)
    }

    /// The Raft index of the last entry that the node has applied.
    pub fn applied_index(self) -> Option<u64> {
        self.0.replica.raft().metrics().borrow_watched().last_applied.map(|id| id.index)
    }

    /// Returns the LSN up to which the log records the archive as complete.
    pub fn archived(self) -> Lsn {
        self.0.replica.published().agreed().terms().archived
    }

    /// The oldest LSN that can be restored.
    pub fn horizon(self) -> Lsn {
        self.0.replica.published().agreed().terms().horizon.lsn
    }

    /// Returns the storage node's current read view and key-value store, for a simulation to inspect.
    pub fn state(self) -> State {
        State { view: self.0.replica.view(), store: self.0.replica.store.clone() }
    }
}

/// A state machine: its read view and its store.
pub struct State {
    /// The state machine's current read view.
    pub view: Arc<View>,
    store: Arc<dyn OrderedStore>,
}

/// Pairs of a key and its value, in the order of the keys.
pub type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// A copy of the stored state that must be identical on all replicas.
pub struct Dump {
    /// The stored catalog, manifests, transaction outcomes and recently written unique keys.
    pub state: Pairs,
    /// The delta rows (committed, but in no segment yet) that the node's current read view references. Other delta rows are left out,
    /// because each node removes them by its own clock.
    pub deltas: Pairs,
    /// The committed changes that are not archived yet.
    pub archive_queue: Pairs,
}

impl State {
    /// Loads the state from the data directory of a stopped node. Panics if the directory cannot be read.
    pub fn open(data_dir: &Path) -> State {
        let (store, _) = RocksStore::open(&data_dir.join(log_damage::LOG)).expect("the directory has a log");
        let published = Arc::new(PublishedState::default());
        // Nothing is applied, so nothing is retired.
        let retention = Duration::ZERO;
        let retired = Arc::new(RetiredSegments::new(Readers::new(retention)));
        StateMachine::load(store.clone(), published.clone(), retention, retired).expect("the log has a state machine");
        State { view: published.view(), store }
    }

    /// The encoded rows of the delta batch that begins with this row.
    pub fn delta_rows(&self, table: TableId, first: RowId) -> Option<Bytes> {
        self.store.get(Family::Delta, &delta_key(table, first)).expect("the store is readable")
    }

    /// Copies the stored state, for comparison with other replicas.
    pub fn dump(&self) -> Dump {
        let batches = self.view.tables.iter().flat_map(|(table, rows)| rows.delta.iter().map(|batch| delta_key(*table, batch.first)));
        let named: BTreeSet<Vec<u8>> = batches.map(|key| key.to_vec()).collect();
        let pairs = |family: Family| {
            let mut pairs = Pairs::new();
            self.store.dump(&[family], &mut |_, key, value| pairs.push((key.to_vec(), value.to_vec()))).expect("the store is readable");
            pairs
        };
        let mut deltas = pairs(Family::Delta);
        deltas.retain(|(key, _)| named.contains(key));
        Dump { state: pairs(Family::State), deltas, archive_queue: pairs(Family::Archive) }
    }
}

/// The objects of a log's archive at one moment.
pub struct Archive {
    objects: Objects,
    log: String,
    listing: Listing,
}

impl Archive {
    /// Lists the objects of a log's archive.
    pub fn list(objects: Objects, log: String) -> BoxFuture<'static, Result<Archive, quire_objects::ObjectError>> {
        Box::pin(async move { Ok(Archive { listing: ArchiveKeys::of(&log).list(&objects).await?, objects, log }) })
    }

    /// Returns the last LSN of each change object in the archive.
    pub fn changes(&self) -> Vec<Lsn> {
        self.listing.changes.iter().map(|changes| changes.last).collect()
    }

    /// The LSN of each checkpoint.
    pub fn checkpoints(&self) -> Vec<Lsn> {
        self.listing.checkpoints.iter().map(|checkpoint| checkpoint.lsn).collect()
    }

    /// Replays all archived changes without a checkpoint, and returns the final LSN.
    pub fn replay(&self) -> BoxFuture<'_, Result<Lsn, RestoreError>> {
        Box::pin(async {
            Ok(Replay::new(NoObserver).advance(&self.objects, &self.log, &self.listing, RestoreTarget::Newest).await?.view.lsn)
        })
    }
}
