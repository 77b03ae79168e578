//! Connections to the other nodes of the group, and to page servers.

use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use quire_kit::clock;
use quire_link::Trust;
use quire_proto::v1;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The HTTP/2 keepalive interval. A silent connection is replaced after this interval plus the keepalive timeout.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for requesting another storage node's status.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// A gRPC channel to one address, which connects on first use and reconnects after a failure.
pub type PeerChannel = BoxCloneSyncService<Request<Body>, Response<Body>, Status>;

/// A factory for connections to the other storage nodes. Cheap to clone.
#[derive(Clone)]
pub struct Connector(Arc<dyn Fn(&str) -> Option<PeerChannel> + Send + Sync>);

impl Connector {
    /// Creates a connection factory from a function, such as a simulated network.
    pub fn by(connect: impl Fn(&str) -> Option<PeerChannel> + Send + Sync + 'static) -> Connector {
        Connector(Arc::new(connect))
    }

    pub(crate) fn over_network(trust: Option<Arc<Trust>>) -> Connector {
        Connector::dialing(quire_link::dial, trust)
    }

    pub(crate) fn to_page_servers(trust: Option<Arc<Trust>>) -> Connector {
        Connector::dialing(quire_link::dial_pages, trust)
    }

    fn dialing(dial: fn(&Endpoint, Option<Arc<Trust>>) -> Channel, trust: Option<Arc<Trust>>) -> Connector {
        Connector::by(move |address| {
            let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
            let endpoint = endpoint
                .connect_timeout(CONNECT_TIMEOUT)
                .tcp_nodelay(true)
                .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
                .keep_alive_timeout(KEEPALIVE_TIMEOUT)
                .keep_alive_while_idle(true);
            Some(PeerChannel::new(dial(&endpoint, trust.clone()).map_err(|error| Status::from_error(error.into()))))
        })
    }

    /// Returns a channel to the address; `None` if the address is invalid.
    pub(crate) fn connect(&self, address: &str) -> Option<PeerChannel> {
        (self.0)(address)
    }

    /// Requests the status of the node at an address; `None` if it does not answer.
    pub(crate) async fn status(&self, address: &str) -> Option<v1::StatusReply> {
        let mut client = v1::admin_client::AdminClient::new(self.connect(address)?);
        let status = clock::timeout(ASK_TIMEOUT, client.status(v1::StatusRequest {})).await.ok()?;
        Some(status.ok()?.into_inner())
    }
}
