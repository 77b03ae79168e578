//! Assembles and runs one storage node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Config, SnapshotPolicy};
use quire_kit::{Backoff, Shutdown, clock, task};
use quire_log::Level;
use quire_proto::v1;
use quire_types::NodeId;
use tokio::sync::oneshot;
use tonic::service::Routes;

use crate::archive::checkpoint::{Checkpointer, run_checkpointer};
use crate::archive::identity::Identity;
use crate::archive::past::HistoricalViews;
use crate::archive::upload::{ArchiveStatus, Uploader, run_uploader};
use crate::collect::{Collector, run_collector};
use crate::compact::{Compactor, run_compactor};
use crate::environment::{NodeEnvironment, Safeguard};
use crate::jobs::Executor;
use crate::jobs::workers::Workers;
use crate::log_damage::{self, OpenedLog};
use crate::pages::PageStore;
use crate::publish::Publisher;
use crate::raft::bucket_log::directory;
use crate::raft::bucket_log::lease::Lease;
use crate::raft::bucket_log::states::States;
use crate::raft::cluster::Cluster;
use crate::raft::elections::{self, HEARTBEAT, PROMISE, Promise, RAFT_LEASE};
use crate::raft::follower_lag::FollowerLag;
use crate::raft::log_store::LogStore;
use crate::raft::membership_change::MembershipChanger;
use crate::raft::network::{MESSAGE_BYTES_MAX as RAFT_BYTES_MAX, Network};
use crate::raft::node_address::NodeAddress;
use crate::raft::rejoin_guard::{self, JoinContext, RejoinGate};
use crate::raft::state_machine::StateMachine;
use crate::raft::{Raft, leadership_transfer, level_change, log_purge, members, restored};
use crate::readers::Readers;
use crate::replica::{PublishedState, Replica};
use crate::report::run_reporter;
use crate::retired::RetiredSegments;
use crate::rpc::MESSAGE_BYTES_MAX;
use crate::rpc::admin::AdminService;
use crate::rpc::announced::AnnouncedServers;
use crate::rpc::directory::DirectoryService;
use crate::rpc::files::FileService;
use crate::rpc::holds::Holds;
use crate::rpc::indexes::IndexService;
use crate::rpc::known_segments::KnownSegments;
use crate::rpc::locks::LockService;
use crate::rpc::members::MembersService;
use crate::rpc::pages::{CurrentLog, PageService};
use crate::rpc::raft::RaftService;
use crate::rpc::scans::Scans;
use crate::rpc::storage::{Guards, StorageService};
use crate::rpc::tables::TablesService;
use crate::seal::{Sealer, run_sealer};
use crate::space::DiskMonitor;
use crate::standby::Primary;
use crate::standby::follower::Follower;
use crate::standby::switch::Switch;
use crate::store::OrderedStore;
use crate::store_watch::{self, StoreCheck, StoreWatch};
use crate::{StorageError, StorageOptions, format, known_group, overwrite_check};

/// The interval between checks that Raft is still running. Polling avoids being woken by Raft's metrics several times per commit.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How long a clean shutdown waits for requests in flight.
const DRAIN: Duration = Duration::from_secs(5);

/// A running storage node.
pub struct StorageNode {
    address: SocketAddr,
    node_id: NodeId,
    pub(crate) replica: Arc<Replica>,
    published: Arc<PublishedState>,
    pub(crate) membership: Arc<dyn Fn() -> Result<(), &'static str> + Send + Sync>,
    heard: Arc<FollowerLag>,
    space: Arc<DiskMonitor>,
    sealer: Arc<Sealer>,
    server: task::JoinHandle<()>,
    pages: Arc<PageStore>,
    /// Completes when the store is closed and the lock on its directory is released.
    store_closed: oneshot::Receiver<()>,
}

impl StorageNode {
    /// Starts a storage node that runs until `shutdown` or until its log cannot be written. The node is listening when this returns, but
    /// the group may have no leader yet. With a log store, this returns only when the node owns the log.
    pub fn start(options: StorageOptions, shutdown: Shutdown) -> BoxFuture<'static, Result<StorageNode, StorageError>> {
        // Boxed here, so that this crate compiles all that it calls, and not the caller's once more.
        Box::pin(async move {
            if !options.peers.contains_key(&options.node_id) {
                return Err(StorageError::Options(format!("node {} is not among the peers", options.node_id)));
            }
            let environment = Box::pin(NodeEnvironment::of(&options, &shutdown)).await?;
            Box::pin(StorageNode::open(options, environment, shutdown)).await
        })
    }

    pub(crate) async fn open(
        options: StorageOptions,
        environment: NodeEnvironment,
        shutdown: Shutdown,
    ) -> Result<StorageNode, StorageError> {
        let shutdown = shutdown.child();
        let mut options = options;
        if let Some(standby) = &options.standby {
            // A standby measures the age of its history by the primary's times.
            options.keep.history = options.keep.objects() + standby.apply_delay;
        }
        let NodeEnvironment { port, connector, to_page_servers, objects, space, ownership, primary_objects, without } = environment;
        let ownership = ownership.map(Arc::new);
        let address = port.address;
        let dir_error = |reason: String| StorageError::DataDir { dir: options.data_dir.display().to_string(), reason };
        std::fs::create_dir_all(&options.data_dir).map_err(|e| dir_error(e.to_string()))?;
        format::check(&options.data_dir).map_err(dir_error)?;
        if ownership.is_none() {
            directory::check_unmarked(&options.data_dir).map_err(dir_error)?;
        }
        let OpenedLog { store, closed: store_closed, replaces } =
            log_damage::open(&options.data_dir, is_alone(&options)).map_err(dir_error)?;
        let store: Arc<dyn OrderedStore> = store;
        let published = Arc::new(PublishedState::default());
        let retired = Arc::new(RetiredSegments::new(Readers::new(options.keep.orphan_age).with_history(options.keep.history)));
        restored::begin(store.as_ref(), &objects, &options.peers).await?;
        let machine = StateMachine::load(store.clone(), published.clone(), options.keep.retention, retired.clone());
        let machine = machine.map_err(|e| dir_error(e.to_string()))?;
        let primary = options.standby.clone().zip(primary_objects).map(|(options, objects)| Primary { objects, options });
        if let Some(primary) = &primary {
            Box::pin(primary.check_at_start(&objects, &published)).await.map_err(StorageError::Standby)?;
        }
        let identity = Identity::new(objects.clone(), store.clone(), published.clone());
        let store_check = Arc::new(StoreCheck::new(identity, published.clone(), shutdown.clone()));
        store_check.at_start().await?;
        let (unguarded, objects) = (objects, store_check.identity.guarded_objects());
        // A node without a log may be about to claim the store, and the claim relies on this check.
        overwrite_check::refuse(if published.log_name().is_some() { &objects } else { &unguarded }, &shutdown).await?;
        let cache = PageStore::cache_options(Some(options.data_dir.join("pages")), options.cache_disk_bytes);
        let pages = PageStore::open(objects.clone(), cache).await.map_err(|e| dir_error(e.to_string()))?;

        let checked = crate::archive::identity::last_check(store.as_ref()).map_err(|e| dir_error(e.to_string()))?;
        let cluster = Cluster::new(&options.peers, published.clone(), checked.map(|(log, _)| log));
        let log = LogStore::new(store.clone(), published.agreed().clone(), ownership.as_deref()).map_err(|e| dir_error(e.to_string()))?;
        let entry_sizes = log.sizes();
        let config = raft_config(cluster.started_with()).map_err(StorageError::Raft)?;
        let raft_stopped = Shutdown::new();
        let network = Network::new(cluster.clone(), connector.clone(), published.clone(), raft_stopped.clone());
        let ahead = network.ahead();
        let raft = Raft::new(options.node_id.0, config, network, log, machine);
        let raft = raft.await.map_err(|e| StorageError::Raft(e.to_string()))?;
        // Until Raft has loaded its state, the node would report no entries, and others would take the group for a new one.
        let term = raft.with_raft_state(|state| state.vote_ref().leader_id.term).await.map_err(|e| StorageError::Raft(e.to_string()))?;
        let may_have_promised = term > 0 && without != Some(Safeguard::PromiseAfterStart);
        let promise = Arc::new(Promise::new(raft.clone(), published.agreed().clone(), may_have_promised));
        let gate = RejoinGate::load(store.clone()).map_err(|e| dir_error(e.to_string()))?;
        if let Some(log) = gate.invited_to().map_err(|e| dir_error(e.to_string()))? {
            cluster.await_log(log);
        }
        raft.runtime_config().elect(gate.is_member());
        let log_lease = ownership.as_ref().map(|ownership| ownership.lease.clone());
        let replica = Arc::new(Replica::new(raft.clone(), store.clone(), published.clone(), ahead, log_lease));
        let states = ownership.map(|ownership| Arc::new(States { ownership, store: store.clone(), agreed: published.agreed().clone() }));
        if states.is_some() {
            // No other node can lead, so the election need not wait for its timer.
            raft.trigger().elect(false).await.map_err(|e| StorageError::Raft(e.to_string()))?;
        }

        let archived = Arc::new(ArchiveStatus::default());
        let uploads = Arc::new(tokio::sync::RwLock::new(()));
        let past = Arc::new(HistoricalViews::new(replica.clone(), store.clone(), objects.clone()));
        let guards = Guards {
            space: space.clone(),
            pressure: options.pressure.clone(),
            objects: objects.clone(),
            uploads: uploads.clone(),
            retired: retired.clone(),
            past: past.clone(),
            without,
        };
        let holds = Arc::new(Holds {
            replica: replica.clone(),
            retired: retired.clone(),
            archived: archived.clone(),
            objects: objects.clone(),
            window: options.keep.objects(),
        });
        let (term, viewed) = (replica.clone(), replica.clone());
        let current_log: CurrentLog = Arc::new(move || term.published().log_name().map(|log| (log, term.term())));
        let (pages, segments) = (Arc::new(pages), Arc::new(KnownSegments::new(Some(published.clone()))));
        let scans = Scans::new(segments.clone(), Some(Box::new(move || viewed.view().lsn)));
        let page_service = PageService::new(pages.clone(), current_log.clone(), scans);
        let (announced, executor) = (Arc::new(AnnouncedServers::default()), Executor { objects: objects.clone(), pages: pages.clone() });
        let workers = Workers::new(published.clone(), announced.clone(), to_page_servers, executor, options.compact.job_memory_bytes);
        let workers = Arc::new(workers);
        let heard = Arc::new(FollowerLag::default());

        let directory = Arc::new(DirectoryService::new(replica.clone()));
        let locks = LockService::new(replica.clone(), directory.clone(), promise.clone(), options.forget_locks_percent, without);
        let shutdown = locks.delayed_for_transactions(shutdown);
        let raft_service = RaftService {
            raft: raft.clone(),
            cluster: cluster.clone(),
            gate: gate.clone(),
            promise: promise.clone(),
            heard: heard.clone(),
            arrived: Arc::default(),
            space: space.clone(),
            lease: replica.leader_lease.clone(),
            stopping: shutdown.clone(),
        };
        let publisher = Publisher::new(replica.clone(), objects.clone(), (pages.clone(), workers.clone()), retired.clone(), &options.keep);
        let tables = TablesService::new(replica.clone(), objects.clone(), publisher.publications.clone());
        let compactor = Arc::new(Compactor::new(replica.clone(), objects.clone(), workers, uploads.clone(), options.compact.tick));
        let changes = MembershipChanger::new(replica.clone(), connector.clone());
        let sealer = Arc::new(Sealer::new(replica.clone(), pages.clone(), options.seal.clone()));
        let follower = Arc::new(Follower::new(replica.clone(), primary, objects.clone(), pages.clone(), uploads.clone()));
        let services = Routes::new(sized_storage(StorageService::new(replica.clone(), guards, locks.clone(), shutdown.clone())))
            .add_service(page_service.into_server())
            .add_service(
                v1::raft_server::RaftServer::new(raft_service)
                    .max_decoding_message_size(RAFT_BYTES_MAX)
                    .max_encoding_message_size(RAFT_BYTES_MAX),
            )
            .add_service(v1::members_server::MembersServer::new(MembersService {
                raft: raft.clone(),
                cluster: cluster.clone(),
                gate: gate.clone(),
                published: published.clone(),
                announced: announced.clone(),
                log: current_log,
                stopping: shutdown.clone(),
            }))
            .add_service(v1::directory_server::DirectoryServer::from_arc(directory.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
            .add_service(IndexService::server(pages.clone(), segments, Some((replica.clone(), compactor.clone()))))
            .add_service(FileService::server(options.lake.clone(), pages.clone()))
            .add_service(v1::tables_server::TablesServer::new(tables))
            .add_service(v1::locks_server::LocksServer::new(locks.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
            .add_service(v1::admin_server::AdminServer::new(AdminService {
                replica: replica.clone(),
                objects: objects.clone(),
                store_check: store_check.clone(),
                space: space.clone(),
                archived: archived.clone(),
                gate: gate.clone(),
                changes: changes.clone(),
                holds: holds.clone(),
                sealer: sealer.clone(),
                page_servers: announced,
                switch: Arc::new(Switch { follower: follower.clone(), objects: objects.clone(), archived: archived.clone() }),
            }));
        task::spawn("raft watch", stop_when_raft_fails(raft.clone(), replica.log_lease.clone(), published.clone(), shutdown.clone()));
        let leaving = leadership_transfer::leave(replica.clone(), connector.clone(), shutdown.clone());
        // The locks are served for as long as this node leads.
        let has_left = Shutdown::new();
        let leaves = has_left.clone();
        let mut serving = (port.serve)(services, leaving.map(move |()| leaves.trigger()).boxed());
        let uploader = Uploader {
            replica: replica.clone(),
            store: store.clone(),
            objects: objects.clone(),
            space: space.clone(),
            archived: archived.clone(),
        };
        let checkpointer = Checkpointer {
            replica: replica.clone(),
            store,
            objects: objects.clone(),
            archived: archived.clone(),
            history: options.keep.objects(),
            retired: retired.clone(),
        };
        let store_watch =
            StoreWatch { node: options.node_id, replica: replica.clone(), check: store_check.clone(), objects: objects.clone() };
        let collector = Collector::new(replica.clone(), objects, retired.clone(), options.keep.clone(), uploads, archived.clone(), past);
        let watch = members::MembershipTask {
            node: options.node_id,
            peers: options.peers.clone(),
            replica: replica.clone(),
            cluster: cluster.clone(),
            heard: heard.clone(),
            connector: connector.clone(),
            changes,
        };
        let expelling = shutdown.clone();
        let mut background = vec![
            task::spawn("watch the members", members::run(watch, shutdown.clone())),
            task::spawn("watch the object store", store_watch::run(store_watch, shutdown.clone())),
            task::spawn("purge the log", log_purge::run(raft.clone(), entry_sizes, shutdown.clone())),
            task::spawn("seal", run_sealer(sealer.clone(), shutdown.clone())),
            task::spawn("compact", run_compactor(compactor, shutdown.clone())),
            task::spawn("collect", run_collector(collector, shutdown.clone())),
            task::spawn("publish", publisher.run(shutdown.clone())),
            task::spawn("archive", run_uploader(uploader, shutdown.clone())),
            task::spawn("checkpoints", run_checkpointer(checkpointer, shutdown.clone())),
            task::spawn("report", run_reporter(replica.clone(), retired, space.clone(), archived, holds, shutdown.clone())),
            task::spawn("raise the level", level_change::run(replica.clone(), connector.clone(), shutdown.clone())),
            task::spawn("locks", locks.run(has_left)),
            task::spawn("expel silent compute nodes", async move { directory.expel_silent_nodes(expelling).await }),
            task::spawn("elections", elections::run(promise, gate.clone(), shutdown.clone())),
            task::spawn(
                "watch the disk",
                leadership_transfer::run_room_watch(replica.clone(), connector.clone(), space.clone(), shutdown.clone()),
            ),
        ];
        background.push(task::spawn("follow the primary", follower.clone().run(shutdown.clone())));
        background.extend(states.clone().map(|states| task::spawn("store states of the log", states.run())));
        let membership = Arc::new(gate.membership());
        let joining =
            JoinContext { node: options.node_id, peers: options.peers, connector, cluster, had_log: replaces.is_some(), store_check };
        task::spawn("set up the group", set_up(replica.clone(), follower, gate, joining, replaces, shutdown.clone()));
        let stopping = shutdown.clone();
        let server = task::spawn("storage server", async move {
            let drained = async {
                stopping.triggered().await;
                clock::sleep(DRAIN).await;
            };
            tokio::select! {
                biased;
                result = &mut serving => {
                    if let Err(error) = result {
                        tracing::error!(%error, page = "docs/operating/ports.md", "the storage server ended");
                    }
                }
                () = drained => tracing::warn!("requests under way were cut off at shutdown"),
            }
            background.iter().for_each(|task| task.abort());
            if let Err(error) = raft.shutdown().await {
                tracing::warn!(%error, "raft did not stop cleanly");
            }
            raft_stopped.trigger();
            if let Some(states) = states {
                Box::pin(states.release()).await;
            }
        });
        Ok(StorageNode {
            address,
            node_id: options.node_id,
            replica,
            published,
            membership,
            heard,
            space,
            sealer,
            server,
            pages,
            store_closed,
        })
    }

    /// Returns the address that the node listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Returns a readiness probe that does not keep the node alive. The probe passes if there is a leader and this node votes, has caught
    /// up and has disk space, so that another node may be stopped.
    pub fn readiness(&self) -> impl Fn() -> Result<(), &'static str> + Send + Sync + 'static {
        let (replica, membership) = (Arc::downgrade(&self.replica), self.membership.clone());
        let (heard, space) = (self.heard.clone(), self.space.clone());
        move || {
            let replica = replica.upgrade().ok_or("this node has stopped")?;
            membership()?;
            if replica.raft().metrics().borrow_watched().current_leader.is_none() || replica.published().log_name().is_none() {
                return Err("the storage group has no leader yet");
            }
            if replica.published().agreed().level() < Level::NEWEST && level_change::is_alone(&replica) {
                return Err("the log is being raised to this version's level");
            }
            if replica.log_lease.as_ref().is_some_and(|lease| !lease.holds()) {
                return Err("the log store does not answer");
            }
            if !replica.is_leader() {
                heard.check()?;
            }
            space.check().map_err(|_| "the disk of this node's log is full")
        }
    }

    /// Writes every table's delta rows to segments now, regardless of size, and returns the number of tables written. Works only on the
    /// leader.
    pub async fn seal_all(&self) -> usize {
        let mut sealed = 0;
        for table in self.replica.view().catalog.tables.keys() {
            match self.sealer.seal_now(*table).await {
                Ok(_) => sealed += 1,
                Err(error) => tracing::warn!(%error, %table, "cannot seal"),
            }
        }
        sealed
    }

    /// Waits until the node has stopped after a shutdown or a storage failure. An error means that a restart would not help.
    pub async fn stopped(self) -> Result<(), StorageError> {
        let StorageNode { node_id, replica, published, sealer, server, pages, store_closed, .. } = self;
        drop((replica, sealer));
        if let Err(error) = server.await {
            tracing::warn!(%error, "the storage server's task failed");
        }
        // Otherwise the cache's writes would be cut off with the runtime, and log errors.
        if clock::timeout(DRAIN, pages.close()).await.is_err() {
            tracing::warn!("pages are still being written to the cache at shutdown; they will be fetched again");
        }
        // Connections and Raft's tasks end a moment later. The store signals that it is closed by dropping the sender.
        if clock::timeout(DRAIN, store_closed).await.is_err() {
            tracing::warn!("the log is still in use at shutdown");
        }
        if published.has_left() {
            return Err(StorageError::Removed(node_id));
        }
        published.ended().map_or(Ok(()), |reason| Err(StorageError::Ended(reason.clone())))
    }
}

/// Triggers the node's shutdown if Raft fails, such as when the log cannot be written. A supervisor is expected to restart the node.
/// A node that has lost its log in a bucket to another node ends for good.
async fn stop_when_raft_fails(raft: Raft, log_lease: Option<Arc<Lease>>, published: Arc<PublishedState>, shutdown: Shutdown) {
    let metrics = raft.metrics();
    loop {
        let running_state = metrics.borrow_watched().running_state.clone();
        if log_lease.as_ref().is_some_and(|lease| lease.is_lost()) {
            tracing::error!(page = "docs/operating/log-store.md", "this node stops: another node owns the log");
            published.end("another node owns the log".into());
            shutdown.trigger();
            // Proposals wait for puts that will never be made. Their callers go on to the new owner.
            if let Err(error) = raft.shutdown().await {
                tracing::warn!(%error, "raft did not stop cleanly");
            }
            return;
        }
        if let Err(error) = running_state {
            if !shutdown.is_triggered() {
                // Otherwise the reason has already been logged.
                if published.ended().is_none() {
                    tracing::error!(%error, page = "docs/operating/disk-full.md", "this storage node stops: its log has failed");
                }
                shutdown.trigger();
            }
            return;
        }
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(WATCH_INTERVAL) => {}
        }
    }
}

/// Whether this node is the group's only member. Checks the data directory too, since a group may have grown while the node's options
/// stayed the same.
fn is_alone(options: &StorageOptions) -> bool {
    options.peers.len() == 1 && known_group(&options.data_dir).is_none_or(|group| group.members.len() == 1)
}

fn sized_storage(service: StorageService) -> v1::storage_server::StorageServer<StorageService> {
    v1::storage_server::StorageServer::new(service)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

fn raft_config(cluster: &str) -> Result<Arc<Config>, String> {
    let config = Config {
        cluster_name: cluster.to_string(),
        heartbeat_interval: HEARTBEAT.as_millis() as u64,
        // openraft's timer starts an election after its lease, which is the maximum, and a random timeout between these two.
        election_timeout_min: PROMISE.as_millis() as u64,
        election_timeout_max: RAFT_LEASE.as_millis() as u64,
        // `log_purge` triggers snapshots, because Raft would count only entries and not bytes.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        install_snapshot_timeout: 60_000,
        enable_pre_vote: Some(true),
        // A node that lost acknowledged entries announces that first, and is allowed one reversion: see `rejoin_guard`.
        allow_log_reversion: Some(false),
        // Elections are switched on once the node knows that it is a member: see `rejoin_guard`.
        enable_elect: false,
        // A restarted leader would campaign at once, even if it may not vote, and without a pre-vote, so that its higher term could depose
        // its successor.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(|e| e.to_string())
}

/// Makes this node a member of the group. The node with the lowest number forms a new group. The leader gives an unnamed log the name that
/// it records in the object store.
async fn set_up(
    replica: Arc<Replica>,
    follower: Arc<Follower>,
    gate: RejoinGate,
    joining: JoinContext,
    damaged: Option<PathBuf>,
    shutdown: Shutdown,
) {
    let joined = rejoin_guard::join(&gate, replica.raft(), &joining, &shutdown).await;
    let may_form = match joined.and_then(|()| gate.may_form()) {
        Ok(may_form) => may_form,
        Err(error) => {
            tracing::error!(%error, page = "docs/operating/disk-full.md", "this node stops: it cannot note that it is a member");
            shutdown.trigger();
            return;
        }
    };
    replica.raft().runtime_config().elect(gate.is_member());
    if let Some(damaged) = damaged.filter(|_| gate.is_member()) {
        log_damage::forget(damaged).await;
    }
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
    let forms = may_form && joining.is_founder();
    let JoinContext { peers, connector, store_check, .. } = &joining;
    if forms && !replica.raft().is_initialized().await.unwrap_or(true) {
        joining.await_members().await;
        let members: BTreeMap<u64, NodeAddress> = peers.iter().map(|(id, address)| (id.0, NodeAddress::new(address))).collect();
        if let Err(error) = replica.raft().initialize(members).await {
            tracing::warn!(%error, "cannot form the group; another node may have");
        }
    }
    while replica.published().log_name().is_none() && !shutdown.is_triggered() {
        if replica.is_leader() {
            // A new log is at the newest level before anybody uses it.
            level_change::once(&replica, connector).await;
            // An earlier leader's name may be in the log and not applied yet.
            let is_unnamed = replica.linearize().await.is_ok() && replica.published().log_name().is_none();
            if is_unnamed
                && Box::pin(follower.begin(&shutdown)).await
                && let Some(name) = store_check.claim().await
                && let Err(error) = replica.propose_name(name).await
            {
                tracing::debug!(%error, "cannot name the log yet");
            }
        } else if forms && replica.raft().metrics().borrow_watched().last_log_index.unwrap_or(0) == 0 {
            // After a restart the others still wait for this node's claim.
            store_check.claim().await;
        }
        backoff.wait().await;
    }
}
