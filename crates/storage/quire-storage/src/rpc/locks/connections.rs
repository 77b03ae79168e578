//! The compute nodes' connections for locks, and how their locks survive the leader.
//!
//! The log lists connections, not locks. A new leader begins with a grace period, in which listed connections reclaim their locks while
//! commits and requests for locks wait. A leader removes a connection from the list, which is to expel it, before any of its locks goes to
//! another. So a connection that the log lists has held its locks without a gap.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use prost::Message;
use quire_kit::clock::{self, Instant};
use quire_kit::random;
use quire_log::Level;
use quire_proto::v1::lock_event::{Event, Listed};
use quire_proto::{Malformed, decode_rows, v1};
use quire_types::{LockName, Lsn, TableId, TxnId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;

use super::transactions::{named, owner_id};
use super::{LOOK_INTERVAL, LockService, Replies, State};
use crate::environment::Safeguard;
use crate::locks::{Claim, ClientId, Session};
use crate::raft::Leadership;
use crate::replica::PublishedState;
use crate::rpc::directory::DirectoryService;
use crate::rpc::{parts, propose_status};
use crate::writer_lease::Recall;

/// The number of liveness checks without a request, about 3.5 s, after which a compute node loses its locks. Checks are counted instead of
/// time, so that a stalled leader does not blame the node.
const SILENT_LOOKS_MAX: u32 = 35;
/// The number of such checks after which the node is expelled, so that proxies tell its clients before others get their locks.
const GIVEN_UP_LOOKS: u32 = 30;
/// The number of liveness checks for which a listed connection whose stream has ended keeps its locks. Usually its node has died.
const DETACHED_LOOKS_MAX: u32 = 5;
/// The least time that listed connections get to reclaim their locks from a new leader.
const GRACE_MIN: Duration = Duration::from_secs(1);
/// The grace period lasts at least until the last leader has been silent for this long. By then a compute node that reaches no leader has
/// ended the sessions that held locks, which it does after two seconds.
const GRACE_AFTER_SILENCE: Duration = Duration::from_millis(2100);
/// The interval at which a request checks whether the grace period is over.
const OPEN_INTERVAL: Duration = Duration::from_millis(2);

/// Whether the lock service grants locks and lets commits pass.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// This node does not lead, or has not applied the entries of earlier leaders yet.
    #[default]
    Closed,
    /// The listed connections in `awaited` may still reclaim their locks.
    Grace {
        awaited: BTreeSet<ClientId>,
        until: Instant,
    },
    /// These connections have missed the grace period, and the log does not say so yet.
    Expelling(BTreeSet<ClientId>),
    Open,
    /// This node has been shut down.
    Stopped,
}

/// Whether the log lists a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Listing {
    /// The connection's node cannot reclaim locks.
    Never,
    /// The connection is to be listed once the log's level allows it.
    Wanted,
    /// An entry that lists the connection may be in the log.
    Proposed,
    Listed,
    /// The connection takes no more requests, and keeps its locks until the log has expelled it.
    Expelling,
}

/// A compute node's connection to the lock service.
pub(super) struct Node {
    /// The node's event channel, or `None` after its stream has ended. It is unbounded because there is at most one event per wait and per
    /// cached lock.
    events: Option<mpsc::UnboundedSender<Result<v1::LockEvent, Status>>>,
    /// The node's id in the list of compute nodes, or 0.
    peer: u64,
    listing: Listing,
    epoch: u64,
    /// The sequence number of the node's last message with lock operations.
    pub(super) sequence: u64,
    /// The epoch and the sequence number of the last message that got the node the keys delegated.
    pub(super) delegated_in: (u64, u64),
    pub(super) silent_looks: u32,
    /// A reference count of the node's requests that have arrived but are not processed yet.
    requests: Arc<()>,
    /// The LSN of the last snapshot sent to the node.
    sent_lsn: Lsn,
    /// The tables whose rows the node wanted with its last snapshot.
    interest: Option<Arc<v1::Interest>>,
}

impl Node {
    pub(super) fn tell(&self, event: Event) {
        // Sending fails only if the node has disconnected.
        let _gone = self.events.as_ref().map(|events| events.send(Ok(message_of(event))));
    }

    pub(super) fn revoke(&self, table: TableId) {
        self.tell(Event::Revoke(table.0));
    }

    pub(super) fn end(mut self, why: &Status) {
        self.end_stream(why);
    }

    fn end_stream(&mut self, why: &Status) {
        let _gone = self.events.take().map(|events| events.send(Err(why.clone())));
    }

    fn may_be_listed(&self) -> bool {
        !matches!(self.listing, Listing::Never | Listing::Wanted)
    }
}

/// A guard that detaches a compute node's connection when the event stream of this epoch is dropped.
struct StreamGuard {
    state: Arc<Mutex<State>>,
    leadership: Leadership,
    client: ClientId,
    epoch: u64,
}

impl StreamGuard {
    /// Returns the LSN of the node's last snapshot and the changes since, if they are small. Sent with a grant, they save the next holder
    /// of a contended row a round trip.
    fn next_snapshot(&self, published: &PublishedState) -> Option<(Lsn, v1::SnapshotReply)> {
        let (from, interest) = self.state.lock().nodes.get(&self.client).map(|node| (node.sent_lsn, node.interest.clone()))?;
        let snapshot = parts::small(published, &published.log_name()?, from, interest.as_deref())?;
        self.state.lock().note_snapshot(self.client, Lsn(snapshot.lsn), interest);
        Some((from, snapshot))
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        if state.leadership == Some(self.leadership) && state.attached(self.client, self.epoch).is_some() {
            state.detach(self.client, &Status::cancelled("the stream of events has ended"));
        }
    }
}

fn message_of(event: Event) -> v1::LockEvent {
    v1::LockEvent { recalls_by_lsn: matches!(event, Event::RecallLease(_)), event: Some(event) }
}

impl State {
    /// Returns a connection if its event stream of this epoch is open.
    pub(super) fn attached(&mut self, client: ClientId, epoch: u64) -> Option<&mut Node> {
        self.nodes.get_mut(&client).filter(|node| node.epoch == epoch && node.events.is_some())
    }

    pub(super) fn is_listed(&self, client: ClientId) -> bool {
        self.nodes.get(&client).is_some_and(|node| node.listing == Listing::Listed)
    }

    /// Asks the holder of the writer lease to stop using older views.
    pub(super) fn recall(&self, Recall { holder, lsn }: Recall) {
        self.nodes.get(&ClientId(holder)).into_iter().for_each(|node| node.tell(Event::RecallLease(lsn.0)));
    }

    /// Whether a transaction holds locks that order writers, and would lose them with this leader.
    pub(super) fn has_unlisted_writers(&self) -> bool {
        self.nodes.keys().any(|client| !self.is_listed(*client) && self.table.has_writers(*client))
    }

    /// Ends a connection's event stream. A listed connection keeps its locks for a moment, and any other loses them.
    pub(super) fn detach(&mut self, client: ClientId, why: &Status) {
        match self.nodes.get_mut(&client).filter(|node| node.may_be_listed()) {
            Some(node) => {
                node.end_stream(why);
                node.silent_looks = 0;
            }
            None => self.close(client, Some(why)),
        }
    }

    /// Takes a connection's locks away: at once, or when the log has expelled it.
    fn expel(&mut self, client: ClientId, why: &Status) {
        self.detach(client, why);
        self.nodes.get_mut(&client).into_iter().for_each(|node| node.listing = Listing::Expelling);
    }

    fn note_snapshot(&mut self, client: ClientId, lsn: Lsn, interest: Option<Arc<v1::Interest>>) {
        if let Some(node) = self.nodes.get_mut(&client) {
            (node.sent_lsn, node.interest) = (node.sent_lsn.max(lsn), interest);
        }
    }

    /// Expels the connections whose stream has ended, and those that are silent while others may wait for them.
    fn expel_lost_nodes(&mut self, directory: &DirectoryService) {
        let mut lost = vec![];
        for (client, node) in self.nodes.iter_mut().filter(|(_, node)| node.listing != Listing::Expelling) {
            let is_attached = node.events.is_some();
            let is_silent = !is_attached || Arc::strong_count(&node.requests) == 1 && self.table.depends_on(*client);
            node.silent_looks = if is_silent { node.silent_looks + 1 } else { 0 };
            if is_attached && node.silent_looks == GIVEN_UP_LOOKS {
                let name = directory.give_up(node.peer);
                tracing::warn!(node = name, connection = client.0, "a compute node is silent and loses its locks");
            }
            if node.silent_looks > if is_attached { SILENT_LOOKS_MAX } else { DETACHED_LOOKS_MAX } {
                lost.push((*client, is_attached));
            }
        }
        for (client, is_attached) in lost {
            if is_attached {
                metrics::counter!("quire_storage_silent_lock_holders_total").increment(1);
            }
            self.expel(client, &Status::deadline_exceeded("the compute node was silent for too long"));
        }
    }

    /// Returns the rest of the grace period, if one is running.
    fn grace_left(&self) -> Option<Duration> {
        let Phase::Grace { until, .. } = &self.phase else { return None };
        Some(until.saturating_duration_since(clock::now()))
    }

    fn end_grace_if_due(&mut self) {
        if let Phase::Grace { awaited, until } = &mut self.phase
            && clock::now() >= *until
        {
            tracing::info!(connections = awaited.len(), "compute nodes have not reclaimed their locks in time");
            self.phase = Phase::Expelling(std::mem::take(awaited));
        }
    }

    /// Returns the connections that the log is to expel.
    fn expelling(&self) -> Vec<ClientId> {
        let late = if let Phase::Expelling(late) = &self.phase { Some(late) } else { None };
        let lost = self.nodes.iter().filter(|(_, node)| node.listing == Listing::Expelling).map(|(client, _)| client);
        late.into_iter().flatten().chain(lost).copied().collect()
    }
}

impl LockService {
    /// Starts a leadership with a grace period for the connections that the log lists.
    pub(super) fn begin_grace(&self, state: &mut State, leadership: Leadership) {
        let awaited: BTreeSet<ClientId> = self.replica.published().lock_connections().into_iter().map(ClientId).collect();
        let now = clock::now();
        let last_heard = self.replica.log_lease.as_ref().map(|lease| lease.earlier_until).or_else(|| self.promise.last_heard());
        let until = last_heard.map_or(now, |heard| heard + GRACE_AFTER_SILENCE).max(now + GRACE_MIN);
        (state.leadership, state.leads_since) = (Some(leadership), Some(now));
        state.phase = if awaited.is_empty() { Phase::Open } else { Phase::Grace { awaited, until } };
    }

    /// Waits until this node's grace period is over, and returns its leadership. Fails if this node does not lead.
    pub(crate) async fn opened(&self) -> Result<Leadership, Status> {
        loop {
            if let State { phase: Phase::Open, leadership: Some(leadership), .. } = *self.current()? {
                return Ok(leadership);
            }
            clock::sleep(OPEN_INTERVAL).await;
        }
    }

    /// Opens a new connection, and has the log list it if both the node and the log's level allow that.
    pub(super) async fn open_connection(&self, can_reclaim: bool, peer: u64) -> Result<Replies<v1::LockEvent>, Status> {
        if self.closing.is_triggered() {
            return Err(Status::unavailable("this node stops"));
        }
        let level = self.replica.published().agreed().level();
        if level < Level::SEVENTH {
            return Ok(only(Event::Connected(0)));
        }
        let client = ClientId(random::u64().max(1));
        let listing = match can_reclaim && self.forget_percent == 0 {
            true if level >= Level::TENTH => Listing::Proposed,
            true => Listing::Wanted,
            false => Listing::Never,
        };
        let events = {
            let mut state = self.current()?;
            let events = self.attach_stream(&mut state, client, peer, 0, listing)?;
            state
                .nodes
                .get(&client)
                .filter(|node| !node.may_be_listed())
                .into_iter()
                .for_each(|node| node.tell(Event::Connected(client.0)));
            events
        };
        if listing == Listing::Proposed {
            self.list_connection(client).await?;
        }
        Ok(events)
    }

    /// Has the log list a connection, and then tells the connection's node.
    async fn list_connection(&self, client: ClientId) -> Result<(), Status> {
        self.replica.propose_attach(client.0).await.map_err(propose_status)?;
        let mut state = self.current()?;
        let leadership = state.leadership.map(Into::into);
        if let Some(node) = state.nodes.get_mut(&client).filter(|node| node.listing == Listing::Proposed) {
            node.listing = Listing::Listed;
            node.tell(Event::Listed(Listed { connection: client.0, leadership }));
        }
        Ok(())
    }

    /// Resumes a listed connection with the locks that it claims.
    pub(super) async fn resume_connection(&self, reclaim: v1::Reclaim, peer: u64) -> Result<Replies<v1::LockEvent>, Status> {
        let (client, leadership) = (ClientId(reclaim.connection), self.current()?.leadership.ok_or_else(not_ready)?);
        if reclaim.leadership != Some(leadership.into()) {
            return Ok(only(Event::OtherLeadership(leadership.into())));
        }
        let mut claims = vec![];
        for claim in reclaim.claims {
            let outcome = match <[u8; 16]>::try_from(claim.txn_id.as_ref()) {
                Ok(id) => self.replica.outcome(TxnId(u128::from_be_bytes(id))).await.map_err(propose_status)?,
                Err(_) if claim.txn_id.is_empty() => None,
                Err(_) => return Err(Status::invalid_argument("reclaim.txn_id")),
            };
            if outcome.is_none_or(|outcome| outcome.committed().is_none()) {
                claims.push(parsed(client, claim).map_err(|malformed| Status::invalid_argument(malformed.to_string()))?);
            }
        }
        let mut guard = self.current()?;
        let state = &mut *guard;
        if state.leadership != Some(leadership) {
            return Err(not_ready());
        }
        match (state.nodes.get(&client), &mut state.phase) {
            (Some(node), _) if node.epoch >= reclaim.epoch => return Err(Status::aborted("a later attempt has resumed the connection")),
            (Some(node), _) if matches!(node.listing, Listing::Listed | Listing::Proposed) => {
                // This leader has forgotten nothing. An owner that it does not know has committed meanwhile, or has only locks that its
                // node granted.
                let has_keys = state.table.has_delegated_keys_to(client);
                claims.iter_mut().filter(|claim| !state.table.knows(claim.owner)).for_each(|claim| claim.keep_local_locks(has_keys));
            }
            (None, Phase::Grace { awaited, .. }) if awaited.contains(&client) => {
                awaited.remove(&client);
                if awaited.is_empty() {
                    state.phase = Phase::Open;
                }
            }
            _ => return Ok(only(Event::Expelled(true))),
        }
        let events = self.attach_stream(state, client, peer, reclaim.epoch, Listing::Listed)?;
        state.nodes[&client].tell(Event::Listed(Listed { connection: client.0, leadership: Some(leadership.into()) }));
        state.table.reclaim(client, claims);
        state.deliver();
        metrics::counter!("quire_storage_lock_reclaims_total").increment(1);
        Ok(events)
    }

    /// Gives a connection a new event stream, which replaces an earlier one.
    fn attach_stream(
        &self,
        state: &mut State,
        client: ClientId,
        peer: u64,
        epoch: u64,
        listing: Listing,
    ) -> Result<Replies<v1::LockEvent>, Status> {
        let leadership = state.leadership.ok_or_else(not_ready)?;
        let (events, outgoing) = mpsc::unbounded_channel();
        let node = Node {
            events: Some(events),
            peer,
            listing,
            epoch,
            sequence: 0,
            delegated_in: (0, 0),
            silent_looks: 0,
            requests: Arc::default(),
            sent_lsn: Lsn(0),
            interest: None,
        };
        state.nodes.insert(client, node);
        let guard = Arc::new(StreamGuard { state: self.state.clone(), leadership, client, epoch });
        let replica = Arc::downgrade(&self.replica);
        Ok(Box::pin(UnboundedReceiverStream::new(outgoing).then(move |mut event| {
            let (guard, replica) = (guard.clone(), replica.upgrade());
            async move {
                if let Ok(v1::LockEvent { event: Some(Event::Answer(answer)), .. }) = &mut event
                    && answer.status() == v1::lock_answer::Status::Done
                    && let Some(replica) = replica
                {
                    if let Some((from, snapshot)) = guard.next_snapshot(replica.published()) {
                        (answer.snapshot_from, answer.snapshot) = (from.0, snapshot.encode_to_vec().into());
                    }
                    let lsn = replica.view().lsn;
                    replica.writer_lease.make_way(client.0, lsn, |recall| guard.state.lock().recall(recall)).await;
                }
                event
            }
        })))
    }

    /// Records that a connection's node is alive, or expels the connection of a node that stops.
    pub(super) async fn renew_connection(&self, v1::RenewRequest { connection, epoch, leaves }: v1::RenewRequest) -> Result<(), Status> {
        {
            let (client, mut state) = (ClientId(connection), self.current()?);
            state.attached(client, epoch).ok_or_else(|| Status::not_found("the connection for locks is not attached"))?.silent_looks = 0;
            if !leaves {
                return Ok(());
            }
            state.expel(client, &Status::cancelled("the compute node stops"));
        }
        self.expel_in_log().await
    }

    /// Records that the snapshot at `lsn` is being sent to a compute node.
    pub(crate) fn note_snapshot(&self, connection: u64, lsn: Lsn, interest: Option<Arc<v1::Interest>>) {
        self.state.lock().note_snapshot(ClientId(connection), lsn, interest);
    }

    /// Returns a guard that keeps a compute node from counting as unresponsive while its lock request waits, such as behind a large log
    /// entry.
    pub(crate) fn hear(&self, message: &v1::LockOperations) -> Option<Arc<()>> {
        self.state.lock().nodes.get(&ClientId(message.connection)).map(|node| node.requests.clone())
    }

    /// Notices the end of this node's leadership, and lost compute nodes. Never waits for the log.
    pub(super) async fn watch_connections(&self) {
        loop {
            clock::sleep(LOOK_INTERVAL).await;
            let Ok(mut state) = self.current() else { continue };
            state.expel_lost_nodes(&self.directory);
            let State { waits_since, table, .. } = &mut *state;
            waits_since.retain(|owner, _| table.waits(*owner));
        }
    }

    /// Ends the grace period on time, proposes the pending changes of the log's list of connections, and repeats those that fail.
    pub(super) async fn update_list(&self) {
        loop {
            let grace_left = self.state.lock().grace_left();
            clock::sleep(grace_left.map_or(LOOK_INTERVAL, |left| left.min(LOOK_INTERVAL))).await;
            self.state.lock().end_grace_if_due();
            if let Err(status) = async { self.expel_in_log().await.and(self.list_in_log().await) }.await {
                tracing::debug!(reason = status.message(), "the log's list of connections for locks is not changed yet");
            }
        }
    }

    /// Has the log expel the connections that are to lose their locks, and then releases those locks.
    async fn expel_in_log(&self) -> Result<(), Status> {
        let (leadership, clients) = {
            let state = self.state.lock();
            (state.leadership, state.expelling())
        };
        if clients.is_empty() {
            return Ok(());
        }
        if self.without != Some(Safeguard::LoggedExpel) {
            self.replica.propose_expel(clients.iter().map(|client| client.0).collect()).await.map_err(propose_status)?;
        }
        let mut state = self.current()?;
        if state.leadership == leadership {
            if matches!(&state.phase, Phase::Expelling(late) if late.iter().all(|client| clients.contains(client))) {
                state.phase = Phase::Open;
            }
            clients.into_iter().for_each(|client| state.close(client, None));
        }
        Ok(())
    }

    /// Has the log list a connection that was opened below feature level 10.
    async fn list_in_log(&self) -> Result<(), Status> {
        let client = {
            let (is_allowed, mut state) = (self.replica.published().agreed().level() >= Level::TENTH, self.state.lock());
            let Some((client, node)) = state.nodes.iter_mut().find(|(_, node)| is_allowed && node.listing == Listing::Wanted) else {
                return Ok(());
            };
            node.listing = Listing::Proposed;
            *client
        };
        self.list_connection(client).await.inspect_err(|status| self.state.lock().expel(client, status))
    }
}

fn not_ready() -> Status {
    Status::unavailable("this node has only begun to lead")
}

/// Returns an event stream that ends after one event.
fn only(event: Event) -> Replies<v1::LockEvent> {
    Box::pin(stream::iter([Ok(message_of(event))]))
}

fn parsed(client: ClientId, claim: v1::reclaim::Claim) -> Result<Claim, Malformed> {
    let (owner, v1::LockOwner { session, pid, .. }) = (owner_id(client, claim.owner)?, claim.owner.unwrap_or_default());
    let mut parsed = Claim { owner, session: Session { id: session, pid }, holds: vec![], sets: vec![] };
    for held in &claim.held {
        for lock in &held.locks {
            let (name, mode) = named(lock)?;
            parsed.holds.push((held.mark, name, mode));
        }
    }
    for set in &claim.sets {
        let (LockName::RowSet(table, _), mode) = set.lock.as_ref().ok_or(Malformed("reclaim.sets"))?.try_into()? else {
            return Err(Malformed("reclaim.sets"));
        };
        parsed.sets.push((set.mark, table, mode, decode_rows(&set.rows, "reclaim.sets")?));
    }
    Ok(parsed)
}
