//! A connection with a buffer for each direction, for one who reads and writes two connections at once.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use quire_link::Duplex;
use tokio::io::{AsyncReadExt, AsyncWrite};

use crate::frame::HEADER_BYTES;

/// Asked of the socket at once; doubles while the other side fills it.
const READ_BYTES: usize = 4 << 10;
const READ_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Pipe {
    io: Box<dyn Duplex>,
    pub(crate) input: BytesMut,
    pub(crate) output: BytesMut,
    /// Bytes of a long message that are still to come. Its beginning has been passed on.
    pub(crate) rest: usize,
    read_bytes: usize,
    needs_flush: bool,
}

/// The type and the whole length of the message that some bytes begin with, once its header is there. A length that cannot be is 0.
pub(crate) fn header(bytes: &[u8]) -> Option<(u8, usize)> {
    let length = usize::try_from(bytes.get(1..HEADER_BYTES)?.get_i32()).ok().filter(|length| *length >= 4);
    Some((bytes[0], length.map_or(0, |length| 1 + length)))
}

impl Pipe {
    pub(crate) fn new(io: Box<dyn Duplex>, input: BytesMut, output: BytesMut) -> Pipe {
        Pipe { io, input, output, rest: 0, read_bytes: READ_BYTES, needs_flush: false }
    }

    /// Reads what has come. The end of the connection is an error.
    pub(crate) fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.input.reserve(self.read_bytes);
        let read = ready!(pin!(self.io.read_buf(&mut self.input)).poll(context))?;
        self.read_bytes = if read >= self.read_bytes { (self.read_bytes * 2).min(READ_BYTES_MAX) } else { READ_BYTES };
        Poll::Ready(if read == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
    }

    /// Sends all of the output.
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

    /// The type and the whole length of a node's next message, which stays in the input.
    pub(crate) async fn next_header(&mut self) -> io::Result<(u8, usize)> {
        loop {
            match header(&self.input) {
                Some((_, 0)) => return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid message length")),
                Some(header) => return Ok(header),
                None => self.fill().await?,
            }
        }
    }

    /// Takes a node's next message, with its header. Of a message longer than `bytes_max`, the rest is dropped as it comes.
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

    /// Moves what has come of a long message to an output, or drops it.
    pub(crate) fn pass_rest(&mut self, to: Option<&mut BytesMut>) {
        let bytes = self.rest.min(self.input.len());
        to.into_iter().for_each(|to| to.extend_from_slice(&self.input[..bytes]));
        self.input.advance(bytes);
        self.rest -= bytes;
    }
}
