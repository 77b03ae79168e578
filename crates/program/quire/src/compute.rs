//! `quire compute`: one compute node. A proxy is started and stopped in the same way.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bytesize::ByteSize;
use futures::future::OptionFuture;
use quire_client::Peer;
use quire_kit::{Shutdown, clock, random, task, telemetry};
use quire_link::Trust;
use quire_pg::{Access, PgOptions, ProxyOptions, Server, Stop};
use quire_sql::{Engine, EngineOptions};
use tokio::net::TcpListener;

use crate::cli::{Compute, ComputeMemory, Member, PeerPort, Serving, Switch};
use crate::life::Signals;
use crate::otlp::{EventSettings, Exporter};
use crate::{allocator, certs, console, http, iceberg_catalog, life};

pub(crate) mod access;

/// The time that open transactions have to finish after Ctrl-C.
const INTERRUPT_DRAIN: Duration = Duration::from_secs(5);
/// The time within which a new connection must complete its startup and log in.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that a node without storage has to close its page cache. Clients wait meanwhile for the process to be replaced.
const CUT_OFF_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a node runs statements itself or relays sessions as a proxy.
pub(crate) enum Role {
    /// A compute node, which runs its clients' statements.
    Compute { group: String, cache_dir: Option<PathBuf>, cache_disk_bytes: u64, events: EventSettings, warm_up_time: Duration },
    /// A proxy, which relays its clients' sessions. The duration is how long it keeps serving after SIGTERM.
    Proxy(ProxyOptions, Duration),
}

/// Runs `quire compute` until SIGINT or SIGTERM.
pub(crate) fn run(args: Compute) -> anyhow::Result<ExitCode> {
    telemetry::init_logging();
    allocator::start_purging_above_limit(args.memory.limit());

    let events = EventSettings::of(&args.events)?;
    let role = Role::Compute {
        group: args.group,
        cache_dir: args.cache_dir,
        cache_disk_bytes: args.cache_disk.as_u64(),
        events,
        warm_up_time: args.warm_up_time,
    };
    life::ComputeThreads::start()?.run(serve(args.member, role, args.memory))
}

/// Runs a compute node or a proxy as the only node of its process, with its HTTP port, until a signal.
pub(crate) async fn serve(args: Member, role: Role, memory: ComputeMemory) -> anyhow::Result<ExitCode> {
    let touched = allocator::touch(memory.touched());
    let metrics = http::collect_metrics()?;
    let signals = life::stop_at_signal(&Shutdown::new())?;
    let access = access::open(&args.access, &args.serving, &signals.stop)?;
    let trust = args.node.open()?;
    let certificate = trust.clone().map(|trust| certs::expiry::watch(trust, signals.stop.clone()));
    let Member { listen, storage, peer, serving, .. } = args;
    let limit = memory.limit();
    let node = start(NodeOptions { listen, storage, trust, peer, role, memory, serving, access }, signals).await?;
    node.fit_cache_to(limit);
    if let Some(address) = args.http {
        let checks = certificate.into_iter().chain([has_memory(touched), node.readiness()]).collect();
        // The HTTP port stays open until the process ends, so that a draining node can be monitored.
        http::serve(address, metrics, checks, node.console(), Shutdown::new()).await?;
    }
    node.stopped().await?;
    Ok(ExitCode::SUCCESS)
}

/// Returns a readiness check that waits until memory is `touched`, since the first queries would compete with the thread that touches it.
pub(crate) fn has_memory(touched: Shutdown) -> http::ReadinessCheck {
    http::ready(move || {
        let touched = touched.clone();
        async move {
            touched.triggered().await;
            Ok(())
        }
    })
}

/// The settings with which a compute node or a proxy starts.
pub(crate) struct NodeOptions {
    pub(crate) listen: SocketAddr,
    /// The addresses of the storage nodes.
    pub(crate) storage: Vec<String>,
    /// The certificates with which this node and the others authenticate each other, if configured.
    pub(crate) trust: Option<Arc<Trust>>,
    pub(crate) peer: PeerPort,
    pub(crate) role: Role,
    pub(crate) memory: ComputeMemory,
    pub(crate) serving: Serving,
    pub(crate) access: Arc<Access>,
}

/// A running compute node or proxy.
pub(crate) struct ComputeNode {
    engine: Arc<Engine>,
    console: Option<http::Console>,
    stop: Stop,
    serving_task: task::JoinHandle<()>,
    exporter: Option<Exporter>,
}

/// Starts a compute node or a proxy. The node listens when this function returns, even if storage is not reachable yet.
pub(crate) async fn start(options: NodeOptions, signals: Signals) -> anyhow::Result<ComputeNode> {
    let NodeOptions { listen, storage, trust, peer, role, memory, serving, access } = options;
    let listener = TcpListener::bind(listen).await.with_context(|| format!("cannot listen on {listen} (--listen)"))?;
    let sql_http = listen_for_requests(serving.sql_http).await?;
    let peer_listener = listen_for_peers(peer.peer_listen, &storage).await?;
    let (address, peer_address) = (listener.local_addr()?, peer_listener.local_addr()?);
    let warm_up_time = match &role {
        Role::Compute { warm_up_time, .. } if !warm_up_time.is_zero() => Some(*warm_up_time),
        _ => None,
    };
    let (group, cache_dir, cache_disk_bytes, events, proxy, linger) = match role {
        Role::Compute { group, cache_dir, cache_disk_bytes, events, .. } => {
            (group, cache_dir, cache_disk_bytes, events, None, Duration::ZERO)
        }
        Role::Proxy(proxy, linger) => (String::new(), None, 0, EventSettings::default(), Some(proxy), linger),
    };
    let node = Peer { is_warming: warm_up_time.is_some(), ..describe_node(peer, group, address, peer_address) };
    let (sampling, exporter) = events.start(&node);
    let options = EngineOptions {
        large_queries_max: memory.max_large_queries.map_or(life::processors().max(2), |places| places as usize),
        storage,
        trust: trust.clone(),
        cache_dir,
        cache_memory_bytes: memory.cache_memory.unwrap_or(memory.limit()).as_u64(),
        cache_disk_bytes,
        memory_limit_bytes: memory.limit().as_u64(),
        sessions_max: memory.max_connections as usize,
        spill_limit_bytes: memory.spill_limit.as_u64(),
        target_partitions: life::processors(),
        node: node.clone(),
        usage_history: memory.usage_history,
    };
    let engine = quire_sql::start_engine(options).await.map_err(|e| anyhow::anyhow!("{e}"))?;
    match proxy {
        None => tracing::info!(%address, %peer_address, name = node.name, group = node.group, "compute node is listening"),
        Some(_) => tracing::info!(%address, %peer_address, name = node.name, "proxy is listening"),
    }
    // In a task, because storage may not be reachable yet.
    task::spawn("look for passwords", access::warn_if_open(access.clone(), engine.clone(), address));
    let answering = engine.clone();
    let answer = Box::new(move |question: &[u8]| answering.answer(question));
    let relayed = quire_client::serve_peers(peer_listener, trust, node.token, answer, engine.task_port());
    let connections_max = memory.max_connections as usize;
    let pg = PgOptions {
        connections_max,
        postgres_version: serving.postgres_version,
        startup_timeout: STARTUP_TIMEOUT,
        own_address: reachable(peer_address),
        proxy,
        sampling,
    };
    let stop = Stop::default();
    let server = Server::new(engine.clone(), pg, access.clone(), stop.clone());
    let pages = (serving.console == Switch::On).then(|| console::routes(server.clone(), access.clone()));
    let has_catalog = serving.iceberg_catalog.unwrap_or(serving.console) == Switch::On;
    let catalog = has_catalog.then(|| iceberg_catalog::routes(server.clone(), engine.clone(), access.clone()));
    let console =
        pages.into_iter().chain(catalog).reduce(|pages, catalog| pages.merge(catalog)).map(|routes| http::Console { routes, access });
    let (reporting, steps) = (engine.clone(), stop.clone());
    let serving_task = task::spawn("postgres port", async move {
        let stopping = stop_in_steps(&reporting, &steps, signals, linger, serving.drain_timeout);
        let serving = async {
            server.serve(listener, sql_http, relayed).await;
            tokio::select! {
                () = reporting.tasks_ended() => {}
                () = steps.abandon.triggered() => {}
            }
            // The sessions have ended, and the node still reports, so the log takes its commit.
            quire_sql::leave_usage(&reporting).await;
        };
        let warming = OptionFuture::from(warm_up_time.map(|time_max| quire_sql::keep_warm(&reporting, time_max)));
        tokio::select! {
            () = serving => {}
            _ = futures::future::join3(reporting.keep_reporting(), warming, stopping) => {}
        }
        let listing = OptionFuture::from(warm_up_time.is_some().then(|| quire_sql::leave_hot_pages(&reporting)));
        futures::future::join(reporting.leave(), listing).await;
    });
    Ok(ComputeNode { engine, console, stop, serving_task, exporter })
}

/// Opens the port for SQL over HTTP, if it has an address.
async fn listen_for_requests(address: Option<SocketAddr>) -> anyhow::Result<Option<TcpListener>> {
    let Some(address) = address else { return Ok(None) };
    let listener = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address} (--sql-http)"))?;
    let address = listener.local_addr()?;
    tracing::info!(%address, "port for SQL over HTTP is open");
    Ok(Some(listener))
}

/// Opens the peer port. Without a given address it takes a free port: on loopback if all storage nodes are there, and otherwise on all
/// interfaces.
async fn listen_for_peers(given: Option<SocketAddr>, storage: &[String]) -> anyhow::Result<TcpListener> {
    let is_here = |address: &String| {
        let address = address.trim().trim_start_matches("http://");
        address.starts_with("localhost:") || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
    };
    let hosts: &[IpAddr] = match storage.iter().all(is_here) {
        true => &[Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()],
        false => &[Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()],
    };
    let addresses: Vec<SocketAddr> =
        given.map_or_else(|| hosts.iter().map(|host| SocketAddr::new(*host, 0)).collect(), |given| vec![given]);
    TcpListener::bind(&addresses[..]).await.with_context(|| format!("cannot listen on {} (--peer-listen)", addresses[0]))
}

/// Returns an address at which this machine reaches its own listener. A listener on all IPv6 addresses also accepts IPv4.
pub(crate) fn reachable(listener: SocketAddr) -> SocketAddr {
    if listener.ip().is_unspecified() { SocketAddr::new(Ipv4Addr::LOCALHOST.into(), listener.port()) } else { listener }
}

/// Builds the description of this node that it reports to the other compute nodes and proxies.
fn describe_node(peer: PeerPort, group: String, address: SocketAddr, peer_address: SocketAddr) -> Peer {
    let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_else(|_| address.ip().to_string());
    let listened = if peer_address.ip().is_unspecified() { format!(":{}", peer_address.port()) } else { peer_address.to_string() };
    Peer {
        id: random::u64(),
        name: peer.node_name.unwrap_or_else(|| format!("{}:{}", machine.trim(), address.port())),
        group,
        address: peer.peer_advertise.unwrap_or(listened),
        token: format!("{:032x}", random::u128()),
        version: env!("CARGO_PKG_VERSION").to_string(),
        processors: life::processors() as u32,
        started_us: clock::wall().as_micros() as i64,
        ..Peer::default()
    }
}

async fn stop_in_steps(engine: &Engine, stop: &Stop, signals: Signals, linger: Duration, drain: Duration) {
    signals.stop.triggered().await;
    let (linger, drain) = if signals.interrupt.is_triggered() { (Duration::ZERO, drain.min(INTERRUPT_DRAIN)) } else { (linger, drain) };
    engine.peers().drain();
    stop.close.trigger();
    if !linger.is_zero() {
        clock::sleep(linger).await;
    }
    stop.drain.trigger();
    clock::sleep(drain).await;
    tracing::info!("the time to drain is over: the remaining sessions are ended");
    stop.abandon.trigger();
}

impl ComputeNode {
    /// Returns a readiness check that passes while the node reaches storage, is not stopping, and does not warm up beside a warm node.
    pub(crate) fn readiness(&self) -> http::ReadinessCheck {
        let (engine, close) = (self.engine.clone(), self.stop.close.clone());
        http::ready(move || {
            let (engine, is_closed) = (engine.clone(), close.is_triggered());
            async move {
                if is_closed {
                    return Err("the node is draining".to_string());
                }
                engine.ready().await.map_err(|e| e.to_string())?;
                if engine.peers().is_held_back() { Err("the node is warming up".to_string()) } else { Ok(()) }
            }
        })
    }

    /// Returns the routes of the node's console and Iceberg catalog, or `None` if both are turned off.
    pub(crate) fn console(&self) -> Option<http::Console> {
        self.console.clone()
    }

    /// Whether any client that reaches the Postgres port can log in as the superuser without a password.
    pub(crate) async fn is_open(&self, access: &Access) -> bool {
        access::is_open(access, &self.engine).await
    }

    /// Makes the node's page cache shrink while the process is larger than `limit`. Call it for one node of a process.
    pub(crate) fn fit_cache_to(&self, limit: ByteSize) {
        let engine = Arc::downgrade(&self.engine);
        allocator::report_overhead(limit, move |bytes| engine.upgrade().into_iter().for_each(|engine| engine.shrink_page_cache(bytes)));
    }

    /// Returns a future that ends all sessions at once and closes the engine, for a node whose storage has ended for good.
    pub(crate) fn cut_off(&self) -> impl Future<Output = ()> + use<> {
        let engine = self.engine.clone();
        let stop = self.stop.clone();
        async move {
            stop.close.trigger();
            stop.drain.trigger();
            stop.abandon.trigger();
            if clock::timeout(CUT_OFF_TIMEOUT, engine.close()).await.is_err() {
                tracing::debug!("the page cache is not closed in time");
            }
        }
    }

    /// Waits until the node has stopped after a signal, then sends its last traces and closes its engine.
    pub(crate) async fn stopped(self) -> anyhow::Result<()> {
        self.serving_task.await.context("the Postgres port failed")?;
        if let Some(exporter) = self.exporter {
            exporter.flush().await;
        }
        self.engine.close().await;
        Ok(())
    }
}
