//! Moves a relayed session between transactions: to another compute node, into the proxy, and out of it.

use std::future::poll_fn;
use std::task::Poll;

use quire_error::sqlstate;
use quire_sql::{SqlError, asks_for_replication, terminated};

use super::{End, Event, IDLE, NodeSession, Relay};
use crate::proxy::balancer::MoveDecision;
use crate::proxy::pipe::header;
use crate::proxy::requests::is_one_request;
use crate::proxy::upstream::{Upstream, error_message};
use crate::relayed::{HAND_OVER, RESUME, put_control};
use crate::session_state::State;

/// A node's answer to [`HAND_OVER`], while it arrives.
#[derive(Default)]
pub(super) struct Handover {
    pub(super) entries: State,
    /// Whether an entry has exceeded the proxy's limit.
    pub(super) lacks_entry: bool,
    /// Whether the session can move; `None` until the answer is complete.
    pub(super) can_move: Option<bool>,
}

impl Relay<'_> {
    /// Opens the session on a compute node of its group, or in the proxy's own engine if the group has no node. A replication connection
    /// could never leave the proxy again, so it waits for a node.
    pub(super) async fn open_anywhere(&mut self) -> Result<NodeSession, End> {
        let upstream = match self.proxy.open(self.shared, &self.hello, &self.state).await? {
            Some(upstream) => upstream,
            None if asks_for_replication(&self.hello.parameters) => self.proxy.wake(self.shared, &self.hello, &self.state).await??,
            None => Upstream::here(self.shared, &self.hello, &self.state).await?,
        };
        Ok(NodeSession::new(upstream, &self.state))
    }

    /// Moves the session if its node is draining or has too many sessions. If it cannot be opened elsewhere, it stays and retries later. A
    /// pinned session moves only off a draining node, and a replication connection never.
    pub(super) async fn rebalance(&mut self, mut stay: NodeSession) -> NodeSession {
        self.should_look = false;
        if asks_for_replication(&self.hello.parameters) {
            return stay;
        }
        let is_pinned = stay.pin().is_some();
        let Some(seat) = stay.upstream.seat.as_mut().filter(|seat| !is_pinned || seat.is_draining()) else { return stay };
        let to = match seat.advice() {
            MoveDecision::Stay => return stay,
            MoveDecision::MoveTo(better) => Some(*better),
            MoveDecision::Park => None,
        };
        let moved = match (self.fetch_pinned(&mut stay).await, to) {
            (false, _) => None,
            (true, Some(better)) => Upstream::on(self.shared, better, &self.hello, &self.state).await.ok(),
            (true, None) => Upstream::here(self.shared, &self.hello, &self.state).await.ok(),
        };
        let Some(upstream) = moved else {
            self.stay_on(&mut stay);
            return stay;
        };
        metrics::counter!("quire_proxy_moves_total").increment(1);
        self.settle(stay, upstream).await
    }

    /// Adds what pins the session to its state, from its node. Returns whether the session can move. Either [`Relay::settle`] or
    /// [`Relay::stay_on`] must follow, because the node waits for the decision.
    async fn fetch_pinned(&mut self, stay: &mut NodeSession) -> bool {
        if stay.pin().is_none() {
            return true;
        }
        if !stay.upstream.hands_over || stay.has_lost_state {
            return false;
        }
        put_control(&mut stay.upstream.pipe.output, HAND_OVER, &[]);
        stay.handover = Some(Handover::default());
        let gone = stay.gone();
        // Any other event is the end of one of the two connections, which the relay meets again.
        let is_complete = tokio::select! {
            biased;
            event = poll_fn(|context| self.poll_pass(stay, context)) => matches!(event, Event::Handed),
            () = gone => false,
        };
        let Some(handover) = stay.handover.as_mut().filter(|_| is_complete) else { return false };
        self.state.pinned = std::mem::take(&mut handover.entries).into_entries();
        handover.can_move == Some(true) && !handover.lacks_entry
    }

    /// Lets the session go on where it is, after a move has failed.
    fn stay_on(&mut self, stay: &mut NodeSession) {
        self.state.pinned.clear();
        stay.upstream.seat.iter_mut().for_each(|seat| seat.stay());
        if stay.handover.take().is_some() {
            put_control(&mut stay.upstream.pipe.output, RESUME, &[]);
        }
    }

    /// Completes a move to a node that has opened the session.
    async fn settle(&mut self, left: NodeSession, upstream: Upstream) -> NodeSession {
        self.state.pinned.clear();
        left.upstream.leave().await;
        // The new node may be lost before it has reported the pin itself.
        NodeSession { pin: left.pin, ..NodeSession::new(upstream, &self.state) }
    }

    /// Waits for a compute node and moves a session that the proxy holds to that node. If no node becomes available, the pending request
    /// fails.
    pub(super) async fn wake(&mut self, mut parked: NodeSession) -> Result<NodeSession, End> {
        if !self.fetch_pinned(&mut parked).await {
            return Err(SqlError::new(sqlstate::ADMIN_SHUTDOWN, "terminating connection because the session cannot leave the proxy").into());
        }
        let woken = tokio::select! {
            woken = self.proxy.wake(self.shared, &self.hello, &self.state) => woken?,
            () = self.shared.engine.cancellation(self.hello.pid) => Err(SqlError::cancelled()),
            () = self.terminate.triggered() => return Err(terminated().into()),
        };
        let error = match woken {
            Ok(upstream) => {
                // The request runs before the session may be asked to make room again.
                self.should_look = false;
                return Ok(self.settle(parked, upstream).await);
            }
            Err(error) => error,
        };
        self.stay_on(&mut parked);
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
}
