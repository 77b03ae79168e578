//! The node's connection to the leader's lock table, which all its transactions share.
//!
//! Operations wait here for the next request for a snapshot, so a statement that knows its rows locks them without a round trip of its own.
//! The connection records every lock that its owners hold, so that it can [reclaim](crate::locks::attachment) them from the next leader.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::clock::Instant;
use quire_proto::v1::lock_operation::{Held, Operation, Surrender};
use quire_proto::v1::take_locks::Policy;
use quire_proto::{encode_rows, v1};
use quire_types::{LockMode, LockName, Lsn, RowSet, TableId, TxnId};
use tokio::sync::{Notify, oneshot};

use crate::lock_state::delegated_keys::Delegation;

/// The most locks in one request. The leader's lock table does nothing else for the millisecond or two that they take.
pub(crate) const REQUEST_LOCKS_MAX: usize = 4096;

/// A connection's id and epoch. What the leader has answered in one epoch means nothing in the next.
pub(crate) type Attachment = (u64, u64);

/// The report that a session has lost locks which others may take next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostLocks {
    /// The session's backend pid.
    pub pid: i32,
    /// Whether the locks are advisory locks, and not those of a transaction.
    pub are_advisory: bool,
}

/// The numbers of this node's lock owners that wait for a lock, and that do not.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contention {
    pub(crate) waiting: usize,
    pub(crate) running: usize,
}

struct LossHandler(Box<dyn Fn(LostLocks) + Send + Sync>);

impl std::fmt::Debug for LossHandler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LossHandler")
    }
}

/// The client's connection to the leader's lock table, with the state for reopening it.
#[derive(Debug, Default)]
pub(crate) struct LockConnections {
    pub(crate) current: Mutex<Option<Connection>>,
    /// A lock held while a connection is opened. It stores the time until which storage is assumed not to support transaction locks.
    pub(crate) opening: tokio::sync::Mutex<Option<Instant>>,
    /// Whether the last answer to a request for a lock connection showed the log at feature level 7 or above, which has transaction locks.
    pub(crate) is_supported: AtomicBool,
    /// The last id assigned to a transaction or a lock request.
    pub(crate) numbers: AtomicU64,
    /// Counts the transactions that wait for a lock: each holds a clone of this `Arc`.
    pub(crate) waiters: Arc<()>,
    /// Notified when the connection is attached, detached or lost.
    pub(crate) changed: Arc<Notify>,
    /// This node's id in the list of compute nodes, which a new attachment tells the leader; 0 while the node has none.
    pub(crate) peer: AtomicU64,
    on_loss: OnceLock<LossHandler>,
}

#[derive(Debug, Default)]
pub(crate) struct Connection {
    pub(crate) id: u64,
    /// The number of times that the connection has been detached.
    epoch: u64,
    /// Whether a leader knows the connection in this epoch.
    pub(crate) is_attached: bool,
    /// Whether the log lists the connection, so that its locks survive the leader.
    pub(crate) is_listed: bool,
    pub(crate) sequence: u64,
    operations: Vec<Operation>,
    /// Tables on which the leader has revoked this node's right to grant locks locally. The node surrenders that right with its next
    /// request, after it has read the answer that may have granted it.
    pub(crate) revoked: Vec<TableId>,
    /// The tables on which this node grants ACCESS SHARE, ROW SHARE and ROW EXCLUSIVE locks without asking the leader, each with the LSN of
    /// the snapshot that came with that permission.
    pub(crate) cached: HashMap<TableId, Lsn>,
    pub(crate) delegation: Delegation,
    pub(crate) owners: BTreeMap<u64, Owner>,
    /// The channels of the callers that await the leader's answer to a lock request, by request id.
    pub(crate) answers: BTreeMap<u64, oneshot::Sender<v1::LockAnswer>>,
    /// The channels of the callers that await the end of a lock wait, by request id. A grant comes with the LSN of a later snapshot, if the
    /// client has one.
    pub(crate) events: BTreeMap<u64, oneshot::Sender<(v1::LockAnswer, Option<Lsn>)>>,
}

/// The locks of one transaction.
#[derive(Debug)]
pub(crate) struct Owner {
    pub(crate) wire: v1::LockOwner,
    pub(crate) held: BTreeMap<(LockName, LockMode), Grant>,
    /// A Bloom filter of the names that were ever in `held`. A grant looks at every transaction, and this spares it most searches.
    name_bits: u64,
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
    /// Whether the transaction has asked for keys while they were delegated, and the leader has not been told. It may hold none by now.
    pub(crate) is_unreported: bool,
    /// Whether locks were reserved while this node had the keys delegated, so that the leader does not know them.
    pub(crate) has_unsent_reservations: bool,
    /// The locks of the transaction's request that the leader has not answered finally.
    pub(crate) asking: Vec<(LockName, LockMode)>,
    /// Whether the leader may have granted rows for a request that was cancelled.
    pub(crate) has_unknown_keys: bool,
    /// Whether the leader locks the transaction's keys when it receives the commit.
    pub(crate) locks_keys_at_commit: bool,
    /// The rows that the transaction has locked by their ids, by savepoint number, table and mode.
    pub(crate) sets: BTreeMap<(u64, TableId, LockMode), RowSet>,
    /// The id of the transaction's last commit.
    pub(crate) commit: Option<TxnId>,
    /// Whether this node does not know the outcome of that commit.
    pub(crate) is_committing: bool,
}

/// Locks that the leader may have granted to a transaction without this node having recorded them as held. A statement that takes one of
/// them again must not release it.
#[derive(Debug, Default)]
pub(crate) struct UncertainLocks {
    /// The savepoint number of each lock.
    locks: BTreeMap<(LockName, LockMode), u64>,
    by_mark: BTreeMap<u64, BTreeSet<(LockName, LockMode)>>,
}

impl UncertainLocks {
    pub(crate) fn add(&mut self, lock: (LockName, LockMode), mark: u64) {
        let first = *self.locks.entry(lock).or_insert(mark);
        self.by_mark.entry(first).or_default().insert(lock);
    }

    pub(crate) fn remove(&mut self, name: LockName, mode: LockMode) {
        let Some(mark) = self.locks.remove(&(name, mode)) else { return };
        let others = self.by_mark.get_mut(&mark).expect("each lock is listed under its savepoint number");
        others.remove(&(name, mode));
        if others.is_empty() {
            self.by_mark.remove(&mark);
        }
    }

    pub(crate) fn mark_of(&self, name: LockName, mode: LockMode) -> Option<u64> {
        self.locks.get(&(name, mode)).copied()
    }

    pub(crate) fn contains(&self, lock: &(LockName, LockMode)) -> bool {
        self.locks.contains_key(lock)
    }

    /// Whether the leader may have granted this lock in any mode.
    pub(crate) fn has_any(&self, name: LockName) -> bool {
        self.locks.range(Owner::modes(name)).next().is_some()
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
    /// lock modes or [all keys](crate::lock_state::delegated_keys) to the node.
    pub(crate) is_local: bool,
}

impl Owner {
    pub(crate) fn new(wire: v1::LockOwner) -> Owner {
        Owner {
            wire,
            held: BTreeMap::new(),
            name_bits: 0,
            order: vec![],
            is_remote: false,
            was_surrendered: false,
            unawaited: None,
            reserved: UncertainLocks::default(),
            is_unreported: false,
            has_unsent_reservations: false,
            asking: vec![],
            has_unknown_keys: false,
            locks_keys_at_commit: false,
            sets: BTreeMap::new(),
            commit: None,
            is_committing: false,
        }
    }

    pub(crate) fn modes(name: LockName) -> std::ops::RangeInclusive<(LockName, LockMode)> {
        (name, LockMode::AccessShare)..=(name, LockMode::Cached)
    }

    /// Whether the transaction holds the lock in this mode or a stronger one. Each mode of an advisory lock is taken and released by itself.
    pub(crate) fn holds(&self, name: LockName, mode: LockMode) -> bool {
        if matches!(name, LockName::Advisory { .. }) {
            return self.held.contains_key(&(name, mode));
        }
        self.held.range(Owner::modes(name)).any(|((_, held), _)| held.covers(mode))
    }

    /// Whether the transaction holds the lock in a mode that `mode` waits for.
    pub(crate) fn blocks(&self, name: LockName, mode: LockMode) -> bool {
        self.name_bits & Owner::bit(name) != 0 && self.held.range(Owner::modes(name)).any(|((_, held), _)| mode.waits_for(*held))
    }

    /// Returns a name's bit in the filter. All names but keys share one.
    fn bit(name: LockName) -> u64 {
        if let LockName::Key(_, hash) = name { 1 << (hash % u64::from(u64::BITS)) } else { 1 }
    }

    pub(crate) fn add(&mut self, name: LockName, mode: LockMode, grant: Grant) {
        self.name_bits |= Owner::bit(name);
        self.held.entry((name, mode)).or_insert_with(|| {
            self.order.push((grant.mark, name, mode));
            grant
        });
    }

    /// Returns the report for the owner's session if the loss of its locks would let others pass it. After its commit nothing is lost.
    fn loss(&self) -> Option<LostLocks> {
        let is_weak = |(name, mode): &(LockName, LockMode)| matches!(name, LockName::Table(_)) && mode.is_weak();
        let are_advisory = self.held.keys().next().is_some_and(|(name, _)| matches!(name, LockName::Advisory { .. }));
        let has_strong = !self.sets.is_empty() || !self.held.keys().all(is_weak);
        (has_strong && self.commit.is_none()).then_some(LostLocks { pid: self.wire.pid, are_advisory })
    }

    /// Returns the reserved locks as requests, each with its owner and savepoint number. After the commit there are none.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = (v1::LockOwner, u64, Vec<v1::Lock>)> {
        let marks = self.reserved.by_mark.iter().filter(|_| self.commit.is_none());
        marks.map(|(mark, locks)| (self.wire, *mark, locks.iter().map(|lock| (*lock).into()).collect()))
    }

    fn claim(&self) -> v1::reclaim::Claim {
        let mut by_mark: BTreeMap<u64, Vec<v1::Lock>> = BTreeMap::new();
        for (lock, grant) in &self.held {
            by_mark.entry(grant.mark).or_default().push((*lock).into());
        }
        let sets = self.sets.iter().map(|((mark, table, mode), rows)| v1::reclaim::RowSet {
            lock: Some((LockName::RowSet(*table, 0), *mode).into()),
            mark: *mark,
            rows: encode_rows(rows),
        });
        v1::reclaim::Claim {
            owner: Some(self.wire),
            held: by_mark.into_iter().map(|(mark, locks)| Held { owner: None, mark, locks }).collect(),
            sets: sets.collect(),
            txn_id: self.commit.map(|id| Bytes::copy_from_slice(&id.0.to_be_bytes())).unwrap_or_default(),
        }
    }
}

impl Connection {
    /// Creates an attached connection without locks.
    pub(crate) fn new(id: u64, is_listed: bool) -> Connection {
        Connection { id, is_listed, is_attached: true, ..Connection::default() }
    }

    pub(crate) fn attachment(&self) -> Attachment {
        (self.id, self.epoch)
    }

    /// Whether some session relies on its locks to keep others out.
    pub(crate) fn has_strong_locks(&self) -> bool {
        self.owners.values().any(|owner| owner.loss().is_some())
    }

    /// Queues requests for those locks that are free. No caller reads the answers. Without locks, the leader only learns of the owner.
    pub(crate) fn reserve(&mut self, numbers: &AtomicU64, owner: v1::LockOwner, mark: u64, locks: &[v1::Lock]) {
        for part in locks.chunks(REQUEST_LOCKS_MAX).chain(locks.is_empty().then_some(locks)) {
            let (request, enough) = (numbers.fetch_add(1, Ordering::Relaxed) + 1, part.len() as u32);
            let (policy, locks) = (Policy::Skip.into(), part.to_vec());
            self.push(Operation::Take(v1::TakeLocks { request, owner: Some(owner), mark, locks, policy, enough, ..Default::default() }));
            self.answers.insert(request, oneshot::channel().0);
            if let Some(owner) = self.owners.get_mut(&owner.number) {
                (owner.is_remote, owner.unawaited) = (true, Some(request));
            }
        }
    }

    /// Releases all locks of an owner and forgets it. Returns whether a message to the leader was queued.
    pub(crate) fn end(&mut self, numbers: &AtomicU64, number: u64) -> bool {
        self.stop_waiting(number);
        if self.owners.get(&number).is_some_and(|owner| owner.is_committing && owner.is_remote) {
            // Only the leader can keep the owner's keys until the log has decided the commit.
            self.return_keys(numbers);
        }
        let is_remote = self.owners.remove(&number).is_some_and(|owner| owner.is_remote);
        self.wake_waiters_for(number);
        if is_remote {
            self.push(Operation::End(number));
        }
        is_remote
    }

    /// Begins a new epoch, in which no leader knows the connection yet. Unanswered requests are dropped, and their callers repeat them.
    /// Queued releases are dropped too, since the owners no longer record those locks.
    pub(crate) fn detach(&mut self) {
        let (id, epoch, is_listed, owners) = (self.id, self.epoch + 1, self.is_listed, std::mem::take(&mut self.owners));
        *self = Connection { id, epoch, is_listed, owners, ..Connection::default() };
    }

    /// Detaches the connection, and returns all its locks for a leader to take over, those that this node has granted by itself included.
    pub(crate) fn reclaim(&mut self, numbers: &AtomicU64, leadership: v1::Leadership) -> v1::Reclaim {
        self.detach();
        let (mut claims, mut reserved) = (vec![], vec![]);
        for owner in self.owners.values_mut().filter(|owner| owner.is_remote || owner.is_unreported || !owner.held.is_empty()) {
            owner.held.values_mut().for_each(|grant| grant.is_local = false);
            (owner.is_remote, owner.was_surrendered, owner.is_unreported) = (true, true, false);
            claims.push(owner.claim());
            (owner.has_unsent_reservations, owner.has_unknown_keys, owner.asking) = (false, false, vec![]);
            reserved.extend(owner.reservations());
        }
        for (owner, mark, locks) in reserved {
            self.reserve(numbers, owner, mark, &locks);
        }
        v1::Reclaim { connection: self.id, epoch: self.epoch, leadership: Some(leadership), claims }
    }

    /// Queues a lock operation for the next request to the leader.
    pub(crate) fn push(&mut self, operation: Operation) {
        self.operations.push(operation);
    }

    fn surrender(&mut self, numbers: &AtomicU64, table: TableId) {
        if table == LockName::ALL_KEYS {
            return self.return_keys(numbers);
        }
        self.cached.remove(&table);
        let mut held = vec![];
        for owner in self.owners.values_mut() {
            for (lock, grant) in owner.held.range_mut(Owner::modes(LockName::Table(table))).filter(|(_, grant)| grant.is_local) {
                (grant.is_local, owner.is_remote, owner.was_surrendered) = (false, true, true);
                held.push(Held { owner: Some(owner.wire), mark: grant.mark, locks: vec![(*lock).into()] });
            }
        }
        self.push(Operation::Surrender(Surrender { table: table.0, held }));
    }
}

impl LockConnections {
    pub(crate) fn is_supported(&self) -> bool {
        self.is_supported.load(Ordering::Relaxed)
    }

    pub(crate) fn has_waiters(&self) -> bool {
        Arc::strong_count(&self.waiters) > 1
    }

    /// Returns `None` if no transaction waits for a lock.
    pub(crate) fn contention(&self) -> Option<Contention> {
        let waiting = Arc::strong_count(&self.waiters) - 1;
        let owners = || self.current.lock().as_ref().map_or(0, |connection| connection.owners.len());
        (waiting > 0).then(|| Contention { waiting, running: owners().saturating_sub(waiting) })
    }

    /// Takes the queued lock operations, as the message to send with the next snapshot request.
    pub(crate) fn next_message(&self) -> Option<v1::LockOperations> {
        let mut current = self.current.lock();
        let connection = current.as_mut().filter(|connection| connection.is_attached)?;
        // Surrenders come last, because they report what the node holds after all releases so far. A request in the same message caches no
        // revoked table.
        let revoked = std::mem::take(&mut connection.revoked);
        revoked.iter().for_each(|table| connection.surrender(&self.numbers, *table));
        let operations: Vec<_> =
            connection.operations.drain(..).map(|operation| v1::LockOperation { operation: Some(operation) }).collect();
        connection.sequence += u64::from(!operations.is_empty());
        let wants_keys = connection.asks_for_keys() && !revoked.contains(&LockName::ALL_KEYS);
        let Connection { id, sequence, epoch, .. } = *connection;
        Some(v1::LockOperations { connection: id, sequence, operations, epoch, wants_keys })
    }

    /// Returns the number by which the leader tells this node from other callers, or 0 if the node cannot hold the writer lease.
    pub(crate) fn caller(&self) -> u64 {
        self.current.lock().as_ref().filter(|connection| connection.is_listed && connection.is_attached).map_or(0, |listed| listed.id)
    }

    /// Delivers the leader's answers to a message, which came with the snapshot at the given LSN. If there are none, the connection is
    /// detached.
    pub(crate) fn answered(&self, message: &v1::LockOperations, answers: Option<(v1::LockAnswers, Lsn)>) {
        let attachment = (message.connection, message.epoch);
        let mut current = self.current.lock();
        let Some(connection) = current.as_mut().filter(|connection| connection.attachment() == attachment) else { return };
        let Some((answers, lsn)) = answers else {
            connection.detach();
            return self.changed.notify_waiters();
        };
        connection.note_delegation(message.sequence, answers.delegates_keys);
        for answer in answers.answers {
            for table in &answer.cached {
                connection.cached.entry(TableId(*table)).or_insert(lsn);
            }
            if let Some(caller) = connection.answers.remove(&answer.request) {
                // a caller that gave up has dropped its end
                let _gone = caller.send(answer);
            } else if answer.status() != v1::lock_answer::Status::Queued {
                // The request has waited within this node, and so its caller awaits only the end of the wait.
                let _gone = connection.events.remove(&answer.request).map(|caller| caller.send((answer, Some(lsn))));
            }
        }
    }

    /// Sets the function that [`LockConnections::lose`] calls for each session, unless one is set already.
    pub(crate) fn set_loss_handler(&self, handler: Box<dyn Fn(LostLocks) + Send + Sync>) {
        self.on_loss.get_or_init(|| LossHandler(handler));
    }

    /// Gives a connection up with all its locks. If the log listed the connection, its sessions relied on those locks and are reported.
    pub(crate) fn lose(&self, id: u64, reason: &str) {
        let Some(lost) = self.current.lock().take_if(|connection| connection.id == id) else { return };
        if let Some(on_loss) = self.on_loss.get().filter(|_| lost.is_listed) {
            lost.owners.values().filter_map(Owner::loss).for_each(&on_loss.0);
        }
        self.changed.notify_waiters();
        let transactions = lost.owners.values().filter(|owner| owner.is_remote).count();
        if transactions > 0 {
            tracing::info!(transactions, reason, "the connection for locks has ended, and open transactions have lost theirs");
            metrics::counter!("quire_client_lost_locks_total").increment(transactions as u64);
        }
    }
}
