//! The client side of connections between nodes.

use std::io;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::Trust;
use crate::trust::is_tls_error;

/// A channel to a storage node that connects when it is first used, and anew when the connection breaks.
pub fn dial(endpoint: &Endpoint, trust: Option<Arc<Trust>>) -> Channel {
    match trust {
        None => endpoint.connect_lazy(),
        Some(trust) => endpoint.connect_with_connector_lazy(tower::service_fn(move |uri| encrypted(uri, trust.clone()))),
    }
}

async fn encrypted(uri: Uri, trust: Arc<Trust>) -> io::Result<TokioIo<tokio_rustls::client::TlsStream<TcpStream>>> {
    let host = uri.host().unwrap_or_default();
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let stream = TcpStream::connect((bare, uri.port_u16().unwrap_or(80))).await?;
    stream.set_nodelay(true)?;
    // Who is there, the certificate says: see [`crate::Identity`].
    let name = ServerName::try_from(bare.to_string()).map_err(io::Error::other)?;
    let connector = TlsConnector::from(trust.configs().await.client.clone());
    let stream = connector.connect(name, stream).await.inspect_err(|error| {
        if is_tls_error(error) && trust.may_tell() {
            tracing::warn!(%uri, %error, page = "docs/operating/ports.md", "a storage node and this node do not accept each other's certificates");
        }
    })?;
    Ok(TokioIo::new(stream))
}
