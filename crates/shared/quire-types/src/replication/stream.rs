//! The stream of changes: its positions, and what a commit records for it beyond its rows.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use crate::{Actions, Change, DatabaseId, Lsn, Slot, SlotChange, TableId, XidRequest};

/// A position in the stream of changes, which clients see as a `pg_lsn`. Each message of a commit has a position of its own, since a
/// consumer that stops inside a transaction resumes by position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamPosition(pub u64);

impl StreamPosition {
    /// The position of a new log. Clients take 0/0 for no position.
    pub const FIRST: StreamPosition = StreamPosition(0x0100_0000);
    /// The distance between the positions of two messages: about a small row's size, since monitors show distances as bytes.
    pub const STEP: u64 = 64;
}

impl Default for StreamPosition {
    fn default() -> StreamPosition {
        StreamPosition::FIRST
    }
}

impl fmt::Display for StreamPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

/// The state of logical replication at one LSN.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stream {
    /// The end of the last commit that changed rows or had messages while a slot existed.
    pub position: StreamPosition,
    /// The replication slots of all databases, by name.
    pub slots: OrdMap<String, Arc<Slot>>,
}

impl Stream {
    /// Whether a slot has commits to read. A sender for any other valid slot may start from this state's own LSN.
    pub fn is_behind(&self, slot: &Slot) -> bool {
        slot.loss.is_none() && slot.confirmed < self.position
    }

    /// Returns the oldest LSN that a slot needs to stay readable.
    pub fn oldest_needed(&self) -> Option<Lsn> {
        self.slots.values().filter(|slot| self.is_behind(slot)).map(|slot| slot.restart).min()
    }

    /// Returns the changes that rebuild this state from that of a new log.
    pub(crate) fn dump(&self) -> impl Iterator<Item = Change> {
        let position = (self.position != StreamPosition::FIRST).then(|| Change::position(self.position));
        position.into_iter().chain(self.slots.values().cloned().map(Change::SlotSet))
    }
}

/// What a commit asks of logical replication. Requires feature level 10.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamRequest {
    pub slots: Vec<SlotChange>,
    pub messages: Vec<LogicalMessage>,
    pub xid: XidRequest,
}

/// A message of `pg_logical_emit_message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogicalMessage {
    pub database: DatabaseId,
    /// A message that is not transactional is a commit of its own.
    pub is_transactional: bool,
    pub prefix: String,
    pub content: Bytes,
}

/// What a writer knows about its write to a table, and the rows do not show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteHints {
    /// The kinds of statements that may have changed the rows. Unless the write is a rewrite, an empty set means that they are unknown.
    pub actions: Actions,
    /// Whether the write's truncation is that of ALTER TABLE or CLUSTER, which store every row again. With empty `actions`, no row has
    /// changed for subscribers.
    pub is_rewrite: bool,
    /// Whether the writer took the table for unpublished, and then left out rows that it had deleted again, or changed rows without a
    /// replica identity. The log rejects such a write if the table is published by now.
    pub is_unfit: bool,
}

/// A commit's part of the stream.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamedCommit {
    /// The position at the commit's end.
    pub position: StreamPosition,
    /// The hints of the writes that have any.
    pub hints: Vec<(TableId, WriteHints)>,
    pub messages: Vec<LogicalMessage>,
    /// Whether the commit has also moved the position by the estimated bytes of its messages, as it does from feature level 11 on.
    pub has_room: bool,
}
