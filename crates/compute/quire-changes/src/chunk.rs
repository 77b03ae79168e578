//! The decoder's output: a plugin's messages, already framed for a replication connection.

use quire_types::{LogTime, Lsn, StreamPosition};

use crate::overruns::Overrun;

/// The bytes before a plugin's message: CopyData's type and length, and XLogData's type, two positions and time.
pub(crate) const FRAME_BYTES: usize = 5 + 25;

/// Some hundred kilobytes of the stream, or less if the log has no more yet. A chunk may end inside a transaction.
#[derive(Debug, Default)]
pub struct Chunk {
    /// Whole CopyData messages, each with one XLogData. Empty if the commits had nothing to send.
    pub bytes: Vec<u8>,
    /// For each message, the id of its transaction, or 0 outside of one.
    pub xids: Vec<u32>,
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

/// One message of a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// The message's position. It is 0 for Relation and Type, which SQL functions show with the position of the next message.
    pub position: StreamPosition,
    pub xid: u32,
    pub data: &'a [u8],
}

impl Chunk {
    /// Returns the chunk's messages without their frames.
    pub fn messages(&self) -> impl Iterator<Item = Message<'_>> {
        let mut rest = self.bytes.as_slice();
        self.xids.iter().map_while(move |xid| {
            let length = u32::from_be_bytes(*rest.get(1..)?.first_chunk()?) as usize;
            let framed = rest.split_off(..1 + length)?;
            let position = StreamPosition(u64::from_be_bytes(*framed[6..].first_chunk()?));
            Some(Message { position, xid: *xid, data: &framed[FRAME_BYTES..] })
        })
    }
}
