//! Accepting connections, and ending them when the node stops.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use metrics::{Counter, Histogram};
use quire_client::Peer;
use quire_error::sqlstate;
use quire_kit::{Shutdown, clock, task};
use quire_sql::statement_events::Sampling;
use quire_sql::{DEFAULT_GROUP, Engine, SessionOptions, SqlError};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};

use crate::access::Access;
use crate::connections_starting::ConnectionsStarting;
use crate::proxy::{Proxy, ProxyOptions};
use crate::signal::Signal;
use crate::wire::WireError;
use crate::{relayed, startup};

/// How long a client that is being disconnected may take to read the final error.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The most cancel requests forwarded to other nodes at once; further ones wait. They need no authentication, and each costs a call to
/// every node.
const CANCELS_MAX: usize = 16;
/// The number of sessions that superusers may open beyond the limit. PostgreSQL reserves as many.
pub(crate) const SUPERUSER_CONNECTIONS: usize = 3;

/// The configuration of the PostgreSQL protocol server.
#[derive(Clone)]
pub struct PgOptions {
    /// The most concurrent sessions; further clients get 53300. The same limit applies to connections in startup.
    pub connections_max: usize,
    /// The version of the sessions for which no database, role or client chooses one.
    pub postgres_version: quire_sql::PostgresVersion,
    /// The time within which a new connection must finish startup.
    pub startup_timeout: Duration,
    /// The address at which this process reaches its own peer port.
    pub own_address: SocketAddr,
    /// If set, the server is a proxy and relays client sessions to compute nodes.
    pub proxy: Option<ProxyOptions>,
    pub sampling: Sampling,
}

/// The signals for the phases of a node's shutdown, in order.
#[derive(Clone, Default)]
pub struct Stop {
    /// Signals that the server stops accepting clients.
    pub close: Shutdown,
    /// Signals that sessions must end with 57P01, or move, as soon as they are outside a transaction.
    pub drain: Shutdown,
    /// The shutdown signal on which the server aborts its running statements and sessions.
    pub abandon: Shutdown,
}

/// The PostgreSQL protocol server of a compute node or proxy. Cheap to clone.
#[derive(Clone)]
pub struct Server(pub(crate) Arc<ServerState>);

/// The state that all connections of a server share.
pub(crate) struct ServerState {
    pub(crate) engine: Arc<Engine>,
    /// This node's entry in the node list.
    pub(crate) node: Peer,
    pub(crate) options: PgOptions,
    pub(crate) access: Arc<Access>,
    pub(crate) stop: Stop,
    pub(crate) proxy: Option<Proxy>,
    pub(crate) starting: ConnectionsStarting,
    /// The number of open connections, including those still in startup.
    pub(crate) connections: AtomicUsize,
    /// The number of connections that both client ports have accepted.
    arrivals: AtomicU64,
    sessions_open: AtomicUsize,
    pub(crate) statements: StatementMetrics,
    next_pid: AtomicI32,
    cancels: Semaphore,
}

/// Handles to the statement metrics. They are cached because a lookup by name and labels takes longer than the update.
pub(crate) struct StatementMetrics {
    pub(crate) ok: Counter,
    pub(crate) error: Counter,
    pub(crate) cancelled: Counter,
    pub(crate) seconds: Histogram,
}

impl StatementMetrics {
    fn new() -> StatementMetrics {
        let counter = |outcome: &'static str| metrics::counter!("quire_pg_statements_total", "outcome" => outcome);
        StatementMetrics {
            ok: counter("ok"),
            error: counter("error"),
            cancelled: counter("cancelled"),
            seconds: metrics::histogram!("quire_pg_statement_seconds"),
        }
    }
}

/// A guard that counts a connection as open until it is dropped.
struct ConnectionGuard(Arc<ServerState>);

impl ConnectionGuard {
    fn new(shared: &Arc<ServerState>) -> ConnectionGuard {
        shared.connections.fetch_add(1, Ordering::Relaxed);
        ConnectionGuard(shared.clone())
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A permit for one session within the connection limit, released when dropped.
pub(crate) struct SessionPermit(Arc<ServerState>);

impl Drop for SessionPermit {
    fn drop(&mut self) {
        metrics::gauge!("quire_pg_connections").decrement(1.0);
        self.0.sessions_open.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ServerState {
    /// Acquires a permit for one more session. Fails with 53300 if the connection limit is reached.
    pub(crate) fn place(self: &Arc<ServerState>, is_superuser: bool) -> Result<SessionPermit, WireError> {
        let most = self.options.connections_max + if is_superuser { SUPERUSER_CONNECTIONS } else { 0 };
        let open = |open: usize| (open < most).then_some(open + 1);
        let full = |_| WireError::Protocol(SqlError::new(sqlstate::TOO_MANY_CONNECTIONS, "sorry, too many clients already"));
        self.sessions_open.try_update(Ordering::Relaxed, Ordering::Relaxed, open).map_err(full)?;
        metrics::gauge!("quire_pg_connections").increment(1.0);
        Ok(SessionPermit(self.clone()))
    }

    /// Returns the session options that do not depend on the client, including a new pid and a cancel key of `key_bytes` bytes.
    pub(crate) fn new_options(&self, key_bytes: usize) -> SessionOptions {
        let mut cancel_secret = vec![0; key_bytes];
        quire_kit::random::fill(&mut cancel_secret);
        SessionOptions {
            backend_pid: self.next_pid.fetch_add(1, Ordering::Relaxed) & i32::MAX,
            cancel_secret,
            offers_tls: self.access.tls().is_some(),
            connections_max: self.options.connections_max,
            postgres_version: self.options.postgres_version,
            ..SessionOptions::default()
        }
    }

    /// Returns the compute group for a new session. Fails with 08004 on a compute node if the client chose another group than the node's.
    pub(crate) fn group_of(&self, options: &SessionOptions) -> Result<String, SqlError> {
        let own = &self.node.group;
        match self.engine.chosen_group(options)? {
            chosen if self.proxy.is_some() => Ok(chosen.unwrap_or_else(|| DEFAULT_GROUP.to_string())),
            Some(chosen) if chosen != *own => Err(SqlError::new(
                sqlstate::SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION,
                format!("this compute node is in group \"{own}\", not in \"{chosen}\""),
            )
            .with_hint("Connect through a proxy, or to a node of that group.")),
            _ => Ok(own.clone()),
        }
    }

    /// Cancels the current statement of session `pid`, on whichever node it runs, if `secret` is its cancel key.
    pub(crate) async fn cancel(&self, pid: i32, secret: Vec<u8>) {
        // A session that a proxy has just moved from its own engine may still be there too.
        if !self.engine.cancel_here(pid, &secret) || self.proxy.is_some() {
            let _turn = self.cancels.acquire().await;
            self.engine.cancel_request(pid, secret).await;
        }
    }

    /// Waits for a client's connection, and numbers it in the order of acceptance. Returns `None` once the server accepts no more clients.
    pub(crate) async fn next_client(&self, listener: &TcpListener) -> Option<(TcpStream, SocketAddr, u64)> {
        loop {
            let accepted = tokio::select! {
                biased;
                () = self.stop.close.triggered() => return None,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, peer)) => return Some((stream, peer, self.arrivals.fetch_add(1, Ordering::Relaxed))),
                Err(error) => {
                    // Out of file descriptors, most likely: connections that end will make room.
                    tracing::warn!(%error, "cannot accept a connection");
                    clock::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    }

    /// Spawns a task that serves a connection, and counts the connection while the task runs.
    pub(crate) fn spawn<F: Future<Output = ()> + Send + 'static>(self: &Arc<ServerState>, connection: impl FnOnce(Arc<ServerState>) -> F) {
        let (counted, connection) = (ConnectionGuard::new(self), connection(self.clone()));
        task::spawn("connection", async move {
            let abandon = counted.0.stop.abandon.clone();
            let overdue = Signal::new(async move {
                abandon.triggered().await;
                clock::sleep(CLOSE_TIMEOUT).await;
            });
            tokio::select! {
                () = connection => {}
                () = overdue => tracing::info!("connection dropped at shutdown: its client does not read"),
            }
        });
    }
}

impl Server {
    /// Creates a server. It accepts no connections before [`Server::serve`] is called.
    pub fn new(engine: Arc<Engine>, options: PgOptions, access: Arc<Access>, stop: Stop) -> Server {
        metrics::gauge!("quire_pg_connections_max").set(options.connections_max as f64);
        metrics::gauge!("quire_pg_connections").increment(0);
        let (connections_max, postgres_version) = (options.connections_max, options.postgres_version);
        engine.set_background_options(SessionOptions { connections_max, postgres_version, ..SessionOptions::default() });
        engine.set_sampling(options.sampling.clone());
        Server(Arc::new(ServerState {
            node: engine.peers().own(),
            proxy: options.proxy.clone().map(Proxy::new),
            engine,
            options,
            access,
            stop,
            starting: ConnectionsStarting::default(),
            connections: AtomicUsize::new(0),
            arrivals: AtomicU64::new(0),
            sessions_open: AtomicUsize::new(0),
            statements: StatementMetrics::new(),
            // Pids start at random, because system views list the sessions of all nodes together and signals address them by pid.
            next_pid: AtomicI32::new(1000 + quire_kit::random::below(1 << 30) as i32),
            cancels: Semaphore::new(CANCELS_MAX),
        }))
    }

    /// Serves clients and relayed sessions until the node stops and the last connection has ended. `sql_http` is the port for SQL
    /// over HTTP and WebSocket.
    pub fn serve(
        self,
        listener: TcpListener,
        sql_http: Option<TcpListener>,
        mut relayed: mpsc::Receiver<quire_link::Connection>,
    ) -> BoxFuture<'static, ()> {
        // Boxed here, so that the future is compiled in this crate and not again in the caller's.
        async move {
            let shared = &self.0;
            let take_relayed = async {
                while let Some(connection) = relayed.recv().await {
                    shared.spawn(|shared| async move { Box::pin(relayed::serve_connection(&shared, connection)).await });
                }
            };
            let follow = futures::future::OptionFuture::from(shared.proxy.as_ref().map(|proxy| proxy.follow(&shared.engine)));
            // A node that stops gives its running jobs as much time as its sessions.
            let jobs = async {
                tokio::select! {
                    biased;
                    () = shared.stop.abandon.triggered() => {}
                    () = quire_sql::run_jobs(shared.engine.clone(), shared.stop.close.clone()) => {}
                }
            };
            let jobs = futures::future::OptionFuture::from(shared.proxy.is_none().then_some(jobs));
            let requests = futures::future::OptionFuture::from(sql_http.map(|listener| crate::sql_http::accept(shared.clone(), listener)));
            tokio::select! {
                _ = futures::future::join3(accept(shared, listener), requests, jobs) => {}
                _ = futures::future::join(take_relayed, follow) => {}
            }
        }
        .boxed()
    }
}

async fn accept(shared: &Arc<ServerState>, listener: TcpListener) {
    while let Some((stream, peer, arrival)) = shared.next_client(&listener).await {
        shared.spawn(|shared| async move { Box::pin(startup::serve_connection(&shared, stream, peer, arrival)).await });
    }
    drop(listener);
    // Each connection ends at the latest a moment after it is abandoned.
    while shared.connections.load(Ordering::Relaxed) > 0 {
        clock::sleep(Duration::from_millis(10)).await;
    }
}
