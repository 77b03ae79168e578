//! The sender of a replication connection: it passes the decoder's chunks on, adds keepalives, and confirms what the client has flushed.
//!
//! The connection drives the sender. Everything that waits for storage runs in a task of its own, so that it never stalls the stream.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut};
use futures::FutureExt;
use futures::future::{BoxFuture, Fuse, FusedFuture};
use parking_lot::Mutex;
use quire_changes::{Chunk, Overruns, Progress};
use quire_client::StorageClient;
use quire_error::sqlstate;
use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use quire_kit::threads::{self, WorkerTask};
use quire_types::{RoleId, StreamPosition};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::session::replication::decoding::Decoding;
use crate::session::replication::slots::{HeldSlot, check_may_replicate};

/// How often a sender confirms its slot, which costs an entry of the log, and checks its role and its slot.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The most unconfirmed restart points that a sender remembers. With fewer points, a slot merely restarts earlier than it could.
const POINTS_MAX: usize = 4096;
/// The time from 1970 to 2000, at which the protocol's times begin.
const PROTOCOL_EPOCH: Duration = Duration::from_secs(946_684_800);
const SENDERS: &str = "quire_replication_senders";

/// The stream of one START_REPLICATION. End it with [`Sender::finish`].
pub struct Sender {
    decoding: Decoding,
    positions: Arc<Mutex<Positions>>,
    /// The task that holds the slot. Before `stop`, it ends only with an error.
    keeper: Fuse<WorkerTask<Result<(), SqlError>>>,
    stop: Shutdown,
    /// The position for keepalives: every commit that ends at or before it has been sent.
    complete: StreamPosition,
    /// The value of `wal_sender_timeout`.
    timeout: Duration,
    heard_at: Instant,
    /// Whether a keepalive has asked for a reply since the client was last heard.
    has_asked: bool,
    owes_keepalive: bool,
    sent_bytes: metrics::Counter,
}

impl Sender {
    pub(super) fn new(client: StorageClient, held: HeldSlot, decoding: Decoding, role: RoleId, timeout: Option<Duration>) -> Sender {
        let (complete, stop) = (held.slot.confirmed, Shutdown::new());
        let positions = Arc::new(Mutex::new(Positions::at(complete)));
        let keeper = threads::spawn_on_workers("keep a slot", keep(client, held, role, positions.clone(), stop.clone()).boxed());
        metrics::gauge!(SENDERS).increment(1);
        Sender {
            decoding,
            positions,
            keeper: keeper.fuse(),
            stop,
            complete,
            timeout: timeout.unwrap_or(Duration::MAX),
            heard_at: clock::now(),
            has_asked: false,
            owes_keepalive: true,
            sent_bytes: metrics::counter!("quire_replication_sent_bytes_total"),
        }
    }

    /// Returns the next CopyData messages for the client, possibly none. Without `has_room`, only an error completes the call. Cancel-safe.
    pub fn next(&mut self, has_room: bool) -> BoxFuture<'_, Result<Vec<u8>, SqlError>> {
        async move {
            loop {
                let (silence, half) = (clock::since(self.heard_at), self.timeout / 2);
                if silence >= self.timeout {
                    return Err(SqlError::new(sqlstate::CONNECTION_FAILURE, "terminating walsender process due to replication timeout"));
                }
                let asks = silence >= half && !self.has_asked;
                if has_room && (asks || self.owes_keepalive) {
                    (self.has_asked, self.owes_keepalive) = (self.has_asked || asks, false);
                    return Ok(keepalive(self.complete, asks));
                }
                let due = if silence < half { half } else { self.timeout };
                tokio::select! {
                    biased;
                    kept = &mut self.keeper => kept?,
                    chunk = self.decoding.next(), if has_room => {
                        let chunk = chunk?.ok_or_else(|| SqlError::internal("the decoder of an endless stream has ended"))?;
                        return Ok(self.pass(chunk));
                    }
                    () = clock::sleep((due - silence).min(CHECK_INTERVAL)) => {}
                }
            }
        }
        .boxed()
    }

    /// Records a chunk as sent and returns its bytes. A keepalive follows if the stream has advanced, also by commits that are not sent.
    fn pass(&mut self, mut chunk: Chunk) -> Vec<u8> {
        self.positions.lock().note_sent(&chunk);
        self.sent_bytes.increment(chunk.bytes.len() as u64);
        if let Some(progress) = chunk.progress.filter(|progress| progress.position > self.complete) {
            self.complete = progress.position;
            chunk.bytes.extend(keepalive(self.complete, false));
        }
        chunk.bytes
    }

    /// Handles the contents of a CopyData message from the client. Fails with 08P01 if they are malformed.
    pub fn receive(&mut self, data: &[u8]) -> Result<(), SqlError> {
        if let Some(status) = standby_status(data)? {
            self.positions.lock().note_flushed(status.flushed);
            self.owes_keepalive |= status.wants_reply;
        }
        (self.heard_at, self.has_asked) = (clock::now(), false);
        Ok(())
    }

    /// Confirms what the client has flushed, and releases the slot.
    pub fn finish(mut self: Box<Self>) -> BoxFuture<'static, Result<(), SqlError>> {
        self.stop.trigger();
        async move { if self.keeper.is_terminated() { Ok(()) } else { (&mut self.keeper).await } }.boxed()
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        metrics::gauge!(SENDERS).decrement(1);
    }
}

/// Holds a slot until `stop`, or until the role or the slot no longer allows the stream.
async fn keep(
    client: StorageClient,
    held: HeldSlot,
    role: RoleId,
    positions: Arc<Mutex<Positions>>,
    stop: Shutdown,
) -> Result<(), SqlError> {
    let kept: Result<(), SqlError> = async {
        loop {
            let is_last = clock::timeout(CHECK_INTERVAL, stop.triggered()).await.is_ok();
            let confirmation = positions.lock().take_confirmation();
            if let Some((position, restart)) = confirmation {
                held.confirm(position, restart).await?;
            }
            if is_last {
                return Ok(());
            }
            let view = client.snapshot().await.map_err(client_error)?;
            check_may_replicate(&view.catalog.access, role)?;
            held.state_in(&view)?;
        }
    }
    .await;
    held.release().await;
    kept
}

/// How far a stream has been sent, flushed by the client, and confirmed in the log.
struct Positions {
    /// The highest position that the client can have seen.
    sent: StreamPosition,
    flushed: StreamPosition,
    confirmed: StreamPosition,
    /// The points at which the slot may come to restart, in the order of the log.
    points: VecDeque<Progress>,
    overruns: Overruns,
}

impl Positions {
    fn at(confirmed: StreamPosition) -> Positions {
        Positions { sent: confirmed, flushed: confirmed, confirmed, points: VecDeque::new(), overruns: Overruns::default() }
    }

    fn note_sent(&mut self, chunk: &Chunk) {
        self.overruns.note_sent(chunk);
        let Some(progress) = chunk.progress else {
            self.sent = chunk.messages().map(|message| message.position).fold(self.sent, Ord::max);
            return;
        };
        self.sent = self.sent.max(progress.position);
        if self.points.back().is_some_and(|last| last.position == progress.position) {
            self.points.pop_back();
        }
        if self.points.len() == POINTS_MAX {
            self.points = self.points.iter().step_by(2).copied().collect();
        }
        self.points.push_back(progress);
    }

    /// Records the client's flush position. A position beyond what was sent must not confirm the commits that are sent later.
    fn note_flushed(&mut self, position: StreamPosition) {
        if let Some(reached) = self.overruns.reached(position) {
            self.flushed = self.flushed.max(reached.min(self.sent));
        }
    }

    /// Returns the position to confirm, with the last point at or before it, if the client has flushed more since the last call.
    fn take_confirmation(&mut self) -> Option<(StreamPosition, Option<Progress>)> {
        if self.flushed == self.confirmed {
            return None;
        }
        self.confirmed = self.flushed;
        self.overruns.forget_before(self.confirmed);
        let passed = self.points.partition_point(|point| point.position <= self.confirmed);
        self.points.drain(..passed.saturating_sub(1));
        Some((self.confirmed, self.points.front().copied().filter(|_| passed > 0)))
    }
}

/// The parts of a standby status update that a sender uses.
#[derive(Debug, PartialEq, Eq)]
struct StandbyStatus {
    flushed: StreamPosition,
    wants_reply: bool,
}

/// Parses a client's message. Returns `None` for hot standby feedback, which says only that the client is alive: it has no effect on a
/// logical slot.
fn standby_status(data: &[u8]) -> Result<Option<StandbyStatus>, SqlError> {
    let violation = |message: String| Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
    match data {
        // The positions written, flushed and applied, the client's time, and whether it wants a reply.
        [b'r', body @ ..] if body.len() >= 33 => {
            Ok(Some(StandbyStatus { flushed: StreamPosition((&body[8..]).get_u64()), wants_reply: body[32] != 0 }))
        }
        // The client's time, and two transaction ids with their epochs.
        [b'h', body @ ..] if body.len() >= 24 => Ok(None),
        [] | [b'r' | b'h', ..] => violation("insufficient data left in message".into()),
        [kind, ..] => violation(format!("unexpected message type \"{}\"", kind.escape_ascii())),
    }
}

/// Builds the CopyData message with a primary keepalive.
fn keepalive(position: StreamPosition, wants_reply: bool) -> Vec<u8> {
    let mut message = vec![b'd', 0, 0, 0, 22, b'k'];
    message.put_u64(position.0);
    message.put_u64(clock::wall().saturating_sub(PROTOCOL_EPOCH).as_micros() as u64);
    message.put_u8(wants_reply.into());
    message
}

#[cfg(test)]
mod tests {
    use quire_types::{LogTime, Lsn};

    use super::*;

    fn send(positions: &mut Positions, position: u64, lsn: u64) {
        let progress = Progress { position: StreamPosition(position), lsn: Lsn(lsn), at: LogTime(lsn) };
        positions.note_sent(&Chunk { progress: Some(progress), ..Chunk::default() });
    }

    /// Flushes up to a position, and returns the position that is confirmed and the LSN after which the slot restarts.
    fn flush(positions: &mut Positions, position: u64) -> Option<(u64, Option<u64>)> {
        positions.note_flushed(StreamPosition(position));
        positions.take_confirmation().map(|(confirmed, restart)| (confirmed.0, restart.map(|restart| restart.lsn.0)))
    }

    #[test]
    fn a_slot_restarts_before_what_is_confirmed_and_nothing_unsent_is_confirmed() {
        let mut positions = Positions::at(StreamPosition(100));
        for (position, lsn) in [(200, 1), (200, 2), (300, 3)] {
            send(&mut positions, position, lsn);
        }
        assert_eq!(flush(&mut positions, 0), None);
        assert_eq!(flush(&mut positions, 150), Some((150, None)));
        assert_eq!(flush(&mut positions, 299), Some((299, Some(2))));
        assert_eq!(flush(&mut positions, u64::MAX), Some((300, Some(3))));
        send(&mut positions, 400, 4);
        assert_eq!(flush(&mut positions, 300), None);
    }

    #[test]
    fn a_client_that_never_confirms_costs_bounded_memory() {
        let mut positions = Positions::at(StreamPosition(0));
        (1..=100_000).for_each(|lsn| send(&mut positions, lsn, lsn));
        assert!(positions.points.len() <= POINTS_MAX);
        assert!(matches!(flush(&mut positions, 99_000), Some((99_000, Some(98_000..=99_000)))));
    }

    #[test]
    fn short_and_unknown_messages_are_protocol_violations() {
        let status = [&b"r"[..], &9u64.to_be_bytes(), &7u64.to_be_bytes(), &[0; 16], &[1]].concat();
        assert_eq!(standby_status(&status), Ok(Some(StandbyStatus { flushed: StreamPosition(7), wants_reply: true })));
        assert_eq!(standby_status(&[b'h'; 25]), Ok(None));
        for wrong in (0..status.len()).map(|length| &status[..length]).chain([&[b'h'; 24][..], &[0; 40]]) {
            assert_eq!(standby_status(wrong).map_err(|error| error.code), Err("08P01"));
        }
    }
}
