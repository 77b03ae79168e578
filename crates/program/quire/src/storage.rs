//! `quire storage`: runs one storage node and restarts it if its log fails. `quire dev` runs several in the same way.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytesize::ByteSize;
use quire_kit::{Backoff, Shutdown, telemetry};
use quire_storage::{CompactOptions, KeepOptions, PressureOptions, SealOptions, StorageError, StorageNode, StorageOptions};

use crate::cli::{Seal, Storage, StorageLimits};
use crate::{allocator, certs, http, life};

/// The first delay before a storage node whose log has failed is restarted.
const RESTART_FIRST: Duration = Duration::from_millis(500);
const RESTART_MAX: Duration = Duration::from_secs(15);
/// The exit code of a storage node that was removed from its group. The systemd unit does not restart after this code.
const EXIT_REMOVED: u8 = 4;
/// The process size above which a storage node returns freed memory to the kernel at once: half of a small machine's memory.
const PURGE_ABOVE: ByteSize = ByteSize::gib(2);

/// Runs `quire storage` until SIGINT or SIGTERM.
pub(crate) fn run(args: Storage) -> anyhow::Result<ExitCode> {
    telemetry::init_logging();
    allocator::start_purging(PURGE_ABOVE.max(args.touch_memory));
    allocator::touch(args.touch_memory);
    life::runtime("storage")?.block_on(serve(args))
}

async fn serve(args: Storage) -> anyhow::Result<ExitCode> {
    let metrics = http::collect_metrics()?;
    let shutdown = Shutdown::new();
    life::stop_at_signal(&shutdown)?;
    let http_address = args.http;
    let options = options(args)?;
    let certificate = options.trust.clone().map(|trust| certs::expiry::watch(trust, shutdown.clone()));
    let node = SupervisedNode::start(options, shutdown.clone()).await?;
    tracing::info!(address = %node.address, "storage node is listening");
    if let Some(address) = http_address {
        http::serve(address, metrics, certificate.into_iter().chain([node.readiness()]).collect(), None, shutdown).await?;
    }
    match node.run().await {
        Err(error @ StorageError::Removed(_)) => {
            quire_kit::note!("quire: {error}");
            Ok(ExitCode::from(EXIT_REMOVED))
        }
        ended => Ok(ended.map(|()| ExitCode::SUCCESS)?),
    }
}

/// A storage node's readiness check. Its error is the reason why the node cannot serve.
type Readiness = Box<dyn Fn() -> Result<(), &'static str> + Send>;

/// A storage node that is restarted whenever its log fails, most likely on a full disk, until shutdown.
pub(crate) struct SupervisedNode {
    pub(crate) address: SocketAddr,
    options: StorageOptions,
    shutdown: Shutdown,
    node: StorageNode,
    ready: Arc<Mutex<Readiness>>,
}

impl SupervisedNode {
    /// Starts the storage node, which listens when this function returns.
    pub(crate) async fn start(options: StorageOptions, shutdown: Shutdown) -> Result<SupervisedNode, StorageError> {
        let node = StorageNode::start(options.clone(), shutdown.clone()).await?;
        let ready: Readiness = Box::new(node.readiness());
        Ok(SupervisedNode { address: node.local_addr(), options, shutdown, node, ready: Arc::new(Mutex::new(ready)) })
    }

    /// Returns a readiness check that follows the storage node across restarts.
    pub(crate) fn readiness(&self) -> http::ReadinessCheck {
        let ready = self.ready.clone();
        http::ready(move || {
            let readiness = (ready.lock().unwrap_or_else(PoisonError::into_inner))();
            std::future::ready(readiness.map_err(str::to_string))
        })
    }

    /// Runs the storage node and restarts it after failures of its log. Returns after shutdown, or with an error that a restart would not
    /// cure.
    pub(crate) async fn run(self) -> Result<(), StorageError> {
        let SupervisedNode { options, shutdown, mut node, ready, .. } = self;
        let mut backoff = Backoff::new(RESTART_FIRST, RESTART_MAX);
        loop {
            if let Err(error) = node.stopped().await {
                if let StorageError::Removed(_) = error {
                    // In `quire dev` the remaining nodes decide the readiness of the process.
                    *ready.lock().unwrap_or_else(PoisonError::into_inner) = Box::new(|| Ok(()));
                }
                return Err(error);
            }
            node = loop {
                if shutdown.is_triggered() {
                    return Ok(());
                }
                tokio::select! {
                    () = backoff.wait() => {}
                    () = shutdown.triggered() => return Ok(()),
                }
                match StorageNode::start(options.clone(), shutdown.clone()).await {
                    Ok(node) => break node,
                    Err(error) => {
                        tracing::error!(%error, page = "docs/operating/disk-full.md", "the storage node does not start again yet")
                    }
                }
            };
            tracing::info!(node = %options.node_id, "the storage node runs again");
            *ready.lock().unwrap_or_else(PoisonError::into_inner) = Box::new(node.readiness());
        }
    }
}

pub(crate) fn seal_options(seal: Seal) -> SealOptions {
    let usual = SealOptions::default();
    let tick = usual.tick.min(seal.seal_age).max(std::time::Duration::from_millis(1));
    SealOptions { rows_max: seal.seal_rows, age_max: seal.seal_age, tick, parts: seal.seal_parts.into(), ..usual }
}

pub(crate) fn compact_options(upkeep: StorageLimits) -> CompactOptions {
    CompactOptions { job_memory_bytes: upkeep.job_memory.as_u64(), ..CompactOptions::default() }
}

pub(crate) fn keep_options(upkeep: StorageLimits) -> KeepOptions {
    KeepOptions { retention: upkeep.retention, history: upkeep.history, orphan_age: upkeep.orphan_age, slot_age: upkeep.slot_age }
}

pub(crate) fn pressure_options(upkeep: StorageLimits) -> PressureOptions {
    PressureOptions {
        delta_rows_max: upkeep.delta_rows_max,
        delta_bytes_max: upkeep.delta_size_max.as_u64(),
        small_segments_max: upkeep.small_segments_max,
        ..PressureOptions::default()
    }
}

fn options(args: Storage) -> anyhow::Result<StorageOptions> {
    let count = args.peers.len();
    let peers: BTreeMap<_, _> = args.peers.into_iter().collect();
    ensure!(peers.len() == count, "--peers names a node twice");
    let own = peers.get(&args.node_id).with_context(|| format!("--peers does not name node {} (--node-id)", args.node_id))?;
    if let Some(advertise) = args.advertise {
        ensure!(advertise == *own, "--advertise {advertise} is not the address that --peers has for node {}, {own}", args.node_id);
    }
    Ok(StorageOptions {
        node_id: args.node_id,
        listen: args.listen,
        peers,
        trust: args.node.open()?,
        insecure: args.insecure,
        data_dir: args.data_dir,
        object_store: args.object_store,
        cache_disk_bytes: args.cache_disk.as_u64(),
        seal: seal_options(args.seal),
        compact: compact_options(args.upkeep),
        keep: keep_options(args.upkeep),
        pressure: pressure_options(args.upkeep),
        forget_locks_percent: args.forget_locks,
    })
}
