//! Keeps the node's connection for locks attached to the leader.
//!
//! The ends of lock waits arrive on a stream of events. When that stream or a request fails, or another node leads, a connection that the
//! log lists reclaims its locks. Any other connection loses them: its transactions go on, and the log certifies them. A listed connection
//! gives its locks up if no leader answers for two seconds, since a leader may give them to others soon after.

use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quire_kit::clock;
use quire_proto::v1;
use quire_proto::v1::lock_event::Event;
use quire_proto::v1::lock_operation::Operation;
use quire_types::TableId;
use tonic::{Code, Status, Streaming};

use crate::error::ClientError;
use crate::group::leader::{FailedKind, Leadership};
use crate::group::node::Node;
use crate::leader_link::snapshot_requests::LeaderLink;
use crate::lock_state::connection::{Attachment, Connection, LockConnections};

/// The heartbeat interval of a node whose transactions hold locks.
const HEARTBEAT: Duration = Duration::from_millis(200);
/// The interval at which a listed connection counts how long no leader has answered.
const TICK: Duration = Duration::from_millis(100);
/// The number of ticks without an answer, two seconds, after which a listed connection gives its locks up. Ticks are counted instead of
/// time, so that a node that was stalled first asks whether it still has its locks.
const UNANSWERED_TICKS_MAX: u32 = 20;
/// The timeout for a heartbeat, and for telling the leader that the node stops.
const RENEW_TIMEOUT: Duration = Duration::from_secs(1);
/// The retry interval for a lock connection while the log is below feature level 7. A new group reaches that level within moments.
const LEVEL_RETRY: Duration = Duration::from_millis(50);
/// The retry interval for a lock connection when the storage node runs an earlier version.
const VERSION_RETRY: Duration = Duration::from_secs(5);

/// An open stream of lock events.
struct Events {
    node: Arc<Node>,
    attachment: Attachment,
    /// The leadership that has listed or resumed the connection; `None` if the log does not list the connection.
    leadership: Option<Leadership>,
    stream: Streaming<v1::LockEvent>,
}

/// Waits until the node has an attached connection for locks, and opens one if there is none. Returns false while storage does not support
/// transaction locks.
pub(crate) async fn connect(link: &Arc<LeaderLink>) -> Result<bool, ClientError> {
    let (locks, deadline) = (&link.locks, link.deadline);
    let late = |_| ClientError::Unavailable { reason: format!("no connection for locks within {} s", deadline.as_secs()) };
    let mut not_before = clock::timeout(deadline, locks.opening.lock()).await.map_err(late)?;
    if clock::timeout(deadline, is_attached(locks)).await.map_err(late)? {
        return Ok(true);
    }
    if not_before.is_some_and(|time| clock::now() < time) {
        return Ok(false);
    }
    let retry = match link.leader.call(deadline, |node| open(locks, node)).await {
        Ok(None) => LEVEL_RETRY,
        Ok(Some(events)) => {
            *locks.current.lock() = Some(Connection::new(events.attachment.0, events.leadership.is_some()));
            locks.is_supported.store(true, Ordering::Relaxed);
            quire_kit::threads::serve("lock events", keep(Arc::downgrade(link), events));
            return Ok(true);
        }
        // With mutual TLS, an unknown call is rejected as not permitted.
        Err(failed) if failed.kind == FailedKind::Refused => VERSION_RETRY,
        Err(failed) => return Err(ClientError::Unavailable { reason: failed.reason }),
    };
    locks.is_supported.store(false, Ordering::Relaxed);
    *not_before = Some(clock::now() + retry);
    Ok(false)
}

/// Waits while the connection is detached. Returns whether the node then has a connection.
pub(crate) async fn is_attached(locks: &LockConnections) -> bool {
    loop {
        let changed = locks.changed.notified();
        let is_attached = locks.current.lock().as_ref().map(|connection| connection.is_attached);
        match is_attached {
            Some(false) => changed.await,
            Some(true) => return true,
            None => return false,
        }
    }
}

async fn attach(locks: &LockConnections, node: &Node, reclaim: Option<v1::Reclaim>) -> Result<(Event, Streaming<v1::LockEvent>), Status> {
    let request = v1::AttachRequest { can_reclaim: true, reclaim, node: locks.peer.load(Ordering::Relaxed) };
    let mut stream = node.locks()?.attach(request).await?.into_inner();
    Ok((stream.message().await?.and_then(|first| first.event).ok_or_else(ended_at_once)?, stream))
}

fn ended_at_once() -> Status {
    Status::unavailable("the connection for locks has ended at once")
}

/// Opens a new connection. Returns `None` if the log's level has no transaction locks.
async fn open(locks: &LockConnections, node: Arc<Node>) -> Result<Option<Events>, Status> {
    let (first, stream) = attach(locks, &node, None).await?;
    let (id, leadership) = match first {
        Event::Connected(0) => return Ok(None),
        Event::Connected(id) => (id, None),
        Event::Listed(listed) => (listed.connection, Some(listed.leadership.unwrap_or_default().into())),
        _ => return Err(ended_at_once()),
    };
    Ok(Some(Events { node, attachment: (id, 0), leadership, stream }))
}

/// Reclaims a connection's locks from a node. Returns `None` if the connection has been expelled or given up.
async fn resume(link: &LeaderLink, id: u64, node: Arc<Node>) -> Result<Option<Events>, Status> {
    let mut leadership = link.leader.leadership();
    loop {
        let reclaim = with(&link.locks, id, |connection| connection.reclaim(&link.locks.numbers, leadership.into()));
        let Some(reclaim) = reclaim else { return Ok(None) };
        let attachment = (id, reclaim.epoch);
        match attach(&link.locks, &node, Some(reclaim)).await? {
            (Event::OtherLeadership(other), _) => {
                leadership = other.into();
                link.leader.announce(&node, leadership);
            }
            (Event::Listed(_), stream) => return Ok(Some(Events { node, attachment, leadership: Some(leadership), stream })),
            (Event::Expelled(_), _) => return Ok(None),
            _ => return Err(ended_at_once()),
        }
    }
}

fn with<T>(locks: &LockConnections, id: u64, change: impl FnOnce(&mut Connection) -> T) -> Option<T> {
    locks.current.lock().as_mut().filter(|connection| connection.id == id).map(change)
}

/// Serves a connection until it is lost or the client is dropped.
async fn keep(link: Weak<LeaderLink>, events: Events) {
    let (id, unanswered) = (events.attachment.0, AtomicU32::new(0));
    let reason = tokio::select! {
        biased;
        reason = follow_leaders(&link, events, &unanswered) => reason,
        () = await_silence(&link, id, &unanswered) => "no leader has answered for two seconds".to_string(),
    };
    link.upgrade().into_iter().for_each(|link| link.locks.lose(id, &reason));
}

/// Counts the ticks for which sessions have relied on locks that no leader has vouched for. Returns when those are too many, or when the
/// connection or the client is gone.
async fn await_silence(link: &Weak<LeaderLink>, id: u64, unanswered: &AtomicU32) {
    loop {
        clock::sleep(TICK).await;
        let relies =
            link.upgrade().and_then(|link| with(&link.locks, id, |connection| connection.is_listed && connection.has_strong_locks()));
        match relies {
            Some(false) => unanswered.store(0, Ordering::Relaxed),
            Some(true) if unanswered.fetch_add(1, Ordering::Relaxed) + 1 < UNANSWERED_TICKS_MAX => {}
            Some(true) | None => return,
        }
    }
}

/// Reads the events of one leader after the other. Returns why the connection is lost.
async fn follow_leaders(weak: &Weak<LeaderLink>, mut events: Events, unanswered: &AtomicU32) -> String {
    let id = events.attachment.0;
    loop {
        let (node, attachment) = (events.node.clone(), events.attachment);
        let reason = tokio::select! {
            biased;
            reason = listen(weak, &mut events) => reason,
            reason = send_heartbeats(weak, &node, attachment, unanswered) => reason,
        };
        let Some(link) = weak.upgrade().filter(|_| events.leadership.is_some()) else { return reason };
        with(&link.locks, id, Connection::detach);
        // A new leader lets commits pass as soon as the locks are reclaimed.
        link.snapshots.end_lease();
        drop(events);
        tracing::debug!(reason, "the connection for locks is detached, and reclaims its locks");
        events = match link.leader.call(link.deadline, |node| resume(&link, id, node)).await {
            Ok(Some(events)) => events,
            Ok(None) => return "the log has expelled it".to_string(),
            Err(failed) => return failed.reason,
        };
        unanswered.store(0, Ordering::Relaxed);
        with(&link.locks, id, |connection| connection.is_attached = true);
        link.locks.changed.notify_waiters();
        // Operations may have been queued meanwhile.
        link.ask_soon();
    }
}

/// Tells the leader that the node is alive while its transactions hold locks. Returns when the leader no longer knows the attachment.
async fn send_heartbeats(link: &Weak<LeaderLink>, node: &Arc<Node>, (connection, epoch): Attachment, unanswered: &AtomicU32) -> String {
    loop {
        clock::sleep(HEARTBEAT).await;
        let Some(link) = link.upgrade() else { return "the client is gone".to_string() };
        if with(&link.locks, connection, |connection| connection.return_idle_keys(&link.locks.numbers)) == Some(true) {
            link.ask_soon();
        }
        let is_due = |connection: &mut Connection| {
            (connection.owners.values().any(|owner| owner.is_remote) || connection.has_strong_locks()).then_some(connection.is_listed)
        };
        match with(&link.locks, connection, is_due).flatten() {
            None => {}
            Some(false) => link.ask_soon(),
            Some(true) => {
                let before = unanswered.load(Ordering::Relaxed);
                let renewed = tokio::select! {
                    biased;
                    renewed = renew(node, v1::RenewRequest { connection, epoch, leaves: false }) => renewed,
                    never = link.leader.ask_others(node) => match never {},
                };
                match renewed {
                    // The leader vouches for the time at which the heartbeat was sent.
                    Ok(()) => unanswered.store(unanswered.load(Ordering::Relaxed).saturating_sub(before), Ordering::Relaxed),
                    Err(status) if status.code() == Code::DeadlineExceeded => {}
                    Err(status) => return status.message().to_string(),
                }
            }
        }
    }
}

async fn renew(node: &Node, request: v1::RenewRequest) -> Result<(), Status> {
    let renewed = clock::timeout(RENEW_TIMEOUT, node.locks()?.renew(request)).await;
    renewed.map_err(|_| Status::deadline_exceeded("no answer in time"))?.map(drop)
}

/// Reads the events of an attachment. Returns why the attachment has ended.
async fn listen(link: &Weak<LeaderLink>, events: &mut Events) -> String {
    let Some((leader, changed)) = link.upgrade().map(|link| (link.leader.clone(), link.locks.changed.clone())) else {
        return "the client is gone".to_string();
    };
    loop {
        let mut changed = pin!(changed.notified());
        let is_current =
            |link: Arc<LeaderLink>| with(&link.locks, events.attachment.0, |connection| connection.attachment() == events.attachment);
        if link.upgrade().and_then(is_current) != Some(true) {
            return "the leader does not answer for it".to_string();
        }
        let next = tokio::select! {
            biased;
            () = &mut changed => continue,
            () = leader.later_than(events.leadership.unwrap_or_default()), if events.leadership.is_some() => return "another node leads".to_string(),
            next = events.stream.message() => next,
        };
        let v1::LockEvent { event, recalls_by_lsn } = match next {
            Ok(Some(message)) => message,
            Ok(None) => return "the storage node has ended it".to_string(),
            Err(status) => return status.message().to_string(),
        };
        if let Some((link, event)) = link.upgrade().zip(event)
            && let Err(status) = handle(&link, events, event, recalls_by_lsn)
        {
            return status.message().to_string();
        }
    }
}

fn handle(link: &Arc<LeaderLink>, events: &mut Events, event: Event, recalls_by_lsn: bool) -> Result<(), Status> {
    let seen = if let Event::Answer(answer) = &event { link.snapshots.take_granted(answer)? } else { None };
    let is_outdated = match event {
        // The lock's earlier holder may be a transaction of this node whose commit is not answered yet.
        Event::Answer(_) => seen.is_none(),
        Event::RecallLease(lsn) => !recalls_by_lsn || link.snapshots.known_lsn().0 < lsn,
        _ => false,
    };
    if is_outdated {
        link.snapshots.end_lease();
    }
    let mut current = link.locks.current.lock();
    let Some(connection) = current.as_mut().filter(|connection| connection.attachment() == events.attachment) else { return Ok(()) };
    match event {
        Event::Answer(answer) => {
            let caller = connection.events.remove(&answer.request);
            // A caller that gave up has told the leader so.
            let _gone = caller.map(|caller| caller.send((answer, seen)));
        }
        Event::Revoke(table) => {
            connection.revoked.push(TableId(table));
            drop(current);
            link.ask_soon();
        }
        Event::RecallLease(number) => {
            connection.push(Operation::ReturnLease(number));
            drop(current);
            link.ask_soon();
        }
        Event::Listed(listed) => (connection.is_listed, events.leadership) = (true, Some(listed.leadership.unwrap_or_default().into())),
        Event::Connected(_) | Event::OtherLeadership(_) | Event::Expelled(_) => {
            return Err(Status::data_loss("a first event has come later"));
        }
    }
    Ok(())
}

/// Gives up the connection, and tells the leader if the log lists the connection.
pub(crate) async fn close(link: &LeaderLink) {
    let listed = link.locks.current.lock().take().filter(|connection| connection.is_listed);
    if let Some(((connection, epoch), node)) = listed.map(|connection| connection.attachment()).zip(link.leader.believed())
        && let Err(status) = renew(&node, v1::RenewRequest { connection, epoch, leaves: true }).await
    {
        tracing::debug!(reason = status.message(), "the leader will notice by itself that this node has stopped");
    }
    link.locks.changed.notify_waiters();
}
