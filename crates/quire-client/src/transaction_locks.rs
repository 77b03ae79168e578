//! The locks of one transaction: on tables, on rows and on keys.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quire_proto::v1::lock_answer::Status;
use quire_proto::v1::lock_operation::{Held, Operation};
use quire_proto::v1::take_locks::Policy;
use quire_proto::{encode_rows, v1};
use quire_types::{LockMode, LockName, Lsn, RowId, RowSet, TableId};
use tokio::sync::oneshot;

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::lock_connection::{self, Connection, Grant, Owner};
use crate::locks::{ListedLock, LockSession, milliseconds};
use crate::snapshot;

/// Locks in one request: the leader does nothing else with locks for the millisecond or two that they take.
const REQUEST_LOCKS_MAX: usize = 4096;
/// So often a request begins again after its connection was lost.
const CONNECTIONS_MAX: usize = 16;

/// A lock that a transaction asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedLock {
    /// What it is on.
    pub name: LockName,
    /// In which mode.
    pub mode: LockMode,
    /// For a key: the row that has it, if that is known. Others may have locked the row by a bitmap.
    pub row: Option<RowId>,
}

impl WantedLock {
    /// A lock that is not on a known row.
    pub fn new(name: LockName, mode: LockMode) -> WantedLock {
        WantedLock { name, mode, row: None }
    }
}

/// What a request does about a lock that is not free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfLocked {
    /// It waits.
    Wait,
    /// It fails with [`LockError::Busy`].
    Fail,
    /// It goes on with the next lock, until it has so many.
    Skip {
        /// The number of locks that is enough.
        enough: usize,
    },
    /// It waits, before its statement has found the rows. It skips a key whose row may be in another transaction's bitmap.
    WaitAhead,
    /// It waits until those who hold the lock now have released it, holds up nobody meanwhile, and takes nothing.
    Outwait,
}

/// How a request waits.
#[derive(Clone, Copy)]
pub struct Patience<'a> {
    /// What it does about a lock that is not free.
    pub if_locked: IfLocked,
    /// The longest time of one wait.
    pub timeout: Option<Duration>,
    /// After so long a wait the leader searches for a deadlock.
    pub deadlock_timeout: Duration,
    /// Called when a wait begins. What it gives is dropped when the wait ends.
    pub on_wait: &'a (dyn Fn(LockName) -> Box<dyn Send> + Sync),
}

/// What a request has got.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// A snapshot from this LSN on has the commits of all who held the locks before. The client has such a snapshot, unless `has_waited`.
    pub since: Lsn,
    /// The last lock was granted after the client's last snapshot.
    pub has_waited: bool,
    /// The leader was asked, so the client's last snapshot is no older than the call.
    pub has_asked: bool,
    /// So many of the locks were granted or skipped: all, except with [`IfLocked::Skip`].
    pub done: usize,
    /// The places of those that were skipped, ascending.
    pub skipped: Vec<usize>,
    /// For a bitmap: keys of its table that others hold in a mode that excludes the bitmap's.
    pub contended: Vec<LockName>,
}

/// Why a transaction has not got a lock.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LockError {
    /// Another transaction holds it, and the request was not to wait or has waited for long enough.
    #[error("the lock is not available")]
    Busy(LockName),
    /// The session would have waited for itself. The waits of the cycle, if the leader had to search for it.
    #[error("deadlock detected")]
    Deadlock(Vec<ListedLock>),
    /// The transaction has as many locks as it may have.
    #[error("the transaction has too many locks")]
    Full,
    /// Storage cannot be reached.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// The locks of one transaction. They end with its commit, with [`TransactionLocks::end`], or with the node's connection to the leader.
/// Below level 7 of the log every request succeeds at once and locks nothing.
#[derive(Debug)]
pub struct TransactionLocks {
    client: StorageClient,
    wire: v1::LockOwner,
    /// The number of its last savepoint.
    mark: AtomicU64,
    /// The first connection on which it has had a lock, and the one on which it has locks that its commit needs; 0 for none.
    first_connection: AtomicU64,
    needed_connection: AtomicU64,
    locks_keys_at_commit: AtomicBool,
    has_ended: AtomicBool,
    /// Parts of a query may ask side by side, and the leader lets an owner wait for one lock at a time.
    asking: tokio::sync::Mutex<()>,
}

/// A request that has no final answer yet. When it is dropped before, the leader is told that nobody waits any more.
struct Pending<'a> {
    locks: &'a TransactionLocks,
    connection: u64,
    request: u64,
    is_over: bool,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let mut current = self.locks.client.inner.locks.current.lock();
        let Some(connection) = current.as_mut().filter(|connection| connection.id == self.connection) else { return };
        connection.answers.remove(&self.request);
        connection.events.remove(&self.request);
        if !self.is_over {
            connection.push(Operation::GiveUp(self.locks.wire.number));
            drop(current);
            snapshot::ask_soon(&self.locks.client.inner);
        }
    }
}

impl StorageClient {
    /// The locks of a new transaction of a session; it has none yet.
    pub fn transaction_locks(&self, session: LockSession) -> TransactionLocks {
        let number = self.inner.locks.numbers.fetch_add(1, Ordering::Relaxed) + 1;
        TransactionLocks {
            client: self.clone(),
            wire: v1::LockOwner { number, session: session.id, pid: session.pid },
            mark: AtomicU64::new(0),
            first_connection: AtomicU64::new(0),
            needed_connection: AtomicU64::new(0),
            locks_keys_at_commit: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            asking: tokio::sync::Mutex::new(()),
        }
    }

    /// Whether transactions take locks, as far as one has found out: the log is at level 7 or above.
    pub fn has_locks(&self) -> bool {
        self.inner.locks.is_supported()
    }
}

impl TransactionLocks {
    /// Looks at its locks on the current connection; `None` without a connection, and after its end.
    fn with<T>(&self, change: impl FnOnce(&mut Connection) -> T) -> Option<T> {
        let mut current = self.client.inner.locks.current.lock();
        current.as_mut().filter(|_| !self.has_ended.load(Ordering::Relaxed)).map(change)
    }

    fn owner<'a>(&self, connection: &'a mut Connection) -> &'a mut Owner {
        let _not_the_first = self.first_connection.compare_exchange(0, connection.id, Ordering::Relaxed, Ordering::Relaxed);
        connection.owners.entry(self.wire.number).or_insert_with(|| Owner::new(self.wire))
    }

    /// Whether it holds a lock in this mode or a stronger one.
    pub fn holds(&self, name: LockName, mode: LockMode) -> bool {
        self.with(|connection| connection.owners.get(&self.wire.number).is_some_and(|owner| owner.holds(name, mode))).unwrap_or(false)
    }

    /// How many locks it holds by name.
    pub fn count(&self) -> usize {
        self.with(|connection| connection.owners.get(&self.wire.number).map_or(0, |owner| owner.held.len())).unwrap_or(0)
    }

    /// Whether a connection on which it had locks has ended.
    pub fn has_lost_locks(&self) -> bool {
        let first = self.first_connection.load(Ordering::Relaxed);
        first != 0 && self.with(|connection| connection.id) != Some(first)
    }

    /// Takes locks if that needs no message: the transaction holds them already, or this node grants them. Gives [`Taken::since`].
    pub fn take_at_once(&self, wanted: &[WantedLock]) -> Option<Lsn> {
        self.with(|connection| wanted.iter().try_fold(Lsn(0), |since, lock| Some(since.max(self.take_locally(connection, lock)?))))?
    }

    fn take_locally(&self, connection: &mut Connection, lock: &WantedLock) -> Option<Lsn> {
        let cached = match lock.name {
            LockName::Table(table) if lock.mode.is_weak() => connection.cached.get(&table).copied(),
            _ => None,
        };
        let owner = self.owner(connection);
        if owner.holds(lock.name, lock.mode) {
            return Some(Lsn(0));
        }
        cached.inspect(|_| owner.add(lock.name, lock.mode, Grant { mark: self.mark.load(Ordering::Relaxed), is_local: true }))
    }

    /// Takes locks in the order given. After an error, and when it is dropped, it may have taken some of them.
    pub async fn take(&self, wanted: &[WantedLock], patience: Patience<'_>) -> Result<Taken, LockError> {
        self.take_all(wanted, Bytes::new(), patience).await
    }

    /// With the node's next request the leader grants those of these locks on keys that are free, as of a savepoint. Nobody reads the
    /// answer, so [`TransactionLocks::holds`] does not know them.
    pub fn reserve(&self, wanted: &[WantedLock], mark: u64) {
        // At the leader a request ends its owner's wait.
        let Ok(_asking) = self.asking.try_lock() else { return };
        self.with(|connection| {
            for part in wanted.chunks(REQUEST_LOCKS_MAX) {
                let request = self.client.inner.locks.numbers.fetch_add(1, Ordering::Relaxed) + 1;
                connection.push(Operation::Take(v1::TakeLocks {
                    request,
                    owner: Some(self.wire),
                    mark,
                    locks: part.iter().map(wire_lock).collect(),
                    policy: Policy::Skip.into(),
                    enough: part.len() as u32,
                    ..Default::default()
                }));
                connection.answers.insert(request, oneshot::channel().0);
                let owner = self.owner(connection);
                (owner.is_remote, owner.unawaited) = (true, Some(request));
                part.iter().for_each(|lock| owner.reserved.add((lock.name, lock.mode), mark));
            }
        });
    }

    /// Has that request sent now.
    pub fn send_reserved(&self) {
        snapshot::ask_soon(&self.client.inner);
    }

    /// Locks rows of a table by their ids. Others may hold some of the rows by their keys: see [`Taken::contended`].
    pub async fn take_rows(&self, table: TableId, rows: &RowSet, mode: LockMode, patience: Patience<'_>) -> Result<Taken, LockError> {
        self.take_all(&[WantedLock::new(LockName::RowSet(table, 0), mode)], encode_rows(rows), patience).await
    }

    async fn take_all(&self, wanted: &[WantedLock], rows: Bytes, patience: Patience<'_>) -> Result<Taken, LockError> {
        let _asking = self.asking.lock().await;
        for _ in 0..CONNECTIONS_MAX {
            let is_connected = self.client.inner.locks.current.lock().is_some();
            // Opening a connection is rare, and its future is large.
            let is_connected = is_connected || Box::pin(lock_connection::connect(&self.client.inner)).await?;
            if !is_connected || self.has_ended.load(Ordering::Relaxed) {
                let done = if let IfLocked::Skip { enough } = patience.if_locked { enough.min(wanted.len()) } else { wanted.len() };
                return Ok(Taken { done, ..Taken::default() });
            }
            if let Some(taken) = self.take_on_one_connection(wanted, &rows, patience).await? {
                return Ok(taken);
            }
        }
        Err(ClientError::Unavailable { reason: "the connection for locks ends again and again".to_string() }.into())
    }

    /// `None` when the connection is lost meanwhile.
    async fn take_on_one_connection(
        &self,
        wanted: &[WantedLock],
        rows: &Bytes,
        patience: Patience<'_>,
    ) -> Result<Option<Taken>, LockError> {
        let (mut taken, first) = (Taken::default(), self.with(|connection| connection.id));
        loop {
            let enough = match patience.if_locked {
                IfLocked::Skip { enough } => enough - (taken.done - taken.skipped.len()),
                _ => usize::MAX,
            };
            if taken.done == wanted.len() || enough == 0 {
                return Ok(Some(taken));
            }
            let ((answered, answer), (ended, event)) = (oneshot::channel(), oneshot::channel());
            let request = self.client.inner.locks.numbers.fetch_add(1, Ordering::Relaxed) + 1;
            let asked = self.with(|connection| {
                if Some(connection.id) != first {
                    return None;
                }
                let places = self.missing(connection, wanted, &mut taken, patience.if_locked);
                if !places.is_empty() {
                    let locks = places.iter().map(|place| wire_lock(&wanted[*place])).collect();
                    connection.push(Operation::Take(v1::TakeLocks {
                        request,
                        locks,
                        rows: rows.clone(),
                        ..self.request(patience, enough)
                    }));
                    connection.answers.insert(request, answered);
                    connection.events.insert(request, ended);
                    self.owner(connection).is_remote = true;
                }
                Some((connection.id, places))
            });
            let Some((connection, places)) = asked.flatten() else { return Ok(None) };
            if places.is_empty() {
                return Ok(Some(Taken { done: wanted.len(), ..taken }));
            }
            let mut pending = Pending { locks: self, connection, request, is_over: false };
            let view = self.client.ask_leader().await?;
            let Ok(mut answer) = answer.await else { return Ok(None) };
            (taken.since, taken.has_asked, taken.has_waited) = (view.lsn, true, false);
            let done = (answer.done as usize).min(places.len());
            self.note_answer(connection, wanted, (&places[..done], &answer), patience.if_locked, &mut taken);
            let next = places.get(done).copied();
            if let (Some(next), status @ (Status::Queued | Status::QueuedForSet)) = (next, answer.status()) {
                let _waiting = ((patience.on_wait)(wanted[next].name), self.client.inner.locks.waiters.clone());
                let Ok((event, seen)) = event.await else { return Ok(None) };
                answer = event;
                if status == Status::Queued && answer.status() == Status::Done {
                    self.note_answer(connection, wanted, (&[next], &answer), patience.if_locked, &mut taken);
                    (taken.since, taken.has_waited) = (seen.unwrap_or(taken.since), seen.is_none());
                }
            }
            pending.is_over = true;
            match (answer.status(), next) {
                (Status::Busy, Some(next)) => return Err(LockError::Busy(wanted[next].name)),
                (Status::Deadlock, _) => return Err(LockError::Deadlock(answer.cycle.iter().filter_map(ListedLock::from_wire).collect())),
                (Status::Full, _) => return Err(LockError::Full),
                _ => {}
            }
        }
    }

    /// The places of the next locks that the leader has to be asked for. Those before the first of them are taken here.
    fn missing(&self, connection: &mut Connection, wanted: &[WantedLock], taken: &mut Taken, if_locked: IfLocked) -> Vec<usize> {
        let asks_for_all = matches!(if_locked, IfLocked::Skip { .. } | IfLocked::Outwait);
        let mut places = vec![];
        for (place, lock) in wanted.iter().enumerate().skip(taken.done) {
            let here = match places.is_empty() {
                _ if asks_for_all => None,
                true => self.take_locally(connection, lock),
                // Locks are taken in order, so a later one is not granted here before an earlier one is there.
                false => self.owner(connection).holds(lock.name, lock.mode).then_some(Lsn(0)),
            };
            match here {
                Some(since) => taken.since = taken.since.max(since),
                None if places.len() == REQUEST_LOCKS_MAX => break,
                None => places.push(place),
            }
        }
        places
    }

    fn request(&self, patience: Patience<'_>, enough: usize) -> v1::TakeLocks {
        let policy = match patience.if_locked {
            IfLocked::Wait => Policy::Wait,
            IfLocked::Fail => Policy::NoWait,
            IfLocked::Skip { .. } => Policy::Skip,
            IfLocked::WaitAhead => Policy::Ahead,
            IfLocked::Outwait => Policy::Outwait,
        };
        v1::TakeLocks {
            owner: Some(self.wire),
            mark: self.mark.load(Ordering::Relaxed),
            policy: policy.into(),
            enough: enough.min(REQUEST_LOCKS_MAX) as u32,
            timeout_ms: patience.timeout.map_or(0, milliseconds),
            deadlock_timeout_ms: milliseconds(patience.deadlock_timeout),
            ..Default::default()
        }
    }

    /// Takes note of the locks at these places, which an answer has granted or skipped.
    fn note_answer(
        &self,
        id: u64,
        wanted: &[WantedLock],
        (places, answer): (&[usize], &v1::LockAnswer),
        if_locked: IfLocked,
        taken: &mut Taken,
    ) {
        let Some(last) = places.last() else { return };
        taken.done = last + 1;
        taken.skipped.extend(answer.skipped.iter().filter_map(|at| places.get(*at as usize)));
        if let LockName::RowSet(table, _) = wanted[*last].name {
            taken.contended = answer.contended.iter().map(|hash| LockName::Key(table, *hash)).collect();
        } else if if_locked != IfLocked::Outwait {
            let grant = Grant { mark: self.mark.load(Ordering::Relaxed), is_local: false };
            let granted = places.iter().filter(|place| taken.skipped.binary_search(place).is_err()).map(|place| &wanted[*place]);
            self.with(|connection| {
                if connection.id == id {
                    let owner = self.owner(connection);
                    granted.for_each(|lock| owner.add(lock.name, lock.mode, grant));
                }
            });
        }
    }

    /// Releases locks that the leader has granted and that have turned out to be needless. Reserved ones stay.
    pub fn release(&self, locks: impl IntoIterator<Item = (LockName, LockMode)>) {
        let is_due = self.with(|connection| {
            let owner = self.owner(connection);
            let needless = locks.into_iter().filter(|lock| owner.held.remove(lock).is_some() && !owner.reserved.contains(lock));
            let locks: Vec<v1::Lock> = needless.map(Into::into).collect();
            (!locks.is_empty()).then(|| connection.push(Operation::Release(Held { owner: Some(self.wire), mark: 0, locks })))
        });
        if is_due.flatten().is_some() {
            snapshot::ask_soon(&self.client.inner);
        }
    }

    /// Begins a savepoint, and gives its mark.
    pub fn new_mark(&self) -> u64 {
        self.mark.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// The mark that locks get now.
    pub fn mark(&self) -> u64 {
        self.mark.load(Ordering::Relaxed)
    }

    /// Releases the locks that were taken since a savepoint. Whether the leader is being told.
    pub fn release_since(&self, mark: u64) -> bool {
        let is_due = self.with(|connection| {
            let owner = connection.owners.get_mut(&self.wire.number)?;
            owner.reserved.forget_since(mark);
            while let Some((taken_at, name, mode)) = owner.order.pop_if(|(taken_at, ..)| *taken_at >= mark) {
                if owner.held.get(&(name, mode)).is_some_and(|grant| grant.mark == taken_at) {
                    owner.held.remove(&(name, mode));
                }
            }
            owner.is_remote.then(|| connection.push(Operation::ReleaseSince(Held { owner: Some(self.wire), mark, locks: vec![] })))
        });
        is_due.flatten().map(|()| snapshot::ask_soon(&self.client.inner)).is_some()
    }

    /// Releases all locks, for good. Whether the leader is being told.
    pub fn end(&self) -> bool {
        let is_due = self.with(|connection| {
            self.has_ended.store(true, Ordering::Relaxed);
            connection.owners.remove(&self.wire.number)?.is_remote.then(|| connection.push(Operation::End(self.wire.number)))
        });
        self.has_ended.store(true, Ordering::Relaxed);
        is_due.flatten().map(|()| snapshot::ask_soon(&self.client.inner)).is_some()
    }

    /// The transaction must not commit if it loses the locks that it holds now: the log cannot certify what they guard.
    pub fn need_at_commit(&self) {
        let id =
            self.with(|connection| connection.owners.get(&self.wire.number).is_some_and(|owner| owner.is_remote).then_some(connection.id));
        // No connection has the last number: the locks are lost already.
        let id = id.flatten().unwrap_or(u64::MAX);
        let _needed_before = self.needed_connection.compare_exchange(0, id, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// The leader is to lock the keys that the commit claims, which spares the statement a round trip. The commit fails if one is not free.
    pub fn lock_keys_at_commit(&self) {
        self.locks_keys_at_commit.store(true, Ordering::Relaxed);
    }

    /// What goes with its commit.
    pub(crate) fn for_commit(&self) -> v1::CommitLocks {
        let (needed, locks_keys) = (self.needed_connection.load(Ordering::Relaxed), self.locks_keys_at_commit.load(Ordering::Relaxed));
        let current = self.with(|connection| {
            let unawaited = self.owner(connection).unawaited;
            let unanswered = unawaited.filter(|request| connection.answers.contains_key(request));
            let owner = self.owner(connection);
            owner.unawaited = unanswered;
            owner.is_remote |= locks_keys;
            connection.id
        });
        let connection = if needed == 0 { current.unwrap_or_default() } else { needed };
        v1::CommitLocks { connection, owner: Some(self.wire), are_needed: needed != 0, locks_keys }
    }

    /// It has committed, so the leader has released its locks.
    pub(crate) fn committed(&self) {
        let is_due = self.with(|connection| {
            let owner = connection.owners.get_mut(&self.wire.number)?;
            owner.is_remote = owner.was_surrendered;
            // The commit may have overtaken that request.
            owner.unawaited.is_some().then(|| connection.push(Operation::End(self.wire.number)))
        });
        if is_due.flatten().is_some() {
            snapshot::ask_soon(&self.client.inner);
        }
    }
}

impl Drop for TransactionLocks {
    fn drop(&mut self) {
        if !self.has_ended.load(Ordering::Relaxed) {
            self.end();
        }
    }
}

fn wire_lock(lock: &WantedLock) -> v1::Lock {
    v1::Lock { row: lock.row.map(|row| row.0), ..(lock.name, lock.mode).into() }
}
