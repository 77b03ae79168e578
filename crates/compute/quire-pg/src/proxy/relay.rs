//! Relays one client's messages to a compute node and back. Between transactions, the session may move to another node.
//!
//! A request that was sent to one node is never sent to another, unless it reads and writes nothing. When the node is lost, the proxy
//! answers with an error in its place.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_kit::{Shutdown, clock, task};
use quire_sql::{SqlError, terminated};

use crate::frame::{HEADER_BYTES, invalid_type};
use crate::proxy::Proxy;
use crate::proxy::pipe::{Pipe, header};
use crate::proxy::requests::{HEAD_BYTES, NextRequest, Requests, next_request, unknown_outcome};
use crate::proxy::upstream::{OpenError, Upstream, error_message};
use crate::relayed::{ANSWERED, CONTROL, ENDED, HANDED, Hello, PIN, PINNED_STATE, STATE, is_counted, state_entry};
use crate::serve::{CLOSE_TIMEOUT, ServerState};
use crate::session_state::{LARGE_STATE, STATE_BYTES_MAX, State};
use crate::startup::{shutting_down, stream_interrupted};

mod moves;

use moves::Handover;

/// The backpressure limit of a relay: one side is not read while this many bytes wait to be sent to the other.
const BUFFERED_MAX: usize = 64 << 10;
const _: () = assert!(HEAD_BYTES <= BUFFERED_MAX, "the beginning of a message fits the buffer");
/// How much the state of a parked session (one that the proxy holds without a compute node) may grow before the session needs a node. A
/// parked session costs the proxy many times the size of its state.
const PARKED_GROWTH_BYTES_MAX: usize = 256 << 10;
/// The state size above which a parked session (one that the proxy holds without a compute node) needs a node. It leaves room for what one
/// request can add, so the state can still move.
const PARKED_STATE_BYTES_MAX: usize = STATE_BYTES_MAX - 32 * HEAD_BYTES;

/// The transaction status byte of ReadyForQuery outside a transaction block.
const IDLE: u8 = b'I';
const IN_BLOCK: u8 = b'T';
const FAILED: u8 = b'E';

struct Relay<'a> {
    shared: &'a ServerState,
    proxy: &'a Proxy,
    hello: Hello,
    client: Pipe,
    state: State,
    /// The transaction status in the last ReadyForQuery sent to the client, or `None` before the first.
    status: Option<u8>,
    /// Whether the client's messages are discarded up to its next Sync, after an error raised by the proxy itself.
    is_skipping: bool,
    /// Whether the proxy must check, when the session is next idle, if it should move to another compute node or end.
    should_look: bool,
    /// Whether the client's unanswered requests have already been resent to a second compute node after the first was lost.
    has_repeated: bool,
    /// Triggered by `pg_terminate_backend`. The node ends the session, unless the session is just leaving that node.
    terminate: Shutdown,
}

/// The proxy's relay state for the time that a session spends on one compute node.
struct NodeSession {
    upstream: Upstream,
    requests: Requests,
    /// The number of client messages that the node's next ReadyForQuery answers, as the node reported it.
    answered: u64,
    pin: Option<String>,
    /// Whether the node sent more session state than the proxy keeps, so that the session can no longer move.
    has_lost_state: bool,
    /// The size of the session's state when the session arrived on the node.
    first_state_bytes: usize,
    /// Whether the rest of the node's current message is discarded instead of forwarded to the client.
    drops_rest: bool,
    /// Whether the client has received part of a response.
    is_answering: bool,
    is_copying_in: bool,
    /// Whether the session streams a replication slot, so that both sides send at any time.
    is_streaming: bool,
    /// Whether the rest of the client's current message must be forwarded, because the node received its beginning.
    takes_rest: bool,
    /// Whether the node is ending the session deliberately.
    is_ended: bool,
    /// For a session that the proxy holds without a compute node, the bytes of client input that may be forwarded to the proxy's own SQL
    /// engine.
    allowance: usize,
    /// Set from the request for what pins the session until the session has moved or stays.
    handover: Option<Handover>,
}

enum Event {
    ClientGone,
    NodeGone,
    AtRest,
    NeedsCompute,
    /// The proxy drains, and a replication stream, which would never come to rest, is between two messages.
    StreamDrained,
    /// The node has answered the request for what pins the session.
    Handed,
    InvalidLength,
    /// The client has sent a message with the type of control messages.
    InvalidType,
}

/// The end of a relayed session, with an optional last message for the client.
struct End(Option<Bytes>);

impl From<OpenError> for End {
    fn from(refusal: OpenError) -> End {
        End(Some(refusal.message))
    }
}

impl From<SqlError> for End {
    fn from(error: SqlError) -> End {
        End(Some(error_message(&error, "FATAL")))
    }
}

/// A guard that decrements the gauge of proxy sessions when dropped.
struct ConnectionGuard;

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        metrics::gauge!("quire_proxy_sessions").decrement(1);
    }
}

/// Relays an authenticated client's session until it ends.
pub(crate) async fn run(shared: &Arc<ServerState>, proxy: &Proxy, client: Pipe, hello: Hello) {
    metrics::gauge!("quire_proxy_sessions").increment(1);
    let _counted = ConnectionGuard;
    let listed = shared.engine.relayed_session(hello.pid, &hello.database);
    let (state, status, terminate) = (State::default(), None, listed.terminate.clone());
    let mut relay =
        Relay { shared, proxy, hello, client, state, status, is_skipping: false, should_look: false, has_repeated: false, terminate };
    let Err(End(last)) = tokio::select! {
        ended = Box::pin(relay.serve()) => ended,
        () = shared.stop.abandon.triggered() => Err(shutting_down().into()),
    };
    relay.client.output.extend_from_slice(&last.unwrap_or_default());
    if !matches!(clock::timeout(CLOSE_TIMEOUT, relay.client.drain()).await, Ok(Ok(()))) {
        tracing::debug!("the client did not wait for the last message");
    }
}

impl NodeSession {
    fn new(upstream: Upstream, state: &State) -> NodeSession {
        let (requests, pin) = (Requests::default(), None);
        NodeSession {
            upstream,
            requests,
            answered: 0,
            pin,
            has_lost_state: false,
            first_state_bytes: state.bytes(),
            drops_rest: false,
            is_answering: false,
            is_copying_in: false,
            is_streaming: false,
            takes_rest: false,
            is_ended: false,
            allowance: 0,
            handover: None,
        }
    }

    /// Returns the reason why the proxy cannot move the session off its compute node, if there is one.
    fn pin(&self) -> Option<&str> {
        self.pin.as_deref().or(self.has_lost_state.then_some(LARGE_STATE))
    }

    /// Whether the proxy may keep serving a session without a compute node: nothing keeps the session from moving, and its state is small
    /// enough.
    fn has_room(&self, state: &State) -> bool {
        self.pin().is_none() && state.bytes() <= PARKED_STATE_BYTES_MAX.min(self.first_state_bytes + PARKED_GROWTH_BYTES_MAX)
    }

    fn is_parked(&self) -> bool {
        self.upstream.seat.is_none()
    }

    /// Returns a future that completes when the node has left the node list, because it hangs or its machine is gone.
    fn gone(&self) -> BoxFuture<'static, ()> {
        match self.upstream.seat.as_ref().map(|seat| seat.gone.clone()) {
            Some(gone) => async move { gone.triggered().await }.boxed(),
            None => std::future::pending().boxed(),
        }
    }
}

impl Relay<'_> {
    async fn serve(&mut self) -> Result<std::convert::Infallible, End> {
        self.proxy.check_group(&self.hello.group)?;
        let (mut changes, drain, terminate) = (self.proxy.balancer.changes(), self.shared.stop.drain.clone(), self.terminate.clone());
        let mut stay = self.open_anywhere().await?;
        loop {
            let (gone, is_draining, is_terminated) = (stay.gone(), drain.is_triggered(), terminate.is_triggered());
            self.should_look |= is_draining || is_terminated;
            let event = tokio::select! {
                biased;
                event = poll_fn(|context| self.poll_pass(&mut stay, context)) => event,
                () = gone => Event::NodeGone,
                () = drain.triggered(), if !is_draining => continue,
                () = terminate.triggered(), if !is_terminated => continue,
                _ = changes.changed() => {
                    self.should_look = true;
                    continue;
                }
            };
            stay = match event {
                Event::ClientGone => {
                    // A client may send a statement and leave without waiting for it.
                    let _late = clock::timeout(CLOSE_TIMEOUT, stay.upstream.pipe.drain()).await;
                    return Err(End(None));
                }
                Event::InvalidLength => return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "invalid message length").into()),
                Event::InvalidType => return Err(invalid_type(CONTROL).into()),
                Event::Handed => unreachable!("only a move awaits a handover, and ends it"),
                Event::AtRest | Event::NeedsCompute if terminate.is_triggered() => return Err(terminated().into()),
                Event::AtRest if is_draining => return Err(shutting_down().into()),
                Event::StreamDrained => return Err(stream_interrupted("the proxy is shutting down").into()),
                Event::AtRest => self.rebalance(stay).await,
                Event::NeedsCompute => self.wake(stay).await?,
                Event::NodeGone => self.recover(stay).await?,
            };
        }
    }

    /// Reopens the session elsewhere after its node was lost, and resends or fails the unanswered requests.
    async fn recover(&mut self, lost: NodeSession) -> Result<NodeSession, End> {
        if lost.is_ended {
            return Err(End(None));
        }
        let is_certain = lost.requests.are_answered() || lost.is_streaming;
        // The node may only stand still, and would then run the unanswered requests after the client has looked for their effect.
        let unknown = unknown_outcome(match &lost.upstream.seat {
            Some(seat) if !is_certain => self.shared.engine.fence(&seat.incarnated(), !seat.gone.is_triggered()).await,
            _ => true,
        });
        // No error can be sent in the middle of a message.
        if lost.upstream.pipe.rest > 0 {
            return Err(End(None));
        }
        if self.terminate.is_triggered() {
            return Err(if is_certain { terminated() } else { unknown }.into());
        }
        metrics::counter!("quire_proxy_lost_sessions_total").increment(1);
        lost.upstream.seat.iter().for_each(|seat| seat.avoid_node());
        if lost.is_streaming {
            return Err(stream_interrupted("its compute node is gone").into());
        }
        let ended = |reason: String| match is_certain {
            true => SqlError::new(sqlstate::ADMIN_SHUTDOWN, "terminating connection because its compute node is gone").with_detail(reason),
            false => unknown.clone().with_detail(reason),
        };
        let Some(status) = self.status else { return Err(ended("The session was just being opened.".into()).into()) };
        if let Some(pin) = lost.pin() {
            return Err(ended(format!("The session cannot move to another node because of its {pin}.")).into());
        }
        // Parsing may take long.
        let loss = task::wait(async { lost.requests.loss(status != IDLE, &self.state, &unknown) }).filter(|_| !lost.is_copying_in);
        let loss = loss.ok_or_else(|| ended("The proxy cannot tell whether the session is in a transaction.".into()))?;
        if loss.errors.is_empty() {
            self.hello.lost_block = (status != IDLE).then_some(status == IN_BLOCK);
        } else if loss.is_harmless && !lost.is_answering && !std::mem::replace(&mut self.has_repeated, true) {
            let again = BytesMut::from(&lost.requests.bytes()[..]);
            let later = std::mem::replace(&mut self.client.input, again);
            self.client.input.extend_from_slice(&later);
        } else {
            self.is_skipping = loss.is_unfinished;
            for (place, (error, is_in_block)) in loss.errors.iter().enumerate() {
                let status = if *is_in_block { FAILED } else { IDLE };
                self.client.output.extend_from_slice(&error_message(error, "ERROR"));
                (self.status, self.hello.lost_block) = (Some(status), is_in_block.then_some(false));
                if !loss.is_unfinished || place + 1 < loss.errors.len() {
                    self.tell_ready(status);
                }
            }
        }
        drop(lost);
        self.open_anywhere().await
    }

    fn tell_ready(&mut self, status: u8) {
        self.client.output.extend_from_slice(&[b'Z', 0, 0, 0, 5, status]);
    }

    /// Forwards bytes in both directions until an event needs handling. Neither direction waits for the other, because a client may write
    /// and read at once.
    fn poll_pass(&mut self, stay: &mut NodeSession, context: &mut Context<'_>) -> Poll<Event> {
        // The greeting comes together with the node's acceptance of the session.
        if self.pass_answers(stay).is_none() {
            return Poll::Ready(Event::NodeGone);
        }
        loop {
            // Check before forwarding the next request: a busy client is idle only at this moment.
            let is_at_rest = stay.requests.are_answered() && self.client.rest == 0 && !self.is_skipping && stay.upstream.pipe.rest == 0;
            let event = match &stay.handover {
                Some(handover) => handover.can_move.map(|_| Event::Handed),
                None if self.should_look && is_at_rest && self.status == Some(IDLE) && !stay.is_ended => Some(Event::AtRest),
                None if stay.is_streaming && stay.upstream.pipe.rest == 0 && self.shared.stop.drain.is_triggered() => {
                    Some(Event::StreamDrained)
                }
                None => self.pass_requests(stay),
            };
            if let Some(event) = event {
                return Poll::Ready(event);
            }
            // Input from a lost node must still be read; its end of stream reports the loss.
            if let Poll::Ready(Err(_)) = stay.upstream.pipe.poll_drain(context) {
                stay.upstream.pipe.output.clear();
            }
            let mut has_read = false;
            if self.client.output.len() < BUFFERED_MAX
                && let Poll::Ready(read) = stay.upstream.pipe.poll_fill(context)
            {
                if read.is_err() || self.pass_answers(stay).is_none() {
                    return Poll::Ready(Event::NodeGone);
                }
                has_read = true;
            }
            let was_full = self.client.output.len() >= BUFFERED_MAX;
            if let Poll::Ready(Err(_)) = self.client.poll_drain(context) {
                return Poll::Ready(Event::ClientGone);
            }
            // A stream that never pauses must not keep the client's confirmations from its node.
            if stay.upstream.pipe.output.len() < BUFFERED_MAX && self.client.input.len() < BUFFERED_MAX && (!has_read || stay.is_streaming)
            {
                match self.client.poll_fill(context) {
                    Poll::Ready(Ok(())) => has_read = true,
                    Poll::Ready(Err(_)) => return Poll::Ready(Event::ClientGone),
                    Poll::Pending => {}
                }
            }
            let has_made_room = was_full && self.client.output.len() < BUFFERED_MAX;
            if !has_read && !has_made_room {
                return Poll::Pending;
            }
        }
    }

    fn pass_requests(&mut self, stay: &mut NodeSession) -> Option<Event> {
        loop {
            self.client.pass_rest(stay.takes_rest.then_some(&mut stay.upstream.pipe.output));
            stay.takes_rest &= self.client.rest > 0;
            let (kind, length) = header(&self.client.input).filter(|_| self.client.rest == 0)?;
            if length == 0 {
                return Some(Event::InvalidLength);
            }
            if kind == CONTROL {
                return Some(Event::InvalidType);
            }
            if kind == b'X' {
                stay.upstream.pipe.output.extend_from_slice(&[b'X', 0, 0, 0, 4]);
                if stay.requests.are_answered() {
                    return Some(Event::ClientGone);
                }
                // The node answers what came before, and then closes the connection.
                (stay.is_ended, self.client.rest) = (true, length);
                self.client.pass_rest(None);
                continue;
            }
            // Outside a request the node would ignore what is left of a COPY, and would have nothing to flush.
            if self.is_skipping || !is_counted(kind) && stay.requests.are_answered() {
                self.client.rest = length;
                self.client.pass_rest(None);
                if kind == b'S' && std::mem::take(&mut self.is_skipping) {
                    self.tell_ready(self.status.unwrap_or(IDLE));
                }
                continue;
            }
            // Hold the request back: a client that pipelines its requests would otherwise never be idle.
            if self.should_look
                && self.status == Some(IDLE)
                && is_counted(kind)
                && !stay.is_copying_in
                && stay.requests.await_whole_answer()
            {
                return None;
            }
            if stay.is_parked() && stay.allowance == 0 {
                // The proxy may answer the request itself, so the client must have taken the earlier answers.
                let status = self.status.filter(|_| stay.requests.are_answered() && self.client.output.len() < BUFFERED_MAX)?;
                match next_request(&self.client.input, &self.state) {
                    NextRequest::Incomplete => return None,
                    NextRequest::Lightweight(bytes) if status == IDLE && stay.has_room(&self.state) => stay.allowance = bytes,
                    NextRequest::Lightweight(_) | NextRequest::Work => return Some(Event::NeedsCompute),
                }
            }
            let head = length.min(HEAD_BYTES);
            stay.upstream.pipe.output.extend_from_slice(self.client.input.get(..head)?);
            if is_counted(kind) {
                // A slice would keep the whole buffer alive until the answer.
                stay.requests.note(Bytes::copy_from_slice(&self.client.input[..head]));
            }
            self.client.input.advance(head);
            (self.client.rest, stay.allowance) = (length - head, stay.allowance.saturating_sub(length));
            stay.takes_rest = true;
        }
    }

    /// Forwards the node's buffered messages to the client and handles its control messages. Returns `None` on a protocol violation.
    fn pass_answers(&mut self, stay: &mut NodeSession) -> Option<()> {
        loop {
            let node = &mut stay.upstream.pipe;
            node.pass_rest((!stay.drops_rest).then_some(&mut self.client.output));
            let Some((kind, length)) = header(&node.input).filter(|_| node.rest == 0) else { return Some(()) };
            if length > BUFFERED_MAX && kind != CONTROL {
                (node.rest, stay.drops_rest, stay.is_answering) = (length, false, true);
                continue;
            }
            if length > BUFFERED_MAX {
                let Some(&control) = node.input.get(HEADER_BYTES) else { return Some(()) };
                // Only state entries are this long. Any other control message comes from a later version, and is safe to ignore.
                if !matches!(control, STATE | PINNED_STATE) || length > STATE_BYTES_MAX {
                    (node.rest, stay.drops_rest) = (length, true);
                    stay.handover.iter_mut().for_each(|handover| handover.lacks_entry |= control == PINNED_STATE);
                    stay.has_lost_state |= control == STATE;
                    continue;
                }
            }
            let Some(message) = node.input.get(..length) else { return Some(()) };
            match (kind, message.get(HEADER_BYTES..)?) {
                (CONTROL, [STATE, entry @ ..]) => stay.has_lost_state |= !self.state.set(state_entry(entry)?),
                (CONTROL, [PIN, pin @ ..]) => stay.pin = (!pin.is_empty()).then(|| String::from_utf8_lossy(pin).into_owned()),
                (CONTROL, [ANSWERED, count @ ..]) => stay.answered = u64::from_be_bytes(count.try_into().ok()?),
                (CONTROL, [PINNED_STATE, entry @ ..]) if let Some(handover) = &mut stay.handover => {
                    handover.lacks_entry |= !handover.entries.set(state_entry(entry)?);
                }
                (CONTROL, [HANDED, can_move]) if let Some(handover) = &mut stay.handover => handover.can_move = Some(*can_move == 1),
                (CONTROL, [ENDED]) => stay.is_ended = true,
                // A control message of a later version, which is safe to ignore.
                (CONTROL, _) => {}
                (b'Z', &[status]) => {
                    self.client.output.extend_from_slice(message);
                    stay.requests.answer(stay.answered);
                    (self.status, self.hello.lost_block, self.has_repeated) = (Some(status), None, false);
                    (stay.is_answering, stay.is_copying_in, stay.is_streaming) = (false, false, false);
                }
                _ => {
                    self.client.output.extend_from_slice(message);
                    stay.is_copying_in |= kind == b'G';
                    stay.is_streaming |= kind == b'W';
                    stay.is_answering = true;
                }
            }
            node.input.advance(length);
            if length > BUFFERED_MAX {
                // The buffer has grown to the size of the entry.
                node.input = BytesMut::from(&node.input[..]);
            }
        }
    }
}
