//! Accepting connections, and ending them when the node stops.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use metrics::{Counter, Histogram};
use quire_client::Peer;
use quire_error::sqlstate;
use quire_kit::{Shutdown, clock, task};
use quire_sql::{DEFAULT_GROUP, Engine, SessionOptions, SqlError};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc};

use crate::access::Access;
use crate::connections_starting::ConnectionsStarting;
use crate::proxy::{Proxy, ProxyOptions};
use crate::signal::Signal;
use crate::wire::WireError;
use crate::{relayed, startup};

/// How long a client that is sent away may take to read why.
pub(crate) const FAREWELL: Duration = Duration::from_secs(1);
/// Cancel requests that are on their way to the other nodes at once. Anybody may send one, and it costs a call to each node.
const CANCELS_MAX: usize = 16;

/// How the door behaves.
#[derive(Clone)]
pub struct PgOptions {
    /// Sessions at once; more get 53300. And as many connections may be on their way to one.
    pub connections_max: usize,
    /// A connection must have said who it is by then.
    pub startup_timeout: Duration,
    /// Where this process reaches its own peer port.
    pub own_address: SocketAddr,
    /// With this, the sessions of clients are relayed to compute nodes.
    pub proxy: Option<ProxyOptions>,
}

/// The steps by which a node stops, in their order.
#[derive(Clone, Default)]
pub struct Stop {
    /// No new client is accepted.
    pub close: Shutdown,
    /// Sessions end with 57P01, or move, as soon as they are in no transaction.
    pub drain: Shutdown,
    /// What still runs is abandoned.
    pub abandon: Shutdown,
}

/// The Postgres port of a compute node or proxy. Cheap to clone.
#[derive(Clone)]
pub struct Server(pub(crate) Arc<Door>);

/// What connections share.
pub(crate) struct Door {
    pub(crate) engine: Arc<Engine>,
    /// This node as others know it.
    pub(crate) node: Peer,
    pub(crate) options: PgOptions,
    pub(crate) access: Arc<Access>,
    pub(crate) stop: Stop,
    pub(crate) proxy: Option<Proxy>,
    pub(crate) starting: ConnectionsStarting,
    /// Those on their way to one included.
    connections: AtomicUsize,
    sessions_open: AtomicUsize,
    pub(crate) statements: Statements,
    next_pid: AtomicI32,
    cancels: Semaphore,
}

/// Figures of statements. Held, because finding one by its name and labels takes longer than counting.
pub(crate) struct Statements {
    pub(crate) ok: Counter,
    pub(crate) error: Counter,
    pub(crate) cancelled: Counter,
    pub(crate) seconds: Histogram,
}

impl Statements {
    fn new() -> Statements {
        let counter = |outcome: &'static str| metrics::counter!("quire_pg_statements_total", "outcome" => outcome);
        Statements {
            ok: counter("ok"),
            error: counter("error"),
            cancelled: counter("cancelled"),
            seconds: metrics::histogram!("quire_pg_statement_seconds"),
        }
    }
}

/// Counts a connection for as long as it lives, however it ends.
struct Counted(Arc<Door>);

impl Counted {
    fn new(door: &Arc<Door>) -> Counted {
        door.connections.fetch_add(1, Ordering::Relaxed);
        Counted(door.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A session's place among those that there may be.
pub(crate) struct Place(Arc<Door>);

impl Drop for Place {
    fn drop(&mut self) {
        metrics::gauge!("quire_pg_connections").decrement(1.0);
        self.0.sessions_open.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Door {
    /// A place for one more session; 53300 when all are taken.
    pub(crate) fn place(self: &Arc<Door>) -> Result<Place, WireError> {
        let open = |open: usize| (open < self.options.connections_max).then_some(open + 1);
        let full = |_| WireError::Protocol(SqlError::new(sqlstate::TOO_MANY_CONNECTIONS, "sorry, too many clients already"));
        self.sessions_open.fetch_update(Ordering::Relaxed, Ordering::Relaxed, open).map_err(full)?;
        metrics::gauge!("quire_pg_connections").increment(1.0);
        Ok(Place(self.clone()))
    }

    /// The options of a new session, as far as they do not depend on its client: among them its pid, and a cancel key of so many bytes.
    pub(crate) fn new_options(&self, key_bytes: usize) -> SessionOptions {
        let mut cancel_secret = vec![0; key_bytes];
        quire_kit::random::fill(&mut cancel_secret);
        SessionOptions {
            backend_pid: self.next_pid.fetch_add(1, Ordering::Relaxed) & i32::MAX,
            cancel_secret,
            offers_tls: self.access.tls().is_some(),
            connections_max: self.options.connections_max,
            ..SessionOptions::default()
        }
    }

    /// The group that serves a new session. 08004 if this is a compute node, and the client has chosen another group than its own.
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

    /// Cancels what a session is doing, on whichever node it is, for one who knows its secret.
    pub(crate) async fn cancel(&self, pid: i32, secret: Vec<u8>) {
        // A session that a proxy has just moved from its own engine may still be there too.
        if !self.engine.cancel_here(pid, &secret) || self.proxy.is_some() {
            let _turn = self.cancels.acquire().await;
            self.engine.cancel_request(pid, secret).await;
        }
    }

    /// Serves a connection in a task of its own, and counts it meanwhile.
    fn spawn<F: Future<Output = ()> + Send + 'static>(self: &Arc<Door>, connection: impl FnOnce(Arc<Door>) -> F) {
        let (counted, connection) = (Counted::new(self), connection(self.clone()));
        task::spawn("connection", async move {
            let abandon = counted.0.stop.abandon.clone();
            let overdue = Signal::new(async move {
                abandon.triggered().await;
                clock::sleep(FAREWELL).await;
            });
            tokio::select! {
                () = connection => {}
                () = overdue => tracing::info!("connection dropped at shutdown: its client does not read"),
            }
        });
    }
}

impl Server {
    /// Nothing is served before [`Server::serve`].
    pub fn new(engine: Arc<Engine>, options: PgOptions, access: Arc<Access>, stop: Stop) -> Server {
        Server(Arc::new(Door {
            node: engine.peers().own(),
            proxy: options.proxy.clone().map(Proxy::new),
            engine,
            options,
            access,
            stop,
            starting: ConnectionsStarting::default(),
            connections: AtomicUsize::new(0),
            sessions_open: AtomicUsize::new(0),
            statements: Statements::new(),
            // Sessions of all nodes stand side by side in views, and are signalled by their numbers.
            next_pid: AtomicI32::new(1000 + quire_kit::random::below(1 << 30) as i32),
            cancels: Semaphore::new(CANCELS_MAX),
        }))
    }

    /// Serves clients, and the sessions that come to the peer port, until the node stops and the last connection has ended.
    pub fn serve(self, listener: TcpListener, mut relayed: mpsc::Receiver<quire_link::Connection>) -> BoxFuture<'static, ()> {
        // Boxed here, so that this crate compiles all that it calls, and not the caller's once more.
        async move {
            let door = &self.0;
            let take_relayed = async {
                while let Some(connection) = relayed.recv().await {
                    door.spawn(|door| async move { Box::pin(relayed::greet(&door, connection)).await });
                }
            };
            let follow = futures::future::OptionFuture::from(door.proxy.as_ref().map(|proxy| proxy.follow(door.engine.peers())));
            tokio::select! {
                () = accept(door, listener) => {}
                _ = futures::future::join(take_relayed, follow) => {}
            }
        }
        .boxed()
    }
}

async fn accept(door: &Arc<Door>, listener: TcpListener) {
    for arrival in 0.. {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = door.stop.close.triggered() => break,
        };
        match accepted {
            Ok((stream, peer)) => door.spawn(|door| async move { Box::pin(startup::greet(&door, stream, peer, arrival)).await }),
            Err(error) => {
                // Out of file descriptors, most likely: connections that end will make room.
                tracing::warn!(%error, "cannot accept a connection");
                clock::sleep(Duration::from_millis(50)).await;
            }
        }
    }
    drop(listener);
    // Each connection ends at the latest a moment after it is abandoned.
    while door.connections.load(Ordering::Relaxed) > 0 {
        clock::sleep(Duration::from_millis(10)).await;
    }
}
