//! A connection with an input and an output buffer, for a proxy that reads and writes two connections at once.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use quire_link::Duplex;
use tokio::io::{AsyncReadExt, AsyncWrite};

use crate::frame::HEADER_BYTES;

/// The initial size of a socket read. It doubles while the peer keeps filling it.
const READ_BYTES: usize = 4 << 10;
const READ_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Pipe {
    io: Box<dyn Duplex>,
    pub(crate) input: BytesMut,
    pub(crate) output: BytesMut,
    /// The bytes of a long message that have not arrived yet, after its beginning was forwarded.
    pub(crate) rest: usize,
    read_bytes: usize,
    needs_flush: bool,
}

/// Returns the type and total length of the message at the start of `bytes`, once its header is complete. An invalid length is returned as
/// 0.
pub(crate) fn header(bytes: &[u8]) -> Option<(u8, usize)> {
    let length = usize::try_from(bytes.get(1..HEADER_BYTES)?.get_i32()).ok().filter(|length| *length >= 4);
    Some((bytes[0], length.map_or(0, |length| 1 + length)))
}

impl Pipe {
    pub(crate) fn new(io: Box<dyn Duplex>, input: BytesMut, output: BytesMut) -> Pipe {
        Pipe { io, input, output, rest: 0, read_bytes: READ_BYTES, needs_flush: false }
    }

    /// Reads available bytes into the input buffer. End of stream is an error.
    pub(crate) fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.input.reserve(self.read_bytes);
        let read = ready!(pin!(self.io.read_buf(&mut self.input)).poll(context))?;
        self.read_bytes = if read >= self.read_bytes { (self.read_bytes * 2).min(READ_BYTES_MAX) } else { READ_BYTES };
        Poll::Ready(if read == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
    }

    /// Writes and flushes the whole output buffer.
    pub(crate) fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            match ready!(Pin::new(&mut self.io).poll_write(context, &self.output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.output.advance(written),
            }
            self.needs_flush = true;
        }
        if self.needs_flush {
            ready!(Pin::new(&mut self.io).poll_flush(context))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    pub(crate) async fn drain(&mut self) -> io::Result<()> {
        poll_fn(|context| self.poll_drain(context)).await
    }

    /// Waits for the header of the node's next message and returns its type and total length, without consuming it.
    pub(crate) async fn next_header(&mut self) -> io::Result<(u8, usize)> {
        loop {
            match header(&self.input) {
                Some((_, 0)) => return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid message length")),
                Some(header) => return Ok(header),
                None => self.fill().await?,
            }
        }
    }

    /// Reads the node's next message, including its header. Bytes beyond `bytes_max` are discarded as they arrive.
    pub(crate) async fn message(&mut self, bytes_max: usize) -> io::Result<Bytes> {
        let (_, length) = self.next_header().await?;
        let kept = length.min(bytes_max);
        while self.input.len() < kept {
            self.fill().await?;
        }
        let message = self.input.split_to(kept).freeze();
        self.rest = length - kept;
        self.pass_rest(None);
        while self.rest > 0 {
            self.fill().await?;
            self.pass_rest(None);
        }
        Ok(message)
    }

    async fn fill(&mut self) -> io::Result<()> {
        poll_fn(|context| self.poll_fill(context)).await
    }

    /// Moves the buffered remainder of a long message to `to`, or discards it if `to` is `None`.
    pub(crate) fn pass_rest(&mut self, to: Option<&mut BytesMut>) {
        let bytes = self.rest.min(self.input.len());
        to.into_iter().for_each(|to| to.extend_from_slice(&self.input[..bytes]));
        self.input.advance(bytes);
        self.rest -= bytes;
    }
}
