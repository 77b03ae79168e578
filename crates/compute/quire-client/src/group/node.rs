//! One storage node or page server: its address and its connections.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quire_link::{ReusableCall, Trust};
use quire_proto::v1;
use quire_proto::v1::admin_client::AdminClient;
use quire_proto::v1::directory_client::DirectoryClient;
use quire_proto::v1::files_client::FilesClient;
use quire_proto::v1::indexes_client::IndexesClient;
use quire_proto::v1::locks_client::LocksClient;
use quire_proto::v1::members_client::MembersClient;
use quire_proto::v1::pages_client::PagesClient;
use quire_proto::v1::storage_client::StorageClient;
use quire_proto::v1::tables_client::TablesClient;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use crate::error::BadAddress;

/// The size limit of a gRPC message in either direction. It fits the largest commit with the manifest entries of some billion loaded rows,
/// or a page enlarged by one huge value.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// The timeout for connecting to a storage node. A live node on the same network answers a SYN in microseconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval of HTTP/2 keep-alive pings. A dead connection is replaced after this interval plus `KEEPALIVE_TIMEOUT`.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The HTTP/2 receive window of a stream, large enough that the round trip does not limit throughput: 16 MiB covers 10 Gbit/s at 13 ms.
const STREAM_WINDOW_BYTES: u32 = 16 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;
/// The largest HTTP/2 frame. A frame is one system call for the sender.
const FRAME_BYTES_MAX: u32 = 128 << 10;

/// A gRPC channel to one storage node, which connects on first use and reconnects after a failure.
pub type Line = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

type Dial = Arc<dyn Fn(&str) -> Result<Line, String> + Send + Sync>;

/// Makes the channels to storage nodes and page servers. Cheap to clone.
#[derive(Clone)]
pub struct Dialer {
    dial: Dial,
    /// Dials a page server, which has a certificate of another role.
    dial_pages: Dial,
}

impl Dialer {
    /// Creates a dialer from a function, such as a simulated network. The function's error says why an address is invalid.
    pub fn by(dial: impl Fn(&str) -> Result<Line, String> + Send + Sync + 'static) -> Dialer {
        let dial: Dial = Arc::new(dial);
        Dialer { dial_pages: dial.clone(), dial }
    }

    /// Creates a dialer for the real network, which uses mutual TLS if `trust` is given.
    pub(crate) fn over_network(trust: Option<Arc<Trust>>) -> Dialer {
        let by = |dial: fn(&Endpoint, Option<Arc<Trust>>) -> Channel, trust: Option<Arc<Trust>>| -> Dial {
            Arc::new(move |address| connect_lazily(address, &|endpoint| dial(endpoint, trust.clone())))
        };
        Dialer { dial: by(quire_link::dial, trust.clone()), dial_pages: by(quire_link::dial_pages, trust) }
    }
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Dialer")
    }
}

/// A storage node or page server. Connections are made when first used, and made anew when they break.
#[derive(Debug)]
pub(crate) struct Node {
    address: String,
    dialer: Dialer,
    /// The channel for snapshots and commits, which must never wait behind bulk data.
    control: OnceLock<Result<Line, String>>,
    /// The channel for pages, deltas and uploads.
    bulk: OnceLock<Result<Line, String>>,
    pub(crate) snapshots: ReusableCall<v1::SnapshotRequest, v1::SnapshotReply>,
    pub(crate) commits: ReusableCall<v1::CommitRequest, v1::CommitReply>,
}

impl Node {
    pub(crate) fn new(address: &str, dialer: Dialer) -> Node {
        let address = address.trim().to_string();
        Node {
            address,
            dialer,
            control: OnceLock::new(),
            bulk: OnceLock::new(),
            snapshots: ReusableCall::default(),
            commits: ReusableCall::default(),
        }
    }

    /// Creates a handle for another node of the group, with the same TLS configuration.
    pub(crate) fn beside(&self, address: &str) -> Node {
        Node::new(address, self.dialer.clone())
    }

    /// Creates a handle for a page server of the group.
    pub(crate) fn page_server(&self, address: &str) -> Node {
        Node::new(address, Dialer { dial: self.dialer.dial_pages.clone(), ..self.dialer.clone() })
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn storage(&self) -> Result<StorageClient<Line>, Status> {
        Ok(sized_storage(StorageClient::new(self.channel(&self.control)?)))
    }

    /// Returns a storage service client on the bulk connection, for deltas.
    pub(crate) fn storage_bulk(&self) -> Result<StorageClient<Line>, Status> {
        Ok(sized_storage(StorageClient::new(self.channel(&self.bulk)?)))
    }

    pub(crate) fn pages(&self) -> Result<PagesClient<Line>, Status> {
        let client = PagesClient::new(self.channel(&self.bulk)?);
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    pub(crate) fn files(&self) -> Result<FilesClient<Line>, Status> {
        Ok(FilesClient::new(self.channel(&self.bulk)?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    pub(crate) fn admin(&self) -> Result<AdminClient<Line>, Status> {
        Ok(AdminClient::new(self.channel(&self.control)?))
    }

    pub(crate) fn members(&self) -> Result<MembersClient<Line>, Status> {
        Ok(MembersClient::new(self.channel(&self.control)?))
    }

    /// Returns a members service client on the bulk connection. A request through it opens that connection.
    pub(crate) fn members_bulk(&self) -> Result<MembersClient<Line>, Status> {
        Ok(MembersClient::new(self.channel(&self.bulk)?))
    }

    pub(crate) fn locks(&self) -> Result<LocksClient<Line>, Status> {
        Ok(LocksClient::new(self.channel(&self.control)?).max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    pub(crate) fn directory(&self) -> Result<DirectoryClient<Line>, Status> {
        Ok(DirectoryClient::new(self.channel(&self.control)?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    pub(crate) fn tables(&self) -> Result<TablesClient<Line>, Status> {
        Ok(TablesClient::new(self.channel(&self.bulk)?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    pub(crate) fn indexes(&self) -> Result<IndexesClient<Line>, Status> {
        Ok(IndexesClient::new(self.channel(&self.bulk)?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    fn channel(&self, slot: &OnceLock<Result<Line, String>>) -> Result<Line, Status> {
        slot.get_or_init(|| (self.dialer.dial)(&self.address)).clone().map_err(|reason| Status::from_error(Box::new(BadAddress(reason))))
    }
}

fn sized_storage(client: StorageClient<Line>) -> StorageClient<Line> {
    client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

fn connect_lazily(address: &str, dial: &dyn Fn(&Endpoint) -> Channel) -> Result<Line, String> {
    let uri = if address.contains("://") { address.to_string() } else { format!("http://{address}") };
    let endpoint = Endpoint::from_shared(uri).map_err(|e| format!("{address:?} is no address: {e}"))?;
    if endpoint.uri().host().is_none_or(str::is_empty) {
        return Err(format!("{address:?} is no address: it has no host"));
    }
    let _serving = quire_kit::threads::serving();
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX);
    Ok(Line::new(dial(&endpoint).map_err(|error| Status::from_error(error.into()))))
}
