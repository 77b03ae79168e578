//! A connection's socket, with or without TLS, or a tunnel in memory.

use std::io;
use std::mem;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use quire_kit::Shutdown;
use quire_sql::Encryption;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConnection;
use tokio_rustls::server::TlsStream;

/// The bytes that a tunnel holds in each direction. A writer waits beyond them, as for a full socket.
const TUNNEL_BYTES: usize = 64 << 10;

/// A client of the port for SQL over HTTP.
#[derive(Clone)]
pub(crate) struct WebClient {
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
    pub(crate) encryption: Option<Encryption>,
    /// Whether a rule with the method `trust` applies: the client is a program on this machine.
    pub(crate) may_trust: bool,
    /// Triggered at the first login on the client's connection, which lifts the limits on strangers.
    pub(crate) logged_in: Shutdown,
}

/// The session's end of a connection in memory.
pub(crate) struct Tunnel {
    pub(crate) io: DuplexStream,
    pub(crate) gone: Shutdown,
    pub(crate) client: WebClient,
}

/// A guard that tells a tunnel's session that its client is gone, when dropped.
pub(crate) struct HangUp(Shutdown);

impl Drop for HangUp {
    fn drop(&mut self) {
        self.0.trigger();
    }
}

/// Opens a connection in memory. Returns the session's end, the client's end, and the guard that goes with the client's end.
pub(crate) fn tunnel(client: WebClient) -> (Stream, DuplexStream, HangUp) {
    let (near, far) = tokio::io::duplex(TUNNEL_BYTES);
    let gone = Shutdown::new();
    (Stream::Tunnel(Box::new(Tunnel { io: far, gone: gone.clone(), client })), near, HangUp(gone))
}

pub(crate) enum Stream {
    Clear(TcpStream),
    Encrypted(Box<TlsStream<TcpStream>>),
    Tunnel(Box<Tunnel>),
    /// The socket was consumed by a TLS handshake that did not complete, so nothing more can be sent.
    Lost,
}

impl Stream {
    /// Returns the underlying TCP socket.
    pub(crate) fn socket(&self) -> io::Result<&TcpStream> {
        match self {
            Stream::Clear(socket) => Ok(socket),
            Stream::Encrypted(stream) => Ok(stream.get_ref().0),
            Stream::Tunnel(_) | Stream::Lost => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Performs the TLS handshake and switches the stream to encryption.
    pub(crate) async fn encrypt(&mut self, acceptor: &TlsAcceptor) -> io::Result<&ServerConnection> {
        let Stream::Clear(socket) = mem::replace(self, Stream::Lost) else { return Err(io::ErrorKind::NotConnected.into()) };
        // Boxed, because few connections take this path and the future of every connection would otherwise reserve the space.
        *self = Stream::Encrypted(Box::new(Box::pin(acceptor.accept(socket)).await?));
        match self {
            Stream::Encrypted(stream) => Ok(stream.get_ref().1),
            _ => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Reads available bytes into `buffer`, and returns 0 if the client has disconnected. Cancel-safe.
    pub(crate) async fn read(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        match self {
            Stream::Clear(socket) => socket.read_buf(buffer).await,
            Stream::Encrypted(stream) => match stream.read_buf(buffer).await {
                // A missing TLS close_notify is harmless: messages carry their lengths, so truncation is detected.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
                read => read,
            },
            Stream::Tunnel(tunnel) => tunnel.io.read_buf(buffer).await,
            Stream::Lost => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Writes all of `bytes` to the socket.
    pub(crate) async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Stream::Clear(socket) => socket.write_all(bytes).await,
            Stream::Encrypted(stream) => {
                stream.write_all(bytes).await?;
                // Encrypted bytes stay in a buffer while the socket is full.
                stream.flush().await
            }
            Stream::Tunnel(tunnel) => tunnel.io.write_all(bytes).await,
            Stream::Lost => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Writes `bytes` from the offset `written` on, and advances that offset. Completes when the socket has taken all of them.
    pub(crate) fn poll_write_all(&mut self, context: &mut Context<'_>, bytes: &[u8], written: &mut usize) -> Poll<io::Result<()>> {
        let socket: &mut (dyn AsyncWrite + Unpin) = match self {
            Stream::Clear(socket) => socket,
            Stream::Encrypted(stream) => stream,
            Stream::Tunnel(tunnel) => &mut tunnel.io,
            Stream::Lost => return Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        };
        while *written < bytes.len() {
            match ready!(Pin::new(&mut *socket).poll_write(context, &bytes[*written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                taken => *written += taken,
            }
        }
        Pin::new(socket).poll_flush(context)
    }

    pub(crate) async fn shutdown(&mut self) -> io::Result<()> {
        match self {
            Stream::Clear(socket) => socket.shutdown().await,
            Stream::Encrypted(stream) => stream.shutdown().await,
            Stream::Tunnel(tunnel) => tunnel.io.shutdown().await,
            Stream::Lost => Ok(()),
        }
    }
}
