//! Messages in and out of a socket, within bounds.

use std::io;
use std::net::SocketAddr;

use bytes::{Buf, Bytes, BytesMut};
use pgwire::messages::{DecodeContext, PgWireBackendMessage, PgWireFrontendMessage, ProtocolVersion};
use quire_error::sqlstate;
use quire_link::Duplex;
use quire_sql::{Keepalive, OutputColumn, SqlError};

use crate::encoding::{self, ClientEncoding};
use crate::frame::{self, Incoming, LoginMessage};
use crate::keepalive;
use crate::proxy::pipe::Pipe;
use crate::relayed::{CONTROL, is_counted};
use crate::rows::{Formats, row_description};
use crate::stream::Stream;
use crate::tls::{Encrypted, Tls};

/// A message of a client: a COPY row or a parameter is well below it.
const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// The first message, as in Postgres.
const STARTUP_BYTES_MAX: usize = 10_000;
/// Output is sent when this much has gathered.
const FLUSH_BYTES: usize = 64 << 10;
/// Asked of the socket at once; doubles while the client fills it, as in a COPY.
const READ_BYTES: usize = 8 << 10;
const READ_BYTES_MAX: usize = 256 << 10;
/// The first byte of a TLS handshake. No startup packet begins with it: it would be too long.
const TLS_HANDSHAKE: u8 = 0x16;

/// Why the conversation cannot go on.
#[derive(Debug)]
pub(crate) enum WireError {
    /// The socket failed or the client went.
    Io(io::Error),
    /// The client does not speak the protocol: told so, then closed.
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
    /// Messages not sent yet.
    pub(crate) output: Vec<u8>,
    scratch: BytesMut,
    read_bytes: usize,
    /// What the socket does to find out that the client is gone.
    pub(crate) keepalive: Keepalive,
    /// Of all texts, both ways.
    pub(crate) encoding: ClientEncoding,
    /// Bytes sent since the start.
    pub(crate) sent: u64,
    /// The messages that were read, as a proxy [counts](is_counted) them.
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
            scratch: BytesMut::new(),
            read_bytes: READ_BYTES,
            keepalive,
            encoding: None,
            sent: 0,
            taken: 0,
        }
    }

    /// For a proxy, which passes on what the client sends from now on.
    pub(crate) fn into_pipe(self) -> Option<Pipe> {
        let io: Box<dyn Duplex> = match self.stream {
            Stream::Clear(socket) => Box::new(socket),
            Stream::Encrypted(stream) => stream,
            Stream::Lost => return None,
        };
        Some(Pipe::new(io, self.input, BytesMut::from(&self.output[..])))
    }

    /// The body of a message of a proxy's own.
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

    /// Lets the socket do what the session's settings say.
    pub(crate) fn keep_alive(&mut self, wanted: Keepalive) {
        if wanted == self.keepalive {
            return;
        }
        self.keepalive = wanted;
        if let Err(error) = self.stream.socket().and_then(|socket| keepalive::apply(socket, &wanted)) {
            tracing::warn!(%error, ?wanted, "cannot set TCP keep-alive as the session wants it");
        }
    }

    /// The next message; `None` when the client has closed the connection between messages. Loses nothing when dropped.
    pub(crate) async fn read(&mut self) -> Result<Option<Incoming>, WireError> {
        loop {
            if let Some(incoming) = self.at_hand()? {
                return Ok(Some(incoming));
            }
            if self.fill().await? == 0 {
                return if self.input.is_empty() { Ok(None) } else { Err(WireError::Io(io::ErrorKind::UnexpectedEof.into())) };
            }
        }
    }

    /// The next message, if all of it has been read from the socket.
    pub(crate) fn at_hand(&mut self) -> Result<Option<Incoming>, WireError> {
        let incoming = frame::split(&mut self.input, MESSAGE_BYTES_MAX, self.encoding.as_deref()).map_err(WireError::Protocol)?;
        self.taken += u64::from(incoming.as_ref().is_some_and(|incoming| is_counted(incoming.kind)));
        Ok(incoming)
    }

    /// The first message, which has no type byte; `None` when the client has gone.
    pub(crate) async fn read_startup(&mut self) -> Result<Option<PgWireFrontendMessage>, WireError> {
        loop {
            if let Some(length) = self.startup_length()?
                && self.input.len() >= length
            {
                // Cut off, so that nothing in it can reach into what follows. Cancel keys are longer than four bytes from 3.2 on.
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

    /// Its length is checked before anything is made room for. Who sends another has not begun to speak the protocol, and is told nothing: a client
    /// that is closed before it has begun says goodbye here, and would take an answer for a failure.
    fn startup_length(&self) -> Result<Option<usize>, WireError> {
        let Some(mut header) = self.input.get(..4) else { return Ok(None) };
        let length = header.get_u32() as usize;
        if !(8..=STARTUP_BYTES_MAX).contains(&length) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid length of startup packet").into());
        }
        Ok(Some(length))
    }

    /// Reads what has come. Memory follows what has arrived, never what a length promises.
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

    /// Takes what a client goes on sending after it was told why the connection ends: closing with unread data would reset the
    /// connection, and the client might never see the reason.
    pub(crate) async fn discard(&mut self) -> Result<(), WireError> {
        loop {
            self.input.clear();
            if self.fill().await? == 0 {
                return Ok(());
            }
        }
    }

    /// The first eight bytes of a startup packet say what it is: `Some` with the request code once they are here.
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

    /// Drops an eight-byte request (SSL, GSS encryption) and answers it with one byte.
    pub(crate) async fn refuse_encryption(&mut self) -> Result<(), WireError> {
        self.input.advance(8);
        self.stream.write(b"N").await?;
        Ok(())
    }

    /// The same for one that is granted: the client's handshake comes next. Whoever has put something before it could pass for the client.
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
        Ok(self.stream.socket()?.local_addr()?)
    }

    /// Whether the client begins with a TLS handshake, without having asked. Nothing is read.
    pub(crate) async fn begins_with_tls(&self) -> Result<bool, WireError> {
        let mut byte = [0];
        Ok(self.stream.socket()?.peek(&mut byte).await? == 1 && byte == [TLS_HANDSHAKE])
    }

    /// Shakes hands: everything is encrypted from here on.
    pub(crate) async fn encrypt(&mut self, tls: &Tls) -> Result<Encrypted, WireError> {
        Ok(tls.accept(&mut self.stream).await?)
    }

    /// What the client answers while it logs in.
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

    /// Puts a message into the output.
    pub(crate) fn send(&mut self, message: PgWireBackendMessage) {
        self.scratch.clear();
        match message.encode(&mut self.scratch) {
            Ok(()) => self.send_scratch(),
            Err(error) => tracing::warn!(%error, "a message could not be encoded"),
        }
    }

    /// Puts a RowDescription into the output. Without formats it is that of a statement.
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

    /// Whether what has gathered is enough to be sent.
    pub(crate) fn is_full(&self) -> bool {
        self.output.len() >= FLUSH_BYTES
    }

    /// Sends what has gathered, if it is enough to be worth it. Waits for a slow reader.
    pub(crate) async fn flush_if_full(&mut self) -> Result<(), WireError> {
        if self.is_full() { self.flush().await } else { Ok(()) }
    }

    /// Sends messages that are made already, behind the others. Waits for a slow reader.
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

    /// Sends everything.
    pub(crate) async fn flush(&mut self) -> Result<(), WireError> {
        self.sent += self.output.len() as u64;
        self.stream.write(&self.output).await?;
        self.output.clear();
        // One huge row must not keep its room for ever.
        if self.output.capacity() > 16 * FLUSH_BYTES {
            self.output.shrink_to(2 * FLUSH_BYTES);
        }
        Ok(())
    }

    /// Bytes sent or about to be.
    pub(crate) fn total(&self) -> u64 {
        self.sent + self.output.len() as u64
    }

    /// Completes when the client has gone. Never, while it has sent something that was not read yet.
    pub(crate) async fn gone(&self) {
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
