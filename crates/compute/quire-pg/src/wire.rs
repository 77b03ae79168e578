//! Buffered reading and writing of protocol messages on a socket, with size limits.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::task::{Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use pgwire::messages::{DecodeContext, PgWireBackendMessage, PgWireFrontendMessage, ProtocolVersion};
use quire_error::sqlstate;
use quire_link::Duplex;
use quire_sql::{Keepalive, OutputColumn, SqlError};

use crate::encoding::{self, ClientEncoding};
use crate::frame::{self, IncomingMessage, LoginMessage};
use crate::keepalive;
use crate::proxy::pipe::Pipe;
use crate::relayed::{CONTROL, is_counted};
use crate::rows::{Formats, row_description};
use crate::stream::{Stream, WebClient};
use crate::tls::{Tls, TlsInfo};

/// The size limit of a client message; a larger one is a protocol error that ends the connection. A COPY row or a parameter is well below
/// it.
const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// The size limit of the startup packet, as in PostgreSQL.
const STARTUP_BYTES_MAX: usize = 10_000;
/// The amount of buffered output that triggers a flush.
const FLUSH_BYTES: usize = 64 << 10;
/// The initial size of a socket read. It doubles while the client keeps filling it, as in a COPY.
const READ_BYTES: usize = 8 << 10;
const READ_BYTES_MAX: usize = 256 << 10;
/// The first byte of a TLS handshake. No startup packet begins with it: it would be too long.
pub(crate) const TLS_HANDSHAKE: u8 = 0x16;

/// An error that ends a connection.
#[derive(Debug)]
pub(crate) enum WireError {
    /// The socket failed or the client disconnected.
    Io(io::Error),
    /// A fatal error, such as a protocol violation, which is sent to the client before the connection is closed.
    Protocol(SqlError),
}

impl From<io::Error> for WireError {
    fn from(error: io::Error) -> Self {
        WireError::Io(error)
    }
}

pub(crate) fn protocol_violation(message: impl Into<String>) -> WireError {
    WireError::Protocol(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message))
}

/// One connection's socket and buffers.
pub(crate) struct Wire {
    stream: Stream,
    input: BytesMut,
    /// The buffer of encoded messages that have not been sent yet.
    pub(crate) output: Vec<u8>,
    scratch: BytesMut,
    read_bytes: usize,
    /// The TCP keep-alive parameters currently set on the socket.
    pub(crate) keepalive: Keepalive,
    /// The client encoding of all strings, in both directions.
    pub(crate) encoding: ClientEncoding,
    /// Whether a proxy may send control messages between its client's messages.
    pub(crate) takes_controls: bool,
    /// The bytes sent since the connection was opened.
    pub(crate) sent: u64,
    /// The number of client messages read, without [Flush and COPY messages](is_counted). A proxy uses it to tell which requests are
    /// answered.
    pub(crate) taken: u64,
}

impl Wire {
    pub(crate) fn over(stream: Stream) -> Wire {
        let keepalive = stream.socket().and_then(keepalive::begin).unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot turn TCP keep-alive on");
            Keepalive::default()
        });
        Wire {
            stream,
            input: BytesMut::new(),
            output: vec![],
            takes_controls: false,
            scratch: BytesMut::new(),
            read_bytes: READ_BYTES,
            keepalive,
            encoding: None,
            sent: 0,
            taken: 0,
        }
    }

    /// Returns the client, if it has come through the port for SQL over HTTP.
    pub(crate) fn web_client(&self) -> Option<&WebClient> {
        match &self.stream {
            Stream::Tunnel(tunnel) => Some(&tunnel.client),
            _ => None,
        }
    }

    /// Converts the connection into a pipe, through which a proxy forwards the client's messages.
    pub(crate) fn into_pipe(self) -> Option<Pipe> {
        let io: Box<dyn Duplex> = match self.stream {
            Stream::Clear(socket) => Box::new(socket),
            Stream::Encrypted(stream) => stream,
            Stream::Tunnel(tunnel) => Box::new(tunnel.io),
            Stream::Lost => return None,
        };
        Some(Pipe::new(io, self.input, BytesMut::from(&self.output[..])))
    }

    /// Reads a control message from a proxy and returns its body.
    pub(crate) async fn read_control(&mut self, bytes_max: usize) -> Result<Bytes, WireError> {
        loop {
            if self.input.first().is_some_and(|kind| *kind != CONTROL) {
                return Err(protocol_violation("this port is for Quire's own nodes"));
            }
            if let Some(body) = frame::cut(&mut self.input, bytes_max).map_err(WireError::Protocol)? {
                return Ok(body);
            }
            if self.fill().await? == 0 {
                return Err(WireError::Io(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }

    /// Applies the session's TCP keep-alive settings to the socket if they have changed.
    pub(crate) fn keep_alive(&mut self, wanted: Keepalive) {
        if wanted == self.keepalive || self.web_client().is_some() {
            return;
        }
        self.keepalive = wanted;
        if let Err(error) = self.stream.socket().and_then(|socket| keepalive::apply(socket, &wanted)) {
            tracing::warn!(%error, ?wanted, "cannot set TCP keep-alive as the session wants it");
        }
    }

    /// Reads the next message. Returns `None` if the client closed the connection between messages. Cancel-safe.
    pub(crate) async fn read(&mut self) -> Result<Option<IncomingMessage>, WireError> {
        loop {
            if let Some(incoming) = self.next_buffered()? {
                return Ok(Some(incoming));
            }
            if self.fill().await? == 0 {
                return if self.input.is_empty() { Ok(None) } else { Err(WireError::Io(io::ErrorKind::UnexpectedEof.into())) };
            }
        }
    }

    /// Returns the next message if it is completely in the input buffer.
    pub(crate) fn next_buffered(&mut self) -> Result<Option<IncomingMessage>, WireError> {
        if self.takes_controls && self.input.first() == Some(&CONTROL) {
            return frame::split_control(&mut self.input).map_err(WireError::Protocol);
        }
        let incoming = frame::split(&mut self.input, MESSAGE_BYTES_MAX, self.encoding.as_deref()).map_err(WireError::Protocol)?;
        self.taken += u64::from(incoming.as_ref().is_some_and(|incoming| is_counted(incoming.kind)));
        Ok(incoming)
    }

    /// Reads the startup packet, which has no type byte. Returns `None` if the client has disconnected.
    pub(crate) async fn read_startup(&mut self) -> Result<Option<PgWireFrontendMessage>, WireError> {
        loop {
            if let Some(length) = self.startup_length()?
                && self.input.len() >= length
            {
                // The packet is split off, so that its decoding cannot read past its end. From 3.2 on, cancel keys are longer than four
                // bytes.
                let mut packet = self.input.split_to(length);
                let mut context = DecodeContext::new(ProtocolVersion::PROTOCOL3_2);
                context.awaiting_frontend_ssl = false;
                return match PgWireFrontendMessage::decode(&mut packet, &context) {
                    Ok(Some(message)) => Ok(Some(message)),
                    Ok(None) => Err(protocol_violation("invalid length of startup packet")),
                    Err(error) => Err(protocol_violation(error.to_string())),
                };
            }
            if self.fill().await? == 0 {
                return Ok(None);
            }
        }
    }

    /// Returns the startup packet's length, validated before any allocation. An invalid length is an I/O error and gets no reply: a client
    /// that is closed before startup sends Terminate here, and would take a reply for a failure.
    fn startup_length(&self) -> Result<Option<usize>, WireError> {
        let Some(mut header) = self.input.get(..4) else { return Ok(None) };
        let length = header.get_u32() as usize;
        if !(8..=STARTUP_BYTES_MAX).contains(&length) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid length of startup packet").into());
        }
        Ok(Some(length))
    }

    /// Reads available bytes into the input buffer. The buffer grows with the bytes received, never with a declared length.
    async fn fill(&mut self) -> Result<usize, WireError> {
        self.input.reserve(self.read_bytes);
        let read = self.stream.read(&mut self.input).await?;
        self.read_bytes = if read >= self.read_bytes { (self.read_bytes * 2).min(READ_BYTES_MAX) } else { READ_BYTES };
        Ok(read)
    }

    /// Whether a Sync has arrived already, before any further Execute: the statement about to run is alone in its pipeline.
    pub(crate) fn syncs_next(&self) -> bool {
        frame::syncs_next(&self.input)
    }

    /// Discards the client's input after a fatal error, until it disconnects. Closing with unread data would reset the connection, and the
    /// client might never see the error.
    pub(crate) async fn discard(&mut self) -> Result<(), WireError> {
        loop {
            self.input.clear();
            if self.fill().await? == 0 {
                return Ok(());
            }
        }
    }

    /// Waits for the first eight bytes of a startup packet and returns its request code without consuming it. Returns `None` if the client
    /// disconnects.
    pub(crate) async fn peek_request_code(&mut self) -> Result<Option<u32>, WireError> {
        loop {
            self.startup_length()?;
            if let Some(mut code) = self.input.get(4..8) {
                return Ok(Some(code.get_u32()));
            }
            if self.fill().await? == 0 {
                return Ok(None);
            }
        }
    }

    /// Consumes an SSL or GSS encryption request and declines it.
    pub(crate) async fn refuse_encryption(&mut self) -> Result<(), WireError> {
        self.input.advance(8);
        self.stream.write(b"N").await?;
        Ok(())
    }

    /// Consumes an SSL request and accepts it. Fails if unencrypted data follows the request, which a man in the middle could have
    /// injected.
    pub(crate) async fn grant_encryption(&mut self) -> Result<(), WireError> {
        self.input.advance(8);
        if !self.input.is_empty() {
            let detail = "This could be either a client-software bug or evidence of an attempted man-in-the-middle attack.";
            return Err(WireError::Protocol(
                SqlError::new(sqlstate::PROTOCOL_VIOLATION, "received unencrypted data after SSL request").with_detail(detail),
            ));
        }
        self.stream.write(b"S").await?;
        Ok(())
    }

    /// The server's own address on this connection.
    pub(crate) fn local_address(&self) -> Result<SocketAddr, WireError> {
        match self.web_client() {
            Some(client) => Ok(client.to),
            None => Ok(self.stream.socket()?.local_addr()?),
        }
    }

    /// Whether the client starts with a TLS handshake instead of an SSLRequest. No input is consumed.
    pub(crate) async fn begins_with_tls(&self) -> Result<bool, WireError> {
        let mut byte = [0];
        Ok(self.stream.socket()?.peek(&mut byte).await? == 1 && byte == [TLS_HANDSHAKE])
    }

    /// Performs the TLS handshake. All further traffic is encrypted.
    pub(crate) async fn encrypt(&mut self, tls: &Tls) -> Result<TlsInfo, WireError> {
        Ok(tls.accept(&mut self.stream).await?)
    }

    /// Reads the client's next SASL or password message during authentication.
    pub(crate) async fn read_login(&mut self) -> Result<LoginMessage, WireError> {
        loop {
            if let Some(message) = LoginMessage::split(&mut self.input).map_err(WireError::Protocol)? {
                return Ok(message);
            }
            if self.fill().await? == 0 {
                return Err(WireError::Io(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }

    /// Appends a message to the output buffer.
    pub(crate) fn send(&mut self, message: PgWireBackendMessage) {
        self.scratch.clear();
        match message.encode(&mut self.scratch) {
            Ok(()) => self.send_scratch(),
            Err(error) => tracing::warn!(%error, "a message could not be encoded"),
        }
    }

    /// Appends a RowDescription to the output buffer. Without `formats`, it describes a statement rather than a portal.
    pub(crate) fn send_description(&mut self, columns: &[OutputColumn], formats: Option<&Formats>) -> Result<(), SqlError> {
        self.scratch.clear();
        row_description(columns, formats, &mut self.scratch).map(|()| self.send_scratch())
    }

    fn send_scratch(&mut self) {
        match &self.encoding {
            Some(encoding) => encoding::message(&self.scratch, encoding, &mut self.output),
            None => self.output.extend_from_slice(&self.scratch),
        }
    }

    /// Whether the output buffer has reached the flush threshold.
    pub(crate) fn is_full(&self) -> bool {
        self.output.len() >= FLUSH_BYTES
    }

    /// Flushes the output buffer if it has reached the threshold. Waits for a slow reader.
    pub(crate) async fn flush_if_full(&mut self) -> Result<(), WireError> {
        if self.is_full() { self.flush().await } else { Ok(()) }
    }

    /// Sends already encoded messages after the buffered output. Waits for a slow reader.
    pub(crate) async fn send_messages(&mut self, messages: &[u8]) -> Result<(), WireError> {
        if self.output.len() + messages.len() < FLUSH_BYTES {
            self.output.extend_from_slice(messages);
            return Ok(());
        }
        self.flush().await?;
        self.sent += messages.len() as u64;
        self.stream.write(messages).await?;
        Ok(())
    }

    /// Writes the whole output buffer to the socket.
    pub(crate) async fn flush(&mut self) -> Result<(), WireError> {
        self.sent += self.output.len() as u64;
        self.stream.write(&self.output).await?;
        self.output.clear();
        // Do not keep the capacity of one huge row forever.
        if self.output.capacity() > 16 * FLUSH_BYTES {
            self.output.shrink_to(2 * FLUSH_BYTES);
        }
        Ok(())
    }

    /// Writes the output buffer and reads at the same time. Returns the client's next message, or `None` once a buffer that had messages is
    /// empty. Cancel-safe: `written` counts the bytes that the socket has taken. Call [`Wire::forget_written`] before any other write.
    pub(crate) async fn exchange(&mut self, written: &mut usize) -> Result<Option<IncomingMessage>, WireError> {
        poll_fn(|context| {
            let read = pin!(self.read()).poll(context);
            if let Poll::Ready(read) = read {
                return Poll::Ready(read?.map(Some).ok_or_else(|| WireError::Io(io::ErrorKind::UnexpectedEof.into())));
            }
            if self.output.is_empty() {
                return Poll::Pending;
            }
            ready!(self.stream.poll_write_all(context, &self.output, written))?;
            self.forget_written(std::mem::take(written));
            Poll::Ready(Ok(None))
        })
        .await
    }

    /// Removes the bytes that [`Wire::exchange`] has written from the output buffer.
    pub(crate) fn forget_written(&mut self, written: usize) {
        self.sent += written as u64;
        self.output = self.output[written..].to_vec();
    }

    /// Returns the bytes sent so far plus those in the output buffer.
    pub(crate) fn total(&self) -> u64 {
        self.sent + self.output.len() as u64
    }

    /// Completes when the client has disconnected. Never completes while the socket has unread data.
    pub(crate) async fn gone(&self) {
        if let Stream::Tunnel(tunnel) = &self.stream {
            return tunnel.gone.triggered().await;
        }
        let mut byte = [0];
        let Ok(socket) = self.stream.socket() else { return };
        match socket.peek(&mut byte).await {
            Ok(0) | Err(_) => {}
            Ok(_) => std::future::pending().await,
        }
    }

    pub(crate) async fn close(&mut self) {
        // The client may be gone already.
        if let Err(error) = self.stream.shutdown().await {
            tracing::debug!(%error, "connection ended before it was closed");
        }
    }
}
