//! One client of the proxy: its messages go to a node and the answers come back, and between transactions its session may move.
//!
//! A request that a node has been sent is never sent to another, unless it reads and writes nothing. When the node is lost, the proxy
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

use crate::frame::HEADER_BYTES;
use crate::proxy::Proxy;
use crate::proxy::balancer::Advice;
use crate::proxy::pipe::{Pipe, header};
use crate::proxy::requests::{HEAD_BYTES, Next, Requests, is_one_request, next_request, unknown_outcome};
use crate::proxy::upstream::{Refusal, Upstream, error_message};
use crate::relayed::{ANSWERED, CONTROL, ENDED, Hello, PIN, STATE, is_counted, state_entry};
use crate::serve::{Door, FAREWELL};
use crate::session_state::{LARGE_STATE, STATE_BYTES_MAX, State};
use crate::startup::shutting_down;

/// A side is not read while so much waits to be sent to the other, so a slow client holds its query back.
const BUFFERED_MAX: usize = 64 << 10;
const _: () = assert!(HEAD_BYTES <= BUFFERED_MAX, "the beginning of a message fits the buffer");
/// A parked session costs the proxy many times the size of its state. When the state has grown by so much, the session needs a node.
const PARKED_GROWTH_BYTES_MAX: usize = 256 << 10;
/// With a larger state a parked session needs a node too, while the state can still move: one request adds less than the difference.
const PARKED_STATE_BYTES_MAX: usize = STATE_BYTES_MAX - 32 * HEAD_BYTES;

/// The status in ReadyForQuery.
const IDLE: u8 = b'I';
const IN_BLOCK: u8 = b'T';
const FAILED: u8 = b'E';

struct Relay<'a> {
    door: &'a Door,
    proxy: &'a Proxy,
    hello: Hello,
    client: Pipe,
    state: State,
    /// As the client was last told; `None` before it has been greeted.
    status: Option<u8>,
    /// After an error of the proxy's own, the client's messages are dropped up to its Sync.
    is_skipping: bool,
    /// The session is to look whether it should move or end, when it is next at rest.
    should_look: bool,
    /// The requests under way have been sent to a second node.
    has_repeated: bool,
    /// Triggered by `pg_terminate_backend`. The node ends the session, unless the session is just leaving that node.
    terminate: Shutdown,
}

/// A session's stay on one node.
struct Stay {
    upstream: Upstream,
    requests: Requests,
    /// What the node has said of its next ReadyForQuery.
    answered: u64,
    pin: Option<String>,
    /// The node has sent more state than the proxy keeps, so the session cannot move any more.
    has_lost_state: bool,
    /// The size of the state when the session came to the node.
    first_state_bytes: usize,
    /// The rest of the node's current message is dropped, not passed to the client.
    drops_rest: bool,
    /// The client has got a part of an answer.
    is_answering: bool,
    is_copying_in: bool,
    /// The node has got the beginning of the client's current message, and so gets its rest.
    takes_rest: bool,
    /// The node ends the session on purpose.
    is_ended: bool,
    /// Of a parked session: bytes of the client's input that the proxy's own engine may have.
    allowance: usize,
}

enum Event {
    ClientGone,
    NodeGone,
    AtRest,
    NeedsCompute,
    InvalidLength,
}

/// The session is over. The client gets this last message, if there is one.
struct End(Option<Bytes>);

impl From<Refusal> for End {
    fn from(refusal: Refusal) -> End {
        End(Some(refusal.message))
    }
}

impl From<SqlError> for End {
    fn from(error: SqlError) -> End {
        End(Some(error_message(&error, "FATAL")))
    }
}

/// Counts a session for as long as it lives.
struct Counted;

impl Drop for Counted {
    fn drop(&mut self) {
        metrics::gauge!("quire_proxy_sessions").decrement(1);
    }
}

/// Serves a client that has been let in, until it leaves.
pub(crate) async fn run(door: &Arc<Door>, proxy: &Proxy, client: Pipe, hello: Hello) {
    metrics::gauge!("quire_proxy_sessions").increment(1);
    let _counted = Counted;
    let listed = door.engine.relayed_session(hello.pid);
    let (state, status, terminate) = (State::default(), None, listed.terminate.clone());
    let mut relay =
        Relay { door, proxy, hello, client, state, status, is_skipping: false, should_look: false, has_repeated: false, terminate };
    let Err(End(last)) = tokio::select! {
        ended = Box::pin(relay.serve()) => ended,
        () = door.stop.abandon.triggered() => Err(shutting_down().into()),
    };
    relay.client.output.extend_from_slice(&last.unwrap_or_default());
    if !matches!(clock::timeout(FAREWELL, relay.client.drain()).await, Ok(Ok(()))) {
        tracing::debug!("the client did not wait for the last message");
    }
}

impl Stay {
    fn new(upstream: Upstream, state: &State) -> Stay {
        let (requests, pin) = (Requests::default(), None);
        Stay {
            upstream,
            requests,
            answered: 0,
            pin,
            has_lost_state: false,
            first_state_bytes: state.bytes(),
            drops_rest: false,
            is_answering: false,
            is_copying_in: false,
            takes_rest: false,
            is_ended: false,
            allowance: 0,
        }
    }

    /// What keeps the session on its node.
    fn pin(&self) -> Option<&str> {
        self.pin.as_deref().or(self.has_lost_state.then_some(LARGE_STATE))
    }

    /// Whether a parked session may add to its state.
    fn has_room(&self, state: &State) -> bool {
        self.pin().is_none() && state.bytes() <= PARKED_STATE_BYTES_MAX.min(self.first_state_bytes + PARKED_GROWTH_BYTES_MAX)
    }

    fn is_parked(&self) -> bool {
        self.upstream.seat.is_none()
    }

    /// Completes when the node has left the list of nodes: it hangs, or its machine is gone.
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
        let (mut changes, drain, terminate) = (self.proxy.balancer.changes(), self.door.stop.drain.clone(), self.terminate.clone());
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
                    let _late = clock::timeout(FAREWELL, stay.upstream.pipe.drain()).await;
                    return Err(End(None));
                }
                Event::InvalidLength => return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "invalid message length").into()),
                Event::AtRest | Event::NeedsCompute if terminate.is_triggered() => return Err(terminated().into()),
                Event::AtRest if is_draining => return Err(shutting_down().into()),
                Event::AtRest => self.rebalance(stay).await,
                Event::NeedsCompute => self.wake(stay).await?,
                Event::NodeGone => self.recover(stay).await?,
            };
        }
    }

    /// On a node of the group, or else parked.
    async fn open_anywhere(&mut self) -> Result<Stay, End> {
        let upstream = match self.proxy.open(self.door, &self.hello, &self.state).await? {
            Some(upstream) => upstream,
            None => Upstream::here(self.door, &self.hello, &self.state).await?,
        };
        Ok(Stay::new(upstream, &self.state))
    }

    /// Moves the session if its node stops or has too many. A session that cannot be opened elsewhere stays, and tries again later.
    async fn rebalance(&mut self, mut stay: Stay) -> Stay {
        self.should_look = false;
        let may_move = stay.pin().is_none();
        let Some(seat) = stay.upstream.seat.as_mut().filter(|_| may_move) else { return stay };
        let moved = match seat.advice() {
            Advice::Stay => return stay,
            Advice::MoveTo(better) => Upstream::on(self.door, *better, &self.hello, &self.state).await,
            Advice::Park => Upstream::here(self.door, &self.hello, &self.state).await,
        };
        let Ok(upstream) = moved else {
            seat.stay();
            return stay;
        };
        metrics::counter!("quire_proxy_moves_total").increment(1);
        Stay::new(upstream, &self.state)
    }

    /// Moves a parked session to a node, for which it waits. If none comes, the request that waits fails.
    async fn wake(&mut self, parked: Stay) -> Result<Stay, End> {
        let woken = tokio::select! {
            woken = self.proxy.wake(self.door, &self.hello, &self.state) => woken?,
            () = self.door.engine.cancellation(self.hello.pid) => Err(SqlError::cancelled()),
            () = self.terminate.triggered() => return Err(terminated().into()),
        };
        let error = match woken {
            Ok(upstream) => return Ok(Stay::new(upstream, &self.state)),
            Err(error) => error,
        };
        // The refused request might end a block, or begin the one that the requests behind it are meant for.
        let has_sent_more = poll_fn(|context| Poll::Ready(self.client.poll_fill(context).is_ready())).await;
        if self.status != Some(IDLE) || has_sent_more || !is_one_request(&self.client.input) {
            return Err(error.into());
        }
        self.client.output.extend_from_slice(&error_message(&error, "ERROR"));
        match header(&self.client.input) {
            Some((b'Q' | b'F', length)) => {
                self.client.rest = length;
                self.tell_ready(IDLE);
            }
            _ => self.is_skipping = true,
        }
        Ok(parked)
    }

    /// Opens the session elsewhere after its node was lost, and answers what that node has not.
    async fn recover(&mut self, lost: Stay) -> Result<Stay, End> {
        // In the middle of a message nothing more can be said.
        if lost.is_ended || lost.upstream.pipe.rest > 0 {
            return Err(End(None));
        }
        if self.terminate.is_triggered() {
            return Err(if lost.requests.are_answered() { terminated() } else { unknown_outcome() }.into());
        }
        metrics::counter!("quire_proxy_lost_sessions_total").increment(1);
        lost.upstream.seat.iter().for_each(|seat| seat.avoid_node());
        let ended = |reason: String| match lost.requests.are_answered() {
            true => SqlError::new(sqlstate::ADMIN_SHUTDOWN, "terminating connection because its compute node is gone").with_detail(reason),
            false => unknown_outcome().with_detail(reason),
        };
        let Some(status) = self.status else { return Err(ended("The session was just being opened.".into()).into()) };
        if let Some(pin) = lost.pin() {
            return Err(ended(format!("The session cannot move to another node because of its {pin}.")).into());
        }
        // Parsing may take long.
        let loss = task::wait(async { lost.requests.loss(status != IDLE, &self.state) }).filter(|_| !lost.is_copying_in);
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

    /// Passes bytes both ways until something else is to be done. Neither way waits for the other: a client may write and read at once.
    fn poll_pass(&mut self, stay: &mut Stay, context: &mut Context<'_>) -> Poll<Event> {
        // The greeting comes together with the node's acceptance of the session.
        if self.pass_answers(stay).is_none() {
            return Poll::Ready(Event::NodeGone);
        }
        loop {
            // Before the next request: a busy client is at rest only for this moment.
            let is_at_rest = stay.requests.are_answered() && self.client.rest == 0 && !self.is_skipping && stay.upstream.pipe.rest == 0;
            if self.should_look && is_at_rest && self.status == Some(IDLE) && !stay.is_ended {
                return Poll::Ready(Event::AtRest);
            }
            if let Some(event) = self.pass_requests(stay) {
                return Poll::Ready(event);
            }
            // What the node has said before it was lost is still to be read, and the end of that tells of the loss.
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
            if stay.upstream.pipe.output.len() < BUFFERED_MAX && self.client.input.len() < BUFFERED_MAX && !has_read {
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

    fn pass_requests(&mut self, stay: &mut Stay) -> Option<Event> {
        loop {
            self.client.pass_rest(stay.takes_rest.then_some(&mut stay.upstream.pipe.output));
            stay.takes_rest &= self.client.rest > 0;
            let (kind, length) = header(&self.client.input).filter(|_| self.client.rest == 0)?;
            if length == 0 {
                return Some(Event::InvalidLength);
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
            // A client that sends ahead of the answers would never be at rest.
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
                    Next::Incomplete => return None,
                    Next::Chatter(bytes) if status == IDLE && stay.has_room(&self.state) => stay.allowance = bytes,
                    Next::Chatter(_) | Next::Work => return Some(Event::NeedsCompute),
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

    /// `None` if the node does not keep to the protocol.
    fn pass_answers(&mut self, stay: &mut Stay) -> Option<()> {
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
                // Only entries of the state are so long. Another message would be of a later version, which does not depend on it.
                if control != STATE || length > STATE_BYTES_MAX {
                    (node.rest, stay.drops_rest) = (length, true);
                    stay.has_lost_state |= control == STATE;
                    continue;
                }
            }
            let Some(message) = node.input.get(..length) else { return Some(()) };
            match (kind, message.get(HEADER_BYTES..)?) {
                (CONTROL, [STATE, entry @ ..]) => stay.has_lost_state |= !self.state.set(state_entry(entry)?),
                (CONTROL, [PIN, pin @ ..]) => stay.pin = (!pin.is_empty()).then(|| String::from_utf8_lossy(pin).into_owned()),
                (CONTROL, [ANSWERED, count @ ..]) => stay.answered = u64::from_be_bytes(count.try_into().ok()?),
                (CONTROL, [ENDED]) => stay.is_ended = true,
                // Of a later version, which does not depend on it.
                (CONTROL, _) => {}
                (b'Z', &[status]) => {
                    self.client.output.extend_from_slice(message);
                    stay.requests.answer(stay.answered);
                    (self.status, self.hello.lost_block, self.has_repeated) = (Some(status), None, false);
                    (stay.is_answering, stay.is_copying_in) = (false, false);
                }
                _ => {
                    self.client.output.extend_from_slice(message);
                    stay.is_copying_in |= kind == b'G';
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
