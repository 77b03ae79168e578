//! Nodes that share one log store, and a supervisor that restarts each process that ends.
//!
//! The simulated bucket is sometimes slow enough for an owner to be fenced without any fault. So a story lets time pass only through
//! [`Supervisor::until`] and its like, which keep the nodes running.

use std::collections::BTreeMap;
use std::fs;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{BoxFuture, LocalBoxFuture};
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::simulation::Process;
use quire_kit::task::JoinHandle;
use quire_kit::{Shutdown, random};
use quire_objects::simulation::Bucket;
use quire_storage::simulation::{self, Inspector, Machine, Port, Safeguard, State};
use quire_storage::{LogStoreOptions, StorageError, StorageNode, StorageOptions};
use quire_types::NodeId;
use tonic::service::Routes;

use super::disk;
use super::group::{self, Group};
use super::network::{Name, Network, address};

const BYTES_PER_SECOND: u64 = 1200 << 20;
/// The interval at which the supervisor looks at its processes.
const LOOK: Duration = Duration::from_millis(50);
/// The time limit for whatever a story waits for. An idle owner needs 40 s for the batches of one state.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Where the flags of a starting node put its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogPlace {
    Disk,
    Bucket,
    LeavingBucket,
}

/// What a restarted node finds of its data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Directory {
    Kept,
    Deleted,
}

/// A node's machine and its current process.
pub(super) struct Node {
    /// The machine's link to the log store, which outlasts a process.
    pub(super) link: Bucket,
    pub(super) process: Process,
    /// How the machine's previous process has ended by itself.
    pub(super) last_end: String,
    data_dir: PathBuf,
    shutdown: Shutdown,
    /// The node while it serves, and the time at which its start returned.
    serving: Arc<Mutex<Option<(Instant, StorageNode)>>>,
    main: JoinHandle<Result<(), StorageError>>,
}

/// The storage nodes of a story, and the clients whose panics end it.
pub(super) struct Supervisor {
    /// The network, the object store, the disks and the usual options. The group's own nodes never start.
    pub(super) group: Group,
    /// The log store, which in some stories is the object store itself.
    pub(super) log_store: Bucket,
    pub(super) place: LogPlace,
    pub(super) nodes: BTreeMap<Name, Node>,
    /// The tasks that take snapshots for as long as the story lasts.
    pub(super) readers: Vec<JoinHandle<()>>,
    /// The tasks that commit or hold locks, and have not ended yet.
    pub(super) clients: Vec<JoinHandle<()>>,
    has_one_id: bool,
    commit_interval: Duration,
    starts: u64,
    /// The directories of killed processes, which are removed when their tasks are gone.
    abandoned: Vec<PathBuf>,
}

impl Supervisor {
    /// Creates a supervisor without nodes.
    pub(super) fn new(place: LogPlace, without: Option<Safeguard>) -> Supervisor {
        let mut group = Group::new(Network::new(BYTES_PER_SECOND, None));
        group.without = without;
        Supervisor {
            log_store: if random::below(2) == 0 { group.bucket.clone() } else { Bucket::new() },
            group,
            place,
            nodes: BTreeMap::new(),
            readers: vec![],
            clients: vec![],
            has_one_id: random::below(2) == 0,
            commit_interval: Duration::from_millis(50 * random::below(2)),
            starts: 0,
            abandoned: vec![],
        }
    }

    pub(super) fn names(&self) -> Vec<Name> {
        self.nodes.keys().copied().collect()
    }

    /// Returns the serving node whose start returned last.
    pub(super) fn owner(&self) -> Option<Name> {
        let serving = self.nodes.iter().filter_map(|(name, node)| node.serving.lock().as_ref().map(|(since, _)| (*since, *name)));
        serving.max().map(|(_, name)| name)
    }

    /// Returns the owner's state machine.
    pub(super) fn state(&self) -> Option<State> {
        self.nodes[&self.owner()?].serving.lock().as_ref().map(|(_, node)| Inspector(node).state())
    }

    /// Starts a process on a machine, after killing the one that runs there.
    pub(super) fn start(&mut self, name: Name, directory: Directory) {
        self.group.network.note(format_args!("start {name} {directory:?} {:?}", self.place));
        self.starts += 1;
        let data_dir = self.group.place(&format!("{name}-{}", self.starts));
        let Some(before) = self.nodes.remove(&name) else {
            self.spawn(name, data_dir, self.log_store.over_new_link());
            return;
        };
        if directory == Directory::Kept && before.data_dir.exists() {
            disk::copy(&before.data_dir, &data_dir);
        }
        self.group.network.close(name);
        before.process.kill();
        self.abandoned.push(before.data_dir);
        self.spawn(name, data_dir, before.link);
    }

    fn spawn(&mut self, name: Name, data_dir: PathBuf, link: Bucket) {
        let process = Process::new();
        let shutdown = Shutdown::new();
        let options = self.options(name, data_dir.clone());
        let (port, closed) = watched(self.group.network.port(name, process.clone()));
        let machine = Machine {
            port,
            connector: self.group.network.connector(name),
            objects: self.group.bucket.objects(),
            disk_bytes: Box::new(|| Some((group::FREE, group::ALL))),
            without: self.group.without,
            log_objects: options.log_store.is_some().then(|| link.objects()),
            primary_objects: None,
        };
        let starting = simulation::start(options, machine, shutdown.clone());
        let serving = Arc::new(Mutex::new(None));
        let shared = serving.clone();
        let main = async move {
            let node = starting.await?;
            *shared.lock() = Some((clock::now(), node));
            let _dropped = closed.await;
            let (_, node) = shared.lock().take().unwrap();
            Box::pin(node.stopped()).await
        };
        let main = process.spawn(main.boxed());
        self.nodes.insert(name, Node { link, process, last_end: String::new(), data_dir, shutdown, serving, main });
    }

    fn options(&self, name: Name, data_dir: PathBuf) -> StorageOptions {
        let node_id = NodeId(if self.has_one_id { 1 } else { name.into() });
        let leaves = self.place == LogPlace::LeavingBucket;
        let log_store = LogStoreOptions { url: String::new(), commit_interval: self.commit_interval, leaves };
        StorageOptions {
            node_id,
            peers: [(node_id, address(name).to_string())].into(),
            data_dir,
            log_store: (self.place != LogPlace::Disk).then_some(log_store),
            ..self.group.options(name)
        }
    }

    /// Stops a process as an operator does, and waits until the next one has been started.
    pub(super) async fn stop(&mut self, name: Name) {
        self.group.network.note(format_args!("stop {name}"));
        self.nodes[&name].shutdown.trigger();
        self.until("a clean stop", &|all| !all.nodes[&name].shutdown.is_triggered()).await;
    }

    /// Lets time pass until a condition holds.
    pub(super) async fn until(&mut self, awaited: &str, holds: &dyn Fn(&Supervisor) -> bool) {
        let began = clock::now();
        while !holds(self) {
            clock::sleep(LOOK).await;
            self.supervise(awaited, began).await;
        }
    }

    /// Lets time pass until a future is ready.
    pub(super) async fn during<T>(&mut self, awaited: &str, mut future: LocalBoxFuture<'_, T>) -> T {
        let began = clock::now();
        loop {
            if let Ok(output) = clock::timeout(LOOK, &mut future).await {
                return output;
            }
            self.supervise(awaited, began).await;
        }
    }

    pub(super) async fn pass(&mut self, time: Duration) {
        let began = clock::now();
        self.until("the end of a pause", &|_| clock::since(began) >= time).await;
    }

    /// Passes on the panics of clients, restarts the processes that have ended, and fails a wait that lasts too long.
    async fn supervise(&mut self, awaited: &str, began: Instant) {
        for tasks in [&mut self.readers, &mut self.clients] {
            while let Some(at) = tasks.iter().position(JoinHandle::is_finished) {
                tasks.remove(at).await.unwrap_or_else(|error| resume_unwind(error.into_panic()));
            }
        }
        // RocksDB's own threads may still write there. What is left goes at the end of the story.
        self.abandoned.retain(|dir| dir.exists() && fs::remove_dir_all(dir).is_err());
        for name in self.names() {
            let node = self.nodes.get_mut(&name).unwrap();
            if !node.main.is_finished() {
                continue;
            }
            let end = (&mut node.main).await.unwrap_or_else(|error| resume_unwind(error.into_panic()));
            assert!(is_expected(&end, &node.shutdown), "node {name} ends with {end:?}");
            self.start(name, Directory::Kept);
            self.nodes.get_mut(&name).unwrap().last_end = format!("{end:?}");
        }
        if clock::since(began) > WAIT_MAX {
            let ends: Vec<_> = self.nodes.values().map(|node| &node.last_end).collect();
            panic!("the story waits in vain for {awaited}: the owner is {:?}, and processes have ended with {ends:?}", self.owner());
        }
    }
}

/// Whether a process may end in this way. A failing bucket may refuse a start, but no fault takes an object from the middle of the log.
fn is_expected(end: &Result<(), StorageError>, shutdown: &Shutdown) -> bool {
    match end {
        Ok(()) | Err(StorageError::StoppedWaiting) => shutdown.is_triggered(),
        Err(StorageError::LogStore(reason)) => !(reason.contains("quire/wal/") && reason.contains("quire restore")),
        Err(StorageError::Ended(_) | StorageError::ObjectStore(_)) => true,
        Err(_) => false,
    }
}

/// Adds to a port a signal that comes when its node no longer serves.
fn watched(port: Port) -> (Port, oneshot::Receiver<()>) {
    let Port { address, serve } = port;
    let (is_open, closed) = oneshot::channel();
    let serve = move |routes: Routes, leaving: BoxFuture<'static, ()>| serve(routes, leaving).inspect(move |_| drop(is_open)).boxed();
    (Port { address, serve: Box::new(serve) }, closed)
}
