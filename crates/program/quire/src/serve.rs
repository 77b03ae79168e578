//! `quire serve`: one storage node and one compute node in one process, for production.
//!
//! The HTTP port opens first. The storage node starts next, which for a spare lasts until it owns the log, and then the compute node. The
//! nodes stop in the opposite order, because open transactions need storage.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, anyhow, ensure};
use quire_kit::{Shutdown, telemetry};
use quire_link::Trust;
use quire_storage::{StorageError, StorageOptions};
use tokio::runtime::Handle;

use crate::cli::lake::OwnPlaces;
use crate::cli::serve::Serve;
use crate::cli::{NodeFiles, Switch};
use crate::compute::{self, NodeOptions, Role, access};
use crate::otlp::EventSettings;
use crate::storage::{self, SupervisedNode};
use crate::{allocator, certs, http, life};

/// Runs `quire serve` until SIGINT or SIGTERM, or until its storage node cannot go on.
pub(crate) fn run(args: Serve) -> anyhow::Result<ExitCode> {
    telemetry::init_logging();
    allocator::start_purging_above_limit(args.memory.limit());
    let storage_side = life::half_runtime("storage")?;
    let result = life::ComputeThreads::start()?.run(serve(args, storage_side.handle()));
    life::end(storage_side);
    result.map(|()| ExitCode::SUCCESS)
}

async fn serve(args: Serve, storage_side: &Handle) -> anyhow::Result<()> {
    let touched = allocator::touch(args.memory.touched());
    let metrics = http::collect_metrics()?;
    let signals = life::stop_at_signal(&Shutdown::new())?;
    // Wrong settings are refused now, and not after a spare has taken the log over.
    let role = compute_role(&args)?;
    let access = access::open(&args.access, &args.serving, &signals.stop)?;
    let options = storage_options(&args)?;
    let trust = args.node.open()?;
    let certificates = options.trust.iter().chain(&trust).map(|trust| certs::expiry::watch(trust.clone(), signals.stop.clone()));
    let pending = http::Pending::default();
    let checks = certificates.chain([pending.readiness(storage::why_not_started(&options))]).collect();
    if let Some(address) = args.http {
        let has_routes = args.serving.console == Switch::On || args.serving.iceberg_catalog == Some(Switch::On);
        // The HTTP port stays open until the process ends, so that a draining node can be monitored.
        http::serve(address, metrics, checks, has_routes.then(|| pending.console(access.clone())), Shutdown::new()).await?;
    }

    let stop_storage = Shutdown::new();
    let Some(storage_node) = start_storage(options, storage_side, &signals.stop, &stop_storage).await? else { return Ok(()) };
    let storage = vec![compute::reachable(storage_node.address).to_string()];
    let storage_readiness = storage_node.readiness();
    let mut running = storage_side.spawn(storage_node.run());

    let Serve { listen, peer, memory, serving, .. } = args;
    let options = NodeOptions { listen, storage, trust, peer, role, memory, serving, access };
    let served = match Box::pin(compute::start(options, signals)).await {
        Ok(node) => {
            node.fit_cache_to(memory.limit());
            pending.fill(vec![storage_readiness, compute::has_memory(touched), node.readiness()], node.console());
            let cut_off = node.cut_off();
            tokio::select! {
                drained = node.stopped() => drained,
                ended = &mut running => {
                    // No transaction can commit any more, so a drain would only keep clients from the node that has the log now.
                    cut_off.await;
                    return Ok(ended.context("the storage node failed")??);
                }
            }
        }
        Err(error) => Err(error),
    };
    // A clean stop releases the log, also if the compute node has failed.
    stop_storage.trigger();
    running.await.context("the storage node failed to stop")??;
    served
}

/// Starts the storage node, which runs until `shutdown`. Returns `None` if `signal` comes first, once the node has stopped.
async fn start_storage(
    options: StorageOptions,
    storage_side: &Handle,
    signal: &Shutdown,
    shutdown: &Shutdown,
) -> anyhow::Result<Option<SupervisedNode>> {
    let mut starting = storage_side.spawn(SupervisedNode::start(options, shutdown.clone()));
    let started = tokio::select! {
        started = &mut starting => started,
        () = signal.triggered() => {
            shutdown.trigger();
            starting.await
        }
    };
    match started.context("the storage node failed to start")? {
        Ok(node) if shutdown.is_triggered() => {
            storage_side.spawn(node.run()).await.context("the storage node failed to stop")??;
            Ok(None)
        }
        Ok(node) => {
            tracing::info!(address = %node.address, "storage node is listening");
            Ok(Some(node))
        }
        Err(StorageError::StoppedWaiting) => Ok(None),
        Err(error @ StorageError::Listen { .. }) => Err(anyhow!("{error} (--storage-listen)")),
        Err(error @ StorageError::Open(_)) => Err(anyhow!("{error}; `quire serve` needs --storage-cert and --storage-key too")),
        Err(error) => Err(error.into()),
    }
}

fn compute_role(args: &Serve) -> anyhow::Result<Role> {
    Ok(Role::Compute {
        group: args.group.clone(),
        cache_dir: Some(args.cache_dir.clone().unwrap_or_else(|| args.data_dir.join("compute"))),
        cache_disk_bytes: args.cache_disk.as_u64(),
        events: EventSettings::of(&args.events)?,
        warm_up_time: args.warm_up_time,
    })
}

fn storage_options(args: &Serve) -> anyhow::Result<StorageOptions> {
    let own = OwnPlaces::default()
        .directory("--data-dir", Some(&args.data_dir))
        .directory("--cache-dir", args.cache_dir.as_ref())
        .store("--object-store", Some(&args.object_store))
        .other_stores(&args.log, &args.standby)
        .secret(args.node.node_key.as_ref())
        .secret(args.storage_key.as_ref())
        .logins(&args.access);
    Ok(StorageOptions {
        node_id: args.node_id,
        listen: args.storage_listen,
        // The port may be 0: clients keep to the address at which they have reached a node.
        peers: BTreeMap::from([(args.node_id, compute::reachable(args.storage_listen).to_string())]),
        trust: storage_trust(args)?,
        insecure: args.insecure,
        // The layout is that of `quire storage`, which can take the directory over, and of `quire restore`.
        data_dir: args.data_dir.clone(),
        object_store: args.object_store.clone(),
        lake: args.lake_file.open(&[], &own)?,
        cache_disk_bytes: args.cache_disk.as_u64(),
        seal: storage::seal_options(args.seal),
        compact: storage::compact_options(args.upkeep),
        keep: storage::keep_options(args.upkeep),
        pressure: storage::pressure_options(args.upkeep),
        forget_locks_percent: 0,
        log_store: storage::log_store_options(&args.log)?,
        standby: storage::standby_options(&args.standby)?,
    })
}

/// Loads the storage node's certificate. A certificate names one role, so the two nodes cannot share one.
fn storage_trust(args: &Serve) -> anyhow::Result<Option<Arc<Trust>>> {
    let files = [&args.node.node_ca, &args.node.node_cert, &args.node.node_key, &args.storage_cert, &args.storage_key];
    ensure!(
        files.iter().all(|file| file.is_some()) || files.iter().all(|file| file.is_none()),
        "--node-ca, --node-cert, --node-key, --storage-cert and --storage-key need each other"
    );
    NodeFiles { node_ca: args.node.node_ca.clone(), node_cert: args.storage_cert.clone(), node_key: args.storage_key.clone() }.open()
}
