//! Writes the messages of `pgoutput`, gives each its position, and sends them in chunks.
//!
//! A transaction's Begin is written with its first change, so a transaction with nothing to send leaves no trace. [`text`] writes the
//! messages of the other plugins into the same chunks.

use std::sync::Arc;

use foldhash::HashMap;
use quire_error::SqlError;
use quire_kit::clock;
use quire_types::{Catalog, ColumnDef, LogicalMessage, StreamPosition, TableDef, TableId};
use quire_values::Output;
use quire_values::encodings::Encoding;
use tokio::sync::mpsc;

use crate::chunk::{Chunk, FRAME_BYTES, Progress};
use crate::commits::Commit;
use crate::overruns::Overrun;
use crate::routes::Route;
use crate::setup::Setup;
use crate::text_tables::listed_type;

mod text;
use text::TextState;

/// The microseconds from 1970 to 2000, from which PostgreSQL counts.
const EPOCH_MICROS: u64 = 946_684_800_000_000;
/// The lowest oid of a type that a subscriber's own catalog may number differently.
const DESCRIBED_OID_MIN: u32 = 10_000;

/// Returns the position of a commit's record, which lies between that of its last change and its end.
pub(crate) fn commit_position(end: StreamPosition) -> StreamPosition {
    StreamPosition(end.0 - StreamPosition::STEP / 2)
}

/// Returns the position of a message that is not transactional, whose commit begins at `begin`. A consumer confirms the message with this
/// position, so the room for the message's length comes after it.
pub(crate) fn lone_message_position(begin: StreamPosition) -> StreamPosition {
    StreamPosition(begin.0 + 3 * StreamPosition::STEP)
}

/// The output of a decoder.
pub(crate) struct Messages {
    pub(crate) out: Output,
    pub(crate) encoding: Option<Encoding>,
    receiver: mpsc::Sender<Chunk>,
    /// The number of messages written so far.
    pub(crate) count: u64,
    /// The transaction id of each message of the current chunk.
    xids: Vec<u32>,
    /// The time in the frames of the current chunk.
    now: u64,
    /// The end of the current transaction.
    end: Progress,
    /// The position of the current transaction's last change, or of its beginning.
    last: StreamPosition,
    has_begun: bool,
    has_room: bool,
    /// The id of the current transaction.
    xid: u32,
    /// The overruns of the current chunk.
    overruns: Vec<Overrun>,
    /// The last description that was sent for each table.
    described: HashMap<TableId, Arc<Vec<Vec<u8>>>>,
    text: TextState,
}

impl Messages {
    pub(crate) fn new(receiver: mpsc::Sender<Chunk>, setup: &Setup, start: Progress) -> Messages {
        let (out, described) = Default::default();
        Messages {
            out,
            encoding: setup.encoding.clone(),
            receiver,
            count: 0,
            xids: vec![],
            now: now(),
            end: start,
            last: start.position,
            has_begun: false,
            has_room: false,
            xid: 0,
            overruns: vec![],
            described,
            text: TextState::new(setup.held_rows.clone()),
        }
    }

    /// Whether nobody reads the chunks any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.receiver.is_closed()
    }

    /// Sends what has been written, and waits while the receiver is behind. Sends nothing while a message is unfinished.
    pub(crate) async fn send(&mut self, progress: Option<Progress>) {
        if self.text.joined.is_some() {
            return;
        }
        let next = if self.out.is_full() { Output::for_values(self.out.end()) } else { Output::default() };
        let bytes = std::mem::replace(&mut self.out, next).into_bytes();
        let chunk = Chunk { bytes, xids: std::mem::take(&mut self.xids), progress, overruns: std::mem::take(&mut self.overruns) };
        // The caller asks `is_closed`.
        let _closed = self.receiver.send(chunk).await;
        self.text.release_memory();
        self.now = now();
    }

    /// Begins a commit's transaction.
    pub(crate) fn begin(&mut self, commit: &Commit) {
        self.last = commit.begin;
        self.end = commit.end;
        self.has_room = commit.has_room;
        self.xid = commit.xid.short();
        self.has_begun = false;
    }

    /// Ends the current transaction.
    pub(crate) fn commit(&mut self) -> Result<(), SqlError> {
        if !self.has_begun {
            return Ok(());
        }
        let frame = self.open(self.end.position, b'C');
        self.out.put([0]);
        [commit_position(self.end.position).0, self.end.position.0, self.time()].iter().for_each(|word| self.out.put(word.to_be_bytes()));
        self.close(frame)
    }

    /// Begins a message about a row of a table. The caller writes the tuples, and passes the result to [`Messages::close_change`].
    pub(crate) fn open_change(&mut self, route: &Route, kind: u8) -> Result<usize, SqlError> {
        self.describe(route)?;
        let frame = self.open_next(kind)?;
        self.out.put(route.sent_as.id.0.to_be_bytes());
        Ok(frame)
    }

    /// Ends the current transaction's last change. A consumer may confirm the change's position plus its length, which must not pass the
    /// commit.
    #[inline]
    pub(crate) fn close_change(&mut self, frame: usize) -> Result<(), SqlError> {
        let length = self.length_of(frame);
        if self.last.0 + length > commit_position(self.end.position).0 {
            self.handle_overrun(frame, length);
        }
        self.close(frame)
    }

    /// Moves a change back that is longer than the log has estimated. In PostgreSQL too, a change may lie before an earlier commit's end.
    /// The new position is odd, so that no message that has stayed in its place has the same one.
    #[cold]
    fn handle_overrun(&mut self, frame: usize, length: u64) {
        if !self.has_room {
            self.overruns.push(Overrun { position: self.last, sum: StreamPosition(self.last.0 + length) });
            return;
        }
        let position = (self.last.0.saturating_sub(length) | 1).to_be_bytes();
        self.out.append(|bytes| bytes[frame + 1..][..2 * position.len()].copy_from_slice([position; 2].as_flattened()));
    }

    /// Returns the length of the message that is being written, without its frame.
    #[inline]
    fn length_of(&self, frame: usize) -> u64 {
        (self.out.end() - frame + Output::HEADER_BYTES - FRAME_BYTES) as u64
    }

    #[inline]
    fn close(&mut self, frame: usize) -> Result<(), SqlError> {
        Ok(self.out.end_message(frame)?)
    }

    /// Writes one Truncate for all the tables, which a subscriber needs if they reference each other.
    pub(crate) fn truncate(&mut self, routes: &[&Route]) -> Result<(), SqlError> {
        routes.iter().try_for_each(|route| self.describe(route))?;
        let frame = self.open_next(b'T')?;
        self.out.put((routes.len() as u32).to_be_bytes());
        self.out.put([0]);
        routes.iter().for_each(|route| self.out.put(route.sent_as.id.0.to_be_bytes()));
        self.close_change(frame)
    }

    pub(crate) fn logical_message(&mut self, message: &LogicalMessage) -> Result<(), SqlError> {
        let frame = if message.is_transactional {
            self.open_next(b'M')?
        } else {
            self.last = lone_message_position(self.last);
            self.open(self.last, b'M')
        };
        self.out.put([u8::from(message.is_transactional)]);
        self.out.put(self.last.0.to_be_bytes());
        self.out.append(|out| put_name(&message.prefix, self.encoding.as_ref(), out))?;
        self.out.put((message.content.len() as u32).to_be_bytes());
        self.out.put_slice(&message.content);
        // The log knows this message's length, so a commit that has room has enough.
        if self.has_room { self.close(frame) } else { self.close_change(frame) }
    }

    /// Writes the description of a route's table, unless the consumer has it.
    fn describe(&mut self, route: &Route) -> Result<(), SqlError> {
        self.write_begin()?;
        match self.described.get_mut(&route.sent_as.id) {
            Some(known) if Arc::ptr_eq(known, &route.description) => return Ok(()),
            Some(known) if *known == route.description => *known = route.description.clone(),
            _ => {
                self.described.insert(route.sent_as.id, route.description.clone());
                for message in route.description.iter() {
                    let frame = self.open(StreamPosition(0), message[0]);
                    self.out.put_slice(&message[1..]);
                    self.close(frame)?;
                }
            }
        }
        Ok(())
    }

    fn write_begin(&mut self) -> Result<(), SqlError> {
        if std::mem::replace(&mut self.has_begun, true) {
            return Ok(());
        }
        let frame = self.open(self.begin_position(), b'B');
        [commit_position(self.end.position).0, self.time()].iter().for_each(|word| self.out.put(word.to_be_bytes()));
        self.out.put(self.xid.to_be_bytes());
        self.close(frame)
    }

    /// Begins the current transaction's next change.
    fn open_next(&mut self, kind: u8) -> Result<usize, SqlError> {
        self.write_begin()?;
        self.last.0 += StreamPosition::STEP;
        Ok(self.open(self.last, kind))
    }

    /// Begins a message of this kind.
    fn open(&mut self, position: StreamPosition, kind: u8) -> usize {
        let frame = self.open_frame(position);
        self.out.put([kind]);
        frame
    }

    /// Begins a CopyData message with an XLogData message.
    fn open_frame(&mut self, position: StreamPosition) -> usize {
        self.count += 1;
        self.xids.push(if self.has_begun { self.xid } else { 0 });
        let frame = self.out.begin_message(b'd');
        self.out.put(*b"w");
        [position.0, position.0, self.now].iter().for_each(|word| self.out.put(word.to_be_bytes()));
        frame
    }

    /// Returns the position of the current transaction's Begin, before any change is written.
    fn begin_position(&self) -> StreamPosition {
        StreamPosition(self.last.0 + StreamPosition::STEP / 2)
    }

    fn time(&self) -> u64 {
        self.end.at.0.saturating_sub(EPOCH_MICROS)
    }
}

fn now() -> u64 {
    (clock::wall().as_micros() as u64).saturating_sub(EPOCH_MICROS)
}

/// Returns the messages Type and Relation, without frames, that describe a table with these columns.
pub(crate) fn relation_messages(
    setup: &Setup,
    catalog: &Catalog,
    table: &TableDef,
    columns: &[&ColumnDef],
) -> Result<Vec<Vec<u8>>, SqlError> {
    let named = |kind: u8, oid: u32, (schema, name): (Option<quire_types::SchemaId>, &str)| {
        let mut message = [&[kind], &oid.to_be_bytes()[..]].concat();
        let schema = schema.and_then(|schema| catalog.schemas.get(&schema)).map_or("", |schema| &schema.name);
        [schema, name].iter().try_for_each(|name| put_name(name, setup.encoding.as_ref(), &mut message)).map(|()| message)
    };
    let (mut messages, mut relation) = (vec![], named(b'R', table.id.0, (Some(table.schema), &table.name))?);
    relation.push(table.replica_identity.letter());
    relation.extend((columns.len() as u16).to_be_bytes());
    for column in columns {
        let ty = listed_type(column, catalog);
        if ty.oid >= DESCRIBED_OID_MIN {
            let (schema, name) = ty.base(catalog).catalog_name(catalog);
            messages.push(named(b'Y', ty.oid, (schema, &name))?);
        }
        relation.push(u8::from(table.is_in_identity(column.id)));
        put_name(&column.name, setup.encoding.as_ref(), &mut relation)?;
        relation.extend(ty.oid.to_be_bytes().into_iter().chain(ty.modifier.to_be_bytes()));
    }
    messages.push(relation);
    Ok(messages)
}

fn put_name(name: &str, encoding: Option<&Encoding>, out: &mut Vec<u8>) -> Result<(), SqlError> {
    match encoding {
        Some(encoding) => encoding.encode(name, out)?,
        None => out.extend_from_slice(name.as_bytes()),
    }
    out.push(0);
    Ok(())
}
