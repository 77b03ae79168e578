//! A node's environment: its port, connections to other nodes, object store and disk space. A simulation substitutes its own.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use quire_kit::{Shutdown, clock};
use quire_link::{Connection, Guard, Trust};
use quire_objects::{ObjectError, Objects};
use tokio::net::TcpListener;
use tonic::service::Routes;
use tonic::transport::Server;

use crate::raft::bucket_log::takeover::Candidate;
use crate::raft::bucket_log::writer::Ownership;
use crate::raft::peer_connections::Connector;
use crate::space::DiskMonitor;
use crate::{StorageError, StorageOptions};

/// A storage node's port, peer connections, object store and disk space monitor.
pub(crate) struct NodeEnvironment {
    pub(crate) port: Port,
    pub(crate) connector: Connector,
    pub(crate) to_page_servers: Connector,
    pub(crate) objects: Objects,
    pub(crate) space: Arc<DiskMonitor>,
    /// The ownership of the log, if the log is in a bucket.
    pub(crate) ownership: Option<Ownership>,
    /// The primary's object store, if the options name one.
    pub(crate) primary_objects: Option<Objects>,
    /// The safeguard that a simulation has turned off.
    pub(crate) without: Option<Safeguard>,
}

/// A safeguard that only a simulation can turn off, to check that it then finds the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguard {
    /// A node that starts keeps the promise that its last process may have made to the leader.
    PromiseAfterStart,
    /// The log records that a connection has lost its locks before the locks go to others.
    LoggedExpel,
    /// The leader does not propose a retried commit whose first outcome the log may have forgotten.
    RefusedLateRetry,
    /// The owner of a log in a bucket serves only within its lease.
    LogLease,
    /// The fences of a log in a bucket are never deleted.
    KeptFences,
    /// A node that has put a fence checks that no state covers the fence's number.
    CheckAfterFence,
}

impl NodeEnvironment {
    /// Builds a node's real environment from its options, and opens the port. With a log store it first waits until this node owns the log.
    pub(crate) async fn of(options: &StorageOptions, shutdown: &Shutdown) -> Result<NodeEnvironment, StorageError> {
        let open_port = || Port::open(options.listen, options.trust.clone(), options.insecure);
        let mut port = open_port().await?;
        let objects = objects(options).map_err(|error| StorageError::ObjectStore(error.to_string()))?;
        let primary_objects = options.standby.as_ref().map(|standby| Objects::open_primary(&standby.primary_store)).transpose();
        let primary_objects = primary_objects.map_err(|error| StorageError::Standby(error.to_string()))?;
        let mut ownership = None;
        if let Some(log_options) = &options.log_store {
            // A spare refuses connections, so that its callers go on to the owner at once.
            drop(port);
            let log_store = Objects::open(&log_options.url).map_err(|error| StorageError::LogStore(error.to_string()))?;
            ownership = Candidate { options, log_options, log_store, objects: objects.clone(), without: None }.take(shutdown).await?;
            port = open_port().await?;
        }
        Ok(NodeEnvironment {
            port,
            ownership,
            primary_objects,
            connector: Connector::over_network(options.trust.clone()),
            to_page_servers: Connector::to_page_servers(options.trust.clone()),
            objects,
            space: Arc::new(DiskMonitor::of_disk(options.data_dir.clone())),
            without: None,
        })
    }
}

/// Opens the node's object store. An unusable directory is an error at the node's first start. Later it counts as an outage, since commits
/// do not need the store.
fn objects(options: &StorageOptions) -> Result<Objects, ObjectError> {
    let has_run = || {
        std::fs::read_dir(&options.data_dir)
            .is_ok_and(|mut entries| entries.any(|entry| entry.is_ok_and(|entry| entry.file_name() != "lost+found")))
    };
    if !has_run() {
        return Objects::open(&options.object_store);
    }
    // Do not create a directory in place of a missing one. The node's identity check reports it.
    let opened = Objects::open_existing(&options.object_store).and_then(|_| Objects::open(&options.object_store));
    opened.or_else(|_| Objects::open_unchecked(&options.object_store))
}

type ServeResult = Result<(), tonic::transport::Error>;

/// The listening port of a storage node or page server.
pub struct Port {
    /// The address that the node listens on.
    pub address: SocketAddr,
    /// Serves requests until the given future completes, and then finishes the requests in flight.
    pub serve: Box<dyn FnOnce(Routes, BoxFuture<'static, ()>) -> BoxFuture<'static, ServeResult> + Send>,
}

impl Port {
    /// Opens a port. Rejects a non-loopback address without certificates, unless `insecure` allows it.
    pub(crate) async fn open(address: SocketAddr, trust: Option<Arc<Trust>>, insecure: bool) -> Result<Port, StorageError> {
        if trust.is_none() && !insecure && !address.ip().is_loopback() {
            return Err(StorageError::Open(address.to_string()));
        }
        let failed = |error| StorageError::Listen { address: address.to_string(), error };
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let serve = move |routes: Routes, leaving: BoxFuture<'static, ()>| {
            let server = Server::builder()
                .tcp_nodelay(true)
                .http2_keepalive_interval(Some(Duration::from_secs(10)))
                .initial_stream_window_size(4 << 20)
                .initial_connection_window_size(16 << 20)
                .layer(Guard)
                .add_routes(routes);
            let accepted = quire_link::incoming(listener, trust).then(pause_after_error);
            let connections = accepted.map(after_first_byte).buffer_unordered(usize::MAX).boxed();
            server.serve_with_incoming_shutdown(connections, leaving).boxed()
        };
        Ok(Port { address, serve: Box::new(serve) })
    }
}

/// Pauses after a failed accept. Without free file descriptors every accept fails at once, and the errors would fill the buffer of
/// connections faster than the server empties it.
async fn pause_after_error(connection: std::io::Result<Connection>) -> std::io::Result<Connection> {
    const PAUSE: Duration = Duration::from_millis(100);
    if connection.is_err() {
        clock::sleep(PAUSE).await;
    }
    connection
}

/// Holds a connection back from the server until its client has sent something, as the TLS handshake does for encrypted connections.
///
/// A graceful shutdown waits for every connection that has not finished its HTTP/2 handshake. A gRPC client leaves such a connection behind
/// when its call times out while it connects.
async fn after_first_byte(connection: std::io::Result<Connection>) -> std::io::Result<Connection> {
    if let Ok(Connection::Plain(stream)) = &connection
        && let Err(error) = stream.peek(&mut [0]).await
    {
        tracing::debug!(%error, "a connection has failed before its first byte");
    }
    connection
}
