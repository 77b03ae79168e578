//! The decoder's output: `pgoutput` messages, already framed for a replication connection.

use quire_types::{LogTime, Lsn, StreamPosition};

use crate::overruns::Overrun;

/// The bytes before a `pgoutput` message: CopyData's type and length, and XLogData's type, two positions and time.
pub(crate) const FRAME_BYTES: usize = 5 + 25;

/// Some hundred kilobytes of the stream, or less if the log has no more yet. A chunk may end inside a transaction.
#[derive(Debug, Default)]
pub struct Chunk {
    /// Whole CopyData messages, each with one XLogData. Empty if the commits had nothing to send.
    pub bytes: Vec<u8>,
    /// The last log entry that this chunk and the earlier ones contain completely. `None` if the chunk ends inside a transaction.
    pub progress: Option<Progress>,
    pub overruns: Vec<Overrun>,
}

/// A point between two entries of the log. Once a consumer has confirmed `position`, its slot can restart after `lsn`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub position: StreamPosition,
    pub lsn: Lsn,
    /// The time of the entry at `lsn`.
    pub at: LogTime,
}

/// One `pgoutput` message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// The message's position. It is 0 for Relation and Type, which SQL functions show with the position of the next message.
    pub position: StreamPosition,
    pub data: &'a [u8],
}

impl Chunk {
    /// Returns the chunk's messages without their frames.
    pub fn messages(&self) -> impl Iterator<Item = Message<'_>> {
        let mut rest = self.bytes.as_slice();
        std::iter::from_fn(move || {
            let length = u32::from_be_bytes(*rest.get(1..)?.first_chunk()?) as usize;
            let framed = rest.split_off(..1 + length)?;
            Some(Message { position: StreamPosition(u64::from_be_bytes(*framed[6..].first_chunk()?)), data: &framed[FRAME_BYTES..] })
        })
    }
}

impl Message<'_> {
    /// Returns the transaction's id if this is a Begin message.
    pub fn begun_xid(&self) -> Option<u32> {
        self.data.last_chunk().filter(|_| self.data[0] == b'B').copied().map(u32::from_be_bytes)
    }
}
