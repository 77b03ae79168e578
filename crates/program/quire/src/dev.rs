//! `quire dev`: storage nodes and compute nodes in one process. They talk to each other by the real protocols, on loopback.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use quire_kit::{Shutdown, clock, telemetry};
use quire_pg::Access;
use quire_sql::DEFAULT_GROUP;
use quire_storage::{Locations, StorageError, StorageOptions};
use quire_types::NodeId;

use crate::cli::lake::OwnPlaces;
use crate::cli::{Dev, PeerPort, Serving, Switch};
use crate::compute::{self, ComputeNode, NodeOptions, Role, access};
use crate::otlp::EventSettings;
use crate::storage::SupervisedNode;
use crate::{allocator, http, life, ports, storage};
use addresses::{Addresses, PortRequest};
use group::Group;

mod addresses;
mod group;

/// Runs `quire dev` until SIGINT or SIGTERM.
pub(crate) fn run(args: Dev) -> anyhow::Result<ExitCode> {
    telemetry::init_logging();
    allocator::start_purging_above_limit(args.memory.limit());
    allocator::touch(args.memory.touched());
    let storage_side = life::half_runtime("storage")?;
    let result = life::ComputeThreads::start()?.run(serve(args, storage_side.handle()));
    life::end(storage_side);
    result
}

async fn serve(args: Dev, storage_side: &tokio::runtime::Handle) -> anyhow::Result<ExitCode> {
    let metrics = http::collect_metrics()?;
    let events = EventSettings::of(&args.events)?;
    let stop_compute = Shutdown::new();
    let signals = life::stop_at_signal(&stop_compute)?;
    let access = access::open(&args.access, &args.serving, &stop_compute)?;
    let own = OwnPlaces::default().directory("--data-dir", Some(&args.data_dir)).store("--object-store", args.object_store.as_ref());
    let lake = args.lake_file.open(&args.lake, &own.logins(&args.access))?;
    std::fs::create_dir_all(&args.data_dir).with_context(|| format!("cannot make the data directory {}", args.data_dir.display()))?;
    let data_dir = args.data_dir.canonicalize()?;
    let _lock = lock(&data_dir)?;
    adopt_restored_directory(&data_dir).context("cannot take over the restored data directory")?;

    // Compute nodes stop first, because their open transactions need storage.
    let stop_storage = Shutdown::new();
    let mut storage_nodes = vec![];
    let group = group::read(&data_dir, args.storage_nodes.parse()?)?;
    let first = addresses::choose(
        PortRequest { fixed: args.listen, count: args.compute_nodes },
        PortRequest { fixed: args.http, count: 1 },
        PortRequest { fixed: args.storage_listen.or(group.stored_address), count: group.port_count() },
        |port| args.serving.sql_http.is_none_or(|address| address.port() != port) && ports::is_free(port),
    )?;
    // A process that exits while RocksDB is open can abort in RocksDB's destructors, so a taken port is found before storage starts.
    for i in 0..args.compute_nodes {
        ports::check_free(nth(first.postgres, i)?, "--listen")?;
    }
    ports::check_free(first.http, "--http")?;
    if let Some(address) = args.serving.sql_http {
        ports::check_free(address, "--sql-http")?;
    }
    for options in storage_options(&args, first.storage, &data_dir, &group.nodes, &lake)? {
        let starting = storage_side.spawn(SupervisedNode::start(options, stop_storage.clone()));
        let started = starting.await.context("a storage node failed to start")?;
        storage_nodes.push(started.map_err(|error| with_port_advice(error, &group, first.storage))?);
    }
    let addresses: Vec<String> = storage_nodes.iter().map(|n| n.address.to_string()).collect();
    let mut compute_nodes: Vec<ComputeNode> = vec![];
    for i in 0..args.compute_nodes {
        let (listen, cache_dir) = (nth(first.postgres, i)?, data_dir.join(format!("compute-{}", i + 1)));
        let (cache_disk_bytes, events) = (args.cache_disk.as_u64(), events.clone());
        // All nodes start together, so none has a list of hot pages for another.
        let warm_up_time = Duration::ZERO;
        let role = Role::Compute { group: DEFAULT_GROUP.into(), cache_dir: Some(cache_dir), cache_disk_bytes, events, warm_up_time };
        let (storage, peer, access) = (addresses.clone(), PeerPort::default(), access.clone());
        // Like the console, SQL over HTTP is served by the first node.
        let serving = Serving { sql_http: if i == 0 { args.serving.sql_http } else { None }, ..args.serving };
        let options = NodeOptions { listen, storage, trust: None, peer, role, memory: args.memory, serving, access };
        compute_nodes.push(compute::start(options, signals.clone()).await?);
    }
    let parts = storage_nodes.iter().map(SupervisedNode::readiness).chain(compute_nodes.iter().map(ComputeNode::readiness));
    // The process is not ready before all nodes have joined: an operator's change of members would collide with this one and end the
    // process.
    let is_joined = Arc::new(AtomicBool::new(false));
    let console = compute_nodes.first().and_then(ComputeNode::console);
    http::serve(first.http, metrics, parts.chain([joining(is_joined.clone())]).collect(), console, stop_storage.clone()).await?;
    let run = |node: SupervisedNode| storage_side.spawn(run_storage(node, data_dir.clone(), stop_compute.clone()));
    let running: Vec<_> = storage_nodes.into_iter().map(run).collect();
    let joined = group::join(&group.nodes, &addresses, &stop_compute).await;
    match &joined {
        Ok(()) => {
            is_joined.store(true, Ordering::Release);
            announce(&args, first, &addresses, &access, &compute_nodes, &stop_compute).await;
        }
        Err(_) => stop_compute.trigger(),
    }

    for node in compute_nodes {
        node.stopped().await?;
    }
    stop_storage.trigger();
    let mut ended = joined.map(|()| ExitCode::SUCCESS);
    for node in running {
        if let Err(error) = node.await.context("a storage node failed to stop")? {
            ended = Err(error.into());
        }
    }
    ended
}

/// Locks the data directory against a second `quire dev`, until the returned file is closed.
fn lock(data_dir: &Path) -> anyhow::Result<File> {
    let directory = File::open(data_dir).with_context(|| format!("cannot read {}", data_dir.display()))?;
    match directory.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => bail!(
            "cannot use the data directory {}: it is in use by another quire dev; stop that one, or give another --data-dir",
            data_dir.display()
        ),
        // Some network file systems cannot lock a directory. Each storage node still locks its own log.
        Err(TryLockError::Error(error)) => tracing::debug!(%error, "the data directory cannot be locked"),
    }
    Ok(directory)
}

/// Adds advice about `--storage-listen` to the error of a storage node that cannot listen.
fn with_port_advice(error: StorageError, group: &Group, first_address: SocketAddr) -> anyhow::Error {
    match error {
        StorageError::Listen { .. } if group.stored_address == Some(first_address) => anyhow!(
            "{error}; --storage-listen cannot move the storage nodes of existing data: free the port, or begin anew with another --data-dir"
        ),
        StorageError::Listen { .. } => anyhow!("{error} (--storage-listen)"),
        _ => error.into(),
    }
}

/// Returns a readiness check that fails until all storage nodes have joined the group as voters.
fn joining(is_joined: Arc<AtomicBool>) -> http::ReadinessCheck {
    http::ready(move || {
        std::future::ready(if is_joined.load(Ordering::Acquire) {
            Ok(())
        } else {
            Err("the storage nodes are joining the group".to_string())
        })
    })
}

/// Runs a storage node of `quire dev` until it stops. The cluster continues without a node that was removed. Any other failure stops the
/// whole process, since the other nodes run the same version and would fail too.
async fn run_storage(node: SupervisedNode, data_dir: PathBuf, stop: Shutdown) -> Result<(), StorageError> {
    match node.run().await {
        Err(StorageError::Removed(node)) => {
            match group::set_aside(&data_dir, node) {
                Ok(()) => tracing::info!(%node, "a storage node has left the group; its directory can be deleted"),
                Err(error) => tracing::warn!(%node, %error, "a storage node has left the group, and its directory cannot be renamed"),
            }
            Ok(())
        }
        ended => ended.inspect_err(|_| stop.trigger()),
    }
}

/// Moves a data directory that `quire restore` has written to `storage-1`, where `quire dev` expects its first node. Completes a move that
/// a crash has interrupted.
fn adopt_restored_directory(data_dir: &Path) -> std::io::Result<()> {
    let (first, unfinished) = (data_dir.join("storage-1"), data_dir.join("storage-1.restored"));
    let parts = ["log", "format"].map(|part| (data_dir.join(part), unfinished.join(part)));
    if first.exists() || !(unfinished.exists() || parts.iter().all(|(from, _)| from.exists())) {
        return Ok(());
    }
    std::fs::create_dir_all(&unfinished)?;
    for (from, to) in parts.iter().filter(|(from, _)| from.exists()) {
        std::fs::rename(from, to)?;
    }
    std::fs::rename(unfinished, first)
}

/// Waits until the compute nodes are ready, then prints how to connect to them.
async fn announce(args: &Dev, first: Addresses, storage: &[String], access: &Access, compute_nodes: &[ComputeNode], stop: &Shutdown) {
    let checks: Vec<_> = compute_nodes.iter().map(ComputeNode::readiness).collect();
    for check in &checks {
        while !stop.is_triggered() && check().await.is_err() {
            clock::sleep(Duration::from_millis(50)).await;
        }
    }
    if !stop.is_triggered() {
        let (host, port) = (first.postgres.ip(), first.postgres.port());
        let is_open = match compute_nodes.first() {
            Some(node) => node.is_open(access).await,
            None => false,
        };
        let password = match is_open {
            true if host.is_loopback() => "From this machine the superuser quire needs no password",
            true => "Nobody needs a password, wherever they come from",
            false => "It asks for passwords, or its settings say who may come in",
        };
        quire_kit::note!("Quire is ready. {password}:\n\n    psql -h {host} -p {port} -U quire quire\n");
        if args.serving.console == Switch::On {
            let host = if first.http.ip().is_unspecified() { format!("localhost:{}", first.http.port()) } else { first.http.to_string() };
            quire_kit::note!("Its console is at http://{host}/console/\n");
        }
        if let Some(address) = args.serving.sql_http.filter(|address| address.port() != 0) {
            let scheme = if args.access.tls_cert.is_some() { "https" } else { "http" };
            let host = if address.ip().is_unspecified() { format!("localhost:{}", address.port()) } else { address.to_string() };
            quire_kit::note!("SQL over HTTP is at {scheme}://{host}/sql\n");
        }
        if first.storage.port() != addresses::STORAGE_PORT {
            quire_kit::note!("For this cluster `quire admin` needs --storage {}\n", storage.join(","));
        }
    }
}

fn storage_options(
    args: &Dev,
    first_address: SocketAddr,
    data_dir: &Path,
    nodes: &[NodeId],
    lake: &Locations,
) -> anyhow::Result<Vec<StorageOptions>> {
    let port = |node: &NodeId| u16::try_from(node.0 - 1).with_context(|| format!("there is no port for node {node}"));
    let listen: Vec<SocketAddr> = nodes.iter().map(|node| nth(first_address, port(node)?)).collect::<anyhow::Result<_>>()?;
    let peers: BTreeMap<NodeId, String> = nodes.iter().copied().zip(listen.iter().map(ToString::to_string)).collect();
    let object_store = match &args.object_store {
        Some(url) => url.clone(),
        None => {
            let dir = data_dir.join("objects");
            // A URL must escape a percent sign.
            format!("file://{}", dir.to_str().context("the data directory's name is not UTF-8")?.replace('%', "%25"))
        }
    };
    let options = nodes.iter().copied().zip(listen).map(|(node_id, listen)| StorageOptions {
        trust: None,
        insecure: args.insecure,
        node_id,
        listen,
        peers: peers.clone(),
        data_dir: data_dir.join(group::directory(node_id)),
        object_store: object_store.clone(),
        lake: lake.clone(),
        cache_disk_bytes: args.cache_disk.as_u64(),
        seal: storage::seal_options(args.seal),
        compact: storage::compact_options(args.upkeep),
        keep: storage::keep_options(args.upkeep),
        pressure: storage::pressure_options(args.upkeep),
        forget_locks_percent: 0,
        log_store: None,
        standby: None,
    });
    Ok(options.collect())
}

/// Returns the address whose port is `i` higher than that of `first`.
fn nth(first: SocketAddr, i: u16) -> anyhow::Result<SocketAddr> {
    let port = first.port().checked_add(i).with_context(|| format!("there is no port {i} after {first}"))?;
    Ok(SocketAddr::new(first.ip(), port))
}
