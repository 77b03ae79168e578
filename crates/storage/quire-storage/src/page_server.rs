//! Assembles and runs a page server: a node without a log that serves pages, scans, lookups and uploads, and runs the leader's jobs.
//!
//! A page server has nothing durable. Segments never change, so any server can serve any of them, and callers send the metadata that it
//! lacks. `rpc::announcer` keeps the server listed at the storage group.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_kit::{Shutdown, clock, task};
use quire_link::Trust;
use quire_objects::{Locations, Objects};
use tonic::service::Routes;

use crate::StorageError;
use crate::environment::Port;
use crate::jobs::Executor;
use crate::jobs::budget::Budget;
use crate::pages::PageStore;
use crate::raft::peer_connections::Connector;
use crate::rpc::announcer::Announcer;
use crate::rpc::files::FileService;
use crate::rpc::indexes::IndexService;
use crate::rpc::jobs::JobService;
use crate::rpc::known_segments::KnownSegments;
use crate::rpc::pages::{CurrentLog, PageService};
use crate::rpc::scans::Scans;

/// How long a page server goes on serving after it has said that it leaves. Compute nodes ask for the list of servers every second.
const LINGER: Duration = Duration::from_millis(1500);
/// How long a page server then waits for requests in flight. The leader gives an unfinished job to another worker.
const DRAIN: Duration = Duration::from_secs(5);

/// The configuration of a page server.
#[derive(Clone, Debug)]
pub struct PageServerOptions {
    /// The name by which pages are assigned to the server. If it is `None`, the name is `host` and the port.
    pub name: Option<String>,
    /// The name of the server's machine.
    pub host: String,
    /// The address to listen on; port 0 for any free one.
    pub listen: SocketAddr,
    /// The address that others dial, if it is not the one that the server listens on.
    pub advertise: Option<String>,
    /// The addresses of some storage nodes.
    pub storage: Vec<String>,
    /// The certificates with which nodes authenticate each other. Without them any client that reaches the address has full access.
    pub trust: Option<Arc<Trust>>,
    /// Whether to allow a non-loopback listen address without certificates.
    pub insecure: bool,
    /// The URL of the storage group's object store.
    pub object_store: String,
    /// The locations of the lake, whose files compute nodes reach through this node.
    pub lake: Locations,
    /// The directory of the page cache; `None` for no cache.
    pub cache_dir: Option<PathBuf>,
    /// The capacity of the page cache, in bytes.
    pub cache_disk_bytes: u64,
    /// The memory that the server's jobs may take together.
    pub job_memory_bytes: u64,
    /// The number of large jobs that the server runs at once.
    pub job_slots: u32,
}

/// A running page server.
pub struct PageServer {
    address: SocketAddr,
    announcer: Arc<Announcer>,
    server: task::JoinHandle<Result<(), StorageError>>,
}

impl PageServer {
    /// Starts a page server that runs until `shutdown`, or until it finds that its object store is not the storage group's.
    pub fn start(options: PageServerOptions, shutdown: Shutdown) -> BoxFuture<'static, Result<PageServer, StorageError>> {
        // Boxed here, so that this crate compiles all that it calls, and not the caller's once more.
        Box::pin(async move {
            let port = Port::open(options.listen, options.trust.clone(), options.insecure).await?;
            let objects = Objects::open_unchecked(&options.object_store).map_err(|error| StorageError::ObjectStore(error.to_string()))?;
            let connector = Connector::over_network(options.trust.clone());
            PageServer::open(options, (port, connector, objects), shutdown).await
        })
    }

    pub(crate) async fn open(
        options: PageServerOptions,
        (port, connector, objects): (Port, Connector, Objects),
        shutdown: Shutdown,
    ) -> Result<PageServer, StorageError> {
        let dir = options.cache_dir.as_ref().map(|dir| dir.display().to_string()).unwrap_or_default();
        let pages = PageStore::open(objects.clone(), PageStore::cache_options(options.cache_dir.clone(), options.cache_disk_bytes)).await;
        let pages = Arc::new(pages.map_err(|error| StorageError::DataDir { dir, reason: error.to_string() })?);
        let (address, segments) = (port.address, Arc::new(KnownSegments::new(None)));
        let announcer = Arc::new(Announcer::new(&options, address, connector, objects.clone()));
        let of_log = announcer.clone();
        let log: CurrentLog = Arc::new(move || of_log.log());
        let jobs = JobService {
            executor: Executor { objects, pages: pages.clone() },
            budget: Budget::new(options.job_memory_bytes, options.job_slots),
            log: log.clone(),
            counts: announcer.jobs.clone(),
        };
        let services = Routes::new(PageService::new(pages.clone(), log, Scans::new(segments.clone(), None)).into_server())
            .add_service(IndexService::server(pages.clone(), segments, None))
            .add_service(FileService::server(options.lake.clone(), pages.clone()))
            .add_service(jobs.into_server());
        let has_left = Shutdown::new();
        let leaving = has_left.clone();
        let serving = task::spawn("page server", (port.serve)(services, async move { leaving.triggered().await }.boxed()));
        let announcing = announcer.clone();
        let server = task::spawn("announce", async move {
            let ended = Box::pin(announcing.run(&shutdown)).await;
            if ended.is_ok() {
                clock::sleep(LINGER).await;
            }
            has_left.trigger();
            match clock::timeout(DRAIN, serving).await {
                Ok(Ok(Ok(()))) => {}
                Ok(failed) => tracing::warn!(?failed, "the page server's port has failed"),
                Err(_) => tracing::warn!("requests under way were cut off at shutdown"),
            }
            if clock::timeout(DRAIN, pages.close()).await.is_err() {
                tracing::warn!("pages are still being written to the cache at shutdown; they will be fetched again");
            }
            ended
        });
        Ok(PageServer { address, announcer, server })
    }

    /// Returns the address that the server listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Returns a readiness probe, which passes while a storage node lists the server.
    pub fn readiness(&self) -> impl Fn() -> Result<(), String> + Send + Sync + 'static {
        let announcer = self.announcer.clone();
        move || announcer.check()
    }

    /// Waits until the server has stopped. An error means that a restart would not help.
    pub async fn stopped(self) -> Result<(), StorageError> {
        self.server.await.map_err(|error| StorageError::Options(format!("the page server's task has failed: {error}")))?
    }
}
