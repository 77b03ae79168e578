//! The node's connection to the leader's lock table, which all its transactions share.
//!
//! Operations wait here for the next request for a snapshot, so a statement that knows its rows locks them without a round trip of its own.
//! The ends of waits arrive on a stream of events. When that stream or a request fails, all locks of the connection are lost: the
//! transactions go on, and the log certifies them. The next request for a lock opens a new connection.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_proto::v1;
use quire_proto::v1::lock_event::Event;
use quire_proto::v1::lock_operation::{Held, Operation, Surrender};
use quire_types::{LockMode, LockName, Lsn, TableId};
use tokio::sync::oneshot;
use tonic::{Status, Streaming};

use crate::client::Inner;
use crate::error::ClientError;
use crate::leader::FailedKind;
use crate::node::Node;
use crate::snapshot;

/// The heartbeat interval of a node whose transactions hold locks. The leader's timeout is seven times as long.
const HEARTBEAT: Duration = Duration::from_millis(500);
/// The retry interval for a lock connection while the log is below feature level 7. A new group reaches that level within moments.
const LEVEL_RETRY: Duration = Duration::from_millis(50);
/// The retry interval for a lock connection when the storage node runs an earlier version.
const VERSION_RETRY: Duration = Duration::from_secs(5);

/// The client's connection to the leader's lock table, with the state for reopening it.
#[derive(Debug, Default)]
pub(crate) struct LockConnections {
    pub(crate) current: Mutex<Option<Connection>>,
    /// A lock held while a connection is opened. It stores the time until which storage is assumed not to support transaction locks.
    opening: tokio::sync::Mutex<Option<Instant>>,
    /// Whether the last answer to a request for a lock connection showed the log at feature level 7 or above, which has transaction locks.
    is_supported: AtomicBool,
    /// The last id assigned to a transaction or a lock request.
    pub(crate) numbers: AtomicU64,
    /// Counts the transactions that wait for a lock: each holds a clone of this `Arc`.
    pub(crate) waiters: Arc<()>,
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) id: u64,
    sequence: u64,
    operations: Vec<Operation>,
    /// Tables on which the leader has revoked this node's right to grant locks locally. The node surrenders that right with its next
    /// request, after it has read the answer that may have granted it.
    revoked: Vec<TableId>,
    /// The tables on which this node grants ACCESS SHARE, ROW SHARE and ROW EXCLUSIVE locks without asking the leader, each with the LSN of
    /// the snapshot that came with that permission.
    pub(crate) cached: HashMap<TableId, Lsn>,
    pub(crate) owners: BTreeMap<u64, Owner>,
    /// The channels of the callers that await the leader's answer to a lock request, by request id.
    pub(crate) answers: HashMap<u64, oneshot::Sender<v1::LockAnswer>>,
    /// The channels of the callers that await the end of a lock wait, by request id. A grant comes with the LSN of a later snapshot, if the
    /// client has one.
    pub(crate) events: HashMap<u64, oneshot::Sender<(v1::LockAnswer, Option<Lsn>)>>,
    /// Dropping this sender with the connection ends the task that reads lock events.
    _is_open: oneshot::Sender<()>,
}

/// The locks of one transaction.
#[derive(Debug)]
pub(crate) struct Owner {
    pub(crate) wire: v1::LockOwner,
    pub(crate) held: BTreeMap<(LockName, LockMode), Grant>,
    /// The transaction's held locks in the order of their savepoint numbers. Some may have been released already.
    pub(crate) order: Vec<(u64, LockName, LockMode)>,
    /// Whether the leader knows the transaction and must be told of its end.
    pub(crate) is_remote: bool,
    /// Whether a table lock that this compute node granted by itself was handed over to the leader. The leader may then learn of the
    /// transaction only after its commit.
    pub(crate) was_surrendered: bool,
    /// The id of the transaction's last lock request that no caller awaits, unless it was answered before the commit.
    pub(crate) unawaited: Option<u64>,
    pub(crate) reserved: UncertainLocks,
}

/// Locks that the leader may have granted to a transaction without this node having recorded them as held. A statement that takes one of
/// them again must not release it.
#[derive(Debug, Default)]
pub(crate) struct UncertainLocks {
    locks: BTreeSet<(LockName, LockMode)>,
    by_mark: BTreeMap<u64, Vec<(LockName, LockMode)>>,
}

impl UncertainLocks {
    pub(crate) fn add(&mut self, lock: (LockName, LockMode), mark: u64) {
        if self.locks.insert(lock) {
            self.by_mark.entry(mark).or_default().push(lock);
        }
    }

    pub(crate) fn contains(&self, lock: &(LockName, LockMode)) -> bool {
        self.locks.contains(lock)
    }

    pub(crate) fn forget_since(&mut self, mark: u64) {
        for lock in self.by_mark.split_off(&mark).into_values().flatten() {
            self.locks.remove(&lock);
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant {
    pub(crate) mark: u64,
    /// Whether this compute node granted the lock itself without asking the leader, because the leader had delegated the table's weaker
    /// lock modes to the node.
    pub(crate) is_local: bool,
}

impl Owner {
    pub(crate) fn new(wire: v1::LockOwner) -> Owner {
        Owner {
            wire,
            held: BTreeMap::new(),
            order: vec![],
            is_remote: false,
            was_surrendered: false,
            unawaited: None,
            reserved: UncertainLocks::default(),
        }
    }

    fn modes(name: LockName) -> std::ops::RangeInclusive<(LockName, LockMode)> {
        (name, LockMode::AccessShare)..=(name, LockMode::Cached)
    }

    /// Whether the transaction holds the lock in this mode or a stronger one.
    pub(crate) fn holds(&self, name: LockName, mode: LockMode) -> bool {
        self.held.range(Owner::modes(name)).any(|((_, held), _)| held.covers(mode))
    }

    pub(crate) fn add(&mut self, name: LockName, mode: LockMode, grant: Grant) {
        self.held.entry((name, mode)).or_insert_with(|| {
            self.order.push((grant.mark, name, mode));
            grant
        });
    }
}

impl Connection {
    /// Queues a lock operation for the next request to the leader.
    pub(crate) fn push(&mut self, operation: Operation) {
        self.operations.push(operation);
    }

    fn surrender(&mut self, table: TableId) -> Operation {
        self.cached.remove(&table);
        let mut held = vec![];
        for owner in self.owners.values_mut() {
            for (lock, grant) in owner.held.range_mut(Owner::modes(LockName::Table(table))).filter(|(_, grant)| grant.is_local) {
                (grant.is_local, owner.is_remote, owner.was_surrendered) = (false, true, true);
                held.push(Held { owner: Some(owner.wire), mark: grant.mark, locks: vec![(*lock).into()] });
            }
        }
        Operation::Surrender(Surrender { table: table.0, held })
    }
}

impl LockConnections {
    pub(crate) fn is_supported(&self) -> bool {
        self.is_supported.load(Ordering::Relaxed)
    }

    pub(crate) fn has_waiters(&self) -> bool {
        Arc::strong_count(&self.waiters) > 1
    }

    /// Takes the queued lock operations, as the message to send with the next snapshot request.
    pub(crate) fn next_message(&self) -> Option<v1::LockOperations> {
        let mut current = self.current.lock();
        let connection = current.as_mut()?;
        // Surrenders come last, because they report what the node holds after all releases so far. A request in the same message caches no
        // revoked table.
        let surrenders: Vec<Operation> =
            std::mem::take(&mut connection.revoked).into_iter().map(|table| connection.surrender(table)).collect();
        let operations: Vec<_> =
            connection.operations.drain(..).chain(surrenders).map(|operation| v1::LockOperation { operation: Some(operation) }).collect();
        connection.sequence += u64::from(!operations.is_empty());
        Some(v1::LockOperations { connection: connection.id, sequence: connection.sequence, operations })
    }

    /// Delivers the leader's answers to lock requests, which came with the snapshot at the given LSN. If there are none, the connection
    /// counts as lost.
    pub(crate) fn answered(&self, id: u64, answers: Option<(v1::LockAnswers, Lsn)>) {
        let Some((answers, lsn)) = answers else { return self.lose(id, "the leader does not answer for it") };
        let mut current = self.current.lock();
        let Some(connection) = current.as_mut().filter(|connection| connection.id == id) else { return };
        for answer in answers.answers {
            for table in &answer.cached {
                connection.cached.entry(TableId(*table)).or_insert(lsn);
            }
            if let Some(caller) = connection.answers.remove(&answer.request) {
                // a caller that gave up has dropped its end
                let _gone = caller.send(answer);
            }
        }
    }

    fn lose(&self, id: u64, reason: &str) {
        let Some(lost) = self.current.lock().take_if(|connection| connection.id == id) else { return };
        let transactions = lost.owners.values().filter(|owner| owner.is_remote).count();
        if transactions > 0 {
            tracing::info!(transactions, reason, "the connection for locks has ended; open transactions go on without theirs");
            metrics::counter!("quire_client_lost_locks_total").increment(transactions as u64);
        }
    }
}

/// Opens a connection to the leader's lock table if there is none. Returns false while storage does not support transaction locks.
pub(crate) async fn connect(inner: &Arc<Inner>) -> Result<bool, ClientError> {
    let locks = &inner.locks;

    let deadline = inner.deadlines.snapshot;
    let late = |_| ClientError::Unavailable { reason: format!("no connection for locks within {} s", deadline.as_secs()) };
    let mut not_before = clock::timeout(deadline, locks.opening.lock()).await.map_err(late)?;
    if locks.current.lock().is_some() || not_before.is_some_and(|time| clock::now() < time) {
        return Ok(locks.current.lock().is_some());
    }
    let retry = match inner.leader.call(deadline, |node: Arc<Node>| async move { open(&node).await }).await {
        Ok((0, _)) => LEVEL_RETRY,
        Ok((id, events)) => {
            let (is_open, closed) = oneshot::channel();
            let (operations, revoked, cached, owners, answers, events_awaited) = Default::default();
            let connection =
                Connection { id, sequence: 0, operations, revoked, cached, owners, answers, events: events_awaited, _is_open: is_open };
            *locks.current.lock() = Some(connection);
            locks.is_supported.store(true, Ordering::Relaxed);
            quire_kit::threads::serve("lock events", listen(Arc::downgrade(inner), id, events, closed));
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

async fn open(node: &Node) -> Result<(u64, Streaming<v1::LockEvent>), Status> {
    let mut events = node.locks()?.attach(v1::AttachRequest {}).await?.into_inner();
    match events.message().await?.and_then(|first| first.event) {
        Some(Event::Connected(id)) => Ok((id, events)),
        _ => Err(Status::unavailable("the connection for locks has ended at once")),
    }
}

/// Reads the events of a lock connection, and sends its heartbeats.
async fn listen(inner: Weak<Inner>, id: u64, mut events: Streaming<v1::LockEvent>, mut closed: oneshot::Receiver<()>) {
    let mut heartbeat = pin!(clock::sleep(HEARTBEAT));
    loop {
        let next = tokio::select! {
            biased;
            _ = &mut closed => return,
            () = &mut heartbeat => None,
            next = events.message() => Some(next),
        };
        let Some(inner) = inner.upgrade() else { return };
        let event = match next {
            Some(Ok(Some(event))) => event.event,
            Some(Ok(None)) => return inner.locks.lose(id, "the storage node has ended it"),
            Some(Err(status)) => return inner.locks.lose(id, status.message()),
            None => {
                heartbeat.set(clock::sleep(HEARTBEAT));
                None
            }
        };
        let seen = match &event {
            Some(Event::Answer(answer)) => match snapshot::take_granted(&inner, answer) {
                Ok(seen) => seen,
                Err(status) => return inner.locks.lose(id, status.message()),
            },
            _ => None,
        };
        let mut current = inner.locks.current.lock();
        let Some(connection) = current.as_mut().filter(|connection| connection.id == id) else { return };
        let is_due = match event {
            Some(Event::Answer(answer)) => {
                let caller = connection.events.remove(&answer.request);
                // A caller that gave up has told the leader so.
                let _gone = caller.map(|caller| caller.send((answer, seen)));
                false
            }
            Some(Event::Revoke(table)) => {
                connection.revoked.push(TableId(table));
                true
            }
            Some(Event::Connected(_)) | None => connection.owners.values().any(|owner| owner.is_remote),
        };
        drop(current);
        if is_due {
            snapshot::ask_soon(&inner);
        }
    }
}
