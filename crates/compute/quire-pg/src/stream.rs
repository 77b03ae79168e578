//! A connection's socket, with or without TLS.

use std::io;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConnection;
use tokio_rustls::server::TlsStream;

pub(crate) enum Stream {
    Clear(TcpStream),
    Encrypted(Box<TlsStream<TcpStream>>),
    /// The socket was consumed by a TLS handshake that did not complete, so nothing more can be sent.
    Lost,
}

impl Stream {
    /// Returns the underlying TCP socket.
    pub(crate) fn socket(&self) -> io::Result<&TcpStream> {
        match self {
            Stream::Clear(socket) => Ok(socket),
            Stream::Encrypted(stream) => Ok(stream.get_ref().0),
            Stream::Lost => Err(io::ErrorKind::NotConnected.into()),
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
            Stream::Lost => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Writes `bytes` from the offset `written` on, and advances that offset. Completes when the socket has taken all of them.
    pub(crate) fn poll_write_all(&mut self, context: &mut Context<'_>, bytes: &[u8], written: &mut usize) -> Poll<io::Result<()>> {
        let socket: &mut (dyn AsyncWrite + Unpin) = match self {
            Stream::Clear(socket) => socket,
            Stream::Encrypted(stream) => stream,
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
            Stream::Lost => Ok(()),
        }
    }
}
