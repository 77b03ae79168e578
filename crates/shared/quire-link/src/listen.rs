//! The server side of connections between nodes, with the TLS handshake.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{Stream, StreamExt};
use quire_kit::{clock, task};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::{Connected, TcpIncoming};

use crate::trust::{SESSION, is_tls_error};
use crate::{Identity, Role, Trust, unencrypted};

/// The timeout of a TLS handshake, which normally takes two round trips.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The most accepted connections from other nodes that are queued for the server. Further connections wait for room in the queue.
const WAITING_MAX: usize = 64;
/// The pause after a failed accept, such as when file descriptors run out.
const PAUSE: Duration = Duration::from_millis(100);

/// An accepted connection from another node.
pub enum Connection {
    /// An unencrypted connection.
    Plain(TcpStream),
    /// A TLS connection, with the identity in the caller's certificate.
    Encrypted(Box<TlsStream<TcpStream>>, Identity),
}

/// The identity and address of a connection's other end, where known.
#[derive(Clone, Debug)]
pub struct Caller {
    pub(crate) identity: Option<Identity>,
    pub(crate) address: Option<SocketAddr>,
}

impl Caller {
    /// Returns the caller's socket address.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }
}

impl Connection {
    /// Whether a connection to a peer port carries a client's session instead of gRPC calls. Fails if the caller is not a compute node.
    pub async fn carries_session(&self) -> io::Result<bool> {
        match self {
            Connection::Plain(stream) => Ok(!unencrypted::is_unencrypted(stream).await?),
            Connection::Encrypted(stream, Identity { role: Role::Compute, .. }) => Ok(stream.get_ref().1.alpn_protocol() == Some(SESSION)),
            Connection::Encrypted(_, other) => Err(refusal(format!("it is {other}, and no compute node"))),
        }
    }
}

/// Returns the stream of accepted connections. With a [`Trust`], only nodes of the same cluster are accepted, and each handshake runs in
/// its own task.
pub fn incoming(listener: TcpListener, trust: Option<Arc<Trust>>) -> Pin<Box<dyn Stream<Item = io::Result<Connection>> + Send>> {
    let Some(trust) = trust else {
        let plain = TcpIncoming::from(listener).with_nodelay(Some(true));
        return plain.map(|stream| stream.map(Connection::Plain)).boxed();
    };
    let (accepted, connections) = mpsc::channel(WAITING_MAX);
    task::spawn("storage port", async move {
        loop {
            let next = tokio::select! {
                next = listener.accept() => next,
                () = accepted.closed() => return,
            };
            match next {
                Ok((stream, peer)) => {
                    let (trust, accepted) = (trust.clone(), accepted.clone());
                    task::spawn("storage handshake", async move {
                        match clock::timeout(HANDSHAKE, handshake(stream, &trust)).await {
                            // Sending fails only if the server has stopped.
                            Ok(Ok(connection)) => drop(accepted.send(Ok(connection)).await),
                            Ok(Err(error)) if is_refusal(&error) && trust.may_log_rejection() => {
                                tracing::info!(%peer, %error, "a node was not let in")
                            }
                            Err(_) if trust.may_log_rejection() => tracing::info!(%peer, "a TLS handshake took too long"),
                            Ok(Err(_)) | Err(_) => {}
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection on the storage port");
                    clock::sleep(PAUSE).await;
                }
            }
        }
    });
    ReceiverStream::new(connections).boxed()
}

async fn handshake(stream: TcpStream, trust: &Arc<Trust>) -> io::Result<Connection> {
    stream.set_nodelay(true)?;
    if unencrypted::is_unencrypted(&stream).await? {
        if let Err(error) = unencrypted::refuse(stream).await {
            tracing::debug!(%error, "a client without a certificate left before the end of the answer");
        }
        return Err(refusal("it has no certificate: give it --node-ca, --node-cert and --node-key".into()));
    }
    let configs = trust.configs().await;
    let stream = TlsAcceptor::from(configs.server.clone()).accept(stream).await?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let identity = certificate.and_then(|certificate| Identity::of_certificate(certificate));
    match identity {
        Some(identity) if identity.cluster == configs.own.cluster => Ok(Connection::Encrypted(Box::new(stream), identity)),
        Some(other) => Err(refusal(format!("it is {other}, and not of cluster {}", configs.own.cluster))),
        None => Err(refusal("its certificate does not say what it is".into())),
    }
}

fn refusal(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}

/// Whether a handshake error is a rejection, as opposed to a broken connection from a dying node or a port probe.
fn is_refusal(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied || is_tls_error(error)
}

impl Connected for Connection {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        match self {
            Connection::Plain(stream) => Caller { identity: None, address: stream.peer_addr().ok() },
            Connection::Encrypted(stream, identity) => {
                Caller { identity: Some(identity.clone()), address: stream.get_ref().0.peer_addr().ok() }
            }
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Connection::Plain(stream) => Pin::new(stream).poll_read(cx, buf),
            Connection::Encrypted(stream, _) => Pin::new(stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Connection::Plain(stream) => Pin::new(stream).poll_write(cx, buf),
            Connection::Encrypted(stream, _) => Pin::new(stream).poll_write(cx, buf),
        }
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Connection::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
            Connection::Encrypted(stream, _) => Pin::new(stream).poll_write_vectored(cx, bufs),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Connection::Plain(stream) => stream.is_write_vectored(),
            Connection::Encrypted(stream, _) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Connection::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Connection::Encrypted(stream, _) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Connection::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Connection::Encrypted(stream, _) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
