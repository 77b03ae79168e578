//! `quire storage`: runs one storage node and restarts it if its log fails. `quire dev` and `quire serve` run theirs in the same way.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytesize::ByteSize;
use quire_kit::{Backoff, Shutdown, telemetry};
use quire_storage::{
    CompactOptions, KeepOptions, LogStoreOptions, PressureOptions, SealOptions, StandbyOptions, StorageError, StorageNode, StorageOptions,
};

use crate::cli::lake::OwnPlaces;
use crate::cli::{LogStore, Seal, Standby, Storage, StorageLimits};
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
    // The HTTP port opens first, because a spare does not start until it owns the log.
    let pending = http::Pending::default();
    if let Some(address) = http_address {
        let checks = certificate.into_iter().chain([pending.readiness(why_not_started(&options))]).collect();
        http::serve(address, metrics, checks, None, shutdown.clone()).await?;
    }
    let node = match SupervisedNode::start(options, shutdown).await {
        Err(StorageError::StoppedWaiting) => return Ok(ExitCode::SUCCESS),
        started => started?,
    };
    tracing::info!(address = %node.address, "storage node is listening");
    pending.fill(vec![node.readiness()], None);
    match node.run().await {
        Err(error @ StorageError::Removed(_)) => {
            quire_kit::note!("quire: {error}");
            Ok(ExitCode::from(EXIT_REMOVED))
        }
        ended => Ok(ended.map(|()| ExitCode::SUCCESS)?),
    }
}

/// Returns the reason that `/readyz` gives until a storage node with these options has started.
pub(crate) fn why_not_started(options: &StorageOptions) -> &'static str {
    match options.log_store {
        Some(_) => "this node is starting, or waits as a spare while another node owns the log",
        None => "this node is starting",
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
    /// Starts the storage node, which listens when this function returns. With a log store it first waits until it owns the log.
    pub(crate) async fn start(options: StorageOptions, shutdown: Shutdown) -> Result<SupervisedNode, StorageError> {
        let node = StorageNode::start(options.clone(), shutdown.clone()).await?;
        // A node that has taken a free port listens there again after a restart, since its clients know no other.
        let options = StorageOptions { listen: node.local_addr(), ..options };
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
                    Err(StorageError::StoppedWaiting) => return Ok(()),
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

/// Returns the options of the log store, or `None` for a log on disk.
pub(crate) fn log_store_options(flags: &LogStore) -> anyhow::Result<Option<LogStoreOptions>> {
    // Checked here and not by clap, which does not count the values of a configuration file as given.
    ensure!(flags.log_store.is_some() || flags.commit_interval.is_zero(), "--commit-interval needs --log-store");
    Ok(flags.log_store.clone().map(|url| LogStoreOptions { url, commit_interval: flags.commit_interval, leaves: false }))
}

/// Returns the options of a standby, or `None` without `--standby-of`.
pub(crate) fn standby_options(flags: &Standby) -> anyhow::Result<Option<StandbyOptions>> {
    let Some(primary_store) = flags.standby_of.clone() else {
        ensure!(flags.log_name.is_none(), "--log-name needs --standby-of");
        ensure!(flags.apply_delay.is_zero(), "--apply-delay needs --standby-of");
        return Ok(None);
    };
    Ok(Some(StandbyOptions { primary_store, log: flags.log_name.clone(), apply_delay: flags.apply_delay }))
}

fn options(args: Storage) -> anyhow::Result<StorageOptions> {
    let standby = standby_options(&args.standby)?;
    let log_store = log_store_options(&args.log)?.map(|options| LogStoreOptions { leaves: args.leave_log_store, ..options });
    ensure!(log_store.is_some() || !args.leave_log_store, "--leave-log-store needs --log-store");
    let own_places = OwnPlaces::default()
        .directory("--data-dir", Some(&args.data_dir))
        .store("--object-store", Some(&args.object_store))
        .other_stores(&args.log, &args.standby)
        .secret(args.node.node_key.as_ref());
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
        lake: args.lake_file.open(&[], &own_places)?,
        cache_disk_bytes: args.cache_disk.as_u64(),
        seal: seal_options(args.seal),
        compact: compact_options(args.upkeep),
        keep: keep_options(args.upkeep),
        pressure: pressure_options(args.upkeep),
        forget_locks_percent: args.forget_locks,
        log_store,
        standby,
    })
}
