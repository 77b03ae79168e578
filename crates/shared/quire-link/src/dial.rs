//! The client side of connections between nodes.

use std::io;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::Trust;
use crate::trust::{Purpose, is_tls_error};

/// A connection, in clear or encrypted.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Duplex for T {}

/// A channel to a storage node that connects when it is first used, and anew when the connection breaks.
pub fn dial(endpoint: &Endpoint, trust: Option<Arc<Trust>>) -> Channel {
    channel(endpoint, trust, Purpose::Storage)
}

/// Creates a lazily connecting channel to a page server.
pub fn dial_pages(endpoint: &Endpoint, trust: Option<Arc<Trust>>) -> Channel {
    channel(endpoint, trust, Purpose::Pages)
}

/// Creates a lazily connecting channel to the peer port of a compute node or proxy.
pub fn dial_peer(endpoint: &Endpoint, trust: Option<Arc<Trust>>) -> Channel {
    channel(endpoint, trust, Purpose::PeerCalls)
}

/// A connection to a peer port at `host:port`, for one client's session.
pub async fn connect_session(address: &str, trust: Option<Arc<Trust>>) -> io::Result<Box<dyn Duplex>> {
    let uri: Uri = format!("http://{address}").parse().map_err(io::Error::other)?;
    Ok(match trust {
        None => Box::new(connect(&uri).await?),
        Some(trust) => Box::new(encrypted(uri, trust, Purpose::Session).await?),
    })
}

fn channel(endpoint: &Endpoint, trust: Option<Arc<Trust>>, purpose: Purpose) -> Channel {
    let Some(trust) = trust else { return endpoint.connect_lazy() };
    endpoint.connect_with_connector_lazy(tower::service_fn(move |uri| {
        let trust = trust.clone();
        async move { encrypted(uri, trust, purpose).await.map(TokioIo::new) }
    }))
}

/// Returns a URI's host, without the brackets of an IPv6 address.
fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']')
}

async fn connect(uri: &Uri) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host(uri), uri.port_u16().unwrap_or(80))).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn encrypted(uri: Uri, trust: Arc<Trust>, purpose: Purpose) -> io::Result<TlsStream<TcpStream>> {
    let stream = connect(&uri).await?;
    // The certificate, not this name, identifies the node: see [`crate::Identity`].
    let name = ServerName::try_from(host(&uri).to_string()).map_err(io::Error::other)?;
    let connector = TlsConnector::from(trust.configs().await.clients[purpose as usize].clone());
    connector.connect(name, stream).await.inspect_err(|error| {
        if is_tls_error(error) && trust.may_log_rejection() {
            let other = match purpose {
                Purpose::Storage => "storage",
                Purpose::PeerCalls | Purpose::Session => "compute",
                Purpose::Pages => "pages",
            };
            tracing::warn!(%uri, %error, page = "docs/operating/ports.md", "a {other} node and this node do not accept each other's certificates");
        }
    })
}
